//! What one person can do with the files.
//!
//! The masters check that person's grants. They do not check modes and ACLs, which only a mount's kernel enforces, so this module
//! asks [`Permissions::allows`] wherever that kernel would. It then acts on the inodes that it has checked.

pub(crate) mod archive;
pub(crate) mod browse;
pub(crate) mod changes;
pub(crate) mod download;
pub(crate) mod history;
pub(crate) mod listing;
pub(crate) mod restore;
mod share;
pub(crate) mod upload;

use std::sync::Arc;

use gabion_client::versions::VersionId;
use gabion_client::{At, AttributeChange, AttributeFilter, ChangeOptions, Client, Entry, FsPath, Ino, Metadata};
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::messages::master::{Computed, VERSIONS_DIRECTORY};
use gabion_protocol::permissions::{ACL_ATTRIBUTES, Account, Permissions, READ, SEARCH, WINDOWS_ACL};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) use history::Source;

use crate::problem::{Problem, Result};
use crate::sign_in::people::Person;

/// A transfer of up to this many bytes does not wait for its turn.
const SMALL_BYTES: u64 = 1 << 20;

/// Limits the large transfers of a console. One person gets a quarter of them, and the people with their links get another.
#[derive(Clone)]
pub(crate) struct Transfers {
    all: Arc<Semaphore>,
    own: Arc<Semaphore>,
    of_links: Arc<Semaphore>,
}

impl Transfers {
    pub(crate) fn new(all: &Arc<Semaphore>, count: usize) -> Self {
        let share = || Arc::new(Semaphore::new(count.div_ceil(4)));
        Self {
            all: Arc::clone(all),
            own: share(),
            of_links: share(),
        }
    }

    /// Waits until a transfer of `bytes` may run. It may for as long as the result is kept.
    async fn begin(&self, bytes: u64) -> Vec<OwnedSemaphorePermit> {
        let mut permits = Vec::new();
        for limit in [&self.own, &self.all].into_iter().filter(|_| bytes > SMALL_BYTES) {
            permits.extend(Arc::clone(limit).acquire_owned().await);
        }
        permits
    }
}

/// A person as the owner of files.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) person: Person,
    pub(crate) account: Account,
    /// The group of their new files.
    pub(crate) group: Option<String>,
}

#[derive(Clone)]
pub(crate) struct Files {
    client: Client,
    /// `None` if the console acts with its own key.
    user: Option<Arc<User>>,
    transfers: Transfers,
}

/// A path, and what is on the way to it. The person may pass through all those directories.
pub(crate) struct Found {
    pub(crate) path: FsPath,
    /// The root, and then an entry for each name that exists.
    chain: Vec<Metadata>,
}

impl Found {
    /// Returns what is at the path.
    pub(crate) fn entry(&self) -> Result<&Metadata> {
        self.chain
            .get(self.path.names().count())
            .ok_or_else(|| Problem::not_found(&self.path))
    }

    /// Returns the directory that holds the path, and the last name as a path from there.
    fn parent(&self) -> Result<(&Metadata, FsPath)> {
        let (above, name) = self
            .path
            .parent_and_name()
            .ok_or_else(|| Problem::denied("change it", &self.path))?;
        let parent = self
            .chain
            .get(above.names().count())
            .filter(|parent| parent.entry.is_directory());
        Ok((
            parent.ok_or_else(|| Problem::not_found(&above))?,
            FsPath::root().join(name)?,
        ))
    }

    /// Returns an inode and a path from there that no rename can redirect. The inodes in a snapshot have the numbers of live ones.
    fn handle(&self) -> Result<(Ino, FsPath)> {
        self.entry()?;
        let live = self.path.names().take_while(|name| *name != SNAPSHOT_DIRECTORY).count();
        let rest = self
            .path
            .names()
            .skip(live)
            .try_fold(FsPath::root(), |path, name| path.join(name))?;
        Ok((self.chain[live].entry.ino, rest))
    }

    /// Whether the masters keep the file as an old version when it is replaced.
    fn becomes_version(&self) -> bool {
        let is_null = self
            .entry()
            .ok()
            .and_then(Metadata::version_info)
            .is_none_or(|info| info.id() == VersionId::Null);
        self.chain
            .iter()
            .find_map(Metadata::versioning)
            .is_some_and(|settings| !(settings.is_suspended && is_null))
    }
}

/// Returns the [handle](Found::handle) of an `entry` in the directory that has the handle `(base, path)`.
fn handle_below((base, path): &(Ino, FsPath), entry: &Entry) -> Result<(Ino, FsPath)> {
    Ok(match path.is_in_snapshot() {
        true => (*base, path.join(&entry.name)?),
        false => (entry.ino, FsPath::root()),
    })
}

/// Returns the filter for all that the checks and the pages need.
fn filter() -> AttributeFilter {
    AttributeFilter::computed(
        &[
            Computed::Posix,
            Computed::Versions,
            Computed::PastAccess,
            Computed::Bare,
        ],
        ACL_ATTRIBUTES.into_iter().chain([WINDOWS_ACL]),
    )
}

