//! Keeps a file that was removed while it is open. The masters delete it once the renewals stop.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::limits::KEEP_OPEN_MS;
use gabion_protocol::messages::master::{ChangeOptions, EditAction};
use gabion_protocol::{ErrorCode, FsPath, Ino};
use tokio::sync::oneshot;

use crate::connections::masters::Masters;
use crate::data::edit::edit;

/// The time between renewals. It is short, so that the file outlasts a long outage.
const RENEW: Duration = Duration::from_millis(KEEP_OPEN_MS / 15);

/// Keeps a file that was removed with [`ChangeOptions::keep_open`]. When this is dropped, the file is deleted.
#[derive(Debug)]
#[must_use = "the file is deleted when this value is dropped"]
pub struct KeptOpen {
    /// Ends the task when it is dropped. A message tells the task that there is nothing to release.
    ends_task: oneshot::Sender<()>,
}

impl KeptOpen {
    pub(crate) fn new(masters: Arc<Masters>, file: Ino) -> Self {
        let (ends_task, mut dropped) = oneshot::channel();
        tokio::spawn(async move {
            let send = |action| masters.command(edit(file, &FsPath::root(), action, ChangeOptions::default()));
            loop {
                match tokio::time::timeout(RENEW, &mut dropped).await {
                    Ok(Ok(())) => return,
                    Ok(Err(_)) => break,
                    Err(_) => {}
                }
                match send(EditAction::KeepOpen).await {
                    Ok(_) => {}
                    // The file may only be outside the key's grants for now. Otherwise the next write reports it.
                    Err(error) if error.code == ErrorCode::NotFound => {}
                    Err(error) => {
                        tracing::warn!(%error, "failed to tell the masters that a deleted file is still open");
                    }
                }
            }
            // If this fails, the file expires instead.
            let _ = send(EditAction::Release).await;
        });
        Self { ends_task }
    }

    /// Stops keeping a file that has got a name. Dropping this value instead would send a release, which could arrive after
    /// the file has been removed and kept open again.
    #[doc(hidden)]
    pub fn cancel(self) {
        // The task may have ended already.
        let _ = self.ends_task.send(());
    }
}
