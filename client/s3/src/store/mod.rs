//! Where buckets and objects are in the cluster, and how they are reached without following a symlink.

pub(crate) mod cached;
pub(crate) mod destination;
pub(crate) mod empty_directories;
pub(crate) mod known_directories;
pub(crate) mod object_changes;
pub(crate) mod removal;
pub(crate) mod rotation;
pub(crate) mod uploads;
pub(crate) mod versions;

use std::convert::Infallible;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt as _, stream};
use gabion_client::objects::{self, DIRECTORY_MARKER, ETAG};
use gabion_client::versions::{VERSIONS_DIRECTORY, VersionId};
use gabion_client::{
    At, AttributeChange, AttributeFilter, AttributeUpdate, ChangeOptions, Client, Clocks, DirOptions, Error, ErrorCode,
    FileReader, FsPath, Ino, Metadata, Precondition, Requirement,
};
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::Computed;
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;
use s3s::{S3Error, S3Result, s3_error};
use tokio::sync::OnceCell;

use crate::access::acl::Place;
use crate::access::records::Stamps;
use crate::errors::{self, from_cluster};
use crate::objects::imported::NamedId;
use crate::objects::versions::is_archive_path;
use crate::settings::Settings;
use crate::store::cached::Cached;
use crate::store::known_directories::KnownDirectories;
use crate::store::rotation::Rotation;

/// Begins the name of a file in the directory of uploads that is about to become an object. No bucket's name begins so.
pub(crate) const STAGED_PREFIX: &str = ".staged-";

/// The directory beside the buckets in which imports note what they have copied **[format]**.
pub(crate) const IMPORTS_DIRECTORY: &str = ".imports";

/// The mode of a directory that only its owner can enter through a mount.
pub(crate) const PRIVATE_MODE: u32 = 0o700;

/// How often a request reads and then tries a conditional change, while other clients keep changing what it has read.
pub(crate) const ATTEMPTS_MAX: usize = 100;

/// The directory that a gateway serves.
pub(crate) struct Store {
    clients: Vec<Client>,
    without_symlinks: Client,
    rotation: Mutex<Rotation>,
    reachable: Cached<()>,
    encrypted: Cached<bool>,
    known_directories: Arc<KnownDirectories>,
    is_staging_private: Arc<OnceCell<()>>,
    pub(crate) stamps: Arc<Stamps>,
    /// Its path, without symlinks.
    pub(crate) root: FsPath,
}

/// A bucket, which need not exist.
#[derive(Debug, Clone)]
pub(crate) struct Bucket {
    pub(crate) client: Client,
    /// The client for commands that have no option to refuse symlinks.
    pub(crate) without_symlinks: Client,
    pub(crate) name: String,
    pub(crate) path: FsPath,
    /// The directory of its multipart uploads.
    pub(crate) uploads: FsPath,
    pub(crate) known_directories: Arc<KnownDirectories>,
    /// Set once this gateway has closed the directory of uploads, in which the objects of private buckets are staged.
    pub(crate) is_staging_private: Arc<OnceCell<()>>,
    pub(crate) stamps: Arc<Stamps>,
    /// For a request that changes something, the settings that have allowed it. The bucket then counts as missing unless it is the
    /// directory from which they were read.
    pub(crate) allowed_by: Option<Arc<Settings>>,
    /// Whether its settings say that versioning is enabled or suspended.
    pub(crate) is_versioned: bool,
    /// Whether its objects are read with their age, which costs the masters a row for each directory above them.
    pub(crate) needs_ages: bool,
}

/// The place of an object, which need not exist.
#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) bucket: Bucket,
    pub(crate) key: String,
    /// The version that is meant; the current one if `None`.
    pub(crate) version: Option<VersionId>,
    pub(crate) path: FsPath,
}

impl Store {
    /// Creates `root` if it is missing. Fails if it is no directory.
    pub(crate) async fn open(clients: Vec<Client>, root: &FsPath) -> Result<Self, Error> {
        clients[0].create_dir_all(root).await?;
        Self::without_creating(clients, root).await
    }

