//! How the space in use has grown, and when the cluster will be full.

use crate::ids::StateTime;
use crate::messages::master::{Capacity, Overview};

/// The length of a day.
pub const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// The days from which the forecast is made.
pub const FORECAST_DAYS: u64 = 90;
/// The fewest days that allow a forecast. A shorter time would mistake a weekly rhythm for a trend.
const DAYS_MIN: u64 = 7;
/// The farthest that the forecast looks ahead.
const DAYS_LEFT_MAX: f64 = 3650.0;

/// The history of the space in use, with a forecast.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Growth {
    /// The daily samples, the oldest first. Each has a time in milliseconds since 1970, and the bytes in use.
    pub samples: Vec<(i64, u64)>,
    /// The slope of the line that best fits the recent samples; `None` if there are too few.
    pub bytes_per_day: Option<i64>,
    /// The days until no space is left at that rate; `None` unless that is within ten years.
    pub days_left: Option<u64>,
    /// That time, in milliseconds since 1970.
    pub full_at_ms: Option<i64>,
}

impl Growth {
    /// Dates the masters' `history`, and makes a forecast from it. Only space that fits the `capacity` for new files counts as free.
    #[must_use]
    pub fn new(overview: &Overview, history: &[(StateTime, u64)], capacity: Capacity) -> Self {
        let (fleet, replicas) = (
            &overview.fleet,
            overview.defaults.map_or(1, |defaults| defaults.replicas),
        );
        let free = fleet
            .bytes_free
            .min(capacity.bytes_free.saturating_mul(replicas.into()));
        let age = |at: StateTime| overview.now.0.saturating_sub(at.0);
        let recent = history.iter().filter(|(at, _)| age(*at) <= FORECAST_DAYS * DAY_MS);
        let recent = Vec::from_iter(recent.map(|(at, bytes)| (-(age(*at) as f64) / DAY_MS as f64, *bytes as f64)));
        let slope = slope(&recent);
        let days = match free {
            0 => Some(0.0),
            _ => slope.filter(|slope| *slope > 0.0).map(|slope| free as f64 / slope),
        };
        let days = days.filter(|days| *days <= DAYS_LEFT_MAX && fleet.bytes_total > 0);
        let dated = |(at, bytes): &(StateTime, u64)| (overview.made_at_ms.saturating_sub_unsigned(age(*at)), *bytes);
        Self {
            samples: history.iter().map(dated).collect(),
            bytes_per_day: slope.map(|slope| slope.round() as i64),
            days_left: days.map(|days| days.ceil() as u64),
            full_at_ms: days.map(|days| overview.made_at_ms.saturating_add((days * DAY_MS as f64) as i64)),
        }
    }

    /// Returns the forecast in a sentence.
    #[must_use]
    pub fn forecast(&self) -> String {
        if self.days_left == Some(0) {
            return "No space is left for new files.".to_owned();
        }
        let Some(rate) = self.bytes_per_day else {
            return format!("A forecast needs {DAYS_MIN} days of history.");
        };
        let size = crate::text::size(rate.unsigned_abs());
        match self.days_left {
            Some(days) => format!(
                "Use grows by {size} a day. At that rate, the cluster is full in {}.",
                crate::text::count(days, "day")
            ),
            None if rate > 0 => format!("Use grows by {size} a day."),
            None => "Use is not growing.".to_owned(),
        }
    }
}

/// Returns the slope of the least-squares line through `points`, if they span enough days.
fn slope(points: &[(f64, f64)]) -> Option<f64> {
    let (first, last) = (points.first()?, points.last()?);
    if last.0 - first.0 < DAYS_MIN as f64 {
        return None;
    }
    let mean = points.iter().map(|(day, _)| day).sum::<f64>() / points.len() as f64;
    // Subtracting the first value makes the slope of constant use exactly zero.
    let covariance: f64 = points.iter().map(|(day, bytes)| (day - mean) * (bytes - first.1)).sum();
    Some(covariance / points.iter().map(|(day, _)| (day - mean).powi(2)).sum::<f64>())
}
