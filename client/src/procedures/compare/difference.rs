//! How two entries are compared, and how they can differ.

use crate::Error;

/// How the content of files is compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Depth {
    /// Files of equal length and modification time count as equal. Others are compared by their hashes.
    Times,
    /// Files are compared by their hashes. If the hash of a file on the cluster is not known, its bytes are fetched once.
    #[default]
    Checksums,
    /// Every byte is fetched.
    Bytes,
}

/// What differs between two trees at one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Difference {
    /// It is only on this machine.
    OnlyLocal,
    /// It is only on the cluster.
    OnlyRemote,
    /// One is a file, for example, and the other a directory.
    Kind,
    /// Two symlinks have different targets.
    Target,
    /// Two files have different lengths.
    Length,
    /// Two files have different bytes.
    Content,
    /// Two files have different checksums.
    Checksum,
}

/// What differs, with a description for people; `None` if nothing does.
pub(crate) type Verdict = Result<Option<(Difference, String)>, Error>;
