//! Reads the changes between two snapshots, page by page.

use gabion_protocol::messages::master::mirrors::{Cursor, MirrorAnswer, MirrorQuery, MirrorSnapshot, TreeChange};
use gabion_protocol::messages::master::{FileHandle, Located};

use super::end::{End, unexpected};
use super::paths::{below, in_snapshot};
use crate::{Error, FileReader, FsPath};

/// Two snapshots of one end.
#[derive(Clone, Copy)]
pub(super) struct Changes<'a> {
    pub(super) end: &'a End,
    pub(super) from: Option<&'a MirrorSnapshot>,
    pub(super) to: &'a MirrorSnapshot,
}

impl Changes<'_> {
    /// Returns a reader for the file at `path` in the second snapshot.
    pub(super) fn reader(&self, path: &FsPath, located: Located) -> Result<FileReader, Error> {
        let End { client, info, .. } = self.end;
        let whole = in_snapshot(self.to, path).and_then(|path| below(&info.path, path.as_str()));
        // A path at the limits does not fit below `.snapshot`, so the masters find the file by its inode.
        let path = in_snapshot(self.to, &FsPath::root())?;
        let shown = whole.or_else(|_| below(&info.path, path.as_str()))?;
        let base = info.end.root;
        Ok(FileReader::new(&client.state, &shown, located, FileHandle { base, path }).without_disk_cache())
    }
}

pub(super) struct Pages<'a> {
    /// `None` if no page is left.
    pub(super) changes: Option<Changes<'a>>,
    pub(super) after: Option<Cursor>,
}

impl Pages<'_> {
    /// Returns the next page, which may be empty although more follow.
    pub(super) async fn fetch(&mut self) -> Result<Option<Vec<TreeChange>>, Error> {
        let Some(Changes { end, from, to }) = self.changes else {
            return Ok(None);
        };
        let session = end.client.state.masters.session().await;
        let session = session.map_err(|error| end.blame(error.into()))?.id();
        let query = MirrorQuery::Changes {
            end: end.info.end,
            from: from.cloned(),
            to: to.clone(),
            after: self.after.clone(),
            session,
        };
        let MirrorAnswer::Changes(page) = end.ask(query).await? else {
            return Err(unexpected());
        };
        let page = *page;
        end.client.state.servers.learn(page.servers);
        self.after = page.next;
        if self.after.is_none() {
            self.changes = None;
        }
        Ok(Some(page.changes))
    }
}
