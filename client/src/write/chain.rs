//! The chunkservers of one granted chunk, and what to do when they fail or do not answer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use gabion_protocol::hint::{Hint, Origin};
use gabion_protocol::ids::{Ino, ServerId};
use gabion_protocol::messages::data::{Hop, WriteSpec};
use gabion_protocol::messages::master::{ChunkGrant, Seal};
use gabion_protocol::net::Connection;
use gabion_protocol::{ErrorCode, WireError};

use crate::Error;
use crate::inner::Inner;
use crate::policy::chain::{ChainDecision, HopView, ProbeResult, decide, failed_hops};
use crate::policy::latency::HEDGE_DELAY_MAX;

/// Why a chain was given up.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) error: WireError,
    /// Chunkservers to avoid.
    pub(super) blame: Vec<ServerId>,
    /// Whether no other chain can help.
    pub(super) is_final: bool,
    /// Whether one chunkserver did not reach another in time, although all of them answer this client.
    pub(super) is_delay: bool,
}

impl Failure {
    /// Returns a failure that blames no chunkserver. Another chain may do better.
    pub(super) fn of(error: WireError) -> Self {
        Self::blaming(Vec::new(), error)
    }

    fn blaming(blame: Vec<ServerId>, error: WireError) -> Self {
        Self {
            error,
            blame,
            is_final: false,
            is_delay: false,
        }
    }

    /// Returns a failure of this client's own side, which no other chain can cure.
    pub(super) fn fatal(error: Error) -> Self {
        Self {
            is_final: true,
            ..Self::of(error.into_details())
        }
    }
}

/// The chunkservers of one granted chunk, in the order of the chain.
#[derive(Debug)]
pub(super) struct Chain<'a> {
    pub(super) inner: &'a Arc<Inner>,
    /// The file for which the chunk is written.
    owner: Ino,
    /// The write that the chunk is part of.
    origin: &'a Origin,
    bytes_max: u64,
    pub(super) grant: &'a ChunkGrant,
    pub(super) servers: Vec<ServerId>,
}

