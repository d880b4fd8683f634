//! `gabion admin space`: shows what fills the disks, and when they will be full.

use std::time::Duration;

use gabion_client::terminal::{Columns, Failure, text};
use gabion_protocol::FsPath;
use gabion_protocol::messages::master::{SpaceBreakdown, SpaceParts, TreeParts};
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::rough_span;
use serde::Serialize;

use crate::args::PrintingSizes;
use crate::context::Context;
use crate::print::print_text;

/// A breakdown that is older than this is shown with its age.
const FRESH: Duration = Duration::from_secs(5);

/// The report as JSON. Fields are renamed only with a new schema number.
#[derive(Serialize)]
struct Record {
    counted: String,
    exact: bool,
    bytes_used: u64,
    parts: SpaceParts,
    growth_bytes_per_day: Option<i64>,
    days_left: Option<u64>,
    full: Option<String>,
    history: Vec<Sample>,
}

#[derive(Serialize)]
struct Sample {
    time: String,
    bytes_used: u64,
}

pub(crate) async fn run(context: &Context, printing: PrintingSizes) -> Result<(), Failure> {
    let asked = async {
        Ok((
            context.operator.space_breakdown().await?,
            context.operator.space_growth().await?,
        ))
    };
    let (breakdown, growth) = context.until_stopped(Box::pin(asked)).await?;
    let sample = |&(ms, bytes_used)| Sample {
        time: text::rfc3339(ms),
        bytes_used,
    };
    let record = Record {
        counted: text::rfc3339(breakdown.counted_at_ms),
        exact: breakdown.is_exact,
        bytes_used: breakdown.parts.sum(),
        parts: breakdown.parts,
        growth_bytes_per_day: growth.bytes_per_day,
        days_left: growth.days_left,
        full: growth.full_at_ms.map(text::rfc3339),
        history: growth.samples.iter().map(sample).collect(),
    };
    let table = shown(&breakdown, printing.bytes, wall_ms());
    print_text(printing.output, &record, &format!("{table}\n{}\n", growth.forecast()))
}

fn shown(breakdown: &SpaceBreakdown, exact: bool, now_ms: i64) -> String {
    let used = breakdown.parts.sum();
    let rows = [&breakdown.parts.named()[..], &[("total", used)]].concat();
    let table = Columns::of(&rows)
        .words("part", |row| row.0)
        .sizes("used", exact, |row| row.1)
        .numbers("share", |row| {
            format!("{:.1} %", row.1 as f64 * 100.0 / used.max(1) as f64)
        })
        .text();
    with_notes(table, breakdown.is_exact, breakdown.counted_at_ms, now_ms)
}

/// The report about a tree as JSON.
#[derive(Serialize)]
struct TreeRecord {
    counted: String,
    exact: bool,
    #[serde(flatten)]
    tree: Tree,
    directories: Vec<Tree>,
}

#[derive(Serialize)]
struct Tree {
    path: String,
    bytes_used: u64,
    parts: TreeParts,
}

pub(crate) async fn tree(context: &Context, path: FsPath, printing: PrintingSizes) -> Result<(), Failure> {
    let asked = async { Ok(context.operator.tree_space(&path).await?) };
    let space = context.until_stopped(Box::pin(asked)).await?;
    let tree = |path: String, parts: TreeParts| Tree {
        path,
        bytes_used: parts.sum(),
        parts,
    };
    let above = path.as_str().trim_end_matches('/');
    let directories = space.directories.iter();
    let record = TreeRecord {
        counted: text::rfc3339(space.counted_at_ms),
        exact: space.is_exact,
        tree: tree(path.to_string(), space.total),
        directories: Vec::from_iter(directories.map(|(name, parts)| tree(format!("{above}/{name}"), *parts))),
    };
    let (rows, exact) = (
        Vec::from_iter(record.directories.iter().chain([&record.tree])),
        printing.bytes,
    );
    let table = Columns::of(&rows)
        .sizes("files", exact, |row| row.parts.files)
        .sizes("versions", exact, |row| row.parts.versions)
        .sizes("trash", exact, |row| row.parts.trash)
        .sizes("snapshots", exact, |row| row.parts.snapshots)
        .sizes("total", exact, |row| row.bytes_used)
        .names("path", |row| &row.path)
        .text();
    let shown = with_notes(table, space.is_exact, space.counted_at_ms, wall_ms());
    print_text(printing.output, &record, &shown)
}

/// Adds to a table whether its figures are estimated or old.
fn with_notes(mut shown: String, is_exact: bool, counted_at_ms: i64, now_ms: i64) -> String {
    if !is_exact {
        shown += "the parts are estimated from a sample of the chunks\n";
    }
    let age = Duration::from_millis(now_ms.abs_diff(counted_at_ms));
    if age > FRESH {
        shown += &format!("counted {} ago\n", rough_span(age));
    }
    shown
}
