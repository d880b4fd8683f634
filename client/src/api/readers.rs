//! Reads many files at once, and opens files that were looked up already.

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use gabion_protocol::messages::master::FileHandle;
use tokio_util::task::AbortOnDropHandle;

use crate::data::read::compact;
use crate::{Client, DiskCache, Error, FileReader, FsPath, Metadata};

impl Client {
    /// Returns the cache that reads go through, if [`Config::disk_cache`](crate::Config::disk_cache) is set.
    #[must_use]
    pub fn disk_cache(&self) -> Option<&DiskCache> {
        self.state.disk_cache.as_deref()
    }

    /// Reads whole files as [`Self::read`] does, `concurrency` of them at a time. The results have the order of `paths`.
    pub fn read_many(&self, paths: Vec<FsPath>, concurrency: usize) -> BoxStream<'static, Result<Bytes, Error>> {
        let client = self.clone();
        let read = move |path| {
            let client = client.clone();
            let task = tokio::spawn(async move { client.read(&path).await.map(compact) });
            AbortOnDropHandle::new(task).map(|ended| ended.map_err(Error::defect)?)
        };
        stream::iter(paths).map(read).buffered(concurrency.max(1)).boxed()
    }

    /// Opens a file for reading that was looked up already, without a request. Metadata from a snapshot has the inode of
    /// the live file, and opens that.
    #[must_use]
    pub fn reader(&self, of: &Metadata) -> FileReader {
        let (base, path) = (of.entry.ino, FsPath::root());
        FileReader::from_entry(
            &self.state,
            &FsPath::root(),
            of.entry.clone(),
            Some(FileHandle { base, path }),
        )
    }

    /// Opens the file of a [`FileReader::bookmark`] without a request. The new reader finds the same file as the original one,
    /// even if that file was renamed or replaced, or is in a snapshot.
    ///
    /// # Errors
    /// [`crate::ErrorCode::InvalidArgument`] if `bookmark` is malformed, and [`crate::ErrorCode::WrongCluster`] if it is from another
    /// cluster.
    pub fn open_bookmark(&self, bookmark: &str) -> Result<FileReader, Error> {
        FileReader::from_bookmark(&self.state, bookmark)
    }
}
