//! A restored state issues no id twice, deletes no chunk, and learns what happened after its backup.

use std::collections::BTreeSet;

use gabion_protocol::health::EventsFrom;
use gabion_protocol::ids::{ChunkId, ReplicaNumber};
use gabion_protocol::limits::{EVENT_KEEP_MS, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::master::{AdminStateChange, ChangeOptions, Damage, EditAction, MissingFile};

use crate::*;
use gabion_state::access::keys::are_clients_suspended;
use gabion_state::events;
use gabion_state::events::note;
use gabion_state::inventory::{ReplicaLookup, standing};
use gabion_state::key::{Chunk, ReplicaState, Suspension, SuspensionKey, TokenTimeline, TokenTimelineKey, Value as _};
use gabion_state::recovery::{RecoveryStep, missing_files};
use gabion_state::repair::{ReplicaDrop, ReplicationPlan};

const TIMELINE: Timeline = Timeline(40_000_000);

fn step(machine: &mut Machine, step: RecoveryStep) {
    assert_eq!(machine.apply(&Command::Recovery(step)), Reply(Ok(Outcome::Done)));
    machine.check();
}

fn at_newest_level() -> (Machine, Client) {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
    let client = Client::new(&machine, 1);
    (machine, client)
}

fn restore_in(machine: &mut Machine, timeline: Timeline) {
    let (restored_ms, state_of_ms) = (2, Some(1));
    step(
        machine,
        RecoveryStep::Restore {
            timeline,
            restored_ms,
            state_of_ms,
        },
    );
}

fn chunks(machine: &Machine) -> Vec<(ChunkId, Chunk)> {
    read::chunks(&machine.rows, None, 100).unwrap()
}

fn drop_orders(machine: &Machine) -> usize {
    let orders = |server| read::drop_orders(&machine.rows, ServerId(server), 100).unwrap().len();
    (1..=4).map(orders).sum()
}

fn pass_a_day(machine: &mut Machine) {
    for _ in 0..6 {
        machine.tick(4 * 60 * 60 * 1000);
        machine.settle();
    }
    machine.check();
}

#[test]
fn nothing_is_dropped_until_the_restore_is_finished() {
    let (mut machine, mut client) = at_newest_level();
    client.put(&mut machine, "/removed", 1);
    client.run(&mut machine, discard("/removed")).unwrap();
    client.open(&mut machine, "/committed-after-the-backup", 1);
    let later = (
        ChunkId {
            counter: 9,
            ..chunks(&machine)[0].0
        },
        ReplicaNumber(99),
    );
    restore_in(&mut machine, TIMELINE);
    pass_a_day(&mut machine);
    let (bytes, with_readers) = (u64::MAX, true);
    machine.apply(&Command::ReclaimEarly { bytes, with_readers }).0.unwrap();
    let stands = |machine: &Machine| standing(&machine.rows, ServerId(1), later.0, later.1).unwrap();
    assert_eq!((drop_orders(&machine), stands(&machine)), (0, ReplicaLookup::Forgotten));

    step(&mut machine, RecoveryStep::Finish);
    pass_a_day(&mut machine);
    assert_eq!((drop_orders(&machine), stands(&machine)), (6, ReplicaLookup::Unknown));
}

#[test]
fn new_ids_lie_above_those_of_every_earlier_timeline() {
    let (mut machine, mut client) = at_newest_level();
    for timeline in [TIMELINE, Timeline(TIMELINE.0 + 1)] {
        restore_in(&mut machine, timeline);
        let upload = client.open(&mut machine, "/f", 1);
        let granted = &upload.chunks[0];
        assert_eq!(
            (granted.chunk.timeline, Timeline::of_number(upload.ino.0)),
            (timeline, timeline)
        );
        assert_eq!(Timeline::of_number(granted.replicas[0].1.0), timeline);
    }
    let (timeline, restored_ms, state_of_ms) = (TIMELINE, 0, None);
    let back = Command::Recovery(RecoveryStep::Restore {
        timeline,
        restored_ms,
        state_of_ms,
    });
    assert!(machine.apply(&back).0.is_err());
}

#[test]
fn a_server_that_joined_after_the_backup_is_admitted_until_it_is_removed() {
    let (mut machine, mut client) = at_newest_level();
    let mut remove = |machine: &mut Machine, server| {
        let (server, change, force) = (ServerId(server), AdminStateChange::Remove, ());
        client
            .run(machine, ClientCommand::SetCondition { server, change, force })
            .unwrap();
        machine.settle();
    };
    remove(&mut machine, 4);
    assert!(machine.register("c7", Some(7), 7, 1).is_err());
    restore_in(&mut machine, TIMELINE);
    let registered = |server| {
        Ok(Outcome::Registered {
            server: ServerId(server),
        })
    };
    assert_eq!(machine.register("c7", Some(7), 7, 1), registered(7));
    assert_eq!(machine.register("new", None, 8, 1), registered(TIMELINE.0));
    remove(&mut machine, 7);
    restore_in(&mut machine, Timeline(TIMELINE.0 + 5));
    for (server, incarnation) in [(ServerId(4), 4), (ServerId(7), 7)] {
        let again = machine.register(&format!("c{server}"), Some(server.0), incarnation, 2);
        assert_eq!(again, Err(Refusal::ServerRemoved { server }));
    }
    assert_eq!(machine.register("c6", Some(6), 6, 1), registered(6));
}

#[test]
fn a_replica_that_was_being_made_is_adopted_and_verified_before_another_one_goes() {
    let (mut machine, mut client) = at_newest_level();
    client.put(&mut machine, "/f", 1);
    let (chunk, row) = chunks(&machine).remove(0);
    let (server, planned) = (ServerId(4), row.replicas);
    let plans = vec![ReplicationPlan {
        chunk,
        planned,
        targets: vec![server],
    }];
    machine.apply(&Command::AddReplicas { plans }).0.unwrap();
    let number = chunks(&machine)[0].1.replica_on(server, ReplicaState::Copying).unwrap();
    restore_in(&mut machine, TIMELINE);
    assert_eq!(chunks(&machine)[0].1.replicas.len(), 3);

    let adopt = |machine: &mut Machine, number| {
        step(
            machine,
            RecoveryStep::Adopt {
                server,
                replicas: vec![(chunk, ReplicaNumber(number))],
            },
        );
        chunks(machine)[0]
            .1
            .replica_on(server, ReplicaState::Live)
            .map(|number| number.0)
    };
    assert_eq!(
        adopt(&mut machine, TIMELINE.first_number()),
        None,
        "made after the restore"
    );
    assert_eq!(adopt(&mut machine, number.0), Some(number.0));
    assert_eq!(adopt(&mut machine, 50), Some(50), "repair has replaced it");
    assert_eq!(adopt(&mut machine, 40), Some(50), "older than the one that is known");

    let drop_first = |machine: &mut Machine| {
        let planned = chunks(machine).remove(0).1.replicas;
        let drops = vec![ReplicaDrop {
            chunk,
            server: planned[0].server,
            planned,
        }];
        machine.apply(&Command::DropReplicas { drops }).0.unwrap();
        drop_orders(machine)
    };
    assert_eq!(drop_first(&mut machine), 0);
    let intact = vec![(chunk, ReplicaNumber(50))];
    machine.apply(&Command::DamageCleared { server, intact }).0.unwrap();
    assert_eq!(drop_first(&mut machine), 1);
}

/// Returns the files that lack a chunk, from all pages. `answers` says whether the chunkservers respond.
fn listed(machine: &Machine, answers: bool) -> Vec<String> {
    let (mut all, mut after) = (Vec::new(), Some(Vec::new()));
    while let Some(cursor) = after {
        let files;
        (files, after) = missing_files(&machine.rows, &|_| answers, &cursor).unwrap();
        assert!(gabion_protocol::messages::encode(&files).len() < MESSAGE_BYTES_MAX);
        let line = |file: MissingFile| format!("{} {} {}", file.path, file.is_in_trash, file.missing_bytes);
        all.extend(files.into_iter().map(line));
    }
    all
}

fn link(file: Ino, at: &str) -> ClientCommand {
    access::edit(
        (Ino::ROOT, path(at)),
        EditAction::HardLink { file },
        ChangeOptions::default(),
    )
}

fn snapshot(directory: &str, name: &str) -> ClientCommand {
    let (path, name) = (path(directory), name.to_owned());
    ClientCommand::CreateSnapshot { path, name }
}

#[test]
fn every_path_to_a_missing_chunk_is_listed() {
    let (mut machine, mut client) = at_newest_level();
    client.run(&mut machine, mkdir("/d")).unwrap();
    client.run(&mut machine, mkdir("/old")).unwrap();
    let file = client.put(&mut machine, "/d/f", 2).ino;
    let (path, recursive) = (path("/old"), true);
    for command in [
        snapshot("/", "before-link"),
        link(file, "/d/link"),
        link(file, "/old/link"),
        snapshot("/d", "s"),
        ClientCommand::MoveToTrash { path, recursive },
    ] {
        client.run(&mut machine, command).unwrap();
    }
    let all = [
        "/.snapshot/before-link/d/f false 20",
        "/d/.snapshot/s/f false 20",
        "/d/.snapshot/s/link false 20",
        "/d/f false 20",
        "/d/link false 20",
        "/old/link true 20",
    ];
    assert_eq!(listed(&machine, false), all);
}

#[test]
fn the_paths_of_one_extent_continue_on_the_next_page() {
    let (mut machine, mut client) = at_newest_level();
    let file = client.put(&mut machine, "/f", 1).ino;
    for number in 1..40 {
        client
            .run(&mut machine, link(file, &format!("/{number:0200}")))
            .unwrap();
    }
    for number in 1..40 {
        client.run(&mut machine, snapshot("/", &format!("s{number}"))).unwrap();
    }
    let all = listed(&machine, false);
    assert!(all.iter().all(|line| line.ends_with(" false 10")));
    let distinct = BTreeSet::from_iter(&all).len();
    assert_eq!((all.len(), distinct), (1600, 1600));
}

#[test]
fn files_that_lack_chunks_are_listed_wherever_they_are() {
    let (mut machine, mut client) = at_newest_level();
    client.run(&mut machine, mkdir("/d")).unwrap();
    client.run(&mut machine, mkdir("/trashed")).unwrap();
    client.put(&mut machine, "/d/in-snapshot", 1);
    client.run(&mut machine, snapshot("/d", "s")).unwrap();
    client.run(&mut machine, remove("/d/in-snapshot", false)).unwrap();
    assert_eq!(listed(&machine, false), ["/d/.snapshot/s/in-snapshot false 10"]);
    pass_a_day(&mut machine);
    let mut client = Client::new(&machine, 2);
    client.put(&mut machine, "/d/live", 2);
    client.put(&mut machine, "/trashed/f", 1);
    let (path, recursive) = (path("/trashed"), true);
    client
        .run(&mut machine, ClientCommand::MoveToTrash { path, recursive })
        .unwrap();
    let all = [
        "/d/live false 20",
        "/trashed/f true 10",
        "/d/.snapshot/s/in-snapshot false 10",
    ];
    assert_eq!(listed(&machine, false), all);

    let (chunk, row) = chunks(&machine).remove(1);
    for replica in row.replicas {
        assert_eq!(listed(&machine, true), [""; 0], "a replica is left");
        let found = vec![Damage {
            chunk,
            replica: replica.number,
            what: "gone".to_owned(),
        }];
        machine
            .apply(&Command::DamageFound {
                server: replica.server,
                found,
            })
            .0
            .unwrap();
    }
    assert_eq!(listed(&machine, true), ["/d/live false 10"]);
}

#[test]
fn a_restore_suspends_the_client_keys_until_they_are_resumed() {
    let (mut machine, _) = at_newest_level();
    let resume = Command::Recovery(RecoveryStep::Resume {
        by: access::identity("root"),
        event: note("A", "b", 1),
    });
    let bytes = gabion_protocol::keys::hex(&resume.encode());
    assert_eq!(bytes, "0118040304726f6f740002000141016200");
    assert_eq!(
        (&SuspensionKey.encode()[..], &Suspension.encode()[..]),
        (&[1, 41][..], &[1][..])
    );
    for timeline in [TIMELINE, Timeline(TIMELINE.0 + 1)] {
        assert!(!are_clients_suspended(&machine.rows).unwrap());
        restore_in(&mut machine, timeline);
        step(&mut machine, RecoveryStep::Finish);
        assert!(are_clients_suspended(&machine.rows).unwrap());
        machine.apply(&resume).0.unwrap();
        machine.apply(&resume).0.unwrap();
        let log = events::health_log(&machine.rows).unwrap();
        assert_eq!(log.last, timeline.first_number() + 1, "a repetition is no event");
    }
}

#[test]
fn events_keep_their_order_and_expire_across_restores() {
    let (mut machine, _) = at_newest_level();
    let record = |machine: &mut Machine, code: &str| {
        let (event, change) = (note(code, "x", 1), events::HealthChange::Nothing);
        machine.apply(&Command::RecordEvent { event, change }).0.unwrap();
        machine.check();
    };
    let codes = |machine: &Machine, from| {
        let page = events::page(&machine.rows, from, 1).unwrap();
        assert!(!page.more);
        page.events.into_iter().map(|event| event.code).collect::<String>()
    };
    record(&mut machine, "a");
    record(&mut machine, "b");
    restore_in(&mut machine, TIMELINE);
    record(&mut machine, "c");
    restore_in(&mut machine, Timeline(TIMELINE.0 + 1));
    record(&mut machine, "d");
    // These followers have seen events that a restore has undone.
    assert_eq!(codes(&machine, EventsFrom::After(500)), "cd");
    assert_eq!(codes(&machine, EventsFrom::After(TIMELINE.first_number() + 500)), "d");
    for (count, newest) in (0..).zip(["", "d", "cd", "bcd", "abcd", "abcd"]) {
        assert_eq!(codes(&machine, EventsFrom::Newest(count)), newest);
    }
    assert_eq!(codes(&machine, EventsFrom::Age(1)), "abcd");
    machine.tick(EVENT_KEEP_MS);
    record(&mut machine, "e");
    assert_eq!(codes(&machine, EventsFrom::After(0)), "e");
}

#[test]
fn a_restore_replaces_the_tokens_but_an_upgrade_does_not() {
    let signed_for = |machine: &Machine| restored::token_timeline(&machine.rows).unwrap();
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
    restore_in(&mut machine, TIMELINE);
    assert_eq!(signed_for(&machine), Timeline::FIRST);
    machine.apply(&Command::SetLevel { level: 4 }).0.unwrap();
    assert_eq!(signed_for(&machine), Timeline::FIRST);
    restore_in(&mut machine, Timeline(TIMELINE.0 + 1));
    assert_eq!(signed_for(&machine), Timeline(TIMELINE.0 + 1));

    assert_eq!(TokenTimelineKey.encode()[..], [1, 42]);
    assert_eq!(TokenTimeline(Timeline(300)).encode()[..], [1, 0xac, 2]);
}
