//! Rebuilds files from chunks that the masters have lost, after a restore from a backup. It needs an operator's key.
//!
//! Salvage copies no data, changes no existing file and keeps no state of its own. If it is interrupted, run it again:
//! the rows of the adopted chunks show what is done.

// `scan` and `found` find the orphaned chunks and group them by file, and `stripes` groups their shards. `layout` places
// each chunk in its file, `plan` chooses paths and commands, and `rebuild` salvages one file.
mod found;
mod layout;
mod notes;
mod plan;
mod rebuild;
mod report;
mod scan;
mod stripes;

use futures_util::StreamExt as _;
use gabion_protocol::limits::{REPLY_SLOTS, SALVAGED_STRIPES_MAX};

use super::Control;
use super::tree::lookup::find;
use super::tree::remote_root::RemoteRoot;
use crate::base::options::options;
use crate::{Client, Error, ErrorCode, FsPath, Ino};
use found::FoundFiles;
pub use notes::Note;
use rebuild::{Newest, Rebuilder};
pub use report::{ByteRange, Report, SalvagedFile};
use scan::Scanner;

/// Files that are salvaged at the same time, so that their commands share the masters' syncs.
const FILES_IN_FLIGHT: usize = REPLY_SLOTS as usize;
/// After so many failures salvage stops: they probably have a common cause, such as a quota.
const FAILURES_MAX: u64 = 100;
/// The default of [`Options::memory_bytes`].
const MEMORY_BYTES: u64 = 256 << 20;
/// The advice for chunkservers that have not listed all their replicas.
const BRING_BACK: &str = "bring the chunkservers and their disks back online. If one is reported as lost and is permanently \
    gone, add --without NAME; --force ignores all of them";

options! {
    /// Options for salvage.
    Options {
        /// Continue even if chunkservers or disks are unavailable. Chunks that are stored only there will be missing.
        force: bool,
        /// The names of chunkservers that are permanently gone, for example because they were removed after the backup.
        /// They are left out while the masters report them as lost.
        without: Vec<String>,
        /// The approximate memory limit for the list of orphaned chunks, 256 MiB by default. A longer list takes several
        /// scans.
        memory_bytes: Option<u64>,
    }
}

/// A salvage that is ready to start.
#[derive(Debug)]
pub struct Salvage {
    client: Client,
    to: FsPath,
    options: Options,
}

/// Prepares to salvage files into the directory `to`, which is created if necessary.
///
/// # Errors
/// [`ErrorCode::ReadOnly`] or
/// [`ErrorCode::NotDirectory`] if `to` cannot take files, and any error of reaching the masters.
pub async fn plan(client: &Client, to: &FsPath, options: &Options) -> Result<Salvage, Error> {
    check_destination(client, to).await?;
    let remote_root = RemoteRoot::resolve(client, to).await?;
    Ok(Salvage {
        to: remote_root.locate(to)?,
        client: remote_root.writer(client),
        options: options.clone(),
    })
}

impl Salvage {
    /// Calls `each` for every file that [`Self::apply`] would create, and changes nothing.
    ///
    /// # Errors
    /// The first error of `each`, and any error of reaching the masters. Errors of single files are in the report.
    pub async fn preview<E: From<Error>>(
        &self,
        control: &Control,
        each: impl FnMut(SalvagedFile) -> Result<(), E>,
    ) -> Result<Report, E> {
        self.run(false, control, each).await
    }

    /// Creates the files, and calls `each` for every file once it is complete.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if a chunkserver does not list all its replicas, unless [`Options::force`] is set, and
    /// as [`Self::preview`].
    pub async fn apply<E: From<Error>>(
        self,
        control: &Control,
        each: impl FnMut(SalvagedFile) -> Result<(), E>,
    ) -> Result<Report, E> {
        self.run(true, control, each).await
    }

