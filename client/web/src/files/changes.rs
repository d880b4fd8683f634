//! Creates folders, and moves, deletes and restores entries.

use gabion_client::objects::edit_together;
use gabion_client::procedures::Control;
use gabion_client::procedures::restore::{self, Choice, Removals};
use gabion_client::{ChangeOptions, DirOptions, FsPath, Metadata, Precondition, Requirement, TrashRef};
use gabion_protocol::limits::{COPY_EXTENTS_MAX, LIST_PAGE_MAX};
use gabion_protocol::messages::master::EditAction;
use gabion_protocol::permissions::{Permissions, READ, SEARCH, WRITE};
use hyper::StatusCode;

use super::{Files, Found, Source, beginning, filter, is_regular, present_path};
use crate::problem::{Problem, Result};
use crate::records::random_token;

/// The most entries of a folder that one request deletes. The permissions of each are checked first.
const TREE_ENTRIES_MAX: u64 = 200_000;

impl Files {
    /// Restores the state `source` of `path`, or the state in a snapshot to which `path` leads. It goes `to` another path if the
    /// entry has been renamed since. Returns where it is now.
    pub(crate) async fn restore(&self, path: &FsPath, source: Source, to: Option<FsPath>) -> Result<FsPath> {
        let (old, (present, snapshot), path) = (self.find(path).await?, present_path(path), path.clone());
        let target = self.find(to.as_ref().unwrap_or(&present)).await?;
        let state = Box::pin(self.earlier(&old, source)).await?;
        // A restore takes an entry out of the trash, so nobody may choose just any place for it.
        if to.is_some() {
            let history = Box::pin(self.history(&target)).await?;
            let mut own = history
                .states
                .iter()
                .filter(|own| own.metadata.entry.ino == state.entry.ino);
            if !own.any(|own| history.present_path(own) == target.path) {
                return Err(Problem::changed(&target.path));
            }
        }
        let source = match (source, snapshot) {
            (Source::Present, Some(name)) => restore::Source::Snapshot {
                path,
                name: name.to_owned(),
            },
            (Source::Version(id), None) => restore::Source::Version { path, id: Some(id) },
            (Source::Trash(ino), None) if state.entry.is_directory() => restore::Source::Removals {
                path,
                which: Removals::With(ino),
            },
            (Source::Trash(ino), None) => restore::Source::Trash(TrashRef::Ino(ino)),
            (Source::Removed(ino), None) => restore::Source::Trash(TrashRef::Through { path, ino }),
            _ => return Err(Problem::invalid("The request does not say what to restore.")),
        };
        let replaces = target.entry().is_ok_and(is_regular)
            && matches!(source, restore::Source::Trash(_) | restore::Source::Version { .. });
        let options = restore::Options::default()
            .to(to)
            .parents(true)
            .force(replaces)
            .permissions(Choice::KeepOwner);
        let (options, control) = (
            options.account(self.user.as_ref().map(|user| user.account.clone())),
            Control::new(),
        );
        let plan = restore::plan(&self.client, &source, &options, &control).await?;
        Box::pin(plan.apply(&control)).await?.outcome.into_result()?;
        Ok(target.path)
    }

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

    /// Gives the entry at `from` the free path `to`.
    pub(crate) async fn rename(&self, from: &FsPath, to: &FsPath) -> Result<()> {
        let (source, target) = (self.find(from).await?, self.find(to).await?);
        let ((old_parent, old_name), (new_parent, new_name)) =
            (self.require_removable(&source)?, self.require_creatable(&target)?);
        let entry = source.entry()?;
        if target.entry().is_ok() {
            return if from == to { Ok(()) } else { Err(taken(to)) };
        }
        if from.holds(to) {
            return Err(Problem::invalid(format!("{from} cannot be moved into itself.")));
        }
        if entry.entry.is_directory() && old_parent.entry.ino != new_parent.entry.ino {
            self.require((from, entry), WRITE, "move it")?;
        }
        let mut same = ChangeOptions::default();
        same.requirements.push(Requirement::Inode(entry.entry.ino));
        self.at(old_parent.entry.ino)
            .move_to(&old_name, new_parent.entry.ino, &new_name, same)
            .await?;
        Ok(())
    }

    /// Moves the entry at `path` to the trash, if `rm -r` could remove all of it.
    pub(crate) async fn remove(&self, path: &FsPath) -> Result<()> {
        let found = self.find(path).await?;
        let ((parent, name), entry) = (self.require_removable(&found)?, found.entry()?);
        if entry.entry.is_directory() {
            self.require_all_removable(path, entry).await?;
            // That check can take seconds, and a tree is removed by its path.
            if self.find(path).await?.entry()?.entry.ino != entry.entry.ino {
                return Err(Problem::changed(path));
            }
            self.client.move_all_to_trash(path).await?;
        } else {
            self.at(parent.entry.ino)
                .move_to_trash(&name, Precondition::Inode(entry.entry.ino).into())
                .await?;
        }
        Ok(())
    }

    async fn require_all_removable(&self, path: &FsPath, top: &Metadata) -> Result<()> {
        if self.user.is_none() {
            return Ok(());
        }
        if top.entry.children > TREE_ENTRIES_MAX {
            return Err(Problem::invalid(format!(
                "{path} has more than {TREE_ENTRIES_MAX} entries. Delete it in parts, or in a mount."
            )));
        }
        let mut waiting = vec![(path.clone(), top.clone(), None::<String>)];
        while let Some((path, directory, after)) = waiting.pop() {
            let page = self
                .at(directory.entry.ino)
                .list(&FsPath::root(), after.as_deref(), LIST_PAGE_MAX as u32, filter())
                .await?;
            if !page
                .entries
                .iter()
                .all(|entry| self.may(&directory, READ) && self.may_remove(&directory, entry))
            {
                return Err(Problem::denied("delete what is in it", &path));
            }
            if let Some(after) = page.continuation() {
                waiting.push((path.clone(), directory, Some(after)));
            }
            for below in page
                .entries
                .into_iter()
                .filter(|below| below.entry.is_directory() && below.entry.children > 0)
            {
                waiting.push((path.join(&below.entry.name)?, below, None));
            }
        }
        Ok(())
    }

    /// Puts a copy of the file `found` into the trash before it is replaced, unless it will become an old version.
    ///
    /// The trash takes a copy when one of several names is removed. All three steps are one command, so the file never disappears.
    pub(super) async fn keep_in_trash(&self, found: &Found) -> Result<()> {
        let (Ok(entry), Some((directory, _)), false) =
            (found.entry(), found.path.parent_and_name(), found.becomes_version())
        else {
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
