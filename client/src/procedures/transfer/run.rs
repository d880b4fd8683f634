//! Carries out a plan: changes names, moves files in parallel, and counts what has failed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use tokio_util::sync::CancellationToken;

use super::apply::{change_local, change_remote};
use super::context::Context;
use super::plan::{Act, Plan, Step};
use super::read_only::Unlocked;
use super::{directories, exact, fetch, metadata, send};
use crate::local::blocking::on_disk_thread;
use crate::procedures::Outcome;
use crate::procedures::control::{Meter, Phase};
use crate::procedures::tree::jobs::Jobs;
use crate::procedures::tree::listing::Node;
use crate::procedures::tree::place::{Place, Route};
use crate::{Entry, Error, ErrorCode, FsPath, LinkOptions};

/// Names of the cluster that are changed at the same time: the commands that one session may have in flight.
const NAMES_AT_ONCE: usize = 64;

/// A file that was uploaded or downloaded.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TransferredFile {
    /// Its path on this machine.
    pub local: PathBuf,
    /// Its path on the cluster.
    pub remote: FsPath,
    /// Its entry on the cluster.
    pub entry: Entry,
    /// The number of bytes that an earlier run had already transferred.
    pub kept_bytes: u64,
    /// The lowest and highest number of replicas of its chunks, if it was uploaded with too few and they could be counted.
    pub degraded_replicas: Option<(u8, u8)>,
}

/// The result of a transfer.
#[derive(Debug, Default)]
#[non_exhaustive]
#[must_use = "single files may have failed; check `outcome`"]
pub struct Report {
    /// Which files and symlinks succeeded, and which entries failed.
    pub outcome: Outcome,
    /// The files that were transferred, in the order of their local paths.
    pub files: Vec<TransferredFile>,
    /// The number of directories that were created.
    pub directories: u64,
    /// The number of symlinks that were created.
    pub links: u64,
    /// The number of hard links that were created.
    pub hard_links: u64,
    /// The number of FIFOs, sockets and devices that were created.
    pub special_files: u64,
    /// The number of entries that were removed.
    pub removed: u64,
    /// Warnings about metadata that could not be preserved.
    pub warnings: Vec<String>,
    /// How long the transfer took.
    pub took: Duration,
}

/// A plan that is being carried out.
struct Runner<'a> {
    context: &'a Arc<Context>,
    report: Report,
    /// Local directories that could not be created: nothing is written below them.
    barred: Vec<PathBuf>,
}

/// Carries out `plan`. What fails is in the result.
///
/// # Errors
/// [`Error`] if the user has stopped the command, or the cluster went away, while metadata was transferred.
pub(super) async fn run(context: &Arc<Context>, mut plan: Plan) -> Result<Report, Error> {
    let bytes = plan.of(Act::Copy).filter_map(Step::bytes).sum();
    let progress = context.control.phase(plan.of(Act::Copy).count() as u64, bytes);
    let mut runner = Runner {
        context,
        report: Report::default(),
        barred: Vec::new(),
    };
    runner.report.outcome.succeeded = plan.equal;
    runner.report.outcome.failures = std::mem::take(&mut plan.failures);
    if let (Place::Cluster(_), Some(hashes)) = (&context.named, &context.hashes) {
        hashes.publish(&context.client, &context.control).await;
    }
    let preserves = context.options.preserve;
    let unlocked = preserves.then(|| Unlocked::for_plan(context.root(), &plan, &context.control));
    let mut removed = runner.change(&plan, Act::Clear).await;
    runner.report.directories = runner.change(&plan, Act::Make).await;
    runner.transfer(&plan, &progress).await;
    runner.report.links = runner.change(&plan, Act::Link).await;
    runner.report.special_files = runner.change(&plan, Act::Special).await;
    exact::drop_links_to_failures(&mut plan, &mut runner.report.outcome);
    runner.report.hard_links = runner.change(&plan, Act::HardLink).await;
    runner.report.outcome.succeeded += runner.report.links + runner.report.special_files + runner.report.hard_links;
    if !preserves {
        runner.change(&plan, Act::Touch).await;
    }
    if runner.report.outcome.is_complete() {
        removed += runner.change(&plan, Act::Remove).await;
    } else if plan.of(Act::Remove).next().is_some() {
        context.control.note("skipped all deletions because of earlier errors");
    }
    runner.report.removed = removed;
    context.cautions.lock().warn(&context.control);
    drop(unlocked);
    // Metadata comes last, because every change in a directory moves its time, and its mode may forbid changes.
    if preserves && !runner.report.outcome.is_hopeless() {
        runner.report.warnings = metadata::set_all(context, &plan, &runner.report).await?;
    }
    let mut late_losses = std::mem::take(&mut *context.late_losses.lock());
    late_losses.retain(|loss| !plan.losses.contains(loss));
    runner.report.warnings.append(&mut plan.losses);
    runner.report.warnings.append(&mut late_losses);
    runner.report.took = progress.finish();
    Ok(runner.report)
}

