//! Carries out a plan: changes names, moves files in parallel, and counts what has failed.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_client::terminal::{Failure, Progress, Tally};
use gabion_client::{CreateOptions, LinkOptions};
use gabion_protocol::messages::master::Entry;
use gabion_protocol::{ErrorCode, FsPath};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::apply::{change_local, change_remote};
use super::jobs::Jobs;
use super::listing::Node;
use super::place::{Place, Route};
use super::plan::{Act, Plan, Step};
use super::preserve::{self, SkippedMetadata};
use super::read_only::Unlocked;
use super::remote_root::RemoteRoot;
use super::{fetch, send};
use crate::context::Context;
use crate::each;
use crate::records::{EntryRecord, Totals};

/// Names of the cluster that are changed at the same time: the commands that one session may have in flight.
const NAMES_AT_ONCE: usize = 64;

/// How a plan is carried out.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    /// The target that the user has named. Nothing is written through a symlink below it.
    pub(crate) named: Place,
    /// Where the named target leads, if it is on the cluster.
    pub(crate) remote_root: RemoteRoot,
    /// Options for new files. Whether files and symlinks may be replaced also holds for this machine.
    pub(crate) create: CreateOptions,
    /// What must be at the target of a file that is stored on the cluster.
    pub(crate) precondition: Option<gabion_client::Precondition>,
    /// Whether directories of the cluster are created with those above them.
    pub(crate) parents: bool,
    /// Whether fetched files are synced to the local disk.
    pub(crate) sync: bool,
    /// Whether bytes that an earlier run has moved are kept.
    pub(crate) is_resumed: bool,
    pub(crate) jobs: Jobs,
    /// Whether progress is not shown.
    pub(crate) quiet: bool,
}

impl Options {
    /// Returns the local path that the user has named as the target.
    pub(super) fn root(&self) -> &Path {
        match &self.named {
            Place::Local(root) => root,
            Place::Cluster(_) => Path::new(""),
        }
    }
}

/// A file that was stored or fetched, as JSON.
#[derive(Debug, Serialize)]
pub(crate) struct Moved {
    /// The local path of a file that was stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<String>,
    /// The local path of a file that was fetched.
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<String>,
    /// Bytes that an earlier run had moved already.
    kept_bytes: u64,
    #[serde(flatten)]
    entry: EntryRecord,
}

/// The result of carrying out a plan.
#[derive(Debug, Default)]
pub(crate) struct Done {
    /// The files that were moved, in the order of their local paths.
    pub(crate) moved: Vec<Moved>,
    pub(crate) totals: Totals,
    pub(crate) tally: Tally,
    /// Number of entries that were removed.
    pub(crate) removed: u64,
    pub(crate) took: Duration,
    pub(crate) losses: SkippedMetadata,
}

impl Done {
    /// Reports what has failed. `verb` says what was done to files, `printed` is the result of printing the data.
    ///
    /// # Errors
    /// The first of these that happened: something has failed, a stored file has too few replicas, metadata was not
    /// preserved, or `printed` is an error.
    pub(crate) fn finish(self, verb: &str, printed: Result<(), Failure>) -> Result<(), Failure> {
        let kept = self.losses.print_warnings();
        each::finish(self.tally, "file", verb)?;
        // What was downloaded is whole, however many replicas it has.
        if verb != "downloaded" {
            self.totals.check_degraded()?;
        }
        kept?;
        printed
    }
}

/// A plan that is being carried out.
struct Runner<'a> {
    context: &'a Context,
    options: &'a Options,
    done: Done,
    /// Local directories that could not be created: nothing is written below them.
    barred: Vec<PathBuf>,
    /// The files that were copied, by their targets, if their metadata is transferred too.
    copied: Option<HashMap<String, Node>>,
}

