//! `gabion admin salvage`: rebuilds files from the chunks that the masters have lost.
//!
//! | file | job |
//! |---|---|
//! | `scan`, `found` | finding the orphaned chunks, and grouping them by file |
//! | `stripes` | grouping the shards of erasure-coded chunks |
//! | `layout`, `notes` | where in its file each chunk belongs, and what is uncertain about that |
//! | `plan` | the paths of the new files, and the commands that create them |
//! | `rebuild` | salvaging one file |
//! | `report` | the list of files, and the totals |
//!
//! The command keeps no state of its own: the rows of adopted chunks show a later run what is done.

mod found;
mod layout;
mod notes;
mod plan;
mod rebuild;
mod report;
mod scan;
mod stripes;

use futures_util::StreamExt as _;
use gabion_client::terminal::{Failure, Tally, text};
use gabion_protocol::hello::LEVEL_SALVAGE;
use gabion_protocol::limits::{REPLY_SLOTS, SALVAGED_STRIPES_MAX};
use gabion_protocol::output::note;
use gabion_protocol::{ErrorCode, Ino};

use crate::args::salvage::Salvage;
use crate::context::Context;
use crate::tree::remote_root::RemoteRoot;
use found::FoundFiles;
use rebuild::{Rebuilder, newest_by_name};
use report::Report;
use scan::Scanner;

/// Files that are salvaged at the same time, so that their commands share the masters' syncs.
const FILES_IN_FLIGHT: usize = REPLY_SLOTS as usize;
/// After so many failures the command stops: they probably have a common cause, such as a quota.
const FAILURES_MAX: u64 = 100;
/// The memory limit of a scan that only counts.
const COUNTING_BYTES: u64 = 256 << 20;

pub(crate) async fn run(context: &Context, mut arguments: Salvage) -> Result<(), Failure> {
    check_cluster(context, &arguments).await?;
    let remote_root = RemoteRoot::resolve(context, &arguments.to).await?;
    arguments.to = remote_root.locate(&arguments.to)?;
    let context = &remote_root.writer(context);
    let default_replicas = context.client.defaults().await?.replicas;
    let mut scanner = Scanner::new(&context.operator).await?;
    let (mut report, mut tally) = (Report::new(&arguments.printing), Tally::default());
    let mut owner_max = Some(Ino(u64::MAX));
    // The highest inodes come first, so that the newest file with a path gets that path.
    while let Some(highest) = owner_max {
        let found = context.until_stopped(scanner.scan(highest, arguments.memory.0)).await?;
        check_servers(&scanner, &arguments)?;
        owner_max = found.left_out;
        for stripes in found.lost_stripes.chunks(SALVAGED_STRIPES_MAX) {
            context.check_stopped()?;
            if arguments.apply {
                context.operator.attach_stripes(stripes.to_vec()).await?;
            }
            report.totals.stripes += stripes.len() as u64;
        }
        let rebuilder = Rebuilder {
            context,
            arguments: &arguments,
            sealed: &scanner.sealed,
            default_replicas,
            newest: newest_by_name(&found),
        };
        context
            .until_stopped(salvage_all(&rebuilder, found, &mut report, &mut tally))
            .await?;
    }

    report.totals.applied = arguments.apply;
    report.totals.servers = scanner.servers.into_values().collect();
    report.totals.incomplete_servers = scanner.problems;
    report.finish(&|line| context.say(line))?;
    for (server, why) in &report.totals.incomplete_servers {
        note(format_args!(
            "warning: chunks that are stored only on {server} may be missing: {why}"
        ));
    }
    let has_files = tally.done > 0 || report.totals.stripes > 0;
    tally.finish("file", "salvaged", &mut |line| note(line))?;
    if report.totals.waiting_files > 0 {
        let files = text::count(report.totals.waiting_files, "file");
        let message =
            format!("{files} cannot be salvaged yet, because the masters still consider the upload to be in progress");
        let help = "run the same command again once the upload's lease has expired (after a minute, by default)";
        return Err(Failure::code(ErrorCode::Conflict, message, help));
    }
    match has_files && !arguments.apply {
        true => context.not_applied(),
        false => Ok(()),
    }
}

