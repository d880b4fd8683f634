//! Compares two states of a directory, entry by entry.

use super::same_content::holds_same;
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
    /// Calls `each` for all names that a directory has in either state, in name order. `is_in_newer` says whether the
    /// newer state has the directory at all. The last argument of `each` says whether both states have the name, with the
    /// same content.
    pub(super) async fn names(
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
            let is_same = match (&left, &right) {
                (Some(old), Some(new)) => {
                    let roots = (&self.older, &self.newer);
                    holds_same(&self.client, roots, &name_of(below, old), (old, new)).await?
                }
                _ => false,
            };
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
