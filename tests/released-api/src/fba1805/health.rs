//! The module `health`: the overview of a cluster, its findings and its events.

use std::fmt::Debug;
use std::time::Duration;

use gabion_client::health::checks;
use gabion_client::health::{
    self, Activity, BackgroundWork, Check, ChunkGroup, ChunkSummary, Event, EventPage, EventsFrom, Finding,
    FindingRecord, FleetSummary, HealthRecord, MasterDisk, MasterOverview, Overview, ServerOverview, Severity,
    Thresholds,
};
use gabion_client::{AdminState, ClusterId, Defaults, DiskInfo, MasterId, MasterInfo, ServerInfo, StateTime, Status};
use serde::Serialize;

whole!(Activity {
    read_bytes_per_second: u64,
    written_bytes_per_second: u64,
    commands_per_second: u64,
    command_p99_micros: u64,
});
whole!(BackgroundWork {
    repairs: u64,
    moves: u64,
    compactions: u64,
    repair_left_ms: Option<u64>,
    repair_stalled_ms: Option<u64>,
    is_balance_stopped: bool,
});
whole!(Check {
    code: &'static str,
    severity: Severity,
    exit_code: u8,
    grace: Duration,
    when: &'static str,
    meaning: &'static str,
    advice: &'static str,
});
whole!(ChunkGroup {
    wanted: u8,
    good: u8,
    chunks: u64
});
whole!(ChunkSummary {
    counted_at_ms: Option<i64>,
    groups: Vec<ChunkGroup>,
    missing: u64,
    under_replicated: u64,
    to_repair: u64,
    damaged: u64,
});
whole!(Event { number: u64, time_ms: i64, severity: Severity, code: String, text: String, operator: Option<String> });
whole!(EventPage { events: Vec<Event>, last: u64, more: bool });
all!(EventsFrom { Newest(value: u32), After(value: u64), Age(value: u64) });
whole!(Finding {
    code: String,
    severity: Severity,
    summary: String,
    count: u64,
    subjects: Vec<String>,
    details: Vec<String>,
    command: String,
    age_ms: u64,
    muted_for_ms: Option<u64>,
});
whole!(FleetSummary {
    alive: u32,
    suspect: u32,
    lost: u32,
    in_maintenance: u32,
    bytes_total: u64,
    bytes_free: u64,
    days_left: Option<u32>,
});
whole!(MasterDisk {
    directory: String,
    bytes_free: u64,
    bytes_needed: u64,
    is_low: bool
});
whole!(MasterOverview {
    info: MasterInfo,
    lag: Option<u64>,
    level: Option<u32>,
    silent: Option<String>,
    refused: Option<String>,
    disk: Option<MasterDisk>,
});
whole!(Overview {
    cluster: ClusterId,
    made_by: MasterId,
    made_at_ms: i64,
    now: StateTime,
    leader: Option<MasterId>,
    term: u64,
    level: u32,
    defaults: Option<Defaults>,
    findings: Vec<Finding>,
    files: u64,
    directories: u64,
    file_bytes: u64,
    fleet: FleetSummary,
    chunks: ChunkSummary,
    work: BackgroundWork,
    are_masters_full: bool,
    masters: Vec<MasterOverview>,
    servers: Vec<ServerOverview>,
    activity: Vec<Activity>,
});
whole!(ServerOverview {
    info: ServerInfo,
    admin_state: AdminState,
    disks: Vec<DiskInfo>,
    damaged: u64,
    scrub_age_ms: Option<u64>,
    is_inventory_stopped: bool,
    forgotten: u64,
});
all!(Severity { Note, Warning, Error });
whole!(Thresholds {
    free_percent: u8,
    scrub_age: Duration,
    grace_max: Duration
});

calls!(health {
    fn render(overview: &Overview, detail: bool) -> String;
    fn findings(overview: &Overview, thresholds: &Thresholds, age: impl FnMut(&str) -> Duration) -> Vec<Finding>;
    fn assess_status(status: Status, made_at_ms: i64) -> Overview;
    fn sort(findings: &mut [Finding]) -> ();
    fn has_repair_work(overview: &Overview) -> bool;
});

calls!(Check {
    fn named(code: &str) -> Option<&'static Check>;
    fn severity_text(this: &Check) -> String;
    fn explain(this: &Check) -> String;
});

calls!(Finding {
    fn check(this: &Finding) -> Option<&'static Check>;
    fn headline(this: &Finding) -> String;
    fn is_muted(this: &Finding) -> bool;
});

calls!(FleetSummary {
    fn of(servers: &[ServerOverview]) -> FleetSummary;
});

calls!(Overview {
    fn exit_code(this: &Overview) -> u8;
    fn is_settled(this: &Overview) -> bool;
    fn from_status(status: Status, made_at_ms: i64) -> Overview;
    fn fitting_a_message(this: &Overview) -> Overview;
    fn is_from_leader(this: &Overview) -> bool;
    fn worst(this: &Overview) -> Option<&Finding>;
    fn health(this: &Overview) -> &'static str;
});

calls!(ServerOverview {
    fn is_in_maintenance(this: &ServerOverview) -> bool;
    fn is_in_trouble(this: &ServerOverview) -> bool;
});

calls!(Severity {
    fn name(this: Severity) -> &'static str;
});

const _: fn(&Overview, &Finding) = |overview, finding| {
    fn record(_: impl Serialize + Debug) {}
    record(HealthRecord::new(overview));
    record(FindingRecord::new(finding));
};

const _: [Duration; 2] = [health::REPAIR_STALL_MAX, Activity::PERIOD];
const _: usize = Activity::PERIODS;
const _: [&[Check]; 2] = [health::CHECKS, checks::CHECKS];
const _: () = assert!(checks::EXIT_WARNING == 8);

/// Each check, with the code by which scripts and alerts know it.
pub const CODES: [(Check, &str); 21] = [
    (checks::NO_LEADER, "NO_LEADER"),
    (checks::CHUNKS_MISSING, "CHUNKS_MISSING"),
    (checks::CHUNKS_FORGOTTEN, "CHUNKS_FORGOTTEN"),
    (checks::MASTERS_FULL, "MASTERS_FULL"),
    (checks::SPACE_FULL, "SPACE_FULL"),
    (checks::TOO_FEW_SERVERS, "TOO_FEW_SERVERS"),
    (checks::MASTER_REFUSED, "MASTER_REFUSED"),
    (checks::MASTER_DOWN, "MASTER_DOWN"),
    (checks::SERVER_LOST, "SERVER_LOST"),
    (checks::DISK_FAILED, "DISK_FAILED"),
    (checks::CHUNKS_LAST_REPLICA, "CHUNKS_LAST_REPLICA"),
    (checks::REPAIR_STUCK, "REPAIR_STUCK"),
    (checks::CHUNKS_UNDER, "CHUNKS_UNDER"),
    (checks::REPLICAS_DAMAGED, "REPLICAS_DAMAGED"),
    (checks::MASTER_DISK_LOW, "MASTER_DISK_LOW"),
    (checks::SPACE_LOW, "SPACE_LOW"),
    (checks::INVENTORY_STOPPED, "INVENTORY_STOPPED"),
    (checks::SCRUB_LATE, "SCRUB_LATE"),
    (checks::UPGRADE_OPEN, "UPGRADE_OPEN"),
    (checks::SERVER_SUSPECT, "SERVER_SUSPECT"),
    (checks::SWITCHED_OFF, "SWITCHED_OFF"),
];
