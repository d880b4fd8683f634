//! Applies the checks to an overview. Pure: the age of each finding is an argument.

use std::cmp::Reverse;
use std::time::Duration;

use super::checks::*;
use super::master_facts::MasterFacts;
use super::wording::{Subjects, about, finding, lines, shorten, some_of};
use crate::host::config::Span;
use crate::messages::master::{
    AdminState, DiskInfo, DiskState, Finding, Health, MasterOverview, Overview, ServerOverview, Severity, Status,
};
use crate::text::{count, rough_span, size};

/// Time without a new replica after which repair is stuck: longer than the leader waits for the slowest one.
pub const REPAIR_STALL_MAX: Duration = Duration::from_secs(10 * 60);
/// Space that lasts fewer days is low: the time it takes to get a disk.
const DAYS_LEFT_MIN: u32 = 7;

/// The limits that operators can set for the checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Thresholds {
    /// Space is low if less than this share of it is free, in percent.
    pub free_percent: u8,
    /// A scrub is late if no pass has ended for so long.
    pub scrub_age: Duration,
    /// The longest grace period of any check, and the longest time until repair counts as stuck.
    pub grace_max: Duration,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            // As Ceph's "nearfull".
            free_percent: 15,
            // Twice the chunkservers' default period.
            scrub_age: Duration::from_secs(28 * 24 * 60 * 60),
            grace_max: UPGRADE_OPEN.grace,
        }
    }
}

/// Returns what is wrong with the cluster that `overview` describes, the worst first. `age` is called with the code of
/// each finding, and returns for how long it has stood.
#[must_use]
pub fn findings(
    overview: &Overview,
    facts: MasterFacts,
    thresholds: &Thresholds,
    mut age: impl FnMut(&str) -> Duration,
) -> Vec<Finding> {
    let mut shared = Vec::from_iter(overview.servers.iter().flat_map(shared_disks));
    shared.extend_from_slice(&facts.shared_disks);
    let mut found = vec![about(&DISK_SHARED, ("disk", "shared"), shared, "admin health --detail")];
    found.extend(of_masters(overview));
    found.extend(of_servers(overview, thresholds));
    // A master without a leader may be the one that is cut off: it must not call data missing that others can read.
    if overview.leader.is_some() {
        found.extend(of_chunks(overview, thresholds));
        found.extend([
            too_few_servers(overview),
            space(overview, thresholds),
            upgrade(overview),
        ]);
        found.push(switched_off(overview, &facts));
    }
    let mut found: Vec<Finding> = found.into_iter().flatten().chain(facts.findings(overview)).collect();
    for finding in &mut found {
        let age = age(&finding.code);
        finding.age_ms = Span(age).millis();
        let grace = finding.check().map_or(Duration::ZERO, |check| check.grace);
        if age < grace.min(thresholds.grace_max) {
            finding.severity = Severity::Note;
        }
        shorten(finding);
    }
    sort(&mut found);
    found
}

/// Returns an overview with the findings that `status` alone shows, which needs no operator's key. Ages and the masters'
/// thresholds are not known, so there is no grace period, and space is not judged. `made_at_ms` is the wall clock.
#[must_use]
pub fn assess_status(status: Status, made_at_ms: i64) -> Overview {
    let mut overview = Overview::from_status(status, made_at_ms);
    let thresholds = Thresholds {
        grace_max: Duration::ZERO,
        ..Thresholds::default()
    };
    overview.findings = findings(&overview, MasterFacts::default(), &thresholds, |_| Duration::ZERO);
    overview
}

/// Puts the worst finding first and muted ones last; among equals, the order is that of the table.
pub fn sort(findings: &mut [Finding]) {
    findings.sort_by_key(|finding| {
        let position = CHECKS.iter().position(|check| check.code == finding.code);
        (finding.is_muted(), Reverse(finding.severity), position)
    });
}

/// Returns whether chunks wait for repair, or replicas have to leave a server or a disk.
#[must_use]
pub fn has_repair_work(overview: &Overview) -> bool {
    overview.chunks.to_repair > 0 || overview.servers.iter().any(is_being_emptied)
}

/// Returns whether replicas are left on `server` although it, or their disk, is to be emptied.
fn is_being_emptied(server: &ServerOverview) -> bool {
    let is_leaving =
        |disk: &DiskInfo| matches!(disk.state, DiskState::Draining | DiskState::Failing) && disk.copies > Some(0);
    let is_draining = server.admin_state == AdminState::Draining && server.info.load.chunks > 0;
    server.info.health != Health::Lost && (is_draining || server.disks.iter().any(is_leaving))
}

fn span(millis: u64) -> String {
    rough_span(Duration::from_millis(millis))
}

