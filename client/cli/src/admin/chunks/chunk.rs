//! `gabion admin chunk`: lists unhealthy chunks, and shows and repairs single ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gabion_client::terminal::{Columns, Failure, Format, Output, Table, text};
use gabion_protocol::ChunkId;
use gabion_protocol::messages::master::{
    ChunkProblem, ChunkReport, ChunkState, Health, ReplicaRepairState, ReplicaReport, ReplicaState, UnhealthyChunk,
};
use serde::Serialize;

use super::missing_files::{self, MissingRecord};
use super::stripe::StripeRecord;
use crate::args::{ChunkList, ChunkRepair, ChunkShow};
use crate::context::Context;
use crate::print::{Named, print_list, print_text};
use crate::records::health_name;

/// Longest wait for the result of a repair.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two queries during that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// An unhealthy chunk, as JSON.
#[derive(Debug, Serialize)]
struct ChunkRecord {
    id: String,
    bytes: u64,
    crc32: String,
    wanted: u8,
    /// Chunkservers that answer and have a good replica.
    reachable: Vec<u32>,
    /// Chunkservers of all live replicas.
    live: Vec<u32>,
    /// Chunkservers that are making a replica.
    copying: Vec<u32>,
    damaged: Vec<DamageRecord>,
}

#[derive(Debug, Serialize)]
struct DamageRecord {
    server: u32,
    what: String,
}

impl ChunkRecord {
    fn new(chunk: &UnhealthyChunk) -> Self {
        let in_state = |wanted: ReplicaState| {
            let replicas = chunk.info.replicas.iter().filter(|(_, _, state)| *state == wanted);
            replicas.map(|(server, _, _)| server.0).collect()
        };
        let damage = |(server, what): &(gabion_protocol::ServerId, String)| DamageRecord {
            server: server.0,
            what: what.clone(),
        };
        Self {
            id: chunk.info.chunk.to_string(),
            bytes: chunk.info.length,
            crc32: format!("{:08x}", chunk.info.crc),
            wanted: chunk.info.wanted,
            reachable: chunk.reachable.iter().map(|server| server.0).collect(),
            live: in_state(ReplicaState::Live),
            copying: in_state(ReplicaState::Copying),
            damaged: chunk.damaged.iter().map(damage).collect(),
        }
    }
}

/// The result of `chunk list`, as JSON.
#[derive(Serialize)]
struct ListRecord {
    chunks: Vec<ChunkRecord>,
    /// The files that lack a chunk. They are listed only with the missing chunks.
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<Vec<MissingRecord>>,
}

pub(crate) async fn list(context: &Context, list: ChunkList) -> Result<(), Failure> {
    if list.files {
        return list_files(context, &list).await;
    }
    let (format, mut output) = (list.printing.output, Output::stdout());
    let (mut chunks, mut after) = (Vec::new(), None);
    loop {
        let page;
        (page, after) = context.operator.unhealthy_chunks(list.state, after).await?;
        for chunk in page.iter().map(ChunkRecord::new) {
            match format {
                // There may be millions, so they are not collected.
                Format::Jsonl => output.object(format, &chunk)?,
                Format::Json | Format::Table => chunks.push(chunk),
            }
        }
        if after.is_none() {
            break;
        }
        context.check_stopped()?;
    }
    if format == Format::Jsonl {
        return output.flush();
    }
    let files = match list.state {
        ChunkProblem::Missing if chunks.is_empty() => Some(Vec::new()),
        ChunkProblem::Missing => affected_files(context).await?,
        _ => None,
    };
    if format == Format::Json {
        output.object(format, &ListRecord { chunks, files })?;
        return output.flush();
    }
    let servers = context.operator.status().await?.servers;
    let names = servers
        .into_iter()
        .map(|server| (server.info.server.0, server.info.name));
    output.table(&table(&chunks, &names.collect(), list.printing.bytes))?;
    if let Some(files) = files.filter(|_| !chunks.is_empty()) {
        output.line("\nAffected files (listed once their chunkservers are lost, not while they are only suspect):")?;
        missing_files::print(&mut output, format, &files)?;
    }
    output.flush()
}

/// Returns the files that lack a chunk. Chunks can also be listed with a client key, but files cannot, so
/// that is only a warning.
async fn affected_files(context: &Context) -> Result<Option<Vec<MissingRecord>>, Failure> {
    match missing_files::find(context).await {
        Err(failure) if !failure.is_interrupt() => {
            context.say(&format!("warning: {}", failure.line()));
            Ok(None)
        }
        found => found.map(Some),
    }
}

