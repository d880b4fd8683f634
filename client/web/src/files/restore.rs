//! Brings an earlier state back. What it replaces stays in the history.

use gabion_client::versions::existed_since_ms;
use gabion_client::{
    AttributeChange, AttributeFilter, ChangeOptions, CopyOptions, FsPath, Ino, KeptIn, Metadata, Precondition,
    TrashRef, verbatim,
};
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::permissions::{ACCESS_BITS, Permissions, READ, SEARCH, WINDOWS_ACL, WRITE};

use super::changes::taken;
use super::{Files, Found, Source, beginning, filter, is_regular};
use crate::problem::{Problem, Result};

/// Returns the present path for `path`, and the name of the snapshot if it is in one.
pub(crate) fn present_path(path: &FsPath) -> (FsPath, Option<&str>) {
    let mut names = Vec::from_iter(path.names());
    let at = names.iter().position(|name| *name == SNAPSHOT_DIRECTORY);
    let snapshot = at.and_then(|at| names.drain(at..names.len().min(at + 2)).nth(1));
    (
        names
            .iter()
            .fold(FsPath::root(), |above, name| above.join(name).unwrap_or(above)),
        snapshot,
    )
}

impl Files {
    /// Restores the state `source` of `path`, or the state in a snapshot to which `path` leads. Returns where it is now.
    pub(crate) async fn restore(&self, path: &FsPath, source: Source) -> Result<FsPath> {
        let (old, (present, snapshot)) = (self.find(path).await?, present_path(path));
        let target = self.find(&present).await?;
        match (source, snapshot) {
            (Source::Present, Some(name)) if old.entry()?.entry.is_directory() => {
                Box::pin(self.restore_folder(&old, &target, name)).await
            }
            (Source::Present, Some(_)) => {
                let (base, rest) = old.handle()?;
                self.require((path, old.entry()?), READ, "read it")?;
                let state = self.at(base).stat(&rest, AttributeFilter::All).await?;
                Box::pin(self.restore_file(path, &state, &target)).await
            }
            (Source::Version(id), None) => {
                let (stored, state) = self
                    .at(Ino::ROOT)
                    .find_version(path, Some(id), AttributeFilter::all_with_versions())
                    .await?;
                self.require_version(&target, &state, None).await?;
                if target.parent().is_err() {
                    self.require_recreatable(&target)?;
                    let above = beginning(path, path.names().count() - 1);
                    self.client
                        .recreate_directories(&above, KeptIn::Versions, existed_since_ms(&state))
                        .await?;
                }
                Box::pin(self.restore_file(&stored, &state, &self.find(path).await?)).await
            }
            (Source::Trash(ino), None) => Box::pin(self.restore_from_trash(&target, ino)).await,
            _ => Err(Problem::invalid("The request does not say what to restore.")),
        }
    }

    /// Fails unless the person may add to the last directory that exists on the way to `target`.
    fn require_recreatable(&self, target: &Found) -> Result<()> {
        let depth = target.chain.len().min(target.path.names().count()).saturating_sub(1);
        self.require(
            (&beginning(&target.path, depth), &target.chain[depth]),
            WRITE | SEARCH,
            "add anything to it",
        )
    }

    /// Copies the `state` that is stored at `from` to `target`. An existing file keeps its permissions, as it does with `cp`.
    async fn restore_file(&self, from: &FsPath, state: &Metadata, target: &Found) -> Result<FsPath> {
        let (mut change, mut copy) = (self.replacement(target)?, state.clone());
        let mut permissions = Permissions::of(target.entry().unwrap_or(state));
        permissions.set_mode(permissions.mode() & ACCESS_BITS);
        permissions.apply_to(&mut copy);
        let (owner, group) = (Some(copy.attributes.owner), Some(copy.attributes.group));
        let kept = copy
            .attributes
            .extended
            .into_iter()
            .filter(|(name, _)| !name.contains('\0') && name != WINDOWS_ACL)
            .chain(permissions.windows_acl.map(|acl| (WINDOWS_ACL.to_owned(), acl)));
        change.attributes.changes.push(AttributeChange::Owner { owner, group });
        change
            .attributes
            .changes
            .extend(kept.map(|(name, value)| AttributeChange::Set { name, value }));
        (change.attributes.mode, change.attributes.modified_ms) = (Some(copy.entry.mode), Some(copy.entry.modified_ms));
        self.keep_in_trash(target).await?;
        verbatim(self.client.copy_version(from, state, &target.path, change)).await?;
        Ok(target.path.clone())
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
        change
            .attributes
            .changes
            .push(AttributeChange::RequireAncestor { depth, directory });
        change.no_symlinks = true;
        Ok(change)
    }

    /// Copies a folder out of a snapshot with all its permissions. If the folder exists, the copy goes inside, and replaces nothing.
    async fn restore_folder(&self, old: &Found, target: &Found, snapshot: &str) -> Result<FsPath> {
        self.require((&old.path, old.entry()?), READ | SEARCH, "list it")?;
        let to = match target.entry() {
            Ok(_) => target.path.join(&format!("Restored from {snapshot}"))?,
            Err(_) => target.path.clone(),
        };
        self.require_creatable(&self.find(&to).await?)?;
        self.client
            .copy_tree(&old.path, &to, CopyOptions::default().keep_time(true))
            .await?;
        Ok(to)
    }

    async fn restore_from_trash(&self, target: &Found, ino: Ino) -> Result<FsPath> {
        let removed = self.trashed(target, ino).await?;
        self.require_recreatable(target)?;
        if let (Err(_), Some((above, _))) = (target.parent(), target.path.parent_and_name()) {
            self.client
                .recreate_directories(&above, KeptIn::Trash, removed.removed_ms)
                .await?;
        }
        let to = match target.entry() {
            Ok(present) if present.entry.is_file() && removed.entry.is_file() => {
                self.require(
                    (&target.path, &self.at(ino).stat(&FsPath::root(), filter()).await?),
                    READ,
                    "read it",
                )?;
                self.remove(&target.path).await?;
                None
            }
            Ok(_) => Some(FsPath::parse(&format!("{} (restored {})", target.path, ino.0))?),
            Err(_) => None,
        };
        self.client.restore(&TrashRef::Ino(ino), to.as_ref()).await?;
        Ok(to.unwrap_or_else(|| target.path.clone()))
    }
}
