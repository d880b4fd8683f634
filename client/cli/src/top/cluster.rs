//! `gabion top`: the keys, machines and directories that load the leader.

use std::time::Duration;

use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Columns, Failure, text};
use gabion_protocol::messages::master::{RequestLoad, Top, TopRow};
use gabion_protocol::output::note;
use serde::Serialize;

use super::Screen;
use crate::args::top::Top as Arguments;
use crate::context::Context;
use crate::print::object;

/// The time between two reports.
const REFRESH: Duration = Duration::from_secs(2);

/// The columns of a terminal that a table needs besides its names.
const FIGURES_WIDTH: usize = 64;
/// Names are not made shorter than this.
const NAME_WIDTH_MIN: usize = 12;
/// The rows of a terminal that each table needs besides its named ones: the heading, the others, and the space around it.
const FRAME_ROWS: usize = 4;

fn top_json(top: &Top, time: Moment) -> impl Serialize {
    // The name is `null` for the sum of all requests that no other row counts.
    let row = |row: &TopRow| object().with("name", row.name.clone()).and(row.load);
    object()
        .with("time", time)
        .with("span_ms", top.span_ms)
        .list("keys", top.keys.iter().map(row))
        .list("machines", top.machines.iter().map(row))
        .list("directories", top.directories.iter().map(row))
}

/// Returns the tables, with names of at most `name_width` characters.
fn tables(top: &Top, name_width: usize) -> String {
    let span_ms = top.span_ms.max(1);
    let rate = |count: u64| format!("{:.1}", count as f64 * 1000.0 / span_ms as f64);
    let bytes = |count: u64| text::size_or_bytes(count.saturating_mul(1000) / span_ms, false);
    let table = |heading, rows: &[TopRow]| {
        Columns::of(rows)
            .words(heading, |row| {
                last_part(&text::printable(row.name.as_deref().unwrap_or("(others)")), name_width)
            })
            .numbers("requests/s", |row| rate(row.load.requests))
            .numbers("refused/s", |row| rate(row.load.refused))
            .numbers("work", |row| format!("{}%", row.load.work_us / 10 / span_ms))
            .numbers("wait", |row| {
                format!("{} ms", row.load.wait_us / 1000 / row.load.requests.max(1))
            })
            .numbers("written/s", |row| bytes(row.load.written_bytes))
            .numbers("opened/s", |row| bytes(row.load.opened_bytes))
            .text()
    };
    [
        table("key", &top.keys),
        table("machine", &top.machines),
        table("directory", &top.directories),
    ]
    .join("\n")
}

/// Leaves out the beginning of a `name` that has more than `width` characters.
fn last_part(name: &str, width: usize) -> String {
    match name.chars().count().saturating_sub(width) {
        0 => name.to_owned(),
        excess => String::from_iter(std::iter::once('…').chain(name.chars().skip(excess + 1))),
    }
}

/// Keeps the first `lines` named rows, and adds up the rest in a last one.
fn shorten(rows: &mut Vec<TopRow>, lines: usize) {
    let mut others = RequestLoad::default();
    for row in std::mem::take(rows) {
        match row.name.is_some() && rows.len() < lines {
            true => rows.push(row),
            false => others += row.load,
        }
    }
    let (name, load) = (None, others);
    rows.extend((load.requests > 0).then_some(TopRow { name, load }));
}

pub(crate) async fn run(context: &Context, arguments: Arguments) -> Result<(), Failure> {
    context.until_stopped(show(context, &arguments)).await
}

async fn show(context: &Context, arguments: &Arguments) -> Result<(), Failure> {
    let screen = Screen::new(arguments)?;
    loop {
        let mut asking = std::pin::pin!(context.operator.top(arguments.depth));
        let answer = match tokio::time::timeout(REFRESH, &mut asking).await {
            Ok(answer) => answer,
            Err(_) => {
                if screen.redraws {
                    note("waiting for the leader; the figures above are not current");
                }
                asking.await
            }
        };
        match answer {
            Ok(mut top) => {
                let (rows, columns) = screen.size().unwrap_or((usize::MAX, usize::MAX));
                let lines = (rows / 3)
                    .saturating_sub(FRAME_ROWS)
                    .clamp(1, usize::from(arguments.lines).max(1));
                for rows in [&mut top.keys, &mut top.machines, &mut top.directories] {
                    shorten(rows, lines);
                }
                let time = Moment(gabion_protocol::process::wall_ms());
                let name_width = columns.saturating_sub(FIGURES_WIDTH).max(NAME_WIDTH_MIN);
                screen.show(&top_json(&top, time), time, &tables(&top, name_width))?;
            }
            // The load is watched when something is wrong, so masters that are away do not end it.
            Err(error) if screen.repeats && error.is_retryable() => note(error.report()),
            Err(error) => return Err(error.into()),
        }
        if !screen.repeats {
            return Ok(());
        }
        tokio::time::sleep(REFRESH).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_keeps_its_end() {
        assert_eq!(
            [7, 6, 3].map(|width| last_part("/größer", width)),
            ["/größer", "…rößer", "…er"]
        );
    }
}
