//! The first page of a master: the whole cluster.

use gabion_protocol::health::growth::Growth;
use gabion_protocol::health::{ChunkGroup, Event, MasterOverview, Overview, Severity, checks};
use gabion_protocol::messages::master::{Capacity, Health};
use gabion_protocol::text::{count, printable, size};
use maud::{Html, html};

use super::frame::Page;
use super::parts::{Tone, aside, banner, or_dash, percent_used, span, state, table, version};
use super::{activity, events, findings, protection, servers};

/// A count of chunks that is older than this is shown with its age.
const COUNT_FRESH_MS: u64 = 10_000;

/// Returns the page with the chunkservers of page `number`.
pub(crate) fn cluster(overview: &Overview, events: &[Event], number: usize) -> Page {
    let details = &overview.details;
    if overview.masters.is_empty() {
        return not_formed(overview);
    }
    let (tone, title) = headline(overview);
    let body = html! {
        (banner(tone, &title, &servers_up(overview)))
        (findings::list(overview))
        div.tiles { (space(overview, details.capacity)) (replicas(overview)) (files(overview)) }
        div.tiles.graphs {
            (super::space::usage(overview, details.breakdown.as_ref()))
            (super::growth::tile(overview, &Growth::new(overview, &details.usage_history, details.capacity)))
        }
        (protection::tiles(overview))
        (super::mirrors::list(&details.mirrors))
        h2 { "Masters" }
        (table(
            ["Name", "State", "Version", "Address", "Log", "Space"],
            overview.masters.iter().map(|master| master_row(overview, master)),
        ))
        h2 { "Chunkservers" }
        (servers::list(overview, number))
        (activity::graphs(&overview.activity))
        h2 { "Latest events" }
        (events::list(events))
        p { a href="/events" { "More events" } }
        small { "Cluster " (overview.cluster) " · feature level " (overview.level) " · Raft term " (overview.term) }
    };
    Page { title, body }
}

/// Returns the page of a master that is no member yet, and so has no figures.
fn not_formed(overview: &Overview) -> Page {
    let title = format!("m{} does not belong to a cluster yet", overview.made_by);
    let advice = "A new cluster forms once all the masters in its member list are running and can reach each other. \
                  To add this master to an existing cluster, use: gabion admin raft add";
    let body = banner(Tone::Warning, &title, advice);
    Page { title, body }
}

/// Returns how the cluster is. For an error that is what its users notice.
fn headline(overview: &Overview) -> (Tone, String) {
    match overview.worst() {
        Some(worst) if worst.severity == Severity::Error => {
            let effect = worst.check().and_then(|check| check.meaning.split(['.', ';']).next());
            (
                Tone::Error,
                format!("Error: {}", printable(effect.unwrap_or(&worst.summary))),
            )
        }
        _ if overview.leader.is_none() => (Tone::Warning, "Waiting for a leader to be elected".to_owned()),
        Some(_) => (
            Tone::Warning,
            "Warning: The cluster is working but needs attention".to_owned(),
        ),
        None if overview.findings.is_empty() => (Tone::Ok, "OK: The cluster is healthy".to_owned()),
        // A fault in its grace period is no reason to act, and none to call the cluster well.
        None if !overview.is_settled() => (
            Tone::Note,
            "Notice: A problem was detected, but it may resolve itself".to_owned(),
        ),
        None => (Tone::Note, "OK, apart from the notes below".to_owned()),
    }
}

fn servers_up(overview: &Overview) -> String {
    let (masters, fleet) = (&overview.masters, &overview.fleet);
    let servers = fleet.alive + fleet.suspect + fleet.lost + fleet.in_maintenance;
    let up = format!(
        "{} of {} and {} of {} are in service.",
        masters
            .iter()
            .filter(|master| master.silent.is_none() && master.refused.is_none())
            .count(),
        count(masters.len() as u64, "master"),
        fleet.alive,
        count(servers.into(), "chunkserver"),
    );
    if overview.is_from_leader() {
        return up;
    }
    format!(
        "{up} No leader responded, so this page shows only what m{} knows and may be out of date.",
        overview.made_by
    )
}

