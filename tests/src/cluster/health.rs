//! The cluster's findings and events, as an operator's commands print them.

use serde_json::Value;

use super::Cluster;
use crate::wait::{DEADLINE, try_until};

impl Cluster {
    /// Waits until `gabion admin health` exits with `exit_code` and shows the finding `code` as a warning or an error, and
    /// returns that finding.
    ///
    /// # Panics
    /// If that takes longer than [`DEADLINE`].
    #[track_caller]
    pub fn await_finding(&self, code: &str, exit_code: i32) -> Value {
        self.await_health(&format!("{code} with exit code {exit_code}"), |findings, exited| {
            let is_it = |finding: &&Value| finding["code"] == code && finding["severity"] != "note";
            findings.iter().find(is_it).filter(|_| exited == exit_code).cloned()
        })
    }

    /// Waits until `gabion admin health` does not show the finding `code`.
    ///
    /// # Panics
    /// If that takes longer than [`DEADLINE`].
    #[track_caller]
    pub fn await_no_finding(&self, code: &str) {
        self.await_health(&format!("the end of {code}"), |findings, _| {
            let stands = |finding: &Value| finding["code"] == code || finding["code"] == "NO_LEADER";
            (!findings.iter().any(stands)).then_some(())
        });
    }

    #[track_caller]
    fn await_health<T>(&self, what: &str, wanted: impl Fn(&[Value], i32) -> Option<T>) -> T {
        let mut last = String::new();
        let found = try_until(DEADLINE, || {
            let outcome = self.operator().args(["admin", "health", "-o", "json"]).run();
            last = outcome.to_string();
            wanted(outcome.json()["findings"].as_array()?, outcome.code())
        });
        let Some(found) = found else {
            panic!("waited in vain for {what}: {last}")
        };
        found
    }

    /// Returns all events, oldest first.
    ///
    /// # Panics
    /// If the command fails.
    #[must_use]
    pub fn events(&self) -> Vec<Value> {
        let listed = self.operator().args(["admin", "events", "--since", "1d", "-o", "json"]);
        listed.run().ok().json()["events"].as_array().expect("a list").clone()
    }
}