    async fn run<E: From<Error>>(
        &self,
        applies: bool,
        control: &Control,
        mut each: impl FnMut(SalvagedFile) -> Result<(), E>,
    ) -> Result<Report, E> {
        let (client, operator) = (&self.client, &self.client.operator());
        let default_replicas = client.defaults().await?.replicas;
        let memory_bytes = self.options.memory_bytes.unwrap_or(MEMORY_BYTES);
        let mut scanner = Scanner::new(operator, &self.options.without).await?;
        let (mut report, mut owner_max) = (Report::default(), Some(Ino(u64::MAX)));
        let mut newest = Newest::default();
        // A file of any scan can supersede one of another, so all names are collected first. A single scan is not repeated.
        let mut only_scan = None;
        while let Some(highest) = owner_max {
            let found = control.until_cancelled(scanner.scan(highest, memory_bytes)).await?;
            newest.add(&found);
            owner_max = found.left_out;
            only_scan = (highest == Ino(u64::MAX) && owner_max.is_none()).then_some(found);
        }
        owner_max = Some(Ino(u64::MAX));
        while let Some(highest) = owner_max.filter(|_| !report.stopped_early) {
            let found = match only_scan.take() {
                Some(found) => found,
                None => control.until_cancelled(scanner.scan(highest, memory_bytes)).await?,
            };
            if applies && !self.options.force {
                check_servers(&scanner, ErrorCode::Unreachable, "cannot salvage")?;
            }
            owner_max = found.left_out;
            for stripes in found.lost_stripes.chunks(SALVAGED_STRIPES_MAX) {
                control.check()?;
                if applies {
                    operator.attach_stripes(stripes.to_vec()).await?;
                }
                report.stripes += stripes.len() as u64;
            }
            let rebuilder = Rebuilder {
                client,
                operator,
                to: &self.to,
                applies,
                sealed: &scanner.sealed,
                default_replicas,
                newest: &newest,
            };
            control
                .until_cancelled(salvage_all(&rebuilder, found, &mut report, &mut each))
                .await?;
        }
        report.applied = applies;
        report.servers = scanner.servers.into_values().collect();
        report.incomplete_servers = scanner.problems;
        Ok(report)
    }
}

/// Counts the chunks in restored files that were erasure-coded after the backup. Only salvage can make them readable, so
/// check that there are none before you [finish a restore](crate::Operator::finish_restore).
///
/// # Errors
/// [`ErrorCode::Conflict`] if none were found but a chunkserver did not list all its replicas, unless [`Options::force`]
/// is set, and any error of reaching the masters.
pub async fn count_lost_stripes(client: &Client, options: &Options, control: &Control) -> Result<u64, Error> {
    let (operator, memory_bytes) = (client.operator(), options.memory_bytes.unwrap_or(MEMORY_BYTES));
    let mut scanner = Scanner::new(&operator, &options.without).await?;
    let (mut owner_max, mut count) = (Some(Ino(u64::MAX)), 0);
    while let Some(highest) = owner_max {
        let found = control.until_cancelled(scanner.scan(highest, memory_bytes)).await?;
        owner_max = found.left_out;
        count += found.lost_stripes.len() as u64;
    }
    if count == 0 && !options.force {
        check_servers(&scanner, ErrorCode::Conflict, "the restore cannot be finished yet")?;
    }
    Ok(count)
}

/// Fails if salvaged files could not be put where they are wanted.
async fn check_destination(client: &Client, to: &FsPath) -> Result<(), Error> {
    let help = "pass a new or existing directory to --to";
    if to.is_in_snapshot() {
        let message = format!("cannot salvage into {to}: snapshots are read-only");
        return Err(Error::refused(ErrorCode::ReadOnly, message, help));
    }
    if find(client, to).await?.is_some_and(|entry| !entry.is_directory()) {
        let message = format!("cannot salvage into {to}: it is a file");
        return Err(Error::refused(ErrorCode::NotDirectory, message, help));
    }
    Ok(())
}

/// Fails if the scan has missed replicas. The message begins with `refusal`.
fn check_servers(scanner: &Scanner<'_>, code: ErrorCode, refusal: &str) -> Result<(), Error> {
    if scanner.problems.is_empty() {
        return Ok(());
    }
    let problems = scanner.problems.iter().map(|(server, why)| format!("{server} ({why})"));
    let problems = problems.collect::<Vec<_>>().join(", ");
    let message = format!("{refusal}, because these chunkservers did not list all their replicas: {problems}");
    Err(Error::refused(code, message, BRING_BACK))
}

/// Salvages the files of one scan, and counts the results. Stops early if more attempts would be useless.
async fn salvage_all<E>(
    rebuilder: &Rebuilder<'_>,
    mut found: FoundFiles,
    report: &mut Report,
    each: &mut impl FnMut(SalvagedFile) -> Result<(), E>,
) -> Result<(), E> {
    found.files.retain(|_, file| {
        report.waiting_files += u64::from(file.is_open);
        report.unreadable_files += u64::from(file.pieces.is_empty());
        !file.is_open && !file.pieces.is_empty()
    });
    let mut results = futures_util::stream::iter(found.files.into_iter().rev())
        .map(|(ino, file)| async move { (ino, Box::pin(rebuilder.salvage(ino, file)).await) })
        .buffered(FILES_IN_FLIGHT)
        .boxed();
    let mut failures = 0;
    while let Some((ino, result)) = results.next().await {
        match result {
            Ok(None) => {}
            Ok(Some((plan, paths))) => report.add(&plan, paths).into_iter().try_for_each(&mut *each)?,
            Err(error) => {
                report.outcome.failures.push((format!("inode {ino}"), error));
                failures += 1;
                if report.outcome.is_hopeless() || failures == FAILURES_MAX {
                    report.stopped_early = true;
                    break;
                }
            }
        }
    }
    Ok(())
}
