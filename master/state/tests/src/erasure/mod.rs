//! Stripes: what a commit refuses, and how a tree is walked. `model` mixes the steps with everything else that happens to chunks.

mod model;

use gabion_protocol::checksum;
use gabion_protocol::messages::master::{Change, FileChange};

use super::*;
use gabion_state::erasure::stripes::StripeRows;
use gabion_state::erasure::{DecodedChunk, EncodingPlan, ErasureStep};
use gabion_state::key::{Chunk, ErasurePolicy, Extent};
use gabion_state::policies::walk::{self, FileFacts, Position, Tree, Visitor};
use gabion_state::repair::{CreatedReplica, ReplicationPlan};
use gabion_state::rows::RowsError;

/// The length of every chunk, which consists of zeros. It has three data shards.
const LENGTH: u64 = (3 << 20) - 5;

pub fn policy() -> ErasurePolicy {
    ErasurePolicy {
        scheme: "3+2".parse().unwrap(),
        after_ms: 0,
        ignores_racks: false,
    }
}

/// Returns a machine with five chunkservers and a policy for all files.
pub fn start() -> (Machine, Client) {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
    machine.register("c5", None, 5, 1).unwrap();
    let (directory, policy) = (Ino::ROOT, Some(policy()));
    step(&mut machine, ErasureStep::SetPolicy { directory, policy }).unwrap();
    let client = Client::new(&machine, 1);
    (machine, client)
}

pub fn step(machine: &mut Machine, step: ErasureStep) -> Result<Outcome, Refusal> {
    machine.apply(&Command::Erasure(step)).0
}

/// Uploads a file of `count` chunks, and returns it with its first chunk.
pub fn put(machine: &mut Machine, client: &mut Client, at: &str, count: usize) -> (Ino, ChunkId) {
    let mut upload = client.open(machine, at, count);
    let seals: Vec<_> = (0..count)
        .map(|_| upload.seal(LENGTH, checksum::zeros(LENGTH)))
        .collect();
    let first = seals[0].chunk;
    (entry(client.run(machine, upload.commit(seals))).ino, first)
}

fn row(machine: &Machine, chunk: ChunkId) -> Option<Chunk> {
    read::chunk(&machine.rows, chunk).unwrap()
}

pub fn stripe(machine: &Machine, chunk: ChunkId) -> Option<StripeRows> {
    StripeRows::read(&machine.rows, chunk, &row(machine, chunk)?).unwrap()
}

pub fn begin(chunk: ChunkId, targets: &[u32]) -> ErasureStep {
    ErasureStep::Begin(EncodingPlan {
        chunk,
        directory: Ino::ROOT,
        policy: policy(),
        targets: chain(targets),
    })
}

/// Returns the shards of the chunk's stripe as correct chunkservers report them.
pub fn built(machine: &Machine, chunk: ChunkId) -> Vec<CreatedReplica> {
    let Some(rows) = stripe(machine, chunk) else {
        return Vec::new();
    };
    let shards = rows.shards.iter().map(|shard| {
        let length = rows.stripe.layout.shard_length(shard.index);
        CreatedReplica {
            chunk: shard.id,
            number: shard.chunk.replicas[0].number,
            length,
            crc: checksum::zeros(length),
        }
    });
    shards.collect()
}

fn set_replicas(file: Ino, replicas: u8) -> ClientCommand {
    let (lease, what) = (None, Change::SetReplicas { replicas, from: 0 });
    ClientCommand::ChangeFile(FileChange { file, lease, what })
}

/// Has `server` make a replica of `chunk`, if the state machine lets it.
fn replicate(machine: &mut Machine, chunk: ChunkId, server: ServerId) {
    let Some(planned) = row(machine, chunk).map(|row| row.replicas) else {
        return;
    };
    let targets = vec![server];
    let plans = vec![ReplicationPlan {
        chunk,
        planned,
        targets,
    }];
    machine.apply(&Command::AddReplicas { plans }).0.unwrap();
    let now = row(machine, chunk).unwrap();
    let copying = now
        .replica_on(server, key::ReplicaState::Copying)
        .map(|number| CreatedReplica {
            chunk,
            number,
            length: now.length,
            crc: now.crc,
        });
    let made = copying.into_iter().collect();
    machine.apply(&Command::ReplicasCreated { server, made }).0.unwrap();
}

fn end(machine: &Machine, chunk: ChunkId) -> ErasureStep {
    let planned = row(machine, chunk).map(|row| row.replicas).unwrap_or_default();
    let chunks = vec![DecodedChunk { chunk, planned }];
    ErasureStep::End { chunks }
}

