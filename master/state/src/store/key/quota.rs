//! Quotas, and the space that uploads reserve against them.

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
