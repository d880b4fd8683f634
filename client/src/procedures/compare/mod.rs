//! Finds the differences between a local tree and one on the cluster.
//!
//! Invariant: what could not be listed or read is reported, and never counts as absent or equal.

mod difference;
pub(super) mod file_diff;
pub(super) mod hashes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_protocol::text;
use serde::Serialize;

use super::Control;
use super::tree::details::Keep;
use super::tree::hidden;
use super::tree::jobs::Jobs;
use super::tree::listing::{Listing, Node, Selection, kind_name};
use super::tree::names::LocalNames;
use super::tree::place::remote_below;
use crate::base::options::options;
use crate::{Client, EntryKind, Error, ErrorCode, FsPath};
pub(super) use difference::Verdict;
pub use difference::{Depth, Difference};
use file_diff::FileDiff;
use hashes::Hashes;

options! {
    /// How two trees are compared.
    Options {
        /// How the content of files is compared.
        depth: Depth,
        /// Which entries are compared.
        selection: Selection,
        /// The number of files to compare concurrently. The default is 64 small files or 8 large ones.
        jobs: Option<u8>,
    }
}

/// How much was compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Counts {
    /// Number of files on both sides.
    pub files: u64,
    /// Number of directories on both sides.
    pub directories: u64,
    /// Number of symlinks on both sides.
    pub links: u64,
    /// Bytes of those files.
    pub bytes: u64,
    /// Files whose bytes were fetched because their hash was not known.
    pub fetched: u64,
}

impl std::fmt::Display for Counts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", text::count(self.files, "file"))?;
        write!(f, " and {}", text::count(self.directories, "directory"))?;
        match self.links {
            0 => Ok(()),
            number => write!(f, " and {}", text::count(number, "link")),
        }
    }
}

/// An entry that differs between the two trees.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The path relative to both trees; empty for the trees themselves.
    pub name: String,
    /// What differs.
    pub difference: Difference,
    /// A description for people.
    pub description: String,
}

/// The result of comparing two trees.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Comparison {
    /// How much was compared.
    pub counts: Counts,
    /// The entries that differ, in name order.
    pub findings: Vec<Finding>,
    /// The entries that could not be listed, or that are hidden from the key.
    pub unlisted: Vec<(String, Error)>,
    /// The files whose content could not be compared, in name order.
    pub unread: Vec<(String, Error)>,
    /// How long it took to compare the content.
    pub took: Duration,
}

/// Compares the file or tree `local` with `remote`, which is on the cluster.
///
/// # Errors
/// [`ErrorCode::NotFound`] if one of the two paths does not exist. Errors of single entries
/// are in the result.
pub async fn trees(
    client: &Client,
    local: &Path,
    remote: &FsPath,
    options: &Options,
    control: &Control,
) -> Result<Comparison, Error> {
    let comparing = async {
        // A wrong remote path is reported before the local tree is listed.
        let (_, before) = tokio::try_join!(client.resolve(remote), client.rights())?;
        let what = (&options.selection, Keep::Content);
        let mut here = Listing::local_in_background(local, what, false).await?;
        let mut there = Listing::remote(client, remote, what, false).await?;
        let hidden = hidden::take(client, (remote, &there), &mut here, before.rights).await?;
        there.failures.extend(hidden.into_iter().map(|name| {
            let message = format!("your key cannot see whether {name} exists on the cluster");
            let help = "ask for a grant that covers it, or exclude it";
            (name, Error::refused(ErrorCode::WrongRole, message, help))
        }));
        here.notes.iter().for_each(|note| control.note(note));
        let mut pairs = pair_up(here.nodes, there.nodes);
        let mut comparison = Comparison::default();
        let how = (
            options.depth,
            &Jobs::new(options.jobs),
            &Hashes::load(client, local).await,
        );
        (comparison.counts.fetched, comparison.took) = compare_files(
            client,
            (local, &LocalNames::default(), remote),
            &mut pairs,
            how,
            control,
        )
        .await?;
        comparison
            .unlisted
            .extend(here.failures.into_iter().chain(there.failures));
        let unlisted = BTreeSet::from_iter(comparison.unlisted.iter().map(|(name, _)| Path::new(name)));
        for pair in pairs {
            comparison.counts.add(&pair);
            match pair.verdict {
                Ok(Some((Difference::OnlyLocal | Difference::OnlyRemote, _)))
                    if Path::new(&pair.name).ancestors().any(|name| unlisted.contains(name)) => {}
                Ok(None) => {}
                Ok(Some((difference, description))) => comparison.findings.push(Finding {
                    name: pair.name,
                    difference,
                    description,
                }),
                Err(error) => comparison.unread.push((pair.name, error)),
            }
        }
        Ok(comparison)
    };
    control.until_cancelled(comparing).await
}

