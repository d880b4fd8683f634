//! Files whose names are gone: they stay whole for those who read them, and no longer; less long where space is short.

use crate::*;
use gabion_state::key::{Cluster, ClusterKey, Phase, Value as _};
use gabion_state::unlinked::{Waiting, bytes, open_file, waiting};

/// How long a file waits for a reader, and tokens to read last; half of a token's life is for slow readers.
const STAY_MS: u64 = 2 * SETTINGS.token_ms;

/// A machine of a cluster that knows of readers.
fn machine() -> Machine {
    let mut machine = Machine::new();
    let risen = machine.apply(&Command::SetLevel { level: LEVEL_KNOWN });
    assert_eq!(risen, Reply(Ok(Outcome::Done)));
    machine
}

fn is_open(machine: &Machine, ino: Ino) -> bool {
    open_file(&machine.rows, ino).unwrap().is_some()
}

/// Drop orders that the first chunkserver has.
fn orders(machine: &Machine) -> usize {
    read::drop_orders(&machine.rows, ServerId(1), 1000).unwrap().len()
}

fn read_on(machine: &mut Machine, file: Ino) {
    let extended = machine.apply(&Command::ExtendUnlinked { file });
    assert_eq!(extended, Reply(Ok(Outcome::Done)));
}

fn reclaim_early(machine: &mut Machine, bytes: u64, with_readers: bool) {
    let early = Command::ReclaimEarly { bytes, with_readers };
    assert!(matches!(machine.apply(&early).0, Ok(Outcome::Ticked { .. })));
    machine.settle();
    machine.check();
    // Replicas go with the next tick that time passes with.
    machine.tick(1);
    machine.check();
}

#[test]
fn a_replaced_file_stays_whole_for_its_readers_and_then_goes_at_once() {
    for replace in [false, true] {
        let mut machine = machine();
        let mut client = Client::new(&machine, 1);
        let file = client.put(&mut machine, "/f", 3);
        match replace {
            true => {
                client.put(&mut machine, "/f", 1);
                machine.tick(TRASH_MS);
            }
            false => drop(client.run(&mut machine, remove("/f", false)).unwrap()),
        }
        machine.tick(STAY_MS - 1);
        machine.check();
        assert!(is_open(&machine, file.ino));
        assert_eq!((orders(&machine), bytes(&machine.rows, 9).unwrap()), (0, 90));
        machine.tick(1);
        machine.check();
        assert!(!is_open(&machine, file.ino));
        machine.tick(1);
        assert_eq!((orders(&machine), bytes(&machine.rows, 9).unwrap()), (3, 0));
        machine.obey();
        machine.check();
    }
}

#[test]
fn a_file_stays_for_as_long_as_somebody_comes_back() {
    let mut machine = machine();
    let mut client = Client::new(&machine, 1);
    // What a reader has open may lie below what was removed.
    let file = client.put(&mut machine, "/d/e/f", 2);
    client.run(&mut machine, remove("/d", true)).unwrap();
    for _ in 0..5 {
        let open = open_file(&machine.rows, file.ino).unwrap().unwrap();
        assert!(open.needs_extension, "its tokens would outlive it");
        read_on(&mut machine, file.ino);
        machine.check();
        assert!(!open_file(&machine.rows, file.ino).unwrap().unwrap().needs_extension);
        machine.tick(STAY_MS - 1);
    }
    machine.tick(1);
    machine.settle();
    assert!(!is_open(&machine, file.ino));
    read_on(&mut machine, file.ino);
    machine.tick(1);
    machine.obey();
    machine.check();
    assert_eq!(read::chunks(&machine.rows, None, 9).unwrap().len(), 0);
}

#[test]
fn a_reader_may_come_back_after_its_tokens_have_expired_whenever_it_asked_last() {
    let token_ms = SETTINGS.token_ms;
    for pause_ms in [1, token_ms / 4 - 1, token_ms / 4, token_ms - 1, token_ms, STAY_MS - 1] {
        let mut machine = machine();
        let mut client = Client::new(&machine, 1);
        let file = client.put(&mut machine, "/f", 1);
        client.run(&mut machine, remove("/f", false)).unwrap();
        read_on(&mut machine, file.ino);
        machine.tick(pause_ms);
        if open_file(&machine.rows, file.ino).unwrap().unwrap().needs_extension {
            read_on(&mut machine, file.ino);
        }
        machine.tick(token_ms + token_ms * 3 / 4);
        machine.settle();
        assert!(is_open(&machine, file.ino), "after a pause of {pause_ms} ms");
    }
}

#[test]
fn the_trash_keeps_its_time_and_its_readers_get_theirs_after_it() {
    let mut machine = machine();
    let mut client = Client::new(&machine, 1);
    let file = client.put(&mut machine, "/f", 1);
    client.run(&mut machine, discard("/f")).unwrap();
    let open = open_file(&machine.rows, file.ino).unwrap().unwrap();
    assert!(!open.needs_extension, "it stays anyway");
    read_on(&mut machine, file.ino);
    reclaim_early(&mut machine, u64::MAX, true);
    machine.tick(TRASH_MS - 2);
    entry(client.run(&mut machine, restore("/f", None)));
    client.run(&mut machine, discard("/f")).unwrap();
    machine.tick(TRASH_MS);
    machine.check();
    assert!(client.run(&mut machine, restore("/f", None)).is_err());
    assert!(is_open(&machine, file.ino));
    assert_eq!(orders(&machine), 0);
    machine.tick(STAY_MS);
    machine.tick(1);
    assert_eq!(orders(&machine), 1);
    machine.check();
}

