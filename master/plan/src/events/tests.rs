use gabion_protocol::ids::{ClusterId, MasterId};
use gabion_protocol::messages::master::Status;

use super::*;
use gabion_state::{Command, events};
use gabion_state_tests::Machine;

/// A leader whose events go to a state machine.
struct Leader {
    machine: Machine,
    planner: EventPlanner,
    overview: Overview,
}

impl Leader {
    fn new() -> Self {
        let mut machine = Machine::new();
        machine
            .apply(&Command::SetLevel {
                level: gabion_state::LEVEL_KNOWN,
            })
            .0
            .unwrap();
        let status = Status {
            cluster: ClusterId([0; 16]),
            answered_by: MasterId(1),
            leader: Some(MasterId(1)),
            term: 1,
            last_log: 0,
            applied: 0,
            snapshot: None,
            now: StateTime(0),
            level: 2,
            masters: Vec::new(),
            servers: Vec::new(),
            files: 0,
            directories: 0,
            bytes: 0,
            copies: Vec::new(),
            under_replicated: 0,
            damaged: 0,
        };
        Self {
            machine,
            planner: EventPlanner::new(Duration::ZERO),
            overview: Overview::from_status(status, 0),
        }
    }

    fn log(&self) -> HealthLog {
        events::health_log(&self.machine.rows).unwrap()
    }

    /// Lets `seconds` pass, sees the servers `lost`, and returns the texts of the events, separated by `|`.
    fn see(&mut self, seconds: u64, lost: &[&str]) -> String {
        self.machine.tick(seconds * 1000);
        self.overview.now = self.machine.now();
        let finding = Finding {
            code: "LOST".to_owned(),
            severity: Severity::Warning,
            summary: lost.join(" "),
            count: lost.len() as u64,
            subjects: lost.iter().map(ToString::to_string).collect(),
            details: Vec::new(),
            command: String::new(),
            age_ms: 0,
            muted_for_ms: None,
        };
        self.overview.findings = vec![finding; lost.len().min(1)];
        let (log, mut texts) = (self.log(), Vec::new());
        for (event, change) in self
            .planner
            .plan(&self.overview, &log, Duration::from_millis(self.overview.now.0))
        {
            texts.push(event.text.clone());
            self.machine.apply(&Command::RecordEvent { event, change }).0.unwrap();
        }
        texts.join("|")
    }

    /// Mutes the finding as it is, for a minute.
    fn mute(&mut self) {
        let Finding { count, subjects, .. } = self.overview.findings[0].clone();
        let change = HealthChange::Mute(Mute {
            until: self.overview.now.plus(60_000),
            count,
            subjects,
        });
        let event = note("LOST", "", 0);
        self.machine.apply(&Command::RecordEvent { event, change }).0.unwrap();
    }
}

#[test]
fn only_changes_are_events_and_a_flicker_is_none() {
    let mut leader = Leader::new();
    assert_eq!(leader.see(1, &[]), "");
    assert_eq!(leader.see(1, &["c1"]), "c1");
    assert_eq!(leader.see(1, &[]), "");
    assert_eq!(leader.see(1, &["c1"]), "");
    assert_eq!(leader.see(1, &["c1", "c2"]), "c1 c2");
    assert_eq!(leader.see(9, &["c1", "c2"]), "");
    assert_eq!(leader.see(3, &[]), "ended after 9 s: c1, c2");
    assert_eq!(leader.see(3, &[]), "");
}

#[test]
fn a_new_leader_ends_nothing_before_it_has_all_reports() {
    let mut leader = Leader::new();
    leader.see(0, &["c1", "c2"]);
    leader.mute();
    leader.planner = EventPlanner::new(Duration::from_secs(20));
    assert_eq!(leader.see(5, &[]), "");
    assert_eq!(leader.see(5, &["c2"]), "");
    assert_eq!(
        leader.see(10, &[]),
        "ended after 17 s: c1, c2|unmuted: the finding has ended"
    );
}

#[test]
fn a_mute_ends_in_time_and_covers_no_other_server() {
    let mut leader = Leader::new();
    leader.see(0, &["c1", "c2"]);
    leader.mute();
    assert_eq!(leader.see(1, &["c1"]), "c1");
    assert_eq!(leader.see(1, &["c3"]), "c3|unmuted: the finding got worse");
    leader.mute();
    assert_eq!(leader.see(59, &["c3"]), "");
    assert_eq!(leader.see(1, &["c3"]), "unmuted: the mute has expired");
}

#[test]
fn the_days_left_follow_the_last_week() {
    let mut leader = Leader::new();
    (leader.overview.fleet.bytes_total, leader.overview.fleet.bytes_free) = (1000, 1000);
    let mut day = |growth: u64| {
        leader.overview.fleet.bytes_free -= growth;
        assert!(leader.see(DAY_MS / 1000, &[]).ends_with("in use"));
        assert_eq!(leader.see(0, &[]), "");
        days_left(&leader.log(), &leader.overview)
    };
    assert_eq!([day(100), day(100), day(300)], [None, Some(8), Some(2)]);
    assert_eq!([0; 6].map(day), [Some(3), Some(5), Some(6), Some(7), Some(10), None]);
}
