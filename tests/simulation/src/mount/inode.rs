//! What Linux caches about one node, and the checks that it makes with those attributes.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use gabion_simulated_kernel::now;
use parking_lot::Mutex;
use rustix::fs::Access;
use rustix::io::{Errno, Result};
use tokio::sync::RwLock;

use super::channel::{Caller, Channel};
use super::wire::{Answer, Attributes, Body, Change, Opcode, Stat, body};
use crate::workload::next_number;

pub(super) const PAGE_BYTES: u64 = 4096;

/// A node that the kernel knows. It is forgotten when neither a cached name nor a call nor an open file refers to it.
pub(super) struct Inode {
    pub(super) node: u64,
    pub(super) channel: Arc<Channel>,
    /// Changes of the file or of the directory's entries hold this exclusively. Linux calls it `i_rwsem`.
    pub(super) lock: RwLock<()>,
    /// The cached pages by their offsets. They are locked while the mount reads or writes them.
    pub(super) pages: tokio::sync::Mutex<BTreeMap<u64, Vec<u8>>>,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) attributes: Attributes,
    /// When the attributes last changed, by [`next_number`]. The answer to an earlier request is ignored.
    pub(super) version: u64,
    /// Whether a write has outdated the size and the times, but not the permissions.
    pub(super) is_modified: bool,
    /// Whether a call is changing the size, so that the answers to other calls are ignored.
    pub(super) is_resizing: bool,
    pub(super) lookups: u64,
    /// The cached entries of a directory, and the times at which they expire.
    pub(super) names: BTreeMap<String, (Arc<Inode>, Duration)>,
    /// The directory in which a directory was last found.
    pub(super) parent: Weak<Inode>,
}

impl Inode {
    pub(super) fn new(node: u64, channel: &Arc<Channel>, attributes: Attributes) -> Arc<Self> {
        Arc::new(Self {
            node,
            channel: Arc::clone(channel),
            lock: RwLock::default(),
            pages: tokio::sync::Mutex::default(),
            state: Mutex::new(State {
                attributes,
                ..State::default()
            }),
        })
    }

    pub(super) async fn ask(&self, caller: Caller, opcode: Opcode, arguments: Body) -> Result<Answer> {
        let answer = self.channel.send(caller, opcode, self.node, arguments);
        answer.await.expect("the channel keeps the sender")
    }

    /// Returns the cached attributes, even if they have expired.
    pub(super) fn cached(&self) -> Stat {
        self.state.lock().attributes.stat
    }

    fn is_current(&self) -> bool {
        now() < self.state.lock().attributes.until
    }

    pub(super) fn expire(&self) {
        self.state.lock().attributes.until = Duration::ZERO;
    }

    /// Records a change whose effect the kernel has worked out by itself.
    pub(super) fn modify(&self, change: impl FnOnce(&mut Stat)) {
        let state = &mut *self.state.lock();
        change(&mut state.attributes.stat);
        (state.version, state.is_modified) = (next_number(), true);
    }

    fn replace(&self, new: Attributes) -> Stat {
        let state = &mut *self.state.lock();
        (state.version, state.is_modified) = (next_number(), false);
        std::mem::replace(&mut state.attributes, new).stat
    }

    /// Takes the attributes from the answer to a request that was sent at `asked`.
    pub(super) async fn learn(&self, new: Attributes, asked: u64) {
        let is_outdated = |state: &State| state.version > asked || state.is_resizing;
        if is_outdated(&self.state.lock()) {
            return;
        }
        let old = self.replace(new);
        assert_eq!(
            old.is_directory(),
            new.stat.is_directory(),
            "node {} has changed its type",
            self.node
        );
        if (old.size, old.modified) != (new.stat.size, new.stat.modified) {
            self.pages.lock().await.clear();
        }
    }

    async fn refresh(&self, caller: Caller, handle: Option<u64>) -> Result<Stat> {
        let (asked, arguments) = (
            next_number(),
            body().u32s([handle.is_some().into(), 0]).u64s([handle.unwrap_or(0)]),
        );
        let new = self.ask(caller, Opcode::Getattr, arguments).await?.attributes();
        self.learn(new, asked).await;
        Ok(new.stat)
    }

