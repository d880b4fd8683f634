//! `gabion admin status`: an overview of the cluster.

use std::time::Duration;

use futures_util::FutureExt as _;
use gabion_client::CompactionStatus;
use gabion_client::terminal::{Column, Columns, Failure, Format, Output, Table, ago, or_dash, text};
use gabion_protocol::health::{self, Finding, FindingRecord, Overview};
use gabion_protocol::messages::master::{MasterInfo, OverviewParts, Program, ServerInfo, ServerInventory};
use gabion_protocol::output::note;
use gabion_protocol::text::rough_span;
use gabion_protocol::{ErrorCode, MasterId};
use rustix::termios::isatty;
use serde::Serialize;

use crate::args;
use crate::context::Context;
use crate::records::health_name;

/// Clears a terminal and moves the cursor to its first line.
const CLEAR: &str = "\u{1b}[2J\u{1b}[H";

#[derive(Serialize)]
pub(crate) struct StatusRecord {
    cluster: String,
    answered_by: u64,
    leader: Option<u64>,
    term: u64,
    last_log: u64,
    applied: u64,
    snapshot: Option<u64>,
    state_time_ms: u64,
    level: u32,
    files: u64,
    directories: u64,
    bytes: u64,
    /// `chunks_by_copies[n]` chunks have `n` live replicas.
    chunks_by_copies: Vec<u64>,
    under_replicated: u64,
    damaged: u64,
    masters: Vec<WithProgram<MasterRecord>>,
    servers: Vec<WithProgram<ServerRecord>>,
}

/// The record of a server, with the program that it runs.
#[derive(Serialize)]
struct WithProgram<T> {
    #[serde(flatten)]
    record: T,
    /// `null` if it is not known, as with a client's key.
    version: Option<String>,
    /// `null` if it is not known, or if the server does not answer.
    uptime_ms: Option<u64>,
}

impl<T> WithProgram<T> {
    fn new(record: T, program: Option<&Program>) -> Self {
        Self {
            record,
            version: program.and_then(|program| program.version.clone()),
            uptime_ms: program.and_then(|program| program.uptime_ms),
        }
    }
}

/// The status together with the state of repair and compaction.
#[derive(Serialize)]
struct FullStatusRecord<'a> {
    #[serde(flatten)]
    status: StatusRecord,
    copies_in_progress: u64,
    /// Large chunks that have replaced small ones since this leader was elected.
    merges_done: u64,
    merges_in_progress: u64,
    /// Files that may consist of small chunks.
    merges_waiting: u64,
    /// Chunkservers whose unknown replicas are not removed until an operator accepts that.
    servers_stopped: u64,
    /// Replicas of chunks that the masters have forgotten.
    copies_forgotten: u64,
    /// Masters that do not answer the leader.
    masters_silent: Vec<u64>,
    /// `ok`, `warning` or `error`.
    health: &'static str,
    findings: Vec<FindingRecord<'a>>,
}

#[derive(Serialize)]
pub(crate) struct MasterRecord {
    pub(crate) id: u64,
    pub(crate) role: &'static str,
    voter: bool,
    pub(crate) raft_address: String,
    client_address: String,
    matched: Option<u64>,
    pub(crate) lag: Option<u64>,
}

#[derive(Serialize)]
struct ServerRecord {
    id: u32,
    name: String,
    address: String,
    rack: String,
    health: &'static str,
    beat_age_ms: Option<u64>,
    bytes_total: u64,
    bytes_free: u64,
    chunks: u64,
    streams: u32,
    disks_ok: u16,
    disks_failed: u16,
}

impl MasterRecord {
    pub(crate) fn new(master: &MasterInfo, status: &Overview) -> Self {
        let role = match status.leader {
            Some(leader) if leader == master.id => "leader",
            _ if !master.voter => "learner",
            Some(_) => "follower",
            None => "unknown",
        };
        Self {
            id: master.id.0,
            role,
            voter: master.voter,
            raft_address: master.raft_address.clone(),
            client_address: master.client_address.clone(),
            matched: master.matched,
            lag: master.matched.map(|matched| status.last_log.saturating_sub(matched)),
        }
    }
}

impl ServerRecord {
    fn new(server: &ServerInfo) -> Self {
        let load = server.load;
        Self {
            id: server.server.0,
            name: server.name.clone(),
            address: server.address.clone(),
            rack: server.rack.clone(),
            health: health_name(server.health),
            beat_age_ms: server.beat_age_ms,
            bytes_total: load.bytes_total,
            bytes_free: load.bytes_free,
            chunks: load.chunks,
            streams: load.streams,
            disks_ok: load.disks_ok,
            disks_failed: load.disks_failed,
        }
    }
}

