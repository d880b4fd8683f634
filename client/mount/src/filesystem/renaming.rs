//! Renaming and exchanging. Each is one command, like the changes in [`super::names`].

use std::time::Instant;

use gabion_client::{AttributeChange, Ino, Metadata, Precondition};
use gabion_protocol::messages::master::{EditAction, Mutated};

use super::names::new_file;
use super::removal::ATTEMPTS;
use super::tables::Filesystem;
use crate::attributes::Stat;
use crate::context::Change;
use crate::errors::{Errno, Result};
use crate::locks::Author;
use crate::nodes::{Node, Place};
use crate::threads::Caller;

/// The result of a thread's latest successful lookup.
#[derive(Debug)]
pub(super) struct LookedUp {
    place: Place,
    node: Node,
    /// The place of a later lookup that has found the same node and was refused, if the kernel may repeat that lookup.
    refused: Option<Place>,
}

impl Filesystem {
    /// Records that a lookup of `caller` has `found` a node at `place`. Fails with `ESTALE` if it may be the second lookup of a rename, and
    /// another client has moved the file there since the `previous` one.
    ///
    /// The kernel would take the two names for hard links, and report success without a request. Two machines that claim a file by
    /// renaming it would then both have won. After `ESTALE`, the kernel looks both names up again.
    ///
    /// If the name `was_known`, the kernel may only be checking its own entry. It can then answer the error by dropping that entry
    /// and repeating the lookup within the same attempt, so that repetition fails too.
    pub(super) fn check_rename_lookup(
        &self,
        caller: Caller,
        previous: Option<LookedUp>,
        (place, was_known): (Place, bool),
        found: &Stat,
    ) -> Result<()> {
        let has_moved = |previous: &LookedUp| {
            let is_same_attempt = previous.refused.as_ref().is_none_or(|refused| *refused == place);
            found.links == 1 && previous.node == found.node && previous.place != place && is_same_attempt
        };
        // All threads outside the mount's PID namespace have the number 0, so `previous` says nothing about them.
        if let Some(previous) = previous.filter(|previous| caller.thread != 0 && has_moved(previous)) {
            // Any other call starts again too, and an open has then had its only retry.
            self.repeated_opens.keep(caller.thread, ());
            if was_known && previous.refused.is_none() {
                let refused = Some(place);
                self.last_lookups.keep(caller.thread, LookedUp { refused, ..previous });
            }
            return Err(Errno::ESTALE);
        }
        let (node, refused) = (found.node, None);
        self.last_lookups.keep(caller.thread, LookedUp { place, node, refused });
        Ok(())
    }

    /// Records that `thread` has finished the lookups of a call, so that its next lookup cannot be the second one of a rename.
    pub(crate) fn end_lookups(&self, thread: u32) {
        self.last_lookups.take(thread);
    }

    /// Gives an entry another directory and name. If `whiteout` has a user and a group, a whiteout of theirs takes the old name.
    pub(crate) async fn rename(
        &self,
        from: (Node, &str),
        to: (Node, &str),
        replaces: bool,
        whiteout: Option<(u32, u32)>,
        caller: Caller,
    ) -> Result<()> {
        let whiteout = match whiteout {
            Some(_) if !self.context.has_posix() => return Err(Errno::EINVAL),
            Some(owner) => Some(self.creation(from.0, new_file(0), owner).await?.update),
            None => None,
        };
        let author = self.context.locks.admit(caller.user.unwrap_or_default()).await?;
        let (source, target) = (
            self.child(from.0, from.1)?.writable()?,
            self.child(to.0, to.1)?.writable()?,
        );
        let action = EditAction::Rename {
            from_base: source.base,
            from: source.path.clone(),
            replace: replaces,
        };
        let directories = [from.0, to.0];
        let mut leaving = self.prepare_move(from, &source).await?;
        let is_sticky = self.is_sticky_for(caller, from.0).await?;
        let mut replaced = self.context.history.take_name(to.0, to.1).map(|guess| guess.ino);
        for _ in 0..ATTEMPTS {
            let sent = Instant::now();
            let attempt = async {
                let mut change = Change::new(action.clone());
                change.whiteout.clone_from(&whiteout);
                if is_sticky {
                    self.check_sticky(caller, from, leaving).await?;
                    self.require_moved(&mut change, leaving);
                }
                if !replaces {
                    return self.change_entries(author, &directories, &target, change).await;
                }
                if let Some(replaced) = replaced {
                    self.check_sticky(caller, to, replaced).await?;
                }
                self.move_over(author, &directories, &target, change, replaced).await
            };
            match attempt.await {
                Err(Errno::ESTALE) => {}
                moved => {
                    self.arrived(to, moved?.entry.ok_or(Errno::EIO)?, sent);
                    return Ok(());
                }
            }
            if is_sticky {
                leaving = self.prepare_move(from, &source).await?;
            }
            replaced = match self.find(&target).await {
                Err(Errno::ENOENT) => None,
                found => Some(found?.entry.ino),
            };
        }
        Err(Errno::EBUSY)
    }