async fn list_files(context: &Context, list: &ChunkList) -> Result<(), Failure> {
    if list.state != ChunkProblem::Missing {
        return Err(Failure::usage(
            "--files works only for missing chunks",
            "use --state missing",
        ));
    }
    let files = missing_files::find(context).await?;
    print_list(list.printing.output, Named("files", &files), &|output| {
        missing_files::print(output, Format::Table, &files)
    })
}

fn table(chunks: &[ChunkRecord], names: &BTreeMap<u32, String>, exact: bool) -> Table {
    let damaged = |chunk: &ChunkRecord| chunk.damaged.iter().map(|damage| damage.server).collect::<Vec<_>>();
    Columns::of(chunks)
        .words("chunk", |chunk| &chunk.id)
        .sizes("size", exact, |chunk| chunk.bytes)
        .numbers("wanted", |chunk| chunk.wanted)
        .words("reachable on", |chunk| servers(&chunk.reachable, names))
        .words("being made on", |chunk| servers(&chunk.copying, names))
        .words("damaged on", |chunk| servers(&damaged(chunk), names))
        .table()
}

/// Returns the names of the chunkservers with these numbers. One that was removed meanwhile is shown by its number.
fn servers(numbers: &[u32], names: &BTreeMap<u32, String>) -> String {
    if numbers.is_empty() {
        return "-".to_owned();
    }
    let name = |number: &u32| match names.get(number) {
        Some(name) => text::printable(name).into_owned(),
        None => format!("#{number}"),
    };
    numbers.iter().map(name).collect::<Vec<_>>().join(" ")
}

/// A chunk with all its replicas, as JSON.
#[derive(Debug, Serialize)]
struct ReportRecord {
    id: String,
    /// `open`, `sealed`, or `garbage`.
    phase: &'static str,
    generation: u32,
    bytes: u64,
    crc32: String,
    references: u64,
    wanted: u8,
    /// Number of replicas that count: those that are present and not reported as damaged.
    present: usize,
    owner: u64,
    owner_path: Option<String>,
    copies: Vec<ReplicaRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stripe: Option<StripeRecord>,
}

#[derive(Debug, Serialize)]
struct ReplicaRecord {
    server: u32,
    server_name: String,
    health: &'static str,
    replica: u64,
    /// `present`, `expected`, `leaving`, `gone`, `damaged`, `copying`, or `dropping`.
    counts: &'static str,
    /// The damage that was reported, if any.
    said: Option<String>,
    /// Whether the replica's own chunkserver has confirmed the damage.
    confirmed: bool,
}

impl ReportRecord {
    fn new(report: &ChunkReport) -> Self {
        let ChunkReport { info, copies, .. } = report;
        let number = |copy: &ReplicaReport| {
            let mut rows = info.replicas.iter();
            rows.find(|(server, ..)| *server == copy.server)
                .map_or(0, |(_, number, _)| number.0)
        };
        let record = |copy: &ReplicaReport| ReplicaRecord {
            server: copy.server.0,
            server_name: copy.name.clone(),
            health: health_name(copy.health),
            replica: number(copy),
            counts: match copy.repair_state {
                ReplicaRepairState::Present => "present",
                ReplicaRepairState::Expected => "expected",
                ReplicaRepairState::Leaving => "leaving",
                ReplicaRepairState::Gone => "gone",
                ReplicaRepairState::Damaged => "damaged",
                ReplicaRepairState::Copying => "copying",
                ReplicaRepairState::Dropping => "dropping",
            },
            said: copy.damage_report.as_ref().map(|(what, _)| what.clone()),
            confirmed: copy.damage_report.as_ref().is_some_and(|(_, confirmed)| *confirmed),
        };
        Self {
            id: info.chunk.to_string(),
            phase: match info.state {
                ChunkState::Open => "open",
                ChunkState::Sealed => "sealed",
                ChunkState::Garbage => "garbage",
            },
            generation: info.generation.0,
            bytes: info.length,
            crc32: format!("{:08x}", info.crc),
            references: info.references,
            wanted: info.wanted,
            present: present(report),
            owner: report.owner.0,
            owner_path: report.owner_path.clone(),
            copies: copies.iter().map(record).collect(),
            stripe: None,
        }
    }

