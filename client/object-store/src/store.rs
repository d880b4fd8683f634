//! The calls of the store.

use std::fmt;
use std::ops::Range;
use std::pin::pin;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use gabion_client::{
    At, AttributeFilter, ChangeOptions, Client, CreateOptions, DirOptions, ErrorCode, FileReader, FileWriter, FsPath,
    Ino, KeyQuery, Metadata, Precondition, objects,
};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    CopyMode, CopyOptions, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload, ListResult,
    MultipartUpload, ObjectMeta, ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult,
    RenameOptions, RenameTargetMode, Result, UpdateVersion,
};

use crate::upload::{self, Upload};
use crate::{convert, listing};

/// Objects that one call deletes at the same time: half of the commands that a session may have under way.
const DELETES_AT_ONCE: usize = 32;

/// A directory of a cluster as an object store. It is cheap to clone.
///
/// ```no_run
/// use gabion_client::{Client, FsPath};
/// use gabion_object_store::GabionStore;
/// use object_store::ObjectStoreExt as _;
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let store = GabionStore::open(Client::from_env().await?, &FsPath::parse("/lake")?).await?;
/// store.put(&"notes/greeting".into(), "hello".into()).await?;
/// # Ok(()) }
/// ```
///
/// * Every write, copy and rename is one step, also with a condition. Copies and renames move no bytes.
/// * Listings are in the byte order of the keys, and show every write that has returned.
/// * Deleting an object that does not exist succeeds, as in S3.
/// * Keys are paths of files: `a` cannot exist beside `a/b`, and a name has at most 255 bytes.
/// * This adapter cannot read old versions of objects. A store whose root is in a snapshot reads what was there then.
#[derive(Debug, Clone)]
pub struct GabionStore {
    pub(crate) client: Client,
    /// The client for commands that have no option to refuse symlinks.
    pub(crate) without_symlinks: Client,
    pub(crate) root: FsPath,
    uses_trash: bool,
    runtime: tokio::runtime::Handle,
}

impl GabionStore {
    /// Returns the store whose objects are the files below the directory that `root` leads to.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] or [`ErrorCode::NotDirectory`] if there is no such directory, and any error of reaching the masters.
    pub async fn open(client: Client, root: &FsPath) -> Result<Self, gabion_client::Error> {
        let (root, entry) = client.resolve(root).await?;
        if !entry.is_directory() {
            let message = format!("cannot store objects in {root}: it is not a directory");
            return Err(gabion_client::Error::new(ErrorCode::NotDirectory, message));
        }
        Ok(Self {
            without_symlinks: client.without_symlinks(),
            client,
            root,
            uses_trash: true,
            runtime: tokio::runtime::Handle::current(),
        })
    }

    /// Sets whether deleted and replaced objects go to the trash, which is the default, or are deleted permanently.
    #[must_use]
    pub fn with_trash(mut self, uses_trash: bool) -> Self {
        if uses_trash != self.uses_trash {
            let _inside = self.runtime.enter();
            (self.client, self.uses_trash) = (self.client.with_trash(uses_trash), uses_trash);
        }
        self
    }

    /// Returns the namespace without its symlinks, which could lead out of the store.
    pub(crate) fn names(&self) -> At {
        self.client.at(Ino::ROOT).no_symlinks()
    }

    /// Returns the path to which the object at `location` is written.
    pub(crate) fn target(&self, location: &Path) -> Result<FsPath> {
        objects::path_of(&self.root, location.as_ref()).map_err(convert::generic)
    }

    /// Returns the path at which the object at `location` is looked for. A key that no file can have is not found.
    fn source(&self, location: &Path) -> Result<FsPath> {
        objects::path_of(&self.root, location.as_ref()).map_err(|error| Error::NotFound {
            path: location.to_string(),
            source: error.into(),
        })
    }

    /// Returns the file at `location`; [`Error::NotFound`] if nothing or something else is there.
    async fn stat(&self, location: &Path, filter: AttributeFilter) -> Result<Metadata> {
        match self.names().stat(&self.source(location)?, filter).await {
            Ok(found) if found.entry.is_file() => Ok(found),
            Ok(_) => Err(Error::NotFound {
                path: location.to_string(),
                source: "it is not a file".into(),
            }),
            Err(error) => Err(convert::lookup_error(location, error)),
        }
    }

    async fn reader(&self, location: &Path, filter: AttributeFilter) -> Result<(FileReader, Metadata)> {
        let opened = self.names().open(&self.source(location)?, filter).await;
        opened.map_err(|error| convert::lookup_error(location, error))
    }

    async fn writer(&self, location: &Path, options: CreateOptions) -> Result<FileWriter> {
        let created = self.client.create(&self.target(location)?, options.parents(true)).await;
        created.map_err(|error| convert::error(location, error))
    }