impl<'a> Chain<'a> {
    pub(super) fn new(
        inner: &'a Arc<Inner>,
        (owner, origin): (Ino, &'a Origin),
        bytes_max: u64,
        grant: &'a ChunkGrant,
    ) -> Self {
        Self {
            inner,
            owner,
            origin,
            bytes_max,
            grant,
            servers: grant.replicas.iter().map(|replica| replica.server).collect(),
        }
    }

    /// Returns the connection to the first chunkserver.
    pub(super) async fn connect(&self) -> Result<Connection, WireError> {
        let inner = self.inner;
        let head = self.servers.first().ok_or_else(|| {
            WireError::new(
                ErrorCode::Protocol,
                format!("the masters assigned no chunkservers to chunk {}", self.grant.chunk),
            )
        })?;
        inner.servers.connection(&inner.masters, *head).await
    }

    /// Returns what the chunkservers need to know about the chunk.
    pub(super) fn spec(&self, file_offset: u64) -> Result<WriteSpec, WireError> {
        let hop = |replica: &gabion_protocol::messages::master::Replica| {
            let address = self.inner.servers.address(replica.server).ok_or_else(|| {
                WireError::new(
                    ErrorCode::Protocol,
                    format!(
                        "the masters did not return the address of chunkserver number {}",
                        replica.server
                    ),
                )
            })?;
            Ok(Hop {
                server: replica.server,
                address,
                token: replica.token,
            })
        };
        Ok(WriteSpec {
            chunk: self.grant.chunk,
            generation: self.grant.generation,
            chain: self.grant.replicas.iter().map(hop).collect::<Result<_, WireError>>()?,
            owner: self.owner,
            file_offset,
            bytes_max: self.bytes_max,
            hint: match self.inner.masters.stores_hints() {
                true => self.origin.to_hint(),
                false => Hint::default(),
            },
        })
    }

    /// Returns what the masters need to know about the sealed chunk. An ack of the first chunkserver speaks for the
    /// whole chain.
    pub(super) fn sealed(&self, file_offset: u64, length: u64, crc: u32) -> Seal {
        Seal {
            chunk: self.grant.chunk,
            generation: self.grant.generation,
            file_offset,
            length,
            crc,
            members: self.servers.clone(),
        }
    }

    /// Returns how long the chain may be silent before its chunkservers are probed.
    pub(super) fn patience(&self) -> Duration {
        let patience = |server: &ServerId| self.inner.servers.patience(*server);
        self.servers.iter().map(patience).max().unwrap_or(HEDGE_DELAY_MAX)
    }

    pub(super) async fn probe(&self) -> Vec<ProbeResult> {
        let (servers, masters) = (&self.inner.servers, &self.inner.masters);
        servers.probe(masters, &self.servers, servers.stall_timeout()).await
    }

    /// Waits for `answer`, and probes the chunkservers while it does not come.
    pub(super) async fn watch<T>(&self, answer: impl Future<Output = Result<T, WireError>>) -> Result<T, Failure> {
        let mut answer = std::pin::pin!(answer);
        let asked = Instant::now();
        // Reads say nothing of a chunkserver that this client only writes to.
        let mut patience = self.patience().min(self.inner.servers.chain_patience());
        let answered = loop {
            if let Ok(answered) = tokio::time::timeout(patience, &mut answer).await {
                break answered;
            }
            let pulses = self.probe().await;
            // An answer that came during the probe counts.
            let answered = answer.as_mut().now_or_never();
            // A timeout or a lost connection adds nothing to a failed probe, and a second probe would double the wait.
            let is_inconclusive = |answer: &Result<T, WireError>| answer.as_ref().is_err_and(is_no_answer);
            if answered.as_ref().is_none_or(is_inconclusive) {
                self.conclude(&pulses, &vec![0; pulses.len()], asked.elapsed())?;
            }
            if let Some(answered) = answered {
                break answered;
            }
            patience = patience.max(asked.elapsed() / 2);
        };
        match answered {
            Ok(value) => {
                self.inner.servers.chain_answered(asked.elapsed());
                Ok(value)
            }
            Err(error) => Err(self.blame(error).await),
        }
    }

    /// Probes the chunkservers, and fails if one of them is to be given up. `stored` has the bytes that each of them
    /// has stored, `silent` is the time without progress.
    pub(super) async fn judge(&self, stored: &[u64], silent: Duration) -> Result<(), Failure> {
        let pulses = self.probe().await;
        self.conclude(&pulses, stored, silent)
    }

    /// Decides as [`Self::judge`] does, about chunkservers that were just probed.
    pub(super) fn conclude(&self, pulses: &[ProbeResult], stored: &[u64], silent: Duration) -> Result<(), Failure> {
        let views = pulses.iter().zip(stored).map(|(pulse, stored)| HopView {
            pulse: *pulse,
            stored: *stored,
        });
        let views: Vec<_> = views.collect();
        match decide(&views, silent, self.inner.servers.stall_timeout()) {
            ChainDecision::Wait => Ok(()),
            ChainDecision::Leave(hops) => {
                let millis = silent.as_millis();
                let what = if hops.iter().any(|hop| pulses[*hop] != ProbeResult::Alive) {
                    "not responding"
                } else {
                    "reachable, but the write has stalled"
                };
                let blame = hops.into_iter().map(|hop| self.servers[hop]).collect();
                let error = WireError::new(ErrorCode::Timeout, format!("{what}; no progress for {millis} ms"));
                Err(Failure::blaming(blame, error))
            }
        }
    }

    /// Finds out which chunkserver is to blame when the chain failed as a whole.
    pub(super) async fn blame(&self, error: WireError) -> Failure {
        if error.code == ErrorCode::BadToken {
            // A new grant has new tokens.
            return Failure::of(error);
        }
        let pulses = self.probe().await;
        let dead = failed_hops(pulses.into_iter());
        let mut blame: Vec<_> = dead.into_iter().map(|hop| self.servers[hop]).collect();
        let is_delay = blame.is_empty() && is_no_answer(&error);
        if blame.is_empty() && is_the_servers(error.code) {
            // Each chunkserver that passed the error up the chain has added a line.
            blame.extend(self.culprit(error.tried.len(), error.code));
        }
        Failure {
            is_delay,
            ..Failure::blaming(blame, error)
        }
    }

    /// Returns the failure that the chunkserver at position `hop` of the chain has reported.
    pub(super) async fn hop_failed(&self, hop: u8, error: WireError) -> Failure {
        match self.culprit(usize::from(hop), error.code) {
            Some(server) if is_the_servers(error.code) => Failure::blaming(vec![server], error),
            _ => self.blame(error).await,
        }
    }

    /// Returns the chunkserver that an error of the one at `hop` speaks against.
    fn culprit(&self, hop: usize, code: ErrorCode) -> Option<ServerId> {
        let server = *self.servers.get(hop)?;
        if code != ErrorCode::ChecksumMismatch {
            return Some(server);
        }
        // It received other bytes than were sent: every chunkserver verifies before it forwards.
        let sender = hop.checked_sub(1).map(|above| self.servers[above]);
        Some(self.inner.servers.complained(sender, server))
    }
}

/// Whether `error` says that a chunkserver was silent, or that the connection to it failed.
pub(super) fn is_no_answer(error: &WireError) -> bool {
    matches!(error.code, ErrorCode::Timeout | ErrorCode::Unreachable)
}

/// Whether such an error speaks against a chunkserver, and not against the grant.
fn is_the_servers(code: ErrorCode) -> bool {
    !matches!(code, ErrorCode::BadToken | ErrorCode::Fenced | ErrorCode::HolderEnded)
}
