//! What the end of a mirror takes over from the other one **[format]**.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::Right;
use gabion_protocol::ids::{ClusterId, Ino, Timeline};
use gabion_protocol::keys::Secret;
use gabion_protocol::messages::master::mirrors::{Item, ItemKey, S3Place};
use gabion_protocol::messages::master::{QuotaLimits, ScheduleRule};
use gabion_protocol::path::FsPath;
use serde::{Deserialize, Serialize};

use super::{Value, decode_extended, encode_extended};

/// The right that this site has left of some grants of a guest, by their paths from the mirror's directory.
pub type Reductions = BTreeMap<FsPath, Option<Right>>;

/// The relation of one directory to another cluster. It outlasts the mirror while that cluster's keys work here, or have lost
/// grants here.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// The other cluster.
    pub cluster: ClusterId,
    /// The id of the mirror, and the secret that both its ends have.
    pub pairing: Option<(u64, Secret<[u8; 32]>)>,
    /// Whether this end accepts the other site's keys.
    pub accepts_keys: bool,
    /// Where the S3 gateway's root is, if S3 is included.
    pub s3: Option<S3Place>,
    /// The path of the directory in the grants of the guests.
    pub path: FsPath,
    /// The client keys that belong to the mirror itself.
    pub excluded: BTreeSet<String>,
    /// The number of rows with items.
    pub items: u64,
    /// The source's snapshot for which items are arriving, and the last position so far.
    pub progress: Option<(u64, ItemKey)>,
    /// The last snapshot for which all items have arrived, since this end became the target or its choices changed.
    pub imported: Option<u64>,
    /// Whether a round with items had completed before that.
    pub had_round: bool,
    /// The revision at which this end last took part in a round. It is the age of the pages that it sends.
    pub round_began: u64,
    /// The age of the newest page that has arrived.
    pub newest: Option<(Timeline, u64)>,
    /// Whether this end has been the source.
    pub was_source: bool,
    /// The buckets whose access had changed here, but had not been mirrored, when this end became the target.
    pub diverged: BTreeSet<Ino>,
    /// Whether the other site's keys work in the directory.
    pub is_active: bool,
    /// The rehearsal in progress.
    pub rehearsal: Option<Rehearsal>,
}

impl Takeover {
    /// Returns whether the row remains only to keep this site's withdrawals for a later takeover.
    pub(crate) fn has_ended(&self) -> bool {
        self.pairing.is_none() && !self.accepts_keys && self.rehearsal.is_none()
    }

    /// Returns whether the settings have arrived that fit the source's snapshot at the revision `received`.
    #[must_use]
    pub fn has_settings(&self, received: Option<u64>) -> bool {
        self.had_round || self.imported.is_some() && self.imported == received
    }
}

/// A writable copy of a target, in which the other site's keys work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rehearsal {
    /// The directory that stands for `/`.
    pub top: Ino,
    /// The S3 keys that were removed in the rehearsal.
    pub withdrawn: BTreeSet<String>,
}

/// One item of the other site.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Taken {
    /// The newest item; `None` if the other site no longer has one.
    pub item: Option<Item>,
    /// The revision of the source's snapshot whose round must complete before that item applies.
    pub awaits: Option<u64>,
    /// The item that applies until then.
    pub former: Option<Item>,
    /// Whether this S3 key was removed here.
    pub is_withdrawn: bool,
    /// The directory that the promotion has changed for this item, and what it had before.
    pub replaced: Option<(Ino, Replaced)>,
    /// What this site has left of the grants that are dormant or await their round, from feature level 6 on.
    #[serde(skip)]
    pub withheld: Reductions,
}

/// Only a row that withholds something has version 2.
impl Value for Taken {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        encode_extended(self, Some(&self.withheld).filter(|withheld| !withheld.is_empty()))
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode_extended(bytes, |row, withheld| Self { withheld, ..row })
    }
}

impl Taken {
    /// Returns the part of a key that works. New access waits until `import::admit_waiting` has admitted it.
    #[must_use]
    pub fn admitted(&self) -> Option<&Item> {
        self.as_of(None)
    }

    /// Returns the item that fits the files of the source's snapshot at the revision `received`.
    #[must_use]
    pub fn as_of(&self, received: Option<u64>) -> Option<&Item> {
        match self.awaits.is_none() || self.awaits == received {
            true => self.item.as_ref(),
            false => self.former.as_ref(),
        }
    }
}

/// A setting before and after a promotion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replaced {
    /// The former quota, and the installed one.
    Quota(Option<QuotaLimits>, QuotaLimits),
    /// The rules that were added to the schedule.
    Rules(Vec<ScheduleRule>),
}
