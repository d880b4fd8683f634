//! How the Raft log is encoded on disk **[format]**: entries, vote, committed and purged log ids, membership.
//!
//! Every value starts with a version byte and ends with a CRC-32 of all before it. Integers are big-endian and of
//! fixed width. An entry names its own index and the CRC of the entry before it, so that a hole, a misplaced or a
//! resurrected entry is found, not only a flipped bit:
//!
//! ```text
//! entry:  version u8 | kind u8 | term u64 | leader u64 | index u64 | previous crc u32 | body | crc u32
//! log id: version u8 | present u8 | term u64 | leader u64 | index u64 | crc u32
//! vote:   version u8 | term u64 | leader u64 | committed u8 | crc u32
//! ```
//!
//! `previous crc` is 0 where the entry before was not in the log when the entry was written (the first one, and the
//! first one after a snapshot was installed).

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf as _, BufMut as _, Bytes};
use gabion_protocol::messages;
use openraft::EntryPayload;

use crate::types::{Entry, LogId, LoggedCommand, MasterNode, Membership, Payload, StoredMembership, Vote, log_id};

const VERSION: u8 = 1;
const ENTRY_HEAD: usize = 1 + 1 + 8 + 8 + 8 + 4;
const CRC: usize = 4;

const KIND_BLANK: u8 = 0;
const KIND_COMMAND: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;

/// Why stored bytes do not decode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The value is too short or too long.
    #[error("{what} has an invalid length of {got} bytes")]
    Length {
        /// What was to be decoded.
        what: &'static str,
        /// Number of bytes given.
        got: usize,
    },
    /// The bytes have changed since they were written.
    #[error("{what} is damaged: its CRC is {computed:08x}, but the stored CRC is {stored:08x}")]
    Crc {
        /// What was to be decoded.
        what: &'static str,
        /// CRC of the bytes.
        computed: u32,
        /// CRC stored with them.
        stored: u32,
    },
    /// The value was written by a newer version of this program.
    #[error(
        "{what} was written by a newer version of Gabion: it has format version {got}, but this release reads version \
         {VERSION}"
    )]
    Version {
        /// What was to be decoded.
        what: &'static str,
        /// The format version found.
        got: u8,
    },
    /// The bytes are intact, but this program does not write such a value.
    #[error("cannot decode {what}: {why}")]
    Malformed {
        /// What was to be decoded.
        what: &'static str,
        /// What is wrong.
        why: String,
    },
}

/// Appends the CRC of all bytes.
fn seal(mut bytes: Vec<u8>) -> Vec<u8> {
    let crc = crc32fast::hash(&bytes);
    bytes.put_u32(crc);
    bytes
}

/// Returns the CRC that a sealed value ends with.
fn stored_crc(bytes: &[u8]) -> Option<u32> {
    bytes.last_chunk::<CRC>().map(|crc| u32::from_be_bytes(*crc))
}

/// Checks length, CRC and version of a sealed value, and returns the bytes between the version and the CRC, which are
/// at least `body_min`.
fn open<'a>(what: &'static str, bytes: &'a [u8], body_min: usize) -> Result<&'a [u8], CodecError> {
    let sealed = bytes.split_last_chunk::<CRC>();
    let Some((body @ [version, rest @ ..], crc)) = sealed.filter(|(body, _)| body.len() > body_min) else {
        return Err(CodecError::Length { what, got: bytes.len() });
    };
    let (computed, stored) = (crc32fast::hash(body), u32::from_be_bytes(*crc));
    if computed != stored {
        return Err(CodecError::Crc { what, computed, stored });
    }
    if *version != VERSION {
        return Err(CodecError::Version { what, got: *version });
    }
    Ok(rest)
}

/// Decodes the byte of the boolean `name` in the value `what`.
fn flag(what: &'static str, name: &str, byte: u8) -> Result<bool, CodecError> {
    if byte > 1 {
        return Err(malformed(what, format!("{name} has the invalid value {byte}")));
    }
    Ok(byte == 1)
}