/// Returns the masters of which `describe` has something to say.
fn masters(overview: &Overview, describe: impl Fn(&MasterOverview) -> Option<String>) -> Subjects {
    let named = |master: &MasterOverview| Some((format!("m{}", master.info.id), describe(master)?));
    overview.masters.iter().filter_map(named).collect()
}

/// Returns the chunkservers of which `describe` has something to say. Those that were removed need no operator any more.
fn servers(overview: &Overview, describe: impl Fn(&ServerOverview) -> Option<String>) -> Subjects {
    let members = overview
        .servers
        .iter()
        .filter(|server| server.admin_state != AdminState::Removing);
    let named = |server: &ServerOverview| describe(server).map(|what| (server.info.name.clone(), what));
    members.filter_map(named).collect()
}

/// Returns the disks of `server` that share a file system. Only these give a reason although they are serving.
fn shared_disks(server: &ServerOverview) -> Subjects {
    let disks = server.disks.iter().filter(|_| server.info.health != Health::Lost);
    disks
        .filter(|disk| disk.state == DiskState::Serving && !disk.why.is_empty())
        .map(|disk| (format!("{} {}", server.info.name, disk.directory), disk.why.clone()))
        .collect()
}

fn of_masters(overview: &Overview) -> [Option<Finding>; 4] {
    let down = masters(overview, |master| {
        master.silent.clone().filter(|_| master.refused.is_none())
    });
    let refused = masters(overview, |master| master.refused.clone());
    let low = masters(overview, |master| {
        let disk = master.disk.as_ref().filter(|disk| disk.is_low)?;
        let (free, needed) = (size(disk.bytes_free), size(disk.bytes_needed));
        Some(format!("{free} free in {}, but {needed} is required", disk.directory))
    });
    let of_space = if overview.are_masters_full {
        &MASTERS_FULL
    } else {
        &MASTER_DISK_LOW
    };
    // Not `admin raft status`, which needs a leader.
    let command = "admin status --watch";
    [
        no_leader(overview),
        about(&MASTER_DOWN, ("master", "not responding"), down, command),
        about(&MASTER_REFUSED, ("master", "refused"), refused, command),
        about(of_space, ("master", "with a nearly full disk"), low, command),
    ]
}

fn no_leader(overview: &Overview) -> Option<Finding> {
    let voters = || overview.masters.iter().filter(|master| master.info.voter);
    let reached = voters().filter(|master| master.silent.is_none()).count();
    let summary = match voters().count() {
        0 => format!(
            "no leader: m{} does not belong to a cluster yet; a new cluster forms once all of its masters are running",
            overview.made_by
        ),
        all => format!("no leader: {reached} of {all} masters up, {} needed", all / 2 + 1),
    };
    let missing = u64::from(overview.leader.is_none());
    finding(&NO_LEADER, missing, summary, Vec::new(), "admin status --watch")
}

fn of_servers(overview: &Overview, thresholds: &Thresholds) -> [Option<Finding>; 7] {
    let silent = |health| {
        servers(overview, |server| {
            (server.info.health == health && !server.is_in_maintenance()).then(|| silence(server))
        })
    };
    let replicas = |number: u64| (number > 0).then(|| count(number, "replica"));
    let damaged = servers(overview, |server| replicas(server.damaged));
    let forgotten = servers(overview, |server| replicas(server.forgotten));
    let stopped = servers(overview, |server| {
        server
            .is_inventory_stopped
            .then(|| "its unknown replicas are kept until you approve their deletion".to_owned())
    });
    let late = servers(overview, |server| {
        let age = server.scrub_age_ms.filter(|_| server.info.health != Health::Lost)?;
        (Duration::from_millis(age) > thresholds.scrub_age)
            .then(|| format!("no scrub pass completed in the last {}", span(age)))
    });
    let disks = overview.servers.iter().flat_map(failed_disks).collect();
    let of = |check, state, subjects, command| about(check, ("chunkserver", state), subjects, command);
    let (list, inventory) = ("admin server list", "admin inventory status");
    let damaged = of(
        &REPLICAS_DAMAGED,
        "with damaged replicas",
        damaged,
        "admin chunk list --state damaged",
    );
    // More damage on the same server is worse, too.
    let count = overview.servers.iter().map(|server| server.damaged).sum();
    [
        of(&SERVER_LOST, "lost", silent(Health::Lost), list),
        of(&SERVER_SUSPECT, "suspect", silent(Health::Suspect), list),
        damaged.map(|finding| Finding { count, ..finding }),
        of(
            &CHUNKS_FORGOTTEN,
            "with chunks that the masters have no record of",
            forgotten,
            inventory,
        ),
        of(&INVENTORY_STOPPED, "with too many unknown replicas", stopped, inventory),
        of(&SCRUB_LATE, "with an overdue scrub", late, "admin scrub status"),
        about(&DISK_FAILED, ("disk", "failed"), disks, "admin disk list"),
    ]
}

