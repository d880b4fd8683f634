//! Fails lookups without detaching the file systems that are mounted below their names.
//!
//! The kernel detaches those when it believes that a name is gone. If the name was only out of reach, programs would later write
//! into the cluster what they meant for another file system.

use gabion_client::name_encoding;
use gabion_client::{AttributeFilter, Right};

use super::tables::Filesystem;
use crate::kernel::callers::Caller;
use crate::kernel::notices as kernel;
use crate::posix::errors::Errno;
use crate::posix::nodes::{Node, ROOT};

impl Filesystem {
    /// Returns the error for a lookup that the masters have answered with `errno`.
    pub(super) async fn fail_lookup(&self, (directory, name): (Node, &str), caller: Caller, errno: Errno) -> Errno {
        let (history, nested) = (&self.context.history, &self.context.nested_mounts);
        let (local_name, is_known) = (name_encoding::decode(name), history.name(directory, name).is_some());
        // The mounts of a caller outside this PID namespace cannot be seen, so they could be below any name that it has used.
        let may_have_unseen = caller.thread.is_none() && is_known;
        let safe = kernel::keeping_mounts(if errno == Errno::ENOENT { Errno::EACCES } else { errno });
        let must_be_safe = match errno {
            // The session handles outages for all names.
            Errno::EIO => return errno,
            Errno::ENOENT => {
                (is_known || nested.has_here(&local_name))
                    && !self.is_surely_missing(directory, name).await
                    && ((may_have_unseen && !self.reads_whole_mount().await) || nested.has_anywhere(&local_name).await)
            }
            _ => safe == errno || may_have_unseen || nested.has_anywhere(&local_name).await,
        };
        if must_be_safe {
            return safe;
        }
        history.take_name(directory, name);
        errno
    }

    /// Returns whether a name that the masters have not found is really missing. They give the same answer if its directory is outside
    /// the key's grants.
    async fn is_surely_missing(&self, directory: Node, name: &str) -> bool {
        match self.child(directory, name) {
            // The grant may have returned only just now.
            Ok(place) if self.is_in_reach(directory).await => matches!(self.find(&place).await, Err(Errno::ENOENT)),
            Ok(_) | Err(_) => self.is_removed_directory(directory).await,
        }
    }

    /// Returns whether the key may read everything in the mounted directory, so that no grant hides a part of it.
    async fn reads_whole_mount(&self) -> bool {
        let Ok(root) = self.context.nodes.place(ROOT) else {
            return false;
        };
        let client = &self.context.client;
        client.check_right(root.base, &root.path, Right::Read).await.is_ok()
    }

    async fn is_in_reach(&self, directory: Node) -> bool {
        self.ask(directory, AttributeFilter::for_stat()).await.is_ok()
    }
}
