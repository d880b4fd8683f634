//! `gabion admin salvage`: prints each salvaged file as it is done, and the totals at the end.

use gabion_client::procedures::salvage::{self, Report, SalvagedFile};
use gabion_client::terminal::{Failure, Format, Output, text};
use gabion_protocol::ErrorCode;
use gabion_protocol::output::note;

use crate::args::PrintingSizes;
use crate::args::admin::salvage::Salvage;
use crate::context::Context;
use crate::each::finish;
use crate::print::print_json;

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
        print_json(Format::Json, &report)?;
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
    match printing.output {
        Format::Json => {}
        Format::Jsonl => output.object(Format::Jsonl, file)?,
        Format::Table => {
            // The widths are fixed, because a list of millions of files cannot wait for its widest cell.
            let row = |size: &str, notes: &str, path: &str| format!("{size:>10}  {notes:<32}  {path}");
            if is_first {
                output.line(&row("SIZE", "NOTES", "PATH"))?;
            }
            let size = text::size_or_bytes(file.length, printing.bytes);
            let notes = match file.notes.is_empty() {
                true => "as-uploaded".to_owned(),
                false => Vec::from_iter(file.notes.iter().map(|note| note.word())).join(","),
            };
            output.line(&row(&size, &notes, &text::printable(file.path.as_str())))?;
        }
    }
    output.flush()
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
            "{} {} from {} ({}) on {servers}: {} as uploaded, {} without a name",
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
            "Chunks do not record whether their file was committed, truncated, renamed or deleted, so the results can \
             include unfinished and deleted files, earlier contents, and files under their old names.",
        );
    }
    if report.unreadable_files > 0 {
        let count = files(report.unreadable_files);
        context.say(&format!(
            "{count} cannot be salvaged, because every replica is unfinished or damaged"
        ));
    }
}
