//! Keeps a holder of locks or delegations alive, as a mount does.

use std::cell::Cell;
use std::time::Duration;

use gabion_client::{Client, Error, ErrorCode, Holder};
use gabion_protocol::limits::HOLDER_SILENCE_MS;

use crate::workload::{is_accepted, pause, unless_outage};

/// A holder that listens to the leader.
pub(crate) struct Mount {
    pub(crate) holder: Holder,
    /// Set when the leader recalls a delegation.
    pub(crate) is_recalled: Cell<bool>,
    is_silent: Cell<bool>,
}

impl Mount {
    /// Runs `work` with a new holder, and then closes that. Returns whether the holder has lasted until the end of the work.
    pub(crate) async fn run(
        client: &Client,
        work: impl AsyncFnOnce(&Self) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let mount = Self {
            holder: client.open_holder().await?,
            is_recalled: Cell::new(false),
            is_silent: Cell::new(false),
        };
        let result = tokio::select! {
            result = work(&mount) => result,
            () = mount.listen() => unreachable!("it listens for ever"),
        };
        unless_outage(is_accepted(mount.holder.close().await, ErrorCode::HolderEnded));
        is_accepted(result, ErrorCode::HolderEnded)
    }

    /// Stops listening for a time that may or may not suffice for an eviction. Few faults last as long.
    pub(crate) async fn fall_silent(&self) {
        tracing::info!(holder = %self.holder.id(), "a holder falls silent");
        self.is_silent.set(true);
        let ms = fastrand::u64(HOLDER_SILENCE_MS / 4..HOLDER_SILENCE_MS * 3 / 2);
        tokio::time::sleep(Duration::from_millis(ms)).await;
        self.is_silent.set(false);
    }

    /// An eviction does not end the work, because the masters must refuse whatever the holder still sends.
    async fn listen(&self) {
        loop {
            if !self.is_silent.get()
                && let Ok(recalls) = self.holder.listen().await
            {
                self.is_recalled
                    .set(self.is_recalled.get() || !recalls.directories.is_empty());
            } else {
                pause(500).await;
            }
        }
    }
}
