//! Pairs each entry of an earlier state with what has its path now. This is the form in which all sources are planned.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gabion_protocol::access::hidden::{VERSION_LOSS, VERSION_ORIGINAL};
use gabion_protocol::access::s3::{BUCKET_PREFIX, CREATED, OBJECT_ACL};
use gabion_protocol::messages::master::{Computed, MetadataRead, Response, SpecialFile};
use gabion_protocol::permissions::{ACCESS_ACL, Guard, OWNER_BITS, PastAccess, Permissions};
use gabion_protocol::text::printable;

use super::Options;
use super::archives::Archive;
use super::lost_versions::Lost;
pub(super) use super::removals::above;
use super::rewritten::Rewritten;
use crate::api::objects::DIRECTORY_MARKER;
use crate::base::error::{Context as _, unpack};
use crate::procedures::snapshot::holds_same;
use crate::procedures::tree::lookup::is_absent;
use crate::procedures::tree::remote_root::RemoteRoot;
use crate::procedures::{Control, Event};
use crate::versions::Versioning;
use crate::{
    AttributeChange, AttributeFilter, Client, Entry, Error, ErrorCode, FileVersion, FsPath, Ino, KeptIn, Metadata,
    Rights, TrashRef,
};

/// The number of entries that are processed concurrently.
pub(super) const AT_ONCE: usize = 64;

/// Marks a directory that a restore has created, until it has all its settings **[format]**.
pub(super) const UNFINISHED: &str = "restore.unfinished";

/// The prefixes of the attributes with which Gabion's programs govern an existing entry. A restore leaves them as they are.
const SETTINGS: [&str; 7] = [
    UNFINISHED,
    BUCKET_PREFIX,
    CREATED,
    OBJECT_ACL,
    "s3.access-key",
    "recorded.",
    "user.gabion.volume",
];

pub(super) fn is_setting(name: &str) -> bool {
    SETTINGS.iter().any(|prefix| name.starts_with(prefix))
}

pub(super) fn is_unfinished(directory: &Metadata) -> bool {
    directory.attribute(UNFINISHED).is_some()
}

/// Returns whether `found` is also the object of an S3 key that ends in a slash.
pub(super) fn is_folder(found: &Metadata) -> bool {
    found.entry.is_directory() && found.attribute(DIRECTORY_MARKER).is_some()
}

/// Where an entry of the earlier state is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    /// It can be read at this path, and is copied by reference.
    Stored(FsPath),
    /// It is moved out of the trash. The copy of an entry that lived on names its original.
    Trash(TrashRef, Option<FileVersion>),
    /// It is a directory in the trash, whose entries are moved one by one.
    Opened(TrashRef),
    /// It is a version at this path in a snapshot, and has this many newer ones.
    Version(FsPath, usize),
    /// Only its description is left, which suffices for a directory, a symlink or a special file.
    Described,
    /// It is a directory of which nothing is known.
    Unknown,
}

/// An entry of the earlier state.
#[derive(Debug, Clone)]
pub(super) struct Old {
    pub(super) found: Metadata,
    pub(super) origin: Origin,
    /// Whether it is only needed to hold other entries. An existing directory then stays as it is.
    pub(super) is_parent: bool,
    /// Whether it is in the trash because other content has taken its place.
    pub(super) was_replaced: bool,
    /// The inode as it is now, wherever that is.
    pub(super) last: Option<Box<Metadata>>,
    /// For a version, the file that it was, and how many names that is known to have had.
    pub(super) file: Option<(Ino, u64)>,
    /// For an old version or an entry of the trash, the last millisecond in which it had its path.
    pub(super) last_seen_ms: Option<i64>,
    /// For a version, that path. Its directory may have been renamed since.
    pub(super) last_path: Option<FsPath>,
    /// For a directory in the trash, the copy whose folder object it gets in place of its own.
    pub(super) folder: Option<Box<Metadata>>,
}

