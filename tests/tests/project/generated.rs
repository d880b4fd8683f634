//! The parts of the manual that are generated from the code are up to date.

use std::path::Path;

use gabion_protocol::health::{CHECKS, Check};

use super::manual::TOP;

/// If this variable is set, the tests write the pages instead of only comparing them.
const WRITE: &str = "GABION_WRITE_MANUAL";
const BEGIN: &str = "<!-- Generated from the code. To update it, run: GABION_WRITE_MANUAL=1 ops/test generated -->\n";
const END: &str = "<!-- End of the generated part. -->\n";

/// Checks that the generated part of `page` is `text`.
#[track_caller]
pub(crate) fn assert_generated(page: &str, text: &str) {
    let path = Path::new(TOP).join(page);
    let written = std::fs::read_to_string(&path).expect("the page can be read");
    let (before, rest) = written.split_once(BEGIN).expect("the page has a generated part");
    let (_, after) = rest.split_once(END).expect("the generated part ends");
    let expected = format!("{before}{BEGIN}{text}\n{END}{after}");
    if std::env::var_os(WRITE).is_some() {
        return std::fs::write(&path, expected).expect("the page can be written");
    }
    let difference = written.lines().zip(expected.lines()).find(|(old, new)| old != new);
    assert!(
        written == expected,
        "{page} is outdated at {difference:?}; set {WRITE}=1 to regenerate it"
    );
}

#[test]
fn the_reference_explains_every_finding() {
    let section = |check: &Check| {
        let Check {
            code,
            exit_code,
            when,
            meaning,
            advice,
            ..
        } = check;
        let severity = check.severity_text();
        format!(
            "\n### {code}\n\n{when}\n\n\
             - **Severity:** {severity}, exit code {exit_code}.\n\
             - **What it means:** {meaning}\n\
             - **What to do:** {advice}\n"
        )
    };
    assert_generated(
        "docs/reference/health.md",
        &CHECKS.iter().map(section).collect::<String>(),
    );
}
