//! Copies and removes trees file by file. The masters demand that in a versioned directory, because each file gets a version.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _, try_join_all};
use gabion_protocol::access::s3::{BUCKET_ID, CREATED};
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{Computed, EditAction, VersionInfo};
use gabion_protocol::process::wall_ms;
use gabion_protocol::{ErrorCode, FsPath, Ino};
use tokio::sync::{Mutex, OnceCell};

use crate::api::client::Disposal;
use crate::base::error::Context as _;
use crate::connections::masters::verbatim;
use crate::{
    AttributeChange, AttributeFilter, Attributes, ChangeOptions, Client, CopyOptions, DirOptions, Entry, EntryKind,
    Error, KeyQuery, LinkOptions, Removed,
};

/// The number of files that are processed concurrently.
const AT_ONCE: u32 = 64;

/// For each original with hard links, the copy that its first name has got.
type FirstCopies = Mutex<BTreeMap<Ino, Arc<OnceCell<Ino>>>>;

impl Client {
    /// Removes the entries of `directory`, and then the directory itself. It removes nothing if it could not finish.
    pub(crate) async fn remove_file_by_file(&self, directory: &FsPath, disposal: Disposal) -> Result<Removed, Error> {
        let (client, directory) = (self.without_symlinks(), self.resolve_parent(directory).await?);
        Box::pin(client.check_removal(&directory)).await?;
        client.remove_entries(&directory, disposal).await
    }

