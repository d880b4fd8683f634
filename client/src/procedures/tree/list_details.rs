//! Lists trees for an exact copy: with special files, with all names, and with the [`Details`] of each entry.
//!
//! No symlink below the root is followed. A listing costs two system calls for each local entry, and one request for each page of a
//! directory on the cluster.

use std::collections::HashMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::limits::{LIST_PAGE_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::messages::master::Computed;

use super::details::Details;
use super::listing::{Listing, Node};
use super::local::cannot;
use super::metadata::{FileMetadata, Namespaces};
use super::names;
use crate::local::user_names::UserNames;
use crate::procedures::filter::Filter;
use crate::{AttributeFilter, Client, EntryKind, Error, ErrorCode, FsPath, Ino, Metadata, name_encoding};

/// The number of directories on the cluster that are listed at the same time.
const DIRECTORIES_AT_ONCE: usize = 16;

/// A listing, and the local form of its unusual names.
#[derive(Debug, Default)]
pub(crate) struct DetailedListing {
    pub(crate) listing: Listing,
    pub(crate) local_names: HashMap<String, OsString>,
    /// Describes the attributes that could not be read.
    pub(crate) losses: Vec<String>,
}

/// A directory that has yet to be listed. The default is the root.
#[derive(Default)]
struct Directory {
    /// Its stored name below the root, with a slash at its end unless it is empty.
    prefix: String,
    /// Its local path below the root, which the patterns are about.
    inside: PathBuf,
}

impl DetailedListing {
    /// Lists the local tree `root`, which may be a symlink. This blocks.
    pub(crate) fn local(root: &Path, patterns: &Filter) -> Result<Self, Error> {
        let (mut all, people) = (Self::default(), UserNames::here());
        let reading = (&people, Namespaces::accessible());
        let found = std::fs::metadata(root).map_err(cannot("read", root))?;
        let mut waiting = Vec::from_iter(found.is_dir().then(Directory::default));
        let mut nodes = vec![(String::new(), local_node(root, &found, reading, &mut all.losses)?)];
        while let Some(directory) = waiting.pop() {
            let path = root.join(&directory.inside);
            let entries = match std::fs::read_dir(&path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
                Ok(entries) => entries,
                Err(error) => {
                    all.fail(&directory, cannot("read", &path)(error));
                    continue;
                }
            };
            for entry in entries {
                let (local_name, path) = (entry.file_name(), entry.path());
                let (stored, original) = names::stored(&local_name);
                let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
                let Some(name) = all.admit(&directory, (&stored, local_name), is_directory, patterns, &mut waiting)
                else {
                    continue;
                };
                let found = entry.metadata().map_err(cannot("read", &path));
                match found.and_then(|found| local_node(&path, &found, reading, &mut all.losses)) {
                    Ok(mut node) => {
                        if let Some(details) = &mut node.details {
                            details.metadata.attributes.extended.extend(original);
                        }
                        nodes.push((name, node));
                    }
                    Err(failure) => all.listing.failures.push((name, failure)),
                }
            }
        }
        all.listing.nodes = nodes.into_iter().collect();
        Ok(all)
    }

    /// Lists the tree `root` of the cluster, which may be a symlink. If it `is_source`, each name must have a local form.
    pub(crate) async fn remote(
        client: &Client,
        root: &FsPath,
        patterns: &Filter,
        is_source: bool,
    ) -> Result<Self, Error> {
        let (mut all, (root, _)) = (Self::default(), client.resolve(root).await?);
        // All snapshots of a file have its inode number, so they would look like hard links.
        if root.name() == Some(SNAPSHOT_DIRECTORY) {
            return Err(Error::usage(
                format!("cannot make an exact copy of all snapshots in {root}"),
                "name one of them",
            ));
        }
        // A user who cannot read all local attributes must not remove them from the cluster.
        let namespaces = if is_source {
            Namespaces::All
        } else {
            Namespaces::accessible()
        };
        let top = client.at(Ino::ROOT).stat(&root, filter()).await?;
        let mut waiting = Vec::from_iter(top.entry.is_directory().then(Directory::default));
        let (mut nodes, mut running) = (
            vec![(String::new(), remote_node(top, namespaces))],
            FuturesUnordered::new(),
        );
        loop {
            while running.len() < DIRECTORIES_AT_ONCE
                && let Some(directory) = waiting.pop()
            {
                let path = format!("{root}/{}", directory.prefix);
                running.push(async move { (entries(client, &path).await, directory) });
            }
            let (found, directory) = match running.next().await {
                Some((Ok(found), directory)) => (found, directory),
                Some((Err(failure), directory)) => {
                    all.fail(&directory, failure);
                    continue;
                }
                None => break,
            };
            for found in found {
                let (stored, local_name) = (&found.entry.name, names::local(&found));
                if local_name.is_none() && is_source {
                    all.listing
                        .failures
                        .push((format!("{}{stored}", directory.prefix), lacks_original()));
                    continue;
                }
                let both = (stored.as_str(), local_name.unwrap_or_else(|| stored.into()));
                if let Some(name) = all.admit(&directory, both, found.entry.is_directory(), patterns, &mut waiting) {
                    nodes.push((name, remote_node(found, namespaces)));
                }
            }
        }
        all.listing.nodes = nodes.into_iter().collect();
        Ok(all)
    }

    /// Returns the name below the root of an entry of `directory`, unless a pattern excludes it. A subdirectory joins the `waiting`.
    fn admit(
        &mut self,
        directory: &Directory,
        (stored, local): (&str, OsString),
        is_directory: bool,
        patterns: &Filter,
        waiting: &mut Vec<Directory>,
    ) -> Option<String> {
        let (name, inside) = ([&directory.prefix, stored].concat(), directory.inside.join(&local));
        if patterns.excludes(inside.as_os_str().as_bytes(), is_directory) {
            self.listing.exclude(name, is_directory);
            return None;
        }
        if local != stored {
            self.local_names.insert(stored.to_owned(), local);
        }
        if is_directory {
            let prefix = format!("{name}/");
            waiting.push(Directory { prefix, inside });
        }
        Some(name)
    }

    fn fail(&mut self, directory: &Directory, failure: Error) {
        let name = directory.prefix.trim_end_matches('/').to_owned();
        self.listing.failures.push((name, failure));
    }
}

/// Returns the filter for [`Details::of_remote`].
fn filter() -> AttributeFilter {
    AttributeFilter::computed::<&str>(&[Computed::Posix, Computed::Ordinary], [])
}

/// Returns all entries of the directory `path` on the cluster, as [`Details::of_remote`] needs them.
pub(crate) async fn entries(client: &Client, path: &str) -> Result<Vec<Metadata>, Error> {
    let (path, names, mut all) = (FsPath::parse(path)?, client.at(Ino::ROOT), Vec::<Metadata>::new());
    loop {
        let after = all.last().map(|last| last.entry.name.as_str());
        let page = names.list(&path, after, LIST_PAGE_MAX as u32, filter()).await?;
        all.extend(page.entries);
        if !page.more {
            return Ok(all);
        }
    }
}

fn remote_node(mut found: Metadata, namespaces: Namespaces) -> Node {
    Node {
        details: Some(Box::new(Details::of_remote(&mut found, namespaces))),
        ..Node::from(found.entry)
    }
}

/// Describes the local entry that was `found` at `path`.
pub(crate) fn local_node(
    path: &Path,
    found: &std::fs::Metadata,
    reading: (&UserNames, Namespaces),
    losses: &mut Vec<String>,
) -> Result<Node, Error> {
    let mut node = Node::from(found);
    if found.is_symlink() {
        let target = std::fs::read_link(path).map_err(cannot("read", path))?;
        let target = name_encoding::encode(target.as_os_str())
            .map(String::from)
            .ok_or_else(|| {
                let message = format!(
                    "cannot store the symlink {}: its target has the reserved character U+FDD0",
                    path.display()
                );
                Error::refused(
                    ErrorCode::InvalidPath,
                    message,
                    "rename the target, then recreate the symlink",
                )
            })?;
        (node.length, node.kind) = (target.len() as u64, EntryKind::Link { target });
    }
    node.details = Some(Box::new(Details::of_local(
        found,
        FileMetadata::of_local(path, found, reading, losses)?,
    )));
    Ok(node)
}

fn lacks_original() -> Error {
    Error::refused(
        ErrorCode::InvalidPath,
        "the name stands for another one, which is not recorded",
        "finish the sync that has stored it, or rename it on the cluster",
    )
}