impl Counts {
    fn add(&mut self, pair: &Pair) {
        let kinds = [&pair.local, &pair.remote].map(|node| node.as_ref().map(|node| &node.kind));
        match kinds {
            [Some(EntryKind::File), Some(EntryKind::File)] => {
                self.files += 1;
                self.bytes += pair.remote.as_ref().map_or(0, |remote| remote.length);
            }
            [Some(EntryKind::Directory), Some(EntryKind::Directory)] => self.directories += 1,
            [Some(EntryKind::Link { .. }), Some(EntryKind::Link { .. })] => self.links += 1,
            _ => {}
        }
    }
}

/// What two trees have under one name.
#[derive(Debug)]
pub(crate) struct Pair {
    pub(crate) name: String,
    pub(crate) local: Option<Node>,
    pub(crate) remote: Option<Node>,
    pub(crate) verdict: Verdict,
}

impl Pair {
    /// Returns both entries if both are files, so that their content has to be compared.
    fn files(&self) -> Option<(&Node, &Node)> {
        let both = self.local.as_ref().zip(self.remote.as_ref());
        // The content of a hard link is compared under its first name.
        let has_content = |node: &Node| node.is_file() && node.special().is_none() && node.first_name().is_none();
        both.filter(|(local, remote)| has_content(local) && has_content(remote))
    }
}

/// Matches the entries of both trees by name, and returns them in name order. Files that both have count as equal until
/// [`compare_files`] has looked at them.
pub(crate) fn pair_up(local: BTreeMap<String, Node>, remote: BTreeMap<String, Node>) -> Vec<Pair> {
    let mut pairs = Vec::with_capacity(local.len().max(remote.len()));
    let mut add = |name, local: Option<Node>, remote: Option<Node>| {
        let verdict = Ok(difference(local.as_ref(), remote.as_ref()));
        pairs.push(Pair {
            name,
            local,
            remote,
            verdict,
        });
    };
    let mut remote = remote.into_iter().peekable();
    for (name, here) in local {
        while let Some((earlier, there)) = remote.next_if(|(other, _)| *other < name) {
            add(earlier, None, Some(there));
        }
        let there = remote.next_if(|(other, _)| *other == name);
        add(name, Some(here), there.map(|(_, node)| node));
    }
    remote.for_each(|(name, there)| add(name, None, Some(there)));
    pairs
}

/// Returns what differs between two entries, as far as it is known without their content.
fn difference(local: Option<&Node>, remote: Option<&Node>) -> Option<(Difference, String)> {
    let word = |node: &Node| kind_name(&node.kind);
    let only = |node, side| format!("a {} that exists only {side}", word(node));
    Some(match (local, remote) {
        (None, None) => return None,
        (Some(local), None) => (Difference::OnlyLocal, only(local, "locally")),
        (None, Some(remote)) => (Difference::OnlyRemote, only(remote, "on the cluster")),
        (Some(local), Some(remote)) if local.special() != remote.special() => {
            (Difference::Kind, "another kind of file".to_owned())
        }
        (Some(local), Some(remote)) if local.kind == remote.kind => return None,
        (Some(local), Some(remote)) => match (local.target(), remote.target()) {
            (Some(here), Some(there)) => {
                let why = format!("a symlink to {here:?} locally, but to {there:?} on the cluster");
                (Difference::Target, why)
            }
            _ => {
                let why = format!("a {} locally, but a {} on the cluster", word(local), word(remote));
                (Difference::Kind, why)
            }
        },
    })
}

