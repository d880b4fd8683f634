//! Standard output: nothing but data, as a table, one JSON document, or JSON lines.
//!
//! Invariant: if the reader goes away (`gabion list | head`), the command ends quietly, see [`Failure::ReaderGone`].

use std::io::{self, BufWriter, Write};
use std::str::FromStr;

pub use gabion_terminal::Table;
use serde::Serialize;

use super::failure::Failure;

/// Version of every JSON document that is printed. It increases when a field changes its meaning or is removed.
pub const SCHEMA: u32 = 1;

/// The format of the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Format {
    /// A table for people.
    #[default]
    Table,
    /// One JSON document.
    Json,
    /// One JSON document for each item, on a line of its own.
    Jsonl,
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "table" => Ok(Self::Table),
            "json" => Ok(Self::Json),
            "jsonl" => Ok(Self::Jsonl),
            _ => Err("expected table, json or jsonl".to_owned()),
        }
    }
}

/// A JSON document that begins with its schema number.
#[derive(Serialize)]
struct Document<'a, T: ?Sized> {
    schema: u32,
    #[serde(flatten)]
    body: &'a T,
}

/// Standard output, or what replaces it in a test.
#[derive(derive_more::Debug)]
#[debug("Output")]
pub struct Output {
    to: Box<dyn Write + Send>,
}

impl Output {
    /// Creates the output that writes to the standard output of the process.
    #[must_use]
    pub fn stdout() -> Self {
        Self::to(Box::new(BufWriter::with_capacity(64 << 10, io::stdout())))
    }

    /// Creates an output that writes to another place, for tests.
    #[must_use]
    pub fn to(to: Box<dyn Write + Send>) -> Self {
        Self { to }
    }

    /// Writes bytes as they are.
    ///
    /// # Errors
    /// [`Failure`] if they cannot be written.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.to.write_all(bytes).map_err(Failure::stdout)
    }

    /// Writes a line.
    ///
    /// # Errors
    /// [`Failure`] if it cannot be written.
    pub fn line(&mut self, line: &str) -> Result<(), Failure> {
        self.bytes(line.as_bytes())?;
        self.bytes(b"\n")
    }

    /// Writes a table. If it has no rows, nothing is written: an empty directory is shown as `ls` shows it.
    ///
    /// # Errors
    /// [`Failure`] if it cannot be written.
    pub fn table(&mut self, table: &Table) -> Result<(), Failure> {
        if table.is_empty() {
            return Ok(());
        }
        write!(self.to, "{table}").map_err(Failure::stdout)
    }

    /// Writes a JSON object with its schema number: on one line for [`Format::Jsonl`], else indented.
    ///
    /// # Errors
    /// [`Failure`] if it cannot be written.
    pub fn object<T: Serialize + ?Sized>(&mut self, format: Format, body: &T) -> Result<(), Failure> {
        let document = Document { schema: SCHEMA, body };
        let written = match format {
            Format::Jsonl => serde_json::to_writer(&mut self.to, &document),
            Format::Table | Format::Json => serde_json::to_writer_pretty(&mut self.to, &document),
        };
        written.map_err(|error| Failure::stdout(error.into()))?;
        self.bytes(b"\n")
    }

    /// Writes out what is buffered.
    ///
    /// # Errors
    /// [`Failure`] if it cannot be written.
    pub fn flush(&mut self) -> Result<(), Failure> {
        self.to.flush().map_err(Failure::stdout)
    }
}

/// Prints data: `whole` as one JSON document, `items` as JSON lines, or a table.
///
/// # Errors
/// [`Failure`] if standard output cannot be written.
pub fn print<T: Serialize>(
    format: Format,
    whole: &impl Serialize,
    items: &[T],
    table: impl FnOnce() -> Table,
) -> Result<(), Failure> {
    let mut output = Output::stdout();
    match format {
        Format::Json => output.object(format, whole)?,
        Format::Jsonl => items.iter().try_for_each(|item| output.object(format, item))?,
        Format::Table => output.table(&table())?,
    }
    output.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_names_its_schema_first() {
        #[derive(Serialize)]
        struct Body {
            bytes: u64,
        }
        let document = Document {
            schema: SCHEMA,
            body: &Body { bytes: 5 },
        };
        assert_eq!(serde_json::to_string(&document).unwrap(), r#"{"schema":1,"bytes":5}"#);
    }

    #[test]
    fn formats_have_three_names() {
        assert_eq!("jsonl".parse(), Ok(Format::Jsonl));
        assert!("yaml".parse::<Format>().is_err());
    }

    #[test]
    fn a_reader_that_goes_away_is_no_error_to_show() {
        #[derive(Debug)]
        struct Closed;
        impl Write for Closed {
            fn write(&mut self, _: &[u8]) -> io::Result<usize> {
                Err(io::ErrorKind::BrokenPipe.into())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let failure = Output::to(Box::new(Closed)).line("x").unwrap_err();
        assert_eq!((failure.exit_code(), failure.report()), (0, None));
        let failure = Output::to(Box::new(Closed))
            .object(Format::Json, &Table2 { a: 1 })
            .unwrap_err();
        assert_eq!(failure.exit_code(), 0);
    }

    #[derive(Serialize)]
    struct Table2 {
        a: u8,
    }
}
