//! Creates folders, and moves and deletes entries.
//!
//! A change of several entries checks all of them first. If it fails nevertheless, the problem names those that were changed.

use gabion_client::objects::edit_together;
use gabion_client::procedures::removable;
use gabion_client::{ChangeOptions, DirOptions, FsPath, Metadata, Precondition, Requirement};
use gabion_protocol::limits::COPY_EXTENTS_MAX;
use gabion_protocol::messages::master::EditAction;
use gabion_protocol::permissions::{Permissions, SEARCH, WRITE};
use hyper::StatusCode;

use super::{Files, Found, beginning, is_regular};
use crate::problem::{Problem, Result};
use crate::records::random_token;

/// Returns the sentence for a refusal of several `chosen` entries.
fn nothing(verb: &str, chosen: usize) -> Option<String> {
    (chosen > 1).then(|| format!("Nothing was {verb}."))
}

/// Returns a sentence about the entries that were `changed` before a failure, unless the failure says it all.
fn report<'a>(verb: &str, changed: impl Iterator<Item = &'a Found>, chosen: usize) -> Option<String> {
    let names = Vec::from_iter(changed.filter_map(|found| found.path.name()));
    (chosen > 1).then(|| match names.is_empty() {
        true => "The first item has failed, and the others were left alone.".to_owned(),
        false => format!("Only these items were {verb}: {}.", names.join(", ")),
    })
}

impl Files {
    /// Fails unless the person may write a file at `target`. Returns the conditions that make sure that it is still the same place.
    pub(super) fn replacement(&self, target: &Found) -> Result<ChangeOptions> {
        let mut change = ChangeOptions::from(match target.entry() {
            Ok(old) if !is_regular(old) || target.path.is_in_snapshot() => return Err(taken(&target.path)),
            Ok(old) => self
                .require((&target.path, old), WRITE, "replace it")
                .map(|()| Precondition::Inode(old.entry.ino))?,
            Err(_) => self.require_creatable(target).map(|_| Precondition::Absent)?,
        });
        let (depth, directory) = (target.path.names().count() as u32 - 1, target.parent()?.0.entry.ino);
        change.requirements.push(Requirement::Ancestor { depth, directory });
        change.no_symlinks = true;
        Ok(change)
    }