fn space(overview: &Overview, capacity: Capacity) -> Html {
    let fleet = &overview.fleet;
    if fleet.bytes_total == 0 {
        return html! { section { h2 { "Space" } b { "No disk in service" } } };
    }
    let codes = [checks::SPACE_FULL.code, checks::SPACE_LOW.code];
    let finding = overview
        .findings
        .iter()
        .find(|finding| codes.contains(&finding.code.as_str()));
    let tone = finding.map_or(Tone::Note, |finding| finding.severity.into());
    let fullest = (overview.servers.iter().map(|server| &server.info))
        .filter(|info| info.health != Health::Lost)
        .map(|info| (percent_used(info.load.bytes_free, info.load.bytes_total), &info.name))
        .max();
    let used = percent_used(fleet.bytes_free, fleet.bytes_total);
    // A follower's own figure does not account for the disks of the masters.
    let free = if overview.are_masters_full {
        0
    } else {
        capacity.bytes_free
    };
    html! {
        section.(tone) {
            h2 { "Space" }
            b { (size(free)) " free for new files" }
            progress max="100" value=(used) aria-label="used" {}
            p { (used) " % of " (size(fleet.bytes_total)) " used, including replicas" }
            @if let Some((used, name)) = fullest { p { "Fullest: " (printable(name)) ", " (used) " %" } }
            @if let Some(days) = fleet.days_left {
                p { "Full in " (count(days.into(), "day")) " at last week's growth rate" }
            }
        }
    }
}

fn replicas(overview: &Overview) -> Html {
    let (chunks, work) = (&overview.chunks, &overview.work);
    let short = chunks.groups.iter().filter(|group| group.good < group.wanted);
    let whole = chunks.groups.iter().filter(|group| group.good >= group.wanted);
    let whole: u64 = whole.map(|group| group.chunks).sum();
    let line = |group: &ChunkGroup| {
        let words = format!(
            "{} with {} of {} replicas",
            count(group.chunks, "chunk"),
            group.good,
            group.wanted
        );
        state(if group.good == 0 { Tone::Error } else { Tone::Warning }, &words)
    };
    let age = chunks.counted_at_ms.map(|at| overview.made_at_ms.abs_diff(at));
    html! {
        section {
            h2 { "Replicas" }
            b {
                @if chunks.missing > 0 { (count(chunks.missing, "chunk")) " missing" }
                @else if chunks.under_replicated > 0 { "Under-replicated" }
                @else if age.is_none() { "Not counted yet" }
                @else { "Fully replicated" }
            }
            @for group in short { p { (line(group)) } }
            @if whole > 0 { p { (state(Tone::Ok, &format!("{} fully replicated", count(whole, "chunk")))) } }
            @if work.repairs > 0 {
                p {
                    "Repairing " (count(work.repairs, "replica"))
                    @if let Some(left) = work.repair_left_ms { ", about " (span(left)) " left" }
                }
            }
            @if work.moves > 0 { p { "Rebalancing is moving " (count(work.moves, "replica")) } }
            @if let Some(age) = age.filter(|age| *age > COUNT_FRESH_MS) { small { "Counted " (span(age)) " ago" } }
        }
    }
}

fn files(overview: &Overview) -> Html {
    html! {
        section {
            h2 { "Files" }
            b { (size(overview.file_bytes)) }
            p { (count(overview.files, "file")) ", " (count(overview.directories, "directory")) }
            @if let Some(defaults) = overview.defaults { p { "New files get " (count(defaults.replicas.into(), "replica")) } }
        }
    }
}

fn master_row(overview: &Overview, master: &MasterOverview) -> [Html; 6] {
    let role = match overview.leader {
        _ if master.refused.is_some() => state(Tone::Error, "refused"),
        _ if master.silent.is_some() => state(Tone::Error, "not responding"),
        _ if !master.info.voter => state(Tone::Note, "learner"),
        Some(leader) if leader == master.info.id => state(Tone::Ok, "leader"),
        Some(_) => state(Tone::Ok, "follower"),
        None => state(Tone::Note, "waiting for a leader"),
    };
    let log = master.lag.filter(|_| master.silent.is_none()).map(|lag| match lag {
        0 => "up to date".to_owned(),
        lag => format!("{} behind", count(lag, "entry")),
    });
    let disk = master.disk.as_ref().map(|disk| {
        let free = format!("{} free", size(disk.bytes_free));
        html! { @if disk.is_low { (state(Tone::Warning, &free)) (aside(&disk.directory)) } @else { (free) } }
    });
    [
        html! { "m" (master.info.id) },
        role,
        version(overview.details.programs.of_master(master.info.id)),
        html! { (printable(&master.info.client_address)) },
        or_dash(log),
        or_dash(disk),
    ]
}