    /// Returns the precondition that the object at `location` still has the ETag of `expected`.
    async fn unchanged(&self, location: &Path, expected: &UpdateVersion) -> Result<Precondition> {
        let expected = expected.e_tag.as_ref();
        let expected = expected.ok_or_else(|| convert::generic("a conditional update needs an ETag"))?;
        match self.stat(location, convert::etag_filter()).await {
            Ok(file) if convert::etag(&file) == *expected => Ok(Precondition::Version(file.version())),
            Ok(file) => Err(Error::Precondition {
                path: location.to_string(),
                source: format!("the ETag is {}, not {expected}", convert::etag(&file)).into(),
            }),
            Err(Error::NotFound { path, source }) => Err(Error::Precondition { path, source }),
            Err(error) => Err(error),
        }
    }

    async fn delete_one(&self, location: &Path) -> Result<()> {
        loop {
            // The masters would remove a symlink or an empty directory as well, and these are not objects.
            let file = match self.stat(location, AttributeFilter::None).await {
                Err(Error::NotFound { .. }) => return Ok(()),
                found => found?,
            };
            let path = self.source(location)?;
            let options = ChangeOptions {
                precondition: Some(Precondition::Inode(file.entry.ino)),
                ..ChangeOptions::default()
            };
            let removed = match self.uses_trash {
                true => self.names().move_to_trash(&path, options).await,
                false => self.names().delete(&path, options).await,
            };
            match removed.map_err(|error| convert::lookup_error(location, error)) {
                // Another client has replaced or deleted it meanwhile.
                Err(Error::Precondition { .. } | Error::NotFound { .. }) => {}
                Err(error) => return Err(error),
                Ok(()) => {
                    self.remove_empty_parents(&path).await;
                    return Ok(());
                }
            }
        }
    }

    /// Writes the bytes of `file`, which `reader` has open, to `target`.
    async fn copy_bytes(
        &self,
        reader: &FileReader,
        file: &Metadata,
        target: &FsPath,
        commit: ChangeOptions,
    ) -> Result<Metadata, gabion_client::Error> {
        let options = CreateOptions::default().replace(true).parents(true);
        let mode = self.client.mode_for_copy(file.entry.mode);
        let options = options.mode(mode).length_hint(file.entry.length);
        let mut writer = self.client.create(target, options).await?;
        let mut all = pin!(reader.stream_range(0, file.entry.length).into_bytes_stream());
        while let Some(bytes) = all.try_next().await? {
            writer.write(bytes).await?;
        }
        writer.finish_with(commit).await
    }

    /// Tidies up after a change that was made, and must not be reported as failed. No listing shows what stays.
    async fn remove_empty_parents(&self, removed: &FsPath) {
        let conditions = ChangeOptions::default();
        if let Err(error) = objects::remove_empty_parents(&self.client, &self.root, removed, &conditions).await {
            tracing::warn!(%removed, %error, "failed to remove empty parent directories");
        }
    }

    fn objects(&self, query: KeyQuery) -> BoxStream<'static, Result<ObjectMeta>> {
        let pages = listing::pages(self.client.clone(), self.root.clone(), query);
        pages
            .map_ok(|page| stream::iter(page.objects).map(Ok))
            .try_flatten()
            .boxed()
    }
}

/// Returns the outcome of copying or renaming an existing object to its own key.
fn onto_itself(location: &Path, may_replace: bool) -> Result<()> {
    may_replace.then_some(()).ok_or_else(|| Error::AlreadyExists {
        path: location.to_string(),
        source: "the source and the destination are the same object".into(),
    })
}

impl fmt::Display for GabionStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Gabion({})", self.root)
    }
}