    /// Fails unless the person may add a name at `found`. Returns the directory, and the name as a path from there.
    pub(super) fn require_creatable<'a>(&self, found: &'a Found) -> Result<(&'a Metadata, FsPath)> {
        let (parent, name) = found.parent()?;
        self.require(
            (&beginning(&found.path, found.path.names().count() - 1), parent),
            WRITE | SEARCH,
            "add anything to it",
        )?;
        match found.path.is_in_snapshot() {
            true => Err(Problem::new(StatusCode::FORBIDDEN, "A snapshot cannot be changed.")),
            false => Ok((parent, name)),
        }
    }

    pub(super) fn require_removable<'a>(&self, found: &'a Found) -> Result<(&'a Metadata, FsPath)> {
        let (parent, name) = found.parent()?;
        match self.may_remove(parent, found.entry()?) && !found.path.is_in_snapshot() {
            true => Ok((parent, name)),
            false => Err(Problem::denied("move or delete it", &found.path)),
        }
    }

    fn may_remove(&self, parent: &Metadata, entry: &Metadata) -> bool {
        self.user
            .as_ref()
            .is_none_or(|user| Permissions::of(parent).allows_removing(&user.account, &Permissions::of(entry)))
    }

    /// Creates the folder `path`. If it `may_exist`, an existing one is no error.
    pub(crate) async fn create_folder(&self, path: &FsPath, may_exist: bool) -> Result<()> {
        let found = self.find(path).await?;
        match found.entry() {
            Ok(entry) if may_exist && entry.entry.is_directory() => return Ok(()),
            Ok(_) => return Err(taken(path)),
            Err(_) => {}
        }
        let (parent, name) = self.require_creatable(&found)?;
        self.at(parent.entry.ino)
            .create_dir(&name, DirOptions::default(), self.as_owner(ChangeOptions::default()))
            .await?;
        Ok(())
    }

    /// Gives the entry at the first path of each pair the second one, which must be free.
    pub(crate) async fn rename(&self, pairs: &[(FsPath, FsPath)]) -> Result<()> {
        let mut moves = Vec::new();
        for (from, to) in pairs {
            let checked = self.require_movable(from, to).await;
            moves.extend(checked.map_err(|problem| problem.after(nothing("moved", pairs.len())))?);
        }
        for (done, (source, target)) in moves.iter().enumerate() {
            let ((old_parent, old_name), (new_parent, new_name)) = (source.parent()?, target.parent()?);
            let mut same = ChangeOptions::default();
            same.requirements.push(Requirement::Inode(source.entry()?.entry.ino));
            let names = self.at(old_parent.entry.ino);
            if let Err(error) = names.move_to(&old_name, new_parent.entry.ino, &new_name, same).await {
                let moved = moves[..done].iter().map(|(source, _)| source);
                return Err(Problem::from(error).after(report("moved", moved, moves.len())));
            }
        }
        Ok(())
    }

    /// Returns both ends of a move, or `None` if they are the same.
    async fn require_movable(&self, from: &FsPath, to: &FsPath) -> Result<Option<(Found, Found)>> {
        let (source, target) = (self.find(from).await?, self.find(to).await?);
        let ((old_parent, _), (new_parent, _)) = (self.require_removable(&source)?, self.require_creatable(&target)?);
        let entry = source.entry()?;
        if target.entry().is_ok() {
            return if from == to { Ok(None) } else { Err(taken(to)) };
        }
        if from.holds(to) {
            return Err(Problem::invalid(format!("{from} cannot be moved into itself.")));
        }
        if entry.entry.is_directory() && old_parent.entry.ino != new_parent.entry.ino {
            self.require((from, entry), WRITE, "move it")?;
        }
        Ok(Some((source, target)))
    }

    /// Returns the entries at `paths`, if `rm -r` could remove all of them.
    pub(crate) async fn find_removable(&self, paths: &[FsPath]) -> Result<Vec<Found>> {
        let mut all = Vec::new();
        for path in paths {
            let checking = async {
                let found = self.find(path).await?;
                self.require_removable(&found)?;
                if let Some(user) = &self.user {
                    Box::pin(removable::check(&self.client, path, found.entry()?, &user.account)).await?;
                }
                Ok(found)
            };
            let checked: Result<Found> = checking.await;
            all.push(checked.map_err(|problem| problem.after(nothing("deleted", paths.len())))?);
        }
        Ok(all)
    }

    /// Returns whether neither the trash nor versions would keep one of the `entries`.
    pub(crate) async fn is_permanent<'a>(&self, entries: impl IntoIterator<Item = &'a Found>) -> Result<bool> {
        let needs_trash = !entries.into_iter().all(Found::becomes_version);
        Ok(needs_trash && self.client.trash_summary().await?.keep_ms == 0)
    }

    /// Moves what [`Self::find_removable`] has returned to the trash.
    pub(crate) async fn remove(&self, all: &[Found]) -> Result<()> {
        for (done, found) in all.iter().enumerate() {
            let removed = Box::pin(self.remove_one(found)).await;
            removed.map_err(|problem| problem.after(report("deleted", all[..done].iter(), all.len())))?;
        }
        Ok(())
    }

    async fn remove_one(&self, found: &Found) -> Result<()> {
        let (path, (parent, name), entry) = (&found.path, found.parent()?, &found.entry()?.entry);
        if !entry.is_directory() {
            let names = self.at(parent.entry.ino);
            return Ok(names
                .move_to_trash(&name, Precondition::Inode(entry.ino).into())
                .await?);
        }
        // The checks can take seconds, and a tree is removed by its path.
        let now = async || Ok::<_, Problem>(self.find(path).await?.entry()?.entry.clone());
        let before = now().await?;
        if before.ino != entry.ino {
            return Err(Problem::changed(path));
        }
        let Err(error) = self.client.move_all_to_trash(path).await else {
            return Ok(());
        };
        // Versioned files are removed one by one.
        let is_whole = now().await.is_ok_and(|after| after.children >= before.children);
        let part = format!("A part of {path} may have been deleted. Its history lists that part.");
        Err(Problem::from(error).after((!is_whole).then_some(part)))
    }

    /// Puts a copy of the file `found` into the trash before it is replaced, unless it will become an old version. The masters do
    /// that themselves once the upgrade is finished.
    ///
    /// The trash takes a copy when one of several names is removed. All three steps are one command, so the file never disappears.
    pub(super) async fn keep_in_trash(&self, found: &Found) -> Result<()> {
        let (Ok(entry), Some((directory, _)), false) = (
            found.entry(),
            found.path.parent_and_name(),
            self.client.is_upgraded() || found.becomes_version(),
        ) else {
            return Ok(());
        };
        let cannot_keep = |why: &str| {
            let message = format!(
                "{} cannot be kept in the history, because {why}. Delete it first.",
                found.path
            );
            Problem::new(StatusCode::INSUFFICIENT_STORAGE, message)
        };
        if self.client.locate(&found.path).await?.1.len() > COPY_EXTENTS_MAX {
            return Err(cannot_keep("it has too many pieces"));
        }
        let (file, aside) = (entry.entry.ino, directory.join(&random_token())?);
        let back = EditAction::Rename {
            from_base: gabion_client::Ino::ROOT,
            from: aside.clone(),
            replace: false,
        };
        let edits = [
            (&aside, EditAction::HardLink { file }, ChangeOptions::default()),
            (&found.path, EditAction::MoveToTrash, Precondition::Inode(file).into()),
            (&found.path, back, ChangeOptions::default()),
        ];
        match edit_together(&self.client, edits).await {
            Err(error) if error.is_out_of_space() => Err(cannot_keep("the quota is nearly full")),
            kept => Ok(kept?),
        }
    }
}

pub(super) fn taken(path: &FsPath) -> Problem {
    Problem::new(StatusCode::CONFLICT, format!("{path} already exists."))
}
