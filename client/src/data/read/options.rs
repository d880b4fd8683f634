//! What a program can choose for a download.

use crate::base::options::setters;

/// Options for a download to a local file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct DownloadOptions {
    /// Whether an existing local file may be replaced.
    pub replace: bool,
    /// Whether bytes and name are synced to the disk before the download returns.
    pub sync: bool,
}

setters!(DownloadOptions {
    /// Sets whether an existing local file may be replaced.
    replace: bool = replace;
    /// Sets whether bytes and name are synced to the disk before the download returns.
    sync: bool = sync;
});