/// Returns the present path for `path`, and the name of the snapshot if it is in one.
pub(crate) fn present_path(path: &FsPath) -> (FsPath, Option<&str>) {
    let mut names = Vec::from_iter(path.names());
    let at = names.iter().position(|name| *name == SNAPSHOT_DIRECTORY);
    let snapshot = at.and_then(|at| names.drain(at..names.len().min(at + 2)).nth(1));
    let present = names
        .iter()
        .fold(FsPath::root(), |above, name| above.join(name).unwrap_or(above));
    (present, snapshot)
}

/// Returns the path of the first `depth` names of `path`.
pub(crate) fn beginning(path: &FsPath, depth: usize) -> FsPath {
    path.names()
        .take(depth)
        .fold(FsPath::root(), |above, name| above.join(name).unwrap_or(above))
}

/// Whether `found` is a file with content, and not a FIFO, a socket or a device.
pub(crate) fn is_regular(found: &Metadata) -> bool {
    found.entry.is_file() && found.posix.is_none_or(|posix| posix.special.is_none())
}

impl Files {
    /// `client` must follow no symlinks.
    pub(crate) fn new(client: &Client, user: Option<User>, transfers: Transfers) -> Self {
        Self {
            client: client.clone(),
            user: user.map(Arc::new),
            transfers,
        }
    }

    /// Returns the same files for the people who follow this person's links.
    pub(crate) fn for_links(mut self) -> Self {
        self.transfers.own = Arc::clone(&self.transfers.of_links);
        self
    }

    pub(crate) fn person(&self) -> Option<&Person> {
        self.user.as_ref().map(|user| &user.person)
    }

    fn at(&self, base: Ino) -> At {
        self.client.at(base).no_symlinks()
    }

    fn may(&self, entry: &Metadata, wanted: u32) -> bool {
        // An operator has granted this person what lies below, and they have no other way to it.
        if entry.is_bare {
            return wanted & !(READ | SEARCH) == 0;
        }
        // As in a mount, passing through a directory in a snapshot needs only its old permissions.
        let past = entry.past.as_deref().filter(|_| wanted & READ != 0);
        self.user.as_ref().is_none_or(|user| {
            Permissions::of(entry).allows(&user.account, wanted)
                && past.is_none_or(|past| past.allows(&user.account, wanted))
        })
    }

    /// Fails unless the `entry` at `path` allows the `wanted` bits, which `action` needs.
    fn require(&self, (path, entry): (&FsPath, &Metadata), wanted: u32, action: &str) -> Result<()> {
        self.may(entry, wanted)
            .then_some(())
            .ok_or_else(|| Problem::denied(action, path))
    }

    /// Returns the options that make a new entry this person's.
    fn as_owner(&self, mut options: ChangeOptions) -> ChangeOptions {
        if let Some(user) = &self.user {
            let (owner, group) = (user.account.names.first().cloned(), user.group.clone());
            options
                .attributes
                .changes
                .extend([AttributeChange::Owner { owner, group }, AttributeChange::InheritGroup]);
        }
        options
    }

    /// Follows `path` as far as it exists. Fails if the person may not pass through one of its directories.
    pub(crate) async fn find(&self, path: &FsPath) -> Result<Found> {
        let names = Vec::from_iter(path.names());
        let mut chain = vec![self.at(Ino::ROOT).stat(&FsPath::root(), filter()).await?];
        let live = names.iter().take_while(|name| **name != SNAPSHOT_DIRECTORY).count();
        while let Some(last) = chain
            .last()
            .filter(|last| last.entry.is_directory() && chain.len() <= names.len())
        {
            let depth = chain.len() - 1;
            // The live directories are read in one request, and those in a snapshot one by one.
            let (base, to) = if depth < live { (depth, live) } else { (live, depth + 1) };
            let (from, rest) = (
                self.at(chain[base].entry.ino),
                FsPath::parse(&format!("/{}", names[base..to].join("/")))?,
            );
            let found = match depth < live {
                true => from.walk(&rest, filter()).await.map(|page| page.entries),
                false => from.stat(&rest, filter()).await.map(|found| vec![found]),
            };
            match found {
                Ok(found) if !found.is_empty() => chain.extend(found),
                // The right to a history lets a key pass through the directories above it in a snapshot, but not examine them.
                Err(error) if error.is_permission_denied() && depth >= live && to < names.len() => {
                    chain.push(last.clone())
                }
                // The error would say more than somebody who may not search the directory can know.
                Err(error) if !error.is_not_found() && self.may(last, SEARCH) => return Err(error.into()),
                Ok(_) | Err(_) => break,
            }
        }
        for (depth, (above, name)) in chain
            .iter()
            .zip(&names)
            .enumerate()
            .filter(|(_, (above, _))| above.entry.is_directory())
        {
            self.require((&beginning(path, depth), above), SEARCH, "open it")?;
            // Old versions are reached through the history, which checks the directories that they were in.
            if above.versioning().is_some() && *name == VERSIONS_DIRECTORY {
                return Err(Problem::not_found(path));
            }
        }
        Ok(Found {
            path: path.clone(),
            chain,
        })
    }
}
