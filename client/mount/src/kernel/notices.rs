//! Notices to the kernel that something it has cached is outdated.

use std::io;
use std::sync::{LazyLock, OnceLock};

use fuser::{INodeNo, Notifier};
use gabion_client::name_encoding;
use tokio::sync::RwLock;

use crate::posix::errors::Errno;
use crate::posix::nodes::Node;

/// The major and minor version of the running kernel.
pub(crate) static VERSION: LazyLock<(u32, u32)> = LazyLock::new(|| {
    let system = rustix::system::uname();
    let release = system.release().to_string_lossy();
    let mut numbers = release.split(['.', '-']).map(|part| part.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
});

/// Returns the error that fails a lookup as `errno` would, and keeps the file systems that are mounted below its name.
///
/// Older kernels take every error but `ENOMEM` and `EINTR` to mean that the name is gone, and detach those file systems. `EINTR` would
/// make many programs try again for ever, and counts only since Linux 5.19.
pub(crate) fn keeping_mounts(errno: Errno) -> Errno {
    if *VERSION < (7, 3) { Errno::ENOMEM } else { errno }
}

/// The way to the kernel, from the moment of mounting on.
#[derive(Debug, Default)]
pub(crate) struct Kernel {
    notifier: OnceLock<Notifier>,
    /// Shared while a name is being dropped.
    dropping_names: RwLock<()>,
}

impl Kernel {
    pub(crate) fn connect(&self, notifier: Notifier) {
        self.notifier.get_or_init(|| notifier);
    }

    /// Drops the attributes of `node`, and its pages from `offset` on. Blocks until reads and writes of these pages are
    /// answered, so no such request may wait for it.
    pub(crate) fn drop_pages(&self, node: Node, offset: u64) {
        self.notify(|kernel| kernel.inval_inode(INodeNo(node.0), offset.try_into().unwrap_or(0), 0));
    }

    /// Drops the attributes of `node`. Waits for no request.
    pub(crate) fn drop_attributes(&self, node: Node) {
        self.notify(|kernel| kernel.inval_inode(INodeNo(node.0), -1, 0));
    }

    /// Drops the name `name` in `directory`, with everything below it that is not in use. Blocks while the directory is locked.
    pub(crate) fn drop_name(&self, directory: Node, name: &str) {
        if let Ok(_dropping) = self.dropping_names.try_read() {
            self.notify(|kernel| kernel.inval_entry(INodeNo(directory.0), &name_encoding::decode(name)));
        }
    }

    /// Waits for the names that are being dropped, and skips all later ones. A request that is left to the successor keeps its
    /// directory locked, and a thread that waited for that lock would keep this process from ending.
    pub(crate) async fn stop_dropping_names(&self) {
        std::mem::forget(self.dropping_names.write().await);
    }

    fn notify(&self, send: impl FnOnce(&Notifier) -> io::Result<()>) {
        // It fails if the kernel has forgotten the node or the mount, and then nothing is cached.
        if let Some(Err(error)) = self.notifier.get().map(send) {
            tracing::debug!(%error, "failed to invalidate the kernel's cache");
        }
    }
}