impl Runner<'_> {
    /// Carries out the steps of one kind that move no bytes, on the cluster concurrently. Returns how many were done.
    async fn change(&mut self, plan: &Plan, act: Act) -> u64 {
        let mut steps: Vec<_> = plan.of(act).collect();
        if matches!(act, Act::Clear | Act::Remove) {
            // Locally, the entries of a directory are removed before it.
            steps.reverse();
        }
        // A directory must exist before those in it. Otherwise they would create it, and not with the mode of its source.
        let mut levels = BTreeMap::<usize, Vec<&Step>>::new();
        for step in steps {
            let depth = match (act == Act::Make).then(|| step.places().map(|route| route.target)) {
                Some(Ok(Place::Cluster(path))) => path.names().count(),
                _ => 0,
            };
            levels.entry(depth).or_default().push(step);
        }
        let mut done = 0;
        for steps in levels.into_values() {
            done += self.change_concurrently(steps).await;
        }
        done
    }

    async fn change_concurrently(&mut self, steps: Vec<&Step>) -> u64 {
        if self.report.outcome.is_hopeless() {
            return 0;
        }
        let at_once = match self.context.named {
            Place::Local(_) => 1,
            Place::Cluster(_) => NAMES_AT_ONCE,
        };
        let context = self.context;
        let mut running = futures_util::stream::iter(steps)
            .map(|step| async move { (step, change(context, step).await) })
            .buffer_unordered(at_once)
            .boxed();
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
            self.report.outcome.failures.push((step.label(), failure));
            if self.report.outcome.is_hopeless() {
                break;
            }
        }
        done
    }

    /// Moves files, several at the same time.
    async fn transfer(&mut self, plan: &Plan, progress: &Phase<'_>) {
        // Cancelled by the first failure that would affect every other file too.
        let hopeless = CancellationToken::new();
        if self.report.outcome.is_hopeless() {
            hopeless.cancel();
        }
        let (context, jobs) = (self.context, &Jobs::new(self.context.options.jobs));
        let (barred, is_hopeless) = (&self.barred, &hopeless);
        let mut running = futures_util::stream::iter(plan.of(Act::Copy))
            .map(|step| async move {
                let _place = jobs.begin(step.bytes()).await;
                if is_hopeless.is_cancelled() || context.control.is_cancelled() {
                    return (step, None);
                }
                (step, Some(transfer(context, step, barred, progress).await))
            })
            .buffer_unordered(jobs.most())
            .boxed();
        let Report { files, outcome, .. } = &mut self.report;
        while let Some((step, result)) = running.next().await {
            match result {
                None => outcome.skipped += 1,
                Some(Ok(file)) => {
                    outcome.succeeded += 1;
                    files.push(file);
                }
                Some(Err(failure)) => {
                    // If there is no space for one file, there is none for the others.
                    if failure.concerns_all() || failure.is_out_of_space() {
                        hopeless.cancel();
                    }
                    outcome.failures.push((step.label(), failure));
                }
            }
        }
        files.sort_by(|a, b| a.local.as_os_str().cmp(b.local.as_os_str()));
    }
}

async fn change(context: &Context, step: &Step) -> Result<(), Error> {
    context.control.check()?;
    if step.act == Act::Make {
        return Box::pin(directories::create(context, step)).await;
    }
    let (replace, parents) = (context.options.replace, context.options.parents);
    match step.places()?.target {
        Place::Local(path) => {
            let (root, step) = (context.root().to_owned(), step.clone());
            on_disk_thread(move || change_local(&root, &path, &step, replace)).await
        }
        Place::Cluster(path) => {
            let links = LinkOptions {
                replace,
                parents,
                modified_ms: None,
            };
            let path = context.remote_root.locate(&path)?;
            change_remote(&context.client, &path, step, parents, links).await
        }
    }
}

/// Uploads or downloads one file in a task of its own, so that the checksums of several files are computed in parallel.
async fn transfer(
    context: &Arc<Context>,
    step: &Step,
    barred: &[PathBuf],
    progress: &Phase<'_>,
) -> Result<TransferredFile, Error> {
    let Route { source, target, .. } = step.places()?;
    let ((Place::Local(local), Place::Cluster(remote)) | (Place::Cluster(remote), Place::Local(local))) =
        (source, target)
    else {
        return Err(Error::defect("the source and the target are on the same side"));
    };
    if is_barred(&local, barred) {
        let local = local.display();
        let message = format!("cannot write {local}: one of its parent directories could not be created");
        let help = "fix the error that was reported for that directory";
        return Err(Error::refused(ErrorCode::NotDirectory, message, help));
    }
    let bar = progress.file(remote.as_str(), step.bytes().unwrap_or_default());
    let task = tokio::spawn(copy(Arc::clone(context), step.node.clone(), (local, remote), bar));
    task.await.map_err(Error::defect)?
}

async fn copy(
    context: Arc<Context>,
    source: Node,
    (local, remote): (PathBuf, FsPath),
    bar: Meter,
) -> Result<TransferredFile, Error> {
    let is_upload = matches!(context.named, Place::Cluster(_));
    let (entry, kept_bytes) = match is_upload {
        true => {
            Box::pin(send::send(
                &context,
                (&local, source.details.as_deref()),
                &context.remote_root.locate(&remote)?,
                bar,
            ))
            .await?
        }
        false => Box::pin(fetch::fetch(&context, (&remote, &source), &local, bar)).await?,
    };
    let degraded_replicas = match entry.degraded && is_upload {
        true => send::count_replicas(&context, &remote, &entry).await,
        false => None,
    };
    Ok(TransferredFile {
        local,
        remote,
        entry,
        kept_bytes,
        degraded_replicas,
    })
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