    fn render(&self, exact: bool) -> String {
        let owner = match &self.owner_path {
            Some(path) => format!("{} (inode {})", text::printable(path), self.owner),
            None => format!(
                "inode {} (no path: the file was deleted or is still being uploaded)",
                self.owner
            ),
        };
        format!(
            "chunk     {}, {}, generation {}\nlength    {}, CRC {}\nreplicas  {} wanted, {} present\nnamed by  {}\nowner     \
             {owner}\n\n{}{}",
            self.id,
            self.phase,
            self.generation,
            text::size_or_bytes(self.bytes, exact),
            self.crc32,
            self.wanted,
            self.present,
            text::count(self.references, "extent"),
            self.table(),
            self.stripe.as_ref().map(StripeRecord::render).unwrap_or_default()
        )
    }

    fn table(&self) -> Table {
        Columns::of(&self.copies)
            .names("server", |copy| &copy.server_name)
            .words("health", |copy| copy.health)
            .words("replica", |copy| copy.counts)
            .numbers("number", |copy| copy.replica)
            .words("damage report", |copy| match (&copy.said, copy.confirmed) {
                (Some(what), true) => text::printable(what).into_owned(),
                (Some(what), false) => format!("{} (not confirmed)", text::printable(what)),
                (None, _) => "-".to_owned(),
            })
            .table()
    }
}

/// Returns the number of replicas that are present and not reported as damaged.
fn present(report: &ChunkReport) -> usize {
    let counts =
        |copy: &&ReplicaReport| copy.repair_state == ReplicaRepairState::Present && copy.damage_report.is_none();
    report.copies.iter().filter(counts).count()
}

pub(crate) async fn show(context: &Context, arguments: ChunkShow) -> Result<(), Failure> {
    let report = context.operator.inspect_chunk(arguments.chunk).await?;
    let stripe = context.operator.stripe(arguments.chunk).await?;
    let mut record = ReportRecord::new(&report);
    record.stripe = stripe.as_ref().map(StripeRecord::new);
    print_text(
        arguments.printing.output,
        &record,
        &record.render(arguments.printing.bytes),
    )
}

fn print(report: &ChunkReport, format: Format) -> Result<(), Failure> {
    let record = ReportRecord::new(report);
    print_text(format, &record, &record.render(false))
}

pub(crate) async fn repair(context: &Context, arguments: ChunkRepair) -> Result<(), Failure> {
    let (chunk, format) = (arguments.chunk, arguments.applying.printing.output);
    let report = context.operator.inspect_chunk(chunk).await?;
    let live = report.copies.iter().filter(|copy| !is_in_transit(copy));
    let names: Vec<_> = live.map(|copy| text::printable(&copy.name)).collect();
    context.say(&format!(
        "plan: verify the replicas of chunk {chunk} (on {}), and move the chunk to the front of the repair queue",
        if names.is_empty() {
            "no chunkserver".to_owned()
        } else {
            names.join(", ")
        }
    ));
    if !arguments.applying.apply {
        print(&report, format)?;
        return context.not_applied();
    }
    context.operator.repair_chunk(chunk).await?;
    let report = wait(context, chunk).await?;
    print(&report, format)?;
    let (present, wanted) = (present(&report), usize::from(report.info.wanted));
    if present >= wanted {
        context.say(&format!(
            "chunk {chunk} has {}",
            text::count(present as u64, "verified replica")
        ));
        return Ok(());
    }
    context.say(&format!(
        "chunk {chunk} has {present} of {wanted} replicas{}",
        obstacle(&report)
    ));
    let exit_code = if report.copies.iter().any(may_be_read) { 8 } else { 7 };
    Err(Failure::Told { exit_code })
}

/// Waits until the chunk has enough replicas and no check or copy is in progress. Returns its state then, or after
/// [`REPAIR_TIMEOUT`].
async fn wait(context: &Context, chunk: ChunkId) -> Result<ChunkReport, Failure> {
    let end = Instant::now() + REPAIR_TIMEOUT;
    loop {
        let report = context.operator.inspect_chunk(chunk).await?;
        let enough = present(&report) >= usize::from(report.info.wanted);
        if enough && is_settled(&report) || Instant::now() >= end {
            return Ok(report);
        }
        context.sleep(POLL_INTERVAL).await?;
    }
}

/// Whether no chunkserver that answers still has to check its replica, and no replica is being made or removed.
fn is_settled(report: &ChunkReport) -> bool {
    let owes = |copy: &ReplicaReport| {
        let is_open = copy.damage_report.as_ref().is_some_and(|(_, confirmed)| !confirmed);
        copy.health == Health::Alive && (is_open || is_in_transit(copy))
    };
    !report.copies.iter().any(owes)
}