fn silence(server: &ServerOverview) -> String {
    let since = server.info.beat_age_ms.map(|age| format!(" for {}", span(age)));
    format!("no heartbeat from {}{}", server.info.address, since.unwrap_or_default())
}

fn failed_disks(server: &ServerOverview) -> Subjects {
    let name = &server.info.name;
    if server.info.health == Health::Lost {
        return Vec::new();
    }
    if server.disks.is_empty() {
        // Heartbeats count failed disks before a report names them.
        let unnamed = (name.clone(), "its heartbeat reports a failed disk".to_owned());
        return vec![unnamed; server.info.load.disks_failed.into()];
    }
    let failed = server
        .disks
        .iter()
        .filter(|disk| matches!(disk.state, DiskState::Failing | DiskState::OutOfService));
    failed
        .map(|disk| (format!("{name} {}", disk.directory), disk.why.clone()))
        .collect()
}

fn of_chunks(overview: &Overview, thresholds: &Thresholds) -> [Option<Finding>; 4] {
    let (chunks, work) = (&overview.chunks, &overview.work);
    let of = |check, number, state: &str, details, listed: &str| {
        let summary = format!("{} {state}", count(number, "chunk"));
        finding(
            check,
            number,
            summary,
            details,
            &format!("admin chunk list --state {listed}"),
        )
    };
    let lost = lines(&servers(overview, |server| {
        (server.info.health == Health::Lost).then(|| silence(server))
    }));
    let last = chunks.groups.iter().filter(|group| group.good == 1 && group.wanted > 1);
    let last = last.map(|group| group.chunks).sum();
    let lacking = lacking(overview).filter(|_| work.repairs == 0);
    let outlook = match (&lacking, work.repair_left_ms) {
        (Some(lacking), _) => format!("; {lacking}"),
        (None, Some(left)) => format!("; repair will take about {}", span(left)),
        (None, None) => String::new(),
    };
    let under = format!("under-replicated{outlook}");
    let progress = vec![format!("{} being created", count(work.repairs, "replica"))];
    let is_long = |stalled: &u64| Duration::from_millis(*stalled) >= REPAIR_STALL_MAX.min(thresholds.grace_max);
    let stuck = work.repair_stalled_ms.filter(is_long).and_then(|_| {
        let why = lacking.as_deref().unwrap_or("see the leader's log for the reason");
        let emptied = servers(overview, |server| {
            is_being_emptied(server).then(|| "still has replicas to move to other chunkservers".to_owned())
        });
        finding(
            &REPAIR_STUCK,
            1,
            format!("repair is making no progress; {why}"),
            lines(&emptied),
            "admin server list",
        )
    });
    [
        of(
            &CHUNKS_MISSING,
            chunks.missing,
            "without a good replica",
            lost.clone(),
            "missing",
        ),
        of(&CHUNKS_LAST_REPLICA, last, "with only one replica left", lost, "under"),
        of(&CHUNKS_UNDER, chunks.to_repair, &under, progress, "under"),
        stuck,
    ]
}

/// Returns how many chunkservers are in service and not lost, and how many of those have space for a chunk.
fn takers(overview: &Overview) -> (u64, u64) {
    takers_among(overview, &[Health::Alive, Health::Suspect])
}

/// Returns how many chunkservers with one of the `accepted` states of health are in service, and how many of those have
/// space for a chunk. One that has not sent a heartbeat to this master yet counts as both.
fn takers_among(overview: &Overview, accepted: &[Health]) -> (u64, u64) {
    let (mut serving, mut with_space) = (0, 0);
    for ServerOverview { info, admin_state, .. } in &overview.servers {
        let is_unknown = info.beat_age_ms.is_none();
        if *admin_state == AdminState::InService
            && accepted.contains(&info.health)
            && (is_unknown || info.load.disks_ok > 0)
        {
            serving += 1;
            with_space += u64::from(is_unknown || info.load.bytes_free > 0);
        }
    }
    (serving, with_space)
}

/// Says what repair lacks, if that is chunkservers or space. Racks never are: placement prefers several, and takes one.
fn lacking(overview: &Overview) -> Option<String> {
    let is_short = overview.chunks.to_repair > 0;
    let waiting = overview
        .chunks
        .groups
        .iter()
        .filter(|group| !is_short || group.good < group.wanted);
    let wanted = u64::from(waiting.map(|group| group.wanted).max()?);
    // Replicas that leave a disk need a server besides those that hold their chunk.
    let empties_disk =
        |server: &ServerOverview| server.admin_state == AdminState::InService && is_being_emptied(server);
    let needed = wanted + u64::from(!is_short && overview.servers.iter().any(empties_disk));
    let (serving, with_space) = takers(overview);
    let servers = count(needed, "chunkserver");
    if serving < needed {
        return Some(format!(
            "repair needs {servers} in service, but the cluster has {serving}"
        ));
    }
    (with_space < needed).then(|| format!("repair needs {servers} with free space, but the cluster has {with_space}"))
}

