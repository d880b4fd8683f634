//! Keeps a copy of the masters' list of revoked keys, and reminds the masters of revocations that a restore has undone.
//!
//! The list is signed, and this server only stores it.

use gabion_protocol::keys::MAC_BYTES;
use gabion_protocol::messages::master::{
    Call, ChunkserverCall, RecoveryAnswer, Response, RevocationList, RevocationReport,
};
use gabion_protocol::net::Connection;
use gabion_protocol::{ServerId, WireError};
use tokio::time::Instant;

use super::handle::{ANSWER, Masters, ask, unexpected};
use super::pace::Pace;

/// The state of the comparisons on one connection.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    last: Option<Instant>,
    /// The signature of the stored list; `None` until it has been read.
    stored: Option<[u8; MAC_BYTES]>,
}

impl Masters {
    /// Compares the stored list with the leader's, unless that was done recently. The stored list is replaced only by one that
    /// contains all its keys, or after the leader has seen it.
    pub(super) async fn compare_revocations(
        &self,
        connection: &Connection,
        server: ServerId,
        comparison: &mut Comparison,
    ) -> Result<(), WireError> {
        let is_recent = comparison
            .last
            .is_some_and(|last| last.elapsed() < Pace::of(server).revocations);
        if is_recent {
            return Ok(());
        }
        comparison.last = Some(Instant::now());
        let mac = match comparison.stored {
            Some(mac) => mac,
            None => *comparison.stored.insert(self.0.store.revocations().await.mac),
        };
        let Some(mut list) = report(connection, RevocationReport::Check(mac)).await? else {
            return Ok(());
        };
        let stored = self.0.store.revocations().await;
        if !list.covers(&stored) {
            let Some(merged) = report(connection, RevocationReport::Remind(stored)).await? else {
                return Ok(());
            };
            list = merged;
        }
        self.0.store.set_revocations(&list).await?;
        comparison.stored = Some(list.mac);
        Ok(())
    }
}

/// Sends a report, and returns the list that the leader wants stored, if there is one.
async fn report(connection: &Connection, report: RevocationReport) -> Result<Option<RevocationList>, WireError> {
    match ask(
        connection,
        &Call::Chunkserver(ChunkserverCall::Revocations(report)),
        ANSWER,
    )
    .await?
    {
        Response::Done => Ok(None),
        Response::Recovery(RecoveryAnswer::Revocations(list)) => Ok(Some(list)),
        _ => Err(unexpected(connection)),
    }
}
