//! Identifies an open file, so that another process can read the same one.

use std::sync::Arc;

use gabion_protocol::messages::master::{Entry, FileHandle};

use crate::data::state::ClientState;
use crate::{ClusterId, Error, ErrorCode, FileReader, FsPath};

type Bookmark = (ClusterId, FsPath, Entry, FileHandle);

impl FileReader {
    /// Returns a text for [`crate::Client::open_bookmark`]. It grants no access, and only the same release is sure to understand it.
    #[must_use]
    pub fn bookmark(&self) -> String {
        let (cluster, handle) = (self.0.client.config.key.cluster, self.0.file.handle.clone());
        let bookmark: Bookmark = (cluster, self.path().clone(), self.entry().clone(), handle);
        serde_json::to_string(&bookmark).expect("a bookmark has only texts and numbers")
    }

    pub(crate) fn from_bookmark(client: &Arc<ClientState>, bookmark: &str) -> Result<Self, Error> {
        let (cluster, path, entry, handle): Bookmark = serde_json::from_str(bookmark)
            .map_err(|why| Error::new(ErrorCode::InvalidArgument, format!("cannot read the bookmark: {why}")))?;
        if cluster != client.config.key.cluster {
            let message = format!("cannot reopen {path}: it was opened in another cluster");
            return Err(Error::new(ErrorCode::WrongCluster, message));
        }
        Ok(Self::from_entry(client, &path, entry, handle))
    }
}
