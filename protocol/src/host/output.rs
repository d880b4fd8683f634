//! Writes to the standard streams. Standard output is for data only; everything else goes to standard error.

use std::fmt::Display;
use std::io::Write as _;

/// Writes `text` to standard output.
///
/// # Errors
/// The error of the operating system if the text cannot be written, for example to a closed pipe.
pub fn data(text: &str) -> std::io::Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    stdout.flush()
}

/// Writes `line` and a line end to standard error. Unlike `eprintln!` it does not panic if that fails: a closed terminal or a
/// full log disk must change neither what a program does nor its exit code.
pub fn note(line: impl Display) {
    let _ = writeln!(std::io::stderr(), "{line}");
}
