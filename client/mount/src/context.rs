//! What all requests share: clients, settings, caches and memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::OptionFuture;
use gabion_client::terminal::Failure;
use gabion_client::{
    AttributeFilter, ChangeOptions, Channel, ChannelOptions, Client, Error, ErrorCode, FileReader, FsPath, Ino, Leases,
    Metadata, MetadataPage, Precondition, Requirement, for_actors,
};
use gabion_protocol::limits::{CHUNK_BYTES_DEFAULT, PACKET_BYTES};
use gabion_protocol::locks::LockScope;
use gabion_protocol::messages::master::{Actor, Computed, Edit, EditAction, Mutated, Mutation};
use gabion_protocol::output::note;
use gabion_protocol::permissions::{AskedMode, NewMode};
use gabion_protocol::process::write_time_us;
use tokio::sync::Semaphore;

use crate::cache::files_ahead::FilesAhead;
use crate::cache::history::History;
use crate::cache::metadata as cache;
use crate::cache::metadata::Cache;
use crate::cache::recent_content::RecentContent;
use crate::file::space::Space;
use crate::filesystem::whiteout;
use crate::kernel::notices::Kernel;
use crate::lifecycle::journal::Journal;
use crate::lifecycle::journal::format::Origin;
use crate::lifecycle::mount_table::NestedMounts;
use crate::locks::{Author, Clients, Locks};
use crate::options::MountOptions;
use crate::posix::attributes::Update;
use crate::posix::nodes::{Nodes, Place};
use crate::posix::owners::Owners;
use crate::posix::positions::Positions;
use crate::write_back::WriteBack;

/// The range of [`Context::background_max`].
const BACKGROUND_MIN: usize = 64;
const BACKGROUND_MAX: usize = 4096;

/// A change of one place, which is sent as one command.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) action: EditAction,
    /// Attributes for what is at the place afterwards.
    pub(crate) update: Update,
    pub(crate) precondition: Option<Precondition>,
    pub(crate) requirements: Vec<Requirement>,
    /// Whether a file that loses its last path is kept open.
    pub(crate) keep_open: bool,
    /// The attributes of the whiteout that a rename leaves at its source, if it leaves one.
    pub(crate) whiteout: Option<Update>,
    /// The program that removes, renames or overwrites something.
    pub(crate) actor: Option<Actor>,
}

impl Change {
    pub(crate) fn new(action: EditAction) -> Self {
        Self {
            action,
            update: Update::default(),
            precondition: None,
            requirements: Vec::new(),
            keep_open: false,
            whiteout: None,
            actor: None,
        }
    }

    pub(crate) fn with(self, update: Update) -> Self {
        Self { update, ..self }
    }
}

#[derive(Debug)]
pub(crate) struct Context {
    /// The client for queries and reads. Changes get their clients from `locks`.
    pub(crate) client: Client,
    /// The client that opens files for writing. A command that waits for chunkservers holds up the later ones of its session, and `rm`
    /// must work when disks are full.
    pub(crate) writer: Client,
    /// The mounted directory, as it was named.
    pub(crate) directory: FsPath,
    pub(crate) is_read_only: bool,
    /// Whether removals ask for the trash. The masters decide each time whether the cluster has one.
    pub(crate) uses_trash: bool,
    /// How long a call goes on trying.
    pub(crate) wait: Duration,
    pub(crate) nodes: Nodes,
    pub(crate) owners: Owners,
    /// Whether the kernel applies ACLs. Until it has connected, this says whether it is to be asked to.
    pub(crate) has_acls: AtomicBool,
    pub(crate) cache: Cache,
    pub(crate) history: History,
    pub(crate) positions: Positions,
    /// Answers lookups and listings, without a query if their directories are leased.
    pub(crate) leases: Leases,
    pub(crate) channel: Arc<Channel>,
    pub(crate) files_ahead: FilesAhead,
    pub(crate) recent_content: RecentContent,
    pub(crate) kernel: Kernel,
    pub(crate) nested_mounts: NestedMounts,
    pub(crate) journal: Arc<Journal>,
    pub(crate) locks: Arc<Locks>,
    /// Set with `--write-back`. All queries and changes then pass through it.
    pub(crate) write_back: Option<Arc<WriteBack>>,
    pub(crate) space: Space,
    /// Bytes that are free for buffered writes. It is closed when the mount ends.
    pub(crate) write_memory: Arc<Semaphore>,
    /// Bytes that are free for buffered writes while there are none.
    write_memory_max: usize,
    /// Bytes that are free for read-ahead.
    pub(crate) read_memory: Arc<Semaphore>,
    /// Most bytes of one flush.
    pub(crate) flush_bytes_max: u64,
    /// The most requests that the kernel sends in the background, such as read-ahead. Each can take the memory of a packet.
    pub(crate) background_max: u16,
}

