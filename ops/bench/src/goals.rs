//! Runs all measurements that have an expected figure, and prints each figure beside it in one table.
//!
//! Every step is an ordinary measurement in a process of its own, on a new cluster with the default configuration. Its
//! command is printed, so that it can be repeated alone.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use gabion_client::terminal::Columns;
use gabion_protocol::output::note;

use crate::failover::{self, Stalls};
use crate::fill::{self, Filled};
use crate::heal::{self, RepairResult};
use crate::local::{Measurement, Shape};
use crate::rates::{self, Rates};
use crate::reclaim::{self, Reclaimed};
use crate::report::{self, Row};

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct All {
    /// Run only these benchmarks. Running all of them takes more than 15 minutes
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
}

/// What belongs together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// Writing large files
    Write,
    /// Reading large files, from the page cache and from disk
    Read,
    /// Writing and reading 4 KiB files
    Small,
    /// Metadata operations: create, stat and list
    Names,
    /// Random reads
    Random,
    /// Killing the leader 50 times
    Leader,
    /// Killing, pausing and cutting off chunkservers (requires root)
    Chunkserver,
    /// Creating a million files
    Files,
    /// Appending records to one file
    Append,
    /// Pausing and cutting off the leader (requires root)
    SilentLeader,
    /// Repairing chunks after a chunkserver is killed
    Repair,
    /// Deleting a directory tree and reclaiming its space
    Reclaim,
}

/// A measurement, and the function that compares its results with the expected figures.
struct Step {
    part: Part,
    command: &'static str,
    judge: fn(&str) -> Result<StepResult>,
}

const fn step(part: Part, command: &'static str, judge: fn(&str) -> Result<StepResult>) -> Step {
    Step { part, command, judge }
}

const STEPS: [Step; 20] = [
    step(Part::Write, "write --size 1GiB", |said| {
        moved("write, one stream", [0.9, 1.25], said)
    }),
    step(Part::Write, "write --size 256MiB --streams 4", |said| {
        moved("write, four streams", [0.9, 1.25], said)
    }),
    step(Part::Read, "read --size 1GiB", |said| {
        moved("read, one stream, warm", [0.95, 1.2], said)
    }),
    step(Part::Read, "read --size 1GiB --cold", |said| {
        moved("read, one stream, cold", [0.9, 1.2], said)
    }),
    step(Part::Read, "read --size 256MiB --streams 4", |said| {
        moved("read, four streams, warm", [0.9, 1.2], said)
    }),
    step(Part::Read, "read --size 256MiB --streams 4 --cold", |said| {
        moved("read, four streams, cold", [0.85, 1.2], said)
    }),
    step(Part::Small, "small --count 20000", small),
    step(Part::Names, "meta --clients 1,256", names),
    step(Part::Random, "random --count 30000", random),
    step(Part::Leader, "failover --kills 50", |said| {
        stalls("leader killed", [0.35, 1.5], said)
    }),
    step(Part::Chunkserver, "failover --victim chunkserver --kills 9", |said| {
        stalls("chunkserver killed", [0.1, 0.1], said)
    }),
    step(
        Part::Chunkserver,
        "failover --victim chunkserver --kills 9 --fault stop",
        |said| stalls("chunkserver stopped", [1.5, 1.5], said),
    ),
    step(
        Part::Chunkserver,
        "failover --victim chunkserver --kills 9 --fault cut",
        |said| stalls("chunkserver cut off", [1.5, 1.5], said),
    ),
    step(Part::Files, "fill --files 1000000", files),
    step(Part::Append, "append --writers 16", appends),
    step(Part::SilentLeader, "failover --kills 9 --fault stop", |said| {
        stalls("leader stopped", [1.5, 2.0], said)
    }),
    step(Part::SilentLeader, "failover --kills 9 --fault cut", |said| {
        stalls("leader cut off", [1.5, 2.0], said)
    }),
    step(Part::Repair, "heal --size 1GiB --seconds 5", repair),
    step(
        Part::Repair,
        "heal --size 256MiB --replicas 2 --seconds 5",
        urgent_repair,
    ),
    step(Part::Reclaim, "reclaim --files 20000 --seconds 5", reclaimed),
];

/// The results of one step.
struct StepResult {
    /// All results, as the measurement itself prints them.
    table: String,
    figures: Vec<Figure>,
}

/// One figure and its expected value; both are `None` if the step failed.
#[derive(Debug, PartialEq, serde::Serialize, Default)]
pub(crate) struct Figure {
    what: String,
    measured: Option<f64>,
    expected: Option<Expected>,
    holds: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum Expected {
    AtLeast(f64),
    AtMost(f64),
}

impl StepResult {
    fn new(table: String) -> Self {
        let figures = Vec::new();
        Self { table, figures }
    }

    fn at_least(self, what: &str, measured: f64, least: f64) -> Self {
        self.with(what, measured, Expected::AtLeast(least), measured >= least)
    }

    fn at_most(self, what: &str, measured: f64, most: f64) -> Self {
        self.with(what, measured, Expected::AtMost(most), measured <= most)
    }

