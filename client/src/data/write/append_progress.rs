//! What is certain about the bytes that an appender has sent.

use gabion_protocol::ErrorCode;
use tokio_util::task::AbortOnDropHandle;

use super::record_batcher::interrupted;
use crate::Error;

/// How much of the bytes taken is in the file.
#[derive(Debug, Default)]
pub(super) struct AppendProgress {
    pub(super) bytes: u64,
    /// The number of bytes of the append in flight, and its task. With a task, the answer is not lost when the waiting
    /// future is dropped.
    pub(super) on_its_way: Option<(u64, AbortOnDropHandle<Result<u64, Error>>)>,
    /// Whether the outcome of the last append is not known.
    pub(super) is_in_doubt: bool,
}

impl AppendProgress {
    /// Appends `bytes` more bytes by running `splice`.
    pub(super) async fn put(
        &mut self,
        bytes: u64,
        splice: impl Future<Output = Result<u64, Error>> + Send + 'static,
    ) -> Result<(), Error> {
        self.on_its_way = Some((bytes, AbortOnDropHandle::new(tokio::spawn(splice))));
        self.wait_pending_answer().await
    }

    /// Waits for the answer to the append in flight, if there is one.
    pub(super) async fn wait_pending_answer(&mut self) -> Result<(), Error> {
        let Some((bytes, splice)) = &mut self.on_its_way else {
            return Ok(());
        };
        let (bytes, spliced) = (*bytes, splice.await);
        self.on_its_way = None;
        let spliced = spliced.unwrap_or_else(|_| Err(interrupted()));
        self.is_in_doubt = matches!(&spliced, Err(error) if error.code() == ErrorCode::OutcomeUnknown);
        self.bytes += spliced.map(|_| bytes)?;
        Ok(())
    }
}