    /// As [`Self::open`], but changes nothing.
    pub(crate) async fn without_creating(clients: Vec<Client>, root: &FsPath) -> Result<Self, Error> {
        let client = &clients[0];
        let root = optional(client.resolve(root).await)?.map_or_else(|| root.clone(), |(path, _)| path);
        Ok(Self {
            without_symlinks: client.without_symlinks(),
            clients,
            rotation: Mutex::default(),
            reachable: Cached::default(),
            encrypted: Cached::default(),
            known_directories: Arc::new(KnownDirectories::new()),
            is_staging_private: Arc::default(),
            stamps: Arc::new(Stamps::new(&root)),
            root,
        })
    }

    /// Returns the client for a new request.
    pub(crate) fn client(&self) -> &Client {
        &self.clients[self.rotation.lock().choose(self.clients.len(), monotonic())]
    }

    /// Returns the present. Only the first client is sure to have heard from the leader.
    pub(crate) fn clocks(&self) -> Clocks {
        self.clients[0].clocks()
    }

    /// Keeps [`Self::clocks`] and the leader informed of each other's time.
    pub(crate) async fn compare_clocks_periodically(self: Arc<Self>) -> Infallible {
        self.clients[0].clone().report_clock_periodically().await
    }

    /// Returns whether the masters have recently answered a query about the directory.
    pub(crate) async fn is_reachable(&self) -> bool {
        let read = || async { self.client().stat(&self.root).await.map(drop) };
        self.reachable.get(|()| true, read).await.is_ok()
    }

    /// Returns whether the masters have recently confirmed that the cluster's disks are encrypted.
    pub(crate) async fn is_encrypted(&self) -> S3Result<bool> {
        let read = || self.client().is_encrypted_at_rest();
        Ok(*self.encrypted.get(|_| true, read).await.map_err(from_cluster)?)
    }

    /// Returns the directory of all multipart uploads. No bucket can have its name.
    pub(crate) fn uploads(&self) -> S3Result<FsPath> {
        child(&self.root, objects::UPLOADS)
    }

    /// Returns the bucket `name`, which must be a valid name.
    pub(crate) fn bucket(&self, name: &str) -> S3Result<Bucket> {
        Ok(Bucket {
            client: self.client().clone(),
            without_symlinks: self.without_symlinks.clone(),
            name: name.to_owned(),
            path: child(&self.root, name)?,
            uploads: child(&self.uploads()?, name)?,
            known_directories: Arc::clone(&self.known_directories),
            is_staging_private: Arc::clone(&self.is_staging_private),
            stamps: Arc::clone(&self.stamps),
            allowed_by: None,
            is_versioned: false,
            needs_ages: false,
        })
    }
}

impl Bucket {
    /// Returns the place of `key`. Fails with `InvalidArgument` if no file can have that key.
    pub(crate) fn object(self, key: &str) -> S3Result<Object> {
        if is_archive_path(key) || self.is_versioned && key.split('/').next() == Some(VERSIONS_DIRECTORY) {
            return Err(errors::reserved_key());
        }
        Ok(Object {
            version: None,
            path: objects::path_of(&self.path, key).map_err(from_cluster)?,
            key: key.to_owned(),
            bucket: self,
        })
    }

    /// As [`Self::object`], for a request that needs the object to exist. A key that no file can have is simply absent, so
    /// this fails with `NoSuchKey` or `NoSuchBucket` for it.
    pub(crate) async fn readable(self, key: &str, version: Option<NamedId>) -> S3Result<Object> {
        match self.clone().object(key) {
            Ok(object) => object.with_version(version).await,
            Err(_) => Err(self.lacks(key).await),
        }
    }

    /// Returns whether the `directory` at the bucket's path counts as this bucket.
    pub(crate) fn is(&self, directory: Ino) -> bool {
        self.allowed_by
            .as_ref()
            .is_none_or(|settings| settings.directory == Some(directory))
    }

    /// As [`change`], for a path in this bucket. The change fails with `NotFound` if another directory has
    /// taken the bucket's name.
    pub(crate) fn change(&self, precondition: Option<Precondition>, changes: Vec<AttributeChange>) -> ChangeOptions {
        let mut options = change(precondition, changes);
        if let Some(directory) = self.allowed_by.as_ref().and_then(|settings| settings.directory) {
            let depth = self.path.names().count() as u32;
            options.requirements.push(Requirement::Ancestor { depth, directory });
        }
        options
    }

    /// Removes the directories above `removed` that have become empty, unless another directory has taken the bucket's name.
    pub(crate) async fn remove_empty_parents(&self, removed: &FsPath) -> Result<(), Error> {
        objects::remove_empty_parents(&self.client, &self.path, removed, &self.change(None, Vec::new())).await
    }