impl Old {
    pub(super) fn new(found: Metadata, origin: Origin) -> Self {
        let (is_parent, was_replaced, last) = (false, false, None);
        Self {
            found,
            origin,
            is_parent,
            was_replaced,
            last,
            file: None,
            last_seen_ms: None,
            last_path: None,
            folder: None,
        }
    }

    /// Returns a private directory for the owner of `child`.
    pub(super) fn unknown_above(child: Option<&Self>) -> Self {
        let mut found = Metadata::new(Entry::directory(String::new(), Ino(0), OWNER_BITS));
        found.attributes.owner = child
            .map(|child| child.found.attributes.owner.clone())
            .unwrap_or_default();
        Self::new(found, Origin::Unknown).into_parent()
    }

    /// Returns the copy in the trash that says which folder object it had, if any.
    pub(super) fn folder_copy(&self) -> Option<&Metadata> {
        let is_copy = self.found.entry.is_directory() && matches!(self.origin, Origin::Trash(_, Some(_)));
        self.folder.as_deref().or_else(|| is_copy.then_some(&self.found))
    }

    pub(super) fn is_version(&self) -> bool {
        matches!(self.origin, Origin::Stored(_)) && is_old(&self.found)
    }

    /// Returns whether `present` may stand for it if both have the same content. For a version, another file must have its time
    /// already, because a change of that would leave no version to undo it. Nor may another file take the place of a hard link.
    fn admits(&self, present: &Metadata) -> bool {
        let (ino, time) = (self.found.entry.ino, |found: &Metadata| {
            found.posix.map(|posix| posix.modified)
        });
        let can_be_linked = |last: &Metadata| {
            let is_live = last.entry.ino == ino && !is_old(last);
            is_live && (last.entry.mode, &last.attributes) == (present.entry.mode, &present.attributes)
        };
        !self.is_version()
            || present.entry.ino == ino
            || time(present) == time(&self.found) && !self.last.as_deref().is_some_and(can_be_linked)
    }

    /// Returns the closed directories that were above it then, and those that have been put above its inode since.
    pub(super) fn guards(&self) -> impl Iterator<Item = &Guard> {
        let unknown = Guard::unknown(&self.found.attributes.owner);
        let is_placed =
            matches!(&self.origin, Origin::Stored(stored) if stored.is_in_snapshot()) && self.last.is_some();
        let past = self.found.past.iter();
        let then = past
            .clone()
            .flat_map(|past| past.then.iter().chain(&past.above_grants))
            .map(|guard| (guard, !self.is_version()));
        let now = past
            .flat_map(|past| past.now.iter().filter(|guard| !past.linked.contains(guard)))
            .map(move |guard| (guard, is_placed));
        then.chain(now)
            .filter(move |(guard, is_known)| *is_known || **guard != unknown)
            .map(|(guard, _)| guard)
    }

    pub(super) fn into_parent(self) -> Self {
        Self {
            is_parent: true,
            ..self
        }
    }
}

/// What a path had, and what it has now.
#[derive(Debug, Default)]
pub(super) struct Pair {
    pub(super) old: Option<Old>,
    pub(super) present: Option<Metadata>,
    /// Whether both have the same kind and the same content.
    pub(super) is_same: bool,
    /// Whether `present` is still inside a directory in the trash, which comes back first.
    pub(super) is_arriving: bool,
    /// Whether that arriving entry is a later state than the chosen one. It is nobody's present work, so it may be replaced.
    pub(super) gives_way: bool,
}

/// Which of the present entries a restore may replace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Replaces {
    Nothing,
    /// It leaves them and reports them, but restores the other entries.
    NothingButContinues,
    Files,
    Everything,
}

