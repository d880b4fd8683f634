//! `gabion top`: live reports about the load of the [`cluster`], or about the time of a [`mount`].

pub(crate) mod cluster;
pub(crate) mod mount;

use std::io::IsTerminal as _;

use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Failure, Format, Output};
use serde::Serialize;

use crate::args::top::Top as Arguments;
use crate::print::check_endless;

/// Moves the cursor to the top of the terminal, and clears everything below it.
const CLEAR: &str = "\x1b[H\x1b[J";

/// Make the terminal cut long lines off, and wrap them again.
const NO_WRAP: &str = "\x1b[?7l";
const WRAP: &str = "\x1b[?7h";

/// Prints one report after another.
struct Screen {
    format: Format,
    redraws: bool,
    /// Whether the user wants more than one report.
    repeats: bool,
}

impl Screen {
    fn new(arguments: &Arguments) -> Result<Self, Failure> {
        let format = arguments.printing.output;
        check_endless(arguments.follow, format, "report")?;
        let redraws = format == Format::Table && !arguments.once && std::io::stdout().is_terminal();
        Ok(Self {
            format,
            redraws,
            repeats: redraws || arguments.follow,
        })
    }

    /// Returns the numbers of rows and columns, if the reports must fit a terminal.
    fn size(&self) -> Option<(usize, usize)> {
        let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
        (self.redraws && size.ws_row > 0 && size.ws_col > 0).then(|| (size.ws_row.into(), size.ws_col.into()))
    }

    fn show(&self, report: &impl Serialize, time: Moment, table: &str) -> Result<(), Failure> {
        let (mut output, time) = (Output::stdout(), time.to_string());
        match self.format {
            Format::Json | Format::Jsonl => output.object(self.format, report)?,
            Format::Table if self.redraws => {
                let rows = self.size().map_or(usize::MAX, |(rows, _)| rows - 1);
                let lines = time.lines().chain(table.lines()).take(rows);
                let text = String::from_iter(lines.flat_map(|line| [line, "\n"]));
                output.bytes(format!("{CLEAR}{NO_WRAP}{text}{WRAP}").as_bytes())?;
            }
            Format::Table if self.repeats => output.line(&format!("{time}\n{table}"))?,
            Format::Table => output.bytes(table.as_bytes())?,
        }
        output.flush()
    }
}
