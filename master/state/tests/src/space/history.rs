//! The daily samples of the space in use.

use gabion_state::events::{HealthChange, health_log, note, usage_history};

use crate::*;

#[test]
fn two_years_are_kept_from_the_upgrade_on_including_the_week_before_it() {
    let mut machine = Machine::new();
    let level = 5;
    let mut record = |level: u32, days: std::ops::Range<u64>| {
        machine.apply(&Command::SetLevel { level }).0.unwrap();
        for bytes in days {
            let (event, change) = (note("SPACE_USED", "", 0), HealthChange::Usage { bytes });
            machine.apply(&Command::RecordEvent { event, change }).0.unwrap();
        }
        machine.check();
        assert_eq!(health_log(&machine.rows).unwrap().usage.len(), 7);
        Vec::from_iter(
            usage_history(&machine.rows)
                .unwrap()
                .into_iter()
                .map(|(_, bytes)| bytes),
        )
    };
    assert_eq!(record(level - 1, 0..20), Vec::from_iter(13..20));
    assert_eq!(record(level, 20..30), Vec::from_iter(13..30));
    assert_eq!(record(level, 30..800), Vec::from_iter(70..800));
}
