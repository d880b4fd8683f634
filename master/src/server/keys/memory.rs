//! What a master remembers about keys: which are revoked, and which are in use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{ConnectionKind, KeyUse, RevocationList};
use parking_lot::Mutex;
use tokio::sync::watch;

/// How often the use of a key is logged at most.
const RECORD_PERIOD: Duration = Duration::from_secs(3600);

/// What a master remembers about keys.
#[derive(Debug, Default)]
pub(crate) struct KeyMemory {
    /// The revoked keys. Each connection watches them, and ends when its key appears.
    pub(crate) revoked: watch::Sender<RevokedKeys>,
    pub(crate) uses: Mutex<KeysInUse>,
    /// Whether this master has seen rows in which the client keys are not suspended.
    pub(crate) admits_clients: AtomicBool,
    /// Whether this master has revoked all keys on some chunkserver's list.
    pub(crate) is_list_compared: AtomicBool,
    /// Whether a chunkserver has sent a list whose signature this master cannot verify.
    pub(crate) has_unverified_list: AtomicBool,
    pub(crate) orphaned: Mutex<Option<OrphanedGrants>>,
}

/// The result of the last search for grants whose directory is gone.
#[derive(Debug, Clone)]
pub(crate) struct OrphanedGrants {
    /// The version of the access policy that was searched.
    pub(crate) version: u64,
    /// The monotonic time of the search.
    pub(crate) searched: Duration,
    /// The names of the keys that have such a grant.
    pub(crate) keys: Vec<String>,
}

/// The holders of the revoked keys.
#[derive(Debug, Default)]
pub(crate) struct RevokedKeys {
    /// The version of the access policy that they were read at.
    pub(crate) version: u64,
    pub(crate) holders: BTreeSet<Identity>,
    /// The same keys, as the chunkservers store them.
    pub(crate) list: RevocationList,
}

/// The keys that have connected to this master. There are no more of them than have been issued.
#[derive(Debug, Default)]
pub(crate) struct KeysInUse(BTreeMap<(Identity, ConnectionKind), Usage>);

#[derive(Debug, Default)]
struct Usage {
    open_connections: usize,
    address: String,
    /// When the last connection was closed, in milliseconds since 1970; `None` if that has been logged.
    closed_ms: Option<i64>,
    /// The monotonic time at which this use was last logged.
    recorded: Option<Duration>,
}

impl KeysInUse {
    pub(crate) fn connected(&mut self, holder: Identity, kind: ConnectionKind, address: &str) {
        let usage = self.0.entry((holder, kind)).or_default();
        usage.open_connections += 1;
        address.clone_into(&mut usage.address);
    }

    pub(crate) fn disconnected(&mut self, holder: Identity, kind: ConnectionKind, wall_ms: i64) {
        let usage = self.0.entry((holder, kind)).or_default();
        usage.open_connections = usage.open_connections.saturating_sub(1);
        usage.closed_ms = Some(wall_ms);
    }

    /// Returns the uses that are due to be logged at the monotonic time `now`.
    pub(crate) fn due(&self, now: Duration, wall_ms: i64) -> Vec<(Identity, KeyUse)> {
        let is_due = |usage: &Usage| usage.recorded.is_none_or(|recorded| now >= recorded + RECORD_PERIOD);
        let due = self.0.iter().filter(|(_, usage)| is_due(usage));
        due.filter_map(|((holder, kind), usage)| {
            let time_ms = if usage.open_connections > 0 {
                wall_ms
            } else {
                usage.closed_ms?
            };
            let (address, kind) = (usage.address.clone(), *kind);
            Some((holder.clone(), KeyUse { time_ms, address, kind }))
        })
        .collect()
    }

    /// Notes that `uses` were logged at the monotonic time `now`.
    pub(crate) fn recorded(&mut self, uses: &[(Identity, KeyUse)], now: Duration) {
        for (holder, used) in uses {
            if let Some(usage) = self.0.get_mut(&(holder.clone(), used.kind)) {
                usage.recorded = Some(now);
                usage.closed_ms = usage.closed_ms.filter(|closed_ms| *closed_ms > used.time_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::keys::Role;

    #[test]
    fn a_use_is_logged_at_once_and_then_hourly_while_it_lasts() {
        let (role, id) = (Role::Client, "ann".to_owned());
        let ann = Identity { role, id };
        let kind = ConnectionKind {
            level: 3,
            root: 1,
            is_encrypted: false,
        };
        let mut keys = KeysInUse::default();
        let log = |keys: &mut KeysInUse, minutes: u32| {
            let now = Duration::from_secs(60) * minutes;
            let due = keys.due(now, minutes.into());
            keys.recorded(&due, now);
            due.iter().map(|(_, used)| used.time_ms).collect::<Vec<_>>()
        };
        keys.connected(ann.clone(), kind, "10.0.0.1");
        assert_eq!(
            (log(&mut keys, 1), log(&mut keys, 60), log(&mut keys, 61)),
            (vec![1], vec![], vec![61])
        );
        keys.disconnected(ann, kind, 70);
        assert_eq!(
            (log(&mut keys, 71), log(&mut keys, 121), log(&mut keys, 500)),
            (vec![], vec![70], vec![])
        );
    }
}
