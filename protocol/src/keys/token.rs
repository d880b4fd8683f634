//! Tokens: a master's signed permission for one session to read or write one chunk on one server, until a state time.
//!
//! The MAC is made with a key derived from the *target server's* key, so a compromised chunkserver can forge tokens
//! only for itself. Tokens are checked before any IO **[format]**.
//!
//! A read token can be limited to a range of its chunk. Its holder then sees a chunk that has zeros outside that range, and a CRC
//! that says nothing about them. So a reader verifies whole blocks as usual, and needs no knowledge of the limit.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::error::{ErrorCode, WireError};
use crate::ids::{ChunkId, Generation, ReplicaNumber, ServerId, SessionId, StateTime};
use crate::keys::{Key, MAC_BYTES, Purpose};

/// The kind of access that a token permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Mode {
    /// Read and verify the chunk.
    Read,
    /// Write and seal the chunk.
    Write,
}

/// The access that a token permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The chunk.
    pub chunk: ChunkId,
    /// The generation of the chunk; a server that has accepted a later one refuses to write.
    pub generation: Generation,
    /// The number of the replica on the target server.
    pub replica: ReplicaNumber,
    /// The target server, which checks the token.
    pub server: ServerId,
    /// The kind of access.
    pub mode: Mode,
    /// The session of the client that may use the token. Reads do not check it, so a limited token has its [range](Self::range) here.
    pub session: SessionId,
    /// State time at which the token expires.
    pub expires: StateTime,
}

/// Marks a session as the range of a limited token. No state time gets this high.
const LIMITED: u64 = (u32::MAX as u64) << 32;

impl Grant {
    /// Limits a read to the `range` of a chunk that has the CRC `chunk_crc`. `server_key` is the key of the target server.
    #[must_use]
    pub fn limited_to(mut self, range: &Range<u64>, chunk_crc: u32, server_key: &Key) -> Self {
        self.session.random = range.start << 32 | range.end;
        self.session.opened = self.commitment_to(chunk_crc, server_key);
        self
    }

    /// Returns the range of the chunk that may be read; `None` if all of it may.
    #[must_use]
    pub fn range(&self) -> Option<Range<u64>> {
        let SessionId { opened, random } = self.session;
        (opened.0 >= LIMITED).then_some(random >> 32..random & u64::from(u32::MAX))
    }

    /// Returns the CRC to report for a replica that has the CRC `stored`. If that is the one which the masters have recorded, the
    /// result is the one that they have reported, so the reader still notices a wrong replica.
    #[must_use]
    pub fn visible_crc(&self, stored: u32, server_key: &Key) -> u32 {
        match self.range() {
            None => stored,
            Some(range) if self.session.opened == self.commitment_to(stored, server_key) => crc_of_range(&range),
            Some(range) => !crc_of_range(&range),
        }
    }

    /// Returns a value by which the target server recognises `chunk_crc`, and from which the reader cannot learn it.
    fn commitment_to(&self, chunk_crc: u32, server_key: &Key) -> StateTime {
        let facts = crate::messages::encode(&(self.chunk, self.session.random, chunk_crc));
        let [a, b, c, d, ..] = server_key.mac(Purpose::HiddenCrc, &facts);
        StateTime(LIMITED | u64::from(u32::from_le_bytes([a, b, c, d])))
    }
}

/// Returns what stands in for the CRC of a chunk of which only `range` may be read. The true CRC would let the reader check a guess
/// at the other bytes.
#[must_use]
pub fn crc_of_range(range: &Range<u64>) -> u32 {
    crate::checksum::crc(&crate::messages::encode(&(range.start, range.end)))
}

/// A grant and its MAC, made with the key of the target server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The access that the token permits.
    pub grant: Grant,
    mac: [u8; MAC_BYTES],
}

impl Token {
    /// Signs `grant` with `server_key`, the key of the target server.
    #[must_use]
    pub fn sign(grant: Grant, server_key: &Key) -> Self {
        let mac = server_key.mac(Purpose::Token, &crate::messages::encode(&grant));
        Self { grant, mac }
    }