impl StatusRecord {
    pub(crate) fn new(status: &Overview) -> Self {
        let programs = &status.details.programs;
        let master = |info: &MasterInfo| WithProgram::new(MasterRecord::new(info, status), programs.of_master(info.id));
        let server = |info: &ServerInfo| WithProgram::new(ServerRecord::new(info), programs.of_server(info.server));
        Self {
            cluster: status.cluster.to_string(),
            answered_by: status.made_by.0,
            leader: status.leader.map(|leader| leader.0),
            term: status.term,
            last_log: status.last_log,
            applied: status.applied,
            snapshot: status.snapshot,
            state_time_ms: status.now.0,
            level: status.level,
            files: status.files,
            directories: status.directories,
            bytes: status.file_bytes,
            chunks_by_copies: status.copies.clone(),
            under_replicated: status.chunks.under_replicated,
            damaged: status.chunks.damaged,
            masters: status.master_infos().map(master).collect(),
            servers: status.server_infos().map(server).collect(),
        }
    }
}

pub(crate) async fn run(context: &Context, arguments: args::Status) -> Result<(), Failure> {
    let mut output = Output::stdout();
    let Some(pause) = arguments.watch else {
        let asked = ask_status(context, None).await?;
        show_status(&mut output, &arguments, &asked)?;
        return output.flush();
    };
    // A lower limit: without a pause, this would be a denial of service.
    let mut beats = tokio::time::interval(pause.0.max(Duration::from_millis(100)));
    beats.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let redraw = arguments.printing.output == Format::Table && isatty(std::io::stdout());
    let mut is_first = true;
    loop {
        context.until_stopped(beats.tick().map(Ok)).await?;
        // First, because it is answered without a leader, for which all else would wait.
        let asked = match context.operator.overview().await {
            Ok(overview) if overview.leader.is_none() => Err(health::render(&overview, true)),
            // A wrong address or key is an error of the command.
            Err(error) if error.code() != ErrorCode::WrongRole && is_first => return Err(error.into()),
            Err(error) if error.code() != ErrorCode::WrongRole => Err(error.report()),
            overview => ask_status(context, overview.ok()).await.map_err(|error| error.report()),
        };
        is_first = false;
        if redraw {
            output.bytes(CLEAR.as_bytes())?;
            output.flush()?;
        }
        match asked {
            Ok(asked) => show_status(&mut output, &arguments, &asked)?,
            // People watch the status when something is wrong, so an error does not end it.
            Err(report) => note(report),
        }
        output.flush()?;
    }
}

/// What the command shows.
struct Asked {
    /// The current overview.
    status: Overview,
    /// The overview with all findings, which may be a second older.
    overview: Overview,
    inventories: Vec<ServerInventory>,
}

/// Asks for all that is shown, except for the `overview` if the caller has one.
async fn ask_status(context: &Context, overview: Option<Overview>) -> Result<Asked, gabion_client::Error> {
    let operator = &context.operator;
    let overview = async {
        match overview {
            Some(overview) => Ok(overview),
            None => operator.overview().await,
        }
    };
    // Both wait for masters that hang, so they run concurrently.
    let parts = OverviewParts::default().programs(true).work(true);
    let (status, overview) = tokio::join!(operator.status_with(parts), overview);
    let status = status?;
    // Only operators get these two. Other users see the rest.
    Ok(Asked {
        inventories: operator.inventories().await.unwrap_or_default(),
        overview: overview.unwrap_or_else(|_| status.clone()),
        status,
    })
}

/// Returns what `gabion admin status -o json` prints.
pub(crate) async fn record(context: &Context) -> Result<serde_json::Value, Failure> {
    serde_json::to_value(full_record(&ask_status(context, None).await?)).map_err(Failure::defect)
}

fn full_record(asked: &Asked) -> FullStatusRecord<'_> {
    let details = &asked.status.details;
    let stopped = asked.inventories.iter().filter(|server| server.stopped);
    let silent = asked.overview.masters.iter().filter(|master| master.silent.is_some());
    FullStatusRecord {
        status: StatusRecord::new(&asked.status),
        copies_in_progress: details.copying,
        merges_done: details.compaction.done,
        merges_in_progress: details.compaction.under_way,
        merges_waiting: details.compaction.waiting,
        servers_stopped: stopped.count() as u64,
        copies_forgotten: asked.inventories.iter().map(|server| server.forgotten).sum(),
        masters_silent: silent.map(|master| master.info.id.0).collect(),
        health: asked.overview.health(),
        findings: asked.overview.findings.iter().map(FindingRecord::new).collect(),
    }
}

