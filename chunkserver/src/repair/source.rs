//! Reads a chunk from the servers that have it, one after the other, until one sends the right bytes.
//!
//! Wrong bytes were either damaged in transit, or the source has a bad replica. The source is asked to verify its replica, and
//! quarantines it itself.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use gabion_protocol::frame::Kind;
use gabion_protocol::hint::Hint;
use gabion_protocol::messages::data::{ReplicaCheck, Request, Response};
use gabion_protocol::messages::master::{OrderResult, ServerAccess};
use gabion_protocol::net::Connection;
use gabion_protocol::token::{Grant, Token};
use gabion_protocol::{ChunkId, Ino};

use super::context::PacketSource;
use super::orders::Latest;
use crate::erasure::Purpose;
use crate::peers::{Peers, unexpected};
use crate::sources::{Failure, ask, check_indexed, read_blocks};
use crate::storage::Packet;

/// Timeout for a source to re-read a whole replica.
const VERIFY: Duration = Duration::from_secs(120);

/// A replica on another server.
pub(super) struct Source {
    connection: Connection,
    /// The token with which the reading began.
    token: Token,
    latest: Latest,
    /// Length and CRC of the chunk, as the masters have them.
    known: (u64, u32),
}

impl Source {
    /// Returns the token that the masters sent last.
    fn token(&self) -> Token {
        let order = self.latest.borrow();
        let newest = order.source_on(self.token.grant.server);
        newest.map_or(self.token, |source| source.token)
    }

    /// Returns the file that the chunk was written for, its offset there and its hint. Salvage needs them in every replica.
    pub(super) async fn describe(&self) -> Result<(Ino, u64, Hint), Failure> {
        let request = Request::DescribeReplica { token: self.token() };
        let Response::Replica(record) = ask(&self.connection, &request).await?.0 else {
            return Err(unexpected(self.token.grant.server).into());
        };
        check_indexed((record.length, record.crc), self.known)?;
        Ok((record.owner, record.file_offset, record.hint))
    }

    /// Reads the whole blocks in `range`, and checks them against their CRCs.
    pub(super) async fn read(&self, range: Range<u64>) -> Result<Packet, Failure> {
        read_blocks(&self.connection, Purpose::Background, (self.token(), self.known), range).await
    }

    /// Asks the source to re-read its replica. The source reports damage itself. If the replica is intact but differs from the masters'
    /// metadata, this returns the result to report.
    pub(super) async fn verify(self) -> Option<OrderResult> {
        let request = Request::Verify { token: self.token };
        let asked = self.connection.call(Kind::DataRequest, &request, Bytes::new(), VERIFY);
        let Grant { chunk, server, .. } = self.token.grant;
        match asked.await {
            Ok((Response::Verified(ReplicaCheck::Good { length, crc }), _)) if (length, crc) != self.known => {
                return Some(OrderResult::SourceDiffers {
                    chunk,
                    server,
                    replica: self.token.grant.replica,
                    what: format!(
                        "the replica ({length} bytes, checksum {crc:08x}) matches the checksums stored with it, but \
                         does not match the masters' metadata for this chunk"
                    ),
                });
            }
            Ok((answer, _)) => tracing::info!(%chunk, %server, ?answer, "the source has verified its replica"),
            Err(error) => tracing::debug!(%chunk, %server, %error, "cannot ask the source to verify its replica"),
        }
        None
    }
}

impl PacketSource for Source {
    fn packet(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(self.read(range))
    }
}

/// The attempts to read one chunk from its sources.
pub(super) struct Attempts<'a> {
    peers: &'a Peers,
    latest: &'a Latest,
    known: (u64, u32),
    suspects: &'a mut Vec<Source>,
    reasons: Vec<String>,
}

impl<'a> Attempts<'a> {
    /// Begins to read a chunk that has the length and CRC `known`. Sources that send wrong bytes are added to `suspects`.
    pub(super) fn new(peers: &'a Peers, latest: &'a Latest, known: (u64, u32), suspects: &'a mut Vec<Source>) -> Self {
        Self {
            peers,
            latest,
            known,
            suspects,
            reasons: Vec::new(),
        }
    }

    /// Connects to a source; returns `None` if that fails.
    pub(super) async fn connect(&mut self, access: &ServerAccess, token: Token) -> Option<Source> {
        let connected = self.peers.connection(access.server, Some(access)).await;
        let failed = |error| self.note(format!("chunkserver number {}: {error}", access.server));
        Some(Source {
            connection: connected.map_err(failed).ok()?,
            token,
            latest: self.latest.clone(),
            known: self.known,
        })
    }

    /// Records that reading from `source` has failed, so that the next one can be tried.
    ///
    /// # Errors
    /// `failure`, if it is not the source's.
    pub(super) fn failed(&mut self, source: Source, failure: Failure) -> Result<(), Failure> {
        let Grant { chunk, server, .. } = source.token.grant;
        self.note(format!("chunkserver number {server}: {failure}"));
        match failure {
            Failure::Source(error) => self.peers.drop_timed_out(server, &source.connection, &error),
            Failure::Wrong(what) => {
                tracing::warn!(%chunk, from = %server, what, "received incorrect data while copying a replica");
                self.suspects.push(source);
            }
            Failure::Own(_) | Failure::Dropped => return Err(failure),
        }
        Ok(())
    }

    /// Records why an attempt has failed.
    pub(super) fn note(&mut self, reason: String) {
        self.reasons.push(reason);
    }

    /// Returns the failure after every source of `chunk` was tried.
    pub(super) fn into_failure(mut self, chunk: ChunkId) -> Failure {
        if self.reasons.is_empty() {
            self.note("the masters did not provide a chunkserver to copy it from".to_owned());
        }
        Failure::Wrong(format!("cannot read chunk {chunk}: {}", self.reasons.join("; ")))
    }
}
