//! The feature level: what happens above and below it. That it rises, and how far: see `exactly_once`.

use crate::*;
use gabion_protocol::messages::master::AttributeChange;
use gabion_state::key::{Level, LevelKey, Value as _};
use gabion_state::level::check_rows;

/// A machine of a cluster at this level.
fn at_level(level: u32) -> Machine {
    let mut machine = Machine::new();
    machine.rows.0.insert(LevelKey.encode(), Level { level }.encode());
    machine
}

#[test]
fn a_command_that_needs_the_upgrade_changes_nothing_and_may_be_repeated() {
    let mut machine = at_level(LEVEL_KNOWN - 1);
    let before = machine.rows.clone();
    let mut client = Client::new(&machine, 1);
    let (path, change) = (path("/"), AttributeChange::Implicit);
    let command = client.command(ClientCommand::ChangeAttributes {
        path,
        change: change.into(),
    });
    for _ in 0..2 {
        let refused = machine.apply(&command).0;
        assert_eq!(refused, Err(Refusal::Level { needs: 6, level: 5 }));
    }
    // Its reply is not kept either: masters that cannot read the command keep none.
    assert_eq!(machine.rows, before);
    assert_eq!(machine.apply(&Command::SetLevel { level: 6 }).0, Ok(Outcome::Done));
    machine.apply(&command).0.unwrap();
}

#[test]
fn finishing_the_upgrade_converts_listed_pins_and_a_prune_in_progress() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    let snapshot = |name: &str| (path("/d"), name.to_owned());
    for kept in ["kept", "removed"] {
        client.put(&mut machine, &format!("/d/{kept}"), 1);
        let (path, name) = snapshot(kept);
        client
            .run(&mut machine, ClientCommand::CreateSnapshot { path, name })
            .unwrap();
    }
    client.run(&mut machine, remove("/d/kept", false)).unwrap();
    client.run(&mut machine, remove("/d/removed", false)).unwrap();
    let (directory, name) = snapshot("removed");
    client
        .run(&mut machine, ClientCommand::RemoveSnapshot { path: directory, name })
        .unwrap();
    let has_old_forms = |machine: &Machine| {
        let pins = key::get(&machine.rows, &key::SnapshotRefsKey).unwrap();
        let pruning = key::get(&machine.rows, &key::PruningKey).unwrap();
        [matches!(pins, Some(key::SnapshotRefs::Listed(_))), pruning.is_some()]
    };
    assert_eq!(has_old_forms(&machine), [true; 2]);

    machine.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
    assert_eq!(has_old_forms(&machine), [false; 2]);
    assert!(key::get(&machine.rows, &key::PruneRequestKey).unwrap().is_some());
    machine.check();
    while machine.tick(0) {}
    // Without a request, this also checks that history holds only what the remaining snapshot sees.
    assert!(key::get(&machine.rows, &key::PruneRequestKey).unwrap().is_none());
    machine.check();
    read::stat(&machine.rows, &path("/d/.snapshot/kept/kept")).unwrap();
}

#[test]
fn only_an_upgraded_cluster_writes_the_newest_encodings() {
    for (level, is_newest) in [(LEVEL_KNOWN - 1, false), (LEVEL_KNOWN, true)] {
        let mut machine = at_level(level);
        let ino = entry(Client::new(&machine, 1).run(&mut machine, mkdir("/d"))).ino;
        let versions = [InodeKey(ino).encode(), TotalKey(ino).encode()].map(|row| machine.rows.0[&row][0]);
        assert_eq!(versions.map(|version| version == 6), [is_newest; 2]);
    }
}

#[test]
fn a_program_that_does_not_know_the_level_stops() {
    let machine = at_level(LEVEL_KNOWN + 1);
    let at = LogAt {
        index: 99,
        term: 1,
        leader: MasterId(1),
    };
    let tick = Command::Tick { advance_ms: 1 }.encode();
    let rise = Command::SetLevel { level: LEVEL_KNOWN }.encode();
    for command in [&tick, &rise] {
        let mut batch = Batch::new(&machine.rows);
        let error = apply_bytes(&mut batch, at, command).unwrap_err();
        assert!(matches!(error, RowsError::Newer { .. }), "{error}");
    }
    assert!(matches!(check_rows(&machine.rows), Err(RowsError::Newer { .. })));
    check_rows(&at_level(LEVEL_KNOWN).rows).unwrap();
    check_rows(&MemoryRows::default()).unwrap();
}

#[test]
fn a_namespace_that_ever_held_something_is_used() {
    // Its chunkservers are there already.
    let mut machine = Machine::new();
    assert!(read::is_unused(&machine.rows).unwrap());
    let mut client = Client::new(&machine, 1);
    client.run(&mut machine, mkdir("/a")).unwrap();
    client.run(&mut machine, remove("/a", false)).unwrap();
    assert!(!read::is_unused(&machine.rows).unwrap());
}
