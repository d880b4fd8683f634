//! `gabion admin space`: shows what fills the disks, and when they will be full.

use std::time::Duration;

use gabion_client::terminal::{Columns, Failure, text};
use gabion_protocol::messages::master::{SpaceBreakdown, SpaceParts};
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

pub(super) async fn run(context: &Context, printing: PrintingSizes) -> Result<(), Failure> {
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
    let mut shown = Columns::of(&rows)
        .words("part", |row| row.0)
        .sizes("used", exact, |row| row.1)
        .numbers("share", |row| {
            format!("{:.1} %", row.1 as f64 * 100.0 / used.max(1) as f64)
        })
        .text();
    if !breakdown.is_exact {
        shown += "the parts are estimated from a sample of the chunks\n";
    }
    let age = Duration::from_millis(now_ms.abs_diff(breakdown.counted_at_ms));
    if age > FRESH {
        shown += &format!("counted {} ago\n", rough_span(age));
    }
    shown
}
