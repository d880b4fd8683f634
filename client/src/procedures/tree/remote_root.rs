//! The directory of the cluster in which a command changes a tree.
//!
//! Symlinks in the path that the user has named are followed, once. All changes are then made with
//! [`Client::without_symlinks`], so the masters refuse a symlink that is there already as well as one that appears later.

use super::place::remote_below;
use crate::{Client, Error, FsPath};

/// A path as the user has named it, and where it leads. The default is for a command that changes no tree, and therefore
/// follows symlinks as usual.
#[derive(Debug, Clone, Default)]
pub struct RemoteRoot(Option<(FsPath, FsPath)>);

impl RemoteRoot {
    /// Follows the symlinks in `named`. The end of the path need not exist.
    pub async fn resolve(client: &Client, named: &FsPath) -> Result<Self, Error> {
        let mut existing = named.clone();
        let found = loop {
            match (client.resolve(&existing).await, existing.parent_and_name()) {
                (Err(error), Some((parent, _))) if error.is_not_found() => existing = parent,
                (found, _) => break found?.0,
            }
        };
        Ok(Self(Some((named.clone(), move_below(named, &existing, &found)?))))
    }

    pub(crate) fn follows_symlinks(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the client with which to make the changes.
    #[must_use]
    pub fn writer(&self, client: &Client) -> Client {
        match self.follows_symlinks() {
            true => client.clone(),
            false => client.without_symlinks(),
        }
    }

    /// Returns the path by which that client can copy from `named`. A symlink at its end stays.
    pub async fn source(&self, client: &Client, named: &FsPath) -> Result<FsPath, Error> {
        match named.parent_and_name().filter(|_| !self.follows_symlinks()) {
            Some((parent, _)) => Self::resolve(client, &parent).await?.locate(named),
            None => Ok(named.clone()),
        }
    }

    /// Returns the path by which to change `path`, which is the named path or lies below it.
    pub fn locate(&self, path: &FsPath) -> Result<FsPath, Error> {
        match &self.0 {
            Some((named, resolved)) => move_below(path, named, resolved),
            None => Ok(path.clone()),
        }
    }
}

/// Returns `path`, which begins with `from`, with `to` in place of that beginning.
fn move_below(path: &FsPath, from: &FsPath, to: &FsPath) -> Result<FsPath, Error> {
    if from == to {
        return Ok(path.clone());
    }
    let rest: Vec<_> = path.names().skip(from.names().count()).collect();
    remote_below(to, &rest.join("/"))
}
