//! Finds the names in a mount that have another file system mounted at or below them.
//!
//! A request names its directory by an inode, and the table of mounts has only paths. So a name counts in every directory.

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::path::Path;
use std::sync::OnceLock;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::abort::children;
use super::entries::names_above_mounts;

#[derive(Debug, Default)]
pub(crate) struct NestedMounts {
    /// The mount's device number, and the open table of this process, which reports each change.
    attached: OnceLock<(String, File)>,
    /// The names in that table, once it has been read.
    names: Mutex<Option<HashSet<OsString>>>,
}

impl NestedMounts {
    pub(crate) fn attach(&self, device: &str) {
        if let Ok(table) = File::open("/proc/self/mountinfo") {
            self.attached.get_or_init(|| (device.to_owned(), table));
        }
    }

    /// Returns whether `name` may lead to a mount in the namespace of this process. This usually costs one system call.
    pub(crate) fn has_here(&self, name: &OsStr) -> bool {
        let Some((device, table)) = self.attached.get() else {
            return false;
        };
        let mut names = self.names.lock();
        if poll(&mut [PollFd::new(table, PollFlags::PRI)], Some(&Timespec::default())) != Ok(0) {
            *names = None;
        }
        let names = names.get_or_insert_with(|| read(Path::new("/proc/self"), device));
        names.contains(name)
    }

    /// Returns the same for the namespaces of all visible processes. This reads their tables.
    pub(crate) async fn has_anywhere(&self, name: &OsStr) -> bool {
        let Some((device, _)) = self.attached.get() else {
            return false;
        };
        let (device, wanted) = (device.clone(), name.to_owned());
        let search = move || {
            let mut seen = HashSet::new();
            children(Path::new("/proc"))
                .filter(|process| {
                    // A table lists only the mounts below the root of its process.
                    let [namespace, root] = ["ns/mnt", "root"].map(|link| process.join(link).read_link().ok());
                    namespace.is_some() && seen.insert((namespace, root))
                })
                .any(|process| read(&process, &device).contains(&wanted))
        };
        self.has_here(name) || tokio::task::spawn_blocking(search).await.unwrap_or(true)
    }
}

fn read(process: &Path, device: &str) -> HashSet<OsString> {
    names_above_mounts(&std::fs::read(process.join("mountinfo")).unwrap_or_default(), device)
}
