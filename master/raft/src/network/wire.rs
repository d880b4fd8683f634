//! The messages between masters **[format]**. They are Gabion's own, except for openraft's votes and log ids, whose encoding
//! the golden tests pin.
//!
//! There are single requests with one response each, and one kind of stream, for appends. postcard numbers variants and
//! fields by position, so a new variant goes last and a struct never changes. The message of an append contains the heads of
//! the entries, and the payload their bodies; the payload's CRC is in the message.

use bytes::Bytes;
use gabion_protocol::health::Overview;
use gabion_protocol::messages::master::{HeldRoots, Program};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};

use crate::directory::acked_states::AckedState;
use crate::fleet::HeartbeatView;
use crate::leadership::fitness::survey::NetworkReport;
use crate::log::codec::{self, CodecError};
use crate::network::addresses::book::Profile;
use crate::network::second_opinion::Attempt;
use crate::snapshots::SnapshotFile;
use crate::space::DiskSpace;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// A request with one response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Asks whether the master is new, and for its last log index.
    Status,
    /// Asks for a vote.
    Vote(AskVote),
    /// Asks whether the master would give its vote, without any effect.
    PreVote(AskVote),
    /// One append with one response: a heartbeat.
    Append(Append),
    /// Asks the master to stand for election at once.
    TransferLeader { from: Vote, to: u64, last: Option<LogId> },
    /// Announces a snapshot, and asks which bytes of it are there already.
    OfferSnapshot {
        last: Option<LogId>,
        files: Vec<SnapshotFile>,
    },
    /// A part of a file of the announced snapshot; its bytes are the payload.
    SnapshotPart { file: u32, offset: u64, crc: u32 },
    /// Asks to install the snapshot, all parts of which were sent.
    InstallSnapshot { vote: Vote, last: Option<LogId> },
    /// Asks what the sender of the request has acknowledged to have on its disk.
    Acked,
    /// Asks for the free space on the master's disk.
    Space,
    /// Asks when the master received the chunkservers' heartbeats.
    HeartbeatView,
    /// Asks the leader for its overview of the cluster.
    Overview,
    /// Asks which program the master runs.
    Program,
    /// Reports the sender's addresses and settings, and asks for those of the receiver.
    Profile(Profile),
    /// Reports the sender's root keys, and asks for those of the receiver.
    Roots(HeldRoots),
    /// Tests the link with a payload, which is ignored.
    Probe,
    /// Asks what the master sees of the network.
    NetworkReport,
    /// Asks whether the master can open a TCP connection to a server's address.
    TryAddress(String),
}

/// The response to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    /// To `Status`.
    Status {
        /// Whether the master has never voted or logged anything.
        pristine: bool,
        /// Index of its last log entry.
        last_index: u64,
    },
    /// To `Vote` and `PreVote`.
    Vote {
        vote: Vote,
        granted: bool,
        last: Option<LogId>,
    },
    /// To `Append`, and to each append of a stream.
    Append(AppendAnswer),
    /// To `TransferLeader`.
    TransferLeader(TransferAnswer),
    /// To `OfferSnapshot`: for each file, how many of its first bytes are there.
    Have(Vec<u64>),
    /// To `SnapshotPart`.
    PartStored,
    /// To `InstallSnapshot`: the vote that the receiver knows.
    Installed { vote: Vote },
    /// To `Acked`.
    Acked(AckedState),
    /// To `Space`.
    Space(DiskSpace),
    /// To `HeartbeatView`.
    HeartbeatView(HeartbeatView),
    /// To `Overview`.
    Overview(Box<Overview>),
    /// To `Program`.
    Program(Program),
    /// To `Profile`.
    Profile(Profile),
    /// To `Roots`.
    Roots(HeldRoots),
    /// To `Probe`.
    Probed,
    /// To `NetworkReport`.
    NetworkReport(NetworkReport),
    /// To `TryAddress`.
    TriedAddress(Attempt),
}

/// The request for a vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AskVote {
    /// The candidate's vote for itself.
    pub(crate) vote: Vote,
    last: Option<LogId>,
    leadership_transfer: bool,
}

impl Request {
    /// Returns the sender's vote, if the request can change the Raft state of its receiver.
    pub(crate) fn vote(&self) -> Option<Vote> {
        match self {
            Self::Vote(ask) | Self::PreVote(ask) => Some(ask.vote),
            Self::Append(append) => Some(append.vote),
            Self::TransferLeader { from: vote, .. } | Self::InstallSnapshot { vote, .. } => Some(*vote),
            _ => None,
        }
    }
}

