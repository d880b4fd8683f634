//! Files that are overwritten in place, compared with a model of their blocks. Every compaction races with further writes.

use gabion_protocol::checksum::zeros;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::messages::master::{ChangeOptions, ChangedRange, Edit, EditAction, RangeChanges, SealedChunk};

use super::*;
use gabion_state::Refusal;
use gabion_state::compaction::GATHER_LEVEL;
use gabion_state_tests::path;

const BLOCK: u64 = 4096;
/// The rounds of a leader that has work, in a second.
const ROUNDS: u64 = 5;

/// A file in which each block holds the number of the write that stored it.
struct Image {
    sim: Sim,
    file: Ino,
    expected: BTreeMap<u64, u64>,
    chunks: BTreeMap<ChunkId, Vec<u64>>,
    written: u64,
    copied: u64,
}

impl Image {
    fn new() -> Self {
        let mut sim = Sim::new();
        sim.machine.apply(&Command::SetLevel { level: GATHER_LEVEL }).0.unwrap();
        sim.client
            .run(&mut sim.machine, gabion_state_tests::mkdir("/d"))
            .unwrap();
        let file = sim.client.put(&mut sim.machine, "/d/image", 0).ino;
        Self {
            sim,
            file,
            expected: BTreeMap::new(),
            chunks: BTreeMap::new(),
            written: 0,
            copied: 0,
        }
    }

    /// Writes `blocks` in one chunk, as a mount does for one `fsync`.
    fn write(&mut self, blocks: impl IntoIterator<Item = u64>) {
        let blocks: Vec<u64> = blocks.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
        let Sim { machine, client, .. } = &mut self.sim;
        let mut upload = client.open(machine, "/upload", 1);
        let length = blocks.len() as u64 * BLOCK;
        let seal = upload.seal(length, zeros(length));
        let contents: Vec<u64> = (self.written..).take(blocks.len()).collect();
        self.written += blocks.len() as u64;
        self.expected.extend(blocks.iter().copied().zip(contents.clone()));
        self.chunks.insert(seal.chunk, contents);
        let range = |run: &[u64]| ChangedRange {
            offset: run[0] * BLOCK,
            length: run.len() as u64 * BLOCK,
            crc: Some(zeros(run.len() as u64 * BLOCK)),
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

    /// Commits the compactions that the previous round has begun, and runs the next round.
    fn round(&mut self) {
        let sim = &mut self.sim;
        for (chunk, row) in compaction::under_way(&sim.machine.rows).unwrap() {
            let mut contents = Vec::new();
            for piece in &row.pieces {
                let source = &self.chunks[&piece.chunk][(piece.chunk_offset / BLOCK) as usize..];
                contents.extend(&source[..(piece.length / BLOCK) as usize]);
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
            sim.apply(plan.into_step(GATHER_LEVEL, 0));
        }
    }

    /// Runs rounds until the file is no longer marked, and returns how many seconds that has taken.
    fn rest(&mut self) -> u64 {
        let rounds = (0..100 * ROUNDS).find(|_| {
            self.round();
            !self.sim.is_noted()
        });
        self.sim.machine.check();
        self.sim.client = Client::new(&self.sim.machine, self.written + self.copied);
        rounds.expect("compaction never ends") / ROUNDS
    }

    /// Compares the file with the model, and returns the length of its chunks divided by that of its data.
    fn ratio(&self) -> f64 {
        let (mut found, mut named) = (BTreeMap::new(), BTreeSet::new());
        for (offset, extent) in compaction::extents(&self.sim.machine.rows, self.file, 0, usize::MAX).unwrap() {
            let contents = &self.chunks[&extent.chunk][(extent.chunk_offset / BLOCK) as usize..];
            found.extend((offset / BLOCK..).zip(contents[..(extent.length / BLOCK) as usize].iter().copied()));
            named.insert(extent.chunk);
        }
        assert!(found == self.expected, "the content has changed");
        named.iter().map(|chunk| self.chunks[chunk].len()).sum::<usize>() as f64 / found.len() as f64
    }
}

/// Without compaction, writes of 200 blocks each settle at six times the data.
#[test]
fn random_writes_keep_a_file_within_three_times_its_data() {
    const BLOCKS: u64 = 3000;
    // With a stride, no two blocks are adjacent.
    for stride in [1, 3] {
        let (mut image, mut random) = (Image::new(), fastrand::Rng::with_seed(stride));
        for first in (0..BLOCKS).step_by(250) {
            image.write((first..first + 250).map(|block| block * stride));
        }
        for round in 0..20 * ROUNDS {
            image.write((0..200).map(|_| random.u64(..BLOCKS) * stride));
            image.round();
            if round % ROUNDS == 0 {
                let ratio = image.ratio();
                assert!(ratio <= 3.0, "stride {stride}, round {round}: {ratio}");
            }
        }
        let seconds = image.rest();
        assert!(seconds < 20, "stride {stride}: {seconds} s");
        assert!(image.ratio() <= 1.2, "stride {stride}: {}", image.ratio());
    }
}

#[test]
fn a_sparse_file_does_not_keep_its_overwritten_bytes() {
    let mut image = Image::new();
    for number in 0..20 {
        image.write((0..256).chain([(2 + number) * 256]));
    }
    assert!(image.ratio() > 18.0);
    image.rest();
    assert!(image.ratio() <= 1.2, "{}", image.ratio());
    assert_eq!(image.copied, 19, "only the remnants are copied");
}

#[test]
fn a_truncated_file_gives_up_the_rest_of_its_chunk() {
    let mut image = Image::new();
    image.write(0..1000);
    image.rest();
    let (file, lease, what) = (image.file, None, Change::Truncate { length: 10 * BLOCK });
    let Sim { machine, client, .. } = &mut image.sim;
    client
        .run(machine, ClientCommand::ChangeFile(FileChange { file, lease, what }))
        .unwrap();
    image.expected.split_off(&10);
    image.rest();
    assert_eq!((image.ratio(), image.copied), (1.0, 10));
}

#[test]
fn nothing_is_copied_if_that_frees_little_or_nothing() {
    let mut image = Image::new();
    image.write(0..1000);
    image.write(100..200);
    image.rest();
    assert_eq!(image.copied, 0, "the chunk is mostly in use");

    image.write(200..900);
    let snapshot = ClientCommand::CreateSnapshot {
        path: path("/d"),
        name: "kept".to_owned(),
    };
    image.sim.client.run(&mut image.sim.machine, snapshot).unwrap();
    image.rest();
    assert_eq!(image.copied, 0, "the snapshot shares the file's extents");
    image.write([0, 999]);
    image.rest();
    assert!(image.ratio() > 1.5);
    assert_eq!(image.copied, 0, "the snapshot keeps the chunk");
}

#[test]
fn a_compaction_keeps_what_a_racing_write_has_not_touched() {
    let mut image = Image::new();
    (0..100).for_each(|block| image.write([block]));
    while compaction::under_way(&image.sim.machine.rows).unwrap().is_empty() {
        image.round();
    }
    image.write([0, 50, 51]);
    image.round();
    image.sim.machine.check();
    // Each write and each part of the new chunk is one extent.
    assert_eq!((image.sim.extents(image.file), image.ratio()), (4, 1.03));
}
