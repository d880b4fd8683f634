//! Compares two states of a directory, entry by entry.

use std::cmp::Ordering;

use gabion_client::terminal::{Failure, Format, Output, text};
use gabion_client::{Client, Walk, snapshot_path};
use gabion_protocol::FsPath;
use gabion_protocol::messages::master::Entry;
use serde::Serialize;

use super::same_content::holds_same;
use crate::args::{SnapshotDiff, SnapshotState};
use crate::context::Context;
use crate::print::Named;
use crate::records;
use crate::tree::place::remote_below;

/// A difference between two states of a directory.
#[derive(Debug, Serialize)]
struct Difference {
    /// `added`, `removed` or `changed`.
    change: &'static str,
    kind: &'static str,
    path: String,
}

/// Two states of a directory tree: a snapshot, and a later snapshot or the present.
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
    ) -> Result<(), Failure> {
        let list = |root, deepest| {
            let directory = remote_below(root, below)?;
            Ok::<_, Failure>(Walk::to_depth(self.client.clone(), directory, deepest))
        };
        let mut olds = list(&self.older, 1)?;
        let mut news = list(&self.newer, usize::from(is_in_newer))?;
        let (mut old, mut new) = (next(&mut olds).await?, next(&mut news).await?);
        loop {
            let order = match (&old, &new) {
                (None, None) => return Ok(()),
                (Some(old), Some(new)) => old.name.as_bytes().cmp(new.name.as_bytes()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
            };
            let left = order.is_le().then(|| old.take()).flatten();
            let right = order.is_ge().then(|| new.take()).flatten();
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

async fn next(walk: &mut Walk) -> Result<Option<Entry>, Failure> {
    Ok(walk.next().await.transpose()?.map(|(_, entry)| entry))
}

/// Returns the name of an entry of the directory `below`, which is empty for the root.
pub(super) fn name_of(below: &str, entry: &Entry) -> String {
    match below {
        "" => entry.name.clone(),
        _ => format!("{below}/{}", entry.name),
    }
}

pub(crate) async fn diff(context: &Context, diff: SnapshotDiff) -> Result<(), Failure> {
    let states = States {
        client: context.client.clone(),
        older: snapshot_path(&diff.from.directory, &diff.from.name)?,
        newer: match &diff.to {
            None | Some(SnapshotState::Now) => diff.from.directory.clone(),
            Some(SnapshotState::Then(to)) => snapshot_path(&to.directory, &to.name)?,
        },
    };
    let format = diff.printing.output;
    let mut output = Output::stdout();
    let mut found = Vec::new();
    // Directories still to be compared, by their paths below the two roots.
    let mut todo = vec![String::new()];
    while let Some(below) = todo.pop() {
        let each = |old, new, is_same| compare(&below, (old, new), is_same, &mut found, &mut todo);
        context.until_stopped(states.names(&below, true, each)).await?;
        if format != Format::Json {
            found.drain(..).try_for_each(|one| print(&mut output, format, &one))?;
        }
    }
    if format == Format::Json {
        output.object(format, &Named("differences", &found))?;
    }
    output.flush()
}

fn print(output: &mut Output, format: Format, difference: &Difference) -> Result<(), Failure> {
    if format == Format::Jsonl {
        return output.object(format, difference);
    }
    let sign = match difference.change {
        "added" => '+',
        "removed" => '-',
        _ => 'M',
    };
    output.line(&format!("{sign} {}", text::printable(&difference.path)))
}

/// Records the differences of one name. A directory that was added or removed is reported alone, without its entries.
fn compare(
    below: &str,
    (old, new): (Option<Entry>, Option<Entry>),
    is_same: bool,
    found: &mut Vec<Difference>,
    todo: &mut Vec<String>,
) {
    let mut note = |change, entry: &Entry| {
        found.push(Difference {
            change,
            kind: records::kind(&entry.kind),
            path: format!("/{}", name_of(below, entry)),
        });
    };
    match (old, new) {
        (Some(old), Some(new)) if records::kind(&old.kind) == records::kind(&new.kind) => {
            if (old.mode, old.modified_ms) != (new.mode, new.modified_ms) || !is_same {
                note("changed", &new);
            }
            if old.is_directory() {
                todo.push(name_of(below, &new));
            }
        }
        (old, new) => {
            old.iter().for_each(|old| note("removed", old));
            new.iter().for_each(|new| note("added", new));
        }
    }
}
