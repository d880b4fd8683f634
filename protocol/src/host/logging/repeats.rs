//! Decides which log lines are repetitions. It has no clock: the caller ends each period.
//!
//! A line is logged once for as long as it recurs in every period. One statement may also log only a limited number of new
//! lines in a period, because a failing disk can produce a different line for each of its chunks.

use std::collections::HashMap;
use std::hash::Hash;

/// The most lines that one statement logs in a period.
const NEW_LINES_MAX: usize = 100;

/// The recent lines of each statement `S`.
pub(super) struct Repeats<S> {
    statements: HashMap<S, Recent>,
    /// Counts the suppressed lines of all statements, to tell their order.
    sequence: u64,
}

#[derive(Default)]
struct Recent {
    /// The lines that were logged, each with whether it has occurred in this period.
    lines: HashMap<String, bool>,
    logged: usize,
    suppressed: u64,
    last_suppressed: String,
    last_sequence: u64,
}

/// The lines of one statement that were left out in a period.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Summary<S> {
    pub(super) statement: S,
    pub(super) count: u64,
    pub(super) last: String,
}

impl<S: Eq + Hash + Clone> Repeats<S> {
    pub(super) fn new() -> Self {
        Self {
            statements: HashMap::new(),
            sequence: 0,
        }
    }

    /// Records `line`, and returns whether to log it.
    pub(super) fn admit(&mut self, statement: S, line: String) -> bool {
        let recent = self.statements.entry(statement).or_default();
        if let Some(has_occurred) = recent.lines.get_mut(&line) {
            *has_occurred = true;
        } else if recent.logged < NEW_LINES_MAX {
            recent.logged += 1;
            recent.lines.insert(line, true);
            return true;
        }
        recent.suppressed += 1;
        self.sequence += 1;
        (recent.last_suppressed, recent.last_sequence) = (line, self.sequence);
        false
    }

    /// Returns the summaries of this period, and forgets the lines that did not occur in it. The summaries are in the order
    /// of their latest lines, so that the log ends with the current state of a disk that fails and recovers repeatedly.
    pub(super) fn end_period(&mut self) -> Vec<Summary<S>> {
        let mut summaries = Vec::new();
        self.statements.retain(|statement, recent| {
            if recent.suppressed > 0 {
                let summary = Summary {
                    statement: statement.clone(),
                    count: std::mem::take(&mut recent.suppressed),
                    last: std::mem::take(&mut recent.last_suppressed),
                };
                summaries.push((recent.last_sequence, summary));
            }
            recent.logged = 0;
            recent.lines.retain(|_, has_occurred| std::mem::take(has_occurred));
            !recent.lines.is_empty()
        });
        summaries.sort_by_key(|(sequence, _)| *sequence);
        summaries.into_iter().map(|(_, summary)| summary).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(repeats: &mut Repeats<u8>) -> Vec<u64> {
        repeats.end_period().iter().map(|summary| summary.count).collect()
    }

    #[test]
    fn a_line_is_logged_again_only_after_a_period_without_it() {
        let mut repeats = Repeats::new();
        assert!(repeats.admit(1, "full".to_owned()));
        for _ in 0..3 {
            assert!(!repeats.admit(1, "full".to_owned()));
            assert!(!repeats.admit(1, "full".to_owned()));
            assert_eq!(counts(&mut repeats), [2]);
        }
        assert!(counts(&mut repeats).is_empty());
        assert!(repeats.statements.is_empty());
        assert!(repeats.admit(1, "full".to_owned()));
    }

    #[test]
    fn summaries_are_in_the_order_of_their_latest_lines() {
        let mut repeats = Repeats::new();
        for statement in (0..20).chain(0..20).chain((0..20).rev()) {
            repeats.admit(statement, "same".to_owned());
        }
        let summaries = repeats.end_period();
        assert!(summaries.iter().map(|summary| summary.statement).eq((0..20).rev()));
    }

    #[test]
    fn a_flood_of_different_lines_is_limited_and_hides_no_other_statement() {
        let mut repeats = Repeats::new();
        for period in 0..3 {
            let logged = (0..1000).filter(|chunk| repeats.admit(1, format!("{period}/{chunk}")));
            assert_eq!(logged.count(), NEW_LINES_MAX);
            assert!(repeats.admit(2, period.to_string()));
            let expected = Summary {
                statement: 1,
                count: 1000 - NEW_LINES_MAX as u64,
                last: format!("{period}/999"),
            };
            assert_eq!(repeats.end_period(), [expected]);
            assert_eq!(repeats.statements[&1].lines.len(), NEW_LINES_MAX);
        }
    }
}
