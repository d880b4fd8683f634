//! Creating and linking. Each change is one command, and is durable when it is answered unless `--write-back` has queued it.

use std::time::Instant;

use gabion_client::{AttributeChange, CreateOptions, Metadata};
use gabion_protocol::messages::master::{EditAction, Mutated, UploadOptions};

use gabion_protocol::permissions::{AskedMode, NewEntry, SETGID, USUAL_UMASK};

use super::tables::Filesystem;
use crate::context::Change;
use crate::locks::Author;
use crate::posix::attributes::{Stat, Update};
use crate::posix::errors::{Errno, Result, by_name};
use crate::posix::nodes::{Node, Place};

/// Returns the action that creates an empty file.
pub(crate) fn new_file(mode: AskedMode) -> EditAction {
    let options = UploadOptions {
        mode,
        ..CreateOptions::default().into()
    };
    EditAction::CreateFile { options, chunk: None }
}

/// Returns the error of a call that needs a free name. The masters report `EISDIR` if a directory has it, whereas POSIX has `EEXIST` for
/// anything. The kernel reports that itself, unless another client has just taken the name.
fn name_is_taken(errno: Errno) -> Errno {
    match errno {
        Errno::EISDIR => Errno::EEXIST,
        other => other,
    }
}

impl Filesystem {
    pub(super) fn child(&self, directory: Node, name: &str) -> Result<Place> {
        self.context.nodes.place(directory)?.child(name)
    }

    pub(super) async fn find(&self, place: &Place) -> Result<Metadata> {
        self.context.stat(place).await.map_err(by_name)
    }

    /// Makes `change` at `place`, which changes the entries of `directories`.
    pub(super) async fn change_entries(
        &self,
        author: Author,
        directories: &[Node],
        place: &Place,
        change: Change,
    ) -> Result<Mutated> {
        let sent = Instant::now();
        let result = self.context.change(author, place, change).await;
        self.entries_changed(directories, result.as_ref().ok(), sent);
        result.map_err(by_name)
    }

    /// Records that a command, which was sent at `sent`, may have changed the entries of `directories`.
    fn entries_changed(&self, directories: &[Node], answer: Option<&Mutated>, sent: Instant) {
        let (cache, nodes) = (&self.context.cache, &self.context.nodes);
        // A rename may name the same directory twice.
        for directory in directories.chunk_by(Node::eq).map(|same| same[0]) {
            let mut returned = answer.iter().flat_map(|answer| &answer.directories);
            match returned.find(|metadata| nodes.live(metadata.entry.ino) == directory) {
                Some(metadata) => {
                    cache.store_command_answer(directory, metadata.clone(), sent);
                }
                None => cache.outdate(directory),
            }
        }
    }

    /// Returns the change by which `action` creates something in `directory` for the user and group `owner`.
    pub(super) async fn creation(&self, directory: Node, action: EditAction, owner: (u32, u32)) -> Result<Change> {
        let (owners, mut update) = (&self.context.owners, Update::default());
        let mode = match &action {
            EditAction::CreateFile { options, .. } => options.mode,
            EditAction::Mkdir { mode, .. }
            | EditAction::CreateSpecial { mode, .. }
            | EditAction::CreateUnnamed { mode } => *mode,
            _ => AskedMode::Plain(0),
        };
        // The kernel has allowed a setgid file for the group that it has seen. The masters must not choose another one.
        if mode.resolve(NewEntry::File, USUAL_UMASK).mode & SETGID == 0 {
            update.changes.push(owners.for_new(owner, None).await);
            update.changes.push(AttributeChange::InheritGroup);
        } else {
            let above = self.stat(directory).await?.metadata;
            update.changes.push(owners.for_new(owner, Some(&above)).await);
        }
        Ok(Change::new(action).with(update))
    }

    /// Creates an entry for the user and group `owner`. It exists immediately, so that `O_EXCL` holds among all clients. If the masters
    /// have found that no quota applies to it, this also returns when they were asked.
    pub(crate) async fn make(
        &self,
        directory: Node,
        name: &str,
        action: EditAction,
        owner: (u32, u32),
        user: u32,
    ) -> Result<(Stat, Option<Instant>)> {
        let author = self.context.locks.admit(user).await?;
        let place = self.child(directory, name)?.writable()?;
        let (change, sent) = (self.creation(directory, action, owner).await?, Instant::now());
        let made = self.context.change(author, &place, change).await;
        let mut made = made.map_err(by_name).map_err(name_is_taken)?;
        let entry = made.entry.take().ok_or(Errno::EIO)?;
        self.entries_changed(&[directory], Some(&made), sent);
        let found = self.found(directory, &place, entry, sent).await;
        self.context.history.created(found.node);
        Ok((found, made.is_without_quota.then_some(sent)))
    }

    /// Creates a file without a name, as `O_TMPFILE` does. The caller must open it and keep it.
    pub(crate) async fn make_unnamed(
        &self,
        directory: Node,
        mode: AskedMode,
        owner: (u32, u32),
        user: u32,
    ) -> Result<Stat> {
        let author = self.context.locks.admit(user).await?;
        let place = self.context.nodes.place(directory)?.writable()?;
        let action = EditAction::CreateUnnamed { mode };
        let (change, sent) = (self.creation(directory, action, owner).await?, Instant::now());
        let made = self.context.change(author, &place, change).await.map_err(by_name)?;
        let stat = self.answered(made.entry.ok_or(Errno::EIO)?, sent);
        self.context.history.created(stat.node);
        Ok(stat)
    }

    /// Gives `node` the further name `name` in `directory`.
    pub(crate) async fn link(&self, node: Node, directory: Node, name: &str, user: u32) -> Result<Stat> {
        let author = self.context.locks.admit(user).await?;
        let (source, place) = (
            self.context.nodes.place(node)?,
            self.child(directory, name)?.writable()?,
        );
        if source.is_in_snapshot() {
            // Programs copy the file after this error.
            return Err(Errno::EXDEV);
        }
        let file = self.files.get(node);
        // Programs publish a file by linking it, and must do so before they close it if it has no name.
        if let Some(file) = &file {
            file.flush().await?;
        }
        let stat = {
            let _not_removed = self.removal(node).read().await;
            let (change, sent) = (Change::new(EditAction::HardLink { file: source.base }), Instant::now());
            let linked = self.change_entries(author, &[directory], &place, change).await;
            let linked = linked
                .inspect_err(|_| self.context.cache.outdate(node))
                .map_err(|errno| match errno {
                    Errno::EFBIG => Errno::EMLINK,
                    other => name_is_taken(other),
                })?;
            file.inspect(|file| file.stop_keeping());
            self.answered(linked.entry.ok_or(Errno::EIO)?, sent)
        };
        self.context.history.keep_name(directory, name, &stat.metadata.entry);
        Ok(self.for_kernel(directory, stat).await)
    }
}
