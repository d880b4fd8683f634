//! Settings that operators have changed: the row and the command.

use super::*;
use gabion_state::events::note;
use gabion_state::settings::SettingUpdate;

pub(super) fn all(golden: &mut Golden) {
    let defaults = Some(FileDefaults {
        replicas: 2,
        chunk_bytes: 3,
        trash_ms: 4,
    });
    let row = OperatorSettings {
        version: 5,
        values: [("k".to_owned(), "v".to_owned())].into(),
        initial: defaults,
    };
    golden.row("operator_settings", &OperatorSettingsKey, &row);
    let update = SettingUpdate {
        after: 5,
        key: "k".to_owned(),
        value: Some("v".to_owned()),
        defaults,
    };
    let event = note("A", "b", 1);
    golden.command("change_setting", &Command::ChangeSetting { update, event });
}

pub(super) fn retention_limit(golden: &mut Golden) {
    golden.row("retention_limit", &RetentionLimitKey, &RetentionLimit(5));
    let update = SettingUpdate {
        after: 5,
        key: "k".to_owned(),
        value: None,
        defaults: None,
    };
    let (limit_ms, event) = (Some(6), note("A", "b", 1));
    golden.command(
        "limit_retention",
        &Command::LimitRetention {
            update,
            limit_ms,
            event,
        },
    );
    let refusal = reply::VersionRefusal::BeyondLimit { limit_ms: 7 };
    golden.line("refusal.beyond_limit", &gabion_protocol::messages::encode(&refusal));
}
