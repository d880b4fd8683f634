use std::collections::BTreeSet;
use std::time::Duration;

use super::*;
use crate::ids::{ClusterId, MasterId, ServerId, StateTime};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::messages::master::{
    AdminState, Defaults, DiskInfo, DiskState, Health, Load, MasterInfo, Response, ServerInfo, Status,
};
use crate::messages::{Answer, encode};

const DAY: u64 = 24 * 60 * 60;

fn disk(state: DiskState) -> DiskInfo {
    DiskInfo {
        disk: Some([1; 16]),
        directory: "/disk1".to_owned(),
        state,
        why: String::new(),
        bytes_total: 100 << 30,
        bytes_free: 50 << 30,
        copies: Some(1),
    }
}

/// Returns a healthy cluster of three masters and `servers` chunkservers.
pub(super) fn healthy(servers: u32) -> Overview {
    let master = |id| MasterInfo {
        id: MasterId(id),
        raft_address: format!("h{id}:7101"),
        client_address: format!("h{id}:7001"),
        voter: true,
        matched: Some(9),
    };
    let server = |id| ServerInfo {
        server: ServerId(id),
        name: format!("c{id}"),
        address: format!("h{id}:7201"),
        rack: String::new(),
        health: Health::Alive,
        beat_age_ms: Some(20_000),
        load: Load {
            bytes_total: 100 << 30,
            bytes_free: 50 << 30,
            chunks: 5,
            disks_ok: 1,
            ..Load::default()
        },
    };
    let status = Status {
        cluster: ClusterId([7; 16]),
        answered_by: MasterId(1),
        leader: Some(MasterId(1)),
        term: 1,
        last_log: 9,
        applied: 9,
        snapshot: None,
        now: StateTime(0),
        level: 2,
        masters: (1..=3).map(master).collect(),
        servers: (1..=servers).map(server).collect(),
        files: 5,
        directories: 1,
        bytes: 5,
        copies: vec![0, 0, 0, 5],
        under_replicated: 0,
        damaged: 0,
    };
    let mut overview = Overview::from_status(status, 0);
    overview.defaults = Some(Defaults {
        replicas: 3,
        chunk_bytes: 64 << 20,
    });
    with_replicas(&mut overview, 3);
    overview
}

/// Gives each chunk `good` of its three replicas.
fn with_replicas(overview: &mut Overview, good: u8) {
    overview.chunks.groups = vec![ChunkGroup {
        wanted: 3,
        good,
        chunks: 5,
    }];
    overview.chunks.missing = if good == 0 { 5 } else { 0 };
    overview.chunks.to_repair = if matches!(good, 1 | 2) { 5 } else { 0 };
}

fn low_master_disk(overview: &mut Overview) {
    overview.masters[1].disk = Some(MasterDisk {
        directory: "/m2".to_owned(),
        bytes_free: 1,
        bytes_needed: 2,
        is_low: true,
    });
}

/// Returns a cluster of three chunkservers that has had `fault` for `seconds`.
pub(super) fn after(seconds: u64, fault: impl FnOnce(&mut Overview)) -> Overview {
    let mut overview = healthy(3);
    fault(&mut overview);
    overview.findings = findings(&overview, MasterFacts::default(), &Thresholds::default(), |_| {
        Duration::from_secs(seconds)
    });
    overview
}

fn codes(overview: &Overview) -> Vec<&str> {
    overview.findings.iter().map(|finding| finding.code.as_str()).collect()
}

