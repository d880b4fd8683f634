//! A file in the real state machine, with a model of its blocks that shows what compaction copies.

use gabion_protocol::checksum::zeros;
use gabion_protocol::hello::LEVEL_MAX;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::messages::master::{ChangeOptions, ChangedRange, Edit, EditAction, RangeChanges, SealedChunk};

use super::*;
use gabion_state::Refusal;
use gabion_state_tests::path;

pub(super) const BLOCK: u64 = 4096;
/// The rounds of a leader that has work, in a second.
pub(super) const ROUNDS: u64 = 5;

/// A file in which each block holds the number of the write that stored it.
pub(super) struct Image {
    pub(super) sim: Sim,
    pub(super) file: Ino,
    /// The length of a block in bytes.
    pub(super) block: u64,
    pub(super) expected: BTreeMap<u64, u64>,
    pub(super) chunks: BTreeMap<ChunkId, Vec<u64>>,
    pub(super) written: u64,
    pub(super) copied: u64,
}

impl Image {
    pub(super) fn new() -> Self {
        let mut sim = Sim::new();
        sim.machine.apply(&Command::SetLevel { level: LEVEL_MAX }).0.unwrap();
        sim.client
            .run(&mut sim.machine, gabion_state_tests::mkdir("/d"))
            .unwrap();
        let file = sim.client.put(&mut sim.machine, "/d/image", 0).ino;
        Self {
            sim,
            file,
            block: BLOCK,
            expected: BTreeMap::new(),
            chunks: BTreeMap::new(),
            written: 0,
            copied: 0,
        }
    }

    /// Writes `blocks` in one chunk, as a mount does for one `fsync`.
    pub(super) fn write(&mut self, blocks: impl IntoIterator<Item = u64>) {
        let blocks: Vec<u64> = blocks.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
        let Sim { machine, client, .. } = &mut self.sim;
        let mut upload = client.open(machine, "/upload", 1);
        let length = blocks.len() as u64 * self.block;
        let seal = upload.seal(length, zeros(length));
        let contents: Vec<u64> = (self.written..).take(blocks.len()).collect();
        self.written += blocks.len() as u64;
        self.expected.extend(blocks.iter().copied().zip(contents.clone()));
        self.chunks.insert(seal.chunk, contents);
        let range = |run: &[u64]| ChangedRange {
            offset: run[0] * self.block,
            length: run.len() as u64 * self.block,
            crc: Some(zeros(run.len() as u64 * self.block)),
        };
        let changes = RangeChanges {
            lease: None,
            chunk: Some(SealedChunk {
                upload: upload.ino,
                generation: upload.generation,
                seal,
            }),
            ranges: blocks.chunk_by(|a, b| a + 1 == *b).map(range).collect(),
            length: None,
        };
        let edit = Edit {
            base: self.file,
            path: path("/"),
            action: EditAction::Write(changes),
            options: ChangeOptions::default(),
        };
        client.run(machine, ClientCommand::Edit(Box::new(edit))).unwrap();
        client.run(machine, upload.abort()).unwrap();
    }

    pub(super) fn run(&mut self, command: ClientCommand) {
        self.sim.client.run(&mut self.sim.machine, command).unwrap();
    }

    pub(super) fn edit(&mut self, at: &str, action: EditAction, options: ChangeOptions) {
        let (base, path) = (Ino::ROOT, path(at));
        self.run(ClientCommand::Edit(Box::new(Edit {
            base,
            path,
            action,
            options,
        })));
    }

    pub(super) fn create_snapshot(&mut self, number: u64) {
        let (path, name) = (path("/d"), format!("s{number}"));
        self.run(ClientCommand::CreateSnapshot { path, name });
    }

    pub(super) fn remove_snapshot(&mut self, number: u64) {
        let (path, name) = (path("/d"), format!("s{number}"));
        self.run(ClientCommand::RemoveSnapshot { path, name });
    }

    pub(super) fn extents(&self) -> usize {
        self.sim.extents(self.file)
    }

    pub(super) fn used_chunks(&self) -> BTreeSet<ChunkId> {
        let extents = compaction::extents(&self.sim.machine.rows, self.file, 0, usize::MAX).unwrap();
        extents.iter().map(|(_, extent)| extent.chunk).collect()
    }

    /// Commits the compactions that the previous round has begun, and runs the next round.
    pub(super) fn round(&mut self) {
        let sim = &mut self.sim;
        for (chunk, row) in compaction::under_way(&sim.machine.rows).unwrap() {
            let mut contents = Vec::new();
            for piece in &row.pieces {
                let source = &self.chunks[&piece.chunk][(piece.chunk_offset / self.block) as usize..];
                contents.extend(&source[..(piece.length / self.block) as usize]);
            }
            self.copied += contents.len() as u64;
            self.chunks.insert(chunk, contents);
            let made = read::chunk(&sim.machine.rows, chunk).unwrap().unwrap();
            let seal = Seal {
                chunk,
                generation: made.generation,
                file_offset: row.offset,
                length: row.length(),
                crc: zeros(row.length()),
                members: made.replicas.iter().map(|replica| replica.server).collect(),
            };
            if let Err(refusal) = sim.machine.apply(&Command::Merge(CompactionStep::Commit { seal })).0 {
                assert_eq!(refusal, Refusal::ExtentsChanged { file: row.file });
                sim.apply(CompactionStep::Abort { chunk });
            }
        }
        sim.now += Duration::from_millis(1000 / ROUNDS);
        sim.machine.tick(1000 / ROUNDS);
        let found = sim.round();
        for (file, changed) in found.settled {
            sim.apply(CompactionStep::MarkFileDone { file, changed });
        }
        for plan in found.plans {
            sim.apply(CompactionStep::Gather { plan, begun_us: 0 });
        }
    }

    /// Lets compaction finish and checks the rows. Returns how many seconds compaction has taken.
    pub(super) fn rest(&mut self) -> u64 {
        let seconds = self.finish();
        self.sim.machine.check();
        seconds
    }

    /// Lets `ms` milliseconds pass, after which a new leader finishes the compaction.
    pub(super) fn pause(&mut self, ms: u64) {
        self.sim.machine.tick(ms);
        self.sim.sweep = Sweep::default();
        self.finish();
    }

    /// Runs rounds until the file is no longer marked, and returns how many seconds that has taken.
    fn finish(&mut self) -> u64 {
        let rounds = (0..100 * ROUNDS).find(|_| {
            self.round();
            !self.sim.is_noted()
        });
        self.sim.client = Client::new(&self.sim.machine, self.written + self.copied);
        rounds.expect("compaction never ends") / ROUNDS
    }

    /// Compares the file with the model, and returns the length of its chunks divided by that of its data.
    pub(super) fn ratio(&self) -> f64 {
        let (mut found, mut named) = (BTreeMap::new(), BTreeSet::new());
        for (offset, extent) in compaction::extents(&self.sim.machine.rows, self.file, 0, usize::MAX).unwrap() {
            let contents = &self.chunks[&extent.chunk][(extent.chunk_offset / self.block) as usize..];
            found
                .extend((offset / self.block..).zip(contents[..(extent.length / self.block) as usize].iter().copied()));
            named.insert(extent.chunk);
        }
        assert!(found == self.expected, "the content has changed");
        named.iter().map(|chunk| self.chunks[chunk].len()).sum::<usize>() as f64 / found.len() as f64
    }
}
