//! Compares two states of a directory, entry by entry.

use gabion_protocol::messages::master::{DiffPage, Query, Response, SnapshotAnswer, SnapshotQuery};

use super::same_content::holds_same;
use crate::base::error::{Context as _, unpack};
use crate::procedures::tree::place::remote_below;
use crate::{Client, Entry, Error, FsPath, Walk};

/// Two states of a directory tree: a snapshot, and a later snapshot or the present.
#[derive(Debug)]
pub(super) struct States {
    pub(super) client: Client,
    pub(super) older: FsPath,
    pub(super) newer: FsPath,
}

impl States {
    /// Calls `each` in name order for the entries of a directory that may differ, or that may have differences below them.
    /// `is_in_newer` says whether the newer state has the directory at all. The last argument of `each` says whether both states
    /// have the name, with the same content.
    pub(super) async fn names(
        &self,
        below: &str,
        is_in_newer: bool,
        mut each: impl FnMut(Option<Entry>, Option<Entry>, bool),
    ) -> Result<(), Error> {
        if !is_in_newer {
            let mut all = Walk::to_depth(self.client.clone(), remote_below(&self.older, below)?, 1);
            while let Some(found) = all.next().await {
                each(Some(found?.1), None, false);
            }
            return Ok(());
        }
        let mut page = self.page(below, None).await?;
        loop {
            for (old, new) in page.entries {
                let is_same = match old.as_ref().zip(new.as_ref()) {
                    Some(both) => {
                        holds_same(&self.client, (&self.older, &self.newer), &name_of(below, both.0), both).await?
                    }
                    None => false,
                };
                each(old, new, is_same);
            }
            let Some(after) = page.next else { return Ok(()) };
            page = self.page(below, Some(after)).await?;
        }
    }

    async fn page(&self, below: &str, after: Option<String>) -> Result<DiffPage, Error> {
        let (older, newer) = (remote_below(&self.older, below)?, remote_below(&self.newer, below)?);
        let cannot = format!("cannot compare {older} with {newer}");
        let query = Query::AboutSnapshots(SnapshotQuery::Diff { older, newer, after });
        let answer = self.client.state.masters.query(query).await;
        unpack!(answer, Response::AboutSnapshots(SnapshotAnswer::Diff(page)) => page).context(|| cannot)
    }
}

/// Returns the name of an entry of the directory `below`, which is empty for the root.
pub(super) fn name_of(below: &str, entry: &Entry) -> String {
    match below {
        "" => entry.name.clone(),
        _ => format!("{below}/{}", entry.name),
    }
}
