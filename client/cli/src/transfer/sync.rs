//! `gabion sync`.

use std::path::Path;

use gabion_client::procedures::compare::Depth;
use gabion_client::procedures::sync::{self, Direction, NotKept};
use gabion_client::procedures::transfer::{Act, Step, Transfer};
use gabion_client::terminal::{Columns, Failure, Table, print, text};
use gabion_protocol::FsPath;
use serde::Serialize;

use super::report;
use crate::args::{self, Sync};
use crate::context::Context;
use crate::each;
use crate::print::object;

/// One change, as JSON.
#[derive(Debug, Serialize)]
struct Action<'a> {
    action: &'static str,
    path: &'a str,
    bytes: u64,
    why: &'a str,
}

pub(crate) async fn run(context: &Context, sync: Sync) -> Result<(), Failure> {
    let (direction, local, remote) = sides(&sync)?;
    let options = sync::Options::default()
        .delete(sync.delete)
        .allow_empty_source(sync.force)
        .preserve(sync.moving.preserve)
        .archive(sync.archive)
        .depth(if sync.quick { Depth::Times } else { Depth::Checksums })
        .selection(sync.patterns.selection(sync.moving.dereference))
        .jobs(sync.parallel.jobs)
        .arguments((sync.source.display().to_string(), sync.target.display().to_string()));
    let (client, control) = (&context.client, &context.control());
    let plan = sync::plan(client, direction, local, &remote, &options, control).await?;
    // The changes are made even if the reader of their list is gone.
    let printed = show(&plan, &sync);
    let not_kept = plan.not_kept();
    let say_not_kept = || {
        if not_kept != NotKept::default() {
            context.say(&format!("not kept without --archive: {not_kept}"));
        }
    };
    if sync.dry_run {
        say_not_kept();
        printed?;
        return each::finish(plan.expected_outcome().into(), "file", "synced");
    }
    let equal = text::count(plan.unchanged(), "file");
    let mut report = plan.apply(control).await?;
    let totals = report::totals(&report);
    let moved = report::summary(direction, &totals, &report);
    let others = [(report.hard_links, "hard link"), (report.special_files, "special file")].into_iter();
    let others = String::from_iter(
        others
            .filter(|(number, _)| *number > 0)
            .map(|(number, noun)| format!("{} created, ", text::count(number, noun))),
    );
    context.say(&format!(
        "{moved}; {others}{equal} unchanged, {} removed",
        report.removed
    ));
    say_not_kept();
    if direction == Direction::Up {
        // For the exit code, directories of the cluster are part of what was done.
        report.outcome.succeeded += report.directories;
    }
    report::finish(report, "synced", Some(&totals)).and(printed)
}

/// Finds the side that is on the cluster: both are paths, and only a prefix distinguishes them.
fn sides(sync: &Sync) -> Result<(Direction, &Path, FsPath), Failure> {
    let remote = |path: &Path| {
        let text = path.to_str().filter(|text| text.starts_with("gabion:"))?;
        let parsed = args::remote_path(text);
        Some(parsed.map_err(|why| {
            Failure::usage(
                format!("{text}: {why}"),
                "write the remote path like this: gabion:/photos",
            )
        }))
    };
    match (remote(&sync.source), remote(&sync.target)) {
        (None, Some(remote)) => Ok((Direction::Up, &sync.source, remote?)),
        (Some(remote), None) => Ok((Direction::Down, &sync.target, remote?)),
        (None, None) => Err(Failure::usage(
            "neither SRC nor DST is on the cluster",
            "prefix the remote path with `gabion:`, as in `gabion sync photos gabion:/photos`",
        )),
        (Some(_), Some(_)) => Err(Failure::usage(
            "SRC and DST are both on the cluster, but sync only copies between the cluster and this machine",
            "download SRC to a local directory, then sync that directory to DST",
        )),
    }
}

fn action(step: &Step) -> Action<'_> {
    let length = step.bytes().unwrap_or_default();
    let (action, bytes) = match step.act {
        Act::Clear | Act::Remove => ("remove", length),
        Act::Make => ("make", 0),
        Act::Copy => ("copy", length),
        Act::Link => ("link", 0),
        Act::HardLink => ("hard-link", 0),
        Act::Special => ("special", 0),
        _ => ("touch", 0),
    };
    Action {
        action,
        path: &step.name,
        bytes,
        why: &step.why,
    }
}

fn show(plan: &Transfer, sync: &Sync) -> Result<(), Failure> {
    // The two trees themselves are not listed.
    let actions: Vec<_> = plan.steps().filter(|step| !step.name.is_empty()).map(action).collect();
    let all = object()
        .with("dry_run", sync.dry_run)
        .with("equal", plan.unchanged())
        .with("actions", &actions);
    // After a sync, the summary says what was done. With `--dry-run`, the user has asked for this list.
    print(sync.printing.output, &all, &actions, || match sync.dry_run {
        true => table(&actions),
        false => Table::default(),
    })
}

fn table(actions: &[Action<'_>]) -> Table {
    Columns::of(actions)
        .words("action", |action| action.action)
        .numbers("size", |action| text::size(action.bytes))
        .names("path", |action| action.path)
        .names("why", |action| action.why)
        .table()
}
