//! `gabion admin backup create`: fetches a copy of a master's state into a directory of backups.

mod writer;

use std::path::Path;

use futures_util::{StreamExt as _, stream};
use gabion_client::StateExport;
use gabion_client::terminal::{Failure, Format, text};
use gabion_protocol::health::checks::{MASTERS_BEHIND, RESTORE_OPEN};
use gabion_protocol::hello::LEVEL_RECOVERY;
use gabion_protocol::limits::BACKUP_PART_BYTES;
use gabion_protocol::messages::master::Status;
use gabion_protocol::{ErrorCode, FsPath, MasterId, mounts};
use serde::Serialize;

use self::writer::BackupWriter;
use crate::args::recovery::BackupCreate;
use crate::context::Context;
use crate::print::print_record;

/// Parts of a file that are requested at a time.
const PARTS_IN_FLIGHT: usize = 8;

#[derive(Serialize)]
struct BackupRecord {
    number: u64,
    made: String,
    master: u64,
    index: u64,
    bytes: u64,
    copied_bytes: u64,
    removed_backups: usize,
}

pub(crate) async fn create(context: &Context, arguments: BackupCreate) -> Result<(), Failure> {
    let status = context.operator.status().await?;
    check_outside_cluster(context, &arguments.directory).await?;
    let writer = BackupWriter::open(&arguments.directory, status.cluster)?;
    if writer.last_master().is_some() {
        check_state_is_complete(context).await?;
    }
    let mut failure = Failure::defect("the cluster has no masters");
    for master in masters_in_order(&status, writer.last_master()) {
        match context
            .until_stopped(back_up(context, &writer, master, status.applied))
            .await
        {
            Ok(record) => return finish(context, &writer, record, &arguments, status.level).await,
            // Another master does not help against the local disk, or a key that is refused.
            Err(error) if error.is_interrupt() || !is_of_one_master(&error) => return Err(error),
            Err(error) => {
                context.say(&format!("note: {}", error.line()));
                failure = error;
            }
        }
    }
    Err(failure)
}

/// Refuses a directory in a mount of this cluster, where the backup would be lost together with the masters.
async fn check_outside_cluster(context: &Context, directory: &Path) -> Result<(), Failure> {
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
    if context.find_or_nothing(&path).await?.is_none() {
        return Ok(());
    }
    Err(Failure::usage(
        format!(
            "{} is on a mount of the cluster that you are backing up",
            directory.display()
        ),
        "choose a directory outside this cluster; a backup that is stored in the cluster becomes unreadable if you \
         lose the masters",
    ))
}

/// Refuses to add a state that is known to lack files. It would become the one that a restore takes, and push the good ones out.
async fn check_state_is_complete(context: &Context) -> Result<(), Failure> {
    let findings = context.operator.overview().await?.findings;
    let codes = [MASTERS_BEHIND.code, RESTORE_OPEN.code];
    match findings.iter().find(|finding| codes.contains(&finding.code.as_str())) {
        None => Ok(()),
        Some(finding) => Err(Failure::code(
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

fn is_of_one_master(failure: &Failure) -> bool {
    let codes = [ErrorCode::Protocol, ErrorCode::DiskFailed, ErrorCode::ChecksumMismatch];
    failure.exit_code() == ErrorCode::Unreachable.exit_code() || codes.iter().any(|code| code.name() == failure.name())
}

/// Returns the masters in the order in which they are asked. The one that made the last backup comes first, because only its files
/// are in the directory already. Then come the followers with the longest logs, which spares the leader.
fn masters_in_order(status: &Status, last: Option<MasterId>) -> Vec<MasterId> {
    let mut masters: Vec<_> = status.masters.iter().collect();
    masters.sort_by_key(|master| {
        let id = Some(master.id);
        (id != last, id == status.leader, std::cmp::Reverse(master.matched))
    });
    masters.into_iter().map(|master| master.id).collect()
}

/// Makes a backup from `master` that contains the log up to `index`.
async fn back_up(
    context: &Context,
    writer: &BackupWriter,
    master: MasterId,
    index: u64,
) -> Result<BackupRecord, Failure> {
    let export = context.operator.export_state(master, index).await?;
    let (copied, manifest) = (copy_files(&export, writer).await, export.manifest().clone());
    export.release().await;
    let copied_bytes = copied?;
    Ok(BackupRecord {
        number: writer.publish(&manifest)?,
        made: text::rfc3339(manifest.source.made_ms),
        master: master.0,
        index: manifest.source.index,
        bytes: manifest.bytes(),
        copied_bytes,
        removed_backups: 0,
    })
}

/// Fetches the files of which the directory has no intact copy, and returns their total size.
async fn copy_files(export: &StateExport, writer: &BackupWriter) -> Result<u64, Failure> {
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

/// Removes old backups, tells the cluster about the new one, and prints the result.
async fn finish(
    context: &Context,
    writer: &BackupWriter,
    mut record: BackupRecord,
    arguments: &BackupCreate,
    level: u32,
) -> Result<(), Failure> {
    let number = record.number;
    let is_complete =
        |failure: Failure| failure.in_part(format!("backup {number} is complete"), "run the command again");
    record.removed_backups = writer
        .prune(arguments.keep, &|note| context.say(note))
        .map_err(is_complete)?;
    if level >= LEVEL_RECOVERY {
        context
            .operator
            .record_backup()
            .await
            .map_err(|error| is_complete(error.into()))?;
    } else {
        context.say(
            "note: `gabion admin health` cannot warn you about outdated backups until the upgrade is finished; see \
             `gabion admin upgrade status`",
        );
    }
    if arguments.printing.output != Format::Table {
        return print_record(arguments.printing.output, &record, &|_| Ok(()));
    }
    let removed = match record.removed_backups {
        0 => String::new(),
        removed => format!("; removed {}", text::count(removed as u64, "old backup")),
    };
    context.say(&format!(
        "created backup {number} from m{} at log index {}: {} in total, {} newly copied{removed}",
        record.master,
        record.index,
        text::size(record.bytes),
        text::size(record.copied_bytes),
    ));
    Ok(())
}
