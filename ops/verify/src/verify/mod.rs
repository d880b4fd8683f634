//! Verification of a cluster: every check reports what it found and where, and ends with one summary line.
//!
//! | module | what is compared |
//! |---|---|
//! | [`tree`] | a local tree with one of the cluster, in both directions, by content |
//! | [`replicas`] | every replica of every chunk, read again by its server, with what the masters hold |
//! | [`masters`] | the masters' state with each other's, at one log index |
//! | [`backup`] | a backup of the masters' state with its manifest, and its rows with each other |
//! | [`offline`] | the directory of a stopped server with its own checksums |
//!
//! The checks change nothing, except that they report damage to the masters. Exit codes: 7 if bytes are wrong or a
//! state differs, else 8 if something is missing or could not be checked, else 0.

mod away;
pub mod backup;
pub mod masters;
pub mod offline;
pub mod replicas;
pub mod tree;

use gabion_client::terminal::{Failure, failure, text};
use gabion_client::{FsPath, PathError};

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something is missing, or could not be checked.
    Incomplete,
    /// Bytes are wrong, or a state differs.
    Damaged,
}

impl Severity {
    /// Returns the exit code of a check whose worst finding has this severity.
    #[must_use]
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Incomplete => failure::PARTIAL,
            Self::Damaged => 7,
        }
    }
}

/// Parses a path of the cluster, which may begin with `gabion:`.
fn remote_path(text: &str) -> Result<FsPath, PathError> {
    FsPath::parse(text.strip_prefix("gabion:").unwrap_or(text))
}

/// Returns the cell of a table for `value`: a dash if there is none.
fn cell(value: Option<&str>) -> String {
    text::printable(value.unwrap_or("-")).into_owned()
}

/// Ends a check with `findings`, all of which are printed already.
///
/// # Errors
/// [`Failure::Told`] with the exit code of the worst finding, if there is one.
pub fn end(findings: impl IntoIterator<Item = Severity>) -> Result<(), Failure> {
    match findings.into_iter().max() {
        None => Ok(()),
        Some(worst) => Err(Failure::Told {
            exit_code: worst.exit_code(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_finding_decides() {
        use Severity::{Damaged, Incomplete};
        assert!(end([]).is_ok());
        assert_eq!(end([Incomplete]).unwrap_err().exit_code(), 8);
        assert_eq!(end([Incomplete, Damaged, Incomplete]).unwrap_err().exit_code(), 7);
    }
}
