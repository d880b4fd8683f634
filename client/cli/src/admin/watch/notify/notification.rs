//! A notification, as one line of text and as JSON.

use gabion_client::terminal::output::SCHEMA;
use gabion_client::terminal::text;
use gabion_protocol::ClusterId;
use gabion_protocol::health::{Finding, FindingRecord, Severity};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// What has happened to a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub(super) enum Change {
    Began,
    Worsened,
    Ended,
    Test,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Notification {
    pub(super) change: Change,
    /// The finding. If it has ended, this is how it was last reported.
    pub(super) finding: Finding,
    pub(super) time_ms: i64,
}

impl Notification {
    pub(super) fn test(health: &str, time_ms: i64) -> Self {
        let summary = format!("notifications work, and the cluster's health is {health}");
        Self {
            change: Change::Test,
            finding: own_finding("TEST", Severity::Note, summary),
            time_ms,
        }
    }

    /// Returns one line without control characters.
    pub(super) fn text(&self) -> String {
        let word = match self.change {
            Change::Began | Change::Worsened | Change::Test => self.finding.severity.name(),
            Change::Ended => "resolved",
        };
        let Finding { code, summary, .. } = &self.finding;
        text::printable(&format!("Gabion {word} {code}: {summary}")).into_owned()
    }

    /// Returns the document that receivers get. Scripts rely on the names of its fields.
    pub(super) fn json(&self, cluster: ClusterId) -> String {
        // Chat services show the field `text`, and would take `<...>` for a link or a mention.
        let escaped = self.text().replace('&', "&amp;");
        let document = json!({
            "schema": SCHEMA,
            "event": self.change.to_string(),
            "cluster": cluster.to_string(),
            "time": text::rfc3339(self.time_ms),
            "text": escaped.replace('<', "&lt;").replace('>', "&gt;"),
            "finding": FindingRecord::new(&self.finding),
        });
        format!("{document}\n")
    }
}

/// Returns a finding that does not come from the masters.
pub(super) fn own_finding(code: &str, severity: Severity, summary: String) -> Finding {
    Finding {
        code: code.to_owned(),
        severity,
        summary,
        count: 1,
        subjects: Vec::new(),
        details: Vec::new(),
        command: "gabion admin health".to_owned(),
        age_ms: 0,
        muted_for_ms: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_is_pinned_and_names_are_not_markup() {
        let notification = Notification {
            change: Change::Ended,
            finding: own_finding("X", Severity::Error, "<b>&\n".to_owned()),
            time_ms: 0,
        };
        let cluster = ClusterId([1; 16]);
        let expected = json!({
            "schema": 1, "event": "ended", "cluster": cluster.to_string(), "time": "1970-01-01T00:00:00Z",
            "text": "Gabion resolved X: &lt;b&gt;&amp;\\n",
            "finding": {
                "code": "X", "severity": "error", "summary": "<b>&\n", "count": 1, "subjects": [], "details": [],
                "meaning": null, "advice": null, "command": "gabion admin health", "age_ms": 0, "muted_for_ms": null,
            },
        });
        let document: serde_json::Value = serde_json::from_str(&notification.json(cluster)).unwrap();
        assert_eq!(document, expected);
    }
}