    /// Returns the calls on names that follow no symlink.
    pub(crate) fn names(&self) -> At {
        self.client.at(Ino::ROOT).no_symlinks()
    }

    /// Returns the filter for everything that describes an object.
    fn all_attributes(&self) -> AttributeFilter {
        match self.is_versioned {
            _ if self.needs_ages && self.client.is_upgraded() => {
                AttributeFilter::computed::<&str>(&[Computed::Ordinary, Computed::Versions, Computed::Age], [])
            }
            true => AttributeFilter::all_with_versions(),
            false => AttributeFilter::All,
        }
    }

    /// Returns what is at `path` with all its attributes, or `None`.
    pub(crate) async fn lookup(&self, path: &FsPath) -> S3Result<Option<Metadata>> {
        optional(self.names().stat(path, self.all_attributes()).await).map_err(from_cluster)
    }

    /// As [`Self::lookup`], and adds the revision, the link count and the record of the ACL. The revision is read first, so a change
    /// that requires it fails if anything in the result is outdated.
    pub(crate) async fn inspect(&self, path: &FsPath) -> S3Result<Option<Metadata>> {
        let filter = Place::filter();
        for _ in 0..ATTEMPTS_MAX {
            let Some(status) = optional(self.names().stat(path, filter.clone()).await).map_err(from_cluster)? else {
                return Ok(None);
            };
            let Some(mut found) = self.lookup(path).await? else {
                return Ok(None);
            };
            if found.entry.ino == status.entry.ino {
                let hidden = status.attributes.extended.into_iter();
                found
                    .attributes
                    .extended
                    .extend(hidden.filter(|(name, _)| name.contains('\0')));
                (found.revision, found.posix, found.path_revisions) =
                    (status.revision, status.posix, status.path_revisions);
                return Ok(Some(found));
            }
        }
        Err(errors::contended())
    }

    /// Deletes `path` and its contents permanently, if it exists. Fails if the masters cannot be reached, or refuse it.
    pub(crate) async fn delete_tree(&self, path: &FsPath) -> S3Result {
        optional(self.without_symlinks.discard_all(path).await).map_err(from_cluster)?;
        Ok(())
    }

    /// Returns the inode of the directory at `path`, or `None`. It asks for no attributes, because those of a bucket hold
    /// its settings, which can be large.
    pub(crate) async fn directory(&self, path: &FsPath) -> S3Result<Option<Ino>> {
        let found = optional(self.names().stat(path, AttributeFilter::None).await).map_err(from_cluster)?;
        Ok(found
            .filter(|found| found.entry.is_directory())
            .map(|found| found.entry.ino))
    }

    /// Returns the inode of the bucket's directory. Fails with `NoSuchBucket` if there is none.
    pub(crate) async fn require(&self) -> S3Result<Ino> {
        let found = self.directory(&self.path).await?;
        found
            .filter(|directory| self.is(*directory))
            .ok_or_else(|| self.missing())
    }

    /// Returns the error that says that the bucket does not exist.
    pub(crate) fn missing(&self) -> S3Error {
        s3_error!(NoSuchBucket, "The bucket {} does not exist.", self.name)
    }

    /// Returns the error for a `key` that was not found: `NoSuchKey`, or `NoSuchBucket` if that is the reason.
    pub(crate) async fn lacks(&self, key: &str) -> S3Error {
        let no_key = || s3_error!(NoSuchKey, "The key {key:?} does not exist in the bucket {}.", self.name);
        self.require().await.err().unwrap_or_else(no_key)
    }

    /// Creates the implicit directory `path` below the bucket with its parents, unless it exists, and applies `change` to it. Fails
    /// with `NoSuchBucket` rather than create the bucket.
    pub(crate) async fn create_directory(&self, path: &FsPath, change: ChangeOptions) -> S3Result<Metadata> {
        let change = objects::implicit(&self.client, change).await.map_err(from_cluster)?;
        let top = self.require().await?;
        let relative = FsPath::parse(&path.as_str()[self.path.as_str().len()..]).map_err(S3Error::internal_error)?;
        let names = self.client.at(top).no_symlinks();
        match names
            .create_dir(&relative, DirOptions::default().parents(true), change)
            .await
        {
            Err(error) if error.is_not_found() => Err(self.missing()),
            created => created.map_err(|error| errors::from_creation(error, path)),
        }
    }

