//! Shows what a command would do, and what it has done.

use gabion_client::procedures::sync::Direction;
use gabion_client::procedures::transfer::{Act, Report, Step, Transfer, TransferredFile};
use gabion_client::terminal::failure::PARTIAL;
use gabion_client::terminal::{Columns, Failure, Format, Table, print, text};
use gabion_protocol::ErrorCode;
use gabion_protocol::output::note;
use serde::Serialize;

use crate::context::Context;
use crate::each;
use crate::print::{object, print_list};
use crate::records::{EntryRecord, Totals};

/// The most warnings about metadata that are printed.
const WARNINGS_MAX: usize = 20;

/// A file or symlink that would be created, as JSON.
#[derive(Debug, Serialize)]
struct Planned {
    source: String,
    target: String,
    #[serde(flatten)]
    content: Content,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    /// Length of a file; `null` for a pipe.
    Bytes(Option<u64>),
    /// Target of a symlink.
    StandsFor(String),
}

/// Prints what `plan` would do.
///
/// # Errors
/// What a run of the plan would end with, as far as that is known already.
pub(super) fn show_plan(plan: &Transfer, format: Format, direction: Direction) -> Result<(), Failure> {
    let planned = |step: &Step| {
        let route = step.places()?;
        Ok(Planned {
            source: route.source.to_string(),
            target: route.target.to_string(),
            content: match step.link_target() {
                Some(target) => Content::StandsFor(target.to_owned()),
                None => Content::Bytes(step.bytes()),
            },
        })
    };
    let of = |act| plan.steps().filter(move |step| step.act == act);
    let steps = of(Act::Copy).chain(of(Act::Link));
    let all = steps.map(planned).collect::<Result<Vec<_>, Failure>>()?;
    let (files, links) = all.split_at(of(Act::Copy).count());
    let directories = of(Act::Make).map(|step| Ok(step.places()?.target.to_string()));
    let directories: Vec<_> = directories.collect::<Result<_, Failure>>()?;
    let plans = object()
        .with("dry_run", true)
        .with("directories", directories)
        .with("files", files)
        .with("links", links);
    print(format, &plans, &all, || table(&all))?;
    each::finish(plan.expected_outcome().into(), "file", verb(direction))
}

fn verb(direction: Direction) -> &'static str {
    match direction {
        Direction::Up => "uploaded",
        Direction::Down => "downloaded",
    }
}

fn table(all: &[Planned]) -> Table {
    Columns::of(all)
        .numbers("size", |planned| match planned.content {
            Content::Bytes(bytes) => bytes.map_or_else(|| "?".to_owned(), text::size),
            Content::StandsFor(_) => "link".to_owned(),
        })
        .names("source", |planned| &planned.source)
        .words("target", |planned| match &planned.content {
            Content::Bytes(_) => text::printable(&planned.target).into_owned(),
            Content::StandsFor(to) => format!("{} -> {}", text::printable(&planned.target), text::printable(to)),
        })
        .table()
}

/// Adds up the files of a transfer.
pub(super) fn totals(report: &Report) -> Totals {
    let mut totals = Totals::default();
    (totals.directories, totals.links) = (report.directories, report.links);
    for file in &report.files {
        totals.add(&file.entry);
        totals.keep(file.kept_bytes);
        if file.entry.degraded {
            totals.add_replicas(&file.entry, file.degraded_replicas);
        }
    }
    totals
}

/// Returns the line that sums up a transfer.
pub(super) fn summary(direction: Direction, totals: &Totals, report: &Report) -> String {
    match direction {
        Direction::Up => totals.uploaded(report.took),
        Direction::Down => totals.fetched("downloaded", report.took),
    }
}

/// Prints the warnings and failures of a transfer, even with `--quiet`. `verb` says what was done to files. If there are
/// `replicated` totals, their files must have all their replicas.
///
/// # Errors
/// The first of these that happened: an entry has failed, a file has too few replicas, or metadata was not preserved.
pub(super) fn finish(report: Report, verb: &str, replicated: Option<&Totals>) -> Result<(), Failure> {
    for warning in report.warnings.iter().take(WARNINGS_MAX) {
        note(format_args!("warning: {warning}"));
    }
    let omitted = report.warnings.len().saturating_sub(WARNINGS_MAX);
    if omitted > 0 {
        note(format_args!("warning: {omitted} similar warnings were omitted"));
    }
    each::finish(report.outcome.into(), "file", verb)?;
    replicated.map_or(Ok(()), Totals::check_degraded)?;
    report.warnings.is_empty().ok_or(Failure::Told { exit_code: PARTIAL })
}

/// Ends an upload or download: prints the files for programs, and a summary for people.
///
/// # Errors
/// Those of [`finish`], or the failure to print the files.
pub(super) fn end(
    context: &Context,
    report: Report,
    direction: Direction,
    is_resumable: bool,
    format: Format,
) -> Result<(), Failure> {
    let is_up = direction == Direction::Up;
    let record = |file: &TransferredFile| {
        object()
            .with(
                if is_up { "source" } else { "target" },
                file.local.display().to_string(),
            )
            .with("kept_bytes", file.kept_bytes)
            .and(EntryRecord::new(&file.remote, &file.entry))
    };
    // The results of the files count even if the reader of the list is gone.
    let printed = print_list(format, "files", report.files.iter().map(record), &|_| Ok(()));
    let totals = totals(&report);
    if !totals.is_empty() {
        context.say(&summary(direction, &totals, &report));
    }
    if is_resumable && !report.outcome.is_complete() {
        context.say(match direction {
            Direction::Up => "the data uploaded so far is kept for a day; run the same command again to resume",
            Direction::Down => "the data downloaded so far has been kept; run the same command again to resume",
        });
    }
    let some_exist = report
        .outcome
        .failures
        .iter()
        .any(|(_, error)| error.code() == ErrorCode::Exists);
    // A downloaded file is complete, however many replicas it has.
    let result = finish(report, verb(direction), is_up.then_some(&totals));
    // A list of failures has no advice, unlike a single failure.
    if some_exist && matches!(result, Err(Failure::Told { .. })) {
        context
            .say("  help   use --force to replace existing files, or `gabion sync` to transfer only what has changed");
    }
    result.and(printed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_of_a_dry_run_is_pinned() {
        let planned = |content| Planned {
            source: "a".to_owned(),
            target: "/a".to_owned(),
            content,
        };
        for (content, expected) in [
            (Content::Bytes(Some(9)), r#"{"source":"a","target":"/a","bytes":9}"#),
            (Content::Bytes(None), r#"{"source":"a","target":"/a","bytes":null}"#),
            (
                Content::StandsFor("b".to_owned()),
                r#"{"source":"a","target":"/a","stands_for":"b"}"#,
            ),
        ] {
            assert_eq!(serde_json::to_string(&planned(content)).unwrap(), expected);
        }
    }
}
