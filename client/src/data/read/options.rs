//! What a program can choose for a download.

use crate::base::options::setters;

/// Options for a download to a local file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct DownloadOptions {
    /// Whether an existing local file may be replaced.
    pub replace: bool,
    /// Whether bytes and name are synced to the disk before the download returns. A file that replaces another is always
    /// synced before it gets its name.
    pub sync: bool,
    /// The mode of the new file, in place of the one that the source has.
    pub(crate) mode: Option<u32>,
    /// Whether the caller sets all permissions afterwards, so that those of a replaced file do not count.
    pub(crate) preserves: bool,
}

setters!(DownloadOptions {
    /// Sets whether an existing local file may be replaced.
    replace: bool = replace;
    /// Sets whether bytes and name are synced to the disk before the download returns.
    sync: bool = sync;
});