    /// Returns how many more bytes the quotas allow in `directory`, or in the bucket if `directory` is missing.
    pub(crate) async fn free_bytes(&self, directory: &FsPath) -> S3Result<u64> {
        for path in [directory, &self.path] {
            if let Some(report) = optional(self.client.quota(path).await).map_err(from_cluster)? {
                let quotas = report.above.iter().chain([&report.own]);
                let free = quotas.filter_map(|quota| Some(quota.limits.bytes?.saturating_sub(quota.bytes)));
                return Ok(free.min().unwrap_or(u64::MAX));
            }
        }
        Err(self.missing())
    }

    /// Returns an unused path outside the bucket, for a file that is about to become an object.
    pub(crate) async fn new_staging_path(&self) -> Result<FsPath, Error> {
        let (all_uploads, _) = self.uploads.parent_and_name().expect("it is named after the bucket");
        // Whatever prevents this will also prevent the staging, whose error says more.
        let closed = self
            .is_staging_private
            .get_or_try_init(|| self.make_private(&all_uploads));
        if let Err(error) = Box::pin(closed).await {
            tracing::debug!(%error, "cannot make the directory of uploads private");
        }
        Ok(all_uploads.join(&format!("{STAGED_PREFIX}{}", objects::new_upload_id()))?)
    }

    /// Creates `directory` if it is missing, and closes it to the users of mounts.
    async fn make_private(&self, directory: &FsPath) -> Result<(), Error> {
        let (options, mut change) = (DirOptions::default().parents(true), change(None, Vec::new()));
        change.attributes.mode = Some(PRIVATE_MODE);
        self.names().create_dir(directory, options, change).await.map(drop)
    }
}

impl Object {
    /// Whether the key ends in a slash, and so stands for a directory with a marker.
    pub(crate) fn is_directory(&self) -> bool {
        self.key.ends_with('/')
    }

    /// Applies `change`, which removes or replaces the marker of this directory, and leaves the former object in the trash.
    pub(crate) async fn change_marker(&self, change: ChangeOptions) -> Result<Metadata, Error> {
        let change = objects::undoable(&self.bucket.client, change).await?;
        self.bucket.names().update(&self.path, change).await
    }

    /// Returns the object with all its attributes, or `None` if nothing or something else is at its path.
    pub(crate) async fn find(&self) -> S3Result<Option<Metadata>> {
        if let Some(id) = self.version {
            return Box::pin(self.find_content(id)).await;
        }
        self.only_object(self.bucket.lookup(&self.path).await?).await
    }

    /// As [`Self::find`], with the additions of [`Bucket::inspect`].
    pub(crate) async fn inspect(&self) -> S3Result<Option<Metadata>> {
        if let Some(id) = self.version {
            return Box::pin(self.inspect_version(id)).await;
        }
        self.only_object(self.bucket.inspect(&self.path).await?).await
    }

    async fn only_object(&self, found: Option<Metadata>) -> S3Result<Option<Metadata>> {
        let Some(found) = found else {
            return Ok(None);
        };
        let is_object = match self.is_directory() {
            true => found.entry.is_directory() && found.attribute(DIRECTORY_MARKER).is_some(),
            false => found.entry.is_file() && !self.is_special(&found).await?,
        };
        Ok(is_object.then_some(found))
    }

    /// Returns whether `file` is a FIFO, socket or device, which listings omit too. Only an empty file that was not written through
    /// S3 needs a query for that.
    async fn is_special(&self, file: &Metadata) -> S3Result<bool> {
        if file.entry.length > 0 || file.attribute(ETAG).is_some() {
            return Ok(false);
        }
        let found = self.bucket.names().stat(&self.path, AttributeFilter::for_stat()).await;
        let posix = optional(found).map_err(from_cluster)?.and_then(|found| found.posix);
        Ok(posix.is_some_and(|posix| posix.special.is_some()))
    }

    /// Returns the object with all its attributes. Fails as [`Self::missing`] says.
    pub(crate) async fn require(&self) -> S3Result<Metadata> {
        match self.find().await? {
            Some(found) => Ok(found),
            None => Err(Box::pin(self.missing()).await),
        }
    }

