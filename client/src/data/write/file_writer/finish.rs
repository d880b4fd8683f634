//! Ends a writer: it either commits its file, or aborts the upload.

use futures_util::future::BoxFuture;
use gabion_protocol::messages::master::{ChangeOptions, Entry, Metadata};

use super::{FileWriter, create_empty};
#[cfg(doc)]
use crate::CreateOptions;
use crate::Error;
use crate::base::error::Context as _;
use crate::data::write::packet::Packet;
use crate::data::write::{chunk, chunk_pool};

impl FileWriter {
    /// Stores what is left, makes the file appear, and returns its entry. After success every byte is on the disks of
    /// all chunkservers of its chain, and a majority of masters has logged the file.
    ///
    /// # Errors
    /// As [`Client::create`](crate::Client::create), because the path may be taken or missing by now. The file has not
    /// appeared then, except that it may have after [`gabion_protocol::ErrorCode::OutcomeUnknown`].
    pub async fn finish(self) -> Result<Entry, Error> {
        Ok(self.finish_with(ChangeOptions::default()).await?.entry)
    }

    /// Finishes the file as [`Self::finish`] does, and compares and sets what `options` say in the same step. To replace
    /// a file, the writer must have been created with [`CreateOptions::replace`].
    ///
    /// # Errors
    /// As [`Self::finish`]; [`gabion_protocol::ErrorCode::PreconditionFailed`].
    pub async fn finish_with(mut self, options: ChangeOptions) -> Result<Metadata, Error> {
        self.check_failed()?;
        self.begin()?;
        match self.finish_all(options).await {
            Ok(file) => {
                self.is_finished = true;
                Ok(file)
            }
            Err(error) => {
                let error = self.fail(error);
                self.give_up().await;
                Err(error)
            }
        }
    }

    fn finish_all(&mut self, options: ChangeOptions) -> BoxFuture<'_, Result<Metadata, Error>> {
        Box::pin(self.finish_here(options))
    }

    async fn finish_here(&mut self, options: ChangeOptions) -> Result<Metadata, Error> {
        if let Some((buffer, filled)) = self.filling.take() {
            self.take(Packet::new(buffer.freeze().slice(..filled))).await?;
        }
        let first = self.first.take();
        let Some(upload) = self.upload.clone() else {
            return self.finish_small(first, options).await;
        };
        if let Some(first) = first {
            let origin = self.origin(&upload, Some(first.bytes.len() as u64));
            let seal = chunk::put_small(&upload, origin, first).await?;
            self.seals.add(seal);
        }
        self.seal_all().await?;
        if let Some(batch) = self.seals.holes() {
            upload.log_seals(batch).await?;
        }
        let (seals, length, crc) = self.seals.rest();
        Ok(upload.commit(seals, length, crc, options).await?)
    }

    /// Makes a file appear that consists of one small packet, or is empty.
    async fn finish_small(&mut self, packet: Option<Packet>, change: ChangeOptions) -> Result<Metadata, Error> {
        let options = self.options.with_umask(self.client.config.umask);
        let Some(packet) = packet else {
            return create_empty(&self.client, &self.path, options, change).await;
        };
        let paths = (&self.path, self.hinted_path());
        let file = chunk_pool::put_file(&self.client, paths, &options, &packet, change).await?;
        if let Some(progress) = &self.progress {
            progress(packet.bytes.len() as u64);
        }
        Ok(file)
    }

    /// Gives the file up: nothing appears, and what was stored is deleted.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]); the upload then ends by itself with its lease.
    pub async fn abort(mut self) -> Result<(), Error> {
        self.is_finished = true;
        self.jobs.abort_all();
        match &self.upload {
            Some(upload) => {
                let aborted = upload.abort().await;
                aborted.context(|| format!("cannot abort the upload of {}", self.path))
            }
            None => Ok(()),
        }
    }

    pub(in crate::data::write) async fn give_up(&mut self) {
        self.is_finished = true;
        if let Some(upload) = &self.upload {
            upload.give_up().await;
        }
    }
}

impl Drop for FileWriter {
    fn drop(&mut self) {
        // Best effort: the lease ends the upload anyway.
        if !self.is_finished
            && let Some(upload) = self.upload.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move { upload.give_up().await });
        }
    }
}