fn show_status(output: &mut Output, arguments: &args::Status, asked: &Asked) -> Result<(), Failure> {
    match arguments.printing.output {
        format @ (Format::Json | Format::Jsonl) => output.object(format, &full_record(asked)),
        Format::Table => {
            let details = &asked.status.details;
            let tables = render(&asked.status, &asked.overview, arguments.printing.bytes);
            output.bytes(tables.as_bytes())?;
            if asked.status.chunks.damaged > 0 {
                let replicas = text::count(asked.status.chunks.damaged, "replica");
                output.line(&format!("\ndamage    {replicas} reported damaged"))?;
            }
            if details.copying > 0 {
                let copies = text::count(details.copying, "replica");
                output.line(&format!("\nrepair    {copies} being copied"))?;
            }
            if details.compaction != CompactionStatus::default() {
                output.line(&format!("\ncompaction  {}", merges(details.compaction)))?;
            }
            Ok(())
        }
    }
}

/// Describes the state of compaction in one line.
fn merges(merges: CompactionStatus) -> String {
    let waiting = text::count(merges.waiting, "file");
    format!(
        "{} running, {} completed; {waiting} waiting",
        merges.under_way, merges.done
    )
}

/// Formats the status for a terminal.
fn render(status: &Overview, overview: &Overview, exact: bool) -> String {
    let leader = status
        .leader
        .map_or_else(|| "none".to_owned(), |leader| format!("m{leader}"));
    format!(
        "cluster   {}\nleader    {leader}, term {}, log {}, applied {}, snapshot {}\nfiles     {}\nhealth    {}\n\n{}\n{}{}",
        status.cluster,
        status.term,
        status.last_log,
        status.applied,
        status
            .snapshot
            .map_or_else(|| "none yet".to_owned(), |index| index.to_string()),
        contents(status, exact),
        health(overview),
        masters(status, overview, exact),
        servers(status, exact),
        copies(status).map_or_else(String::new, |table| format!("\n{table}")),
    )
}

fn contents(status: &Overview, exact: bool) -> String {
    let files = text::count(status.files, "file");
    let directories = text::count(status.directories, "directory");
    format!(
        "{files} in {directories}, {}",
        text::size_or_bytes(status.file_bytes, exact)
    )
}

/// Returns the health in a word, and a line for each finding.
fn health(overview: &Overview) -> String {
    let advice = overview
        .worst()
        .map_or("", |_| "; for advice, run `gabion admin health`");
    let mut lines = vec![format!("{}{advice}", overview.health())];
    lines.extend(overview.findings.iter().map(Finding::headline));
    lines.join("\n          ")
}

fn masters(status: &Overview, overview: &Overview, exact: bool) -> Table {
    let programs = &status.details.programs;
    let disk_free = |master: &MasterRecord| {
        let known = overview.masters.iter().find(|known| known.info.id.0 == master.id)?;
        Some(text::size_or_bytes(known.disk.as_ref()?.bytes_free, exact))
    };
    let records = Vec::from_iter(status.master_infos().map(|master| MasterRecord::new(master, status)));
    Columns::of(&records)
        .words("master", |master| format!("m{}", master.id))
        .words("role", |master| master.role)
        .numbers("matched", |master| or_dash(master.matched))
        .numbers("lag", |master| or_dash(master.lag))
        .names("clients", |master| &master.client_address)
        .names("masters", |master| &master.raft_address)
        .numbers("disk free", |master| or_dash(disk_free(master)))
        .words("version", |master| version(programs.of_master(MasterId(master.id))))
        .numbers("uptime", |master| uptime(programs.of_master(MasterId(master.id))))
        .table()
}

fn servers(status: &Overview, exact: bool) -> Table {
    let (programs, servers) = (&status.details.programs, Vec::from_iter(status.server_infos()));
    Columns::of(&servers)
        .names("server", |server| &server.name)
        .words("health", |server| health_name(server.health))
        .numbers("last heartbeat", |server| ago(server.beat_age_ms))
        .sizes("used", exact, |server| {
            server.load.bytes_total.saturating_sub(server.load.bytes_free)
        })
        .sizes("free", exact, |server| server.load.bytes_free)
        .numbers("chunks", |server| server.load.chunks)
        .numbers("streams", |server| server.load.streams)
        .words("disks", |server| match server.load.disks_failed {
            0 => format!("{} ok", server.load.disks_ok),
            failed => format!("{} ok, {failed} failed", server.load.disks_ok),
        })
        .names("rack", |server| &server.rack)
        .names("address", |server| &server.address)
        .words("version", |server| version(programs.of_server(server.server)))
        .numbers("uptime", |server| uptime(programs.of_server(server.server)))
        .table()
}

fn version(program: Option<&Program>) -> String {
    or_dash(
        program
            .and_then(|program| program.version.as_deref())
            .map(text::printable),
    )
}

fn uptime(program: Option<&Program>) -> String {
    let uptime = program.and_then(|program| program.uptime_ms).map(Duration::from_millis);
    or_dash(uptime.map(rough_span))
}

