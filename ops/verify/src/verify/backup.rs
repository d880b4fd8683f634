//! Proves that backups can be restored. It needs no cluster and no key, and changes nothing in their directory.

use std::path::PathBuf;

use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Columns, Failure, Format, or_dash, print, text};
use gabion_master::recovery::verify;
use gabion_protocol::backup::BackupDirectory;
use gabion_protocol::{ErrorCode, WireError, output, process};
use serde::Serialize;

use super::Severity;

/// The arguments of `gabion-verify backup`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The backup directory, as written by `gabion admin backup create`
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Verify the backup with this number [default: the newest]
    #[arg(long, value_name = "N", conflicts_with = "all")]
    number: Option<u64>,
    /// Verify every backup in the directory
    #[arg(long)]
    all: bool,
}

/// The result for one backup. What could not be read is `None`.
#[derive(Debug, Default, Serialize)]
struct BackupRecord {
    number: u64,
    made: Option<Moment>,
    index: Option<u64>,
    rows: Option<u64>,
    files: Option<u64>,
    directories: Option<u64>,
    file_bytes: Option<u64>,
    problem: Option<String>,
    #[serde(skip)]
    severity: Option<Severity>,
}

#[derive(Debug, Serialize)]
struct Report<'a> {
    backups: &'a [BackupRecord],
}

/// Verifies the backups that `arguments` name, and prints the results.
///
/// # Errors
/// [`Failure`] if there is no such backup; with exit code 7 if one is damaged, and 8 if one could not be read.
pub fn run(arguments: &Arguments, format: Format, quiet: bool) -> Result<(), Failure> {
    process::raise_file_limit();
    let directory = BackupDirectory::at(&arguments.directory);
    let _lock = directory.lock_for_reading();
    let chosen = directory.choose(arguments.number).map_err(WireError::from)?;
    let numbers = match arguments.all {
        true => directory.numbers().map_err(WireError::from)?,
        false => vec![chosen],
    };
    let backups: Vec<_> = numbers.into_iter().map(|number| check(&directory, number)).collect();
    let table = || {
        Columns::of(&backups)
            .numbers("backup", |backup| backup.number)
            .words("made", |backup| or_dash(backup.made))
            .numbers("log index", |backup| or_dash(backup.index))
            .numbers("files", |backup| or_dash(backup.files))
            .names("result", |backup| backup.problem.as_deref().unwrap_or("intact"))
            .table()
    };
    print(format, &Report { backups: &backups }, &backups, table)?;
    if !quiet {
        let verdict = match backups.iter().filter(|backup| backup.problem.is_some()).count() {
            0 => "all good".to_owned(),
            failed => format!("{failed} cannot be restored"),
        };
        output::note(format_args!(
            "checked {}: {verdict}",
            text::count(backups.len() as u64, "backup")
        ));
    }
    super::end(backups.iter().filter_map(|backup| backup.severity))
}

fn check(directory: &BackupDirectory, number: u64) -> BackupRecord {
    let mut record = BackupRecord {
        number,
        ..BackupRecord::default()
    };
    let verified = directory
        .manifest(number)
        .map_err(WireError::from)
        .and_then(|manifest| {
            record.made = Some(Moment(manifest.source.made_ms));
            record.index = Some(manifest.source.index);
            verify::backup(directory, &manifest)
        });
    match verified {
        Ok(contents) => {
            (record.rows, record.files) = (Some(contents.rows), Some(contents.files));
            (record.directories, record.file_bytes) = (Some(contents.directories), Some(contents.bytes));
        }
        Err(error) => {
            let is_damage = error.code == ErrorCode::Corrupt;
            record.severity = Some(if is_damage {
                Severity::Damaged
            } else {
                Severity::Incomplete
            });
            record.problem = Some(error.message);
        }
    }
    record
}