#[async_trait]
impl ObjectStore for GabionStore {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let mut commit = convert::storing(&options.attributes, &options.tags)?;
        if let PutMode::Update(expected) = &options.mode {
            commit.precondition = Some(self.unchanged(location, expected).await?);
        }
        let create = CreateOptions::default()
            .replace(options.mode != PutMode::Create)
            .length_hint(payload.content_length() as u64);
        let failed = |error| convert::error(location, error);
        let writer = self.writer(location, create).await?;
        let writer = upload::write(writer, payload).await.map_err(failed)?;
        Ok(convert::put_result(&writer.finish_with(commit).await.map_err(failed)?))
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let commit = convert::storing(&options.attributes, &options.tags)?;
        let writer = self.writer(location, CreateOptions::default().replace(true)).await?;
        Ok(Box::new(Upload::new(location.clone(), writer, commit)))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        if options.version.is_some() {
            return Err(convert::not_supported(
                "this adapter cannot read object versions; use a snapshot, or the S3 gateway",
            ));
        }
        let (reader, file) = if options.head {
            (None, self.stat(location, AttributeFilter::All).await?)
        } else {
            let (reader, file) = self.reader(location, AttributeFilter::All).await?;
            (Some(reader), file)
        };
        let meta = convert::object_meta(location.clone(), &file);
        options.check_preconditions(&meta)?;
        let range = match &options.range {
            Some(range) => range.as_range(meta.size).map_err(convert::generic)?,
            None => 0..meta.size,
        };
        let bytes = reader.map(|reader| {
            reader
                .stream_range(range.start, range.end - range.start)
                .into_bytes_stream()
        });
        let location = location.clone();
        let bytes = stream::iter(bytes)
            .flatten()
            .map_err(move |error| convert::error(&location, error));
        Ok(GetResult {
            payload: GetResultPayload::Stream(bytes.boxed()),
            meta,
            range,
            attributes: convert::attributes(&file),
            extensions: Extensions::new(),
        })
    }

    /// Opens the object once, so that all ranges are of the same content.
    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let (reader, file) = self.reader(location, AttributeFilter::None).await?;
        let within = |range: &Range<u64>| GetRange::Bounded(range.clone()).as_range(file.entry.length);
        let ranges: Vec<_> = ranges
            .iter()
            .map(within)
            .collect::<Result<_, _>>()
            .map_err(convert::generic)?;
        let bytes = reader.read_ranges(&ranges).await;
        bytes.map_err(|error| convert::error(location, error))
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let deletes = locations.map(move |location| {
            let store = store.clone();
            async move {
                let location = location?;
                store.delete_one(&location).await?;
                Ok(location)
            }
        });
        deletes.buffered(DELETES_AT_ONCE).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects(listing::below(prefix))
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects(KeyQuery {
            after: Some(offset.to_string()),
            ..listing::below(prefix)
        })
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let query = KeyQuery {
            is_recursive: false,
            ..listing::below(prefix)
        };
        let mut pages = listing::pages(self.client.clone(), self.root.clone(), query).boxed();
        let mut all = listing::empty();
        while let Some(page) = pages.try_next().await? {
            all.objects.extend(page.objects);
            all.common_prefixes.extend(page.common_prefixes);
        }
        Ok(all)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let (reader, file) = self.reader(from, AttributeFilter::All).await?;
        if from == to {
            return onto_itself(to, options.mode == CopyMode::Overwrite);
        }
        let mut commit = convert::copying(file.clone());
        commit.precondition = (options.mode == CopyMode::Create).then_some(Precondition::Absent);
        let (source, target) = (self.source(from)?, self.target(to)?);
        let copied = match self.client.copy_version(&source, &file, &target, commit.clone()).await {
            // The source has just been replaced or removed. The reader still has the bytes that belong to the attributes.
            Err(error) if error.is_conflict() || error.is_not_found() => {
                Box::pin(self.copy_bytes(&reader, &file, &target, commit)).await
            }
            copied => copied,
        };
        copied.map(drop).map_err(|error| match convert::error(to, error) {
            Error::Precondition { path, source } => Error::AlreadyExists { path, source },
            other => other,
        })
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        let (source, target) = (self.source(from)?, self.target(to)?);
        let may_replace = options.target_mode == RenameTargetMode::Overwrite;
        let mut missing_directory = None;
        // The target's directory is made when it turns out to be missing, and again if the deletion of another object
        // takes it away while it is empty.
        loop {
            let file = self.stat(from, AttributeFilter::for_stat()).await?;
            if from == to {
                return onto_itself(to, may_replace);
            }
            if let Some(directory) = &missing_directory {
                let options = objects::implicit(&self.client, ChangeOptions::default()).await;
                let (parents, options) = (DirOptions::default().parents(true), options.map_err(convert::generic)?);
                self.names()
                    .create_dir(directory, parents, options)
                    .await
                    .map_err(convert::generic)?;
            }
            match objects::move_file(&self.client, &file, &source, &target, may_replace).await {
                Ok(()) => break,
                // Another client has replaced the source, perhaps with a directory that holds other objects.
                Err(error) if error.code() == ErrorCode::PreconditionFailed => {}
                Err(error) if error.is_not_found() => {
                    missing_directory = target.parent_and_name().map(|(above, _)| above)
                }
                Err(error) => return Err(convert::error(to, error)),
            }
        }
        self.remove_empty_parents(&source).await;
        Ok(())
    }
}

#[async_trait]
impl PaginatedListStore for GabionStore {
    async fn list_paginated(&self, prefix: Option<&str>, options: PaginatedListOptions) -> Result<PaginatedListResult> {
        listing::page(&self.client, &self.root, listing::paginated(prefix, options)?).await
    }
}