    fn with(mut self, what: &str, measured: f64, expected: Expected, holds: bool) -> Self {
        self.figures.push(Figure {
            what: what.to_owned(),
            measured: Some(measured),
            expected: Some(expected),
            holds,
        });
        self
    }
}

impl Figure {
    fn missing(command: &str) -> Self {
        Self {
            what: format!("not measured: {command}"),
            ..Self::default()
        }
    }
}

/// Runs the steps, each on a cluster of this `shape`, and returns their figures. If a step fails, the others are still measured.
pub(crate) async fn run(arguments: &All, shape: Shape, script: &Path) -> Vec<Figure> {
    let mut figures = Vec::new();
    let wanted = |step: &&Step| arguments.only.is_empty() || arguments.only.contains(&step.part);
    for step in STEPS.iter().filter(wanted) {
        let shape = match step.part {
            // The lost replicas need a fourth server to go to.
            Part::Repair => shape.with_chunkservers_at_least(4),
            _ => shape,
        };
        note(format_args!("gabion-bench --local {shape} {}", step.command));
        match measure(step, shape, script).await {
            Ok(judged) => {
                note(judged.table);
                figures.extend(judged.figures);
            }
            Err(error) => {
                note(format_args!("error: {error:#}"));
                figures.push(Figure::missing(step.command));
            }
        }
    }
    figures
}

async fn measure(step: &Step, shape: Shape, script: &Path) -> Result<StepResult> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--local", &shape.to_string(), "-o", "json", "--script"]);
    command.arg(script);
    command.args(step.command.split(' ')).stdout(Stdio::piped());
    let mut measurement = Measurement::start(command)?;
    let said = measurement.said().await?;
    let ended = measurement.end().await?;
    ensure!(ended.success(), "gabion-bench {} failed: {ended}", step.command);
    (step.judge)(&said)
}

/// Compares throughput and CPU with the roofline with CRCs, which is what the last row refers to.
fn moved(what: &str, [speed_min, cpu_max]: [f64; 2], said: &str) -> Result<StepResult> {
    let rows: Vec<Row> = report::read(said)?;
    let last = rows.last().context("the benchmark returned no results")?;
    let (ratio, cpu) = last
        .ratio
        .zip(last.cpu_ratio)
        .context("the results do not include the throughput and CPU ratios")?;
    Ok(StepResult::new(report::throughput(&rows))
        .at_least(&format!("{what}: MiB/s, of the roofline's"), ratio, speed_min)
        .at_most(&format!("{what}: CPU, of the roofline's"), cpu, cpu_max))
}

/// Returns the figures of the step whose name begins with `what`, with this number of `clients`.
fn rate<'a>(rates: &'a [Rates], what: &str, clients: usize) -> Result<&'a Rates> {
    let found = rates
        .iter()
        .find(|rate| rate.what.starts_with(what) && rate.clients == clients);
    found.with_context(|| format!("the results do not include {what} with {clients} clients"))
}

fn small(said: &str) -> Result<StepResult> {
    let rates: Vec<Rates> = report::read(said)?;
    let per_second = |what| anyhow::Ok(rate(&rates, what, 64)?.per_second);
    Ok(StepResult::new(rates::table(&rates))
        .at_least("4 KiB files written a second", per_second("put")?, 3000.0)
        .at_least("4 KiB files read a second", per_second("get")?, 10_000.0))
}

fn names(said: &str) -> Result<StepResult> {
    let rates: Vec<Rates> = report::read(said)?;
    let per_second = |what| anyhow::Ok(rate(&rates, what, 256)?.per_second);
    let alone = rate(&rates, "create", 1)?.p50_ms;
    let synced = 2.5 * rate(&rates, "fdatasync", 1)?.p50_ms + 0.5;
    Ok(StepResult::new(rates::table(&rates))
        .at_least("creates a second", per_second("create")?, 15_000.0)
        .at_most("one create, p50 ms, of 2.5 fdatasync + 0.5 ms", alone, synced)
        .at_least("stats a second", per_second("stat")?, 50_000.0)
        .at_least("pages of 1,000 a second", per_second("list")?, 300.0))
}

fn random(said: &str) -> Result<StepResult> {
    let rows: Vec<Row> = report::read(said)?;
    let ratio = rows
        .last()
        .and_then(|row| row.ratio)
        .context("the results do not include a ratio")?;
    let what = "random reads of 64 KiB, of the roofline's";
    Ok(StepResult::new(report::throughput(&rows)).at_least(what, ratio, 0.8))
}

/// Compares the longer stalls, of the writer or the reader, with the expected median and maximum.
fn stalls(what: &str, [half, longest]: [f64; 2], said: &str) -> Result<StepResult> {
    let stalls: Stalls = report::read(said)?;
    let (writer, reader) = (&stalls.writer, &stalls.reader);
    let of = |share| report::percentile(&writer.seconds, share).max(report::percentile(&reader.seconds, share));
    let failed = (writer.failed + reader.failed) as f64;
    Ok(StepResult::new(failover::table(&stalls))
        .at_most(&format!("{what}: stall, seconds, p50"), of(0.5), half)
        .at_most(&format!("{what}: stall, seconds, longest"), of(1.0), longest)
        .at_most(&format!("{what}: operations failed"), failed, 0.0))
}

