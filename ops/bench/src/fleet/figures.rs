//! The results of the scenarios, each with its goal if it has one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::terminal::{Columns, or_dash};
use parking_lot::Mutex;
use serde::Serialize;

use super::options::Scenario;
use crate::report;

/// A scenario is inconclusive if the simulator's timers are later than this at the 99th percentile, in milliseconds.
const LATENESS_MS_MAX: f64 = 100.0;

/// One result.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Figure {
    scenario: String,
    what: String,
    /// `None` if what was to be measured failed, or did not happen in time.
    value: Option<f64>,
    at_most: Option<f64>,
    at_least: Option<f64>,
    /// Whether the simulator was too slow for times and rates to count.
    is_inconclusive: bool,
}

impl Figure {
    fn goal(&self) -> String {
        let most = self.at_most.map(|goal| format!("at most {goal}"));
        let goal = most.or_else(|| self.at_least.map(|goal| format!("at least {goal}")));
        goal.unwrap_or_default()
    }

    fn verdict(&self) -> &'static str {
        let is_met =
            |value| self.at_most.is_none_or(|goal| value <= goal) && self.at_least.is_none_or(|goal| value >= goal);
        match self.value.is_some_and(is_met) {
            _ if self.at_most.or(self.at_least).is_none() => "",
            _ if self.is_inconclusive => "inconclusive",
            true => "met",
            false => "missed",
        }
    }
}

/// The results of one scenario.
#[derive(Debug)]
pub(super) struct Figures {
    scenario: Scenario,
    pub(super) list: Vec<Figure>,
}

impl Figures {
    pub(super) fn of(scenario: Scenario) -> Self {
        Self {
            scenario,
            list: Vec::new(),
        }
    }

    /// Adds a result without a goal, and returns it.
    pub(super) fn add(&mut self, what: &str, value: impl Into<Option<f64>>) -> &mut Figure {
        let at = self.list.len();
        self.list.push(Figure {
            scenario: self.scenario.to_string(),
            what: what.to_owned(),
            value: value.into().filter(|value| value.is_finite()),
            at_most: None,
            at_least: None,
            is_inconclusive: false,
        });
        &mut self.list[at]
    }

    /// Adds a result that should be at most `goal`.
    pub(super) fn add_at_most(&mut self, what: &str, value: impl Into<Option<f64>>, goal: f64) {
        self.add(what, value).at_most = Some(goal);
    }

    /// Adds a result that should be at least `goal`.
    pub(super) fn add_at_least(&mut self, what: &str, value: impl Into<Option<f64>>, goal: f64) {
        self.add(what, value).at_least = Some(goal);
    }

    /// Adds how late the simulator's timers were, from samples in milliseconds.
    pub(super) fn judge_timers(&mut self, late_ms: &[f64]) {
        let late = report::percentile(late_ms, 0.99);
        self.add("simulator's timers late, p99 ms", late);
        for figure in &mut self.list {
            figure.is_inconclusive = late > LATENESS_MS_MAX;
        }
    }
}

/// Collects how many milliseconds late this process's timers fire, for as long as the result is kept.
pub(super) fn watch_timers() -> Arc<Mutex<Vec<f64>>> {
    const PERIOD: Duration = Duration::from_millis(50);
    let samples = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::downgrade(&samples);
    tokio::spawn(async move {
        loop {
            let began = Instant::now();
            tokio::time::sleep(PERIOD).await;
            let Some(samples) = kept.upgrade() else { return };
            // A long stall counts for every timer that it has delayed.
            let late = began.elapsed().saturating_sub(PERIOD);
            let delayed = (0..).map_while(|earlier| late.checked_sub(PERIOD * earlier));
            samples.lock().extend(delayed.map(|late| late.as_secs_f64() * 1000.0));
        }
    });
    samples
}

/// Returns the results as a table.
pub(crate) fn table(figures: &[Figure]) -> String {
    let number = |value: f64| format!("{value:.*}", if value.fract() == 0.0 || value >= 100.0 { 0 } else { 2 });
    Columns::of(figures)
        .words("scenario", |figure| &figure.scenario)
        .words("what", |figure| &figure.what)
        .numbers("measured", |figure| or_dash(figure.value.map(number)))
        .words("goal", Figure::goal)
        .words("result", Figure::verdict)
        .text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_goal_is_met_only_by_a_value_from_a_punctual_simulator() {
        let verdicts = |late_ms| {
            let mut figures = Figures::of(Scenario::Idle);
            figures.add_at_most("", 2.0, 2.0);
            figures.add_at_least("", 2.0, 3.0);
            figures.add_at_most("", None, 2.0);
            figures.judge_timers(&[late_ms]);
            Vec::from_iter(figures.list.iter().map(Figure::verdict))
        };
        assert_eq!(verdicts(100.0), ["met", "missed", "missed", ""]);
        assert_eq!(verdicts(101.0), ["inconclusive", "inconclusive", "inconclusive", ""]);
    }
}
