//! `gabion check`: whether a local tree and one on the cluster are equal, without fetching files if that is possible.

use gabion_client::procedures::compare::{self, Counts, Difference};
use gabion_client::terminal::failure::PARTIAL;
use gabion_client::terminal::{Columns, Failure, Table, print, text};
use serde::Serialize;

use crate::args::Check;
use crate::context::Context;
use crate::print::object;

/// A difference between the two trees, as JSON.
#[derive(Debug, Serialize)]
struct Finding {
    /// The path below both trees; empty for the trees themselves.
    path: String,
    /// `differs`, `missing` on the cluster, `extra` there, of another `kind`, or `unreadable`.
    found: &'static str,
    why: String,
}

pub(crate) async fn run(context: &Context, check: Check) -> Result<(), Failure> {
    let options = compare::Options::default()
        .selection(check.patterns.selection(check.dereference))
        .jobs(check.parallel.jobs);
    let comparison = compare::trees(
        &context.client,
        &check.local,
        &check.remote,
        &options,
        &context.control(),
    )
    .await?;
    let unreadable = |path, failure: Failure| Finding {
        path,
        found: "unreadable",
        why: failure.line(),
    };
    let unlisted = comparison.unlisted.into_iter();
    let mut findings: Vec<_> = unlisted.map(|(path, error)| unreadable(path, error.into())).collect();
    for (path, error) in comparison.unread {
        match Failure::from(error) {
            failure if failure.concerns_all() => return Err(failure),
            failure => findings.push(unreadable(path, failure)),
        }
    }
    findings.extend(comparison.findings.into_iter().map(|finding| Finding {
        path: finding.name,
        found: word(finding.difference),
        why: finding.description,
    }));
    findings.sort_by(|a, b| a.path.cmp(&b.path));
    let report = object()
        .with("compared", &comparison.counts)
        .with("differences", &findings);
    print(check.printing.output, &report, &findings, || table(&findings))?;
    context.say(&summary(&comparison.counts, &findings));
    findings.is_empty().ok_or(Failure::Told { exit_code: PARTIAL })
}

fn word(difference: Difference) -> &'static str {
    match difference {
        Difference::OnlyLocal => "missing",
        Difference::OnlyRemote => "extra",
        Difference::Kind => "kind",
        _ => "differs",
    }
}

fn table(findings: &[Finding]) -> Table {
    Columns::of(findings)
        .words("found", |one| one.found)
        .names("path", |one| if one.path.is_empty() { "." } else { &one.path })
        .names("why", |one| &one.why)
        .table()
}

fn summary(counts: &Counts, findings: &[Finding]) -> String {
    let fetched = match counts.fetched {
        0 => "nothing downloaded".to_owned(),
        number => format!("{} downloaded because no hash was known", text::count(number, "file")),
    };
    let verdict = match findings.len() as u64 {
        0 => "no differences".to_owned(),
        number => text::count(number, "difference"),
    };
    let bytes = text::size(counts.bytes);
    format!("compared {counts}, {bytes}, by size and hash, {fetched}: {verdict}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_and_summary_are_pinned() {
        let findings = [
            Finding {
                path: String::new(),
                found: word(Difference::Kind),
                why: "a file locally, but a directory on the cluster".to_owned(),
            },
            Finding {
                path: "a\n".to_owned(),
                found: word(Difference::OnlyLocal),
                why: "a file that exists only locally".to_owned(),
            },
        ];
        let expected = "\
FOUND    PATH  WHY
kind     .     a file locally, but a directory on the cluster
missing  a\\n   a file that exists only locally
";
        assert_eq!(table(&findings).to_string(), expected);
        let mut counts = Counts::default();
        (counts.files, counts.directories, counts.bytes) = (2, 1, 9);
        assert_eq!(
            summary(&counts, &findings),
            "compared 2 files and 1 directory, 9 B, by size and hash, nothing downloaded: 2 differences"
        );
    }
}