fn malformed(what: &'static str, why: String) -> CodecError {
    CodecError::Malformed { what, why }
}

/// A membership as it is stored, in postcard: the sets of voters, and all members.
type StoredMembers = (Vec<BTreeSet<u64>>, BTreeMap<u64, MasterNode>);

fn membership_body(membership: &Membership) -> Result<Vec<u8>, CodecError> {
    let nodes = membership.nodes().map(|(id, node)| (*id, node.clone()));
    let stored: StoredMembers = (membership.get_joint_config().clone(), nodes.collect());
    postcard::to_vec(&stored).map_err(|error| malformed("membership", error.to_string()))
}

fn membership_from(body: &[u8]) -> Result<Membership, CodecError> {
    let malformed = |why| malformed("membership", why);
    let (configs, nodes) = messages::decode::<StoredMembers>(body).map_err(|error| malformed(error.to_string()))?;
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|error| malformed(error.to_string()))
}

/// Encodes an entry's payload as its kind and body; disk and wire share this.
pub(crate) fn payload_parts(payload: &Payload) -> Result<(u8, Bytes), CodecError> {
    Ok(match payload {
        EntryPayload::Blank => (KIND_BLANK, Bytes::new()),
        EntryPayload::Normal(command) => (KIND_COMMAND, command.0.clone()),
        EntryPayload::Membership(membership) => (KIND_MEMBERSHIP, membership_body(membership)?.into()),
    })
}

/// Decodes what [`payload_parts`] has encoded.
pub(crate) fn payload_from(kind: u8, body: Bytes) -> Result<Payload, CodecError> {
    match kind {
        KIND_BLANK if body.is_empty() => Ok(EntryPayload::Blank),
        KIND_COMMAND => Ok(EntryPayload::Normal(LoggedCommand(body))),
        KIND_MEMBERSHIP => Ok(EntryPayload::Membership(membership_from(&body)?)),
        other => Err(CodecError::Malformed {
            what: "log entry",
            why: format!("invalid payload of kind {other} and {} bytes", body.len()),
        }),
    }
}

/// A log entry as it is stored, with the CRCs that chain it to its neighbours.
#[derive(Debug, Clone)]
pub(crate) struct StoredEntry {
    pub(crate) entry: Entry,
    /// The CRC of the entry before it; 0 if there was none in the log.
    pub(crate) previous: u32,
    /// The CRC of this entry, which the next one names as `previous`.
    pub(crate) crc: u32,
}

/// Encodes `entry` as the successor of an entry with the CRC `previous`. Returns the bytes and the entry's own CRC.
pub(crate) fn encode_entry(entry: &Entry, previous: u32) -> Result<(Vec<u8>, u32), CodecError> {
    let (kind, body) = payload_parts(&entry.payload)?;
    let id = entry.log_id;
    let mut bytes = Vec::with_capacity(ENTRY_HEAD + body.len() + CRC);
    bytes.push(VERSION);
    bytes.push(kind);
    bytes.put_u64(id.leader_id.term);
    bytes.put_u64(id.leader_id.node_id);
    bytes.put_u64(id.index);
    bytes.put_u32(previous);
    bytes.extend_from_slice(&body);
    let bytes = seal(bytes);
    let crc = stored_crc(&bytes).unwrap_or_default();
    Ok((bytes, crc))
}

/// Returns the length that [`encode_entry`] gives `entry`.
pub(crate) fn entry_bytes(entry: &Entry) -> u64 {
    let body = payload_parts(&entry.payload).map_or(0, |(_, body)| body.len());
    (ENTRY_HEAD + body + CRC) as u64
}

