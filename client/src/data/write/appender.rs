//! Appending to a file through a buffer, chunk by chunk.
//!
//! Whole chunks are put into the file as soon as they and those before them are sealed, the rest at [`Appender::sync`].
//! So the file always holds a prefix of what was written, however the writer ends.

use std::any::Any;
use std::sync::Arc;

use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::SpliceAt;

use super::file_writer::FileWriter;
use super::options::CreateOptions;
use super::packet::Packet;
use super::target::Target;
use crate::Error;

/// Appends to a file through a buffer, see [`crate::File::appender`].
///
/// If the future of a call is dropped before it is ready, the appender takes no more bytes: a part of that call's bytes
/// may be in the file, and whatever came next could follow a gap. [`Self::wait_pending`] and [`Self::appended`] tell
/// how much is there.
#[derive(Debug)]
#[must_use = "appended data is not in the file until it is synced"]
pub struct Appender {
    writer: FileWriter,
    /// Keeps the file open, and with it the write lease.
    _file: Arc<dyn Any + Send + Sync>,
}

impl Appender {
    pub(crate) fn new(target: Target, file: Arc<dyn Any + Send + Sync>) -> Self {
        let mut writer = FileWriter::new(
            &target.client,
            &target.path,
            CreateOptions::default(),
            target.chunk_bytes,
        );
        writer.target = Some(target);
        Self { writer, _file: file }
    }

    /// Takes all of `bytes`. Waits while too many bytes are in flight.
    ///
    /// # Errors
    /// As [`File::append`](crate::File::append). Later calls fail in the same way.
    pub async fn write(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), Error> {
        self.writer.write(bytes).await
    }

    /// Returns the number of bytes taken so far.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.writer.written()
    }

    /// Returns how many of these bytes are certainly in the file. They are the first ones, however the writer ends.
    #[must_use]
    pub fn appended(&self) -> u64 {
        self.writer.appended.bytes
    }

    /// Whether more of these bytes may be in the file: a command that appends some is in flight, or its outcome is not
    /// known.
    #[must_use]
    pub fn has_in_doubt_bytes(&self) -> bool {
        self.writer.appended.is_in_doubt || self.writer.appended.on_its_way.is_some()
    }

    /// Waits for the outcome of an append that was in flight when the future of another call was dropped. After that,
    /// [`Self::appended`] is all that is in the file, unless the outcome remains unknown
    /// ([`Self::has_in_doubt_bytes`]).
    #[doc(hidden)]
    pub async fn wait_pending(&mut self) {
        // The error matters only to the call that was dropped.
        let _ = self.writer.appended.wait_pending_answer().await;
    }

    /// Puts all bytes taken so far into the file. After success they are on the disks of all replicas, and readers see
    /// them.
    ///
    /// # Errors
    /// As [`File::append`](crate::File::append). Some of the bytes may be in the file.
    pub async fn sync(&mut self) -> Result<(), Error> {
        self.writer.check_failed()?;
        self.writer.begin()?;
        let synced = self.writer.sync_appended().await;
        self.writer.has_call_in_progress = false;
        synced.map_err(|error| self.writer.fail(error))
    }

    /// Puts all bytes into the file as [`Appender::sync`] does, and ends the appender.
    ///
    /// # Errors
    /// As [`Appender::sync`].
    pub async fn finish(mut self) -> Result<(), Error> {
        let synced = self.sync().await;
        self.writer.give_up().await;
        synced
    }
}

impl FileWriter {
    async fn sync_appended(&mut self) -> Result<(), Error> {
        let mut last = self.first.take();
        if let Some((buffer, filled)) = self.filling.take() {
            let packet = Packet::new(buffer.freeze().slice(..filled));
            // A small packet that is alone in its chunk needs no chunk of an upload.
            if self.chunk.is_none() && last.is_none() && packet.bytes.len() as u64 <= SMALL_CHUNK_BYTES {
                last = Some(packet);
            } else {
                if let Some(first) = last.take() {
                    self.send_packet(first).await?;
                }
                self.send_packet(packet).await?;
            }
        }
        self.seal_all().await?;
        if let (Some(packet), Some(target)) = (last, &self.target) {
            let (bytes, target) = (packet.bytes.len() as u64, target.clone());
            let splice = async move { target.splice_small(&packet, SpliceAt::End).await };
            self.appended.put(bytes, splice).await?;
        }
        Ok(())
    }
}
