//! Compares two states of a directory, entry by entry.

use gabion_protocol::messages::master::{DiffPage, Query, Response, SnapshotAnswer, SnapshotQuery};

use super::same_content::holds_same;
use crate::base::error::{Context as _, unpack};
use crate::procedures::tree::place::remote_below;
use crate::{Client, Entry, Error, FsPath};

/// Two states of a directory tree: a snapshot, and a later snapshot or the present.
#[derive(Debug)]
pub(super) struct States {
    pub(super) client: Client,
    pub(super) older: FsPath,
    pub(super) newer: FsPath,
}

impl States {
    /// Calls `each` in name order for the entries of a directory that may differ, or that may have differences below them.
    /// The last argument of `each` says whether both states have the name, with the same content.
    pub(super) async fn names(
        &self,
        below: &str,
        mut each: impl FnMut(Option<Entry>, Option<Entry>, bool),
    ) -> Result<(), Error> {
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
        diff_page(
            &self.client,
            (remote_below(&self.older, below)?, remote_below(&self.newer, below)?),
            after,
        )
        .await
    }
}

/// Returns a page of the entries that may differ between two directories, or that may have differences below them.
pub(in crate::procedures) async fn diff_page(
    client: &Client,
    (older, newer): (FsPath, FsPath),
    after: Option<String>,
) -> Result<DiffPage, Error> {
    let cannot = format!("cannot compare {older} with {newer}");
    let query = Query::AboutSnapshots(SnapshotQuery::Diff { older, newer, after });
    let answer = client.state.masters.query(query).await;
    unpack!(answer, Response::AboutSnapshots(SnapshotAnswer::Diff(page)) => page).context(|| cannot)
}

/// Returns the name of an entry of the directory `below`, which is empty for the root.
pub(super) fn name_of(below: &str, entry: &Entry) -> String {
    match below {
        "" => entry.name.clone(),
        _ => format!("{below}/{}", entry.name),
    }
}
