//! An upload in parts, written as one file.
//!
//! The trait numbers parts in the order of the calls, so they need no files of their own, as those of S3 do: the object
//! gets full chunks, and an upload whose process dies leaves nothing that somebody would have to remove.

use async_trait::async_trait;
use gabion_client::{ChangeOptions, Error, ErrorCode, FileWriter};
use object_store::path::Path;
use object_store::{MultipartUpload, PutPayload, PutResult, Result, UploadPart};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use crate::convert;

/// The task that writes a part and then passes the writer on. It owns the task of the part before it.
type PartTask = AbortOnDropHandle<Result<FileWriter, Error>>;

/// An upload under way. Dropping it gives the file up.
#[derive(Debug)]
pub(crate) struct Upload {
    location: Path,
    commit: ChangeOptions,
    /// Parts are written by tasks, because callers may await them in any order. `None` after the upload's end.
    last: Option<PartTask>,
    runtime: Handle,
}

impl Upload {
    /// Begins an upload to `writer`, which will be finished with `commit`.
    pub(crate) fn new(location: Path, writer: FileWriter, commit: ChangeOptions) -> Self {
        let runtime = Handle::current();
        Self {
            location,
            commit,
            last: Some(AbortOnDropHandle::new(runtime.spawn(async { Ok(writer) }))),
            runtime,
        }
    }
}

/// Writes all of `payload`, and returns the writer.
pub(crate) async fn write(mut writer: FileWriter, payload: PutPayload) -> Result<FileWriter, Error> {
    for bytes in payload {
        writer.write(bytes).await?;
    }
    Ok(writer)
}

/// Returns the writer once the part of `task` and all before it are written, or the first error among them.
async fn writer_after(task: Option<PartTask>) -> Result<FileWriter, Error> {
    task.ok_or_else(ended)?.await.map_err(|_| ended())?
}

fn ended() -> Error {
    Error::new(
        ErrorCode::Interrupted,
        "the upload has already been completed or aborted",
    )
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, payload: PutPayload) -> UploadPart {
        let (before, location) = (self.last.take(), self.location.clone());
        let (report, outcome) = oneshot::channel();
        self.last = Some(AbortOnDropHandle::new(self.runtime.spawn(async move {
            let written = async { write(writer_after(before).await?, payload).await }.await;
            // A caller that does not wait for the part learns of a failure from `complete`.
            let _ = report.send(written.as_ref().map(|_| ()).map_err(Error::clone));
            written
        })));
        Box::pin(async move {
            let outcome = outcome.await.unwrap_or_else(|_| Err(ended()));
            outcome.map_err(|error| convert::error(&location, error))
        })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let failed = |error| convert::error(&self.location, error);
        let writer = writer_after(self.last.take()).await.map_err(failed)?;
        let file = writer.finish_with(self.commit.clone()).await.map_err(failed)?;
        Ok(convert::put_result(&file))
    }

    async fn abort(&mut self) -> Result<()> {
        self.last = None;
        Ok(())
    }
}