/// Returns a table of the numbers of chunks by their replicas, if there are chunks.
fn copies(status: &Overview) -> Option<Table> {
    let mut table = Table::new(&[Column::Numbers("live replicas"), Column::Numbers("chunks")]);
    for (number, chunks) in status.copies.iter().enumerate().filter(|(_, chunks)| **chunks > 0) {
        table.row([number.to_string(), chunks.to_string()]);
    }
    (!table.is_empty()).then_some(table)
}

#[cfg(test)]
mod tests {
    use gabion_protocol::health::assess_status;
    use gabion_protocol::messages::master::{Health, Load, Programs, ServerProgram, Status};
    use gabion_protocol::{ClusterId, ServerId, StateTime};

    use super::*;

    fn status_of_three() -> Status {
        let master = |id: u64, matched| MasterInfo {
            id: MasterId(id),
            raft_address: format!("h{id}:7101"),
            client_address: format!("h{id}:7001"),
            voter: true,
            matched,
        };
        let server = |id: u32, health, beat_age_ms| ServerInfo {
            server: ServerId(id),
            name: format!("c{id}"),
            address: format!("h{id}:7201"),
            rack: "r1".to_owned(),
            health,
            beat_age_ms,
            load: Load {
                bytes_total: 100 << 30,
                bytes_free: 60 << 30,
                chunks: 20,
                streams: 1,
                disks_failed: 0,
                disks_ok: 1,
            },
        };
        Status {
            cluster: ClusterId([7; 16]),
            answered_by: MasterId(2),
            leader: Some(MasterId(2)),
            term: 4,
            last_log: 100,
            applied: 99,
            snapshot: None,
            now: StateTime(5),
            level: 1,
            masters: vec![master(1, Some(98)), master(2, Some(100)), master(3, None)],
            servers: vec![server(1, Health::Alive, Some(120)), server(2, Health::Lost, None)],
            files: 3,
            directories: 1,
            bytes: 1_288_490_189,
            copies: vec![0, 0, 2, 18],
            under_replicated: 2,
            damaged: 0,
        }
    }

    /// The overview in the middle of an upgrade.
    fn upgrading() -> Overview {
        let new = |seconds: u64| Program {
            level: 3,
            version: Some("0.2.0".to_owned()),
            uptime_ms: Some(seconds * 1000),
        };
        let mut overview = assess_status(status_of_three(), 0);
        overview.details.programs = Programs {
            is_from_leader: true,
            masters: vec![(MasterId(1), Program::from_level(2)), (MasterId(2), new(40))],
            servers: vec![ServerProgram {
                server: ServerId(1),
                name: "c1".to_owned(),
                program: Some(new(9 * 86_400)),
                is_silent: false,
            }],
        };
        overview
    }

    #[test]
    fn the_status_screen_is_pinned() {
        let expected = "\
cluster   07070707070707070707070707070707
leader    m2, term 4, log 100, applied 99, snapshot none yet
files     3 files in 1 directory, 1.2 GiB
health    warning; for advice, run `gabion admin health`
          warning SERVER_LOST: 1 chunkserver lost: c2
          warning CHUNKS_UNDER: 2 chunks under-replicated

MASTER  ROLE      MATCHED  LAG  CLIENTS  MASTERS  DISK FREE  VERSION  UPTIME
m1      follower       98    2  h1:7001  h1:7101          -  -             -
m2      leader        100    0  h2:7001  h2:7101          -  0.2.0      40 s
m3      follower        -    -  h3:7001  h3:7101          -  -             -

SERVER  HEALTH  LAST HEARTBEAT    USED    FREE  CHUNKS  STREAMS  DISKS  RACK  ADDRESS  VERSION  UPTIME
c1      alive       120 ms ago  40 GiB  60 GiB      20        1  1 ok   r1    h1:7201  0.2.0    9 days
c2      lost             never  40 GiB  60 GiB      20        1  1 ok   r1    h2:7201  -             -

LIVE REPLICAS  CHUNKS
            2       2
            3      18
";
        assert_eq!(render(&upgrading(), &upgrading(), false), expected);
    }

    #[test]
    fn json_has_the_same_facts() {
        let json = serde_json::to_value(StatusRecord::new(&upgrading())).unwrap();
        assert_eq!(json["masters"][0]["lag"], 2);
        assert_eq!(json["servers"][1]["health"], "lost");
        assert_eq!(json["chunks_by_copies"][3], 18);
        assert_eq!(json["leader"], 2);
        assert_eq!(json["masters"][1]["uptime_ms"], 40_000);
        assert_eq!(json["servers"][0]["version"], "0.2.0");
    }

    #[test]
    fn a_healthy_cluster_says_ok() {
        let mut status = status_of_three();
        status.servers.pop();
        status.under_replicated = 0;
        assert_eq!(health(&assess_status(status, 0)), "ok");
    }
}
