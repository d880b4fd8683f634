//! Prints each salvaged file as it is done, and the totals at the end.

use std::collections::BTreeMap;

use gabion_client::terminal::{Failure, Format, Output, text};
use gabion_protocol::FsPath;
use serde::Serialize;

use super::layout::Content;
use super::notes::{self, Note};
use super::plan::{Original, Plan};
use crate::args::PrintingSizes;

#[derive(Serialize)]
struct FileRecord<'a> {
    path: &'a str,
    /// The inode that the chunks were written for.
    inode: u64,
    original_path: Option<&'a str>,
    length: u64,
    notes: Vec<&'static str>,
    gaps: Vec<RangeRecord>,
    /// Where the chunks of an extra file are; empty for other files.
    pieces: Vec<RangeRecord>,
}

#[derive(Serialize)]
struct RangeRecord {
    offset: u64,
    length: u64,
}

/// What a run has found.
#[derive(Debug, Default, Serialize)]
pub(super) struct Totals {
    pub(super) applied: bool,
    files: u64,
    /// Files without notes.
    complete_files: u64,
    /// Files for which no name was found.
    unnamed_files: u64,
    /// The orphaned chunks that are adopted, and their bytes.
    chunks: u64,
    bytes: u64,
    /// The chunks of restored files whose shards are reattached.
    #[serde(skip_serializing_if = "is_zero")]
    pub(super) stripes: u64,
    /// The number of files with each note.
    notes: BTreeMap<&'static str, u64>,
    /// Inodes that have only unsealed or damaged replicas.
    pub(super) unreadable_files: u64,
    /// Inodes that must wait until the lease of an upload has ended.
    pub(super) waiting_files: u64,
    /// The chunkservers that have listed their replicas.
    pub(super) servers: Vec<String>,
    /// The chunkservers that have not listed all of them, each with the reason.
    pub(super) incomplete_servers: BTreeMap<String, String>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

#[derive(Debug)]
pub(super) struct Report<'a> {
    printing: &'a PrintingSizes,
    output: Output,
    notes: BTreeMap<Note, u64>,
    pub(super) totals: Totals,
}

impl<'a> Report<'a> {
    pub(super) fn new(printing: &'a PrintingSizes) -> Self {
        Self {
            printing,
            output: Output::stdout(),
            notes: BTreeMap::new(),
            totals: Totals::default(),
        }
    }

    /// Prints and counts the files of `plan`, which have these paths.
    pub(super) fn add(&mut self, plan: &Plan, paths: &[FsPath]) -> Result<(), Failure> {
        self.totals.chunks += plan.lost.len() as u64;
        self.totals.bytes += plan.lost.values().map(|chunk| chunk.length).sum::<u64>();
        for (file, path) in plan.files.iter().zip(paths) {
            match self.printing.output {
                Format::Table => self.print_row(file, path)?,
                Format::Jsonl => self.output.object(Format::Jsonl, &record(plan, file, path))?,
                Format::Json => {}
            }
            self.totals.files += 1;
            self.totals.complete_files += u64::from(file.notes.is_empty());
            self.totals.unnamed_files += u64::from(plan.original == Original::Unknown);
            for note in &file.notes {
                *self.notes.entry(*note).or_default() += 1;
            }
        }
        self.output.flush()
    }

    /// Prints a row with fixed widths, because a list of millions of files cannot wait for its widest cell.
    fn print_row(&mut self, file: &Content, path: &FsPath) -> Result<(), Failure> {
        let row = |size: &str, notes: &str, path: &str| format!("{size:>10}  {notes:<32}  {path}");
        if self.totals.files == 0 {
            self.output.line(&row("SIZE", "NOTES", "PATH"))?;
        }
        let size = text::size_or_bytes(file.length, self.printing.bytes);
        let notes = match file.notes.is_empty() {
            true => "complete".to_owned(),
            false => notes::joined(&file.notes),
        };
        self.output.line(&row(&size, &notes, &text::printable(path.as_str())))
    }

    /// Prints the totals: as JSON if that was asked for, and in words with `say`.
    pub(super) fn finish(&mut self, say: &dyn Fn(&str)) -> Result<(), Failure> {
        self.totals.notes = self.notes.iter().map(|(note, files)| (note.word(), *files)).collect();
        let totals = &self.totals;
        if self.printing.output == Format::Json {
            self.output.object(Format::Json, totals)?;
            self.output.flush()?;
        }
        let files = |count| text::count(count, "file");
        let servers = text::count(totals.servers.len() as u64, "chunkserver");
        if totals.stripes > 0 {
            say(&format!(
                "{} the shards of {} to restored files; these files were erasure-coded after the backup, and keep their paths",
                if totals.applied { "reattached" } else { "would reattach" },
                text::count(totals.stripes, "chunk")
            ));
        }
        if totals.files + totals.stripes == 0 {
            say(&format!("found nothing to salvage on {servers}"));
        } else if totals.files > 0 {
            say(&format!(
                "{} {} from {} ({}) on {servers}: {} complete, {} without a name",
                if totals.applied { "salvaged" } else { "would salvage" },
                files(totals.files),
                text::count(totals.chunks, "orphaned chunk"),
                text::size_or_bytes(totals.bytes, self.printing.bytes),
                totals.complete_files,
                totals.unnamed_files
            ));
            for (note, count) in &self.notes {
                say(&format!("  {} ({}): {}", note.word(), files(*count), note.meaning()));
            }
            say(
                "Chunks do not record whether their file was committed, renamed or deleted, so the results can include \
                 unfinished and deleted files, and files under their old names.",
            );
        }
        if totals.unreadable_files > 0 {
            let count = files(totals.unreadable_files);
            say(&format!(
                "{count} cannot be salvaged, because every replica is unfinished or damaged"
            ));
        }
        Ok(())
    }
}

fn record<'a>(plan: &'a Plan, file: &Content, path: &'a FsPath) -> FileRecord<'a> {
    let range = |offset, length| RangeRecord { offset, length };
    let pieces = file.extents.values().filter(|_| file.notes.contains(&Note::Extra));
    let gaps = file.gaps().into_iter();
    FileRecord {
        path: path.as_str(),
        inode: plan.ino.0,
        original_path: match &plan.original {
            Original::Path(path) => Some(path.as_str()),
            Original::Below(..) | Original::Unknown => None,
        },
        length: file.length,
        notes: file.notes.iter().map(|note| note.word()).collect(),
        gaps: gaps.map(|gap| range(gap.start, gap.end - gap.start)).collect(),
        pieces: pieces.map(|piece| range(piece.offset, piece.length)).collect(),
    }
}
