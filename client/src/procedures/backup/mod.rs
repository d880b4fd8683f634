//! Backs up the masters' metadata to a local directory. It needs an operator's key. A backup contains no file data.

mod writer;

use std::num::NonZeroUsize;
use std::path::Path;

use futures_util::{StreamExt as _, stream};
use gabion_protocol::health::checks::{MASTERS_BEHIND, RESTORE_OPEN};
use gabion_protocol::limits::BACKUP_PART_BYTES;
use gabion_protocol::{mounts, text};

use self::writer::BackupWriter;
use super::Control;
use super::tree::lookup::find_or_nothing;
use crate::api::admin::StateExport;
use crate::local::blocking::on_disk_thread;
use crate::{Client, Error, ErrorCode, FsPath, MasterId, Operator, Overview};

/// Parts of a file that are requested at a time.
const PARTS_IN_FLIGHT: usize = 8;

/// A complete backup.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "check `cleanup_error`"]
pub struct Backup {
    /// Its number in the directory.
    pub number: u64,
    /// When the master exported its state, in milliseconds since 1970.
    pub made_ms: i64,
    /// The master that it was copied from.
    pub master: MasterId,
    /// The index of the last log entry that it contains.
    pub index: u64,
    /// Its size.
    pub bytes: u64,
    /// The bytes that had to be copied. It shares the others with earlier backups.
    pub copied_bytes: u64,
    /// The number of old backups that were removed.
    pub removed_backups: usize,
    /// Why old backups could not be removed, or why the masters could not be told about this one.
    pub cleanup_error: Option<Error>,
}

/// Adds a backup to `directory`, which is created if necessary. If a master fails, the next one is tried. With `keep`,
/// all but that many backups are removed afterwards.
///
/// # Errors
/// [`ErrorCode::Busy`] if another process uses the directory, [`ErrorCode::WrongCluster`] if it holds backups of another
/// cluster, [`ErrorCode::Conflict`] if the masters' metadata may be older than the last backup, and any error of writing
/// to the directory or of reaching the masters. Earlier backups stay intact.
pub async fn create(
    client: &Client,
    directory: &Path,
    keep: Option<NonZeroUsize>,
    control: &Control,
) -> Result<Backup, Error> {
    // Most of the work is hashing, writing and syncing files, so the whole backup runs on a thread that may block.
    let (client, directory, control) = (client.clone(), directory.to_owned(), control.clone());
    let runtime = tokio::runtime::Handle::current();
    on_disk_thread(move || runtime.block_on(create_blocking(&client, &directory, keep, &control))).await
}

async fn create_blocking(
    client: &Client,
    directory: &Path,
    keep: Option<NonZeroUsize>,
    control: &Control,
) -> Result<Backup, Error> {
    let operator = &client.operator();
    let status = operator.status().await?;
    check_outside_cluster(client, directory).await?;
    let writer = BackupWriter::open(directory, status.cluster)?;
    if writer.last_master().is_some() {
        check_state_is_complete(operator).await?;
    }
    let mut failure = Error::defect("the cluster has no masters");
    for master in masters_in_order(&status, writer.last_master()) {
        match control
            .until_cancelled(Box::pin(back_up(operator, &writer, master, status.applied)))
            .await
        {
            Ok(mut backup) => {
                let cleaning = async {
                    backup.removed_backups = writer.prune(keep, &|note| control.note(note))?;
                    operator.record_backup().await
                };
                backup.cleanup_error = cleaning.await.err();
                return Ok(backup);
            }
            // Another master does not help if the local disk fails or the key is refused.
            Err(error) if !is_of_one_master(&error) => return Err(error),
            Err(error) => {
                control.note(&format!("note: {}", error.line()));
                failure = error;
            }
        }
    }
    Err(failure)
}

