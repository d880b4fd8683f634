//! What masters report about themselves, and every address at which a peer might be found. It is kept in memory only.

use std::collections::BTreeMap;

use gabion_protocol::ids::Incarnation;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// An address at which a master expects to be reached **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnAddress {
    /// `host:port`.
    pub address: String,
    /// Whether an `_advertise` setting names it, as opposed to the list of members or a `_listen` setting.
    pub is_advertised: bool,
}

/// What a master reports to its peers about its own configuration **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Profile {
    /// Its address for masters; `None` to keep the recorded one.
    pub raft: Option<OwnAddress>,
    /// Its address for clients and chunkservers; `None` to keep the recorded one.
    pub client: Option<OwnAddress>,
    /// The settings that its configuration states, by key. Raft only carries them.
    pub settings: BTreeMap<String, String>,
}

/// This master's profile, and what it knows about where its peers are.
#[derive(Debug)]
pub(crate) struct AddressBook {
    pub(crate) own: Profile,
    /// The Raft addresses in this master's configuration, by master id.
    listed: BTreeMap<u64, String>,
    /// The Raft addresses in the current membership. openraft's replication keeps the addresses that it began a term with.
    recorded: Mutex<BTreeMap<u64, String>>,
    /// The last profile of each peer, with the process that sent it.
    profiles: Mutex<BTreeMap<u64, (Incarnation, Profile)>>,
}

impl AddressBook {
    pub(crate) fn new(own: Profile, listed: BTreeMap<u64, String>) -> Self {
        Self {
            own,
            listed,
            recorded: Mutex::default(),
            profiles: Mutex::default(),
        }
    }

    /// Returns the distinct Raft addresses at which master `id` might be, beginning with `first`.
    pub(crate) fn candidates(&self, id: u64, first: &str) -> Vec<String> {
        let reported = self.profile(id).and_then(|(_, profile)| Some(profile.raft?.address));
        let recorded = self.recorded.lock().get(&id).cloned();
        let mut all = vec![first.to_owned()];
        for address in [recorded, reported, self.listed.get(&id).cloned()]
            .into_iter()
            .flatten()
        {
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }

    /// Replaces the addresses of the current membership, and forgets the profiles of masters that are not in it.
    pub(crate) fn set_recorded(&self, recorded: BTreeMap<u64, String>) {
        self.profiles.lock().retain(|id, _| recorded.contains_key(id));
        *self.recorded.lock() = recorded;
    }

    /// Returns the last profile of master `id`, with the process that sent it.
    pub(crate) fn profile(&self, id: u64) -> Option<(Incarnation, Profile)> {
        self.profiles.lock().get(&id).cloned()
    }

    /// Stores the profile that the process `incarnation` of master `id` has sent.
    pub(crate) fn insert(&self, id: u64, incarnation: Incarnation, profile: Profile) {
        self.profiles.lock().insert(id, (incarnation, profile));
    }
}
