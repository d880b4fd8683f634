//! Compares a local tree with one on the cluster, in both directions and by content: every byte is fetched and
//! compared, and the local file's checksum with the one that the masters have.

use std::path::PathBuf;

use gabion_client::procedures::Control;
use gabion_client::procedures::compare::{self, Counts, Depth, Difference};
use gabion_client::terminal::{Columns, Failure, Format, Table, print, show_events, text};
use gabion_client::{Client, FsPath};
use gabion_protocol::ErrorCode;
use gabion_protocol::output::note;
use serde::Serialize;

use super::{Severity, remote_path};

/// A difference between the two trees.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The path relative to both trees; empty for the trees themselves.
    pub path: String,
    /// What differs, for programs.
    pub kind: &'static str,
    /// A description for people.
    pub what: String,
}

#[derive(Serialize)]
struct Report<'a> {
    compared: Counts,
    findings: &'a [Finding],
}

/// What is compared, and how.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The local file or directory
    #[arg(value_name = "LOCAL")]
    local: PathBuf,
    /// The file or directory in the cluster
    #[arg(value_name = "REMOTE", value_parser = remote_path)]
    remote: FsPath,
    /// Compare sizes and hashes, and download only the files whose hash is not known
    #[arg(long)]
    quick: bool,
    /// Number of files to compare in parallel
    #[arg(short, long, value_name = "N", default_value = "8", value_parser = clap::value_parser!(u8).range(1..=64))]
    jobs: u8,
}

/// Compares the local file or tree with the remote one, and prints the differences.
///
/// # Errors
/// [`Failure`] with exit code 7 if something differs, 8 if something is on one side only or could not be read.
pub async fn run(client: &Client, arguments: &Arguments, format: Format, quiet: bool) -> Result<(), Failure> {
    let (depth, how) = match arguments.quick {
        true => (Depth::Checksums, "by size and hash"),
        false => (Depth::Bytes, "byte by byte"),
    };
    let options = compare::Options::default().depth(depth).jobs(arguments.jobs);
    let control = show_events(&Control::new(), quiet, true);
    let comparison = compare::trees(client, &arguments.local, &arguments.remote, &options, &control).await?;
    let (compared, took) = (comparison.counts, comparison.took);
    let failed = comparison.unlisted.into_iter().chain(comparison.unread);
    let failed = failed.map(|(path, error)| {
        // A name that is not valid on the cluster can exist only locally.
        let difference = (error.code() == ErrorCode::InvalidPath).then_some(Difference::OnlyLocal);
        (path, difference, Failure::from(error).line())
    });
    let differing = comparison.findings.into_iter();
    let differing = differing.map(|found| (found.name, Some(found.difference), found.description));
    let mut worst = Vec::new();
    let findings = failed.chain(differing).map(|(path, difference, what)| {
        let (kind, severity) = classify(difference);
        worst.push(severity);
        Finding { path, kind, what }
    });
    let mut findings: Vec<_> = findings.collect();
    findings.sort_by(|a, b| a.path.cmp(&b.path));
    let report = Report {
        compared,
        findings: &findings,
    };
    print(format, &report, &findings, || table(&findings))?;
    if !quiet {
        let took = format!("{} ({})", text::span(took), text::rate(compared.bytes, took));
        note(summary(compared, &findings, how, &took));
    }
    super::end(worst)
}

/// Returns the name that programs know a difference by, and its severity. `None` stands for what could not be read.
fn classify(difference: Option<Difference>) -> (&'static str, Severity) {
    match difference {
        Some(Difference::Length) => ("length", Severity::Damaged),
        Some(Difference::Checksum) => ("checksum", Severity::Damaged),
        Some(Difference::Kind) => ("file_or_directory", Severity::Damaged),
        Some(Difference::OnlyLocal) => ("only_local", Severity::Incomplete),
        Some(Difference::OnlyRemote) => ("only_remote", Severity::Incomplete),
        Some(_) => ("content", Severity::Damaged),
        None => ("unreadable", Severity::Incomplete),
    }
}

/// Returns the words that people know a kind of finding by.
fn words(kind: &str) -> String {
    match kind {
        "content" | "length" | "checksum" => format!("{kind} differs"),
        "file_or_directory" => "kind differs".to_owned(),
        _ => kind.replace('_', " "),
    }
}

fn table(findings: &[Finding]) -> Table {
    Columns::of(findings)
        .words("kind", |one| words(one.kind))
        .names("path", |one| if one.path.is_empty() { "." } else { &one.path })
        .names("found", |one| &one.what)
        .table()
}

fn summary(compared: Counts, findings: &[Finding], how: &str, took: &str) -> String {
    let verdict = match findings.len() as u64 {
        0 => "no difference".to_owned(),
        number => text::count(number, "difference").to_uppercase(),
    };
    let bytes = text::size(compared.bytes);
    format!("compared {compared} {how}, {bytes} in {took}: {verdict}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_and_summary_are_pinned() {
        let findings = [
            Finding {
                path: String::new(),
                kind: classify(Some(Difference::Kind)).0,
                what: "a file here, a directory there".to_owned(),
            },
            Finding {
                path: "a\n".to_owned(),
                kind: classify(Some(Difference::Content)).0,
                what: "first at byte 7".to_owned(),
            },
        ];
        let expected = "\
KIND             PATH  FOUND
kind differs     .     a file here, a directory there
content differs  a\\n   first at byte 7
";
        assert_eq!(table(&findings).to_string(), expected);
        let mut compared = Counts::default();
        (compared.files, compared.directories, compared.bytes) = (2, 1, 9);
        assert_eq!(
            summary(compared, &findings, "byte by byte", "1.0 s (9 B/s)"),
            "compared 2 files and 1 directory byte by byte, 9 B in 1.0 s (9 B/s): 2 DIFFERENCES"
        );
    }
}