/// Decodes an entry. Its command is a slice of `bytes`, so nothing is copied.
pub(crate) fn decode_entry(bytes: &Bytes) -> Result<StoredEntry, CodecError> {
    let what = "log entry";
    let mut head = open(what, bytes, ENTRY_HEAD - 1)?;
    let kind = head.get_u8();
    let (term, leader, index, previous) = (head.get_u64(), head.get_u64(), head.get_u64(), head.get_u32());
    let body = bytes.slice(ENTRY_HEAD..bytes.len() - CRC);
    Ok(StoredEntry {
        entry: Entry {
            log_id: log_id(term, leader, index),
            payload: payload_from(kind, body)?,
        },
        previous,
        crc: stored_crc(bytes).unwrap_or_default(),
    })
}

/// Encodes a log id that may be absent.
pub(crate) fn encode_log_id(id: Option<&LogId>) -> Vec<u8> {
    let mut bytes = vec![VERSION, u8::from(id.is_some())];
    let id = id.copied().unwrap_or_else(|| log_id(0, 0, 0));
    for number in [id.leader_id.term, id.leader_id.node_id, id.index] {
        bytes.put_u64(number);
    }
    seal(bytes)
}

/// Decodes what [`encode_log_id`] has encoded.
pub(crate) fn decode_log_id(bytes: &[u8]) -> Result<Option<LogId>, CodecError> {
    let what = "log id";
    let mut body = open(what, bytes, 25)?;
    if body.len() != 25 {
        return Err(CodecError::Length { what, got: bytes.len() });
    }
    let present = body.get_u8();
    let id = log_id(body.get_u64(), body.get_u64(), body.get_u64());
    Ok(flag(what, "presence", present)?.then_some(id))
}

/// Encodes a vote.
pub(crate) fn encode_vote(vote: &Vote) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    bytes.put_u64(vote.leader_id.term);
    bytes.put_u64(vote.leader_id.node_id);
    bytes.push(u8::from(vote.committed));
    seal(bytes)
}

/// Decodes what [`encode_vote`] has encoded.
pub(crate) fn decode_vote(bytes: &[u8]) -> Result<Vote, CodecError> {
    let what = "vote";
    let mut body = open(what, bytes, 17)?;
    if body.len() != 17 {
        return Err(CodecError::Length { what, got: bytes.len() });
    }
    let (term, leader) = (body.get_u64(), body.get_u64());
    Ok(match flag(what, "committed", body.get_u8())? {
        false => Vote::new(term, leader),
        true => Vote::new_committed(term, leader),
    })
}

/// How far the state machine has applied the log; each write of state rows contains it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppliedState {
    pub last: Option<LogId>,
    pub membership: StoredMembership,
    /// Every master id that was ever a member. An id is never used again, because its directory may be lost.
    pub seen: BTreeSet<u64>,
}

/// Encodes an [`AppliedState`].
pub(crate) fn encode_applied(state: &AppliedState) -> Result<Vec<u8>, CodecError> {
    let mut bytes = vec![VERSION];
    bytes.extend_from_slice(&encode_log_id(state.last.as_ref()));
    bytes.extend_from_slice(&encode_log_id(state.membership.log_id().as_ref()));
    bytes.extend_from_slice(&u32::try_from(state.seen.len()).unwrap_or(u32::MAX).to_be_bytes());
    for id in &state.seen {
        bytes.put_u64(*id);
    }
    bytes.extend_from_slice(&membership_body(state.membership.membership())?);
    Ok(seal(bytes))
}

