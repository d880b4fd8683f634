//! The chunkservers of one granted chunk, and what to do when they fail or do not answer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, OptionFuture};
use gabion_protocol::hint::Origin;
use gabion_protocol::ids::{Ino, ServerId};
use gabion_protocol::messages::data::{self, WriteSpec};
use gabion_protocol::messages::master::{ChunkGrant, Seal};
use gabion_protocol::net::{Connection, timeout_for};
use gabion_protocol::{ErrorCause, ErrorCode, WireError};

use crate::Error;

use crate::data::state::ClientState;
use crate::policy::chain::{ChainDecision, HopView, ProbeResult, decide, failed_hops};
use crate::policy::latency::HEDGE_DELAY_MAX;
use crate::policy::troubles::{Evidence, Hop};

/// The probes of a chain's chunkservers, while they are in flight.
pub(super) type Probing<'a> = BoxFuture<'a, Vec<ProbeResult>>;

/// Why a chain was given up.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) error: Box<WireError>,
    /// Chunkservers to avoid.
    pub(super) blame: Vec<ServerId>,
    /// The hop that has failed, if both of its ends are alive.
    pub(super) hop: Option<Hop>,
    /// Whether no other chain can help.
    pub(super) is_final: bool,
    /// Whether one chunkserver timed out on its disk or on another one, although all of them answer this client.
    pub(super) is_delay: bool,
}

impl Failure {
    /// Returns a failure that blames no chunkserver. Another chain may do better.
    pub(super) fn of(error: WireError) -> Self {
        Self::blaming(Vec::new(), error)
    }

