//! Creating and linking. Each change is one command, and is durable when it is answered unless `--write-back` has queued it.

use std::time::{Duration, Instant};

use gabion_client::{AttributeChange, AttributeFilter, CreateOptions, Metadata};
use gabion_protocol::messages::master::{EditAction, Mutated, SpecialFile};

use super::lookup::Found;
use super::tables::Filesystem;
use crate::attributes::{SETGID, Update};
use crate::context::Change;
use crate::errors::{Errno, Result, by_name};
use crate::locks::Author;
use crate::nodes::{Node, Place};

/// An entry to create.
#[derive(Debug, Clone, Copy)]
pub(crate) enum NewEntry<'a> {
    File { mode: u32 },
    Directory { mode: u32 },
    Symlink { target: &'a str },
    Special { kind: SpecialFile, mode: u32 },
}

/// An entry that the mount has just made.
#[derive(Debug)]
pub(crate) struct Made {
    pub(crate) found: Found,
    /// When the command was sent, if the masters have answered that no quota applies to the new file.
    pub(crate) without_quota_at: Option<Instant>,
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
        self.context
            .stat(place, AttributeFilter::for_stat())
            .await
            .map_err(by_name)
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
                    cache.answered(directory, metadata, sent);
                }
                None => cache.changed(directory),
            }
        }
    }

    /// Returns the attributes of a new entry of `directory` with `mode` for the user and group `owner`. Also returns the bits that
    /// a new subdirectory must add to its mode.
    async fn inherited(&self, directory: Node, mode: u32, owner: (u32, u32)) -> Result<(Update, u32)> {
        let (owners, mut update) = (&self.context.owners, Update::default());
        // The kernel has allowed a setgid file for the group that it has seen. The masters must not choose another one.
        if self.context.has_atomic_calls() && mode & SETGID == 0 {
            update.changes = vec![
                owners.change(Some(owner.0), Some(owner.1)),
                AttributeChange::InheritGroup,
            ];
            return Ok((update, 0));
        }
        let above = self.stat(directory).await?.metadata;
        update.changes = vec![owners.for_new(owner, &above)];
        Ok((update, above.entry.mode & SETGID))
    }

    /// Makes an entry for the user and group `owner`. It exists at once, so that `O_EXCL` holds among all clients.
    pub(crate) async fn make(
        &self,
        directory: Node,
        name: &str,
        new: NewEntry<'_>,
        owner: (u32, u32),
        user: u32,
    ) -> Result<Made> {
        let author = self.context.locks.admit(user).await?;
        let place = self.child(directory, name)?.writable()?;
        let mode = match new {
            NewEntry::File { mode } | NewEntry::Directory { mode } | NewEntry::Special { mode, .. } => mode,
            NewEntry::Symlink { .. } => 0,
        };
        let (update, setgid) = self.inherited(directory, mode, owner).await?;
        let action = match new {
            NewEntry::File { mode } => EditAction::CreateFile {
                options: CreateOptions::default().mode(mode).into(),
                chunk: None,
            },
            NewEntry::Directory { mode } => EditAction::Mkdir {
                parents: false,
                mode: mode | setgid,
            },
            NewEntry::Symlink { target } => EditAction::Symlink { target: target.into() },
            NewEntry::Special { .. } if !self.context.has_posix() => return Err(Errno::EPERM),
            NewEntry::Special { kind, mode } => EditAction::CreateSpecial { kind, mode },
        };
        let (change, sent) = (Change::new(action).with(update), Instant::now());
        let made = self.context.change(author, &place, change).await;
        let mut made = made.map_err(by_name).map_err(name_is_taken)?;
        let entry = made.entry.take().ok_or(Errno::EIO)?;
        match entry.posix() {
            Some(_) => self.entries_changed(&[directory], Some(&made), sent),
            None => self.context.cache.added_entry(directory, entry.changed_ms),
        }
        let found = self.found(directory, &place, entry, sent).await;
        self.context.cache.created(found.stat.node);
        Ok(Made {
            found,
            without_quota_at: made.is_without_quota.then_some(sent),
        })
    }

    /// Creates a file without a name, as `O_TMPFILE` does. The caller must open it and keep it.
    pub(crate) async fn make_unnamed(&self, directory: Node, mode: u32, owner: (u32, u32), user: u32) -> Result<Found> {
        if !self.context.has_posix() {
            return Err(Errno::EOPNOTSUPP);
        }
        let author = self.context.locks.admit(user).await?;
        let place = self.context.nodes.place(directory)?.writable()?;
        let (update, _) = self.inherited(directory, mode, owner).await?;
        let (change, sent) = (
            Change::new(EditAction::CreateUnnamed { mode }).with(update),
            Instant::now(),
        );
        let made = self.context.change(author, &place, change).await.map_err(by_name)?;
        let stat = self.answered(made.entry.ok_or(Errno::EIO)?, sent);
        self.context.cache.created(stat.node);
        Ok(Found {
            stat,
            lifetime: Duration::ZERO,
        })
    }

    /// Gives `node` the further name `name` in `directory`.
    pub(crate) async fn link(&self, node: Node, directory: Node, name: &str, user: u32) -> Result<Found> {
        if !self.context.has_posix() {
            return Err(Errno::EPERM);
        }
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
                .inspect_err(|_| self.changed(node))
                .map_err(|errno| match errno {
                    Errno::EFBIG => Errno::EMLINK,
                    other => name_is_taken(other),
                })?;
            file.inspect(|file| file.stop_keeping());
            self.answered(linked.entry.ok_or(Errno::EIO)?, sent)
        };
        self.context.cache.keep_name(directory, name, &stat.metadata.entry);
        Ok(self.for_kernel(directory, stat, Duration::ZERO).await)
    }
}