#[test]
fn a_stripe_needs_five_different_servers_and_the_current_policy() {
    let (mut machine, mut client) = start();
    let (_, chunk) = put(&mut machine, &mut client, "/f", 1);
    for targets in [&[1, 2, 3, 4][..], &[1, 2, 3, 4, 4], &[1, 2, 3, 4, 9]] {
        step(&mut machine, begin(chunk, targets)).unwrap_err();
    }
    let (directory, policy) = (Ino::ROOT, None);
    step(&mut machine, ErasureStep::SetPolicy { directory, policy }).unwrap();
    step(&mut machine, begin(chunk, &[1, 2, 3, 4, 5])).unwrap_err();
    assert_eq!(stripe(&machine, chunk), None);
    machine.check();
}

#[test]
fn a_commit_in_any_doubt_keeps_the_replicas() {
    type Doubt = fn(&mut Machine, &mut Client, (Ino, ChunkId), &mut Vec<CreatedReplica>);
    let doubts: [(&str, Doubt); 7] = [
        ("nothing", |_, _, _, _| ()),
        ("a data shard has other bytes", |_, _, _, shards| shards[1].crc ^= 1),
        ("a parity shard is short", |_, _, _, shards| shards[4].length -= 1),
        ("a shard is missing", |_, _, _, shards| shards.truncate(4)),
        ("another replica was checked", |_, _, _, shards| {
            shards[2].number.0 += 100
        }),
        ("the file wants more replicas", |machine, client, (file, _), _| {
            client.run(machine, set_replicas(file, 4)).unwrap();
        }),
        ("an earlier attempt was checked", |machine, _, (_, chunk), _| {
            step(machine, ErasureStep::Abort { chunk }).unwrap();
            step(machine, begin(chunk, &[1, 2, 3, 4, 5])).unwrap();
        }),
    ];
    for (what, doubt) in doubts {
        let (mut machine, mut client) = start();
        let (file, chunk) = put(&mut machine, &mut client, "/f", 1);
        step(&mut machine, begin(chunk, &[1, 2, 3, 4, 5])).unwrap();
        let mut shards = built(&machine, chunk);
        doubt(&mut machine, &mut client, (file, chunk), &mut shards);
        let is_committed = step(&mut machine, ErasureStep::Commit { chunk, shards }).is_ok();
        let expected = if what == "nothing" { (true, 0) } else { (false, 3) };
        assert_eq!((is_committed, row(&machine, chunk).unwrap().live()), expected, "{what}");
        machine.check();
    }
}

#[test]
fn the_shards_stay_until_the_last_replica_is_back() {
    let (mut machine, mut client) = start();
    let (_, chunk) = put(&mut machine, &mut client, "/f", 1);
    step(&mut machine, begin(chunk, &[1, 2, 3, 4, 5])).unwrap();
    let shards = built(&machine, chunk);
    step(&mut machine, ErasureStep::Commit { chunk, shards }).unwrap();
    machine.obey();
    step(&mut machine, ErasureStep::Decode { chunks: vec![chunk] }).unwrap();
    for server in 1..=3 {
        assert!(stripe(&machine, chunk).is_some());
        replicate(&mut machine, chunk, ServerId(server));
        let end = end(&machine, chunk);
        step(&mut machine, end).unwrap();
    }
    assert_eq!(stripe(&machine, chunk), None);
    machine.check();
}

#[test]
fn a_walk_visits_each_extent_once_however_small_its_steps_are() {
    struct Chunks(Vec<ChunkId>);
    impl Visitor<ErasurePolicy> for Chunks {
        fn visit(&mut self, _: &FileFacts<ErasurePolicy>, extent: &Extent, _: &Chunk) -> Result<bool, RowsError> {
            self.0.push(extent.chunk);
            Ok(true)
        }
    }
    let (mut machine, mut client) = start();
    for (at, count) in [("/a/b/c", 3), ("/a/b/d", 1), ("/a/e", 2), ("/f", 4)] {
        put(&mut machine, &mut client, at, count);
    }
    for number in 0..70 {
        put(&mut machine, &mut client, &format!("/g/{number:02}"), 1);
    }
    let tree = Tree {
        ino: Ino::ROOT,
        is_directory: true,
        at: None,
        policy: None,
    };
    for rows in [1, 2, 3, 7, 1000] {
        let (mut seen, mut next) = (Chunks(Vec::new()), Some(Position::default()));
        while let Some(position) = next {
            next = walk::step(&machine.rows, tree, &position, &mut { rows }, &mut seen).unwrap();
        }
        assert_eq!(seen.0.len(), 80, "in steps of {rows}");
        assert!(seen.0.is_sorted_by(|one, other| one < other), "in steps of {rows}");
    }
}
