//! Mutations, hard links, special files, exchanges, shared ranges and exact times.
//!
//! | module | subject |
//! |---|---|
//! | `tree` | a naive file system |
//! | `model` | random mutations, snapshots, quotas, trash and reclaiming, compared with that |
//! | `rules` | limits, feature levels, and cases that the model would rarely reach |
//! | `link_credits` | hard links and quotas in trees that are too large for one command to recount |
//! | `mirrors` | all of these, copied to a second state machine |
//! | `atomic_calls` | allocations, conditional changes of attributes, and open files that go to the trash |

use std::collections::BTreeMap;

use gabion_protocol::checksum::crc;
use gabion_protocol::messages::master::{
    AttributeFilter, ChangeOptions, ChangedRange, Edit, EditAction, FileHandle, FileTime, Metadata, Mutated, Mutation,
    MutationTimes, PosixStat, RangeChanges, SealedChunk, SharedRange, SpecialFile,
};

use super::*;

mod atomic_calls;
mod link_credits;
mod mirrors;
mod model;
mod rules;
mod tree;

/// A state machine, one client, and the bytes of the chunks that it has written.
struct World {
    machine: Machine,
    client: Client,
    chunks: BTreeMap<ChunkId, Vec<u8>>,
    /// The key that sends the commands. They need one once a key has been confined.
    sender: Option<gabion_protocol::keys::Identity>,
}

impl World {
    fn at_level(level: u32) -> Self {
        Self::of(Machine::new(), level)
    }

    fn of(mut machine: Machine, level: u32) -> Self {
        machine.apply(&Command::SetLevel { level }).0.unwrap();
        let (client, chunks) = (Client::new(&machine, 1), BTreeMap::new());
        Self {
            machine,
            client,
            chunks,
            sender: None,
        }
    }

    fn new() -> Self {
        Self::at_level(3)
    }

    fn fork(&self) -> Self {
        Self {
            machine: self.machine.fork(),
            client: Client { ..self.client },
            chunks: self.chunks.clone(),
            sender: self.sender.clone(),
        }
    }

    fn run(&mut self, op: ClientCommand) -> Result<Outcome, Refusal> {
        let Some(key) = self.sender.clone() else {
            return self.client.run(&mut self.machine, op);
        };
        let (sender, request) = (
            Sender { key, user: None },
            self.client.command(op).client_request().unwrap().clone(),
        );
        self.machine.apply(&sent_by(sender, request)).0
    }

    fn mutate(&mut self, mutations: Vec<Mutation>) -> Result<Mutated, Refusal> {
        self.run(ClientCommand::Mutate(mutations)).map(|outcome| match outcome {
            Outcome::Mutated(mutated) => *mutated,
            other => panic!("{other:?}"),
        })
    }

    /// Seals `bytes` in a chunk, and returns the action that writes them at `offset`.
    fn write(&mut self, offset: u64, bytes: &[u8]) -> EditAction {
        let (length, crc) = (bytes.len() as u64, crc(bytes));
        let mut upload = self.client.open(&mut self.machine, "/chunks", 1);
        let seal = upload.seal(length, crc);
        self.chunks.insert(seal.chunk, bytes.to_vec());
        let (upload, generation) = (upload.ino, upload.generation);
        EditAction::Write(RangeChanges {
            lease: None,
            chunk: Some(SealedChunk {
                upload,
                generation,
                seal,
            }),
            ranges: vec![ChangedRange {
                offset,
                length,
                crc: Some(crc),
            }],
            length: None,
        })
    }

    fn stat(&self, base: Ino, at: &str) -> Option<Metadata> {
        read::metadata::stat(&self.machine.rows, base, &path(at), &AttributeFilter::for_stat()).ok()
    }

    fn posix(&self, at: &str) -> PosixStat {
        self.stat(Ino::ROOT, at).unwrap().posix.unwrap()
    }

    fn read(&self, base: Ino, at: &str) -> Vec<u8> {
        let place = read::open(&self.machine.rows, Some(base), &path(at)).unwrap().place;
        let content = place.inode.file().unwrap();
        let mut bytes = vec![0; content.length as usize];
        let (extents, more) = read::extents(&self.machine.rows, place.ino, place.at, 0, u32::MAX).unwrap();
        assert!(!more);
        for read::FileExtent { offset, extent, .. } in extents {
            let part = &self.chunks[&extent.chunk][extent.chunk_offset as usize..][..extent.length as usize];
            bytes[offset as usize..][..part.len()].copy_from_slice(part);
        }
        assert!(content.crc.is_none_or(|known| known == crc(&bytes)));
        bytes
    }

    /// Lets so much time pass that everything which was removed is reclaimed, unless it is kept open.
    fn reclaim_all(&mut self) {
        for _ in 0..6 {
            self.machine.tick(TRASH_MS);
            self.machine.settle();
            self.run(ClientCommand::Renew { uploads: Vec::new() }).unwrap();
        }
    }
}

/// The time of the mutations whose time does not matter.
fn some_time() -> FileTime {
    FileTime::new(1000, 1)
}

pub(crate) fn mutation(base: Ino, at: &str, action: EditAction) -> Mutation {
    let (path, options) = (path(at), ChangeOptions::default());
    Mutation {
        edit: Edit {
            base,
            path,
            action,
            options,
        },
        times: MutationTimes {
            now: some_time(),
            modified: None,
            accessed: None,
        },
    }
}

fn create_file() -> EditAction {
    let options = UploadOptions {
        replace: false,
        parents: false,
        ..options()
    };
    EditAction::CreateFile { options, chunk: None }
}

fn create_directory() -> EditAction {
    EditAction::Mkdir {
        parents: false,
        mode: 0o755.into(),
    }
}

fn create_fifo() -> EditAction {
    EditAction::CreateSpecial {
        kind: SpecialFile::Fifo,
        mode: 0o644.into(),
    }
}

fn truncate(length: u64) -> EditAction {
    EditAction::Write(RangeChanges {
        lease: None,
        chunk: None,
        ranges: Vec::new(),
        length: Some(length),
    })
}

pub(crate) fn share(source: Ino, source_offset: u64, offset: u64, length: u64) -> EditAction {
    EditAction::Share(SharedRange {
        source: FileHandle {
            base: source,
            path: FsPath::root(),
        },
        expected: (source, None),
        source_offset,
        offset,
        length,
    })
}
