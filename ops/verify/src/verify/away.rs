//! Verification of replicas on chunkservers that may not answer.
//!
//! A server that restarts is worth waiting for, one that is gone for good is not. The masters know which it is: once
//! they count a server as lost, it has only as long to answer as a running server needs, however many of its replicas
//! are to be verified.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gabion_client::{Client, Error, Extent, Health, Replica, ServerId};
use gabion_protocol::ErrorCode;
use gabion_protocol::messages::data::ReplicaCheck;
use tokio::time::{Instant, sleep, sleep_until};

/// Longest wait for the first answer of a server that the masters count as lost: it may be reachable from here all the same.
const FIRST_WORD: Duration = Duration::from_secs(2);
/// Longest time for which an answer of the masters about their servers is used.
const STATUS_AGE_MAX: Duration = Duration::from_secs(1);

/// Makes servers verify their replicas, and remembers which servers do not answer.
pub(super) struct Verifier<'a> {
    client: &'a Client,
    /// Servers that have not answered since they were first asked, and the time of that request.
    silent: Mutex<HashMap<ServerId, Instant>>,
    /// Servers that the masters count as lost, and the time of that answer.
    lost: tokio::sync::Mutex<Option<(Instant, HashSet<ServerId>)>>,
}

impl<'a> Verifier<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self {
            client,
            silent: Mutex::default(),
            lost: tokio::sync::Mutex::default(),
        }
    }

    /// Makes the server of `replica` read it again, and returns the result.
    ///
    /// # Errors
    /// The error of the request, or [`ErrorCode::Unreachable`] if the server does not answer and the masters count it as lost.
    pub(super) async fn verify(&self, extent: &Extent, replica: &Replica) -> Result<ReplicaCheck, Error> {
        let (server, operator) = (replica.server, self.client.operator());
        tokio::select! {
            biased;
            verdict = operator.verify_replica(extent, replica) => {
                if verdict.is_ok() {
                    self.silent().remove(&server);
                }
                verdict
            }
            () = self.is_gone(server) => {
                let what = format!(
                    "cannot verify chunk {} on {}: the chunkserver is not responding, and the masters have marked it \
                     as lost",
                    extent.chunk,
                    self.client.server_label(server)
                );
                Err(Error::new(ErrorCode::Unreachable, what))
            }
        }
    }

    fn silent(&self) -> MutexGuard<'_, HashMap<ServerId, Instant>> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until `server` has not answered for long enough, and the masters count it as lost, too.
    async fn is_gone(&self, server: ServerId) {
        loop {
            let since = *self.silent().entry(server).or_insert_with(Instant::now);
            if since.elapsed() < FIRST_WORD {
                sleep_until(since + FIRST_WORD).await;
            } else if self.is_lost(server).await {
                return;
            } else {
                sleep(STATUS_AGE_MAX).await;
            }
        }
    }

    /// Returns whether the masters count `server` as lost; `false` if they do not answer.
    async fn is_lost(&self, server: ServerId) -> bool {
        let mut known = self.lost.lock().await;
        if let Some((asked, lost)) = &*known
            && asked.elapsed() < STATUS_AGE_MAX
        {
            return lost.contains(&server);
        }
        let servers = match self.client.operator().status().await {
            Ok(status) => status.servers,
            Err(error) => {
                tracing::debug!(%error, "cannot ask the masters which chunkservers are lost");
                return false;
            }
        };
        let lost = servers
            .iter()
            .map(|server| &server.info)
            .filter(|info| info.health == Health::Lost);
        let lost: HashSet<ServerId> = lost.map(|info| info.server).collect();
        let is_lost = lost.contains(&server);
        *known = Some((Instant::now(), lost));
        is_lost
    }
}
