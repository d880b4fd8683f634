//! Quotas, the space that uploads reserve against them, and their credits for hard links.

use std::collections::BTreeMap;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{QuotaLimits, SizeHint};
use serde::{Deserialize, Serialize};

/// Limits for everything below a directory, without the directory itself. At least one of them is set.
pub type Quota = QuotaLimits;

/// Space that an upload reserves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// The directory in whose total the reservation counts, and in those of all above: the deepest one on the upload's
    /// path that existed.
    pub directory: Ino,
    /// What the client knows of the final size.
    pub room: SizeHint,
    /// Bytes of the file that will be replaced, for which no space is needed.
    pub replaced: u64,
    /// Bytes that are reserved.
    pub bytes: u64,
    /// Number of files and directories that are reserved.
    pub entries: u64,
}

/// The bytes in a directory's total that do not count against its quota, because they belong to further names of the same files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LinkCredit {
    /// The sum of what the [`CreditedFile`]s add.
    pub bytes: u64,
    /// An upper bound for the part of `bytes` that belongs to names which have left the directory.
    pub withheld: u64,
}

/// The bytes that one file adds to the [`LinkCredit`] of each directory with a quota. None of them is zero.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CreditedFile(pub BTreeMap<Ino, u64>);

/// How far the hard links in a tree have been recounted.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Recount {
    /// The unfinished directories, the deepest last, each with the last name that has been visited.
    pub path: Vec<(Ino, String)>,
}

impl Recount {
    /// The stage of a tree that may take credit away from a quota.
    pub const DEPARTURE: u8 = 0;
    /// The stage of a quota that withholds credit until all departures have been recounted.
    pub const RELEASE: u8 = 1;
    /// The stage of a tree that can only add credit.
    pub const ARRIVAL: u8 = 2;

    /// Returns the start of a recount of `directory`.
    #[must_use]
    pub fn of(directory: Ino) -> Self {
        let path = vec![(directory, String::new())];
        Self { path }
    }
}
