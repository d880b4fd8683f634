//! File handles, by which file servers name files. The kernel resolves one by looking up `.` in its node, and then `..` until it
//! reaches a directory that it knows.

use std::time::Instant;

use gabion_client::{AttributeFilter, Ino};

use super::tables::Filesystem;
use crate::posix::attributes::Stat;
use crate::posix::errors::{Errno, Result};
use crate::posix::nodes::{Node, ROOT};

impl Filesystem {
    /// Looks up a node that the kernel has forgotten. Fails with `ESTALE` if it was removed, or is in a snapshot.
    pub(crate) async fn look_up_node(&self, node: Node) -> Result<Stat> {
        if self.context.nodes.place(node)?.is_in_snapshot() {
            return Err(Errno::ESTALE);
        }
        let asked = Instant::now();
        let found = self.ask(node, AttributeFilter::for_stat()).await?;
        if found.parent.is_none() && node != ROOT {
            return Err(Errno::ESTALE);
        }
        Ok(self.learn(node, found, asked).uncached())
    }

    /// Looks up the parent of `directory`. Fails with `ESTALE` if the way up has missed the mounted directory.
    pub(crate) async fn look_up_parent(&self, directory: Node) -> Result<Stat> {
        let nodes = &self.context.nodes;
        let parent = self
            .look_up_node(directory)
            .await?
            .metadata
            .parent
            .ok_or(Errno::ESTALE)?;
        // The cluster's root has the number by which the kernel names the mounted directory.
        if parent == Ino::ROOT && nodes.root().base != Ino::ROOT {
            return Err(Errno::ESTALE);
        }
        self.look_up_node(nodes.live(parent)).await
    }
}
