//! Writes a new file in any order. Bytes at the end stream to the cluster. Changes to earlier bytes are buffered, and then
//! patched into the upload.
//!
//! Invariants: the buffered patches lie within the bytes that the writer has taken. All of those bytes are recorded at the masters
//! before a patch is.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::hint::{Origin, Position};
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::master::{Op, RangeChanges, SealedChunk};

use super::file_writer::{FileWriter, cannot_write};
use super::range_steps::{Step, steps};
use super::seals::Seals;
use super::target::seal_part;
use super::upload::Upload;
use super::write_buffer::{BUFFER_BYTES, WRITE_OVERHEAD_BYTES, WriteBuffer};
use crate::base::error::Context as _;
use crate::{ChangeOptions, Error, ErrorCode, FileReader, FsPath, Metadata};

/// A new file that can be overwritten, truncated and read until it is finished. Dropping it discards the file.
///
/// Each call takes the draft and returns it only on success, so a file that lacks data cannot be finished.
#[derive(Debug)]
pub struct Draft {
    writer: FileWriter,
    upload: Arc<Upload>,
    patches: WriteBuffer,
    patch_bytes: usize,
    /// The length up to which the masters are known to have the content.
    recorded: u64,
    /// A reader of that content, until it changes.
    reader: Option<FileReader>,
}

impl Draft {
    /// Takes over a `writer` that has written nothing yet, and opens its upload.
    pub(crate) async fn new(mut writer: FileWriter, path: &FsPath) -> Result<Box<Self>, Error> {
        Ok(Box::new(Self {
            upload: writer.upload().await.map_err(|error| cannot_write(path, error))?,
            writer,
            patches: WriteBuffer::default(),
            patch_bytes: 0,
            recorded: 0,
            reader: None,
        }))
    }

    /// Returns the path at which the file will appear.
    pub fn path(&self) -> &FsPath {
        self.writer.path()
    }

    /// Reserves quota for a file of `length` bytes. Also returns the length up to which no further call is needed.
    pub async fn reserve(self: Box<Self>, length: u64) -> Result<(Box<Self>, u64), Error> {
        match self.upload.reserve(length).await {
            Ok(reserved) => Ok((self, reserved)),
            Err(error) => Err(self.fail(error.into()).await),
        }
    }

    /// Saves the command that reserves quota, for a caller who knows that none applies. The masters still enforce all quotas when
    /// they grant a chunk or publish the file.
    pub fn skip_reservations(&self) {
        self.upload.skip_reservations();
    }

    /// Writes `bytes` at `offset`. A gap before them reads as zeros.
    pub async fn write(mut self: Box<Self>, offset: u64, bytes: &[u8]) -> Result<Box<Self>, Error> {
        self.extend(offset).await?;
        let overlap = (self.writer.written() - offset).min(bytes.len() as u64);
        let (patch, new) = bytes.split_at(overlap as usize);
        self.writer.write(new).await?;
        if !patch.is_empty() {
            self.patches
                .write(offset..offset + overlap, Some(Bytes::copy_from_slice(patch)));
            self.patch_bytes += patch.len() + WRITE_OVERHEAD_BYTES;
        }
        match self.patch_bytes >= BUFFER_BYTES {
            true => Box::pin(self.flush_patches()).await,
            false => Ok(self),
        }
    }

    /// Sets the length of the file.
    pub async fn truncate(mut self: Box<Self>, length: u64) -> Result<Box<Self>, Error> {
        self.extend(length).await?;
        if length == self.writer.written() {
            return Ok(self);
        }
        let mut draft = Box::pin(self.flush_patches()).await?;
        draft.record().await?;
        match Box::pin(draft.cut(length)).await {
            Ok(()) => Ok(draft),
            Err(error) => Err(draft.fail(error).await),
        }
    }

    /// Also returns the bytes of `range`, or fewer at the end of the file.
    pub async fn read(mut self: Box<Self>, range: Range<u64>) -> Result<(Box<Self>, Bytes), Error> {
        let range = range.start..range.end.min(self.writer.written());
        if range.is_empty() {
            return Ok((self, Bytes::new()));
        }
        if range.end > self.recorded {
            self.record().await?;
        }
        let reader = match self.reader.take() {
            Some(reader) => reader,
            None => {
                let opened = FileReader::of_upload(&self.upload.client, self.upload.ino).await;
                opened.context(|| format!("cannot read {}", self.upload.path))?
            }
        };
        let stored = reader.read_at(range.start, range.end - range.start).await?;
        self.reader = Some(reader);
        let bytes = self.patches.overlay(&range).over(stored);
        Ok((self, bytes))
    }

