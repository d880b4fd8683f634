//! Reads many files at once, and opens files that were looked up already.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use gabion_protocol::messages::master::FileHandle;
use tokio_util::task::AbortOnDropHandle;

use crate::data::read::compact;
use crate::{CachedFile, Client, DiskCache, Error, FileReader, FsPath, Metadata};

/// A file that was opened longer than this before its turn is opened again, well before its tokens expire.
const OPENED_AHEAD_MAX: Duration = Duration::from_secs(5);

impl Client {
    /// Returns the cache that reads go through, if [`Config::disk_cache`](crate::Config::disk_cache) is set.
    #[must_use]
    pub fn disk_cache(&self) -> Option<&DiskCache> {
        self.state.disk_cache.as_deref()
    }

    /// Reads whole files as [`Self::read`] does, `concurrency` of them at a time. The results have the order of `paths`.
    /// One query opens up to 256 files, so a file may be read as it was a few seconds before its turn.
    pub fn read_many(&self, paths: Vec<FsPath>, concurrency: usize) -> BoxStream<'static, Result<Bytes, Error>> {
        let (state, client) = (Arc::clone(&self.state), self.clone());
        let batches = stream::unfold(
            (state, Arc::<[FsPath]>::from(paths), 0),
            |(state, paths, done)| async move {
                paths.get(done)?;
                let (opener, all, asked) = (Arc::clone(&state), Arc::clone(&paths), Instant::now());
                // In a task, the query continues while the caller does not poll. It may hold a lock that the caller's other calls need.
                let opening = tokio::spawn(async move { FileReader::open_some(&opener, &all[done..]).await });
                let readers = AbortOnDropHandle::new(opening).await.unwrap_or_else(|_| vec![None]);
                let batch = Vec::from_iter(paths[done..].iter().cloned().zip(readers).map(|file| (file, asked)));
                let done = done + batch.len();
                Some((stream::iter(batch), (state, paths, done)))
            },
        );
        let read = move |((path, reader), asked): ((FsPath, Option<FileReader>), Instant)| {
            let client = client.clone();
            let reading = async move {
                if let Some(file) = reader.filter(|_| asked.elapsed() < OPENED_AHEAD_MAX) {
                    match file.read_at(0, file.entry().length).await {
                        Err(error) if error.is_conflict() => {}
                        read => return read,
                    }
                }
                client.read(&path).await
            };
            let task = tokio::spawn(reading.map(|read| read.map(compact)));
            AbortOnDropHandle::new(task).map(|ended| ended.map_err(Error::defect)?)
        };
        batches.flatten().map(read).buffered(concurrency.max(1)).boxed()
    }

    /// Returns `range` of a small file from the disk cache, without a request, or `None` if it is not there. The caller must know that
    /// the file is unchanged, and that its key may still read it.
    #[doc(hidden)]
    pub async fn read_cached(&self, file: CachedFile, range: Range<u64>) -> Option<Bytes> {
        file.read(&self.state, range).await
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
            FileHandle { base, path },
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
