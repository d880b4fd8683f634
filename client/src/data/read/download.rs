//! Downloads of whole files into local ones, which get their names only when all bytes are there and verified.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::Bytes;
use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use tokio::sync::mpsc;

use super::FileReader;
use super::options::DownloadOptions;
use super::place::{self, Unplaced, cannot_write};
use super::stream::{FilePart, FileStream, StreamError};
use super::writer::{WriteOut, confirm, write_pieces};
use crate::Error;
use crate::local::blocking::on_disk_thread;
use crate::local::pinned_path::PinnedPath;

/// Pieces between the network and the disk. The reads in flight are a buffer too, and more pieces would only push each other out
/// of the processor's cache.
const QUEUE_PIECES: usize = 1;
/// How often one download may go back to a chunk that turned out damaged: once for each replica, and enough for several
/// chunks.
const BACK_MAX: usize = 32;

impl FileReader {
    /// Writes the rest of the file into the local `file`, which already holds its `beginning`. `progress` is called with the number of
    /// bytes read so far. After success, the CRC of the whole is the one that the masters have recorded.
    ///
    /// # Errors
    /// As [`FileStream::next`], and `ErrorCode::LocalFile` or `ErrorCode::NoSpace` if `file` cannot be written. What
    /// `file` holds after an error is undefined.
    pub(crate) async fn download_after(
        &self,
        beginning: RunningCrc,
        file: File,
        write_out: WriteOut,
        progress: impl Fn(u64) + Send + Sync,
    ) -> Result<(), Error> {
        let (pieces, queue) = mpsc::channel(QUEUE_PIECES);
        let writer = tokio::task::spawn_blocking(move || write_pieces(&file, queue, write_out));
        let stream = FileStream::after(self.clone(), beginning);
        let read = self.send_pieces(stream, pieces, &progress).await;
        let written = writer
            .await
            .unwrap_or_else(|_| Err(std::io::ErrorKind::Interrupted.into()));
        // A full disk also ends the reading; it is the cause, so it is reported.
        written.map_err(|error| Error::local(format!("cannot download {}", self.path()), &error))?;
        read
    }

    async fn send_pieces(
        &self,
        mut stream: FileStream,
        pieces: mpsc::Sender<FilePart>,
        progress: &(impl Fn(u64) + Send + Sync),
    ) -> Result<(), Error> {
        let mut times_back = 0;
        loop {
            match stream.next_piece().await {
                Ok(None) => return Ok(()),
                Ok(Some(part)) => {
                    let end = part.offset + part.bytes.len() as u64;
                    if pieces.send(part).await.is_err() {
                        return Err(Error::interrupted(format!("cannot download {}", self.path())));
                    }
                    progress(end);
                }
                Err(StreamError::WrongChunk { offset, .. }) if times_back < BACK_MAX => {
                    times_back += 1;
                    stream.back_to(offset);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Downloads the file to the local path `target`, where nothing appears before the whole file is there and
    /// verified. After a failure nothing is left. A file at `target` passes its permissions on, and a symlink is
    /// replaced, not followed. `progress` is called
    /// with the number of bytes read so far.
    ///
    /// # Errors
    /// As [`FileStream::next`], `ErrorCode::Exists` if `target` is taken and may not be replaced or is a device, pipe
    /// or socket, `ErrorCode::IsDirectory` if it is a directory, and `ErrorCode::LocalFile` or `ErrorCode::NoSpace` if
    /// it cannot be written.
    pub async fn download_file(
        &self,
        target: &Path,
        options: DownloadOptions,
        progress: impl Fn(u64) + Send + Sync,
    ) -> Result<(), Error> {
        self.download_pinned(&PinnedPath::named(target), options, progress)
            .await
    }

    /// Does what [`Self::download_file`] does.
    pub(crate) async fn download_pinned(
        &self,
        target: &PinnedPath,
        options: DownloadOptions,
        progress: impl Fn(u64) + Send + Sync,
    ) -> Result<(), Error> {
        if self.entry().length <= SMALL_CHUNK_BYTES
            && let Ok(bytes) = self.read_at(0, self.entry().length).await
        {
            return self.place_small(bytes, target, options, progress).await;
        }
        // Larger files, and small ones that could not be read at once, piece by piece.
        let (to, mode) = (target.clone(), self.entry().mode);
        let (unplaced, file, write_out) = on_disk_thread(move || {
            place::check_target(&to, options)?;
            let unplaced = Unplaced::beside(&to, place::first_mode(&to, mode, options))
                .map_err(|error| cannot_write(&to, &error))?;
            let file = unplaced.file.try_clone().map_err(|error| cannot_write(&to, &error))?;
            Ok((unplaced, file, WriteOut::for_target(&to, options)))
        })
        .await?;
        self.download_after(RunningCrc::default(), file, write_out, progress)
            .await?;
        let to = target.clone();
        on_disk_thread(move || {
            let placed = unplaced.take_name(&to, options);
            placed.map_err(|error| cannot_write(&to, &error))
        })
        .await
    }

    /// Writes a small file that was read and verified as a whole, in one go: a program that fetches thousands waits for
    /// a disk thread only once for each.
    async fn place_small(
        &self,
        bytes: Bytes,
        target: &PinnedPath,
        options: DownloadOptions,
        progress: impl Fn(u64) + Send + Sync,
    ) -> Result<(), Error> {
        let (length, mode) = (bytes.len() as u64, self.entry().mode);
        let to = target.clone();
        on_disk_thread(move || {
            place::check_target(&to, options)?;
            let write = || {
                let unplaced = Unplaced::beside(&to, place::first_mode(&to, mode, options))?;
                unplaced.file.write_all_at(&bytes, 0)?;
                confirm(&unplaced.file)?;
                unplaced.take_name(&to, options)
            };
            write().map_err(|error| cannot_write(&to, &error))
        })
        .await?;
        progress(length);
        Ok(())
    }
}