/// Returns the number of chunks in restored files that were erasure-coded after the backup, and that only salvage can make readable.
/// Unless `force` is set, it fails if a chunkserver does not list all its replicas.
pub(super) async fn count_lost_stripes(context: &Context, force: bool) -> Result<u64, Failure> {
    let mut scanner = Scanner::new(&context.operator).await?;
    let (mut owner_max, mut count) = (Some(Ino(u64::MAX)), 0);
    while let Some(highest) = owner_max {
        let found = context.until_stopped(scanner.scan(highest, COUNTING_BYTES)).await?;
        owner_max = found.left_out;
        count += found.lost_stripes.len() as u64;
    }
    match scanner.problems.first_key_value().filter(|_| count == 0 && !force) {
        Some((server, why)) => {
            let message =
                format!("the restore cannot be finished yet, because {server} did not list all its replicas ({why})");
            Err(Failure::code(
                ErrorCode::Conflict,
                message,
                "bring the chunkserver back, or add --force",
            ))
        }
        None => Ok(count),
    }
}

/// Fails if the cluster cannot salvage files, or if they could not be put where they are wanted.
async fn check_cluster(context: &Context, arguments: &Salvage) -> Result<(), Failure> {
    let level = context.operator.status().await?.level;
    if level < LEVEL_SALVAGE {
        let message = format!("salvage requires feature level {LEVEL_SALVAGE}, but the cluster is at level {level}");
        let help = "upgrade all servers, then run `gabion admin upgrade finish --apply`";
        return Err(Failure::code(ErrorCode::WrongVersion, message, help));
    }
    let (to, help) = (&arguments.to, "pass a new or existing directory to --to");
    if to.is_in_snapshot() {
        let message = format!("cannot salvage into {to}: snapshots are read-only");
        return Err(Failure::code(ErrorCode::ReadOnly, message, help));
    }
    if context.find(to).await?.is_some_and(|entry| !entry.is_directory()) {
        let message = format!("cannot salvage into {to}: it is a file");
        return Err(Failure::code(ErrorCode::NotDirectory, message, help));
    }
    Ok(())
}

/// Fails if files would be created although the scan has missed replicas, unless the operator insists.
fn check_servers(scanner: &Scanner<'_>, arguments: &Salvage) -> Result<(), Failure> {
    if scanner.problems.is_empty() || !arguments.apply || arguments.force {
        return Ok(());
    }
    let problems = scanner.problems.iter().map(|(server, why)| format!("{server} ({why})"));
    let problems = problems.collect::<Vec<_>>().join(", ");
    let message = format!("cannot salvage, because these chunkservers did not list all their replicas: {problems}");
    let help = "bring these chunkservers and their disks back online, or add --force to salvage without them";
    Err(Failure::code(ErrorCode::Unreachable, message, help))
}

/// Salvages the files of one scan, and counts the results. Stops early if more attempts would be useless.
async fn salvage_all(
    rebuilder: &Rebuilder<'_>,
    mut found: FoundFiles,
    report: &mut Report<'_>,
    tally: &mut Tally,
) -> Result<(), Failure> {
    found.files.retain(|_, file| {
        report.totals.waiting_files += u64::from(file.is_open);
        report.totals.unreadable_files += u64::from(file.pieces.is_empty());
        !file.is_open && !file.pieces.is_empty()
    });
    let files = futures_util::stream::iter(found.files.into_iter().rev());
    let salvaging = files.map(|(ino, file)| async move { (ino, Box::pin(rebuilder.salvage(ino, file)).await) });
    let (mut results, mut failures) = (salvaging.buffered(FILES_IN_FLIGHT), 0);
    while let Some((ino, result)) = results.next().await {
        match result {
            Ok(None) => {}
            Ok(Some((plan, paths))) => {
                report.add(&plan, &paths)?;
                tally.succeeded();
            }
            Err(failure) => {
                tally.failed(format!("inode {ino}"), failure);
                failures += 1;
                if tally.is_hopeless() || failures == FAILURES_MAX {
                    return Err(stopped_early(std::mem::take(tally)));
                }
            }
        }
    }
    Ok(())
}

/// Lists the failures of a run that has not tried all files, and returns its error.
fn stopped_early(tally: Tally) -> Failure {
    note("stopped before all files were processed; fix the errors below, then run the same command again");
    let listed = tally.finish("file", "salvaged", &mut |line| note(line));
    listed.err().unwrap_or_else(Failure::interrupted)
}
