//! Copies and removes trees file by file. The masters demand that in a versioned directory, because each file gets a version.

use futures_util::future::{BoxFuture, FutureExt as _, try_join_all};
use gabion_protocol::{ErrorCode, FsPath, Ino, WireError};

use crate::api::client::Disposal;
use crate::connections::masters::verbatim;
use crate::{
    AttributeChange, Attributes, ChangeOptions, Client, CopyOptions, DirOptions, Entry, EntryKind, Error, LinkOptions,
    Removed,
};

/// The number of files that are processed concurrently.
const AT_ONCE: u32 = 64;

impl Client {
    /// Removes the entries of `directory`, and then the directory itself.
    pub(crate) fn remove_file_by_file<'a>(
        &'a self,
        directory: &'a FsPath,
        disposal: Disposal,
    ) -> BoxFuture<'a, Result<Removed, Error>> {
        async move {
            let (client, directory) = (&self.without_symlinks(), &self.resolve_parent(directory).await?);
            let remove = |entry: Entry| async move {
                let path = directory.join(&entry.name)?;
                match disposal {
                    Disposal::Trash => {
                        let trashed = client.move_all_to_trash(&path).await?;
                        Ok((trashed.removed, trashed.id.is_some() && trashed.removed.files > 0))
                    }
                    Disposal::Delete => Ok::<_, Error>((client.delete_all(&path).await?, false)),
                }
            };
            let mut sum = Removed {
                directories: 1,
                ..Removed::default()
            };
            let mut uses_trash = false;
            let add = |(removed, is_in_trash): (Removed, bool)| {
                uses_trash |= is_in_trash;
                sum.files += removed.files;
                sum.directories += removed.directories;
                sum.bytes += removed.bytes;
            };
            client.for_entries(directory, remove, add).await?;
            // Files in the trash must be able to return to a directory with the same permissions.
            let removed = match uses_trash {
                true => client.move_to_trash(directory).await.map(drop),
                false => client.delete(directory).await.map(drop),
            };
            match removed {
                Err(error) if error.code() == ErrorCode::NotEmpty => {
                    let message = format!("cannot remove {directory}: it still holds old versions or new files");
                    let help = "`gabion versions rm --all` deletes all versions permanently";
                    Err(WireError::new(ErrorCode::NotEmpty, message).help(help).into())
                }
                removed => removed.map(|()| sum),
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
        verbatim(
            self.without_symlinks()
                .copy_entry(&source, entry, &to, options.keep_time),
        )
        .await?;
        self.stat(&to).await
    }

    fn copy_entry<'a>(
        &'a self,
        source: &'a FsPath,
        entry: Entry,
        to: &'a FsPath,
        keep_time: bool,
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move {
            match &entry.kind {
                EntryKind::File => drop(
                    self.copy(std::slice::from_ref(source), to, CopyOptions::default())
                        .await?,
                ),
                EntryKind::Link { target } => drop(self.link(target, to, LinkOptions::default()).await?),
                EntryKind::Directory => {
                    self.create_dir_with(to, DirOptions::default().mode(entry.mode)).await?;
                    let copy = |entry: Entry| async move {
                        let (source, to) = (source.join(&entry.name)?, to.join(&entry.name)?);
                        self.copy_entry(&source, entry, &to, keep_time).await
                    };
                    self.for_entries(source, copy, drop).await?;
                }
            }
            let mut options = ChangeOptions::default();
            options.attributes.changes = setting(self.attributes(source).await?);
            options.attributes.modified_ms = keep_time.then_some(entry.modified_ms);
            self.at(Ino::ROOT).update(to, options).await.map(drop)
        }
        .boxed()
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
pub(crate) fn setting(attributes: Attributes) -> Vec<AttributeChange> {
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