/// An earlier state beside the present one.
pub(super) struct Comparison<'a> {
    /// This client follows the symlinks in the paths that the user has named.
    pub(super) named: &'a Client,
    pub(super) client: Client,
    pub(super) options: &'a Options,
    pub(super) control: &'a Control,
    pub(super) rights: Rights,
    /// The permissions of the root directory.
    pub(super) root: Permissions,
    pub(super) source: FsPath,
    pub(super) target: FsPath,
    pub(super) replaces: Replaces,
    /// Whether the source is a single version, which becomes the newest one even if the file has that content.
    pub(super) always_copies: bool,
    /// Whether that version goes back into the present file, so that its hard links get it too.
    pub(super) keeps_inode: bool,
    /// The pairs by their paths in the target. They include the directories above each path, except for the root.
    pub(super) pairs: BTreeMap<FsPath, Pair>,
    /// The directories that get their old paths back by a rename, in that order.
    pub(super) moves: Vec<(FsPath, FsPath)>,
    /// The renames of an earlier restore that are undone after all other steps, in that order: from where, to where, and what.
    pub(super) returns: Vec<(FsPath, FsPath, Metadata)>,
    /// The versioned directories whose versions come back from a snapshot.
    pub(super) archives: BTreeMap<FsPath, Archive>,
    /// The files with several names whose old content comes from the trash. Their paths are those in the source.
    pub(super) rewritten: Vec<Rewritten>,
    /// The attributes that let a second run continue this one.
    pub(super) marks: BTreeMap<FsPath, Vec<AttributeChange>>,
    /// The old versions that stand for entries of the trash, by their inodes.
    pub(super) lost: BTreeMap<Ino, Lost>,
}

/// Returns the filter for all that a restore brings back.
pub(super) fn filter() -> AttributeFilter {
    use Computed::{Ordinary, PastAccess, Posix, Revision, Settings, Symlinks, Versions};
    AttributeFilter::computed(
        &[Ordinary, PastAccess, Posix, Revision, Settings, Symlinks, Versions],
        [VERSION_LOSS, VERSION_ORIGINAL],
    )
}

/// Returns `path`, which begins with `from`, with `to` in place of that beginning.
pub(super) fn rebase(path: &FsPath, from: &FsPath, to: &FsPath) -> Result<FsPath, Error> {
    let mut rest = path.names().skip(from.names().count());
    Ok(rest.try_fold(to.clone(), |path, name| path.join(name))?)
}

/// Returns the number of names that a file or symlink has.
pub(super) fn links(found: &Metadata) -> u64 {
    found
        .posix
        .filter(|_| !found.entry.is_directory())
        .map_or(1, |posix| posix.links)
}

pub(super) fn is_old(version: &Metadata) -> bool {
    version.version_info().is_some_and(|info| info.is_old)
}

pub(super) fn special(found: &Metadata) -> Option<SpecialFile> {
    found.posix?.special
}

/// Returns whether `present` can stand for `old`, if that has no content.
pub(super) fn is_alike(old: &Metadata, present: &Metadata) -> bool {
    let time = |found: &Metadata| found.posix.map(|posix| posix.modified);
    (&old.entry.kind, special(old)) == (&present.entry.kind, special(present))
        && (old.entry.is_directory() || time(old) == time(present))
}

/// Turns the error for something that does not exist, or that the key may not see, into `None`.
pub(super) fn known<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if is_absent(&error) || error.code() == ErrorCode::WrongRole => Ok(None),
        found => found.map(Some),
    }
}

/// Awaits `work` concurrently, and returns the results in order.
pub(super) async fn all<T>(work: Vec<impl Future<Output = Result<T, Error>>>) -> Result<Vec<T>, Error> {
    stream::iter(work).buffered(AT_ONCE).try_collect().await
}

async fn past_of(client: &Client, stored: &FsPath) -> Result<Option<Box<PastAccess>>, Error> {
    Ok(client.at(Ino::ROOT).stat(stored, filter()).await?.past)
}

