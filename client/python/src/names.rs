//! The calls that need only the masters.

use std::sync::Arc;

use gabion_client::procedures::restore;
use gabion_client::{
    AttributeFilter, Client, CopyOptions, DirOptions, Error, Ino, LinkOptions, Precondition, QuotaChange, QuotaLimits,
    SnapshotInfo, TrashEntry, TrashRef,
};
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::Computed;
use gabion_protocol::permissions::{NewEntry, NewMode, Permissions, USUAL_UMASK};
use pyo3::prelude::*;

use crate::call::{Call, Output};
use crate::clients::Clients;
use crate::convert::{self, Path, seconds};
use crate::runtime::Local;

/// The namespace of a cluster.
#[pyclass(frozen)]
pub(crate) struct Names {
    clients: Local<Arc<Clients>>,
}

impl Names {
    pub(crate) fn new(clients: Arc<Clients>) -> Self {
        let clients = Local::new(clients);
        Self { clients }
    }

    fn call<T: Output, F>(&self, work: impl FnOnce(Client) -> F) -> PyResult<Call>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        Call::start(work(self.clients.get()?.first.clone()))
    }

    fn creator(&self) -> PyResult<(Client, u32)> {
        self.clients.get()?.creator()
    }
}

#[pymethods]
impl Names {
    fn stat(&self, path: Path, follows: bool) -> PyResult<Call> {
        self.call(|client| async move {
            let root = client.at(Ino::ROOT);
            let mut found = root.stat(&path.0, AttributeFilter::None).await?;
            if follows && found.entry.target().is_some() {
                let (target, _) = client.resolve(&path.0).await?;
                found = root.stat(&target, AttributeFilter::None).await?;
            }
            Ok(convert::entry(path.0, found))
        })
    }

    fn resolve(&self, path: Path) -> PyResult<Call> {
        self.call(|client| async move { Ok(String::from(client.resolve(&path.0).await?.0)) })
    }

    /// Lists one page, and returns whether more follow.
    fn page(&self, path: Path, after: Option<String>) -> PyResult<Call> {
        self.call(|client| async move {
            let (root, limit) = (client.at(Ino::ROOT), LIST_PAGE_MAX as u32);
            let page = root
                .list(
                    &path.0,
                    after.as_deref(),
                    limit,
                    AttributeFilter::None.and(Computed::Complete),
                )
                .await?;
            let mut entries = Vec::with_capacity(page.entries.len());
            for found in page.entries {
                entries.push(convert::entry(path.0.join(&found.entry.name)?, found));
            }
            Ok((entries, page.more))
        })
    }

    fn mkdir(&self, path: Path, mode: Option<u32>, parents: bool) -> PyResult<Call> {
        let (client, umask) = self.creator()?;
        let asked = match mode {
            Some(mode) => NewMode::masked(mode, umask),
            // A default ACL may allow more than the default mode does.
            None => NewMode::create(NewEntry::Directory, umask | USUAL_UMASK),
        };
        let options = DirOptions::default().mode(asked).parents(parents);
        Call::start(async move { client.create_dir_with(&path.0, options).await.map(drop) })
    }

    /// Creates `path` and its parents. It gets the permissions of a copy of the directory `source`.
    fn mkdir_like(&self, source: Path, path: Path) -> PyResult<Call> {
        let (client, umask) = self.creator()?;
        Call::start(async move {
            let (source, _) = client.resolve(&source.0).await?;
            let found = client.at(Ino::ROOT).stat(&source, AttributeFilter::All).await?;
            let asked = NewMode::copy(&Permissions::of(&found), NewEntry::Directory, umask);
            let options = DirOptions::default().mode(asked).parents(true);
            client.create_dir_with(&path.0, options).await.map(drop)
        })
    }

    fn rename(&self, source: Path, target: Path, replaces: bool) -> PyResult<Call> {
        self.call(|client| async move {
            match replaces {
                true => client.move_over(&source.0, &target.0).await.map(drop),
                false => client.move_to(&source.0, &target.0).await.map(drop),
            }
        })
    }

    fn remove(&self, path: Path, trash: bool, if_version: Option<&str>) -> PyResult<Call> {
        let options = convert::if_version(if_version)?;
        self.call(|client| async move {
            match trash {
                true => client.at(Ino::ROOT).move_to_trash(&path.0, options).await,
                false => client.at(Ino::ROOT).delete(&path.0, options).await,
            }
        })
    }

    /// Moves an empty directory to the trash. `ino` protects a file that has just taken its place.
    fn rmdir(&self, path: Path, ino: u64) -> PyResult<Call> {
        let options = Precondition::Inode(Ino(ino)).into();
        self.call(|client| async move { client.at(Ino::ROOT).move_to_trash(&path.0, options).await })
    }

