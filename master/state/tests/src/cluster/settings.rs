//! A setting changes together with its event, and at most once.

use proptest::prelude::*;

use crate::*;
use gabion_state::events::health_log;
use gabion_state::events::note;
use gabion_state::key::FileDefaults;
use gabion_state::settings::{SettingUpdate, file_defaults, stored};

/// Returns the command that sets the default number of replicas, as the change that follows `after` others.
pub(crate) fn set_replicas(after: u64, replicas: u8) -> Command {
    let update = SettingUpdate {
        after,
        key: "cluster.replicas".to_owned(),
        value: Some(replicas.to_string()),
        defaults: Some(FileDefaults {
            replicas,
            chunk_bytes: SETTINGS.chunk_bytes,
            trash_ms: TRASH_MS / 2 * after,
        }),
    };
    let event = note("OPERATOR_CHANGE", "x", 0);
    Command::ChangeSetting { update, event }
}

/// Any change, including invalid ones.
pub(crate) fn any_change() -> impl Strategy<Value = Command> {
    (0u64..3, 0u8..12).prop_map(|(after, replicas)| set_replicas(after, replicas))
}

#[test]
fn a_change_that_is_refused_repeated_or_overtaken_leaves_no_trace() {
    let mut machine = Machine::new();
    let created = file_defaults(&machine.rows).unwrap();
    machine.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
    machine.apply(&set_replicas(0, 2)).0.unwrap();

    let before = machine.rows.clone();
    machine.apply(&set_replicas(0, 2)).0.unwrap();
    machine.apply(&set_replicas(0, 4)).0.unwrap();
    assert_eq!(machine.apply(&set_replicas(1, 0)).0, Err(Refusal::Settings));
    assert_eq!(machine.rows, before);

    machine.apply(&set_replicas(1, 4)).0.unwrap();
    assert_eq!(file_defaults(&machine.rows).unwrap().replicas, 4);
    assert_eq!(stored(&machine.rows).unwrap().initial, Some(created));
    assert_eq!(health_log(&machine.rows).unwrap().last, 2);
    machine.check();
}
