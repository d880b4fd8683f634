//! Protects the entries of a sticky directory against a race with another machine.
//!
//! The kernel checks the owner of the file that it has looked up, but then asks us to remove or rename a name. By then, another
//! user's file may have that name. So each command names the inodes that it expects, and we check those that the kernel has not seen.

use gabion_client::Ino;

use super::tables::{Filesystem, SeenNames};
use crate::attributes::STICKY;
use crate::errors::{Errno, Result};
use crate::nodes::Node;
use crate::threads::Caller;

/// Returns whether the sticky bit may restrict `caller`. Threads outside the mount's PID namespace all have the number 0, so we
/// cannot tell what the kernel has allowed them.
fn may_be_restricted(caller: Caller) -> bool {
    caller.user != Some(0) && caller.thread != 0
}

impl Filesystem {
    /// Records what a lookup of `caller` has `found`.
    pub(super) fn note_seen(&self, caller: Caller, (directory, name): (Node, &str), found: Option<Node>) {
        if may_be_restricted(caller) {
            let mut seen = self.seen_names.take(caller.thread).unwrap_or_default();
            seen.retain(|(above, other, _)| (*above, &**other) != (directory, name));
            seen.insert(0, (directory, name.into(), found));
            seen.truncate(2);
            self.seen_names.keep(caller.thread, seen);
        }
    }

    /// Returns whether `directory` protects the entries of other users from `caller`.
    pub(super) async fn is_sticky_for(&self, caller: Caller, directory: Node) -> Result<bool> {
        if !may_be_restricted(caller) {
            return Ok(false);
        }
        let above = match self.last_answer(directory) {
            Some(known) => known.metadata,
            None => self.stat(directory).await?.metadata,
        };
        Ok(above.entry.mode & STICKY != 0 && caller.user != Some(self.context.owners.of(&above).0))
    }

    /// Fails with `EPERM` if the sticky bit forbids `caller` to take the entry `name` from `ino`, or with `ESTALE` if `ino` is gone.
    pub(super) async fn check_sticky(&self, caller: Caller, (directory, name): (Node, &str), ino: Ino) -> Result<()> {
        let node = self.context.nodes.live(ino);
        let has_node = |seen: &SeenNames| seen.contains(&(directory, name.into(), Some(node)));
        let is_allowed = self.seen_names.matches(caller.thread, has_node)
            || !self.is_sticky_for(caller, directory).await?
            || caller.user == Some(self.context.owners.of(&self.stat(node).await?.metadata).0);
        if is_allowed { Ok(()) } else { Err(Errno::EPERM) }
    }
}
