//! Lists trees of the cluster, with one request for each page of a directory.
//!
//! Invariant: a symlink is not followed if it leads to a directory above itself. So every listing ends.

use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::limits::{LIST_PAGE_MAX, SNAPSHOT_DIRECTORY};

use super::details::Keep;
use super::listing::{Listing, Node, Selection};
use super::place::remote_below;
use super::{lookup, names};
use crate::{Client, Error, ErrorCode, FsPath, Ino, Metadata};

/// The number of directories that are listed concurrently.
const DIRECTORIES_AT_ONCE: usize = 16;

/// A directory that has yet to be listed.
struct Directory {
    path: FsPath,
    /// Its name below the root of the listing, with a slash at its end unless it is empty.
    prefix: String,
    /// Its local path below the root, which the patterns apply to.
    inside: PathBuf,
    /// The directories in which a symlink was followed on the way here.
    left: Vec<FsPath>,
}

impl Listing {
    /// Lists the file or tree `root` of the cluster, which may be a symlink. If it `is_target` of a transfer, its names need no local
    /// form.
    ///
    /// # Errors
    /// [`Error`] if there is nothing at `root`.
    pub(crate) async fn remote(
        client: &Client,
        root: &FsPath,
        (what, keep): (&Selection, Keep),
        is_target: bool,
    ) -> Result<Self, Error> {
        let (mut path, top) = lookup::follow(client, root, keep).await?;
        // All snapshots of a file have its inode number, so they would look like hard links.
        if keep == Keep::Everything && path.name() == Some(SNAPSHOT_DIRECTORY) {
            let message = format!("cannot make an exact copy of all snapshots in {path}");
            return Err(Error::usage(message, "name one of them"));
        }
        // Only paths without symlinks reveal a loop.
        if what.dereference {
            path = client.resolve(&path).await?.0;
        }
        let mut waiting = Vec::from_iter(top.entry.is_directory().then(|| Directory {
            path,
            prefix: String::new(),
            inside: PathBuf::new(),
            left: Vec::new(),
        }));
        let (mut listing, mut running) = (Self::single(Node::of_remote(top, keep)), FuturesUnordered::new());
        loop {
            while running.len() < DIRECTORIES_AT_ONCE
                && let Some(directory) = waiting.pop()
            {
                running.push(async move { (entries(client, &directory.path, keep).await, directory) });
            }
            let Some((listed, directory)) = running.next().await else {
                listing.failures.sort_by(|(one, _), (other, _)| one.cmp(other));
                return Ok(listing);
            };
            let listed = listed.unwrap_or_else(|failure| {
                let name = directory.prefix.trim_end_matches('/').to_owned();
                listing.failures.push((name, failure));
                Vec::new()
            });
            for found in listed {
                let stored = found.entry.name.clone();
                let name = format!("{}{stored}", directory.prefix);
                let local = match (keep == Keep::Everything).then(|| names::local(&found)) {
                    Some(None) if !is_target => {
                        listing.failures.push((name, lacks_original()));
                        continue;
                    }
                    local => local.flatten().unwrap_or_else(|| stored.as_str().into()),
                };
                let follows = what.dereference && found.entry.target().is_some();
                let found = match remote_below(&directory.path, &stored) {
                    Ok(link) if follows => lookup::follow(client, &link, keep).await,
                    path => path.map(|path| (path, found)),
                };
                let is_directory = found.as_ref().is_ok_and(|(_, found)| found.entry.is_directory());
                let inside = directory.inside.join(&local);
                // A target that exists but cannot be read may be a directory.
                let may_be_directory = found.as_ref().is_err_and(|error| !error.is_not_found());
                let excludes = |is_directory| what.filter.excludes(inside.as_os_str().as_bytes(), is_directory);
                if excludes(is_directory) && (!may_be_directory || excludes(true)) {
                    listing.exclude(name, is_directory);
                    continue;
                }
                let left = directory.left.iter().chain(follows.then_some(&directory.path));
                match found {
                    Ok((path, _)) if is_directory && left.clone().any(|left| path.holds(left)) => {
                        listing
                            .failures
                            .push((name, leads_back(&directory.path, &stored, &path)));
                    }
                    Ok((path, found)) => {
                        waiting.extend(is_directory.then(|| Directory {
                            path,
                            prefix: format!("{name}/"),
                            inside,
                            left: left.cloned().collect(),
                        }));
                        listing.nodes.insert(name, Node::of_remote(found, keep));
                        if local != *stored {
                            listing.local_names.insert(stored, local);
                        }
                    }
                    Err(failure) => listing.failures.push((name, failure)),
                }
            }
        }
    }
}

/// Returns all entries of the directory `path`, with the attributes that `keep` needs.
pub(crate) async fn entries(client: &Client, path: &FsPath, keep: Keep) -> Result<Vec<Metadata>, Error> {
    let (names, mut all) = (client.at(Ino::ROOT), Vec::<Metadata>::new());
    loop {
        let after = all.last().map(|last| last.entry.name.as_str());
        let page = names.list(path, after, LIST_PAGE_MAX as u32, keep.filter()).await?;
        all.extend(page.entries);
        if !page.more {
            return Ok(all);
        }
    }
}

fn leads_back(directory: &FsPath, name: &str, ancestor: &FsPath) -> Error {
    let link = format!("{}/{name}", directory.as_str().trim_end_matches('/'));
    Error::refused(
        ErrorCode::Conflict,
        format!("cannot follow the symlink {link}: it points to its own ancestor {ancestor}, which would cause a loop"),
        "run the command without -L to copy symlinks instead of following them",
    )
}

fn lacks_original() -> Error {
    Error::refused(
        ErrorCode::InvalidPath,
        "the name stands for another one, which is not recorded",
        "finish the sync that has stored it, or rename it on the cluster",
    )
}
