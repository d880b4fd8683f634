//! The overview, findings and events.

use crate::health::*;
use crate::messages::golden::*;

fn overview() -> Overview {
    let mut overview = Overview::from_status(status(), -2);
    // These fields travel only in a status.
    (overview.last_log, overview.applied, overview.snapshot, overview.copies) = Default::default();
    overview.defaults = Some(master::Defaults {
        replicas: 3,
        chunk_bytes: 4,
    });
    overview.activity = vec![Activity {
        read_bytes_per_second: 1,
        written_bytes_per_second: 2,
        commands_per_second: 3,
        command_p99_micros: 4,
    }];
    overview.findings = vec![Finding {
        code: "A".into(),
        severity: Severity::Warning,
        summary: "b".into(),
        count: 2,
        subjects: vec!["c".into()],
        details: vec!["d".into()],
        command: "e".into(),
        age_ms: 3,
        muted_for_ms: Some(4),
    }];
    overview.fleet = FleetSummary {
        alive: 1,
        suspect: 2,
        lost: 3,
        in_maintenance: 4,
        bytes_total: 5,
        bytes_free: 6,
        days_left: Some(7),
    };
    overview.chunks = ChunkSummary {
        counted_at_ms: Some(1),
        groups: vec![ChunkGroup {
            wanted: 3,
            good: 2,
            chunks: 4,
        }],
        missing: 5,
        under_replicated: 6,
        to_repair: 7,
        damaged: 8,
    };
    overview.work = BackgroundWork {
        repairs: 2,
        moves: 3,
        compactions: 4,
        repair_left_ms: Some(5),
        repair_stalled_ms: Some(6),
        is_balance_stopped: true,
    };
    let (master, server) = (&mut overview.masters[0], &mut overview.servers[0]);
    (master.lag, master.level) = (Some(2), Some(3));
    (master.silent, master.refused) = (Some("f".into()), Some("g".into()));
    master.disk = Some(MasterDisk {
        directory: "h".into(),
        bytes_free: 4,
        bytes_needed: 5,
        is_low: true,
    });
    (server.damaged, server.scrub_age_ms, server.forgotten) = (2, Some(3), 4);
    overview
}

pub(crate) fn health() -> Vec<String> {
    use master::{Admin, Call, Freshness, Response};
    let events = |from| Admin::Events {
        from,
        freshness: Freshness::Stale,
    };
    let admins = [
        Admin::Overview,
        events(EventsFrom::Newest(2)),
        events(EventsFrom::After(3)),
        events(EventsFrom::Age(4)),
        Admin::Mute {
            code: "A".into(),
            for_ms: 5,
        },
    ];
    let event = |severity| Event {
        number: 300,
        time_ms: -2,
        severity,
        code: "A".into(),
        text: "b".into(),
        operator: Some("c".into()),
    };
    let page = EventPage {
        events: vec![event(Severity::Note), event(Severity::Error)],
        last: 4,
        more: true,
    };
    let mut all = request_lines(&admins.map(Call::Admin));
    all.extend(lines(
        "master response",
        &[Response::Overview(Box::new(overview())), Response::Events(page)],
    ));
    let traffic = master::TrafficReport {
        server: ServerId(3),
        incarnation: Incarnation([7; 16]),
        read_bytes: 300,
        written_bytes: 4,
    };
    all.extend(request_lines(&[Call::Chunkserver(master::ChunkserverCall::Traffic(
        traffic,
    ))]));
    all
}

#[test]
fn golden_details() {
    let parts = master::OverviewParts::default().programs(true).work(true).space(true);
    let fields = master::QueryFields::default().parts(parts.monitoring(true));
    assert_eq!(lines("fields", &[fields]), ["fields 01090d04010101030101050101070101"]);
    let compaction = master::CompactionStatus {
        done: 1,
        under_way: 2,
        waiting: 3,
    };
    let details = master::OverviewDetails::default()
        .copying(4)
        .compaction(compaction)
        .reclaimable(5);
    assert_eq!(lines("details", &[details]), ["details 030301040503010203070105"]);
}
