//! Shows what a command would do, and what it has done.

use gabion_client::terminal::{Columns, Failure, Format, Output, Table, Tally, text};
use gabion_protocol::ErrorCode;
use serde::Serialize;

use super::plan::{Act, Plan, Step};
use super::run::Done;
use crate::context::Context;
use crate::each::finish;
use crate::print::Named;

/// Prints data: `whole` as one JSON document, `items` as JSON lines, or a table.
///
/// # Errors
/// [`Failure`] if standard output cannot be written.
pub fn print<T: Serialize>(
    format: Format,
    whole: &impl Serialize,
    items: &[T],
    table: impl FnOnce() -> Table,
) -> Result<(), Failure> {
    let mut output = Output::stdout();
    match format {
        Format::Json => output.object(format, whole)?,
        Format::Jsonl => items.iter().try_for_each(|item| output.object(format, item))?,
        Format::Table => output.table(&table())?,
    }
    output.flush()
}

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

#[derive(Serialize)]
struct Plans<'a> {
    dry_run: bool,
    directories: Vec<String>,
    files: &'a [Planned],
    links: &'a [Planned],
}

/// Prints what `plan` would do. `verb` says what would be done to files.
///
/// # Errors
/// What a run of the plan would end with, as far as that is known already.
pub(crate) fn show_plan(plan: Plan, format: Format, verb: &str) -> Result<(), Failure> {
    let planned = |step: &Step| {
        let route = step.places()?;
        Ok(Planned {
            source: route.source.to_string(),
            target: route.target.to_string(),
            content: match step.node.target() {
                Some(target) => Content::StandsFor(target.to_owned()),
                None => Content::Bytes(step.bytes()),
            },
        })
    };
    let steps = plan.of(Act::Copy).chain(plan.of(Act::Link));
    let all = steps.map(planned).collect::<Result<Vec<_>, Failure>>()?;
    let (files, links) = all.split_at(plan.of(Act::Copy).count());
    let directories = plan.of(Act::Make).map(|step| Ok(step.places()?.target.to_string()));
    let plans = Plans {
        dry_run: true,
        directories: directories.collect::<Result<_, Failure>>()?,
        files,
        links,
    };
    print(format, &plans, &all, || table(&all))?;
    end_dry_run(plan, verb)
}

/// Reports what is known to fail if `plan` is carried out.
///
/// # Errors
/// What the command would end with.
pub(crate) fn end_dry_run(plan: Plan, verb: &str) -> Result<(), Failure> {
    let mut tally = Tally::default();
    tally.done = plan.equal + plan.of(Act::Copy).chain(plan.of(Act::Link)).count() as u64;
    for (name, failure) in plan.failures {
        tally.failed(name, failure);
    }
    finish(tally, "file", verb)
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

/// Ends an upload or download: prints the files for programs, and for people `summary` on standard error. `resumed` is
/// what they should know if something has failed that can be resumed.
///
/// # Errors
/// See [`Done::finish`].
pub(crate) fn end(
    context: &Context,
    done: Done,
    (verb, summary): (&str, &str),
    resumed: Option<&str>,
    format: Format,
) -> Result<(), Failure> {
    // The results of the files count even if the reader of the list is gone.
    let printed = print(format, &Named("files", &done.moved), &done.moved, || Table::new(&[]));
    if !done.totals.is_empty() {
        context.say(summary);
    }
    if let Some(note) = resumed.filter(|_| !done.tally.is_clean()) {
        context.say(note);
    }
    let some_exist = done.tally.has_failed_with(ErrorCode::Exists);
    let result = done.finish(verb, printed);
    // A list of failures has no advice, unlike a single failure.
    if some_exist && matches!(result, Err(Failure::Told { .. })) {
        context
            .say("  help   use --force to replace existing files, or `gabion sync` to transfer only what has changed");
    }
    result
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
