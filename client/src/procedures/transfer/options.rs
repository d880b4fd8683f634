//! The options that uploads and downloads share.

use crate::Precondition;
use crate::base::options::options;
use crate::procedures::Selection;

options! {
    /// Options for an upload or a download.
    Options {
        /// Transfer directories and their contents.
        recursive: bool,
        /// Replace existing files and symlinks.
        replace: bool,
        /// Treat the target as a directory, and create it if it does not exist.
        into_directory: bool,
        /// Preserve mode, owner, group, times and `user.*` extended attributes.
        preserve: bool,
        /// Keep the data that an interrupted transfer of the same files has stored.
        resume: bool,
        /// Which entries are transferred.
        selection: Selection,
        /// The number of files to transfer concurrently. The default is 64 small files or 8 large ones.
        jobs: Option<u8>,
        /// For downloads: flush each file to the local disk before it gets its name.
        sync: bool,
        /// For uploads: create missing parent directories of the target.
        parents: bool,
        /// For uploads: read the source `-` from standard input.
        dash_is_stdin: bool,
        /// For uploads: what must be at the target when the upload completes. It requires a single source.
        precondition: Option<Precondition>,
        /// For uploads: the number of replicas of each chunk. The default is the cluster's setting.
        replicas: Option<u8>,
        /// For uploads: the chunk size. The default is the cluster's setting.
        chunk_bytes: Option<u64>,
    }
}

impl Options {
    pub(crate) fn is_stdin(&self, source: &std::path::Path) -> bool {
        self.dash_is_stdin && source.as_os_str() == "-"
    }
}