/// Carries out `plan`. What fails is in the result.
///
/// # Errors
/// [`Failure`] if the user has stopped the command, or the cluster went away, while metadata was transferred.
pub(crate) async fn run(context: &Context, options: &Options, mut plan: Plan) -> Result<Done, Failure> {
    let context = &options.remote_root.writer(context);
    let bytes = plan.of(Act::Copy).filter_map(Step::bytes).sum();
    let progress = Progress::new(options.quiet, plan.of(Act::Copy).count() as u64, bytes);
    let mut runner = Runner {
        context,
        options,
        done: Done::default(),
        barred: Vec::new(),
        copied: (!plan.preserved.is_empty()).then(HashMap::new),
    };
    runner.done.tally.done = plan.equal;
    for (name, failure) in std::mem::take(&mut plan.failures) {
        runner.done.tally.failed(name, failure);
    }
    let unlocked = Unlocked::for_plan(options.root(), &plan);
    // Locally, the entries of a directory are removed before it.
    let mut removed = runner.change(plan.of(Act::Clear).rev()).await;
    runner.done.totals.directories = runner.change(plan.of(Act::Make)).await;
    runner.transfer(plan.of(Act::Copy), &progress).await;
    let links = runner.change(plan.of(Act::Link)).await;
    runner.done.totals.links = links;
    runner.done.tally.done += links;
    runner.change(plan.of(Act::Touch)).await;
    if runner.done.tally.is_clean() {
        removed += runner.change(plan.of(Act::Remove).rev()).await;
    } else if plan.of(Act::Remove).next().is_some() {
        context.say("skipped all deletions because of earlier errors");
    }
    runner.done.removed = removed;
    drop(unlocked);
    // Metadata comes last, because every change in a directory moves its time, and its mode may forbid changes.
    if !runner.done.tally.is_hopeless() {
        let mut copied = runner.copied.take().unwrap_or_default();
        // A file that could not be copied is left alone.
        let routes = plan.preserved.into_iter().filter_map(|entry| {
            let route = entry.roots.join(&entry.name).ok()?;
            let expected = entry.expected.or_else(|| copied.remove(&route.target.to_string()))?;
            Some((route, expected))
        });
        preserve::preserve(context, options, routes, &mut runner.done.losses).await?;
    }
    runner.done.took = progress.finish();
    Ok(runner.done)
}

impl Runner<'_> {
    /// Carries out steps that move no bytes, on the cluster several at the same time. Returns how many were done.
    async fn change<'p>(&mut self, steps: impl Iterator<Item = &'p Step>) -> u64 {
        if self.done.tally.is_hopeless() {
            return 0;
        }
        let at_once = match self.options.named {
            Place::Local(_) => 1,
            Place::Cluster(_) => NAMES_AT_ONCE,
        };
        let (context, options) = (self.context, self.options);
        let mut running = futures_util::stream::iter(steps)
            .map(|step| async move { (step, context.unless_stopped(change(context, options, step)).await) })
            .buffer_unordered(at_once);
        let mut done = 0;
        while let Some((step, changed)) = running.next().await {
            let Err(failure) = changed else {
                done += 1;
                continue;
            };
            if let (Act::Make, Ok(Place::Local(path))) = (step.act, step.places().map(|route| route.target)) {
                // The failure of the directory above was reported.
                if is_barred(&path, &self.barred) {
                    continue;
                }
                self.barred.push(path);
            }
            self.done.tally.failed(step.label(), failure);
            if self.done.tally.is_hopeless() {
                break;
            }
        }
        done
    }

    /// Moves files, several at the same time.
    async fn transfer<'p>(&mut self, steps: impl Iterator<Item = &'p Step>, progress: &Progress) {
        // Cancelled by the first failure that would affect every other file too.
        let hopeless = CancellationToken::new();
        if self.done.tally.is_hopeless() {
            hopeless.cancel();
        }
        let (context, options) = (self.context, self.options);
        let (barred, is_hopeless) = (&self.barred, &hopeless);
        let mut running = futures_util::stream::iter(steps)
            .map(|step| async move {
                let _place = options.jobs.begin(step.bytes()).await;
                if is_hopeless.is_cancelled() || context.stop.is_cancelled() {
                    return (step, None);
                }
                (step, Some(transfer(context, options, step, barred, progress).await))
            })
            .buffer_unordered(options.jobs.most());
        let Done {
            moved, totals, tally, ..
        } = &mut self.done;
        while let Some((step, result)) = running.next().await {
            match result {
                None => tally.skipped(),
                Some(Ok((one, entry, replicas))) => {
                    tally.succeeded();
                    totals.add(&entry);
                    totals.keep(one.kept_bytes);
                    if entry.degraded {
                        totals.add_replicas(&entry, replicas);
                    }
                    moved.push(one);
                    if let (Some(copied), Ok(route)) = (&mut self.copied, step.places()) {
                        copied.insert(route.target.to_string(), entry.into());
                    }
                }
                Some(Err(failure)) => {
                    // If there is no space for one file, there is none for the others.
                    if failure.concerns_all() || failure.exit_code() == ErrorCode::NoSpace.exit_code() {
                        hopeless.cancel();
                    }
                    tally.failed(step.label(), failure);
                }
            }
        }
        moved.sort_by(|a, b| (&a.source, &a.target).cmp(&(&b.source, &b.target)));
    }
}

