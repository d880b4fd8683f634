//! Renaming and exchanging. Each is one command, like the changes in [`super::names`], except for a large versioned tree.

use std::time::Instant;

use gabion_client::{ChangeOptions, Ino, Metadata, Precondition, Requirement};
use gabion_protocol::messages::master::{Edit, EditAction, Mutated};

use super::names::new_file;
use super::removal::ATTEMPTS;
use super::tables::Filesystem;
use crate::context::Change;
use crate::kernel::callers::Caller;
use crate::locks::{Author, Clients};
use crate::posix::errors::{Errno, Result, by_name};
use crate::posix::nodes::{Node, Place};

impl Filesystem {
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
            Some(owner) => Some(self.creation(from.0, new_file(0.into()), owner).await?.update),
            None => None,
        };
        let author = self.context.locks.admit(caller.user).await?;
        let (source, target) = (
            self.child(from.0, from.1)?.writable()?,
            self.child(to.0, to.1)?.writable()?,
        );
        let action = EditAction::Rename {
            from_base: source.base,
            from: source.path.clone(),
            replace: replaces,
        };
        let (directories, actor) = ([from.0, to.0], self.actor(caller).await);
        let mut leaving = self.prepare_move(from, &source).await?;
        let is_sticky = self.is_sticky_for(caller, from.0).await?;
        let mut replaced = self.context.history.take_name(to.0, to.1).map(|guess| guess.ino);
        for _ in 0..ATTEMPTS {
            let sent = Instant::now();
            let attempt = async {
                let mut change = Change::new(action.clone());
                change.whiteout.clone_from(&whiteout);
                change.actor = Some(actor);
                if is_sticky {
                    self.check_sticky(caller, from, leaving).await?;
                    change.requirements.push(Requirement::Inode(leaving));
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
                // After this error, `mv` would copy the files, and programs would keep writing to the removed originals.
                Err(Errno::EXDEV) if whiteout.is_none() => {
                    return Box::pin(self.move_in_parts(author, (from.0, &source), (to, &target), replaces)).await;
                }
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

    /// Moves the directory at `source`, which has too many versioned files for one command.
    async fn move_in_parts(
        &self,
        author: Author,
        (parent, source): (Node, &Place),
        (to, target): ((Node, &str), &Place),
        replaces: bool,
    ) -> Result<()> {
        let rename = Edit {
            base: target.base,
            path: target.path.clone(),
            action: EditAction::Rename {
                from_base: source.base,
                from: source.path.clone(),
                replace: replaces,
            },
            options: ChangeOptions::default(),
        };
        let direct = match &self.context.write_back {
            Some(write_back) => Some(write_back.begin_edit(&rename).await.map_err(by_name)?),
            None => None,
        };
        let directory = self.find(source).await?.entry.ino;
        let attempt = |clients: Clients| async move {
            let names = clients.names.at(target.base);
            names.move_directory_here(directory, &target.path, replaces).await
        };
        let moved = self.context.locks.change(&[author], attempt).await;
        for node in [parent, to.0, self.context.nodes.live(directory)] {
            self.context.cache.outdate(node);
        }
        // `mv` tries again after an error, and reports only that the destination is busy.
        let moved =
            moved.inspect_err(|error| tracing::warn!(error = ?error.report(), "could not move all of a directory"));
        // After a failure, some files may have moved. The change then stays in doubt, which makes write-back forget what it knows.
        let moved = moved.map_err(by_name)?;
        self.calls
            .lock()
            .took_name(self.context.nodes.live(directory), Instant::now());
        // A directory with very many entries has a new inode now. The kernel finds that when the old one fails with `ESTALE`.
        self.context.history.keep_name(to.0, to.1, &moved.entry);
        if let Some(direct) = direct {
            let answer = Mutated {
                entry: Some(moved),
                ..Mutated::default()
            };
            direct.end_edit(&rename, &Ok(answer));
        }
        self.context
            .history
            .moved_from(self.context.nodes.live(directory), to.0, to.1);
        Ok(())
    }

    /// Swaps two entries.
    pub(crate) async fn exchange(&self, one: (Node, &str), other: (Node, &str), caller: Caller) -> Result<()> {
        let author = self.context.locks.admit(caller.user).await?;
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
                    change.requirements.push(Requirement::Inode(arriving));
                }
                self.change_entries(author, &[one.0, other.0], &first, change).await
            };
            match attempt.await {
                Err(Errno::ESTALE) => continue,
                exchanged => self.arrived(one, exchanged?.entry.ok_or(Errno::EIO)?, sent),
            }
            // The answer describes only one of the two. If the other is a directory, the kernel has moved its entry too.
            let leaving = self.context.nodes.live(leaving);
            self.calls.lock().took_name(leaving, Instant::now());
            self.context.cache.outdate(leaving);
            self.context.history.forget_kernel_name(leaving);
            return Ok(());
        }
        Err(Errno::EBUSY)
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
        self.calls.lock().took_name(node, Instant::now());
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
        self.flush_for_trash(file.as_ref()).await;
        let moved = self.change_entries(author, directories, target, change).await?;
        node.inspect(|node| self.context.cache.outdate(*node));
        if let Some(file) = file.filter(|_| moved.is_kept_open) {
            file.keep();
        }
        Ok(moved)
    }
}