    /// Swaps two entries.
    pub(crate) async fn exchange(&self, one: (Node, &str), other: (Node, &str), caller: Caller) -> Result<()> {
        if !self.context.has_posix() {
            return Err(Errno::EINVAL);
        }
        let author = self.context.locks.admit(caller.user.unwrap_or_default()).await?;
        let (first, second) = (
            self.child(one.0, one.1)?.writable()?,
            self.child(other.0, other.1)?.writable()?,
        );
        let is_sticky = self.is_sticky_for(caller, one.0).await? || self.is_sticky_for(caller, other.0).await?;
        for _ in 0..ATTEMPTS {
            let leaving = self.prepare_move(one, &first).await?;
            let arriving = self.prepare_move(other, &second).await?;
            let sent = Instant::now();
            let attempt = async {
                let mut change = Change::new(EditAction::Exchange {
                    other_base: second.base,
                    other: second.path.clone(),
                });
                if is_sticky {
                    self.check_sticky(caller, one, leaving).await?;
                    self.check_sticky(caller, other, arriving).await?;
                    change.precondition = Some(Precondition::Inode(leaving));
                    self.require_moved(&mut change, arriving);
                }
                self.change_entries(author, &[one.0, other.0], &first, change).await
            };
            match attempt.await {
                Err(Errno::ESTALE) => continue,
                exchanged => self.arrived(one, exchanged?.entry.ok_or(Errno::EIO)?, sent),
            }
            // The answer describes only one of the two. If the other is a directory, the kernel has moved its entry too.
            let leaving = self.context.nodes.live(leaving);
            self.changed(leaving);
            self.context.history.forget_kernel_name(leaving);
            return Ok(());
        }
        Err(Errno::EBUSY)
    }

    /// Makes `change` fail with `ESTALE` unless it moves `ino` to its place. Below feature level 4, the masters cannot check that.
    fn require_moved(&self, change: &mut Change, ino: Ino) {
        if self.context.has_atomic_calls() {
            change.update.changes.push(AttributeChange::RequireInode(ino));
        }
    }

    /// Stores the buffered writes of what is about to leave `place`, and returns its inode. Programs publish a file by renaming
    /// it, some of them before they close it.
    async fn prepare_move(&self, (directory, name): (Node, &str), place: &Place) -> Result<Ino> {
        let ino = match self.context.history.take_name(directory, name) {
            Some(guess) => guess.ino,
            None => self.find(place).await?.entry.ino,
        };
        if let Some(file) = self.files.get(self.context.nodes.live(ino)) {
            file.flush().await?;
        }
        Ok(ino)
    }

    /// Records that a command, which was sent at `sent`, has given `moved` the name `name` in `directory`.
    fn arrived(&self, (directory, name): (Node, &str), moved: Metadata, sent: Instant) {
        let (history, node) = (&self.context.history, self.context.nodes.live(moved.entry.ino));
        history.keep_name(directory, name, &moved.entry);
        if moved.entry.is_directory() {
            // The kernel moves its own entry.
            history.moved_from(node, directory, name);
        }
        self.answered(moved, sent);
    }

    /// Carries out the rename `change` over `target`, if that is still `replaced`. If that file is open, it is kept.
    async fn move_over(
        &self,
        author: Author,
        directories: &[Node],
        target: &Place,
        mut change: Change,
        replaced: Option<Ino>,
    ) -> Result<Mutated> {
        let node = replaced.map(|ino| self.context.nodes.live(ino));
        let _not_opened = match node {
            Some(node) => Some(self.removal(node).write().await),
            None => None,
        };
        let file = node.and_then(|node| self.files.get(node));
        change.precondition = Some(replaced.map_or(Precondition::Absent, Precondition::Inode));
        change.keep_open = file.is_some();
        let moved = self.change_entries(author, directories, target, change).await?;
        node.inspect(|node| self.changed(*node));
        if let Some(file) = file.filter(|_| moved.is_kept_open) {
            file.keep();
        }
        Ok(moved)
    }
}
