//! Versions and Object Lock.
//!
//! | module | subject |
//! |---|---|
//! | `closed` | closed drafts, symlinks and expiry, compared with a model, from feature level 6 on |
//! | `imports` | versions that keep the time which they had in another store |
//! | `limit` | the operator's limit on retentions and on the locks of snapshots |
//! | `model` | random commands of three keys under a jumping clock, compared with a list of versions for each path |
//! | `moves` | renames of directories, in one step and in several |
//! | `neighbours` | the quotas of subdirectories, the settings in snapshots, and the files of a gateway |
//! | `ordinary` | hard links, long names, forecasts of writes, the trash and copies, from feature level 5 on |
//! | `objects` | the locks of S3 keys that end in a slash, and the encoding of rewritten objects |
//! | `past` | who may read earlier states, the history of a path, and the snapshots of the directories above |
//! | `restores` | the permissions of removed directories, entries inside the trash, and the right to a history |
//! | `rules` | trees, links, quotas, limits and costs at feature level 4 |

use std::collections::BTreeMap;

use gabion_protocol::access::Right;
use gabion_protocol::checksum::crc;
use gabion_protocol::messages::master::{
    AttributeFilter, ChangeOptions, ChangedRange, Edit, EditAction, KeyQuery, ListedVersion, QuotaChange, QuotaLimits,
    RangeChanges, Retention, RetentionMode, SealedChunk, VersionAction, VersionChange, VersionId,
};
use gabion_state::read::key_listing::Budget;

use super::*;
use crate::access::{grant, identity};

mod closed;
mod imports;
mod limit;
mod model;
mod moves;
mod neighbours;
mod objects;
mod ordinary;
mod past;
mod restores;
mod rules;

const DAY_MS: u64 = 86_400_000;
const LAG_MS: u64 = key::Deadline::LAG_MS;
const UNLIMITED: Budget = Budget {
    names: usize::MAX,
    bytes: usize::MAX,
};

/// A state machine with the directory `/v`, and the bytes of its chunks.
struct World {
    machine: Machine,
    client: Client,
    /// The key that sends the commands: the operator `root`, `manager`, `writer`, or `guest`, which may only write `/v/d`.
    key: &'static str,
    wall_ms: i64,
    chunks: BTreeMap<ChunkId, Vec<u8>>,
}

impl World {
    fn new() -> Self {
        let mut machine = Machine::new();
        machine.apply(&Command::SetLevel { level: 4 }).0.unwrap();
        for (key, at, right) in [
            ("manager", "/", Right::Write),
            ("manager", "/v", Right::Manage),
            ("writer", "/", Right::Write),
            ("guest", "/v/d", Right::Write),
        ] {
            machine.change_keys(grant(key, at, right));
        }
        let (client, chunks) = (Client::new(&machine, 1), BTreeMap::new());
        let mut world = Self {
            machine,
            client,
            key: "root",
            wall_ms: 1_800_000_000_000,
            chunks,
        };
        world.run(mkdir("/v")).unwrap();
        world
    }

    /// Returns a world in which `/v` is versioned, at feature level 5.
    fn ordinary() -> Self {
        let mut world = Self::new();
        world.reach(5);
        world.change("/v", VersionChange::Enable).unwrap();
        world
    }

    fn set_quota(&mut self, at: &str, bytes: u64) {
        let change = QuotaChange::Set(QuotaLimits {
            bytes: Some(bytes),
            entries: None,
        });
        self.run(ClientCommand::SetQuota { path: path(at), change }).unwrap();
    }

    /// Returns the content of each version at `at`, the newest first. A delete marker is `-`.
    fn history(&self, at: &str) -> Vec<String> {
        self.machine.check();
        let versions = self.ids().into_iter().filter(|(other, _)| other == at);
        let contents = versions.map(|(_, id)| String::from_utf8(self.read(&self.stored_at(at, id))).unwrap());
        contents
            .map(|content| if content.is_empty() { "-".to_owned() } else { content })
            .collect()
    }

    /// Continues in a new session of `key`.
    fn use_key(&mut self, key: &'static str) {
        (self.key, self.client) = (key, Client::new(&self.machine, self.client.session.random + 1));
    }

    /// Advances state time, but not the wall clock.
    fn wait(&mut self, ms: u64) {
        self.machine.tick(ms);
        self.machine.settle();
        self.use_key(self.key);
    }