/// Whether the replica is being made or removed.
fn is_in_transit(copy: &ReplicaReport) -> bool {
    use ReplicaRepairState::{Copying, Dropping};
    matches!(copy.repair_state, Copying | Dropping)
}

fn may_be_read(copy: &ReplicaReport) -> bool {
    use ReplicaRepairState::{Leaving, Present};
    matches!(copy.repair_state, Present | Leaving)
}

/// Returns why there are not more replicas, and what to do about it.
fn obstacle(report: &ChunkReport) -> &'static str {
    if !is_settled(report) {
        return ", and verification or repair is still in progress; check again later with `gabion admin chunk show`";
    }
    if !report.copies.iter().any(may_be_read) {
        return ", and none is readable; start the chunkservers that store the chunk (see `gabion admin server \
         list`), or \
                delete its file";
    }
    ", because no other chunkserver in service has free space; add a chunkserver, or start any that are down"
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::messages::master::{ChunkInfo, ChunkState};
    use gabion_protocol::{ChunkId, Generation, ReplicaNumber, ServerId};

    #[test]
    fn the_list_is_pinned() {
        let copy = |server, state| (ServerId(server), ReplicaNumber(7), state);
        let chunk = UnhealthyChunk {
            info: ChunkInfo {
                chunk: ChunkId::from_bytes([0; 14]),
                state: ChunkState::Sealed,
                generation: Generation(1),
                length: 1 << 20,
                crc: 0xab,
                references: 1,
                wanted: 3,
                replicas: vec![
                    copy(1, ReplicaState::Live),
                    copy(2, ReplicaState::Live),
                    copy(4, ReplicaState::Copying),
                ],
            },
            reachable: vec![ServerId(1)],
            damaged: vec![(ServerId(2), "block 3".to_owned())],
        };
        let record = ChunkRecord::new(&chunk);
        let expected = "\
CHUNK     SIZE  WANTED  REACHABLE ON  BEING MADE ON  DAMAGED ON
0-0-0  1.0 MiB       3  c3            #4             c1
";
        let names = BTreeMap::from([(1, "c3".to_owned()), (2, "c1".to_owned())]);
        assert_eq!(
            table(std::slice::from_ref(&record), &names, false).to_string(),
            expected
        );
        let json = serde_json::to_value(&record).unwrap();
        assert_eq!((&json["id"], &json["live"][1]), (&"0-0-0".into(), &2.into()));
        assert_eq!(json["damaged"][0]["what"], "block 3");
    }

    #[test]
    fn a_report_says_what_is_known_of_each_copy() {
        let copy = |server, counts, said| ReplicaReport {
            server: ServerId(server),
            name: format!("c{server}"),
            health: Health::Alive,
            repair_state: counts,
            damage_report: said,
        };
        let live = |server| (ServerId(server), ReplicaNumber(7), ReplicaState::Live);
        let mut report = ChunkReport {
            info: ChunkInfo {
                chunk: ChunkId::from_bytes([0; 14]),
                state: ChunkState::Sealed,
                generation: Generation(1),
                length: 1 << 20,
                crc: 0xab,
                references: 1,
                wanted: 2,
                replicas: vec![live(1), live(2), live(4)],
            },
            owner: gabion_protocol::Ino(5),
            owner_path: Some("/a".to_owned()),
            copies: vec![
                copy(1, ReplicaRepairState::Present, None),
                copy(2, ReplicaRepairState::Present, Some(("block 3".to_owned(), false))),
                copy(4, ReplicaRepairState::Damaged, Some(("gone".to_owned(), true))),
            ],
        };
        let expected = "\
chunk     0-0-0, sealed, generation 1
length    1.0 MiB, CRC 000000ab
replicas  2 wanted, 1 present
named by  1 extent
owner     /a (inode 5)

SERVER  HEALTH  REPLICA  NUMBER  DAMAGE REPORT
c1      alive   present       7  -
c2      alive   present       7  block 3 (not confirmed)
c4      alive   damaged       7  gone
";
        assert_eq!(ReportRecord::new(&report).render(false), expected);
        assert!(!is_settled(&report), "c2 has not read its replica yet");
        report.copies[1].health = Health::Lost;
        assert!(is_settled(&report), "nobody waits for the dead");
        let json = serde_json::to_value(ReportRecord::new(&report)).unwrap();
        assert_eq!(
            (&json["present"], &json["copies"][2]["confirmed"]),
            (&1.into(), &true.into())
        );
        assert!(obstacle(&report).contains("add a chunkserver"));
        report.copies.clear();
        assert!(obstacle(&report).contains("none is readable"));
    }
}