    pub(super) async fn stat(&self, caller: Caller, handle: Option<u64>) -> Result<Stat> {
        if self.is_current() && !self.state.lock().is_modified {
            return Ok(self.cached());
        }
        self.refresh(caller, handle).await
    }

    /// Checks the permissions. Cached attributes can grant access, but only fresh ones can deny it.
    pub(super) async fn check(&self, caller: Caller, access: Access) -> Result<()> {
        let is_permitted = || {
            let Stat { mode, uid, gid, .. } = self.cached();
            let granted = match (caller.uid == uid, caller.gid == gid) {
                (true, _) => mode >> 6,
                (false, true) => mode >> 3,
                (false, false) => mode,
            };
            caller.is_root() || Access::from_bits_truncate(granted as _).contains(access)
        };
        if !self.is_current() || !is_permitted() {
            self.refresh(caller, None).await?;
        }
        if is_permitted() { Ok(()) } else { Err(Errno::ACCESS) }
    }

    pub(super) async fn set_attributes(&self, caller: Caller, change: Change) -> Result<()> {
        let _locked = self.lock.write().await;
        let (old, is_truncation) = (self.cached(), change.size.is_some());
        let is_allowed_as_owner = caller.uid == old.uid
            && change.uid.is_none_or(|uid| uid == old.uid)
            && change.gid.is_none_or(|gid| gid == old.gid || gid == caller.gid);
        if !(is_truncation || is_allowed_as_owner || caller.is_root()) {
            return Err(Errno::PERM);
        }
        let drops_privileges =
            (is_truncation && !caller.is_root()) || (change.uid.or(change.gid).is_some() && !old.is_directory());
        self.state.lock().is_resizing = is_truncation;
        let asked = next_number();
        let answer = self.ask(caller, Opcode::Setattr, change.encode(drops_privileges)).await;
        self.state.lock().is_resizing = false;
        let mut new = answer?.attributes();
        if self.state.lock().version > asked {
            new.until = Duration::ZERO;
        }
        if self.replace(new).size != new.stat.size {
            self.pages.lock().await.clear();
        }
        Ok(())
    }

    /// Returns the directory among whose cached names this directory is.
    pub(super) fn parent(&self) -> Option<Arc<Self>> {
        let parent = self.state.lock().parent.upgrade();
        parent.filter(|parent| {
            parent
                .state
                .lock()
                .names
                .values()
                .any(|(child, _)| child.node == self.node)
        })
    }

    pub(super) fn is_at_or_below(self: &Arc<Self>, top: &Self) -> bool {
        std::iter::successors(Some(Arc::clone(self)), |inode| inode.parent()).any(|inode| inode.node == top.node)
    }

    /// Caches an entry of this directory. A subdirectory loses its earlier name.
    pub(super) fn add_name(self: &Arc<Self>, name: &str, child: &Arc<Self>, until: Duration) {
        if child.cached().is_directory() {
            if let Some(old) = child.parent() {
                old.state.lock().names.retain(|_, (other, _)| other.node != child.node);
            }
            child.state.lock().parent = Arc::downgrade(self);
        }
        self.state
            .lock()
            .names
            .insert(name.to_owned(), (Arc::clone(child), until));
    }

    pub(super) fn drop_name(&self, name: &str) {
        self.state.lock().names.remove(name);
    }

    /// Drops the pages and the names at or below this node that are not in use, as Linux does when memory is short.
    pub(super) fn reclaim(&self) {
        if let Ok(mut pages) = self.pages.try_lock() {
            pages.clear();
        }
        self.state.lock().names.retain(|_, (child, _)| {
            child.reclaim();
            Arc::strong_count(child) > 1 || !child.state.lock().names.is_empty()
        });
    }
}

impl Drop for Inode {
    fn drop(&mut self) {
        let lookups = body().u64s([self.state.get_mut().lookups]);
        drop(self.channel.send(Caller::default(), Opcode::Forget, self.node, lookups));
    }
}
