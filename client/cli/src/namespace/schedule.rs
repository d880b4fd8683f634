//! `gabion snapshot schedule`: sets, lists and clears snapshot schedules.

use gabion_client::ScheduleInfo;
use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Columns, Failure, Table, print, text};
use gabion_protocol::config::Span;
use serde::Serialize;

use crate::args::{Schedule, period_text};
use crate::context::Context;
use crate::print::Named;

/// A rule of a schedule, as JSON.
#[derive(Debug, Serialize)]
struct Record {
    directory: String,
    period: String,
    keep_ms: u64,
    locked: bool,
    /// When the next snapshot is due.
    next: Moment,
}

pub(crate) async fn run(context: &Context, verb: Schedule) -> Result<(), Failure> {
    match verb {
        Schedule::Set(set) => {
            context.client.set_snapshot_schedule(&set.path, &set.rules).await?;
            context.say(&format!("set the schedule of {}", text::printable(set.path.as_str())));
        }
        Schedule::Clear(clear) => {
            context.client.set_snapshot_schedule(&clear.path, &[]).await?;
            context.say(&format!(
                "cleared the schedule of {}",
                text::printable(clear.path.as_str())
            ));
        }
        Schedule::List(list) => {
            let found = context.client.snapshot_schedules(list.path.as_ref()).await?;
            let records: Vec<Record> = found.iter().flat_map(records).collect();
            print(list.printing.output, &Named("rules", &records), &records, || {
                table(&records)
            })?;
            for moved in context.client.displaced_schedules().await? {
                let (former, current) = (&moved.former, &moved.current);
                if list.path.as_ref().is_none_or(|path| path == former || path == current) {
                    let line = format!("warning: {former} has no schedule; its schedule has moved to {current}");
                    context.say(&text::printable(&line));
                }
            }
        }
    }
    Ok(())
}

fn records(schedule: &ScheduleInfo) -> impl Iterator<Item = Record> {
    schedule.rules.iter().map(|(rule, next_ms)| Record {
        directory: schedule.directory.to_string(),
        period: period_text(rule.period),
        keep_ms: rule.keep_ms,
        locked: rule.locked,
        next: Moment(*next_ms),
    })
}

fn table(records: &[Record]) -> Table {
    Columns::of(records)
        .words("period", |record| &record.period)
        .words("keep", |record| Span::from_millis(record.keep_ms).to_string())
        .words("locked", |record| if record.locked { "yes" } else { "no" })
        .words("next", |record| record.next)
        .words("directory", |record| text::printable(&record.directory).into_owned())
        .table()
}
