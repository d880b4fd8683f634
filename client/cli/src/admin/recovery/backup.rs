//! `gabion admin backup create`.

use gabion_client::procedures::backup;
use gabion_client::terminal::{Failure, Format, text};

use crate::args::admin::recovery::BackupCreate;
use crate::context::Context;
use crate::print::object;
use crate::print::print_json;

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
    let record = object()
        .with("number", number)
        .with("made", text::rfc3339(backup.made_ms))
        .with("master", backup.master)
        .with("index", backup.index)
        .with("bytes", backup.bytes)
        .with("copied_bytes", backup.copied_bytes)
        .with("removed_backups", backup.removed_backups);
    if arguments.printing.output != Format::Table {
        return print_json(arguments.printing.output, &record);
    }
    let removed = match backup.removed_backups {
        0 => String::new(),
        removed => format!("; removed {}", text::count(removed as u64, "old backup")),
    };
    context.say(&format!(
        "created backup {number} from m{} at log index {}: {} in total, {} newly copied{removed}",
        backup.master,
        backup.index,
        text::size(backup.bytes),
        text::size(backup.copied_bytes),
    ));
    Ok(())
}
