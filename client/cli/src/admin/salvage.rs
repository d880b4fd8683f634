//! `gabion admin salvage`: prints each salvaged file as it is done, and the totals at the end.

use std::collections::BTreeMap;
use std::ops::Range;

use gabion_client::procedures::salvage::{self, Report, SalvagedFile};
use gabion_client::terminal::{Failure, Format, Output, text};
use gabion_protocol::output::note;
use gabion_protocol::{ErrorCode, FsPath};
use serde::Serialize;

use crate::args::PrintingSizes;
use crate::args::salvage::Salvage;
use crate::context::Context;
use crate::each::finish;
use crate::print::print_record;

#[derive(Serialize)]
struct FileRecord<'a> {
    path: &'a str,
    inode: u64,
    original_path: Option<&'a str>,
    length: u64,
    notes: Vec<&'static str>,
    gaps: Vec<RangeRecord>,
    pieces: Vec<RangeRecord>,
}

#[derive(Serialize)]
struct RangeRecord {
    offset: u64,
    length: u64,
}

#[derive(Serialize)]
struct TotalsRecord<'a> {
    applied: bool,
    files: u64,
    complete_files: u64,
    unnamed_files: u64,
    chunks: u64,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    stripes: Option<u64>,
    notes: BTreeMap<&'static str, u64>,
    unreadable_files: u64,
    waiting_files: u64,
    servers: &'a [String],
    incomplete_servers: &'a BTreeMap<String, String>,
}

pub(crate) async fn run(context: &Context, arguments: Salvage) -> Result<(), Failure> {
    let options = salvage::Options::default()
        .force(arguments.force)
        .without(arguments.gone.without.clone())
        .memory_bytes(arguments.memory.0);
    let plan = salvage::plan(&context.client, &arguments.to, &options).await?;
    let (mut output, mut is_first) = (Output::stdout(), true);
    let each = |file| print_file(&mut output, &arguments.printing, &file, std::mem::take(&mut is_first));
    let report = match arguments.apply {
        true => plan.apply(&context.control(), each).await?,
        false => plan.preview(&context.control(), each).await?,
    };
    if report.stopped_early {
        note("stopped before all files were processed; fix the errors below, then run the same command again");
        return finish(report.outcome.into(), "file", "salvaged");
    }
    if arguments.printing.output == Format::Json {
        print_record(Format::Json, &totals_record(&report, arguments.apply), &|_| Ok(()))?;
    }
    summarise(context, &arguments, &report);
    for (server, why) in &report.incomplete_servers {
        note(format_args!(
            "warning: chunks that are stored only on {server} may be missing: {why}"
        ));
    }
    let has_files = report.outcome.succeeded > 0 || report.stripes > 0;
    finish(report.outcome.into(), "file", "salvaged")?;
    if report.waiting_files > 0 {
        let files = text::count(report.waiting_files, "file");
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

fn print_file(
    output: &mut Output,
    printing: &PrintingSizes,
    file: &SalvagedFile,
    is_first: bool,
) -> Result<(), Failure> {
    let record = file_record(file);
    match printing.output {
        Format::Json => {}
        Format::Jsonl => output.object(Format::Jsonl, &record)?,
        Format::Table => {
            // The widths are fixed, because a list of millions of files cannot wait for its widest cell.
            let row = |size: &str, notes: &str, path: &str| format!("{size:>10}  {notes:<32}  {path}");
            if is_first {
                output.line(&row("SIZE", "NOTES", "PATH"))?;
            }
            let size = text::size_or_bytes(file.length, printing.bytes);
            let notes = match record.notes.is_empty() {
                true => "complete".to_owned(),
                false => record.notes.join(","),
            };
            output.line(&row(&size, &notes, &text::printable(record.path)))?;
        }
    }
    output.flush()
}

fn file_record(file: &SalvagedFile) -> FileRecord<'_> {
    let range = |range: &Range<u64>| RangeRecord {
        offset: range.start,
        length: range.end - range.start,
    };
    FileRecord {
        path: file.path.as_str(),
        inode: file.ino.0,
        original_path: file.original_path.as_ref().map(FsPath::as_str),
        length: file.length,
        notes: file.notes.iter().map(|note| note.word()).collect(),
        gaps: file.gaps.iter().map(range).collect(),
        pieces: file.pieces.iter().map(range).collect(),
    }
}

fn totals_record(report: &Report, applied: bool) -> TotalsRecord<'_> {
    TotalsRecord {
        applied,
        files: report.files,
        complete_files: report.complete_files,
        unnamed_files: report.unnamed_files,
        chunks: report.chunks,
        bytes: report.bytes,
        stripes: Some(report.stripes).filter(|stripes| *stripes > 0),
        notes: report.notes.iter().map(|(note, files)| (note.word(), *files)).collect(),
        unreadable_files: report.unreadable_files,
        waiting_files: report.waiting_files,
        servers: &report.servers,
        incomplete_servers: &report.incomplete_servers,
    }
}

/// Prints the totals in words.
fn summarise(context: &Context, arguments: &Salvage, report: &Report) {
    let files = |count| text::count(count, "file");
    let servers = text::count(report.servers.len() as u64, "chunkserver");
    if report.stripes > 0 {
        context.say(&format!(
            "{} the shards of {} to restored files; these files were erasure-coded after the backup, and keep their paths",
            if arguments.apply { "reattached" } else { "would reattach" },
            text::count(report.stripes, "chunk")
        ));
    }
    if report.files + report.stripes == 0 {
        context.say(&format!("found nothing to salvage on {servers}"));
    } else if report.files > 0 {
        context.say(&format!(
            "{} {} from {} ({}) on {servers}: {} complete, {} without a name",
            if arguments.apply { "salvaged" } else { "would salvage" },
            files(report.files),
            text::count(report.chunks, "orphaned chunk"),
            text::size_or_bytes(report.bytes, arguments.printing.bytes),
            report.complete_files,
            report.unnamed_files
        ));
        for (note, count) in &report.notes {
            context.say(&format!("  {} ({}): {}", note.word(), files(*count), note.meaning()));
        }
        context.say(
            "Chunks do not record whether their file was committed, renamed or deleted, so the results can include \
             unfinished and deleted files, and files under their old names.",
        );
    }
    if report.unreadable_files > 0 {
        let count = files(report.unreadable_files);
        context.say(&format!(
            "{count} cannot be salvaged, because every replica is unfinished or damaged"
        ));
    }
}
