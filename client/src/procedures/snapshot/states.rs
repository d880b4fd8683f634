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
            return self.all_names(below, false, each).await;
        }
        let mut page = self.page(below, None).await?;
        loop {
            for (old, new) in page.entries {
                let is_same = self.is_same(below, old.as_ref().zip(new.as_ref())).await?;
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

    async fn is_same(&self, below: &str, both: Option<(&Entry, &Entry)>) -> Result<bool, Error> {
        let Some((old, new)) = both else { return Ok(false) };
        holds_same(
            &self.client,
            (&self.older, &self.newer),
            &name_of(below, old),
            (old, new),
        )
        .await
    }

    /// Does what [`Self::names`] does by listing the directory in both states.
    async fn all_names(
        &self,
        below: &str,
        is_in_newer: bool,
        mut each: impl FnMut(Option<Entry>, Option<Entry>, bool),
    ) -> Result<(), Error> {
        let list = |root, deepest| {
            let directory = remote_below(root, below)?;
            Ok::<_, Error>(Walk::to_depth(self.client.clone(), directory, deepest))
        };
        let mut olds = list(&self.older, 1)?;
        let mut news = list(&self.newer, usize::from(is_in_newer))?;
        let (mut old, mut new) = (next(&mut olds).await?, next(&mut news).await?);
        loop {
            let first = old.iter().chain(&new).map(|entry| &entry.name).min();
            let Some(name) = first.cloned() else { return Ok(()) };
            let [left, right] = [&mut old, &mut new].map(|side| side.take_if(|entry| entry.name == name));
            if left.is_some() {
                old = next(&mut olds).await?;
            }
            if right.is_some() {
                new = next(&mut news).await?;
            }
            let is_same = self.is_same(below, left.as_ref().zip(right.as_ref())).await?;
            each(left, right, is_same);
        }
    }
}

async fn next(walk: &mut Walk) -> Result<Option<Entry>, Error> {
    Ok(walk.next().await.transpose()?.map(|(_, entry)| entry))
}

/// Returns the name of an entry of the directory `below`, which is empty for the root.
pub(super) fn name_of(below: &str, entry: &Entry) -> String {
    match below {
        "" => entry.name.clone(),
        _ => format!("{below}/{}", entry.name),
    }
}
