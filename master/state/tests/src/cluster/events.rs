//! Events are numbered without gaps, bounded, and logged once.

use gabion_protocol::health::EventsFrom;
use gabion_protocol::limits::{EVENT_KEEP_MS, EVENTS_MAX};
use proptest::prelude::*;

use crate::*;
use gabion_state::events::note;
use gabion_state::events::{HealthChange, health_log, page};
use gabion_state::key::{EventKey, Mute, OpenFinding};

fn machine() -> Machine {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: 2 }).0.unwrap();
    machine
}

fn record(code: &str, time_ms: i64, change: HealthChange) -> Command {
    Command::RecordEvent {
        event: note(code, "x", time_ms),
        change,
    }
}

fn opened(subjects: usize) -> HealthChange {
    HealthChange::Open(OpenFinding {
        since: StateTime(0),
        subjects: vec!["c".to_owned(); subjects],
    })
}

fn muted(until: u64) -> HealthChange {
    HealthChange::Mute(Mute {
        until: StateTime(until),
        count: 1,
        subjects: Vec::new(),
    })
}

fn unmuted(until: u64) -> HealthChange {
    HealthChange::Unmute {
        until: StateTime(until),
    }
}

/// Any event, also one that breaks a limit.
pub(crate) fn any_event() -> impl Strategy<Value = Command> {
    let change = prop_oneof![
        Just(HealthChange::Nothing),
        Just(HealthChange::Close),
        (0usize..14).prop_map(opened),
        (0u64..3).prop_map(muted),
        (0u64..3).prop_map(unmuted),
        any::<u64>().prop_map(|bytes| HealthChange::Usage { bytes }),
    ];
    (0usize..3, any::<i64>(), change)
        .prop_map(|(code, time_ms, change)| record(&"A".repeat(code * 200), time_ms, change))
}

/// Returns the numbers of the events on all pages from `from` on, at the wall clock 100.
fn numbers(machine: &Machine, mut from: EventsFrom) -> Vec<u64> {
    let mut all = Vec::new();
    loop {
        let page = page(&machine.rows, from, 100).unwrap();
        all.extend(page.events.iter().map(|event| event.number));
        if !page.more {
            return all;
        }
        from = EventsFrom::After(page.last);
    }
}

#[test]
fn the_oldest_events_go_by_number_and_by_age() {
    let (mut machine, event) = (machine(), record("A", 0, HealthChange::Nothing));
    for _ in 0..EVENTS_MAX + 5 {
        machine.apply(&event).0.unwrap();
    }
    assert!(
        numbers(&machine, EventsFrom::After(0))
            .into_iter()
            .eq(6..=EVENTS_MAX + 5)
    );
    machine.check();
    machine.tick(EVENT_KEEP_MS);
    for _ in 0..10 {
        machine.apply(&event).0.unwrap();
    }
    assert_eq!(numbers(&machine, EventsFrom::Newest(u32::MAX)).len(), 10);
    machine.check();
    machine.rows.0.remove(&EventKey(EVENTS_MAX + 9).encode());
    assert_eq!(check(&machine.rows).unwrap().findings.len(), 1, "a gap is damage");
}

#[test]
fn a_clock_that_was_set_back_hides_no_event() {
    let mut machine = machine();
    for time_ms in [10, 90, 20, 95] {
        machine.apply(&record("A", time_ms, HealthChange::Nothing)).0.unwrap();
    }
    assert_eq!(numbers(&machine, EventsFrom::Age(10)), [2, 3, 4]);
    assert_eq!(numbers(&machine, EventsFrom::Age(u64::MAX)).len(), 4);
    assert_eq!(numbers(&machine, EventsFrom::Newest(2)), [3, 4]);
    assert!(numbers(&machine, EventsFrom::After(u64::MAX)).is_empty());
    assert_eq!(page(&machine.rows, EventsFrom::Age(1), 100).unwrap().last, 4);
}

#[test]
fn a_repeated_or_outdated_change_has_no_event() {
    let mut machine = machine();
    for (change, events) in [
        (opened(1), 1),
        (opened(2), 2),
        (muted(5), 3),
        (unmuted(4), 3),
        (unmuted(5), 4),
        (HealthChange::Close, 5),
    ] {
        for _ in 0..2 {
            machine.apply(&record("A", 0, change.clone())).0.unwrap();
            assert_eq!(health_log(&machine.rows).unwrap().last, events, "{change:?}");
        }
    }
}

#[test]
fn events_above_a_limit_are_refused() {
    let mut machine = machine();
    machine.apply(&record("A", 0, opened(11))).0.unwrap_err();
    machine.apply(&record(&"A".repeat(301), 0, opened(1))).0.unwrap_err();
    let taken = (0..99).filter(|code| machine.apply(&record(&code.to_string(), 0, opened(1))).0.is_ok());
    assert_eq!(taken.count(), 64);
    machine.check();
}
