//! Finds the differences between a local tree and one on the cluster.
//!
//! Invariant: what could not be listed or read is reported, and never counts as absent or equal.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_client::Client;
use gabion_client::terminal::{Failure, Progress, text};
use gabion_protocol::FsPath;
use gabion_protocol::messages::master::EntryKind;
use gabion_protocol::output;
use serde::Serialize;

use super::file_diff::FileDiff;
use super::jobs::Jobs;
use super::listing::{Listing, Node, Selection};
use super::local;
use super::place::remote_below;
use crate::records;

/// How the content of files is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// Files of equal length and modification time count as equal. Others are compared by checksum.
    Times,
    /// The masters know the checksums of most files, so that their bytes need not be fetched.
    Checksums,
    /// Every byte is fetched.
    Bytes,
}

/// What differs between two trees at one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Difference {
    /// It is only on this machine.
    OnlyLocal,
    /// It is only on the cluster.
    OnlyRemote,
    /// One is a file, for example, and the other a directory.
    Kind,
    /// Two symlinks have different targets.
    Target,
    /// Two files have different lengths.
    Length,
    /// Two files have different bytes.
    Content,
    /// Two files have different checksums.
    Checksum,
}

/// What differs, with a description for people, or why that cannot be said.
pub type Found = Result<(Difference, String), Failure>;

/// What differs; `None` if nothing does.
pub(crate) type Verdict = Result<Option<(Difference, String)>, Failure>;

/// How two trees are compared.
#[derive(Debug, Clone)]
pub struct Comparing {
    /// How the content of files is compared.
    pub depth: Depth,
    /// Number of files that are compared at the same time; `None` for the default.
    pub jobs: Option<u8>,
    /// Whether progress and notes are left out.
    pub quiet: bool,
    /// Which entries are compared.
    pub selection: Selection,
}

/// How much was compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// Number of files on both sides.
    pub files: u64,
    /// Number of directories on both sides.
    pub directories: u64,
    /// Number of symlinks on both sides.
    pub links: u64,
    /// Bytes of those files.
    pub bytes: u64,
    /// Files whose bytes were fetched because the masters do not know their checksum.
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

/// The result of comparing two trees.
#[derive(Debug)]
pub struct Comparison {
    /// How much was compared.
    pub counts: Counts,
    /// The names that differ or could not be compared, in name order. The name of the trees themselves is empty.
    pub found: Vec<(String, Found)>,
    /// What could not be listed.
    pub unlisted: Vec<(String, Failure)>,
    /// How long the comparison has taken.
    pub took: Duration,
}

/// Compares the file or tree `local` with `remote`, which is on the cluster. Notes on what is skipped go to standard
/// error.
///
/// # Errors
/// [`Failure`] if there is nothing at one of the two paths.
pub async fn compare_trees(
    client: &Client,
    local: &Path,
    remote: &FsPath,
    how: &Comparing,
) -> Result<Comparison, Failure> {
    // First the cluster: a wrong path there is found at once.
    client.resolve(remote).await?;
    let here = Listing::local(local, &how.selection)?;
    let there = Listing::remote(client, remote, &how.selection).await?;
    for note in here.notes.iter().filter(|_| !how.quiet) {
        output::note(text::printable(note));
    }
    let mut pairs = pair_up(here.nodes, there.nodes);
    let jobs = Jobs::new(how.jobs);
    let (fetched, took) = compare_files(client, (local, remote), &mut pairs, (how.depth, &jobs, how.quiet)).await;
    let mut counts = Counts {
        fetched,
        ..Counts::default()
    };
    pairs.iter().for_each(|pair| counts.add(pair));
    let found = pairs
        .into_iter()
        .filter_map(|pair| Some((pair.name, pair.verdict.transpose()?)));
    Ok(Comparison {
        counts,
        found: found.collect(),
        unlisted: here.failures.into_iter().chain(there.failures).collect(),
        took,
    })
}

impl Counts {
    fn add(&mut self, pair: &Pair) {
        let kinds = [&pair.local, &pair.remote].map(|node| node.as_ref().map(|node| records::kind(&node.kind)));
        match kinds {
            [Some("file"), Some("file")] => {
                self.files += 1;
                self.bytes += pair.remote.as_ref().map_or(0, |remote| remote.length);
            }
            [Some("directory"), Some("directory")] => self.directories += 1,
            [Some("link"), Some("link")] => self.links += 1,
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
        both.filter(|(local, remote)| local.kind == EntryKind::File && remote.kind == EntryKind::File)
    }
}

/// Matches the entries of both trees by name, and returns them in name order. Files that both have count as equal until
/// [`compare_files`] has looked at them.
pub(crate) fn pair_up(local: BTreeMap<String, Node>, remote: BTreeMap<String, Node>) -> Vec<Pair> {
    let here = local.into_iter().map(|(name, node)| (name, (Some(node), None)));
    let mut all: BTreeMap<String, (Option<Node>, Option<Node>)> = here.collect();
    for (name, node) in remote {
        all.entry(name).or_default().1 = Some(node);
    }
    let pairs = all.into_iter().map(|(name, (local, remote))| Pair {
        verdict: Ok(difference(local.as_ref(), remote.as_ref())),
        name,
        local,
        remote,
    });
    pairs.collect()
}

/// Returns what differs between two entries, as far as it is known without their content.
fn difference(local: Option<&Node>, remote: Option<&Node>) -> Option<(Difference, String)> {
    let word = |node: &Node| records::kind(&node.kind);
    Some(match (local, remote) {
        (None, None) => return None,
        (Some(local), None) => (
            Difference::OnlyLocal,
            format!("a {} that exists only locally", word(local)),
        ),
        (None, Some(remote)) => (
            Difference::OnlyRemote,
            format!("a {} that exists only on the cluster", word(remote)),
        ),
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
    (local, remote): (&Path, &FsPath),
    pairs: &mut [Pair],
    (depth, jobs, quiet): (Depth, &Jobs, bool),
) -> (u64, Duration) {
    let (files, bytes) = pairs
        .iter()
        .filter_map(Pair::files)
        .fold((0, 0), |(files, bytes), (_, remote)| (files + 1, bytes + remote.length));
    let progress = Progress::new(quiet, files, bytes);
    let both = pairs
        .iter()
        .enumerate()
        .filter_map(|(at, pair)| Some((at, &pair.name, pair.files()?)));
    let running = futures_util::stream::iter(both)
        .map(|(at, name, (here, there))| {
            let progress = &progress;
            async move {
                let _place = jobs.begin(Some(there.length)).await;
                let diff = local::join(local, name).and_then(|path| {
                    Ok(FileDiff {
                        client: client.clone(),
                        local: path,
                        remote: remote_below(remote, name)?,
                        here: here.clone(),
                        there: there.clone(),
                        depth,
                        bar: progress.file(name, there.length).into(),
                    })
                });
                let compared = match diff {
                    // With a task of its own, the checksums of a file are computed on another thread than those of other
                    // files.
                    Ok(diff) => tokio::spawn(diff.compare()).await.map_err(Failure::defect).flatten(),
                    Err(failure) => Err(failure),
                };
                (at, compared)
            }
        })
        .buffer_unordered(jobs.most());
    let compared: Vec<_> = running.collect().await;
    let mut fetched = 0;
    for (at, one) in compared {
        pairs[at].verdict = one.map(|(difference, was_fetched)| {
            fetched += u64::from(was_fetched);
            difference
        });
    }
    (fetched, progress.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::tests::entry;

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
            let nodes = all.map(|(name, kind)| (name.to_owned(), Node::from(entry(name, kind, 9, 0))));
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
