//! Salvage adopts lost chunks, and nothing else.

use gabion_protocol::messages::master::{ChunkStanding, FoundChunk, SalvageStep, SalvagedExtent};

use crate::*;
use gabion_state::key::{ChunkKey, ClusterKey, Phase, Value as _};
use gabion_state::salvage::lookup;

/// The counters of the chunks that the masters of [`forgetful`] have lost.
const LOST: std::ops::Range<u64> = 50..100;

fn chunk(counter: u64) -> ChunkId {
    ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter,
    }
}

fn machine() -> (Machine, Client) {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
    let client = Client::new(&machine, 1);
    (machine, client)
}

/// Lets the masters learn that chunkservers hold more than they know.
fn forget(machine: &mut Machine) {
    let (highest, number) = (chunk(LOST.end - 1), ReplicaNumber(999));
    machine
        .apply(&Command::AdvanceIdCounters { highest, number })
        .0
        .unwrap();
}

fn forgetful() -> (Machine, Client) {
    let (mut machine, client) = machine();
    forget(&mut machine);
    (machine, client)
}

/// Returns a chunk of ten bytes with replicas on the first `servers` servers.
fn found(counter: u64, servers: u32) -> FoundChunk {
    let replica = |server| (ServerId(server), ReplicaNumber(counter * 5 + u64::from(server)));
    FoundChunk {
        chunk: chunk(counter),
        generation: Generation(1),
        length: 10,
        crc: counter as u32,
        replicas: (1..=servers).map(replica).collect(),
        stripe: None,
    }
}

/// Returns the step that puts `chunks` at `start`, with a gap of five bytes after each.
fn step(at: &str, start: u64, chunks: &[FoundChunk]) -> SalvageStep {
    let extent = |(offset, found): (u64, &FoundChunk)| SalvagedExtent {
        offset,
        length: 10,
        chunk: found.chunk,
        chunk_offset: 0,
    };
    SalvageStep {
        path: path(at),
        start,
        end: start + 15 * chunks.len() as u64,
        chunks: chunks.to_vec(),
        extents: (start..).step_by(15).zip(chunks).map(extent).collect(),
        replicas: 3,
        modified_ms: None,
        notes: "gaps".to_owned(),
        move_to: None,
    }
}

/// Runs a command, and checks all invariants afterwards.
fn salvage(machine: &mut Machine, client: &mut Client, steps: &[SalvageStep]) -> Result<(), ErrorCode> {
    let outcome = client.run(machine, ClientCommand::Salvage(steps.to_vec()));
    machine.check();
    outcome.map(drop).map_err(|refusal| refusal.code())
}

fn standing(machine: &Machine, chunk: ChunkId, owner: Ino) -> ChunkStanding {
    lookup::chunk(&machine.rows, chunk, owner).unwrap().standing
}

#[test]
fn a_lost_chunk_is_adopted_once_and_repaired_like_any_other() {
    let (mut machine, mut client) = forgetful();
    let chunks = [found(50, 3), found(51, 1)];
    assert_eq!(standing(&machine, chunk(50), Ino(77)), ChunkStanding::Lost);
    assert_eq!(salvage(&mut machine, &mut client, &[step("/s/a", 0, &chunks)]), Ok(()));
    let file = read::stat(&machine.rows, &path("/s/a")).unwrap();
    assert_eq!((file.length, file.children, file.degraded), (30, 2, true));
    let adopted = ChunkStanding::Detached { length: 10, crc: 50 };
    assert_eq!(standing(&machine, chunk(50), Ino(77)), adopted);

    let again = [step("/s/b", 0, &[found(52, 3)]), step("/s/c", 0, &chunks)];
    assert_eq!(salvage(&mut machine, &mut client, &again), Err(ErrorCode::Conflict));
    assert_eq!(
        standing(&machine, chunk(52), Ino(78)),
        ChunkStanding::Lost,
        "all steps or none"
    );
}

#[test]
fn the_names_of_salvaged_files_are_private() {
    let (mut machine, mut client) = forgetful();
    machine.apply(&Command::SetLevel { level: 6 }).0.unwrap();
    let steps = [step("/s/by-path/home/a", 0, &[found(50, 3)])];
    assert_eq!(salvage(&mut machine, &mut client, &steps), Ok(()));
    for at in ["/s", "/s/by-path", "/s/by-path/home"] {
        assert_eq!(read::stat(&machine.rows, &path(at)).unwrap().mode, 0o700, "{at}");
    }
}

#[test]
fn no_existing_file_is_changed() {
    let (mut machine, mut client) = forgetful();
    let before = client.put(&mut machine, "/f", 1);
    let chunks = [found(50, 3)];
    let moving = SalvageStep {
        move_to: Some(path("/f")),
        ..step("/s/.unfinished/a", 0, &chunks)
    };
    for step in [step("/f", 0, &chunks), step("/f", 10, &chunks), moving] {
        assert_eq!(salvage(&mut machine, &mut client, &[step]), Err(ErrorCode::Exists));
    }
    assert_eq!(read::stat(&machine.rows, &path("/f")).unwrap(), before);
}