#[test]
fn where_space_is_short_the_oldest_goes_first_and_what_is_read_last() {
    let mut machine = machine();
    let mut client = Client::new(&machine, 1);
    let files: Vec<_> = (0..4)
        .map(|i| client.put(&mut machine, &format!("/{i}"), 1).ino)
        .collect();
    for i in 0..4 {
        client.run(&mut machine, remove(&format!("/{i}"), false)).unwrap();
        machine.tick(1);
    }
    read_on(&mut machine, files[0]);
    let open = |machine: &Machine| files.iter().map(|ino| is_open(machine, *ino)).collect::<Vec<_>>();
    assert_eq!(open(&machine), [true; 4]);
    // Three replicas of ten bytes each.
    reclaim_early(&mut machine, 31, false);
    assert_eq!(open(&machine), [true, false, false, true]);
    assert_eq!(orders(&machine), 2);
    reclaim_early(&mut machine, u64::MAX, false);
    assert_eq!(open(&machine), [true, false, false, false]);
    let only_read = Waiting {
        unread: false,
        read: true,
    };
    assert_eq!(waiting(&machine.rows).unwrap(), only_read);
    reclaim_early(&mut machine, 1, true);
    assert_eq!((open(&machine), orders(&machine)), (vec![false; 4], 4));
    assert_eq!(waiting(&machine.rows).unwrap(), Waiting::default());
}

/// Only at the end of a step is it known what snapshots still see: it loses no replica in between.
#[test]
fn what_a_snapshot_sees_keeps_its_copies() {
    let mut machine = machine();
    let mut client = Client::new(&machine, 1);
    client.put(&mut machine, "/d/f", 2);
    let snapshot = ClientCommand::CreateSnapshot {
        path: path("/d"),
        name: "s".to_owned(),
    };
    client.run(&mut machine, snapshot).unwrap();
    client.run(&mut machine, remove("/d/f", false)).unwrap();
    machine.tick(STAY_MS);
    machine.check();
    machine.tick(1);
    machine.settle();
    machine.check();
    assert_eq!(orders(&machine), 0);
}

/// Nobody is let into a file of which a part has gone: it would read as zeros.
#[test]
fn a_file_that_is_half_gone_is_gone() {
    let mut machine = machine();
    let mut client = Client::new(&machine, 1);
    let mut upload = client.open(&mut machine, "/f", 10);
    for round in 0..(TICK_ROWS_MAX / 10 + 1) {
        let seals = (0..10).map(|crc| upload.seal(10, crc)).collect();
        client.run(&mut machine, upload.seal_chunks(seals)).unwrap();
        if round < TICK_ROWS_MAX / 10 {
            let more = ClientCommand::GrantChunks {
                upload: upload.ino,
                generation: upload.generation,
                placements: vec![chain(&[1, 2, 3]); 10],
                abandoned: Vec::new(),
            };
            match client.run(&mut machine, more).unwrap() {
                Outcome::Chunks(chunks) => upload.chunks = chunks.into(),
                other => panic!("{other:?}"),
            }
        }
    }
    let file = entry(client.run(&mut machine, upload.commit(Vec::new()))).ino;
    client.run(&mut machine, remove("/f", false)).unwrap();
    assert!(is_open(&machine, file));
    assert!(machine.tick(STAY_MS), "one step is not enough");
    assert!(
        read::extents(&machine.rows, file, None, 0, 1).unwrap().0.len() == 1,
        "void"
    );
    assert!(!is_open(&machine, file));
    machine.check();
    machine.settle();
    machine.check();
}

/// Where tokens last long, chunks wait only for those who may still have use for them.
#[test]
fn garbage_waits_for_writers_that_do_not_know_and_for_readers() {
    let mut machine = machine();
    let settings = Settings {
        token_ms: 600_000,
        ..SETTINGS
    };
    let cluster = Cluster {
        settings,
        ..read::cluster(&machine.rows).unwrap().unwrap()
    };
    machine.rows.0.insert(ClusterKey.encode(), cluster.encode());
    let mut client = Client::new(&machine, 1);
    let given_up = client.open(&mut machine, "/a", 1);
    let silent = client.open(&mut machine, "/b", 1);
    client.run(&mut machine, given_up.abort()).unwrap();
    let wait = |machine: &Machine, upload: &Upload| {
        let chunk = read::chunk(&machine.rows, upload.chunks[0].chunk).unwrap().unwrap();
        match chunk.phase {
            Phase::Garbage { tokens_end } => tokens_end.0 - machine.now().0,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(wait(&machine, &given_up), 30_000);
    machine.tick(SETTINGS.upload_lease_ms);
    assert_eq!(wait(&machine, &silent), 600_000);
    // All of it is to be had at once.
    reclaim_early(&mut machine, u64::MAX, false);
    assert_eq!(orders(&machine), 2);
}

#[test]
fn in_a_log_of_the_first_release_nothing_waits_for_readers() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    let file = client.put(&mut machine, "/f", 1).ino;
    client.run(&mut machine, remove("/f", false)).unwrap();
    machine.tick(0);
    assert!(!is_open(&machine, file));
    assert_eq!(orders(&machine), 0);
    machine.tick(SETTINGS.token_ms);
    assert_eq!(orders(&machine), 1);
}
