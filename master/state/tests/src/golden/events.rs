//! Events, open findings and mutes: rows and commands.

use gabion_protocol::health::{Event, Severity};

use super::*;
use gabion_state::events::HealthChange;

pub(super) fn all(golden: &mut Golden) {
    let event = Event {
        number: 300,
        time_ms: -2,
        severity: Severity::Warning,
        code: "A".to_owned(),
        text: "b".to_owned(),
        operator: Some("c".to_owned()),
    };
    let open = OpenFinding {
        since: StateTime(4),
        subjects: vec!["d".to_owned()],
    };
    let mute = Mute {
        until: StateTime(5),
        count: 6,
        subjects: vec!["e".to_owned()],
    };
    let log = HealthLog {
        expired: 2,
        last: 300,
        open: [("A".to_owned(), open.clone())].into(),
        mutes: [("B".to_owned(), mute.clone())].into(),
        usage: vec![(StateTime(7), 8)],
    };
    golden.row("health_log", &HealthLogKey, &log);
    for (name, change) in [
        ("event", HealthChange::Nothing),
        ("event_open", HealthChange::Open(open)),
        ("event_close", HealthChange::Close),
        ("event_mute", HealthChange::Mute(mute)),
        ("event_unmute", HealthChange::Unmute { until: StateTime(5) }),
        ("event_usage", HealthChange::Usage { bytes: 8 }),
    ] {
        let event = event.clone();
        golden.command(name, &Command::RecordEvent { event, change });
    }
    golden.row(
        "event",
        &EventKey(300),
        &StoredEvent {
            at: StateTime(9),
            event,
        },
    );
}

pub(super) fn usage_history(golden: &mut Golden) {
    let history = UsageHistory(vec![(StateTime(4), 5)]);
    golden.row("usage_history", &UsageHistoryKey, &history);
}
