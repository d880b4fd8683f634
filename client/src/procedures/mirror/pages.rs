//! Reads the changes between two snapshots, page by page.

use gabion_protocol::messages::master::mirrors::{Cursor, MirrorAnswer, MirrorQuery, MirrorSnapshot, TreeChange};

use super::end::{End, unexpected};
use crate::Error;

/// Two snapshots of one end.
#[derive(Clone, Copy)]
pub(super) struct Changes<'a> {
    pub(super) end: &'a End,
    pub(super) from: Option<&'a MirrorSnapshot>,
    pub(super) to: &'a MirrorSnapshot,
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