/// Refuses a directory in a mount of this cluster, where the backup would be lost together with the masters.
async fn check_outside_cluster(client: &Client, directory: &Path) -> Result<(), Error> {
    let existing = mounts::resolve(directory);
    let existing = existing.ancestors().find(|path| path.is_dir()).unwrap_or(directory);
    if mounts::path_in_gabion_mount(existing).is_none() {
        return Ok(());
    }
    // The mount table does not name the cluster, and a mount of another cluster is a good place for backups. So this creates
    // a directory with a random name, and looks for it here. If the mount refuses that, it will also refuse the backup.
    let Ok(probe) = tempfile::Builder::new()
        .prefix(".backup-")
        .rand_bytes(16)
        .tempdir_in(existing)
    else {
        return Ok(());
    };
    let path = mounts::path_in_gabion_mount(probe.path());
    let Some(path) = path.and_then(|path| FsPath::parse(path.to_str()?).ok()) else {
        return Ok(());
    };
    if find_or_nothing(client, &path).await?.is_none() {
        return Ok(());
    }
    Err(Error::usage(
        format!(
            "{} is on a mount of the cluster that you are backing up",
            directory.display()
        ),
        "choose a directory outside this cluster; a backup that is stored in the cluster becomes unreadable if you \
         lose the masters",
    ))
}

/// Refuses to add a state that is known to lack files. It would become the one that a restore takes, and push the good ones out.
async fn check_state_is_complete(operator: &Operator) -> Result<(), Error> {
    let findings = operator.overview().await?.findings;
    let codes = [MASTERS_BEHIND.code, RESTORE_OPEN.code];
    match findings.iter().find(|finding| codes.contains(&finding.code.as_str())) {
        None => Ok(()),
        Some(finding) => Err(Error::refused(
            ErrorCode::Conflict,
            format!(
                "refusing to create a backup, because it could cause the deletion of earlier backups that you may \
                 still need: {}",
                text::printable(&finding.summary)
            ),
            "complete the recovery first (see `gabion admin health`), or back up to an empty directory",
        )),
    }
}

fn is_of_one_master(failure: &Error) -> bool {
    let codes = [ErrorCode::Protocol, ErrorCode::DiskFailed, ErrorCode::ChecksumMismatch];
    failure.exit_code() == ErrorCode::Unreachable.exit_code() || codes.contains(&failure.code())
}

/// Returns the masters in the order in which they are asked. The one that made the last backup comes first, because only its files
/// are in the directory already. Then come the followers with the longest logs, which spares the leader.
fn masters_in_order(status: &Overview, last: Option<MasterId>) -> Vec<MasterId> {
    let mut masters: Vec<_> = status.master_infos().collect();
    masters.sort_by_key(|master| {
        let id = Some(master.id);
        (id != last, id == status.leader, std::cmp::Reverse(master.matched))
    });
    masters.into_iter().map(|master| master.id).collect()
}

/// Makes a backup from `master` that contains the log up to `index`.
async fn back_up(operator: &Operator, writer: &BackupWriter, master: MasterId, index: u64) -> Result<Backup, Error> {
    let export = operator.export_state(master, index).await?;
    let (copied, manifest) = (copy_files(&export, writer).await, export.manifest().clone());
    export.release().await;
    let copied_bytes = copied?;
    Ok(Backup {
        number: writer.publish(&manifest)?,
        made_ms: manifest.source.made_ms,
        master,
        index: manifest.source.index,
        bytes: manifest.bytes(),
        copied_bytes,
        removed_backups: 0,
        cleanup_error: None,
    })
}

/// Fetches the files of which the directory has no intact copy, and returns their total size.
async fn copy_files(export: &StateExport, writer: &BackupWriter) -> Result<u64, Error> {
    writer.check_newer(&export.manifest().source)?;
    let mut copied = 0;
    for (position, file) in (0..).zip(&export.manifest().files) {
        if writer.has(file) {
            // Checking many large files takes long, and the master removes a copy that nobody asks for.
            export.read(position, file.bytes).await?;
            continue;
        }
        let mut incoming = writer.begin_file()?;
        let offsets = stream::iter((0..file.bytes).step_by(BACKUP_PART_BYTES));
        let mut parts = offsets
            .map(|offset| export.read(position, offset))
            .buffered(PARTS_IN_FLIGHT);
        while let Some(part) = parts.next().await {
            incoming.write(&part?)?;
        }
        writer.keep_file(incoming, file)?;
        copied += file.bytes;
    }
    Ok(copied)
}