/// Returns how many chunkservers must take a new chunk for its write to be acknowledged.
fn needed_for_writes(overview: &Overview) -> Option<u64> {
    Some(overview.defaults?.replicas.min(2).into())
}

fn too_few_servers(overview: &Overview) -> Option<Finding> {
    // A suspect chunkserver gets no new chunks.
    let (needed, (serving, _)) = (needed_for_writes(overview)?, takers_among(overview, &[Health::Alive]));
    let summary = format!(
        "{} in service, but uploads need {needed}",
        count(serving, "chunkserver")
    );
    finding(
        &TOO_FEW_SERVERS,
        needed.saturating_sub(serving),
        summary,
        Vec::new(),
        "admin server list",
    )
}

fn space(overview: &Overview, thresholds: &Thresholds) -> Option<Finding> {
    let (defaults, fleet) = (overview.defaults?, &overview.fleet);
    let (serving, with_space) = takers(overview);
    let few = format!("{} of {} full", serving - with_space, count(serving, "chunkserver"));
    // The size is 0 before the first heartbeat, but also while every disk is being drained.
    let percent = (u128::from(fleet.bytes_free) * 100).checked_div(fleet.bytes_total.into());
    let percent = percent.unwrap_or(100);
    let free = format!(
        "{} of {} free ({percent} %)",
        size(fleet.bytes_free),
        size(fleet.bytes_total)
    );
    let (check, summary) = if with_space < needed_for_writes(overview)?.min(serving) {
        (&SPACE_FULL, few)
    } else if with_space < u64::from(defaults.replicas).min(serving) {
        (
            &SPACE_LOW,
            format!("{few}; new files should have {} replicas", defaults.replicas),
        )
    } else if let Some(days) = fleet.days_left.filter(|days| *days < DAYS_LEFT_MIN) {
        (
            &SPACE_LOW,
            format!(
                "{free}; full in less than {} h at last week's growth rate",
                (days + 1) * 24
            ),
        )
    } else if percent < thresholds.free_percent.into() {
        (&SPACE_LOW, free)
    } else {
        return None;
    };
    let full = servers(overview, |ServerOverview { info, .. }| {
        let is_full = info.health != Health::Lost && info.beat_age_ms.is_some() && info.load.bytes_free == 0;
        is_full.then(|| "no space for another chunk".to_owned())
    });
    finding(
        check,
        (serving - with_space).max(1),
        summary,
        lines(&full),
        "admin disk list",
    )
}

fn upgrade(overview: &Overview) -> Option<Finding> {
    let newest = overview.masters.iter().filter_map(|master| master.level).max()?;
    let summary = format!(
        "the cluster is at feature level {}, but its newest master supports level {newest}",
        overview.level
    );
    let levels = masters(overview, |master| Some(format!("supports level {}", master.level?)));
    let behind = newest.saturating_sub(overview.level).into();
    finding(&UPGRADE_OPEN, behind, summary, lines(&levels), "admin upgrade status")
}

fn switched_off(overview: &Overview, facts: &MasterFacts) -> Option<Finding> {
    let mut all = Vec::new();
    for server in &overview.servers {
        let state = match server.admin_state {
            AdminState::InService => None,
            AdminState::Draining if server.info.load.chunks == 0 && server.info.beat_age_ms.is_some() => {
                Some("drained".to_owned())
            }
            AdminState::Draining => Some("being drained".to_owned()),
            AdminState::Removing => Some("being removed".to_owned()),
            AdminState::Maintenance { until } => Some(format!(
                "in maintenance for another {}",
                span(until.0.saturating_sub(overview.now.0))
            )),
        };
        let name = &server.info.name;
        all.extend(state.map(|state| (format!("{name} is {state}"), "admin server list")));
        let drained = server.disks.iter().filter(|disk| disk.state == DiskState::Draining);
        all.extend(drained.map(|disk| (format!("{name} is draining disk {}", disk.directory), "admin disk list")));
    }
    for (name, number) in &facts.retired {
        let what = format!(
            "the former {name} (number {number}) has not been removed yet; before you remove it, check that the disks \
             of the current {name} are mounted"
        );
        all.push((what, "admin server list"));
    }
    if overview.work.is_balance_stopped {
        all.push(("rebalancing is stopped".to_owned(), "admin balance plan"));
    }
    let command = all.first()?.1;
    let details: Vec<String> = all.into_iter().map(|(what, _)| what).collect();
    finding(&SWITCHED_OFF, details.len() as u64, some_of(&details), details, command)
}
