//! Builds a finding from its subjects, and bounds its size.

use super::checks::Check;
use crate::limits::{FINDING_DETAILS_MAX, HEALTH_TEXT_BYTES_MAX};
use crate::messages::master::Finding;
use crate::text::{count, cut};

/// Subjects that a summary names.
const NAMED_MAX: usize = 3;

/// Masters or chunkservers by name, each with a description of its problem.
pub type Subjects = Vec<(String, String)>;

/// Returns a finding about `count` things; `None` if that is 0. `command` is what follows `gabion`.
pub(super) fn finding(
    check: &Check,
    count: u64,
    summary: String,
    details: Vec<String>,
    command: &str,
) -> Option<Finding> {
    (count > 0).then(|| Finding {
        code: check.code.to_owned(),
        severity: check.severity,
        summary,
        count,
        subjects: Vec::new(),
        details,
        command: format!("gabion {command}"),
        age_ms: 0,
        muted_for_ms: None,
    })
}

/// Returns a finding such as `2 chunkservers lost: c2, c3`; `None` without subjects.
pub(super) fn about(
    check: &Check,
    (noun, state): (&str, &str),
    mut subjects: Subjects,
    command: &str,
) -> Option<Finding> {
    subjects.sort();
    let details = lines(&subjects);
    let subjects: Vec<String> = subjects.into_iter().map(|(name, _)| name).collect();
    let number = subjects.len() as u64;
    let summary = format!("{} {state}: {}", count(number, noun), some_of(&subjects));
    finding(check, number, summary, details, command).map(|finding| Finding { subjects, ..finding })
}

pub(super) fn lines(subjects: &Subjects) -> Vec<String> {
    subjects.iter().map(|(name, what)| format!("{name}: {what}")).collect()
}

/// Lists the first few of `names`, and counts the others.
pub(super) fn some_of(names: &[String]) -> String {
    match names.split_at_checked(NAMED_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// Bounds the size of a finding, whatever the size of the cluster and the length of its names.
pub(super) fn shorten(finding: &mut Finding) {
    finding.subjects.truncate(FINDING_DETAILS_MAX);
    if let more @ 1.. = finding.details.len().saturating_sub(FINDING_DETAILS_MAX) {
        finding.details.truncate(FINDING_DETAILS_MAX);
        finding.details.push(format!("and {more} more"));
    }
    let texts = finding.subjects.iter_mut().chain(&mut finding.details);
    for text in texts.chain([&mut finding.summary]) {
        text.truncate(cut(text, HEALTH_TEXT_BYTES_MAX).len());
    }
}