impl Context {
    /// Connects to the cluster, for a new mount or the one that has `origin`. Fails if that is not possible, or the path to mount is not a directory.
    pub(crate) async fn connect(options: &MountOptions, origin: Option<&Origin>) -> Result<Self, Failure> {
        let directory = &options.directory;
        // Half of the memory is for writes, and an eighth is for the writing client. Reads and the caches share the rest.
        let eighth = options.memory_bytes / 8;
        let share = |eighths: u64| ((eighths * eighth) as usize).min(Semaphore::MAX_PERMITS);
        let (recent_bytes, lease_bytes, table_bytes) = (share(1) / 3, share(2) / 3, share(2) / 3);
        let read_bytes = share(3) - recent_bytes - lease_bytes - table_bytes;
        let capacity = cache::capacity(table_bytes);
        let mut config = options.config.clone();
        config.memory_bytes_max = eighth;
        config.bypasses_trash = options.bypass_trash;
        let wait = config.wait;
        let mut client = Client::connect_lazily(config).await?;
        if let Some(origin) = origin {
            client = client.with_number(origin.client_number);
        }
        client.open_session().await?;
        let root = match origin.map(|origin| Place::from(origin.root.clone())) {
            // The directory may have been renamed since.
            Some(root) if !is_removed(&client, &root).await => root,
            Some(_) | None => find_root(&client, directory).await?,
        };
        let is_read_only = options.read_only || root.is_in_snapshot();
        // Mounting a directory that the key may not read must fail here.
        client.at(root.base).stat(&root.path, AttributeFilter::None).await?;
        let scope = match origin {
            Some(origin) if origin.has_cluster_locks => LockScope::Cluster,
            _ if options.local_locks => LockScope::Local,
            None => client.lock_scope().await?,
            Some(_) => {
                if client.lock_scope().await? == LockScope::Cluster {
                    note(format_args!(
                        "warning: other machines do not see the file locks of this mount; unmount it and mount it again to change that"
                    ));
                }
                LockScope::Local
            }
        };
        let has_acls = match origin {
            Some(origin) => origin.negotiated.has_acls(),
            None => options.acl,
        };
        let journal = Arc::new(Journal::default());
        let writer = client.sibling();
        let channel = Arc::new(client.channel(ChannelOptions {
            lease_bytes: if options.cache.is_zero() { 0 } else { lease_bytes },
            cache_time: options.cache,
        }));
        let locks = Arc::new(Locks::new(
            scope,
            client.clone(),
            writer.clone(),
            Arc::clone(&channel),
            wait,
            Arc::clone(&journal),
        ));
        let write_back = (options.write_back && !options.is_sync() && !is_read_only)
            .then(|| Arc::new(WriteBack::new(client.clone(), Arc::clone(&locks), wait, share(1))));
        let write_bytes = share(4 - u64::from(write_back.is_some()));
        Ok(Self {
            locks,
            write_back,
            writer,
            directory: directory.clone(),
            is_read_only,
            uses_trash: !options.bypass_trash,
            wait,
            nodes: Nodes::new(root, write_time_us(), Arc::clone(&journal)),
            journal,
            owners: Owners::new(options.uid, options.gid, options.numeric_ids),
            has_acls: has_acls.into(),
            positions: Positions::new(capacity),
            cache: Cache::new(options.cache, capacity),
            history: History::new(capacity),
            leases: client.leases(),
            channel,
            files_ahead: FilesAhead::default(),
            recent_content: RecentContent::new(recent_bytes),
            kernel: Kernel::default(),
            nested_mounts: NestedMounts::default(),
            space: Space::new(options.cache),
            write_memory: Arc::new(Semaphore::new(write_bytes)),
            write_memory_max: write_bytes,
            read_memory: Arc::new(Semaphore::new(read_bytes)),
            background_max: (share(4) / PACKET_BYTES).clamp(BACKGROUND_MIN, BACKGROUND_MAX) as u16,
            flush_bytes_max: eighth.min(CHUNK_BYTES_DEFAULT),
            client,
        })
    }

