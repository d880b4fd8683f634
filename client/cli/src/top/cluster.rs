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

/// The time between two reports.
const REFRESH: Duration = Duration::from_secs(2);

/// The columns of a terminal that a table needs besides its names.
const FIGURES_WIDTH: usize = 64;
/// Names are not made shorter than this.
const NAME_WIDTH_MIN: usize = 12;
/// The rows of a terminal that each table needs besides its named ones: the heading, the others, and the space around it.
const FRAME_ROWS: usize = 4;

#[derive(Serialize)]
struct Report {
    time: Moment,
    /// The time that the figures cover.
    span_ms: u64,
    keys: Vec<Row>,
    machines: Vec<Row>,
    directories: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    /// `null` for the sum of all requests that no other row counts.
    name: Option<String>,
    #[serde(flatten)]
    load: RequestLoad,
}

impl Report {
    fn new(top: Top, lines: usize) -> Self {
        Self {
            time: Moment(gabion_protocol::process::wall_ms()),
            span_ms: top.span_ms,
            keys: shorten(top.keys, lines),
            machines: shorten(top.machines, lines),
            directories: shorten(top.directories, lines),
        }
    }

    /// Returns the tables, with names of at most `name_width` characters.
    fn text(&self, name_width: usize) -> String {
        let span_ms = self.span_ms.max(1);
        let rate = |count: u64| format!("{:.1}", count as f64 * 1000.0 / span_ms as f64);
        let bytes = |count: u64| text::size_or_bytes(count.saturating_mul(1000) / span_ms, false);
        let table = |heading, rows: &[Row]| {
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
            table("key", &self.keys),
            table("machine", &self.machines),
            table("directory", &self.directories),
        ]
        .join("\n")
    }
}

/// Leaves out the beginning of a `name` that has more than `width` characters.
fn last_part(name: &str, width: usize) -> String {
    match name.chars().count().saturating_sub(width) {
        0 => name.to_owned(),
        excess => String::from_iter(std::iter::once('…').chain(name.chars().skip(excess + 1))),
    }
}

/// Keeps the first `lines` named rows, and adds up the rest in a last one.
fn shorten(rows: Vec<TopRow>, lines: usize) -> Vec<Row> {
    let (mut kept, mut others) = (Vec::new(), RequestLoad::default());
    for TopRow { name, load } in rows {
        match name.is_some() && kept.len() < lines {
            true => kept.push(Row { name, load }),
            false => others += load,
        }
    }
    let (name, load) = (None, others);
    kept.extend((load.requests > 0).then_some(Row { name, load }));
    kept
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
            Ok(top) => {
                let (rows, columns) = screen.size().unwrap_or((usize::MAX, usize::MAX));
                let lines = (rows / 3)
                    .saturating_sub(FRAME_ROWS)
                    .clamp(1, usize::from(arguments.lines).max(1));
                let report = Report::new(top, lines);
                let name_width = columns.saturating_sub(FIGURES_WIDTH).max(NAME_WIDTH_MIN);
                screen.show(&report, report.time, &report.text(name_width))?;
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