impl<'a> Comparison<'a> {
    pub(super) async fn new(client: &'a Client, options: &'a Options, control: &'a Control) -> Result<Self, Error> {
        // A client learns the feature level with its session.
        client.state.masters.session().await?;
        Ok(Self {
            named: client,
            client: client.without_symlinks(),
            options,
            control,
            rights: client.rights().await?.rights,
            root: Permissions::of(&client.at(Ino::ROOT).stat(&FsPath::root(), filter()).await?),
            source: FsPath::root(),
            target: FsPath::root(),
            replaces: Replaces::Everything,
            always_copies: false,
            keeps_inode: false,
            pairs: BTreeMap::new(),
            moves: Vec::new(),
            returns: Vec::new(),
            archives: BTreeMap::new(),
            rewritten: Vec::new(),
            marks: BTreeMap::new(),
            lost: BTreeMap::new(),
        })
    }

    /// Follows the symlinks in `path`. One at its end is followed only if it leads to a directory.
    pub(super) async fn resolve(&self, path: &FsPath) -> Result<FsPath, Error> {
        let is_directory = known(self.named.resolve(path).await)?.is_some_and(|(_, entry)| entry.is_directory());
        let followed = above(path)
            .next()
            .filter(|_| !is_directory)
            .unwrap_or_else(|| path.clone());
        match is_directory || followed != *path {
            true => RemoteRoot::resolve(self.named, &followed).await?.locate(path),
            false => Ok(followed),
        }
    }

    /// Sets the source, and the target that goes with it.
    pub(super) async fn aim(&mut self, source: FsPath) -> Result<(), Error> {
        self.target = match &self.options.to {
            Some(to) => self.resolve(to).await?,
            None => source.clone(),
        };
        self.source = source;
        Ok(())
    }

    pub(super) fn is_in_place(&self) -> bool {
        self.source == self.target
    }

    /// Returns whether the restore acts for a user who does not own `found`.
    pub(super) fn is_foreign(&self, found: &Metadata) -> bool {
        let account = self.options.account.as_ref();
        account.is_some_and(|account| !account.names.contains(&found.attributes.owner))
    }

    pub(super) fn warn(&self, text: &str) {
        self.control.emit(Event::Warning(&printable(text)));
    }

