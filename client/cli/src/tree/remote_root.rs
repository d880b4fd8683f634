//! The directory of the cluster in which a command changes a tree.
//!
//! Symlinks in the path that the user has named are followed, once. All changes are then made with
//! [`Context::without_symlinks`], so the masters refuse a symlink that is there already as well as one that appears later.

use gabion_client::terminal::Failure;
use gabion_protocol::FsPath;

use super::place::remote_below;
use crate::context::Context;

/// A path as the user has named it, and where it leads. The default is for a command that changes no tree, and therefore
/// follows symlinks as usual.
#[derive(Debug, Clone, Default)]
pub(crate) struct RemoteRoot(Option<(FsPath, FsPath)>);

impl RemoteRoot {
    /// Follows the symlinks in `named`. The end of the path need not exist.
    pub(crate) async fn resolve(context: &Context, named: &FsPath) -> Result<Self, Failure> {
        let mut existing = named.clone();
        let found = loop {
            match (context.client.resolve(&existing).await, existing.parent_and_name()) {
                (Err(error), Some((parent, _))) if error.is_not_found() => existing = parent,
                (found, _) => break found?.0,
            }
        };
        Ok(Self(Some((named.clone(), move_below(named, &existing, &found)?))))
    }

    pub(crate) fn follows_symlinks(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the context with which to make the changes.
    pub(crate) fn writer(&self, context: &Context) -> Context {
        match self.follows_symlinks() {
            true => context.clone(),
            false => context.without_symlinks(),
        }
    }

    /// Returns the path by which that context can copy from `named`. A symlink at its end stays.
    pub(crate) async fn source(&self, context: &Context, named: &FsPath) -> Result<FsPath, Failure> {
        match named.parent_and_name().filter(|_| !self.follows_symlinks()) {
            Some((parent, _)) => Self::resolve(context, &parent).await?.locate(named),
            None => Ok(named.clone()),
        }
    }

    /// Returns the path by which to change `path`, which is the named path or lies below it.
    pub(crate) fn locate(&self, path: &FsPath) -> Result<FsPath, Failure> {
        match &self.0 {
            Some((named, resolved)) => move_below(path, named, resolved),
            None => Ok(path.clone()),
        }
    }
}

/// Returns `path`, which begins with `from`, with `to` in place of that beginning.
fn move_below(path: &FsPath, from: &FsPath, to: &FsPath) -> Result<FsPath, Failure> {
    if from == to {
        return Ok(path.clone());
    }
    let rest: Vec<_> = path.names().skip(from.names().count()).collect();
    remote_below(to, &rest.join("/"))
}