impl From<VoteRequest<TypeConfig>> for AskVote {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote,
            last: request.last_log_id,
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl From<AskVote> for VoteRequest<TypeConfig> {
    fn from(ask: AskVote) -> Self {
        let last_log_id = ask.last;
        // The message does not name the leader that hands over. But its successor stands only with all of that leader's
        // entries, so the last entry names it.
        let author = last_log_id.map(|last| Vote::new_committed(last.leader_id.term, last.leader_id.node_id));
        Self {
            vote: ask.vote,
            last_log_id,
            leadership_transfer_from: author.filter(|_| ask.leadership_transfer),
        }
    }
}

impl From<VoteResponse<TypeConfig>> for Response {
    fn from(response: VoteResponse<TypeConfig>) -> Self {
        Self::Vote {
            vote: response.vote,
            granted: response.vote_granted,
            last: response.last_log_id,
        }
    }
}

/// The answer to a request to take over leadership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TransferAnswer {
    /// The receiver stands for election.
    Accepted,
    /// The receiver knows a newer vote.
    VoteChanged { expected: Vote, actual: Vote },
    /// The receiver's log lacks entries.
    LogNotFlushed {
        expected: Option<LogId>,
        actual: Option<LogId>,
    },
}

/// The head of an entry, whose body is a part of the payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct EntryHead {
    id: LogId,
    kind: u8,
    len: u32,
}

/// A request to append entries to the log; without entries it is a heartbeat, or updates the committed log id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Append {
    /// The leader's vote.
    pub(crate) vote: Vote,
    previous: Option<LogId>,
    commit: Option<LogId>,
    entries: Vec<EntryHead>,
    payload_crc: u32,
}

impl Append {
    /// Encodes openraft's request as a message and its payload.
    pub(crate) fn encode(request: AppendEntriesRequest<TypeConfig>) -> Result<(Self, Bytes), CodecError> {
        let mut heads = Vec::with_capacity(request.entries.len());
        let mut bodies = Vec::with_capacity(request.entries.len());
        for entry in &request.entries {
            let (kind, body) = codec::payload_parts(&entry.payload)?;
            heads.push(EntryHead {
                id: entry.log_id,
                kind,
                len: u32::try_from(body.len()).unwrap_or(u32::MAX),
            });
            bodies.push(body);
        }
        let payload: Bytes = if let [only] = bodies.as_slice() {
            only.clone()
        } else {
            bodies.concat().into()
        };
        let message = Self {
            vote: request.vote,
            previous: request.prev_log_id,
            commit: request.leader_commit,
            entries: heads,
            payload_crc: crc32fast::hash(&payload),
        };
        Ok((message, payload))
    }

    /// Decodes what [`Self::encode`] has encoded. The entries' bodies are slices of one copy of `payload`: the log's tail
    /// cache keeps them for long, and a slice of the payload itself would keep its whole pooled buffer, which is many times
    /// larger.
    pub(crate) fn decode(self, payload: &Bytes) -> Result<AppendEntriesRequest<TypeConfig>, CodecError> {
        let what = "append request";
        let computed = crc32fast::hash(payload);
        if computed != self.payload_crc {
            let stored = self.payload_crc;
            return Err(CodecError::Crc { what, computed, stored });
        }
        let got = payload.len();
        let mut rest = Bytes::copy_from_slice(payload);
        let mut entries = Vec::with_capacity(self.entries.len());
        for head in self.entries {
            let len = head.len as usize;
            if rest.len() < len {
                return Err(CodecError::Length { what, got });
            }
            entries.push(Entry {
                log_id: head.id,
                payload: codec::payload_from(head.kind, rest.split_to(len))?,
            });
        }
        if !rest.is_empty() {
            return Err(CodecError::Length { what, got });
        }
        Ok(AppendEntriesRequest {
            vote: self.vote,
            prev_log_id: self.previous,
            entries,
            leader_commit: self.commit,
        })
    }
}

