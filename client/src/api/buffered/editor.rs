//! Changes a file in place through a buffer.

use std::ops::Range;

use bytes::Bytes;
use gabion_protocol::limits::FILE_BYTES_MAX;

use crate::data::write::write_buffer::{BUFFER_BYTES, WRITE_OVERHEAD_BYTES, WriteBuffer};
use crate::{ChangeOptions, Client, Error, ErrorCode, File, FileReader, FsPath};

/// A file that is open for reads and writes. Reads see the buffered writes. Dropping it discards them.
#[derive(Debug)]
pub struct Editor {
    client: Client,
    file: File,
    reader: FileReader,
    /// Whether this editor has changed the stored file since `reader` was opened.
    is_stale: bool,
    changes: WriteBuffer,
    buffered_bytes: usize,
    length: u64,
}

impl Editor {
    /// Opens the file that `path` leads to. Fails as [`Client::open_file`] does.
    pub async fn open(client: &Client, path: &FsPath) -> Result<Self, Error> {
        let (file, reader) = loop {
            let (file, reader) = (client.open_file(path).await?, client.open(path).await?);
            // Another client may have replaced the file between the two requests.
            if file.ino() == reader.entry().ino {
                break (file, reader);
            }
        };
        Ok(Self {
            length: reader.entry().length,
            client: client.clone(),
            file,
            reader,
            is_stale: false,
            changes: WriteBuffer::default(),
            buffered_bytes: 0,
        })
    }

    /// Returns the length of the file, including the buffered changes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns by how many bytes the quotas let the stored file grow.
    pub async fn quota_left(&self) -> Result<u64, Error> {
        match self.client.at(self.file.ino()).growth_left().await {
            // A removed file counts against no quota. If it is not kept open, storing the changes reports that.
            Err(error) if error.is_not_found() => Ok(u64::MAX),
            left => left,
        }
    }

    /// Returns the bytes of `range`, or fewer at the end of the file.
    pub async fn read(&mut self, range: Range<u64>) -> Result<Bytes, Error> {
        let range = range.start..range.end.min(self.length);
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        if self.is_stale {
            self.reader = self.reader.reopen().await?;
            self.is_stale = false;
        }
        let stored = self.reader.read_at(range.start, range.end - range.start).await?;
        Ok(self.changes.overlay(&range).over(stored))
    }

    /// Buffers a write, and flushes if the buffer is full.
    pub async fn write(&mut self, offset: u64, bytes: Bytes) -> Result<(), Error> {
        if bytes.is_empty() {
            return Ok(());
        }
        let end = self.check_length(offset.saturating_add(bytes.len() as u64))?;
        self.buffered_bytes += bytes.len() + WRITE_OVERHEAD_BYTES;
        self.changes.write(offset..end, Some(bytes));
        self.length = self.length.max(end);
        if self.buffered_bytes >= BUFFER_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    /// Sets the length of the file, and flushes.
    pub async fn truncate(&mut self, length: u64) -> Result<(), Error> {
        self.length = self.check_length(length)?;
        self.changes.truncate(length);
        self.buffered_bytes += WRITE_OVERHEAD_BYTES;
        self.flush().await
    }

    /// Flushes, and then appends one record as [`File::append`] does.
    pub async fn append(&mut self, record: Bytes) -> Result<(), Error> {
        self.flush().await?;
        self.is_stale = true;
        self.length = record.len() as u64 + self.file.append(record).await?;
        Ok(())
    }

    /// Makes the buffered changes durable, as [`File::write_ranges`] does. They stay in the buffer if that fails.
    pub async fn flush(&mut self) -> Result<(), Error> {
        if self.buffered_bytes == 0 {
            return Ok(());
        }
        self.is_stale = true;
        let (ranges, length) = self.changes.clone().into_ranges();
        let stored = self.file.write_ranges(ranges, length, ChangeOptions::default()).await?;
        (self.changes, self.buffered_bytes) = (WriteBuffer::default(), 0);
        self.length = stored.entry.length;
        Ok(())
    }

    /// Flushes, and then closes the file as [`File::close`] does.
    pub async fn close(&mut self) -> Result<(), Error> {
        self.flush().await?;
        self.file.clone().close().await
    }

    fn check_length(&self, length: u64) -> Result<u64, Error> {
        if length > FILE_BYTES_MAX {
            let message = format!("cannot write to {}: the file would be too long", self.file.path());
            return Err(Error::new(ErrorCode::LimitExceeded, message));
        }
        Ok(length)
    }
}
