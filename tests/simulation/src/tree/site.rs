//! The tree's place in a cluster, and how the checks read it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use gabion_client::versions::{VersionId, VersionInfo};
use gabion_client::{
    AttributeFilter, Client, Config, Error, ErrorCode, FsPath, Ino, KeyChange, KeyQuery, Metadata, QuotaChange,
    QuotaLimits, QuotaUse, Right, Role,
};

use gabion_protocol::permissions;

use super::model::image::{Image, Node, Permissions, SUPERUSER};
use crate::cluster;
use crate::workload::{is_outage, next_number, path, pause, unless_outage};

/// The gateway's directory.
pub(super) const BUCKETS: &str = "/s3";
pub(super) const BUCKET: &str = "tree";
/// Clients outwait every fault, so that few outcomes are unknown.
pub(super) const WAIT: Duration = Duration::from_secs(300);

/// Returns where an entry of the tree is in the cluster.
pub(super) fn at(entry: &str) -> FsPath {
    path(&format!("{BUCKETS}/{BUCKET}{entry}"))
}

pub(super) fn top() -> FsPath {
    at("")
}

/// Returns a free path outside the tree.
pub(super) fn elsewhere() -> FsPath {
    path(&format!("/elsewhere-{}", next_number()))
}

/// Repeats `operation` until it ends without an outage.
pub(super) async fn insist<T>(mut operation: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
    loop {
        match Box::pin(operation()).await {
            // Calls take turns, so a conflict is a refusal.
            Err(error) if is_outage(&error) && error.code() != ErrorCode::Conflict => unless_outage::<()>(Err(error)),
            result => return result,
        };
        pause(1000).await;
    }
}

/// As [`insist`], for an operation that must succeed.
pub(super) async fn must<T>(operation: impl AsyncFnMut() -> Result<T, Error>) -> T {
    insist(operation)
        .await
        .unwrap_or_else(|error| panic!("no fault explains this error: {}", error.report()))
}

pub(super) async fn connect(mut config: Config) -> Client {
    config.wait = WAIT;
    cluster::connect(config).await
}

/// The contents that have been read, by inode, generation and length.
type Contents = BTreeMap<(Ino, u32, u64), Bytes>;

pub(super) struct Site {
    pub(super) admin: Client,
    /// The client of programs that use the library.
    pub(super) team: Client,
    contents: Contents,
}

impl Site {
    /// Creates the empty tree in the cluster for which `config` issues keys.
    pub(super) async fn create(config: fn(Role, &str) -> Config) -> Self {
        let (admin, team) = (
            connect(config(Role::Operator, "admin")).await,
            connect(config(Role::Client, "team")).await,
        );
        must(async || admin.create_dir_all(&top()).await).await;
        Self {
            admin,
            team,
            contents: Contents::new(),
        }
    }

    /// Returns the state of the tree. It reads only the files that have changed since the last call.
    pub(super) async fn observe(&mut self) -> Image {
        read_tree(&self.admin, &top(), &mut self.contents).await
    }

    /// Reads all of `directory`.
    pub(super) async fn read(&self, directory: &FsPath) -> Image {
        read_tree(&self.admin, directory, &mut Contents::new()).await
    }

    /// Returns a time on the leader's clock that lies after all changes so far, and before the next one.
    pub(super) async fn moment(&self) -> i64 {
        // The times of versions and removals have whole milliseconds.
        let (clock, tick) = (elsewhere(), Duration::from_millis(2));
        tokio::time::sleep(tick).await;
        let at_ms = must(async || self.admin.create_dir(&clock).await).await.modified_ms;
        tokio::time::sleep(tick).await;
        at_ms
    }

    pub(super) async fn quota(&self) -> QuotaUse {
        must(async || self.admin.quota(&top()).await).await.own
    }