/// The answer to an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendAnswer {
    /// The log matches the leader's up to this entry.
    Matches(Option<LogId>),
    /// The log has another entry, or none, at this log id.
    Conflict(LogId),
    /// The receiver knows a newer vote.
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendAnswer {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(last) => Self::Matches(last),
            Err(AppendError::Conflict { log_id, hint: _ }) => Self::Conflict(log_id),
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl From<AppendAnswer> for AppendResult<TypeConfig> {
    fn from(answer: AppendAnswer) -> Self {
        match answer {
            AppendAnswer::Matches(last) => Ok(last),
            AppendAnswer::Conflict(id) => Err(AppendError::Conflict { log_id: id, hint: None }),
            AppendAnswer::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        }
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::{decode, encode};
    use openraft::EntryPayload;

    use super::*;
    use crate::space::Level;
    use crate::types::{LoggedCommand, log_id};
    use gabion_protocol::paths::Link;

    fn append() -> AppendEntriesRequest<TypeConfig> {
        let command = |index, text: &'static str| Entry {
            log_id: log_id(2, 1, index),
            payload: EntryPayload::Normal(LoggedCommand(text.into())),
        };
        AppendEntriesRequest {
            vote: Vote::new_committed(2, 1),
            prev_log_id: Some(log_id(1, 3, 6)),
            entries: vec![command(7, "seven"), command(8, "eight")],
            leader_commit: Some(log_id(1, 3, 5)),
        }
    }

    #[test]
    fn golden_append() {
        let (message, payload) = Append::encode(append()).unwrap();
        assert_eq!(&payload[..], b"seveneight");
        let bytes = encode(&Request::Append(message.clone()));
        let mut expected = vec![3, 2, 1, 1, 1, 1, 3, 6, 1, 1, 3, 5, 2, 2, 1, 7, 1, 5, 2, 1, 8, 1, 5];
        // postcard writes the CRC as a varint.
        expected.extend([0xaa; 0]);
        assert_eq!(&bytes[..expected.len()], &expected[..]);
        let back = message.decode(&payload).unwrap();
        assert_eq!(format!("{back:?}"), format!("{:?}", append()));
    }

    /// A late request must not lift the lease of a newer leader.
    #[test]
    fn a_hand_over_lifts_only_the_lease_of_the_leader_that_ordered_it() {
        for from in [None, Some(Vote::new_committed(4, 3))] {
            let sent = VoteRequest::<TypeConfig> {
                vote: Vote::new(5, 2),
                last_log_id: Some(log_id(4, 3, 9)),
                leadership_transfer_from: from,
            };
            assert_eq!(VoteRequest::from(AskVote::from(sent.clone())), sent);
        }
    }

    #[test]
    fn golden_requests_and_responses() {
        let vote = Vote::new(5, 2);
        let id = log_id(4, 3, 9);
        let ask = AskVote {
            vote,
            last: Some(id),
            leadership_transfer: true,
        };
        let file = SnapshotFile {
            name: "a".into(),
            bytes: 3,
            crc: 1,
        };
        let profile = Profile {
            raft: Some(crate::OwnAddress {
                address: "r".into(),
                is_advertised: true,
            }),
            client: None,
            settings: [("k".into(), "v".into())].into(),
        };
        let (number, fingerprint) = (2, [3; 8]);
        let held = HeldRoots {
            oldest: 1,
            roots: vec![gabion_protocol::messages::master::RootId { number, fingerprint }],
        };
        let requests = [
            (Request::Status, vec![0]),
            (Request::Vote(ask.clone()), vec![1, 5, 2, 0, 1, 4, 3, 9, 1]),
            (Request::PreVote(ask), vec![2, 5, 2, 0, 1, 4, 3, 9, 1]),
            (
                Request::TransferLeader {
                    from: vote,
                    to: 3,
                    last: None,
                },
                vec![4, 5, 2, 0, 3, 0],
            ),
            (
                Request::OfferSnapshot {
                    last: Some(id),
                    files: vec![file],
                },
                vec![5, 1, 4, 3, 9, 1, 1, b'a', 3, 1],
            ),
            (
                Request::SnapshotPart {
                    file: 1,
                    offset: 2,
                    crc: 3,
                },
                vec![6, 1, 2, 3],
            ),
            (Request::InstallSnapshot { vote, last: None }, vec![7, 5, 2, 0, 0]),
            (Request::Acked, vec![8]),
            (Request::Space, vec![9]),
            (Request::HeartbeatView, vec![10]),
            (Request::Overview, vec![11]),
            (Request::Program, vec![12]),
            (
                Request::Profile(profile.clone()),
                vec![13, 1, 1, b'r', 1, 0, 1, 1, b'k', 1, b'v'],
            ),
            (Request::Roots(held.clone()), vec![14, 1, 1, 2, 3, 3, 3, 3, 3, 3, 3, 3]),
            (Request::Probe, vec![15]),
            (Request::NetworkReport, vec![16]),
            (Request::TryAddress("a".into()), vec![17, 1, b'a']),
        ];
        for (request, golden) in requests {
            assert_eq!(encode(&request), golden);
            assert_eq!(decode::<Request>(&golden).unwrap(), request);
        }
        let responses = [
            (
                Response::Status {
                    pristine: true,
                    last_index: 7,
                },
                vec![0, 1, 7],
            ),
            (
                Response::Vote {
                    vote,
                    granted: true,
                    last: None,
                },
                vec![1, 5, 2, 0, 1, 0],
            ),
            (
                Response::Append(AppendAnswer::Matches(Some(id))),
                vec![2, 0, 1, 4, 3, 9],
            ),
            (Response::Append(AppendAnswer::Conflict(id)), vec![2, 1, 4, 3, 9]),
            (Response::Append(AppendAnswer::HigherVote(vote)), vec![2, 2, 5, 2, 0]),
            (Response::TransferLeader(TransferAnswer::Accepted), vec![3, 0]),
            (Response::Have(vec![1, 2]), vec![4, 2, 1, 2]),
            (Response::PartStored, vec![5]),
            (Response::Installed { vote }, vec![6, 5, 2, 0]),
            (
                Response::Acked(AckedState {
                    voted: Some(vote.leader_id),
                    matched: Some((id.leader_id, id)),
                }),
                vec![7, 1, 5, 2, 1, 4, 3, 4, 3, 9],
            ),
            (
                Response::Space(DiskSpace {
                    level: Level::Low,
                    free: 2,
                    needed: 3,
                    dir: "d".into(),
                }),
                vec![8, 1, 2, 3, 1, b'd'],
            ),
            (
                Response::HeartbeatView(HeartbeatView {
                    listened_ms: 200,
                    silent_ms: vec![(gabion_protocol::ServerId(3), 4)],
                }),
                vec![9, 200, 1, 1, 3, 4],
            ),
            (Response::Program(Program::from_level(3)), vec![11, 3, 0, 0]),
            (
                Response::Profile(profile),
                vec![12, 1, 1, b'r', 1, 0, 1, 1, b'k', 1, b'v'],
            ),
            (Response::Roots(held), vec![13, 1, 1, 2, 3, 3, 3, 3, 3, 3, 3, 3]),
            (Response::Probed, vec![14]),
            (Response::TriedAddress(Attempt::Failed), vec![16, 0]),
            (Response::TriedAddress(Attempt::Connected), vec![16, 1]),
            (Response::TriedAddress(Attempt::SameMachine), vec![16, 2]),
            (
                Response::NetworkReport(NetworkReport {
                    links: (5..)
                        .zip([
                            Link::Good,
                            Link::Narrow,
                            Link::Lossy,
                            Link::Slow,
                            Link::Choked,
                            Link::Cut,
                        ])
                        .collect(),
                    relayed: vec![crate::Relay {
                        leader: 2,
                        machine: [10, 0, 0, 7].into(),
                        tag: gabion_protocol::machine::MachineTag([9; 4]),
                        is_client: true,
                        has_failed: false,
                    }],
                    chunkservers: 3,
                }),
                vec![
                    15, 6, 5, 0, 6, 1, 7, 2, 8, 3, 9, 4, 10, 5, 1, 2, 0, 10, 0, 0, 7, 9, 9, 9, 9, 1, 0, 3,
                ],
            ),
        ];
        for (response, golden) in responses {
            assert_eq!(encode(&response), golden);
            assert_eq!(decode::<Response>(&golden).unwrap(), response);
        }
    }

    #[test]
    fn a_damaged_append_is_an_error() {
        let (message, payload) = Append::encode(append()).unwrap();
        let mut bad = payload.to_vec();
        bad[3] ^= 1;
        assert!(message.clone().decode(&bad.into()).is_err());
        assert!(message.clone().decode(&payload.slice(1..)).is_err());
        let mut longer = message;
        longer.entries[1].len = 6;
        assert!(longer.decode(&payload).is_err());
    }
}
