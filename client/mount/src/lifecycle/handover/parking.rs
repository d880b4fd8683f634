//! Stops serving a connection, so that a successor can continue it.

use std::sync::Arc;
use std::time::Duration;

use gabion_client::ErrorCode;
use gabion_client::terminal::Failure;
use tokio::time::{sleep, timeout};

use crate::filesystem::Filesystem;
use crate::kernel::device::Descriptor;
use crate::kernel::session::Gate;
use crate::lifecycle::journal::format::Record;
use crate::lifecycle::keeper::{Link, Standing};
use crate::write_back::WriteBack;

/// How long a restart waits for a keeper that is restarting too.
const KEEPER_WAIT: Duration = Duration::from_secs(30);
/// The pause after the write-back queue could not be stored.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) struct Parking {
    pub(super) filesystem: Arc<Filesystem>,
    pub(super) gate: Arc<Gate>,
    pub(super) descriptor: Descriptor,
    pub(crate) link: Arc<Link>,
}

impl Parking {
    /// Waits until a successor wants the mount, and the mount is ready for that. Returns `false` if the successor must replace it.
    pub(crate) async fn wanted(&self) -> bool {
        loop {
            self.link.until(|standing| standing == Standing::Wanted).await;
            // The successor may have given up meanwhile.
            if self.prepare().await && self.link.standing() == Standing::Wanted {
                return true;
            }
            if self.must_be_replaced() {
                return false;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Returns whether a successor waits for a mount that has lost its write-back queue, and therefore fails every call.
    fn must_be_replaced(&self) -> bool {
        self.link.standing() == Standing::Wanted && self.filesystem.context.write_back_says(WriteBack::has_failed)
    }

    /// Makes sure that no successor resumes the mount.
    pub(crate) fn abandon(&self) {
        match self.must_be_replaced() {
            // The successor ends the connection once this process has exited. Any earlier, it would find the mount point taken.
            true => self.filesystem.context.journal.record(|| Record::Queued(true)),
            false => self.link.discard(),
        }
    }

    /// Stores the bulk of the writes while programs are still being served. Returns whether the mount can be parked.
    pub(crate) async fn prepare(&self) -> bool {
        let context = &self.filesystem.context;
        // In a full cluster, programs must remain able to remove files.
        while self.filesystem.store_all().await.is_err() {
            if context.write_back_says(WriteBack::has_failed) {
                return false;
            }
            tracing::warn!("the restart waits until the queued changes are stored");
            sleep(RETRY_DELAY).await;
        }
        context.journal.is_attached() && self.has_keeper().await
    }

    async fn has_keeper(&self) -> bool {
        let is_kept = |standing| standing != Standing::Alone;
        timeout(KEEPER_WAIT, self.link.until(is_kept)).await.is_ok()
    }

    /// Finishes the running requests, and completes the journal. `ended` waits for the end of the session. The process must exit
    /// afterwards.
    pub(crate) async fn park(&self, ended: impl Future, give_up: impl Future<Output = ()>) -> Result<(), Failure> {
        let filesystem = &self.filesystem;
        // Each step may wait for requests that only the following steps hold back.
        filesystem.context.kernel.stop_dropping_names().await;
        self.gate.close_calls().await;
        filesystem.stop_dropping_pages().await;
        self.gate.close_pages().await;
        let stored = filesystem.park(give_up).await;
        stored.map_err(|errno| Failure::local("store", "the remaining buffered writes", &errno.into()))?;
        let disconnected = self.descriptor.disconnect(ended).await;
        disconnected.map_err(|error| Failure::local("stop reading", "/dev/fuse", &error))?;
        if !self.has_keeper().await {
            let message = "cannot hand the mount over: the keeper has ended";
            let help = "all writes are stored; mount again, and restart the programs that use the mount";
            return Err(Failure::code(ErrorCode::Timeout, message, help));
        }
        tracing::info!("left the mount with the keeper");
        Ok(())
    }
}