    /// As [`Self::require`], with the additions of [`Bucket::inspect`].
    pub(crate) async fn require_inspected(&self) -> S3Result<Metadata> {
        match self.inspect().await? {
            Some(found) => Ok(found),
            None => Err(Box::pin(self.missing()).await),
        }
    }

    /// As [`Self::require`], and returns a reader of the same version too, unless the object is a directory.
    pub(crate) async fn open(&self) -> S3Result<(Option<FileReader>, Metadata)> {
        if self.is_directory() {
            return Ok((None, self.require().await?));
        }
        if let Some(id) = self.version {
            return Box::pin(self.open_version(id)).await;
        }
        match optional(self.bucket.names().open(&self.path, self.bucket.all_attributes()).await) {
            Ok(Some((reader, found))) if !self.is_special(&found).await? => Ok((Some(reader), found)),
            Err(error) if error.code() != ErrorCode::IsDirectory => Err(from_cluster(error)),
            _ => Err(Box::pin(self.missing()).await),
        }
    }
}

/// Returns the filter for the attributes `names`, the revision and the age.
pub(crate) fn with_age<'a>(names: impl IntoIterator<Item = &'a str>) -> AttributeFilter {
    AttributeFilter::computed(&[Computed::Revision, Computed::Age], names)
}

/// Returns the path of `name` in `directory`. Fails with `InvalidArgument` if that is too long.
pub(crate) fn child(directory: &FsPath, name: &str) -> S3Result<FsPath> {
    directory.join(name).map_err(|error| from_cluster(error.into()))
}

/// Returns the options of a change that follows no symlink.
pub(crate) fn change(precondition: Option<Precondition>, changes: Vec<AttributeChange>) -> ChangeOptions {
    ChangeOptions {
        precondition,
        attributes: AttributeUpdate {
            changes,
            ..Default::default()
        },
        no_symlinks: true,
        ..Default::default()
    }
}

/// Returns the options of a change that creates a file from the bytes of `source`.
pub(crate) fn copy_change(source: &Metadata, changes: Vec<AttributeChange>) -> ChangeOptions {
    let mut change = change(None, changes);
    change.attributes.mode = Some(crate::objects::attributes::mode_of_copy(source));
    change
}

/// Returns `None` in place of the errors that say that a path leads to nothing.
pub(crate) fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if matches!(error.code(), ErrorCode::NotFound | ErrorCode::NotDirectory) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the entries of `directory` in the order of their names; none if it is missing.
pub(crate) fn entries<'a>(
    client: &Client,
    directory: &'a FsPath,
    filter: AttributeFilter,
) -> impl Stream<Item = Result<Metadata, Error>> + use<'a> {
    entries_after(client, directory, None, filter)
}

/// As [`entries`], but only those whose names follow `after`.
pub(crate) fn entries_after<'a>(
    client: &Client,
    directory: &'a FsPath,
    after: Option<String>,
    filter: AttributeFilter,
) -> impl Stream<Item = Result<Metadata, Error>> + use<'a> {
    let names = client.at(Ino::ROOT).no_symlinks();
    let pages = stream::try_unfold(Some((names, after, filter)), move |next| async move {
        let Some((names, after, filter)) = next else {
            return Ok(None);
        };
        let page = optional(
            names
                .list(directory, after.as_deref(), LIST_PAGE_MAX as u32, filter.clone())
                .await,
        )?;
        Ok::<_, Error>(page.map(|page| {
            let next = page.continuation().map(|after| (names, Some(after), filter));
            (stream::iter(page.entries.into_iter().map(Ok)), next)
        }))
    });
    pages.try_flatten()
}

/// Returns `BYTES` random bytes in hexadecimal. Fails if the system has none.
pub(crate) fn random_hex<const BYTES: usize>() -> Result<String, Error> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes)
        .map_err(|error| Error::new(ErrorCode::Internal, format!("cannot generate random numbers: {error}")))?;
    Ok(gabion_protocol::keys::hex(&bytes))
}

/// Returns `None` in place of the errors that say that another client has changed, replaced or removed what a change relied on.
pub(crate) fn unless_outdated<T>(changed: Result<T, Error>) -> Result<Option<T>, Error> {
    match optional(changed) {
        Err(error) if matches!(error.code(), ErrorCode::PreconditionFailed | ErrorCode::Conflict) => Ok(None),
        changed => changed,
    }
}
