//! Findings as text and as JSON.

use std::time::Duration;

use serde::Serialize;

use crate::messages::master::{Finding, Overview, Severity};
use crate::text::{printable, rough_span};

/// The command that prints the detailed report, which therefore does not recommend it.
const DETAIL_COMMAND: &str = "gabion admin health --detail";

/// Returns the health of the cluster as lines of text. Warnings and errors come with their meaning and the next
/// command, notes and muted findings in one line each. With `detail`, all come in full, with a line for each subject.
#[must_use]
pub fn render(overview: &Overview, detail: bool) -> String {
    let mut lines = vec![format!("health: {}", overview.health())];
    if !overview.is_from_leader() {
        lines.push(format!(
            "No leader responded, so this report shows only what m{} knows.",
            overview.made_by
        ));
    }
    let mut was_full = true;
    for finding in &overview.findings {
        let is_full = detail || (finding.severity > Severity::Note && !finding.is_muted());
        if was_full {
            lines.push(String::new());
        }
        was_full = is_full;
        lines.push(finding.headline());
        if detail {
            lines.extend(finding.details.iter().map(|line| format!("  - {}", printable(line))));
        }
        if is_full {
            if let Some(check) = finding.check() {
                lines.push(format!("  means: {}", check.meaning));
                lines.push(format!("  to do: {}", check.advice));
            }
            if !(detail && finding.command == DETAIL_COMMAND) {
                lines.push(format!("  next:  {}", printable(&finding.command)));
            }
        }
    }
    lines.join("\n") + "\n"
}

impl Finding {
    /// Returns the finding in one line that is safe to print: `warning SERVER_LOST: 1 chunkserver lost: c3 (for 5 min)`.
    #[must_use]
    pub fn headline(&self) -> String {
        let span = |millis| rough_span(Duration::from_millis(millis));
        let (word, times) = match (self.muted_for_ms, self.age_ms) {
            (Some(left), _) => ("muted", format!(" (muted for another {})", span(left))),
            (None, 0..1000) => (self.severity.name(), String::new()),
            (None, age) => (self.severity.name(), format!(" (for {})", span(age))),
        };
        printable(&format!("{word} {}: {}{times}", self.code, self.summary)).into_owned()
    }
}

/// The health of the cluster as a JSON document. Scripts rely on the names of its fields.
#[derive(Debug, Serialize)]
pub struct HealthRecord<'a> {
    health: &'static str,
    cluster: String,
    leader: Option<u64>,
    made_by: u64,
    made_at_ms: i64,
    findings: Vec<FindingRecord<'a>>,
}

impl<'a> HealthRecord<'a> {
    /// Returns the document for `overview`.
    #[must_use]
    pub fn new(overview: &'a Overview) -> Self {
        let record = |finding: &'a Finding| FindingRecord {
            caused_by: overview.cause_of(finding).map(|cause| cause.code.as_str()),
            ..FindingRecord::new(finding)
        };
        Self {
            health: overview.health(),
            cluster: overview.cluster.to_string(),
            leader: overview.leader.map(|leader| leader.0),
            made_by: overview.made_by.0,
            made_at_ms: overview.made_at_ms,
            findings: overview.findings.iter().map(record).collect(),
        }
    }
}

/// A finding as a JSON object. Scripts rely on the names of its fields.
#[derive(Debug, Serialize)]
pub struct FindingRecord<'a> {
    code: &'a str,
    severity: &'static str,
    summary: &'a str,
    count: u64,
    subjects: &'a [String],
    details: &'a [String],
    meaning: Option<&'static str>,
    advice: Option<&'static str>,
    command: &'a str,
    age_ms: u64,
    muted_for_ms: Option<u64>,
    /// The code of the finding that has probably caused this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    caused_by: Option<&'a str>,
}

impl<'a> FindingRecord<'a> {
    /// Returns the object for `finding`.
    #[must_use]
    pub fn new(finding: &'a Finding) -> Self {
        Self {
            code: &finding.code,
            severity: finding.severity.name(),
            summary: &finding.summary,
            count: finding.count,
            subjects: &finding.subjects,
            details: &finding.details,
            meaning: finding.check().map(|check| check.meaning),
            advice: finding.check().map(|check| check.advice),
            command: &finding.command,
            age_ms: finding.age_ms,
            muted_for_ms: finding.muted_for_ms,
            caused_by: None,
        }
    }
}