async fn change(context: &Context, options: &Options, step: &Step) -> Result<(), Failure> {
    let CreateOptions { replace, parents, .. } = options.create;
    match step.places()?.target {
        Place::Local(path) => change_local(options.root(), &path, step, replace),
        Place::Cluster(path) => {
            let links = LinkOptions {
                replace,
                parents,
                modified_ms: None,
            };
            let path = options.remote_root.locate(&path)?;
            change_remote(&context.client, &path, step, options.parents, links).await
        }
    }
}

/// Moves one file. Returns it, its entry, and the lowest and highest number of replicas of a stored file that has too few.
async fn transfer(
    context: &Context,
    options: &Options,
    step: &Step,
    barred: &[PathBuf],
    progress: &Progress,
) -> Result<(Moved, Entry, Option<(u8, u8)>), Failure> {
    let bar = |remote: &FsPath| progress.file(remote.as_str(), step.bytes().unwrap_or_default());
    let Route { source, target } = step.places()?;
    let is_stored = matches!(target, Place::Cluster(_));
    // With a task of its own, the checksums of a file are computed on another thread than those of other files.
    let (local, remote, moving) = match (source, target) {
        (Place::Local(local), Place::Cluster(remote)) => {
            let route = (local.clone(), options.remote_root.locate(&remote)?);
            let sending = send::send(context.clone(), route, options.clone(), bar(&remote));
            (local, remote, tokio::spawn(sending))
        }
        (Place::Cluster(remote), Place::Local(local)) => {
            if is_barred(&local, barred) {
                return Err(Failure::code(
                    ErrorCode::NotDirectory,
                    format!(
                        "cannot write {}: one of its parent directories could not be created",
                        local.display()
                    ),
                    "fix the error that was reported for that directory",
                ));
            }
            let route = (remote.clone(), local.clone());
            let fetching = fetch::fetch(context.clone(), route, options.clone(), bar(&remote));
            (local, remote, tokio::spawn(fetching))
        }
        (source, target) => {
            return Err(Failure::defect(format!(
                "cannot transfer data from {source} to {target}"
            )));
        }
    };
    let (entry, kept_bytes) = moving.await.map_err(Failure::defect)??;
    let replicas = match entry.degraded && is_stored {
        true => send::count_replicas(context, &remote, &entry).await,
        false => None,
    };
    let local = local.display().to_string();
    let moved = Moved {
        source: is_stored.then(|| local.clone()),
        target: (!is_stored).then_some(local),
        kept_bytes,
        entry: EntryRecord::new(&remote, &entry),
    };
    Ok((moved, entry, replicas))
}

/// Whether `path` is one of `barred`, or lies below one of them.
fn is_barred(path: &Path, barred: &[PathBuf]) -> bool {
    barred.iter().any(|barred| path.starts_with(barred))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_directory_bars_all_below_it_and_nothing_else() {
        let barred = ["out/link".into()];
        for (path, is) in [
            ("out/link", true),
            ("out/link/a", true),
            ("out/link/b/c", true),
            ("out/linked", false),
            ("out/other/link", false),
            ("out", false),
        ] {
            assert_eq!(is_barred(Path::new(path), &barred), is, "{path}");
        }
    }
}
