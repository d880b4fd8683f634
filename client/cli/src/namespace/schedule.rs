//! `gabion snapshot schedule`: sets, lists and clears snapshot schedules.

use gabion_client::ScheduleInfo;
use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Columns, Failure, Format, text};
use gabion_protocol::config::Span;
use gabion_protocol::messages::master::ScheduleRule;

use crate::args::{Schedule, period_text};
use crate::context::Context;
use crate::print::{object, print_list};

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
            let rules = Vec::from_iter(
                found
                    .iter()
                    .flat_map(|one| one.rules.iter().map(move |rule| (one, rule))),
            );
            print_rules(list.printing.output, &rules)?;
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

/// Prints rules, each with its schedule and the time at which its next snapshot is due.
fn print_rules(format: Format, rules: &[(&ScheduleInfo, &(ScheduleRule, i64))]) -> Result<(), Failure> {
    let records = rules.iter().map(|(schedule, (rule, next_ms))| {
        object()
            .with("directory", &schedule.directory)
            .with("period", period_text(rule.period))
            .with("keep_ms", rule.keep_ms)
            .with("locked", rule.locked)
            .with("next", Moment(*next_ms))
    });
    let table = Columns::of(rules)
        .words("period", |(_, (rule, _))| period_text(rule.period))
        .words("keep", |(_, (rule, _))| Span::from_millis(rule.keep_ms))
        .words("locked", |(_, (rule, _))| if rule.locked { "yes" } else { "no" })
        .words("next", |(_, (_, next_ms))| Moment(*next_ms))
        .names("directory", |(schedule, _)| schedule.directory.as_str())
        .table();
    print_list(format, "rules", records, &|output| output.table(&table))
}
