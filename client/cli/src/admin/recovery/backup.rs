//! `gabion admin backup create`.

use gabion_client::procedures::backup;
use gabion_client::terminal::{Failure, Format, text};
use serde::Serialize;

use crate::args::admin::recovery::BackupCreate;
use crate::context::Context;
use crate::print::print_json;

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
    let backup = backup::create(
        &context.client,
        &arguments.directory,
        arguments.keep,
        &context.control(),
    )
    .await?;
    let number = backup.number;
    if let Some(error) = backup.cleanup_error {
        return Err(Failure::from(error).in_part(format!("backup {number} is complete"), "run the command again"));
    }
    let record = BackupRecord {
        number,
        made: text::rfc3339(backup.made_ms),
        master: backup.master.0,
        index: backup.index,
        bytes: backup.bytes,
        copied_bytes: backup.copied_bytes,
        removed_backups: backup.removed_backups,
    };
    if arguments.printing.output != Format::Table {
        return print_json(arguments.printing.output, &record);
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