    /// Replaces both limits of the tree's quota.
    pub(super) async fn set_quota(&self, limits: QuotaLimits) {
        tracing::info!(?limits, "setting a quota");
        must(async || self.admin.set_quota(&top(), QuotaChange::Clear).await).await;
        if limits != QuotaLimits::default() {
            must(async || self.admin.set_quota(&top(), QuotaChange::Set(limits)).await).await;
        }
    }

    /// Gives a key this right on the tree, or withdraws its grant.
    pub(super) async fn grant(&self, key: &str, right: Option<Right>) {
        tracing::info!(key, ?right, "changing a grant");
        must(async || self.admin.operator().change_keys(grant(key, right), true).await).await;
    }

    /// Lists the versions whose paths begin with `prefix`.
    pub(super) async fn versions(&self, prefix: &str) -> Vec<(String, VersionInfo)> {
        // A file that predates versioning is the null version.
        let version = |file: Option<Metadata>| file.and_then(|file| file.version_info()).unwrap_or_default();
        let files = self.version_files(prefix).await;
        Vec::from_iter(files.into_iter().map(|(path, file)| (path, version(file))))
    }

    /// Lists the files that hold those versions, and checks their order. The pages are small, so that there are several.
    pub(super) async fn version_files(&self, prefix: &str) -> Vec<(String, Option<Metadata>)> {
        let mut query = KeyQuery {
            prefix: prefix.trim_start_matches('/').to_owned(),
            is_recursive: true,
            limit: 1 << fastrand::u8(..6),
            ..KeyQuery::default()
        };
        let mut versions = Vec::new();
        loop {
            let page = must(async || self.admin.list_versions(&top(), query.clone()).await).await;
            for listed in page.versions {
                let previous = query.after.replace(listed.position());
                assert!(previous < query.after, "the versions are out of order");
                versions.push((format!("/{}", listed.key), listed.metadata));
            }
            if page.next.is_none() {
                return versions;
            }
        }
    }

    pub(super) async fn read_version(&self, file: &str, id: VersionId) -> Bytes {
        must(async || {
            let (reader, found) = self
                .admin
                .at(Ino::ROOT)
                .open_version(&at(file), id, AttributeFilter::None)
                .await?;
            reader.read_at(0, found.entry.length).await
        })
        .await
    }
}

pub(super) fn grant(key: &str, right: Option<Right>) -> KeyChange {
    let (names, path) = (vec![key.to_owned()], top());
    match right {
        Some(right) => KeyChange::Grant { names, path, right },
        None => KeyChange::Withdraw { names, path },
    }
}

async fn read_tree(client: &Client, top: &FsPath, contents: &mut Contents) -> Image {
    let (names, mut image, earlier) = (client.at(Ino::ROOT), Image::default(), std::mem::take(contents));
    let mut pending = vec![(
        String::new(),
        must(async || names.stat(top, AttributeFilter::All).await).await,
    )];
    while let Some((
        name,
        Metadata {
            entry,
            generation,
            attributes,
            ..
        },
    )) = pending.pop()
    {
        let (place, mut content) = (path(&format!("{top}{name}")), None);
        if entry.is_file() {
            let key = (entry.ino, generation, entry.length);
            let bytes = match earlier.get(&key) {
                Some(bytes) => bytes.clone(),
                None => must(async || client.read(&place).await).await,
            };
            contents.insert(key, bytes.clone());
            content = Some(bytes);
        } else {
            let page = must(async || names.list(&place, None, 1000, AttributeFilter::All).await).await;
            pending.extend(
                page.entries
                    .into_iter()
                    .map(|child| (format!("{name}/{}", child.entry.name), child)),
            );
        }
        let permissions = Some(Permissions {
            owner: attributes.owner.parse().unwrap_or(SUPERUSER),
            mode: entry.mode,
            has_acl: permissions::Permissions::with_attributes(entry.mode, &attributes)
                .acl()
                .is_some(),
        });
        image.0.insert(
            name,
            Node {
                group: attributes.group.clone(),
                id: entry.ino.0,
                content,
                permissions,
                is_ownerless: attributes.owner.is_empty(),
            },
        );
    }
    image
}