/// Decodes what [`encode_applied`] has encoded.
pub(crate) fn decode_applied(bytes: &[u8]) -> Result<AppliedState, CodecError> {
    let what = "applied state";
    const ID: usize = 1 + 25 + CRC;
    let mut body = open(what, bytes, 2 * ID + 4)?;
    let (last, changed) = (decode_log_id(&body[..ID])?, decode_log_id(&body[ID..2 * ID])?);
    body.advance(2 * ID);
    let count = body.get_u32() as usize;
    if body.len() / 8 < count {
        return Err(CodecError::Length { what, got: bytes.len() });
    }
    let seen = (0..count).map(|_| body.get_u64()).collect();
    Ok(AppliedState {
        last,
        membership: StoredMembership::new(changed, membership_from(body)?),
        seen,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn node(number: u16) -> MasterNode {
        MasterNode {
            raft_address: format!("m:{number}"),
            client_address: format!("c:{number}"),
        }
    }

    fn membership() -> Membership {
        let nodes: BTreeMap<_, _> = [(1, node(1)), (2, node(2))].into();
        Membership::new(vec![[1, 2].into()], nodes).unwrap()
    }

    fn entries() -> [(Entry, &'static str); 3] {
        let entry = |index, payload| Entry {
            log_id: log_id(3, 2, index),
            payload,
        };
        [
            (
                entry(1, EntryPayload::Blank),
                "0100000000000000000300000000000000020000000000000001000000001a46c3a5",
            ),
            (
                entry(2, EntryPayload::Normal(LoggedCommand(Bytes::from_static(b"do")))),
                "01010000000000000003000000000000000200000000000000020a0b0c0d646f",
            ),
            (
                entry(3, EntryPayload::Membership(membership())),
                "0102000000000000000300000000000000020000000000000003",
            ),
        ]
    }

    #[test]
    fn golden_entries() {
        for ((entry, golden), previous) in entries().into_iter().zip([0, 0x0a0b_0c0d, 7]) {
            let (bytes, crc) = encode_entry(&entry, previous).unwrap();
            assert!(hex(&bytes).starts_with(golden), "{}", hex(&bytes));
            let back = decode_entry(&bytes.into()).unwrap();
            assert_eq!((back.entry, back.previous, back.crc), (entry, previous, crc));
        }
    }

    #[test]
    fn golden_vote_ids_and_state() {
        let vote = Vote::new_committed(5, 2);
        assert_eq!(hex(&encode_vote(&vote)), "0100000000000000050000000000000002012b51e0fc");
        assert_eq!(decode_vote(&encode_vote(&vote)).unwrap(), vote);
        assert_eq!(decode_vote(&encode_vote(&Vote::new(5, 2))).unwrap(), Vote::new(5, 2));
        let id = Some(log_id(1, 2, 3));
        assert_eq!(
            hex(&encode_log_id(id.as_ref())),
            "0101000000000000000100000000000000020000000000000003dd233ad4"
        );
        assert_eq!(decode_log_id(&encode_log_id(id.as_ref())).unwrap(), id);
        assert_eq!(decode_log_id(&encode_log_id(None)).unwrap(), None);
        let state = AppliedState {
            last: id,
            membership: StoredMembership::new(id, membership()),
            seen: [1, 2, 9].into(),
        };
        let bytes = encode_applied(&state).unwrap();
        assert_eq!(decode_applied(&bytes).unwrap(), state);
        let id_hex = "0101000000000000000100000000000000020000000000000003dd233ad4";
        let rest = "00000003000000000000000100000000000000020000000000000009010201020201036d3a3103633a3102036d3a3203633a32f49c7f88";
        assert_eq!(hex(&bytes), format!("01{id_hex}{id_hex}{rest}"));
        let empty = AppliedState::default();
        assert_eq!(decode_applied(&encode_applied(&empty).unwrap()).unwrap(), empty);
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_an_error() {
        let (bytes, _) = encode_entry(&entries()[2].0, 7).unwrap();
        let vote = encode_vote(&Vote::new(1, 1));
        let id = encode_log_id(None);
        for at in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[at / 8] ^= 1 << (at % 8);
            assert!(decode_entry(&bad.into()).is_err(), "bit {at}");
        }
        for cut in 0..bytes.len() {
            assert!(decode_entry(&Bytes::copy_from_slice(&bytes[..cut])).is_err());
        }
        for cut in 0..vote.len() {
            assert!(decode_vote(&vote[..cut]).is_err());
        }
        for cut in 0..id.len() {
            assert!(decode_log_id(&id[..cut]).is_err());
        }
    }
}
