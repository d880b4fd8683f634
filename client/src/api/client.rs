//! The client: a handle to one cluster, with the calls on its namespace.

use std::sync::Arc;

use bytes::Bytes;
use gabion_protocol::ErrorCode;
use gabion_protocol::hello::{BOOT_OF_RECOVERY_TOOL, Target};
use gabion_protocol::ids::{Incarnation, MasterId, ServerId};
use gabion_protocol::keys::Role;
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{
    AttributeFilter, AttributeUpdate, ChangeOptions, Computed, Defaults, EditAction, Entry, Extent, Page, Response,
};
use gabion_protocol::net::Dialer;
use gabion_protocol::{FsPath, Ino, WireError};

use crate::base::error::{Context as _, unpack};
use crate::data::read::{FileReader, keep_readable};
use crate::data::state::ClientState;
use crate::data::write::{CreateOptions, FileWriter, LocalSource, ResumedUpload};
use crate::{ClientBuilder, Config, DirOptions, Error};

/// A handle to a cluster. It is cheap to clone, and clones share connections, session and memory limit.
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) state: Arc<ClientState>,
}

/// What a removal deleted: counts over everything below the removed path, which is included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Removed {
    /// Files and symlinks.
    pub files: u64,
    /// Directories.
    pub directories: u64,
    /// Length of the files in bytes.
    pub bytes: u64,
}

impl Removed {
    /// Returns the counts in the answer to a deletion. Fails if that has failed, or the answer is of another kind.
    pub(crate) fn of(answer: Result<Response, WireError>) -> Result<Self, WireError> {
        unpack!(answer, Response::Removed { files, directories, bytes } => Self { files, directories, bytes })
    }
}

/// Where the removal of a tree puts the entries that are not versioned.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Disposal {
    Trash,
    Delete,
}

impl Client {
    /// Connects to the cluster that `config` describes and opens a session.
    ///
    /// # Errors
    /// [`ErrorCode::WrongKey`] if the key is not one of this cluster, or is its root key, and any error of reaching the
    /// masters ([`Error`]). An error that waiting cannot cure is returned at once, any other after [`Config::wait`].
    pub async fn connect(config: Config) -> Result<Self, Error> {
        let client = Self::connect_lazily(config).await?;
        client.open_session().await?;
        Ok(client)
    }

    /// Does what [`Self::connect`] does in addition to [`Self::connect_lazily`], so that it can run together with a read.
    ///
    /// # Errors
    /// As [`Self::connect`].
    #[doc(hidden)]
    pub async fn open_session(&self) -> Result<(), Error> {
        let session = self.state.masters.session().await;
        session.map(drop).context(|| "cannot connect to the cluster")
    }

    /// Returns a client that connects when it is first used. Unlike [`Self::connect`] it needs no leader, so it suits
    /// programs that watch a cluster.
    ///
    /// # Errors
    /// If the key in `config` is not one of a client or an operator.
    pub async fn connect_lazily(config: Config) -> Result<Self, Error> {
        let identity = config.identity()?;
        let dialer = Dialer {
            cluster: config.key.cluster,
            identity,
            boot: if config.is_recovery_tool {
                BOOT_OF_RECOVERY_TOOL
            } else {
                0
            },
            incarnation: Incarnation::random(),
            key: config.key.key.clone(),
            ticket: None,
            target: Target {
                role: Role::Master,
                id: None,
            },
            tls: config.tls.policy(),
        };
        Ok(Self::start(config, dialer))
    }

    /// Returns a client that identifies itself as `dialer` does, and starts its background tasks.
    pub(crate) fn start(config: Config, dialer: Dialer) -> Self {
        Self::run(ClientState::new(config, dialer))
    }

    /// Returns the client that has the state `state`, and starts its background tasks.
    pub(crate) fn run(state: ClientState) -> Self {
        let state = Arc::new(state);
        state.start_background_tasks();
        keep_readable(&state);
        Self { state }
    }

    /// Tells the leader about the bad network paths that this client has just found, so that later programs on this machine
    /// avoid them. A client does this in the background, so call it only before a short-lived program exits. It returns
    /// immediately if there is nothing to report.
    #[doc(hidden)]
    pub async fn report_network_faults(&self) {
        Box::pin(self.state.masters.flush_paths(&self.state.servers.paths)).await;
    }

    /// Connects to the cluster that the environment and the configuration files name ([`Config::discover`]), as the
    /// command line does. The client has the umask of the process.
    ///
    /// # Errors
    /// As [`Config::discover`] and [`Self::connect`].
    pub async fn from_env() -> Result<Self, Error> {
        Self::builder().connect().await
    }