#[test]
fn each_fault_has_its_finding_and_no_other() {
    type Fault = fn(&mut Overview);
    let cases: &[(&[&str], u8, Fault)] = &[
        (&[], 0, |_| {}),
        (&["NO_LEADER"], 5, |o| o.leader = None),
        (&["MASTER_DOWN"], 8, |o| o.masters[1].silent = Some("x".into())),
        (&["MASTER_REFUSED"], 5, |o| {
            o.masters[1].silent = Some("x".into());
            o.masters[1].refused = Some("x".into());
        }),
        (&["MASTER_DISK_LOW"], 8, low_master_disk),
        (&["MASTERS_FULL"], 9, |o| {
            low_master_disk(o);
            o.are_masters_full = true;
        }),
        (&["CHUNKS_MISSING"], 7, |o| with_replicas(o, 0)),
        (&["CHUNKS_LAST_REPLICA", "CHUNKS_UNDER"], 8, |o| with_replicas(o, 1)),
        (&[], 0, |o| {
            (o.chunks.groups[0].wanted, o.chunks.groups[0].good) = (1, 1)
        }),
        (&["CHUNKS_UNDER"], 8, |o| with_replicas(o, 2)),
        (&[], 0, |o| o.work.repair_stalled_ms = Some(599_999)),
        (&["REPAIR_STUCK"], 8, |o| o.work.repair_stalled_ms = Some(600_000)),
        (&["CHUNKS_FORGOTTEN"], 7, |o| o.servers[0].forgotten = 1),
        (&["REPLICAS_DAMAGED"], 8, |o| o.servers[0].damaged = 1),
        (&["INVENTORY_STOPPED"], 8, |o| o.servers[0].is_inventory_stopped = true),
        (&[], 0, |o| o.servers[0].scrub_age_ms = Some(27_000 * DAY)),
        (&["SCRUB_LATE"], 8, |o| o.servers[0].scrub_age_ms = Some(29_000 * DAY)),
        (&["SERVER_SUSPECT"], 0, |o| o.servers[0].info.health = Health::Suspect),
        (&["SERVER_LOST"], 8, |o| o.servers[0].info.health = Health::Lost),
        (&["SWITCHED_OFF"], 0, |o| {
            o.servers[0].info.health = Health::Lost;
            o.servers[0].admin_state = AdminState::Maintenance { until: StateTime(9) };
        }),
        (&["SWITCHED_OFF"], 0, |o| o.work.is_balance_stopped = true),
        (&["DISK_FAILED"], 8, |o| o.servers[0].info.load.disks_failed = 1),
        (&["DISK_FAILED"], 8, |o| {
            o.servers[0].disks = vec![disk(DiskState::Failing)]
        }),
        (&["DISK_SHARED"], 8, |o| {
            o.servers[0].disks = vec![disk(DiskState::Serving); 2];
            o.servers[0].disks[1].why = "x".into();
        }),
        (&["TOO_FEW_SERVERS"], 5, |o| o.servers.truncate(1)),
        (&["TOO_FEW_SERVERS", "SERVER_SUSPECT"], 5, |o| {
            o.servers[0].info.health = Health::Suspect;
            o.servers[1].info.health = Health::Suspect;
        }),
        (&[], 0, |o| o.fleet.bytes_free = 45 << 30),
        (&["SPACE_LOW"], 8, |o| o.fleet.bytes_free = 44 << 30),
        (&["SPACE_LOW"], 8, |o| o.fleet.days_left = Some(6)),
        (&["SPACE_LOW"], 8, |o| o.servers[0].info.load.bytes_free = 0),
        (&["SPACE_FULL"], 9, |o| {
            o.servers.iter_mut().for_each(|server| server.info.load.bytes_free = 0);
            o.fleet.bytes_total = 0;
        }),
        (&["SPACE_FULL"], 9, |o| {
            o.servers[0].info.load.bytes_free = 0;
            o.servers[1].info.load.bytes_free = 0;
        }),
        (&["UPGRADE_OPEN"], 8, |o| o.masters[2].level = Some(3)),
    ];
    for (number, (expected, exit_code, fault)) in cases.iter().enumerate() {
        let overview = after(8 * DAY, fault);
        assert_eq!(
            (codes(&overview).as_slice(), overview.exit_code()),
            (*expected, *exit_code),
            "case {number}"
        );
    }
    let mut covered: BTreeSet<_> = cases.iter().flat_map(|case| case.0).collect();
    let facts = MasterFacts {
        overruled: Some((1, 2)),
        is_restore_open: true,
        overdue_backup: Some(Duration::ZERO),
        access: AccessFacts {
            confined_keys: 1,
            configured_default: crate::messages::master::DefaultAccess::None,
            ..AccessFacts::default()
        },
        lacks_lock_scope: true,
        crowded_stripes: 1,
        erasure_problems: vec!["a".to_owned()],
        wrong_clocks: vec![("c1".to_owned(), "40 days ahead".to_owned())],
        are_clients_suspended: true,
        lacks_first_backup: true,
        orphaned_keys: vec!["a".to_owned()],
        overdue_schedules: 1,
        misplaced_bytes: 1,
        trash_given_up: (1, 1),
        late_mirrors: vec![("a".to_owned(), "b".to_owned())],
        failing_mirrors: vec![("a".to_owned(), "b".to_owned())],
        split_mirrors: vec![("a".to_owned(), "b".to_owned())],
        displaced_mirrors: vec![("a".to_owned(), "b".to_owned())],
        displaced_schedules: 1,
        failing_workers: vec![("repair".to_owned(), "x".repeat(9999))],
        unencrypted: vec![("c1".to_owned(), "a".to_owned())],
        slow_disks: vec![("c1:/d1".to_owned(), "a".to_owned())],
        full_tables: vec![("mirrors".to_owned(), "a".to_owned())],
        chunks_in_one_rack: 1,
        uncounted_losses: vec!["a".to_owned()],
        configured_masters: 3,
        ..MasterFacts::default()
    };
    let found = findings(&healthy(3), facts, &Thresholds::default(), |_| Duration::ZERO);
    let worker = found.iter().find(|finding| finding.code == "WORKER_FAILING").unwrap();
    assert_eq!(worker.summary, "1 background worker failing on m1: repair");
    assert!(worker.details[0].len() <= crate::limits::HEALTH_TEXT_BYTES_MAX);
    covered.extend(found.iter().map(|finding| &finding.check().unwrap().code));
    assert_eq!(MasterFacts::default().findings(&healthy(3)), []);
    use crate::paths::Fault::{Broken, Interrupted, Lossy, Narrow};
    let problems = [
        (Broken, false),
        (Lossy, false),
        (Narrow, false),
        (Interrupted, false),
        (Broken, true),
    ];
    let found = network_findings(&problems.map(|(fault, is_client)| NetworkProblem {
        host: "c1".to_owned(),
        is_client,
        fault,
        peers: vec!["c2".to_owned()],
    }));
    assert_eq!(found[0].summary, "1 network link broken: c1 and c2");
    covered.extend(found.iter().map(|finding| &finding.check().unwrap().code));
    // These have tests of their own.
    covered.extend([&"WRITES_FAILING", &"READS_FAILING", &"TOO_FEW_MASTERS"]);
    covered.extend(OBSERVED.iter().map(|case| &case.0));
    assert_eq!(covered, CHECKS.iter().map(|check| &check.code).collect());
}

