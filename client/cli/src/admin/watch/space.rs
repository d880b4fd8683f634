//! `gabion admin space`: shows what fills the disks, and when they will be full.

use std::time::Duration;

use gabion_client::terminal::{Columns, Failure, text};
use gabion_protocol::FsPath;
use gabion_protocol::messages::master::{SpaceBreakdown, TreeParts};
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::rough_span;
use serde::Serialize;

use crate::args::PrintingSizes;
use crate::context::Context;
use crate::print::{object, print_text};

/// A breakdown that is older than this is shown with its age.
const FRESH: Duration = Duration::from_secs(5);

pub(crate) async fn run(context: &Context, printing: PrintingSizes) -> Result<(), Failure> {
    let asked = async {
        Ok((
            context.operator.space_breakdown().await?,
            context.operator.space_growth().await?,
        ))
    };
    let (breakdown, growth) = context.until_stopped(Box::pin(asked)).await?;
    let sample = |&(ms, bytes)| object().with("time", text::rfc3339(ms)).with("bytes_used", bytes);
    let record = object()
        .with("counted", text::rfc3339(breakdown.counted_at_ms))
        .with("exact", breakdown.is_exact)
        .with("bytes_used", breakdown.parts.sum())
        .with("parts", breakdown.parts)
        .with("growth_bytes_per_day", growth.bytes_per_day)
        .with("days_left", growth.days_left)
        .with("full", growth.full_at_ms.map(text::rfc3339))
        .list("history", growth.samples.iter().map(sample));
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

fn tree_json((path, parts): &(String, TreeParts)) -> impl Serialize {
    object()
        .with("path", path)
        .with("bytes_used", parts.sum())
        .with("parts", parts)
}

pub(crate) async fn tree(context: &Context, path: FsPath, printing: PrintingSizes) -> Result<(), Failure> {
    let asked = async { Ok(context.operator.tree_space(&path).await?) };
    let space = context.until_stopped(Box::pin(asked)).await?;
    let (above, exact) = (path.as_str().trim_end_matches('/'), printing.bytes);
    let directories = space
        .directories
        .iter()
        .map(|(name, parts)| (format!("{above}/{name}"), *parts));
    let (directories, total) = (Vec::from_iter(directories), (path.to_string(), space.total));
    let record = object()
        .with("counted", text::rfc3339(space.counted_at_ms))
        .with("exact", space.is_exact)
        .and(tree_json(&total))
        .list("directories", directories.iter().map(tree_json));
    let table = Columns::of(&Vec::from_iter(directories.iter().chain([&total])))
        .sizes("files", exact, |(_, parts)| parts.files)
        .sizes("versions", exact, |(_, parts)| parts.versions)
        .sizes("trash", exact, |(_, parts)| parts.trash)
        .sizes("snapshots", exact, |(_, parts)| parts.snapshots)
        .sizes("total", exact, |(_, parts)| parts.sum())
        .names("path", |(path, _)| path)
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