    /// Makes the file appear, as [`FileWriter::finish_with`] does.
    pub async fn finish(self: Box<Self>, options: ChangeOptions) -> Result<Metadata, Error> {
        Box::pin(self.flush_patches()).await?.writer.finish_with(options).await
    }

    /// Discards the file, as [`FileWriter::abort`] does.
    pub async fn abort(self: Box<Self>) -> Result<(), Error> {
        self.writer.abort().await
    }

    /// Ends the upload, so that its quota is free when the caller gets the error.
    async fn fail(mut self: Box<Self>, error: Error) -> Error {
        let error = self.writer.fail(error);
        self.writer.give_up().await;
        error
    }

    /// Adds zeros until the file has at least `length` bytes. A short gap is not worth ending a chunk for a hole.
    async fn extend(&mut self, length: u64) -> Result<(), Error> {
        match length.saturating_sub(self.writer.written()) {
            gap if gap < PACKET_BYTES as u64 => self.writer.write(vec![0; gap as usize]).await,
            gap => Box::pin(self.writer.leave_hole(gap)).await,
        }
    }

    /// Seals and records all bytes that the writer has taken.
    async fn record(&mut self) -> Result<(), Error> {
        if self.recorded == self.writer.written() {
            return Ok(());
        }
        self.writer.send_buffered().await?;
        let logging = async {
            self.writer.seal_all().await?;
            Ok::<_, Error>(self.upload.log_seals(self.writer.seals.take()).await?)
        };
        let logged = Box::pin(logging).await;
        (self.recorded, self.reader) = (self.writer.written(), None);
        logged.map_err(|error| self.writer.fail(error))
    }

    async fn flush_patches(mut self: Box<Self>) -> Result<Box<Self>, Error> {
        if std::mem::take(&mut self.patch_bytes) == 0 {
            return Ok(self);
        }
        self.record().await?;
        let (ranges, _) = std::mem::take(&mut self.patches).into_ranges();
        let mut left = steps(&ranges, None, self.upload.chunk_bytes)?;
        while let Some(step) = left.pop() {
            let Err(error) = self.patch(&step, None).await else {
                continue;
            };
            // The step may cover more extents than one command can replace.
            match step.halves().filter(|_| error.code() == ErrorCode::LimitExceeded) {
                Some(halves) => left.extend(halves),
                None => return Err(self.fail(error).await),
            }
        }
        Ok(self)
    }

    /// Shortens the recorded content, in several steps if it has many extents. The writer continues at the new end.
    async fn cut(&mut self, length: u64) -> Result<(), Error> {
        let mut next = length;
        while self.recorded > length {
            match self.patch(&Step::default(), Some(next)).await {
                Ok(()) => (self.recorded, next) = (next, length),
                Err(error) if error.code() == ErrorCode::LimitExceeded && next + 1 < self.recorded => {
                    next = next.midpoint(self.recorded);
                }
                Err(error) => return Err(error),
            }
        }
        self.writer.handed = length;
        // The masters ignore the CRC of a patched upload.
        self.writer.seals = Seals::after(RunningCrc::default().with(0, length));
        Ok(())
    }

    /// Seals the bytes of `step` in a chunk, if it has any, and puts them into the upload.
    async fn patch(&mut self, step: &Step, length: Option<u64>) -> Result<(), Error> {
        let (upload, generation) = self.upload.owner();
        let origin = Origin {
            position: Position::Ranges {
                ranges: step.written(),
                length,
            },
            ..self.writer.origin(&self.upload, None)
        };
        let seal = match step.data() {
            data if data.is_empty() => None,
            data => Some(Box::pin(seal_part(Arc::clone(&self.upload), 0, origin, data)).await?),
        };
        let sealed = seal.as_ref().map(|seal| seal.chunk);
        let changes = Box::new(RangeChanges {
            lease: None,
            ranges: step.ranges(seal.as_ref().map(|seal| (seal.length, seal.crc))),
            chunk: seal.map(|seal| SealedChunk {
                upload,
                generation,
                seal,
            }),
            length,
        });
        self.reader = None;
        let answer = self
            .upload
            .command(Op::PatchUpload {
                upload,
                generation,
                changes,
            })
            .await;
        if let Some(chunk) = sealed.filter(|_| answer.is_err()) {
            self.upload.abandon(chunk).await;
        }
        Ok(answer.map(drop)?)
    }
}