    /// Returns a builder that begins with what the environment and the configuration files say.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), gabion_client::Error> {
    /// use std::time::Duration;
    ///
    /// use gabion_client::Client;
    ///
    /// let client = Client::builder()
    ///     .masters(["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"])
    ///     .key_file("/etc/gabion/client.key")
    ///     .wait(Duration::from_secs(10))
    ///     .connect()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Returns the cluster's present defaults for new files.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub async fn defaults(&self) -> Result<Defaults, Error> {
        let defaults = self.state.masters.defaults().await;
        defaults.context(|| "cannot read the cluster's defaults")
    }

    /// Returns the masters known to this client, each with its client address, sorted by id.
    #[must_use]
    pub fn masters(&self) -> Vec<(MasterId, String)> {
        self.state.masters.known()
    }

    /// Returns name and address of a chunkserver for messages, such as `c1 127.0.0.1:7101`, or its number if this
    /// client has not been told about it.
    #[must_use]
    #[doc(hidden)]
    pub fn server_label(&self, server: ServerId) -> String {
        self.state.servers.label(server)
    }

    /// Creates a directory at `path` and returns its entry.
    ///
    /// # Errors
    /// [`ErrorCode::Exists`] if `path` is taken, [`ErrorCode::NotFound`] if the directory above is missing,
    /// [`ErrorCode::NotDirectory`] if a file is in the way, [`ErrorCode::ReadOnly`] in a snapshot,
    /// [`ErrorCode::QuotaExceeded`], and any error of reaching the masters ([`Error`]).
    pub async fn create_dir(&self, path: &FsPath) -> Result<Entry, Error> {
        self.create_dir_with(path, DirOptions::default()).await
    }

    /// Creates a directory at `path` and those above it that are missing, and returns its entry. A directory that
    /// exists already is returned as it is.
    ///
    /// # Errors
    /// As [`Self::create_dir`], but [`ErrorCode::Exists`] only if something other than a directory is at `path`, and
    /// never [`ErrorCode::NotFound`].
    pub async fn create_dir_all(&self, path: &FsPath) -> Result<Entry, Error> {
        self.create_dir_with(path, DirOptions::default().parents(true)).await
    }

    /// Creates a directory as `options` say, and returns its entry.
    ///
    /// # Errors
    /// As [`Self::create_dir`], or with [`DirOptions::parents`] as [`Self::create_dir_all`].
    pub async fn create_dir_with(&self, path: &FsPath, options: DirOptions) -> Result<Entry, Error> {
        let names = self.at(Ino::ROOT);
        Ok(names.create_dir(path, options, ChangeOptions::default()).await?.entry)
    }

    /// Returns the entry of the file, directory or symlink at `path`. A symlink at the end of `path` is not followed;
    /// [`Client::resolve`] does that.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is nothing at `path`, and any error of reaching the masters ([`Error`]).
    pub async fn stat(&self, path: &FsPath) -> Result<Entry, Error> {
        let names = self.at(Ino::ROOT);
        Ok(names.stat(path, AttributeFilter::entry_only()).await?.entry)
    }

    /// Returns a page of the directory `path` in name order: at most `limit` entries, and never more than 1000, whose
    /// names follow `after`. Without `after` it is the first page. [`Page::more`] says whether others follow.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is nothing at `path`, [`ErrorCode::NotDirectory`] if it is a file,
    /// [`ErrorCode::WrongRole`] if entries would be missing because the key has lost a grant, and any
    /// error of reaching the masters ([`Error`]).
    pub async fn list(&self, path: &FsPath, after: Option<&str>, limit: u32) -> Result<Page, Error> {
        let (names, filter) = (
            self.at(Ino::ROOT),
            AttributeFilter::entry_only().and(Computed::Complete),
        );
        Ok(Page::from(names.list(path, after, limit, filter).await?))
    }

    /// Returns all entries of the directory `path` in name order. Each page of up to 1000 entries is consistent in
    /// itself; changes between two pages may or may not be included.
    ///
    /// # Errors
    /// As [`Self::list`].
    pub async fn list_all(&self, path: &FsPath) -> Result<Vec<Entry>, Error> {
        let mut all: Vec<Entry> = Vec::new();
        loop {
            let after = all.last().map(|entry| entry.name.clone());
            let mut page = self.list(path, after.as_deref(), LIST_PAGE_MAX as u32).await?;
            let more = page.more && !page.entries.is_empty();
            all.append(&mut page.entries);
            if !more {
                return Ok(all);
            }
        }
    }

    /// Moves the file, directory or symlink `from` to the path `to`, which must be free, and returns its entry.
    ///
    /// A tree of more than 1,000 entries takes several steps if it moves within, into or out of a [versioned](crate::versions)
    /// directory. If such a move is interrupted, the same call finishes it.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is nothing at `from` or the directory above `to` is missing,
    /// [`ErrorCode::Exists`] if `to` is taken, [`ErrorCode::InvalidArgument`] if `to` lies below `from` or one of them
    /// is the root, [`ErrorCode::InvalidPath`] if paths below `to` would become too long, [`ErrorCode::ReadOnly`] in a
    /// snapshot, [`ErrorCode::QuotaExceeded`], and any error of reaching the masters ([`Error`]).
    #[doc(alias = "rename")]
    pub async fn move_to(&self, from: &FsPath, to: &FsPath) -> Result<Entry, Error> {
        self.rename_at(from, to, false).await
    }

    /// Moves the file, directory or symlink `from` to the path `to` in one step, and returns its entry. A file or
    /// symlink that is at `to` is replaced, and so is an empty directory if `from` is a directory too. A large
    /// versioned tree takes several steps, as for [`Self::move_to`].
    ///
    /// # Errors
    /// [`ErrorCode::IsDirectory`] or [`ErrorCode::NotDirectory`] if only one of the two is a directory,
    /// [`ErrorCode::NotEmpty`] if the directory to replace holds entries or has snapshots; otherwise as
    /// [`Self::move_to`], except [`ErrorCode::Exists`].
    #[doc(alias = "rename")]
    pub async fn move_over(&self, from: &FsPath, to: &FsPath) -> Result<Entry, Error> {
        self.rename_at(from, to, true).await
    }

    async fn rename_at(&self, from: &FsPath, to: &FsPath, replace: bool) -> Result<Entry, Error> {
        let (names, options) = (self.at(Ino::ROOT), ChangeOptions::default());
        let entry = names.rename(from, (Ino::ROOT, to), replace, options).await?.entry;
        // The answer may name another one of the file's hard links.
        let name = to.name().map_or(entry.name, str::to_owned);
        Ok(Entry { name, ..entry })
    }

    /// Deletes the file, symlink or empty directory at `path` for good and returns what was deleted.
    /// [`Client::move_to_trash`] is the removal that can be undone.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] if this would bypass the trash and the key lacks `manage`,
    /// [`ErrorCode::NotFound`] if there is nothing at `path`, [`ErrorCode::NotEmpty`] if a directory holds entries, has
    /// snapshots or is being copied, [`ErrorCode::InvalidArgument`] for the root, [`ErrorCode::ReadOnly`] in a
    /// snapshot, and any error of reaching the masters ([`Error`]).
    pub async fn delete(&self, path: &FsPath) -> Result<Removed, Error> {
        self.delete_with(path, EditAction::Remove).await
    }

    /// Deletes what is at `path` for good, a directory with all it holds, and returns what was deleted.
    /// [`Client::move_all_to_trash`] is the removal that can be undone.
    ///
    /// A tree with [versioned](crate::versions) files is removed file by file, and their versions stay.
    ///
    /// # Errors
    /// [`ErrorCode::NotEmpty`] if the directory or one below it has snapshots or is being copied; otherwise as
    /// [`Self::delete`].
    pub async fn delete_all(&self, path: &FsPath) -> Result<Removed, Error> {
        match self.delete_with(path, EditAction::RemoveAll).await {
            Err(error) if error.code() == ErrorCode::Versioned => {
                self.remove_file_by_file(path, Disposal::Delete).await
            }
            removed => removed,
        }
    }

    async fn delete_with(&self, path: &FsPath, action: EditAction) -> Result<Removed, Error> {
        let answer = self.send_edit(path, action, ChangeOptions::default()).await;
        Removed::of(answer).context(|| format!("cannot remove {path}"))
    }

    /// Changes the permission bits (`mode`) and the modification time (`modified_ms`, milliseconds since 1970) of the
    /// file or directory that `path` leads to, and returns its entry. `None` leaves a value as it is.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is nothing at `path`, [`ErrorCode::InvalidArgument`] if `mode` has other bits
    /// than permissions, [`ErrorCode::ReadOnly`] in a snapshot, and any error of reaching the masters ([`Error`]).
    pub async fn set_attributes(
        &self,
        path: &FsPath,
        mode: Option<u32>,
        modified_ms: Option<i64>,
    ) -> Result<Entry, Error> {
        let changes = Vec::new();
        let update = AttributeUpdate {
            mode,
            modified_ms,
            changes,
        };
        self.update_entry(path, update).await
    }

    /// Begins to write a file and returns its writer. The file appears at `path` when [`FileWriter::finish`] succeeds,
    /// and not before.
    ///
    /// With [`CreateOptions::replace`], a symlink at `path` is followed, even if its target does not exist yet. Without
    /// it, a symlink at `path` is an error, like anything else that is there.
    ///
    /// # Errors
    /// [`ErrorCode::Exists`] if `path` is taken and may not be replaced, [`ErrorCode::IsDirectory`] if it is a
    /// directory, [`ErrorCode::NotFound`] if a directory above is missing and [`CreateOptions::parents`] is false,
    /// [`ErrorCode::InvalidArgument`] for a number of replicas or a chunk size that is out of range,
    /// [`ErrorCode::ReadOnly`] in a snapshot, [`ErrorCode::QuotaExceeded`], [`ErrorCode::TooFewServers`] or
    /// [`ErrorCode::NoSpace`] if not enough chunkservers can take the first chunk before [`Config::wait`] is over, and
    /// any error of reaching the masters ([`Error`]). If [`CreateOptions::length_hint`] promises a small file,
    /// [`FileWriter::finish`] returns these errors instead.
    pub async fn create(&self, path: &FsPath, options: CreateOptions) -> Result<FileWriter, Error> {
        FileWriter::create(&self.state, path, options).await
    }

    /// Creates an empty file at `path` in one step and returns its entry.
    ///
    /// # Errors
    /// As [`Self::create`], except [`ErrorCode::TooFewServers`]: no chunkserver is needed.
    pub async fn create_empty(&self, path: &FsPath, options: CreateOptions) -> Result<Entry, Error> {
        let options = options.with_umask(self.state.config.umask);
        let created = crate::data::write::create_empty(&self.state, path, options, ChangeOptions::default());
        Ok(created.await?.entry)
    }

    /// Uploads the first `length` bytes of the local `file` to `path` and returns the new file's entry. `progress` is
    /// called with the number of bytes stored so far. Bytes that have to be sent again are read again from `file`, so
    /// that memory use stays small.
    ///
    /// # Errors
    /// As [`Self::create`] and [`FileWriter::finish`], [`ErrorCode::LocalFile`] if `file` cannot be read, and
    /// [`ErrorCode::Conflict`] if it ends before `length`. The upload is then given up, and nothing appears.
    pub async fn upload_file(
        &self,
        path: &FsPath,
        options: CreateOptions,
        file: std::fs::File,
        length: u64,
        progress: impl Fn(u64) + Send + Sync + 'static,
    ) -> Result<Entry, Error> {
        let source = LocalSource {
            file,
            length,
            records_hash: false,
        };
        crate::data::write::upload_file(&self.state, path, options, source, Box::new(progress)).await
    }

    /// Uploads a local file as [`Client::upload_file`] does, and continues an earlier call for the same `path` with the
    /// same key that failed or was killed. Only the chunks that were in flight then are sent again. If `file` does not
    /// begin with the bytes that are stored already, all of it is sent.
    ///
    /// After a failure, the cluster keeps what is stored for a day ([`gabion_protocol::limits::RESUME_MS`]). A client
    /// that is still uploading to `path` in this way loses its upload to this call.
    ///
    /// # Errors
    /// As [`Self::upload_file`], but what was stored is kept for the next call.
    pub async fn resume_upload(
        &self,
        path: &FsPath,
        options: CreateOptions,
        file: std::fs::File,
        length: u64,
        progress: impl Fn(u64) + Send + Sync + 'static,
    ) -> Result<(Entry, ResumedUpload), Error> {
        let source = LocalSource {
            file,
            length,
            records_hash: false,
        };
        crate::data::write::resume_file(&self.state, path, options, source, Box::new(progress)).await
    }

    /// Does what [`Self::resume_upload`] does for `length` bytes that do not come from a local file. Returns a writer that continues
    /// after the stored bytes, together with their length and CRC. If the caller's bytes do not begin with [`FileWriter::stored`], it
    /// must abort the writer and call this again. Dropping the writer keeps what is stored.
    ///
    /// # Errors
    /// As [`Self::create`].
    #[doc(hidden)]
    pub async fn resume_writer(
        &self,
        path: &FsPath,
        options: CreateOptions,
        length: u64,
    ) -> Result<(FileWriter, gabion_protocol::checksum::RunningCrc), Error> {
        crate::data::write::resume_writer(&self.state, path, options, length).await
    }

    /// Opens the file that `path` leads to for reading.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is nothing at `path`, [`ErrorCode::IsDirectory`] if it is a directory, and any
    /// error of reaching the masters ([`Error`]).
    pub async fn open(&self, path: &FsPath) -> Result<FileReader, Error> {
        FileReader::open(&self.state, path).await
    }

    /// Returns the content of the file that `path` leads to. All of it is held in memory, so this is for small files;
    /// [`FileReader::stream`] is for others.
    ///
    /// # Errors
    /// As [`Self::open`] and [`FileReader::read_at`].
    pub async fn read(&self, path: &FsPath) -> Result<Bytes, Error> {
        let file = self.open(path).await?;
        let length = file.entry().length;
        file.read_at(0, length).await
    }

    /// Returns the entry of the file that `path` leads to, and its extents: which range lies in which chunk, on which
    /// chunkservers.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub async fn locate(&self, path: &FsPath) -> Result<(Entry, Vec<Extent>), Error> {
        FileReader::inspect(&self.state, path).await?.all_extents().await
    }
}