#[test]
fn an_unfinished_file_is_continued_only_at_its_end() {
    let (mut machine, mut client) = forgetful();
    let at = "/s/.unfinished/a";
    assert_eq!(
        salvage(&mut machine, &mut client, &[step(at, 0, &[found(50, 3)])]),
        Ok(())
    );
    let next = |start| SalvageStep {
        move_to: Some(path("/s/d/a")),
        ..step(at, start, &[found(51, 2)])
    };
    assert_eq!(salvage(&mut machine, &mut client, &[next(10)]), Err(ErrorCode::Exists));
    assert_eq!(salvage(&mut machine, &mut client, &[next(15)]), Ok(()));
    assert_eq!(read::stat(&machine.rows, &path("/s/d/a")).unwrap().length, 30);
}

#[test]
fn nothing_is_lost_in_a_cluster_that_has_lost_no_metadata() {
    let (mut machine, mut client) = machine();
    let upload = client.open(&mut machine, "/open", 1);
    let aborted = client.open(&mut machine, "/aborted", 1);
    client.run(&mut machine, aborted.abort()).unwrap();
    for counter in [1, 2, LOST.start] {
        assert_eq!(standing(&machine, chunk(counter), upload.ino), ChunkStanding::Settled);
        let steps = [step("/s", 0, &[found(counter, 3)])];
        assert_eq!(salvage(&mut machine, &mut client, &steps), Err(ErrorCode::Conflict));
    }
}

#[test]
fn an_upload_from_before_the_loss_is_salvaged_between_its_end_and_the_drop_of_its_replicas() {
    for is_too_late in [false, true] {
        let (mut machine, mut client) = machine();
        let mut upload = client.open(&mut machine, "/f", 2);
        let recorded = upload.seal(10, 1);
        client
            .run(&mut machine, upload.seal_chunks(vec![recorded.clone()]))
            .unwrap();
        forget(&mut machine);
        let granted = upload.chunks[0].clone();
        let unrecorded = FoundChunk {
            replicas: granted.replicas[..2].to_vec(),
            ..found(granted.chunk.counter, 0)
        };
        let mut steps = [step("/s", 0, &[found(recorded.chunk.counter, 0), unrecorded])];
        steps[0].chunks.remove(0);
        assert_eq!(standing(&machine, granted.chunk, upload.ino), ChunkStanding::Open);
        assert_eq!(salvage(&mut machine, &mut client, &steps), Err(ErrorCode::Conflict));

        machine.tick(SETTINGS.upload_lease_ms);
        machine.settle();
        assert_eq!(standing(&machine, granted.chunk, upload.ino), ChunkStanding::Lost);
        let detached = ChunkStanding::Detached { length: 10, crc: 1 };
        assert_eq!(standing(&machine, recorded.chunk, upload.ino), detached);
        if is_too_late {
            machine.tick(SETTINGS.token_ms);
            machine.settle();
            assert_eq!(standing(&machine, granted.chunk, upload.ino), ChunkStanding::Settled);
            assert_eq!(salvage(&mut machine, &mut client, &steps), Err(ErrorCode::Conflict));
            continue;
        }
        assert_eq!(salvage(&mut machine, &mut client, &steps), Ok(()));
        for _ in 0..3 {
            machine.tick(SETTINGS.upload_lease_ms);
            machine.settle();
        }
        machine.check();
        for id in [recorded.chunk, granted.chunk] {
            let row = key::get(&machine.rows, &ChunkKey(id)).unwrap().unwrap();
            assert_eq!((row.phase, row.kept().count()), (Phase::Sealed, 3));
        }
    }
}

#[test]
fn a_file_that_may_have_a_reused_inode_number_is_not_taken_for_the_original() {
    let (mut machine, mut client) = machine();
    let old = client.put(&mut machine, "/old", 1).ino;
    forget(&mut machine);
    let new = client.put(&mut machine, "/new", 1).ino;
    let is_known = |machine: &Machine, ino| lookup::chunk(&machine.rows, chunk(50), ino).unwrap().is_file_known;
    assert_eq!((is_known(&machine, old), is_known(&machine, new)), (true, false));

    // A restore begins a new timeline, and never issues a number twice.
    let mut cluster = key::require(&machine.rows, &ClusterKey).unwrap();
    cluster.timeline = Timeline(2);
    machine.rows.0.insert(ClusterKey.encode(), cluster.encode());
    assert!(is_known(&machine, new));
    assert_eq!(standing(&machine, chunk(LOST.end + 9), Ino(77)), ChunkStanding::Lost);
}

#[test]
fn steps_that_break_a_rule_are_refused() {
    let (mut machine, mut client) = forgetful();
    let mistakes: [fn(&mut SalvageStep); 9] = [
        |step| step.extents[1].offset = 9,
        |step| step.extents[1].length = 0,
        |step| step.extents[1].chunk_offset = u64::MAX,
        |step| step.extents.truncate(1),
        |step| step.end = 24,
        |step| step.end = u64::MAX,
        |step| step.chunks[1].length = u64::MAX,
        |step| step.chunks[1].replicas = vec![(ServerId(9), ReplicaNumber(300))],
        |step| step.chunks[1].replicas = vec![(ServerId(1), ReplicaNumber(1000))],
    ];
    for (number, mistake) in mistakes.into_iter().enumerate() {
        let mut step = step("/s", 0, &[found(50, 3), found(51, 3)]);
        mistake(&mut step);
        assert!(salvage(&mut machine, &mut client, &[step]).is_err(), "mistake {number}");
    }
}
