//! The files that lack a chunk, as `gabion admin chunk list` and `gabion admin restore status` print them.

use futures_util::TryFutureExt as _;
use gabion_client::terminal::{Failure, Format, Output, text};
use gabion_protocol::messages::master::MissingFile;
use serde::Serialize;

use crate::context::Context;
use crate::print::object;

pub(crate) fn file_json(file: &MissingFile) -> impl Serialize {
    object()
        .with("path", &file.path)
        .with("in_trash", file.is_in_trash)
        .with("missing_bytes", file.missing_bytes)
}

pub(crate) async fn find(context: &Context) -> Result<Vec<MissingFile>, Failure> {
    context
        .until_stopped(context.operator.all_missing_files().err_into())
        .await
}

/// Prints one line for each file. `format` is a table or JSON lines.
pub(crate) fn print(output: &mut Output, format: Format, files: &[MissingFile]) -> Result<(), Failure> {
    files.iter().try_for_each(|file| {
        if format != Format::Table {
            return output.object(format, &file_json(file));
        }
        let place = if file.is_in_trash { ", in the trash" } else { "" };
        let bytes = text::size(file.missing_bytes);
        output.line(&format!("{}  ({bytes} missing{place})", text::printable(&file.path)))
    })
}