    /// Returns the path in the cluster that the directory `ino` probably has, without asking the masters.
    pub(crate) fn probable_path(&self, ino: Ino) -> Option<FsPath> {
        let mut entries = self.history.path_to(self.nodes.live(ino))?.into_iter();
        entries.try_fold(self.directory.clone(), |path, (_, name)| path.join(&name).ok())
    }

    pub(crate) fn has_acls(&self) -> bool {
        self.has_acls.load(Ordering::Relaxed)
    }

    /// Returns how a command asks for `mode`. Without ACLs, the kernel has applied the `umask` already,
    /// so the program may have asked for no more than `mode`, and a default ACL must not add to it.
    pub(crate) fn new_mode(&self, mode: u32, umask: u32) -> AskedMode {
        AskedMode::Full(match self.has_acls() {
            true => NewMode::masked(mode, umask),
            false => NewMode::chosen(mode),
        })
    }

    /// Whether the process is about to end, and only stores what is buffered.
    pub(crate) fn is_ending(&self) -> bool {
        self.write_memory.is_closed()
    }

    /// Returns how many bytes of memory the buffered writes take.
    pub(crate) fn buffered_bytes(&self) -> u64 {
        let queued = self
            .write_back
            .as_ref()
            .map_or(0, |write_back| write_back.queued_bytes());
        (self.write_memory_max - self.write_memory.available_permits()) as u64 + queued
    }

    /// Returns whether the mount has `--write-back`, and `is_true` holds for that.
    pub(crate) fn write_back_says(&self, is_true: impl FnOnce(&WriteBack) -> bool) -> bool {
        self.write_back.as_deref().is_some_and(is_true)
    }

    /// Waits until the changes that `--write-back` has queued are stored: those of `only` one inode, or else all.
    pub(crate) async fn store_queue(&self, only: Option<Ino>) -> Result<(), Error> {
        match &self.write_back {
            Some(write_back) => write_back.sync(only).await,
            None => Ok(()),
        }
    }

    /// Returns what the masters have at `place`. Fails as [`gabion_client::At::stat`] does.
    pub(crate) async fn stat(&self, place: &Place) -> Result<Metadata, Error> {
        self.stat_with(place, AttributeFilter::for_stat()).await
    }

    /// Does what [`Self::stat`] does, and returns the attributes that `filter` selects.
    pub(crate) async fn stat_with(&self, place: &Place, filter: AttributeFilter) -> Result<Metadata, Error> {
        let filter = place.filter(filter);
        match &self.write_back {
            Some(write_back) => write_back.stat(place.base, &place.path, filter).await,
            None if filter == AttributeFilter::for_stat() => self.leases.stat(place.base, &place.path).await,
            None => self.client.at(place.base).stat(&place.path, filter).await,
        }
    }