    fn run(&mut self, op: ClientCommand) -> Result<Outcome, ErrorCode> {
        let mut request = self.client.command(op).client_request().unwrap().clone();
        request.wall_ms = self.wall_ms;
        let sender = Sender {
            key: identity(self.key),
            user: None,
        };
        self.machine
            .apply(&sent_by(sender, request))
            .0
            .map_err(|refusal| refusal.code())
    }

    fn edit(&mut self, at: &str, action: EditAction, options: ChangeOptions) -> Result<Outcome, ErrorCode> {
        self.run(ClientCommand::Edit(Box::new(Edit {
            base: Ino::ROOT,
            path: path(at),
            action,
            options,
        })))
    }

    fn act(&mut self, at: &str, action: EditAction) -> Result<Outcome, ErrorCode> {
        self.edit(at, action, ChangeOptions::default())
    }

    fn change(&mut self, at: &str, change: VersionChange) -> Result<Outcome, ErrorCode> {
        self.edit(at, EditAction::Update, change.into())
    }

    fn delete(&mut self, at: &str, id: VersionId, bypass_governance: bool) -> Result<Outcome, ErrorCode> {
        self.act(at, EditAction::Version(VersionAction::Delete { id, bypass_governance }))
    }

    /// Opens an upload to `at`, and seals `bytes` in its only chunk.
    fn seal(&mut self, at: &str, bytes: &[u8]) -> Result<SealedChunk, ErrorCode> {
        let Outcome::Upload {
            upload,
            generation,
            chunks,
            ..
        } = self.run(open(at, 1))?
        else {
            panic!("expected an upload")
        };
        let mut open = Upload {
            ino: upload,
            generation,
            chunks: chunks.into(),
            whole: RunningCrc::default(),
        };
        let seal = open.seal(bytes.len() as u64, crc(bytes));
        self.chunks.insert(seal.chunk, bytes.to_vec());
        Ok(SealedChunk {
            upload,
            generation,
            seal,
        })
    }

    fn put(&mut self, at: &str, bytes: &[u8]) -> Result<Outcome, ErrorCode> {
        let SealedChunk {
            upload,
            generation,
            seal,
        } = self.seal(at, bytes)?;
        self.run(ClientCommand::Commit {
            upload,
            generation,
            length: seal.length,
            crc: seal.crc,
            seals: vec![seal],
        })
    }

    /// Overwrites the beginning of a file, and then sets its `length` if one is given.
    fn write(&mut self, at: &str, bytes: &[u8], length: Option<u64>) -> Result<Outcome, ErrorCode> {
        let ranges = vec![ChangedRange {
            offset: 0,
            length: bytes.len() as u64,
            crc: Some(crc(bytes)),
        }];
        let chunk = Some(self.seal("/chunks", bytes)?);
        self.act(
            at,
            EditAction::Write(RangeChanges {
                lease: None,
                chunk,
                ranges,
                length,
            }),
        )
    }

    fn ino(&self, at: &str) -> Ino {
        read::stat(&self.machine.rows, &path(at)).unwrap().ino
    }

    fn read(&self, at: &FsPath) -> Vec<u8> {
        let place = read::open(&self.machine.rows, None, at).unwrap().place;
        let mut bytes = vec![0; place.inode.file().unwrap().length as usize];
        for read::FileExtent { offset, extent, .. } in
            read::extents(&self.machine.rows, place.ino, place.at, 0, u32::MAX)
                .unwrap()
                .0
        {
            let part = &self.chunks[&extent.chunk][extent.chunk_offset as usize..][..extent.length as usize];
            bytes[offset as usize..][..part.len()].copy_from_slice(part);
        }
        bytes
    }

    /// Returns the path at which a version is stored.
    fn stored_at(&self, at: &str, id: VersionId) -> FsPath {
        read::versions::find(&self.machine.rows, &path(at), Some(id), &AttributeFilter::None)
            .unwrap()
            .0
    }

    /// Returns the entries of all pages of a listing of `/v`.
    fn list(&self, mut query: KeyQuery, budget: Budget) -> Vec<ListedVersion> {
        let mut all = Vec::new();
        loop {
            let page = read::versions::list(&self.machine.rows, &path("/v"), &query, budget).unwrap();
            assert!(page.versions.len() <= query.limit as usize);
            all.extend(page.versions);
            if page.next.is_none() {
                return all;
            }
            assert!(page.next > query.after, "the listing makes no progress");
            query.after = page.next;
        }
    }
}

fn retain(retention: Option<(RetentionMode, i64)>, bypass_governance: bool) -> VersionChange {
    let retention = retention.map(|(mode, until_ms)| Retention { mode, until_ms });
    VersionChange::Retention {
        retention,
        bypass_governance,
    }
}
