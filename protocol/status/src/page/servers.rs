//! Chunkservers and their disks.

use gabion_protocol::health::{Overview, ServerOverview};
use gabion_protocol::messages::master::{AdminState, DiskInfo, DiskState, Health, Programs};
use gabion_protocol::text::{count, printable};
use maud::{Html, html};

use super::frame::Page;
use super::parts::{Tone, aside, banner, or_dash, space, span, state, table, version};

const SERVERS_PER_PAGE: usize = 100;

/// Returns the chunkservers of page `number`, which counts from 1. Those in trouble come first.
pub(super) fn list(overview: &Overview, number: usize) -> Html {
    let pages = overview.servers.len().div_ceil(SERVERS_PER_PAGE).max(1);
    let number = number.clamp(1, pages);
    let mut servers: Vec<_> = overview.servers.iter().collect();
    // Shorter names first, so that c2 comes before c10.
    servers.sort_by_key(|server| (!server.is_in_trouble(), server.info.name.len(), &server.info.name));
    let servers = servers.into_iter().skip((number - 1) * SERVERS_PER_PAGE);
    html! {
        (server_table(servers.take(SERVERS_PER_PAGE), &overview.details.programs))
        @if pages > 1 {
            p {
                "Page"
                @for page in 1..=pages {
                    " " @if page == number { strong { (page) } } @else { a href={ "?page=" (page) } { (page) } }
                }
            }
        }
    }
}

/// Returns a master's page about the chunkserver `name`, if it knows one.
pub(crate) fn server(overview: &Overview, name: &str) -> Option<Page> {
    let server = overview.servers.iter().find(|server| server.info.name == name)?;
    let title = printable(name).into_owned();
    let body = html! {
        h1 { "Chunkserver " (title) }
        (server_table([server].into_iter(), &overview.details.programs))
        h2 { "Disks" @if server.info.health != Health::Alive { ", as last reported" } }
        (disk_table(&server.disks))
        p { "For details, run " code { "gabion admin server show " (title) } }
    };
    Some(Page { title, body })
}

/// Returns the page that the chunkserver `name` shows itself.
pub(crate) fn own_disks(name: &str, readiness: &Result<(), String>, disks: &[DiskInfo]) -> Page {
    let unwell = disks.iter().filter(|disk| disk_state(disk).0 >= Tone::Warning).count();
    let (tone, title) = match readiness {
        Err(why) => (Tone::Error, format!("{name} is not ready: {why}")),
        Ok(()) if unwell > 0 => (
            Tone::Warning,
            format!("{name} cannot write to {}", count(unwell as u64, "disk")),
        ),
        Ok(()) => (Tone::Ok, format!("{name} is ready")),
    };
    let hint = "This page shows a single chunkserver. To see the whole cluster, open the status page of any master.";
    let body = html! {
        (banner(tone, &title, hint))
        h2 { "Disks" }
        (disk_table(disks))
    };
    Page { title, body }
}

fn server_table<'a>(servers: impl Iterator<Item = &'a ServerOverview>, programs: &Programs) -> Html {
    let row = |server: &ServerOverview| {
        let (info, name) = (&server.info, printable(&server.info.name));
        // What a lost server reported last is not there to be used.
        let load = (info.health != Health::Lost).then_some(&info.load);
        [
            html! { a href={ "/server/" (name) } { (name) } },
            server_state(server),
            version(programs.of_server(info.server)),
            html! { (printable(&info.address)) @if !info.rack.is_empty() { " · " (printable(&info.rack)) } },
            or_dash(load.map(|load| load.chunks)),
            or_dash(load.map(|load| space(load.bytes_free, load.bytes_total))),
        ]
    };
    table(
        ["Name", "State", "Version", "Address", "Replicas", "Space"],
        servers.map(row),
    )
}

/// Returns all that is unusual about `server`, in the tone of the worst.
fn server_state(server: &ServerOverview) -> Html {
    let info = &server.info;
    let silent = info.beat_age_ms.map_or_else(
        || "unresponsive".to_owned(),
        |age| format!("unresponsive for {}", span(age)),
    );
    let mut states = match info.health {
        Health::Alive => Vec::new(),
        Health::Lost if !server.is_in_maintenance() => vec![(Tone::Error, format!("lost, {silent}"))],
        Health::Lost | Health::Suspect => vec![(Tone::Note, silent)],
    };
    let admin_state = match server.admin_state {
        AdminState::InService => None,
        AdminState::Draining => Some("draining"),
        AdminState::Maintenance { .. } => Some("in maintenance"),
        AdminState::Removing => Some("being removed"),
    };
    states.extend(admin_state.map(|words| (Tone::Note, words.to_owned())));
    let disks = |state| server.disks.iter().filter(|disk| disk.state == state).count() as u64;
    for (tone, number, noun) in [
        (Tone::Error, info.load.disks_failed.into(), "failed disk"),
        (Tone::Warning, disks(DiskState::Full), "full disk"),
        (Tone::Note, disks(DiskState::Draining), "draining disk"),
        (Tone::Warning, server.damaged, "damaged replica"),
        (Tone::Error, server.forgotten, "forgotten replica"),
    ] {
        states.extend((number > 0).then(|| (tone, count(number, noun))));
    }
    if server.is_inventory_stopped {
        states.push((Tone::Warning, "unknown replicas".to_owned()));
    }
    let (tones, words): (Vec<_>, Vec<_>) = states.into_iter().unzip();
    match tones.into_iter().max() {
        Some(worst) => state(worst, &words.join(", ")),
        None => state(Tone::Ok, "alive"),
    }
}

fn disk_table(disks: &[DiskInfo]) -> Html {
    let row = |disk: &DiskInfo| {
        let (tone, words) = disk_state(disk);
        [
            html! { (printable(&disk.directory)) },
            html! { (state(tone, words)) (aside(&disk.why)) },
            or_dash(disk.copies),
            space(disk.bytes_free, disk.bytes_total),
        ]
    };
    table(["Directory", "State", "Replicas", "Space"], disks.iter().map(row))
}

fn disk_state(disk: &DiskInfo) -> (Tone, &'static str) {
    match disk.state {
        DiskState::Serving => (Tone::Ok, "serving"),
        DiskState::Draining => (Tone::Note, "draining"),
        DiskState::Full => (Tone::Warning, "full"),
        DiskState::Failing => (Tone::Error, "failing"),
        DiskState::OutOfService => (Tone::Error, "out of service"),
    }
}
