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
    let command = client.command(ClientCommand::ChangeAttributes { path, change });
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
