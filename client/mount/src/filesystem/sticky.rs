//! Protects the entries of a sticky directory against a race with another machine.
//!
//! The kernel checks the owner of the file that it has looked up, but then asks us to remove or rename a name. By then, another
//! user's file may have that name. So each command names the inodes that it expects, and we check those that the kernel has not seen.

use gabion_client::Ino;
use gabion_protocol::permissions::STICKY;

use super::tables::Filesystem;
use crate::kernel::callers::Caller;
use crate::posix::errors::{Errno, Result};
use crate::posix::nodes::Node;

impl Filesystem {
    /// Returns whether `directory` protects the entries of other users from `caller`.
    pub(super) async fn is_sticky_for(&self, caller: Caller, directory: Node) -> Result<bool> {
        if caller.user == 0 {
            return Ok(false);
        }
        let above = match self.last_answer(directory) {
            Some(known) => known.metadata,
            None => self.stat(directory).await?.metadata,
        };
        Ok(above.entry.mode & STICKY != 0 && caller.user != self.context.owners.of(&above).0)
    }

    /// Fails with `EPERM` if the sticky bit forbids `caller` to take the entry `name` from `ino`, or with `ESTALE` if `ino` is gone.
    pub(super) async fn check_sticky(&self, caller: Caller, (directory, name): (Node, &str), ino: Ino) -> Result<()> {
        let node = self.context.nodes.live(ino);
        let place = self.child(directory, name)?;
        let is_checked = self
            .calls
            .lock()
            .has_kernel_checked(&caller.id(directory, name), caller.user, &place, node);
        let is_allowed = is_checked
            || !self.is_sticky_for(caller, directory).await?
            || caller.user == self.context.owners.of(&self.stat(node).await?.metadata).0;
        if is_allowed { Ok(()) } else { Err(Errno::EPERM) }
    }
}
