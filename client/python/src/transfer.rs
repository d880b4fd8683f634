//! Uploads, downloads and syncs, through the same procedures as the command line.

use std::path::PathBuf;
use std::sync::Arc;

use gabion_client::procedures::sync::Direction;
use gabion_client::procedures::transfer::{self, Act, Transfer};
use gabion_client::procedures::{Control, Event, Filter, Selection, download, sync, upload};
use gabion_client::{Client, Error, FsPath};
use parking_lot::Mutex;
use pyo3::prelude::*;

use crate::call::{Call, Meter, Progress, Setup};
use crate::convert::Failure;

#[derive(FromPyObject)]
pub(crate) struct Options {
    is_upload: bool,
    is_sync: bool,
    /// The source and the target as the caller wrote them.
    arguments: (String, String),
    exclude: Vec<String>,
    preserve: bool,
    overwrite: bool,
    parents: bool,
    resume: bool,
    delete: bool,
    force: bool,
    dry_run: bool,
}

/// Starts a transfer. Its result is the fields of `gabionfs.TransferReport`, and the failures.
pub(crate) fn start(client: Client, local: PathBuf, remote: FsPath, options: Options) -> PyResult<Call> {
    let (meter, notes) = (Meter::default(), Arc::<Mutex<Vec<String>>>::default());
    let control = observe(Arc::clone(&meter), Arc::clone(&notes));
    let setup = Setup {
        meter: Some(meter),
        control: Some(control.clone()),
        ..Setup::default()
    };
    setup.start(async move {
        let plan = Box::pin(plan(&client, local, remote, &options, &control)).await?;
        let (copied, removed) = (
            names(&plan, [Act::Copy, Act::Link]),
            names(&plan, [Act::Clear, Act::Remove]),
        );
        let unchanged = plan.unchanged();
        let (outcome, bytes): (_, u64) = if options.dry_run {
            (plan.expected_outcome(), 0)
        } else {
            let report = plan.apply(&control).await?;
            notes.lock().extend(report.warnings);
            (report.outcome, report.files.iter().map(|file| file.entry.length).sum())
        };
        if outcome.failures.is_empty() {
            outcome.clone().into_result()?;
        }
        let failures = Vec::from_iter(outcome.failures.into_iter().map(|(name, error)| Failure(name, error)));
        let notes = std::mem::take(&mut *notes.lock());
        Ok(((copied, removed, unchanged, bytes, notes), failures))
    })
}

fn names(plan: &Transfer, acts: [Act; 2]) -> Vec<String> {
    let steps = plan.steps().filter(|step| acts.contains(&step.act));
    steps.map(|step| step.name.clone()).collect()
}

fn observe(meter: Meter, notes: Arc<Mutex<Vec<String>>>) -> Control {
    Control::new().on_event(move |event| match event {
        Event::PhaseStarted { files, bytes, .. } => {
            *meter.lock() = Progress {
                bytes_total: bytes,
                files_total: files,
                ..Progress::default()
            };
        }
        Event::FileAdvanced { bytes, .. } => meter.lock().bytes_done += bytes,
        Event::FileEnded { .. } => meter.lock().files_done += 1,
        Event::Note(text) | Event::Warning(text) => notes.lock().push(text.to_owned()),
        _ => {}
    })
}

async fn plan(
    client: &Client,
    local: PathBuf,
    remote: FsPath,
    options: &Options,
    control: &Control,
) -> Result<Transfer, Error> {
    let filter = options
        .exclude
        .iter()
        .try_fold(Filter::default(), |filter, pattern| filter.exclude(pattern))?;
    let selection = Selection::default().filter(filter);
    if options.is_sync {
        let direction = if options.is_upload {
            Direction::Up
        } else {
            Direction::Down
        };
        let how = sync::Options::default()
            .selection(selection)
            .preserve(options.preserve)
            .delete(options.delete)
            .allow_empty_source(options.force)
            .arguments(options.arguments.clone());
        return sync::plan(client, direction, &local, &remote, &how, control).await;
    }
    let how = transfer::Options::default()
        .selection(selection)
        .preserve(options.preserve)
        .recursive(true)
        .replace(options.overwrite)
        .parents(options.parents)
        .resume(options.resume)
        .into_directory(options.arguments.1.ends_with('/'));
    // Planning changes nothing, so it can be dropped even while it waits for the masters.
    match options.is_upload {
        true => {
            control
                .until_cancelled(Box::pin(upload::plan(client, &[local], &remote, &how, control)))
                .await
        }
        false => download::plan(client, &[remote.into()], &local, &how, control).await,
    }
}
