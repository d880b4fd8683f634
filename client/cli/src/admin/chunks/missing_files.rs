//! The files that lack a chunk, as `gabion admin chunk list` and `gabion admin restore status` print them.

use gabion_client::terminal::{Failure, Format, Output, text};
use gabion_protocol::messages::master::MissingFile;
use serde::Serialize;

use crate::context::Context;

#[derive(Serialize)]
pub(crate) struct MissingRecord {
    path: String,
    in_trash: bool,
    missing_bytes: u64,
}

pub(crate) async fn find(context: &Context) -> Result<Vec<MissingRecord>, Failure> {
    let files = context.until_stopped(async { Ok(context.operator.all_missing_files().await?) });
    let record = |file: MissingFile| MissingRecord {
        path: file.path,
        in_trash: file.is_in_trash,
        missing_bytes: file.missing_bytes,
    };
    Ok(files.await?.into_iter().map(record).collect())
}

/// Prints one line for each file. `format` is a table or JSON lines.
pub(crate) fn print(output: &mut Output, format: Format, files: &[MissingRecord]) -> Result<(), Failure> {
    files.iter().try_for_each(|file| {
        if format != Format::Table {
            return output.object(format, file);
        }
        let place = if file.in_trash { ", in the trash" } else { "" };
        let bytes = text::size(file.missing_bytes);
        output.line(&format!("{}  ({bytes} missing{place})", text::printable(&file.path)))
    })
}