/// Selects one list of subjects.
type Observed = fn(&mut MasterFacts) -> &mut Subjects;

/// The findings that follow from probes and registrations, with their exit codes.
const OBSERVED: &[(&str, u8, Observed)] = &[
    ("ADDRESS_UNREACHABLE", 5, |o| &mut o.unreachable),
    ("SERVER_REFUSED", 8, |o| &mut o.refused),
    ("MASTERS_SPLIT", 7, |o| &mut o.split_masters),
    ("MASTER_UNUSED", 8, |o| &mut o.unused_masters),
];

#[test]
fn each_observation_has_a_finding_that_names_its_subject() {
    let observing = |facts: MasterFacts| {
        let mut overview = healthy(3);
        overview.findings = findings(&overview, facts, &Thresholds::default(), |_| Duration::from_secs(60));
        overview
    };
    for (code, exit_code, list) in OBSERVED {
        let mut facts = MasterFacts::default();
        list(&mut facts).push(("x at h:1".into(), "why".into()));
        let overview = observing(facts);
        assert_eq!((codes(&overview), overview.exit_code()), (vec![*code], *exit_code));
        assert!(overview.findings[0].summary.ends_with("x at h:1"));
    }
    let replaced = observing(MasterFacts {
        retired: vec![("c1".into(), ServerId(1))],
        ..MasterFacts::default()
    });
    assert_eq!(codes(&replaced), ["SWITCHED_OFF"]);
    assert!(
        replaced.is_settled(),
        "a script that replaces disks and waits continues"
    );
}

#[test]
fn masters_are_too_few_only_if_more_are_configured_and_none_may_fail() {
    let are_few = |(voters, configured)| {
        let mut overview = healthy(3);
        overview.masters[voters..]
            .iter_mut()
            .for_each(|master| master.info.voter = false);
        let facts = MasterFacts {
            configured_masters: configured,
            ..MasterFacts::default()
        };
        !facts.findings(&overview).is_empty()
    };
    assert_eq!([(1, 2), (1, 3), (2, 3)].map(are_few), [true; 3]);
    assert_eq!([(0, 3), (1, 0), (1, 1), (2, 2), (3, 6)].map(are_few), [false; 5]);
}

#[test]
fn a_young_fault_is_a_note_that_is_waited_for() {
    let down = |overview: &mut Overview| overview.masters[1].silent = Some("x".into());
    assert_eq!((after(29, down).health(), after(29, down).is_settled()), ("ok", false));
    let mut old = after(30, down);
    assert_eq!(old.health(), "warning");
    old.findings[0].muted_for_ms = Some(1);
    assert_eq!((old.exit_code(), old.is_settled()), (0, true));
    assert!(
        after(60, |overview| overview.masters[2].level = Some(3)).is_settled(),
        "a rolling upgrade goes on"
    );
}