    /// Returns at most `limit` entries of the directory at `place` after the name `after`. Fails as [`gabion_client::At::list`] does
    /// with [`Computed::Complete`].
    pub(crate) async fn list(&self, place: &Place, after: Option<&str>, limit: u32) -> Result<MetadataPage, Error> {
        if place.is_in_snapshot() {
            // The kernel treats each entry like the answer to a lookup.
            let filter = place.filter(AttributeFilter::for_stat()).and(Computed::Complete);
            return self.client.at(place.base).list(&place.path, after, limit, filter).await;
        }
        match &self.write_back {
            Some(write_back) => write_back.list(place.base, &place.path, after, limit).await,
            None => self.leases.list(place.base, &place.path, after, limit).await,
        }
    }

    /// Opens the file at `place` for reading, and returns it with its metadata. Fails as [`gabion_client::At::open`] does.
    pub(crate) async fn open(&self, place: &Place) -> Result<(FileReader, Metadata), Error> {
        self.store_queue(Some(place.base)).await?;
        self.client
            .at(place.base)
            .open(&place.path, place.filter(AttributeFilter::for_stat()))
            .await
    }

    /// Makes `change` at `place` for `author`. It is repeated as [`Locks::change`] describes, and fails as [`Client::mutate`] does.
    pub(crate) async fn change(&self, author: Author, place: &Place, change: Change) -> Result<Mutated, Error> {
        let ((attributes, times), actor) = (change.update.stamp(), change.actor);
        let edit = &Edit {
            base: place.base,
            path: place.path.clone(),
            action: change.action,
            options: ChangeOptions {
                precondition: change.precondition,
                requirements: change.requirements,
                attributes,
                keep_open: change.keep_open,
                no_symlinks: false,
            },
        };
        if let Some(whiteout) = change.whiteout {
            let rename = whiteout::Rename::new(edit, whiteout.stamp().0, times);
            let sending = Box::pin(rename.send(author, &self.locks, self.write_back.as_deref()));
            return for_actors(Vec::from_iter(actor), sending).await;
        }
        let attempt = |clients: Clients| async move {
            let edit = edit.clone();
            for_actors(
                Vec::from_iter(actor),
                clients.names.mutate(vec![Mutation { edit, times }]),
            )
            .await
        };
        let Some(write_back) = &self.write_back else {
            return self.locks.change(&[author], attempt).await;
        };
        let user = OptionFuture::from(actor.map(|actor| self.owners.describe(actor.uid))).await;
        let path_of = |directory| self.probable_directories(directory);
        if let Some(answer) = write_back
            .queue_edit(author, (edit, times), user.as_deref().zip(actor), &path_of)
            .await?
        {
            return Ok(answer);
        }
        let direct = write_back.begin_edit(edit).await?;
        let result = self.locks.change(&[author], attempt).await;
        direct.end_edit(edit, &result);
        result
    }

    /// Returns the directories that probably lead from the mounted one to `directory`, with both ends.
    fn probable_directories(&self, directory: Ino) -> Option<Vec<Ino>> {
        let entries = self.history.path_to(self.nodes.live(directory))?.into_iter();
        let above = entries.map(|(parent, _)| Some(self.nodes.place(parent).ok()?.base));
        above.chain([Some(directory)]).collect()
    }
}

/// Returns whether the mounted directory `root` has been deleted, or is in the trash.
async fn is_removed(client: &Client, root: &Place) -> bool {
    match client.at(root.base).stat(&root.path, AttributeFilter::None).await {
        Ok(found) => found.parent.is_none() && root.base != Ino::ROOT,
        Err(error) => error.is_not_found(),
    }
}

/// Returns the place of the `directory` to mount.
async fn find_root(client: &Client, directory: &FsPath) -> Result<Place, Failure> {
    let (path, entry) = client.resolve(directory).await?;
    if !entry.is_directory() {
        return Err(Failure::code(
            ErrorCode::NotDirectory,
            format!("cannot mount {directory}: it is a file"),
            "mount its parent directory instead",
        ));
    }
    Ok(match path.is_in_snapshot() {
        true => Place::new(Ino::ROOT, path),
        false => Place::new(entry.ino, FsPath::root()),
    })
}
