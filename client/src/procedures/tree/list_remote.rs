//! Lists trees of the cluster.
//!
//! Invariant: a symlink is not followed if it leads to a directory that is being listed. So every listing ends.

use super::listing::{Listing, Node, Selection};
use crate::{Client, Error, ErrorCode, FsPath, Walk};

/// A directory that is being listed.
struct Level {
    walk: Walk,
    /// Its path without symlinks.
    path: FsPath,
    /// Its name below the root of the listing, with a slash at its end unless it is empty.
    prefix: String,
}

impl Level {
    fn new(client: &Client, path: FsPath, prefix: String) -> Self {
        Self {
            walk: Walk::to_depth(client.clone(), path.clone(), 1),
            path,
            prefix,
        }
    }
}

impl Listing {
    /// Lists the file or tree `root` of the cluster, which may be a symlink.
    ///
    /// # Errors
    /// [`Error`] if there is nothing at `root`.
    pub(crate) async fn remote(client: &Client, root: &FsPath, what: &Selection) -> Result<Self, Error> {
        let (path, entry) = client.resolve(root).await?;
        // The directories on the way down to the one that is listed now.
        let mut open = Vec::new();
        if entry.is_directory() {
            open.push(Level::new(client, path, String::new()));
        }
        let mut listing = Self::single(Node::from(entry));
        while let Some(level) = open.last_mut() {
            let (path, entry) = match level.walk.next().await {
                None => {
                    open.pop();
                    continue;
                }
                Some(Ok(found)) => found,
                Some(Err(error)) => {
                    let name = level.prefix.trim_end_matches('/').to_owned();
                    listing.failures.push((name, error));
                    continue;
                }
            };
            let name = format!("{}{}", level.prefix, entry.name);
            let found = match entry.target().is_some() && what.dereference {
                true => client.resolve(&path).await,
                false => Ok((path.clone(), entry)),
            };
            let is_directory = found.as_ref().is_ok_and(|(_, entry)| entry.is_directory());
            if what.filter.excludes(&name, is_directory) {
                listing.exclude(name, is_directory);
                continue;
            }
            match found {
                Ok((real, _)) if is_directory && open.iter().any(|level| real.holds(&level.path)) => {
                    listing.failures.push((name, leads_back(&path, &real)));
                }
                Ok((real, entry)) => {
                    if is_directory {
                        open.push(Level::new(client, real, format!("{name}/")));
                    }
                    listing.nodes.insert(name, Node::from(entry));
                }
                Err(failure) => listing.failures.push((name, failure)),
            }
        }
        Ok(listing)
    }
}

fn leads_back(link: &FsPath, directory: &FsPath) -> Error {
    Error::refused(
        ErrorCode::Conflict,
        format!(
            "cannot follow the symlink {link}: it points to its own ancestor {directory}, which would cause a loop"
        ),
        "run the command without -L to copy symlinks instead of following them",
    )
}