#[test]
fn a_cluster_without_a_leader_is_not_ok_during_the_grace_period() {
    let electing = after(0, |overview| overview.leader = None);
    assert_eq!(
        electing.findings[0].severity,
        Severity::Note,
        "commands wait for the election"
    );
    assert_eq!((electing.health(), electing.exit_code()), ("warning", 5));
}

#[test]
fn what_a_master_cannot_know_is_no_finding() {
    let cut_off = after(60, |overview| {
        overview.leader = None;
        with_replicas(overview, 0);
    });
    assert_eq!(codes(&cut_off), ["NO_LEADER"]);
    let just_started = after(60, |overview| {
        for server in &mut overview.servers[1..] {
            (server.info.beat_age_ms, server.info.load) = (None, Load::default());
        }
    });
    assert_eq!(just_started.findings, []);
}

#[test]
fn stuck_repair_says_what_it_lacks() {
    let summary = |fault: fn(&mut Overview)| {
        let mut overview = after(0, |overview| {
            fault(overview);
            assert!(has_repair_work(overview));
            overview.work.repair_stalled_ms = Some(u64::MAX);
        });
        overview.findings.remove(0).summary
    };
    assert!(
        summary(|o| o.servers[0].admin_state = AdminState::Draining)
            .ends_with("3 chunkservers in service, but the cluster has 2")
    );
    assert!(
        summary(|o| o.servers[0].disks = vec![disk(DiskState::Draining)])
            .ends_with("4 chunkservers in service, but the cluster has 3")
    );
    let full = summary(|overview| {
        with_replicas(overview, 2);
        overview.servers[0].info.load.bytes_free = 0;
    });
    assert!(
        full.ends_with("3 chunkservers with free space, but the cluster has 2"),
        "{full}"
    );
}

#[test]
fn names_cannot_command_the_terminal() {
    let overview = after(0, |overview| {
        let info = &mut overview.servers[0].info;
        (info.name, info.address, info.health) = ("\u{1b}[2J".into(), "a\nhealth: ok".into(), Health::Lost);
    });
    let text = render(&overview, true);
    assert!(!text.contains('\u{1b}') && !text.contains("\nhealth"), "{text}");
}

#[test]
fn the_largest_cluster_fits_a_message() {
    let mut small = healthy(100);
    small
        .servers
        .iter_mut()
        .for_each(|server| server.disks = vec![disk(DiskState::Serving); 12]);
    assert_eq!(small.fitting_a_message(), small);
    for state in [DiskState::Serving, DiskState::Failing] {
        let overview = after(0, |overview| {
            *overview = healthy(4000);
            for server in &mut overview.servers {
                server.disks = vec![
                    DiskInfo {
                        why: "ä".repeat(500),
                        ..disk(state)
                    };
                    4
                ];
            }
        });
        let fitting = overview.fitting_a_message();
        assert_eq!(fitting.servers[0], overview.servers[0]);
        assert_eq!(fitting.servers.len() == 4000, state == DiskState::Serving);
        assert!(encode(&Answer::Ok(Response::Overview(Box::new(fitting)))).len() <= MESSAGE_BYTES_MAX);
    }
}

#[test]
fn the_manual_shows_a_true_example() {
    let page = std::fs::read_to_string("../docs/reference/health.md").unwrap();
    let lost = after(40, |overview| {
        overview.servers[2].info.health = Health::Lost;
        with_replicas(overview, 2);
    });
    let example = render(&lost, false);
    assert!(
        page.contains(&example),
        "docs/reference/health.md must show:\n{example}"
    );
}

#[test]
fn the_detailed_report_names_all_ends_that_fit_and_does_not_recommend_itself() {
    let report = |peers: u32, detail| {
        let mut overview = healthy(3);
        overview.findings = network_findings(&[NetworkProblem {
            host: "m1".to_owned(),
            is_client: false,
            fault: crate::paths::Fault::Broken,
            peers: Vec::from_iter((1..=peers).map(|number| format!("c{number}"))),
        }]);
        render(&overview, detail)
    };
    assert!(report(5, true).contains("c1, c2, c3, c4, c5\n"));
    assert!(report(1000, true).contains("c37 and 963 more\n"));
    assert!(report(5, false).contains("--detail") && !report(5, true).contains("--detail"));
    assert_eq!(
        CHECKS.iter().find(|check| check.advice.contains("health --detail")),
        None
    );
}