fn files(said: &str) -> Result<StepResult> {
    let filled: Filled = report::read(said)?;
    let (resident, disk) = filled
        .largest_master()
        .context("the results do not include any masters")?;
    let per_file = disk as f64 / filled.files.max(1) as f64;
    Ok(StepResult::new(fill::table(&filled))
        .at_most("a million files: restart, seconds", filled.restart_seconds, 2.0)
        .at_most("a million files: MiB resident", report::mib(resident), 300.0)
        .at_most("a million files: bytes on disk for each", per_file, 500.0))
}

fn appends(said: &str) -> Result<StepResult> {
    let rates: Vec<Rates> = report::read(said)?;
    let per_second = rate(&rates, "append", 16)?.per_second;
    let what = "4 KiB records appended a second";
    Ok(StepResult::new(rates::table(&rates)).at_least(what, per_second, 3000.0))
}

/// Repair must start within two seconds after the default `timing.lost`, and run at half the speed of a plain copy or more.
fn repair(said: &str) -> Result<StepResult> {
    let result: RepairResult = report::read(said)?;
    let [idle, _] = &result.phases;
    let what = "chunkserver killed: seconds until repair starts";
    Ok(StepResult::new(heal::table(&result))
        .at_most(what, idle.first_copy_seconds, 17.0)
        .at_least("repair: MiB/s, of a plain copy's", idle.ratio, 0.5))
}

/// Chunks with one replica left must not wait for `timing.lost`.
fn urgent_repair(said: &str) -> Result<StepResult> {
    let result: RepairResult = report::read(said)?;
    let [idle, _] = &result.phases;
    let what = "one replica left: seconds until repair starts";
    Ok(StepResult::new(heal::table(&result)).at_most(what, idle.first_copy_seconds, 10.0))
}

/// The removal of a tree must be answered in 10 ms, and its space must be free within a minute.
fn reclaimed(said: &str) -> Result<StepResult> {
    let result: Reclaimed = report::read(said)?;
    let free_after = result.seconds_until_free();
    Ok(StepResult::new(reclaim::table(&result))
        .at_most("tree removed: ms until the answer", result.answer_ms, 10.0)
        .at_most("tree removed: seconds until its space is free", free_after, 60.0))
}

pub(crate) fn table(figures: &[Figure]) -> String {
    Columns::of(figures)
        .words("what", |figure| &figure.what)
        .numbers("measured", |figure| figure.measured.map_or_else(String::new, short))
        .numbers("expected", |figure| match figure.expected {
            Some(Expected::AtLeast(least)) => format!("≥ {}", short(least)),
            Some(Expected::AtMost(most)) => format!("≤ {}", short(most)),
            None => String::new(),
        })
        .words("holds", |figure| if figure.holds { "yes" } else { "NO" })
        .text()
}

/// Formats a number with as many digits as matter.
fn short(number: f64) -> String {
    match number.abs() {
        0.0 => "0".to_owned(),
        below if below < 10.0 => format!("{number:.2}"),
        _ => format!("{number:.0}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_a_command_line() {
        use clap::Parser as _;
        for step in &STEPS {
            let words = ["gabion-bench", "--local", "3x3"]
                .into_iter()
                .chain(step.command.split(' '));
            crate::Arguments::try_parse_from(words).unwrap();
        }
    }

    #[test]
    fn figures_are_those_of_the_row_compared_with_crcs() {
        let bare = Row::new("relay", 1 << 30, vec![1.0], None).with_cpu(Some(&[1.0]), None);
        let crc = Row::new("relay +crc", 1 << 30, vec![2.0], None).with_cpu(Some(&[2.0]), None);
        let ours = |base| Row::new("upload", 1 << 30, vec![2.0], Some(base)).with_cpu(Some(&[3.0]), Some(base));
        let said = report::json(&[ours(&bare), ours(&crc)]);
        let figures = moved("write", [0.9, 1.25], &said).unwrap().figures;
        let seen: Vec<_> = figures.iter().map(|figure| (figure.measured, figure.holds)).collect();
        assert_eq!(seen, [(Some(1.0), true), (Some(1.5), false)]);
    }

    #[test]
    fn a_create_is_compared_with_the_disk() {
        let rates = [
            Rates::new("fdatasync of 4 KiB", 1, 1.0, &[0.2]),
            Rates::new("create", 1, 1.0, &[1.1]),
            Rates::new("create", 256, 1.0, &[1.0]),
            Rates::new("stat", 256, 1.0, &[1.0]),
            Rates::new("list a page of 1,000", 256, 1.0, &[1.0]),
        ];
        let figures = names(&report::json(&rates)).unwrap().figures;
        assert_eq!(
            (figures[1].expected, figures[1].holds),
            (Some(Expected::AtMost(1.0)), false)
        );
    }
}
