//! Identifies an open file, so that another process can read the same one.

use gabion_protocol::messages::master::{Entry, FileHandle, Located};

use crate::{Client, ClusterId, Error, ErrorCode, FileReader, FsPath};

type Bookmark = (ClusterId, FsPath, Entry, Option<FileHandle>);

impl FileReader {
    /// Returns a text for [`Client::open_bookmark`]. It grants no access, and only the same release is sure to understand it.
    #[must_use]
    pub fn bookmark(&self) -> String {
        let (cluster, handle) = (self.0.inner.config.key.cluster, self.0.file.handle().cloned());
        let bookmark: Bookmark = (cluster, self.path().clone(), self.entry().clone(), handle);
        serde_json::to_string(&bookmark).expect("a bookmark has only texts and numbers")
    }
}

impl Client {
    /// Opens the file of a [`FileReader::bookmark`] without a request. The new reader finds the same file as the original one,
    /// even if that file was renamed or replaced, or is in a snapshot.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if `bookmark` is malformed, and [`ErrorCode::WrongCluster`] if it is from another cluster.
    pub fn open_bookmark(&self, bookmark: &str) -> Result<FileReader, Error> {
        let (cluster, path, entry, handle): Bookmark = serde_json::from_str(bookmark)
            .map_err(|why| Error::new(ErrorCode::InvalidArgument, format!("cannot read the bookmark: {why}")))?;
        if cluster != self.inner.config.key.cluster {
            let message = format!("cannot reopen {path}: it was opened in another cluster");
            return Err(Error::new(ErrorCode::WrongCluster, message));
        }
        let located = Located {
            entry,
            extents: Vec::new(),
            servers: Vec::new(),
            more: true,
        };
        Ok(FileReader::new(&self.inner, &path, located, handle))
    }
}
