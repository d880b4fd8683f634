//! Drops what the mount and the kernel have cached when the leader reports that another client has changed it.
//!
//! This concerns open files and directories, whose use involves no lookup. A notice may be lost, so `--cache` remains their guarantee.

use std::sync::Arc;

use gabion_protocol::messages::master::Notices;

use super::tables::Filesystem;
use crate::posix::nodes::Node;

impl Filesystem {
    /// Acts as if there were a notice about every file.
    pub(crate) fn assume_all_changed(&self) {
        self.context.cache.expire_all();
        self.files.all().iter().for_each(|file| self.notice(file.node));
    }

    fn apply_notices(&self, notices: Notices) {
        if notices.is_incomplete {
            self.assume_all_changed();
        }
        for ino in notices.inodes {
            self.notice(self.context.nodes.live(ino));
        }
    }

    fn notice(&self, node: Node) {
        self.context.cache.noticed(node);
        // The kernel caches no names, so it asks the mount about every other file anyway.
        self.files.get(node).inspect(|file| file.notice());
    }

    /// Runs the channel to the leader for as long as the mount lives.
    pub(crate) async fn run_channel(self: Arc<Self>) {
        self.context.channel.run(&|notices| self.apply_notices(notices)).await;
    }
}