    /// Returns what is at `path`, if anything.
    pub(super) async fn stat(&self, path: &FsPath) -> Result<Option<Metadata>, Error> {
        match self.client.at(Ino::ROOT).no_symlinks().stat(path, filter()).await {
            Err(error) if is_absent(&error) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns the inode `ino`, which may be in the trash.
    pub(super) async fn inode(&self, ino: Ino) -> Result<Metadata, Error> {
        self.client.at(ino).stat(&FsPath::root(), filter()).await
    }

    /// Returns all entries of a directory. `read` asks for the page after a name.
    pub(super) async fn list(
        &self,
        (base, path): (Ino, &FsPath),
        read: fn(Option<String>) -> MetadataRead,
    ) -> Result<Vec<Metadata>, Error> {
        let (mut entries, mut after) = (Vec::new(), None);
        loop {
            let answer = self.client.at(base).query(path, filter(), read(after)).await;
            let page =
                unpack!(answer, Response::MetadataPage(page) => page).context(|| format!("cannot list {path}"))?;
            after = page.continuation();
            entries.extend(page.entries);
            if after.is_none() {
                return Ok(entries);
            }
        }
    }

    pub(super) async fn list_trashed(&self, directory: Ino) -> Result<Vec<Metadata>, Error> {
        let read = |after| MetadataRead::ListTrashed { after };
        self.list((directory, &FsPath::root()), read).await
    }

    /// Returns the depth and the settings of the versioned directory above `path`.
    pub(super) fn versioning_above(&self, path: &FsPath) -> Option<(usize, Versioning)> {
        above(path).find_map(|above| {
            Some((
                above.names().count(),
                self.pairs.get(&above)?.present.as_ref()?.versioning()?,
            ))
        })
    }

    /// Adds the entries of `state`, which are named by their old paths, and the directories above them. An entry without an [`Old`]
    /// did not exist. `when` says where and at which time to look for the directories above an entry.
    pub(super) async fn add(
        &mut self,
        mut state: BTreeMap<FsPath, Option<Old>>,
        when: impl Fn(&FsPath) -> (KeptIn, i64),
    ) -> Result<(), Error> {
        let mut parents = BTreeMap::new();
        for (path, old) in &state {
            for above in above(path).take_while(|above| self.is_in_place() || self.source.holds(above)) {
                if state.get(&above).is_none_or(|known| known.is_none() && old.is_some()) {
                    parents.entry(above).or_insert_with(|| (when(path), old.as_ref()));
                }
            }
        }
        let former = parents
            .iter()
            .map(|(path, (when, child))| self.former_directory(path, *when, *child));
        let former = all(Vec::from_iter(former)).await?;
        let parents = Vec::from_iter(parents.into_keys());
        state.extend(parents.into_iter().zip(former.into_iter().map(Some)));
        let paths = state.keys().map(|path| match self.is_in_place() {
            true => Ok(path.clone()),
            false => rebase(path, &self.source, &self.target),
        });
        let paths = paths.collect::<Result<Vec<_>, Error>>()?;
        let present = all(Vec::from_iter(paths.iter().map(|path| self.stat(path)))).await?;
        for ((path, old), present) in paths.into_iter().zip(state.into_values()).zip(present) {
            self.pairs.insert(path, Pair::new(old, present));
        }
        self.add_above_target().await
    }

    /// Adds the directories above the target of which the source knows nothing.
    pub(super) async fn add_above_target(&mut self) -> Result<(), Error> {
        for path in above(&self.target) {
            if !self.pairs.contains_key(&path) {
                let old = Some(Old::unknown_above(
                    self.pairs.get(&self.target).and_then(|top| top.old.as_ref()),
                ));
                let present = self.stat(&path).await?;
                self.pairs.insert(path, Pair::new(old, present));
            }
        }
        Ok(())
    }

    /// Returns the directory that had `path` at a time. An empty one in the trash comes back as itself, with its quota and its policies.
    pub(super) async fn former_directory(
        &self,
        path: &FsPath,
        (kept_in, at_ms): (KeptIn, i64),
        child: Option<&Old>,
    ) -> Result<Old, Error> {
        if self.is_in_place()
            && let Some((removed, first)) = self.find_within(path, Some(at_ms)).await?
            && removed.entry.is_directory()
            && (removed.entry.children, removed.entry.modified_ms <= at_ms) == (0, true)
        {
            return Ok(Old::new(self.inode(removed.id.ino).await?, Origin::Trash(first, None)).into_parent());
        }
        Ok(
            match known(self.client.former_directory(path, kept_in, at_ms).await)?.flatten() {
                Some(found) => Old::new(found, Origin::Described).into_parent(),
                None => Old::unknown_above(child),
            },
        )
    }

    /// Finds out which pairs have the same content, and what has become of the inodes that must be copied.
    pub(super) async fn examine(&mut self) -> Result<(), Error> {
        // A listing of versions does not say who may read them.
        let is_listed = |old: &&mut Old| old.is_version() && old.found.past.is_none();
        let listed = Vec::from_iter(
            self.pairs
                .values_mut()
                .filter_map(|pair| pair.old.as_mut())
                .filter(is_listed),
        );
        let mut reads = Vec::new();
        for old in &listed {
            if let Origin::Stored(stored) = &old.origin {
                reads.push(past_of(&self.client, stored));
            }
        }
        let pasts = all(reads).await?;
        for (old, past) in listed.into_iter().zip(pasts) {
            old.found.past = past;
        }
        // A present inode can stand for only one old one, preferably itself. Otherwise separate files would end up linked.
        let inodes = |pair: &Pair| Some((pair.present.as_ref()?.entry.ino, pair.old.as_ref()?.found.entry.ino));
        let mut claims = BTreeMap::from_iter(self.pairs.values().filter_map(inodes));
        let olds = self.pairs.values().filter_map(|pair| pair.old.as_ref());
        claims.extend(olds.map(|old| (old.found.entry.ino, old.found.entry.ino)));
        let found = all(Vec::from_iter(
            self.pairs
                .iter()
                .map(|(path, pair)| self.examine_one(path, pair, &claims)),
        ))
        .await?;
        for (pair, (is_same, last)) in self.pairs.values_mut().zip(found) {
            pair.is_same = is_same;
            if let Some(old) = &mut pair.old {
                old.last = old.last.take().or(last);
            }
        }
        Ok(())
    }

    async fn examine_one(
        &self,
        path: &FsPath,
        pair: &Pair,
        claims: &BTreeMap<Ino, Ino>,
    ) -> Result<(bool, Option<Box<Metadata>>), Error> {
        let Some(old @ Old { found, origin, .. }) = &pair.old else {
            return Ok((false, None));
        };
        let is_same = match (&pair.present, origin) {
            (Some(present), _) if present.entry.is_directory() => found.entry.is_directory(),
            (Some(present), Origin::Stored(stored)) if !self.always_copies && special(found) == special(present) => {
                // A file that was linked to another one since must be separated again.
                let is_linked = present.entry.ino != found.entry.ino && links(present) > links(found)
                    || claims.get(&present.entry.ino) != Some(&found.entry.ino);
                // A file with newer attributes is replaced, so that the trash keeps them.
                let is_newer = |(name, value): &(String, Vec<u8>)| {
                    !is_setting(name) && name != ACCESS_ACL && found.attribute(name) != Some(value.as_slice())
                };
                let has_newer = links(present) == 1 && present.attributes.extended.iter().any(is_newer);
                !is_linked
                    && !has_newer
                    && (!self.client.is_upgraded() || old.admits(present))
                    && holds_same(&self.client, (stored, path), "", (&found.entry, &present.entry)).await?
            }
            (Some(present), Origin::Trash(_, Some(original))) => present.version() == *original,
            (Some(present), Origin::Described) => is_alike(found, present),
            _ => false,
        };
        let last = match origin {
            Origin::Stored(stored) if stored.is_in_snapshot() && !is_same => {
                match known(self.inode(found.entry.ino).await)? {
                    None if !self.is_in_place() => {
                        known(self.stat(&rebase(path, &self.target, &self.source)?).await)?.flatten()
                    }
                    last => last,
                }
            }
            Origin::Trash(_, Some(original)) => known(self.inode(original.ino).await)?,
            _ => None,
        };
        let is_comparable =
            |last: &Metadata| std::mem::discriminant(&last.entry.kind) == std::mem::discriminant(&found.entry.kind);
        Ok((is_same, last.filter(is_comparable).map(Box::new)))
    }
}

impl Pair {
    pub(super) fn new(old: Option<Old>, present: Option<Metadata>) -> Self {
        Self {
            old,
            present,
            ..Self::default()
        }
    }

    /// Returns the present entry if it has the old content, and so stays.
    pub(super) fn kept(&self) -> Option<&Metadata> {
        self.present.as_ref().filter(|_| self.is_same)
    }

    /// Returns whether the masters will link the original again, in place of its copy in the trash.
    pub(super) fn relinks(&self) -> bool {
        matches!(&self.old, Some(Old { origin: Origin::Trash(_, Some(original)), last: Some(last), .. }) if last.version() == *original)
    }

    /// Returns the permissions of what has the path now, or else of what had it last.
    pub(super) fn last_permissions(&self) -> Option<Permissions> {
        let old = self.old.as_ref()?;
        let kind = |found: &Metadata| std::mem::discriminant(&found.entry.kind);
        let present = self
            .present
            .as_ref()
            .filter(|present| kind(present) == kind(&old.found));
        present.or(old.last.as_deref()).map(Permissions::of).or_else(|| {
            // Of a deleted inode, the masters keep only what decides who may read it.
            let is_in_snapshot = matches!(&old.origin, Origin::Stored(stored) if stored.is_in_snapshot());
            let past = old.found.past.as_ref().filter(|_| is_in_snapshot)?;
            let (mut last, then) = (past.entries.first()?.permissions(), Permissions::of(&old.found));
            (last.default_acl, last.windows_acl) = (then.default_acl, then.windows_acl);
            Some(last)
        })
    }
}