    /// Returns the grant if this token was signed for `server` with `server_key`, permits `mode` and has not expired at
    /// `now`.
    ///
    /// # Errors
    /// [`ErrorCode::BadToken`], with the condition that is not met.
    pub fn check(&self, server: ServerId, server_key: &Key, mode: Mode, now: StateTime) -> Result<Grant, WireError> {
        let refuse = |why: &str| {
            let chunk = self.grant.chunk;
            WireError::new(
                ErrorCode::BadToken,
                format!("cannot use the token for chunk {chunk}: {why}"),
            )
            .help("request a new token from a master")
        };
        if !server_key.verify(Purpose::Token, &crate::messages::encode(&self.grant), &self.mac) {
            return Err(refuse("its signature is not valid for this server"));
        }
        if self.grant.server != server {
            return Err(refuse("it was issued for another server"));
        }
        if self.grant.mode != mode {
            return Err(refuse("it does not permit this operation"));
        }
        if self.grant.expires <= now {
            return Err(refuse("it has expired"));
        }
        Ok(self.grant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Timeline, VolumeId};

    fn grant() -> Grant {
        Grant {
            chunk: ChunkId {
                volume: VolumeId(0),
                timeline: Timeline(1),
                counter: 42,
            },
            generation: Generation(1),
            replica: ReplicaNumber(7),
            server: ServerId(3),
            mode: Mode::Write,
            session: SessionId {
                opened: StateTime(5),
                random: 6,
            },
            expires: StateTime(1000),
        }
    }

    #[test]
    fn every_flipped_bit_is_refused() {
        let key = Key::from_bytes([9; 32]);
        let token = Token::sign(grant(), &key);
        assert!(token.check(ServerId(3), &key, Mode::Write, StateTime(999)).is_ok());
        let bytes = postcard::to_vec(&token).unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(forged) = postcard::from_bytes::<Token>(&bytes) {
                assert!(
                    forged.check(ServerId(3), &key, Mode::Write, StateTime(0)).is_err(),
                    "bit {bit}"
                );
            }
        }
    }

    #[test]
    fn a_token_serves_one_purpose() {
        let key = Key::from_bytes([9; 32]);
        let token = Token::sign(grant(), &key);
        let check = |server, key: &Key, mode, now| token.check(ServerId(server), key, mode, StateTime(now)).is_ok();
        assert!(!check(4, &key, Mode::Write, 0), "another server");
        assert!(!check(3, &Key::from_bytes([8; 32]), Mode::Write, 0), "another key");
        assert!(!check(3, &key, Mode::Read, 0), "another mode");
        assert!(!check(3, &key, Mode::Write, 1000), "expired");
    }

    #[test]
    fn a_limited_token_carries_its_range_and_recognises_the_crc() {
        let (key, range) = (Key::from_bytes([9; 32]), 5..crate::limits::CHUNK_BYTES_MAX);
        assert_eq!((grant().range(), grant().visible_crc(7, &key)), (None, 7));
        let limited = grant().limited_to(&range, 7, &key);
        assert_eq!(limited.range(), Some(range.clone()));
        assert_eq!(limited.visible_crc(7, &key), crc_of_range(&range));
        assert_ne!(limited.visible_crc(8, &key), crc_of_range(&range));
    }

    #[test]
    fn golden_limited_token() {
        let session = grant().limited_to(&(5..300), 7, &Key::from_bytes([9; 32])).session;
        assert_eq!(
            (session.opened.0, session.random),
            (0xffff_ffff_1dc0_e74b, 0x5_0000_012c)
        );
        assert_eq!(crc_of_range(&(5..300)), 0x1536_8930);
    }

    #[test]
    fn golden_token() {
        let bytes = postcard::to_vec(&Token::sign(grant(), &Key::from_bytes([9; 32]))).unwrap();
        assert_eq!(bytes[..12], [0, 1, 42, 1, 7, 3, 1, 5, 6, 0xe8, 7, bytes[11]]);
        assert_eq!(bytes.len(), 11 + MAC_BYTES);
    }
}
