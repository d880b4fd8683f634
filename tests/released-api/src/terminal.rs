//! What command-line tools share, by both of its names where it has two.

#![allow(unused_qualifications, reason = "both names are used")]

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, Write};
use std::str::FromStr;
use std::time::Duration;

use gabion_client::ErrorCode;
use gabion_client::terminal::{
    Column, Failure, FileProgress, Format, Output, Progress, Refusal, Table, Tally, failure, output, progress, text,
};

use crate::any;

/// Numbers of the tools' promises.
pub const NUMBERS: (u8, u8, u32) = (failure::PARTIAL, failure::INTERRUPTED, output::SCHEMA);

/// Why a command fails.
#[must_use]
pub fn failures(error: gabion_client::Error) -> Option<String> {
    let io: fn() -> io::Error = any;
    let _: [failure::Failure; 6] = [
        Failure::usage("what", String::new()),
        Failure::code(ErrorCode::NotFound, "what", "help"),
        Failure::local("read", "a file", &io()),
        Failure::from_reading(io()),
        Failure::stdout(io()),
        Failure::defect("what"),
    ];
    let failure: Failure = Failure::advise(Failure::from(error), ErrorCode::NotFound, "help");
    let _: (u8, &'static str, String) = (
        Failure::exit_code(&failure),
        Failure::name(&failure),
        Failure::line(&failure),
    );
    let _: (bool, bool) = (Failure::concerns_all(&failure), Failure::is_interrupt(&failure));
    let _: Option<String> = Failure::report(&failure);
    match Failure::in_part(failure, "half of it", "help") {
        Failure::Cluster(error) => Failure::report(&Failure::from(*error)),
        Failure::Here(refusal) => {
            let refusal: failure::Refusal = *refusal;
            let Refusal {
                name,
                exit_code,
                message,
                help,
            } = refusal.clone();
            let _: (&'static str, u8, String, Option<String>) = (name, exit_code, message.clone(), help.clone());
            let again = Refusal {
                name,
                exit_code,
                message,
                help,
            };
            (refusal == again).then(String::new)
        }
        Failure::Told { exit_code } => {
            let _: u8 = exit_code;
            None
        }
        Failure::ReaderGone => Failure::report(&Failure::interrupted()),
    }
}

/// Work on many things.
///
/// # Errors
/// Never run.
pub fn tally(failure: Failure) -> Result<(), Failure> {
    let mut tally: failure::Tally = Tally::default();
    Tally::succeeded(&mut tally);
    Tally::failed(&mut tally, "a file", failure);
    Tally::skipped(&mut tally);
    let _: (u64, bool, bool) = (tally.done, Tally::is_hopeless(&tally), Tally::is_clean(&tally));
    Tally::finish(tally, "file", "stored", &mut |_: &str| ())
}

/// Standard output.
///
/// # Errors
/// Never run.
pub fn printed(format: Format) -> Result<(), Failure> {
    let columns: [output::Column; 2] = [Column::Words("name"), Column::Numbers("size")];
    for column in columns {
        let (Column::Words(name) | Column::Numbers(name)) = column;
        let _: &'static str = name;
    }
    let mut table: output::Table = Table::new(&columns);
    Table::row(&mut table, vec![String::new(), String::new()]);
    let _: (bool, &dyn Display) = (Table::is_empty(&table), &table);
    let anywhere: Box<dyn Write + Send> = Box::new(io::sink());
    let _: Output = Output::to(anywhere);
    let mut output: output::Output = Output::stdout();
    Output::bytes(&mut output, b"bytes")?;
    Output::line(&mut output, "line")?;
    Output::table(&mut output, &table)?;
    Output::object(&mut output, format, "anything that serde can write")?;
    let _: Result<output::Format, String> = Format::from_str("json");
    match format {
        Format::Table | Format::Json | Format::Jsonl => Output::flush(&mut output),
    }
}

/// Bars on standard error.
pub fn bars() {
    let bars: progress::Progress = Progress::new(true, 1_u64, 1_u64);
    let file: progress::FileProgress = Progress::file(&bars, "name", 1_u64);
    let _: FileProgress = FileProgress::silent(&file);
    FileProgress::advance(&file, 1_u64);
    FileProgress::reach(&file, 1_u64);
    let _: Duration = Progress::finish(&bars.clone());
}

/// Numbers and names as people read them.
#[must_use]
pub fn words() -> [String; 7] {
    let _: &str = text::server_name("label");
    let _: Cow<'_, str> = text::printable("name");
    [
        text::size(0_u64),
        text::size_or_bytes(0_u64, true),
        text::rate(0_u64, Duration::ZERO),
        text::span(Duration::ZERO),
        text::count(0_u64, "file"),
        text::rfc3339(0_i64),
        text::mode(0o644_u32),
    ]
}