    fn rmtree(&self, path: Path, trash: bool) -> PyResult<Call> {
        self.call(|client| async move {
            match trash {
                true => client.move_all_to_trash(&path.0).await.map(drop),
                false => client.delete_all(&path.0).await.map(drop),
            }
        })
    }

    fn copy(&self, source: Path, target: Path, parents: bool) -> PyResult<Call> {
        let options = CopyOptions::default().replace(true).parents(parents);
        let (client, _) = self.creator()?;
        Call::start(async move { client.copy(&[source.0], &target.0, options).await.map(drop) })
    }

    fn copytree(&self, source: Path, target: Path) -> PyResult<Call> {
        let options = CopyOptions::default().parents(true).keep_time(true);
        let (client, _) = self.creator()?;
        Call::start(async move { client.copy_tree(&source.0, &target.0, options).await.map(drop) })
    }

    fn symlink(&self, target: String, path: Path) -> PyResult<Call> {
        self.call(|client| async move { client.link(&target, &path.0, LinkOptions::default()).await.map(drop) })
    }

    fn readlink(&self, path: Path) -> PyResult<Call> {
        self.call(|client| async move { client.read_link(&path.0).await })
    }

    fn set_attributes(&self, path: Path, mode: Option<u32>, modified_ms: Option<i64>) -> PyResult<Call> {
        self.call(|client| async move { client.set_attributes(&path.0, mode, modified_ms).await.map(drop) })
    }

    fn truncate(&self, path: Path, length: u64) -> PyResult<Call> {
        self.call(|client| async move {
            let file = client.open_file(&path.0).await?;
            file.truncate(length).await?;
            file.close().await
        })
    }

    fn capacity(&self) -> PyResult<Call> {
        self.call(|client| async move {
            let capacity = client.capacity(client.defaults().await?).await?;
            Ok((capacity.bytes_total, capacity.bytes_free))
        })
    }

    fn create_snapshot(&self, path: Path, name: String) -> PyResult<Call> {
        self.call(|client| async move { client.create_snapshot(&path.0, &name).await.map(snapshot) })
    }

    fn remove_snapshot(&self, path: Path, name: String) -> PyResult<Call> {
        self.call(|client| async move { client.remove_snapshot(&path.0, &name).await })
    }

    fn snapshots(&self, path: Path) -> PyResult<Call> {
        self.call(|client| async move {
            let mut all = client.snapshots(Some(&path.0)).await?;
            all.sort_by_key(|info| info.moment);
            Ok(Vec::from_iter(all.into_iter().map(snapshot)))
        })
    }

    fn quota(&self, path: Path) -> PyResult<Call> {
        self.call(|client| async move {
            let own = client.quota(&path.0).await?.own;
            Ok((own.bytes, own.entries, own.limits.bytes, own.limits.entries))
        })
    }

    fn set_quota(&self, path: Path, limits: Option<(Option<u64>, Option<u64>)>) -> PyResult<Call> {
        let change = limits.map_or(QuotaChange::Clear, |(bytes, entries)| {
            QuotaChange::Set(QuotaLimits { bytes, entries })
        });
        self.call(|client| async move { client.set_quota(&path.0, change).await })
    }

    fn trash(&self) -> PyResult<Call> {
        let fields = |item: TrashEntry| {
            (
                item.id.ino.0,
                String::from(item.path),
                item.entry.length,
                seconds(item.removed_ms),
            )
        };
        self.call(|client| async move {
            Ok(Vec::from_iter(
                client.trash_all().await?.entries.into_iter().map(fields),
            ))
        })
    }

    fn restore(
        &self,
        path: Path,
        id: Option<u64>,
        to: Option<Path>,
        old_permissions: bool,
        keep_owner: bool,
    ) -> PyResult<Call> {
        let item = id.map_or(TrashRef::Path(path.0), |id| TrashRef::Ino(Ino(id)));
        let permissions = match (old_permissions, keep_owner) {
            (true, _) => restore::Choice::Old,
            (false, true) => restore::Choice::KeepOwner,
            (false, false) => restore::Choice::Narrow,
        };
        let options = restore::Options::default()
            .to(to.map(|to| to.0))
            .permissions(permissions);
        self.call(|client| async move { client.restore_with(&item, options).await.map(drop) })
    }
}

/// Returns the fields of `gabionfs.Snapshot`.
fn snapshot(info: SnapshotInfo) -> (String, String, f64, u64, u64) {
    (
        info.directory.into(),
        info.name,
        seconds(info.created_ms),
        info.files,
        info.bytes,
    )
}