    /// Fails if old versions or locks would stop the removal of `directory` halfway.
    pub(crate) async fn check_removal(&self, directory: &FsPath) -> Result<(), Error> {
        let (names, filter) = (self.at(Ino::ROOT), AttributeFilter::None.and_versions());
        let mut pending = vec![(directory.clone(), names.stat(directory, filter.clone()).await?)];
        while let Some((path, found)) = pending.pop() {
            let refuse = |code, why: &str, help: &str| {
                Err(Error::refused(
                    code,
                    format!("cannot remove {directory}: {path} {why}"),
                    help,
                ))
            };
            let is_locked = |info: VersionInfo| {
                info.has_legal_hold
                    || info
                        .retention
                        .is_some_and(|lock| lock.until_ms > self.clocks().leader_ms)
            };
            if found.version_info().is_some_and(is_locked) {
                return refuse(ErrorCode::Retained, "is locked", "wait until its lock ends, or lift it");
            }
            // Every file there is a version, or leaves a delete marker.
            let first = KeyQuery {
                limit: 1,
                ..KeyQuery::default()
            };
            if found.versioning().is_some() && !self.list_versions(&path, first).await?.versions.is_empty() {
                let help = "`gabion versions rm --all` deletes all versions permanently";
                return refuse(
                    ErrorCode::NotEmpty,
                    "is a versioned directory that still holds files or old versions",
                    help,
                );
            }
            if found.entry.children == 0 {
                continue;
            }
            let mut after = None;
            loop {
                let page = names
                    .list(&path, after.as_deref(), LIST_PAGE_MAX as u32, filter.clone())
                    .await?;
                after = page.continuation();
                for below in page.entries.into_iter().filter(|below| below.entry.is_directory()) {
                    pending.push((path.join(&below.entry.name)?, below));
                }
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    fn remove_entries<'a>(
        &'a self,
        directory: &'a FsPath,
        disposal: Disposal,
    ) -> BoxFuture<'a, Result<Removed, Error>> {
        async move {
            let remove = |entry: Entry| async move {
                let path = directory.join(&entry.name)?;
                let removed = match disposal {
                    Disposal::Trash => self.trash_at(&path, true).await.map(|trashed| trashed.removed),
                    Disposal::Delete => {
                        let answer = self
                            .send_edit(&path, EditAction::RemoveAll, ChangeOptions::default())
                            .await;
                        Removed::of(answer).context(|| format!("cannot remove {path}"))
                    }
                };
                match removed {
                    Err(error) if error.code() == ErrorCode::Versioned => self.remove_entries(&path, disposal).await,
                    removed => removed,
                }
            };
            let mut sum = Removed {
                directories: 1,
                ..Removed::default()
            };
            let add = |removed: Removed| {
                sum.files += removed.files;
                sum.directories += removed.directories;
                sum.bytes += removed.bytes;
            };
            self.for_entries(directory, remove, add).await?;
            match disposal {
                Disposal::Trash => self.move_to_trash(directory).await.map(|_| sum),
                Disposal::Delete => self.delete(directory).await.map(|_| sum),
            }
        }
        .boxed()
    }

    /// Copies the directory `source` to `to`, and returns the new directory.
    pub(crate) async fn copy_file_by_file(
        &self,
        source: &FsPath,
        to: &FsPath,
        options: CopyOptions,
    ) -> Result<Entry, Error> {
        if let Some((above, _)) = to.parent_and_name().filter(|_| options.parents) {
            self.create_dir_all(&above).await?;
        }
        let ((source, entry), to) = (self.resolve(source).await?, self.resolve_parent(to).await?);
        let (client, copies) = (self.without_symlinks(), FirstCopies::default());
        verbatim(client.copy_name(&source, entry, &to, (options.keep_time, &copies))).await?;
        self.stat(&to).await
    }

    /// Copies the `entry` at `source`, or links `to` to the copy that another of its names has got.
    fn copy_name<'a>(
        &'a self,
        source: &'a FsPath,
        entry: Entry,
        to: &'a FsPath,
        (keep_time, copies): (bool, &'a FirstCopies),
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move {
            let filter = AttributeFilter::computed::<&str>(&[Computed::Ordinary, Computed::Posix], []);
            let found = self.at(Ino::ROOT).stat(source, filter).await?;
            let first = match !entry.is_directory() && found.posix.is_some_and(|posix| posix.links > 1) {
                true => Arc::clone(copies.lock().await.entry(entry.ino).or_default()),
                false => Arc::default(),
            };
            let mut is_first = false;
            let copy = || {
                is_first = true;
                self.copy_entry((source, &entry), found.attributes, to, (keep_time, copies))
            };
            let file = *first.get_or_try_init(copy).await?;
            if !is_first {
                let linked = self.send_edit(to, EditAction::HardLink { file }, ChangeOptions::default());
                linked.await.context(|| format!("cannot link {to}"))?;
            }
            Ok(())
        }
        .boxed()
    }

    /// Creates the copy of `entry` with all that it holds, and returns its inode.
    async fn copy_entry(
        &self,
        (source, entry): (&FsPath, &Entry),
        mut attributes: Attributes,
        to: &FsPath,
        (keep_time, copies): (bool, &FirstCopies),
    ) -> Result<Ino, Error> {
        match &entry.kind {
            EntryKind::File => drop(
                self.copy(std::slice::from_ref(source), to, CopyOptions::default())
                    .await?,
            ),
            EntryKind::Link { target } => drop(self.link(target, to, LinkOptions::default()).await?),
            EntryKind::Directory => {
                let created = self.create_dir_with(to, DirOptions::default().mode(entry.mode)).await?;
                // The copy of a bucket must not open to that bucket's keys.
                let extended = &mut attributes.extended;
                if extended.iter().any(|(name, _)| name == BUCKET_ID || name == CREATED) {
                    extended.retain(|(name, _)| name != BUCKET_ID);
                    let identity = format!("{}-{}", created.ino.0, wall_ms());
                    extended.push((BUCKET_ID.to_owned(), identity.into()));
                }
                let copy = |entry: Entry| async move {
                    let (source, to) = (source.join(&entry.name)?, to.join(&entry.name)?);
                    self.copy_name(&source, entry, &to, (keep_time, copies)).await
                };
                self.for_entries(source, copy, drop).await?;
            }
        }
        let mut options = ChangeOptions::default();
        options.attributes.changes = setting(attributes);
        options.attributes.modified_ms = keep_time.then_some(entry.modified_ms);
        Ok(self.at(Ino::ROOT).update(to, options).await?.entry.ino)
    }

    /// Follows all symlinks in `path`, except one at its end.
    async fn resolve_parent(&self, path: &FsPath) -> Result<FsPath, Error> {
        match path.parent_and_name() {
            Some((above, name)) => Ok(self.resolve(&above).await?.0.join(name)?),
            None => Ok(path.clone()),
        }
    }

    /// Calls `act` for each entry of `directory`, and passes the results to `take`. Subdirectories are processed one at a time, so
    /// that concurrency does not multiply with depth.
    async fn for_entries<T, F: Future<Output = Result<T, Error>>>(
        &self,
        directory: &FsPath,
        act: impl Fn(Entry) -> F,
        mut take: impl FnMut(T),
    ) -> Result<(), Error> {
        let mut after: Option<String> = None;
        loop {
            let page = self.list(directory, after.as_deref(), AT_ONCE).await?;
            after = page.entries.last().map(|entry| entry.name.clone());
            let (directories, files): (Vec<_>, Vec<_>) = page.entries.into_iter().partition(Entry::is_directory);
            let running: Vec<F> = files.into_iter().map(&act).collect();
            try_join_all(running).await?.into_iter().for_each(&mut take);
            for entry in directories {
                take(act(entry).await?);
            }
            if !page.more || after.is_none() {
                return Ok(());
            }
        }
    }
}

/// Returns the changes that give a new inode these `attributes`, except for the computed ones.
fn setting(attributes: Attributes) -> Vec<AttributeChange> {
    let owner = AttributeChange::Owner {
        owner: Some(attributes.owner),
        group: Some(attributes.group),
    };
    let stored = attributes.extended.into_iter().filter(|(name, _)| !name.contains('\0'));
    stored
        .map(|(name, value)| AttributeChange::Set { name, value })
        .chain([owner])
        .collect()
}
