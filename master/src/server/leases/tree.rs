//! The leases, in a tree of their directories. With it, moving a directory takes time only for the leases below that directory.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::SubscriptionId;

use super::unsettled::Wait;

#[derive(Debug, Clone, Copy)]
pub(super) enum Lease {
    /// The number orders the leases by their age.
    Held(u64),
    /// The mount may use the lease until the wait ends, so later changes must wait too.
    Recalled(Wait),
}

#[derive(Debug, Default)]
pub(super) struct Tree {
    leases: BTreeMap<(Ino, SubscriptionId), Lease>,
    /// The parents of the directories that have a lease at or below them.
    parents: BTreeMap<Ino, Ino>,
    /// The same pairs, with the parent first.
    children: BTreeSet<(Ino, Ino)>,
}

impl Tree {
    /// Returns the number of leases and directories.
    pub(super) fn size(&self) -> usize {
        self.leases.len() + self.parents.len()
    }

    pub(super) fn get(&self, directory: Ino, id: SubscriptionId) -> Option<Lease> {
        self.leases.get(&(directory, id)).copied()
    }

    pub(super) fn set(&mut self, directory: Ino, id: SubscriptionId, lease: Lease) {
        self.leases.insert((directory, id), lease);
    }

    pub(super) fn remove(&mut self, directory: Ino, id: SubscriptionId) {
        self.leases.remove(&(directory, id));
        self.prune(directory);
    }

    /// Records that each directory in `path` is the parent of the next one. The last one must have a lease.
    pub(super) fn link(&mut self, path: &[Ino]) {
        let mut former_parents = Vec::new();
        for (&parent, &child) in path.iter().zip(path.iter().skip(1)) {
            // A directory keeps its old place after a move, while leases below it are being recalled.
            if let Some(former) = self.parents.insert(child, parent).filter(|former| *former != parent) {
                self.children.remove(&(former, child));
                former_parents.push(former);
            }
            self.children.insert((parent, child));
        }
        former_parents.into_iter().for_each(|former| self.prune(former));
    }

    pub(super) fn holders(&self, directory: Ino) -> impl Iterator<Item = SubscriptionId> {
        let all = (directory, SubscriptionId(0))..=(directory, SubscriptionId(u64::MAX));
        self.leases.range(all).map(|((_, id), _)| *id)
    }

    /// Returns the leases at and below `top`.
    pub(super) fn below(&self, top: Ino) -> Vec<(Ino, SubscriptionId)> {
        let (mut found, mut pending) = (Vec::new(), vec![top]);
        while let Some(directory) = pending.pop() {
            found.extend(self.holders(directory).map(|id| (directory, id)));
            pending.extend(self.children_of(directory));
        }
        found
    }

    fn children_of(&self, directory: Ino) -> impl Iterator<Item = Ino> {
        self.children
            .range((directory, Ino(0))..=(directory, Ino(u64::MAX)))
            .map(|(_, child)| *child)
    }

    fn is_needed(&self, directory: Ino) -> bool {
        self.holders(directory).next().is_some() || self.children_of(directory).next().is_some()
    }

    fn prune(&mut self, mut directory: Ino) {
        while !self.is_needed(directory)
            && let Some(parent) = self.parents.remove(&directory)
        {
            self.children.remove(&(parent, directory));
            directory = parent;
        }
    }
}