    fn blaming(blame: Vec<ServerId>, error: WireError) -> Self {
        Self {
            error: Box::new(error),
            blame,
            hop: None,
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
    pub(super) client: &'a Arc<ClientState>,
    /// The file for which the chunk is written.
    owner: Ino,
    /// The write that the chunk is part of.
    origin: &'a Origin,
    bytes_max: u64,
    pub(super) grant: &'a ChunkGrant,
    pub(super) servers: Vec<ServerId>,
    pub(super) began: Instant,
    /// How long the chunkservers may keep the first request in their queues. That time is no sign of trouble.
    pub(super) queue_time: Duration,
}

impl<'a> Chain<'a> {
    pub(super) fn new(
        client: &'a Arc<ClientState>,
        (owner, origin): (Ino, &'a Origin),
        bytes_max: u64,
        grant: &'a ChunkGrant,
    ) -> Self {
        Self {
            client,
            owner,
            origin,
            bytes_max,
            grant,
            servers: grant.replicas.iter().map(|replica| replica.server).collect(),
            began: Instant::now(),
            queue_time: Duration::ZERO,
        }
    }

    /// Returns the main connection to the first chunkserver.
    pub(super) async fn connect(&self) -> Result<Connection, WireError> {
        self.client.servers.connection(&self.client.masters, self.head()?).await
    }

    pub(super) fn head(&self) -> Result<ServerId, WireError> {
        self.servers.first().copied().ok_or_else(|| {
            WireError::new(
                ErrorCode::Protocol,
                format!("the masters assigned no chunkservers to chunk {}", self.grant.chunk),
            )
        })
    }

    /// Returns what the chunkservers need to know about the chunk.
    pub(super) fn spec(&self, file_offset: u64) -> Result<WriteSpec, WireError> {
        let hop = |replica: &gabion_protocol::messages::master::Replica| {
            let address = self.client.servers.address(replica.server).ok_or_else(|| {
                WireError::new(
                    ErrorCode::Protocol,
                    format!(
                        "the masters did not return the address of chunkserver number {}",
                        replica.server
                    ),
                )
            })?;
            Ok(data::Hop {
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
            hint: self.origin.to_hint(),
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
        let patience = |server: &ServerId| self.client.servers.patience(*server);
        self.servers.iter().map(patience).max().unwrap_or(HEDGE_DELAY_MAX)
    }

    pub(super) fn probe(&self) -> Probing<'_> {
        let (servers, masters) = (&self.client.servers, &self.client.masters);
        Box::pin(async move {
            let probing =
                servers.probe_with_help(masters, &self.servers, &self.grant.replicas, servers.stall_timeout());
            let pulses = probing.await;
            for (to, pulse) in self.servers.iter().copied().zip(&pulses) {
                if *pulse == ProbeResult::Indirect {
                    servers.hop_failed(Hop { from: None, to }, Evidence::Broken);
                }
            }
            pulses
        })
    }

    /// Waits until the link to one of the chunkservers is known to be slow.
    pub(super) async fn until_slow(&self) -> Failure {
        let servers = &self.client.servers;
        let slow = servers.until_slow(&self.servers).await;
        let message = format!("the link to {} is much slower than the others", servers.label(slow));
        Failure::of(WireError::new(ErrorCode::Timeout, message))
    }

    /// Waits for the `answer` to the chain's first request, and probes the chunkservers while it does not come.
    pub(super) async fn watch<T>(&self, answer: impl Future<Output = Result<T, WireError>>) -> Result<T, Failure> {
        let mut answer = std::pin::pin!(answer);
        let ClientState { servers, masters, .. } = &**self.client;
        // Reads say nothing about a chunkserver that this client only writes to.
        let usual = self.patience().min(servers.chain_patience());
        let mut patience = self.queue_time + timeout_for(usual, servers.round_trip(masters, &[]));
        // On a slow link, even a small request can queue for seconds behind the streams of others. If the link was already known
        // to be slow, the masters had no better chain.
        let may_leave = servers.slow_among(&self.servers).is_none();
        let waited = || self.began.elapsed().saturating_sub(self.queue_time);
        let mut probing = None;
        let answered = loop {
            tokio::select! {
                biased;
                answered = &mut answer => break answered,
                failure = self.until_slow(), if may_leave => return Err(failure),
                Some(pulses) = OptionFuture::<&mut Probing<'_>>::from(probing.as_mut()) => {
                    probing = None;
                    self.conclude(&pulses, &vec![0; pulses.len()], waited())?;
                    patience = patience.max(self.began.elapsed() / 2);
                }
                () = tokio::time::sleep(patience), if probing.is_none() => probing = Some(self.probe()),
            }
        };
        match answered {
            Ok(value) if !self.queue_time.is_zero() => Ok(value),
            Ok(value) => {
                let took = self.began.elapsed();
                servers.chain_answered(took);
                self.client.test_speed_if_late(&self.servers, took);
                Ok(value)
            }
            Err(error) if error.is(ErrorCause::Deferred) => Err(Failure::of(error)),
            // Each chunkserver that passed the error up the chain has added a line.
            Err(error) => Err(self.blame(error.tried.len(), error, probing).await),
        }
    }

    /// Fails if the chain should be abandoned, given the results of its probes. `stored` has the bytes that each chunkserver
    /// has stored, and `silent` is the time without progress.
    pub(super) fn conclude(&self, pulses: &[ProbeResult], stored: &[u64], silent: Duration) -> Result<(), Failure> {
        let views = pulses.iter().zip(stored).map(|(pulse, stored)| HopView {
            pulse: *pulse,
            stored: *stored,
        });
        let views: Vec<_> = views.collect();
        match decide(&views, silent, self.client.servers.stall_timeout()) {
            ChainDecision::Wait if pulses.first() == Some(&ProbeResult::Indirect) => {
                let message = "not responding to this client, although other chunkservers reach it";
                Err(Failure {
                    hop: self.hop_to(0),
                    ..Failure::of(WireError::new(ErrorCode::Unreachable, message))
                })
            }
            ChainDecision::Wait => {
                self.client.test_speed_if_late(&self.servers, silent);
                Ok(())
            }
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

    /// Finds out which chunkserver or hop is to blame for an `error` at this `position` of the chain. Probes that are already in
    /// flight are reused, because new ones would double the wait for a silent chunkserver.
    pub(super) async fn blame(&self, position: usize, error: WireError, probing: Option<Probing<'_>>) -> Failure {
        if error.code == ErrorCode::BadToken {
            // A new grant has new tokens.
            return Failure::of(error);
        }
        let pulses = match probing {
            Some(probing) => probing.await,
            None => self.probe().await,
        };
        let dead = failed_hops(pulses.into_iter());
        if !dead.is_empty() {
            return Failure::blaming(dead.into_iter().map(|hop| self.servers[hop]).collect(), error);
        }
        let code = error.code;
        let mut failure = Failure {
            is_delay: is_no_answer(&error),
            ..Failure::of(error)
        };
        if code == ErrorCode::Unreachable {
            failure.hop = self.hop_to(position);
        } else if is_the_servers(code) {
            failure.blame.extend(self.culprit(position, code));
        }
        failure
    }

    /// As [`Self::blame`], for an error that a stream has reported. A chunkserver that reports its own failure needs no probe.
    pub(super) async fn stream_failed(
        &self,
        position: usize,
        error: WireError,
        probing: Option<Probing<'_>>,
    ) -> Failure {
        match self.culprit(position, error.code) {
            Some(server) if is_the_servers(error.code) && error.code != ErrorCode::Unreachable => Failure {
                is_delay: error.code == ErrorCode::Timeout,
                ..Failure::blaming(vec![server], error)
            },
            _ => self.blame(position, error, probing).await,
        }
    }

    /// Returns the hop that leads to the chunkserver at `position`.
    fn hop_to(&self, position: usize) -> Option<Hop> {
        let to = *self.servers.get(position)?;
        let from = position.checked_sub(1).map(|above| self.servers[above]);
        Some(Hop { from, to })
    }

    /// Returns the chunkserver to blame for an error that the one at `position` has reported.
    fn culprit(&self, position: usize, code: ErrorCode) -> Option<ServerId> {
        let Hop { from, to } = self.hop_to(position)?;
        Some(match code {
            // The data was damaged on this hop, because every chunkserver verifies before it forwards.
            ErrorCode::ChecksumMismatch => self.client.servers.complained(from, to),
            _ => to,
        })
    }
}

/// Whether `error` says that a chunkserver was silent, or that the connection to it failed.
pub(super) fn is_no_answer(error: &WireError) -> bool {
    matches!(error.code, ErrorCode::Timeout | ErrorCode::Unreachable)
}

/// Whether such an error is the fault of a chunkserver, and not of the grant.
fn is_the_servers(code: ErrorCode) -> bool {
    !matches!(code, ErrorCode::BadToken | ErrorCode::Fenced | ErrorCode::HolderEnded)
}
