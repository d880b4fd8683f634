//! Lists a directory tree by keys, as object stores list a bucket.

#[cfg(doc)]
use gabion_protocol::ErrorCode;
use gabion_protocol::FsPath;
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{KeyPage, KeyQuery, Query, Response};

use crate::base::error::{Context as _, unpack};
use crate::{Client, Error};

impl Client {
    /// Returns a page of the files below `directory` in the byte order of their keys. A key is the path of a file from
    /// `directory` on, such as `logs/monday`. Symlinks below `directory` are neither listed nor followed.
    ///
    /// Every page but the last is full, and its [`KeyPage::next`] is its last key. A key that exists during the whole
    /// listing is listed once; one that is added or removed meanwhile may or may not be.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is nothing at `directory`, [`ErrorCode::NotDirectory`] if it is a file, and any
    /// error of reaching the masters ([`Error`]). A prefix that no key has is not an error.
    pub async fn list_keys(&self, directory: &FsPath, mut query: KeyQuery) -> Result<KeyPage, Error> {
        let what = || format!("cannot list {directory}");
        let mut keys = Vec::new();
        query.limit = query.limit.clamp(1, LIST_PAGE_MAX as u32);
        // The masters limit the rows and bytes of an answer, so a page may take several.
        loop {
            let request = Query::Keys {
                path: directory.clone(),
                keys: query.clone(),
            };
            let answer = self.state.masters.query(request).await;
            let page = unpack!(answer, Response::Keys(page) => page).context(what)?;
            query.limit = query.limit.saturating_sub(page.keys.len() as u32);
            keys.extend(page.keys);
            if page.next.is_none() || query.limit == 0 {
                let next = keys.last().filter(|_| page.next.is_some()).map(|last| last.key.clone());
                return Ok(KeyPage { keys, next });
            }
            query.after = page.next;
        }
    }
}