/// Compares the content of the files that both trees have, several at the same time. Returns for how many of them bytes
/// were fetched although that was not asked for, and how long it has taken.
pub(crate) async fn compare_files(
    client: &Client,
    (local, names, remote): (&Path, &LocalNames, &FsPath),
    pairs: &mut [Pair],
    (depth, jobs, hashes): (Depth, &Jobs, &Arc<Hashes>),
    control: &Control,
) -> Result<(u64, Duration), Error> {
    // A file in `/proc` has content although it seems empty. Only an exact copy ignores that.
    let needs_reading = |(here, there): &(&Node, &Node)| {
        depth != Depth::Times
            || here.length != there.length
            || !here.has_time_of(there)
            || here.length == 0 && here.exact().is_none()
    };
    let (files, bytes) = pairs
        .iter()
        .filter_map(|pair| pair.files().filter(needs_reading))
        .fold((0, 0), |(files, bytes), (_, remote)| (files + 1, bytes + remote.length));
    let progress = control.phase(files, bytes);
    let both = pairs
        .iter()
        .enumerate()
        .filter_map(|(at, pair)| Some((at, &pair.name, pair.files().filter(needs_reading)?)));
    let running = futures_util::stream::iter(both)
        .map(|(at, name, (here, there))| {
            let progress = &progress;
            async move {
                let _place = jobs.begin(Some(there.length)).await;
                let compared = async {
                    let diff = FileDiff {
                        client: client.clone(),
                        local: names.join(local, name)?,
                        hashes: Arc::clone(hashes),
                        remote: remote_below(remote, name)?,
                        here: here.clone(),
                        there: there.clone(),
                        depth,
                        bar: progress.file(name, there.length),
                    };
                    // A task for each file, so that several checksums are computed in parallel.
                    tokio::spawn(diff.compare()).await.map_err(Error::defect)?
                };
                (at, compared.await)
            }
        })
        .buffer_unordered(jobs.most())
        .boxed();
    let compared: Vec<_> = running.collect().await;
    let mut fetched = 0;
    for (at, one) in compared {
        pairs[at].verdict = one.map(|(difference, was_fetched)| {
            fetched += u64::from(was_fetched);
            difference
        });
    }
    if depth == Depth::Checksums {
        hashes.drop_unused();
    }
    Ok((fetched, progress.finish()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_put_together() {
        use EntryKind::{Directory, File};
        let here = [("", Directory), ("a", File), ("b", File), ("c", Directory), ("d", File)];
        let there = [
            ("", Directory),
            ("a", File),
            ("b", Directory),
            ("c", File),
            ("e", Directory),
        ];
        let nodes = |all: [(&str, EntryKind); 5]| {
            let nodes = all.map(|(name, kind)| {
                (
                    name.to_owned(),
                    Node {
                        length: 9,
                        ..Node::of(kind)
                    },
                )
            });
            BTreeMap::from(nodes)
        };
        let pairs = pair_up(nodes(here), nodes(there));
        let files: Vec<_> = pairs.iter().filter(|pair| pair.files().is_some()).collect();
        assert_eq!((files.len(), files[0].name.as_str()), (1, "a"));
        let mut counts = Counts::default();
        pairs.iter().for_each(|pair| counts.add(pair));
        assert_eq!((counts.files, counts.directories, counts.bytes), (1, 1, 9));
        let found = pairs
            .into_iter()
            .filter_map(|pair| Some((pair.name, pair.verdict.unwrap()?)));
        let found: Vec<_> = found.map(|(name, (difference, why))| (name, difference, why)).collect();
        let expected = [
            ("b", Difference::Kind, "a file locally, but a directory on the cluster"),
            ("c", Difference::Kind, "a directory locally, but a file on the cluster"),
            ("d", Difference::OnlyLocal, "a file that exists only locally"),
            (
                "e",
                Difference::OnlyRemote,
                "a directory that exists only on the cluster",
            ),
        ];
        assert_eq!(
            found,
            expected.map(|(name, difference, why)| (name.to_owned(), difference, why.to_owned()))
        );
    }
}
