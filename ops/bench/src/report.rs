//! Prints measurements, as a table for people or as one JSON document.

use anyhow::{Context, Result};
use gabion_client::terminal::{Columns, Format};
use serde::{Deserialize, Serialize};

/// The rounds of one measured step.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Row {
    /// The name of the step.
    pub(crate) what: String,
    /// Bytes moved in each round.
    pub(crate) bytes: u64,
    /// Seconds of each round, in order.
    pub(crate) seconds: Vec<f64>,
    /// Median seconds.
    pub(crate) median: f64,
    /// Throughput over that of the step it is compared with, as the median of the rounds: 1 is equal, less is slower.
    pub(crate) ratio: Option<f64>,
    /// The range of `ratio` in the middle half of the rounds.
    pub(crate) spread: Option<Spread>,
    /// Median CPU seconds for each GiB, of all processes that took part.
    pub(crate) cpu_per_gib: Option<f64>,
    /// `cpu_per_gib` over that of the step it is compared with: 1 is equal, more uses more CPU.
    pub(crate) cpu_ratio: Option<f64>,
    /// The part of `cpu_per_gib` that the client has used.
    pub(crate) client_cpu_per_gib: Option<f64>,
}

/// The lower and upper quartile of a ratio.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, derive_more::Display)]
#[display("{low:.2} to {high:.2}")]
pub(crate) struct Spread {
    low: f64,
    high: f64,
}

/// Returns the speed of a step relative to its base, from the `seconds` that each took in the same rounds.
///
/// The two are compared within each round, because the machine's speed drifts from one round to the next.
pub(crate) fn speed_ratio(seconds: &[f64], base_seconds: &[f64]) -> (f64, Spread) {
    let ratios: Vec<f64> = base_seconds.iter().zip(seconds).map(|(base, own)| base / own).collect();
    let [low, middle, high] = [0.25, 0.5, 0.75].map(|share| percentile(&ratios, share));
    (middle, Spread { low, high })
}

/// Returns the order in which `count` competitors run in `round`. Each round begins with another one, because every step
/// leaves some work behind for the next.
pub(crate) fn rotation(round: usize, count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |turn| (turn + round) % count)
}

/// Calls `run` for each of `N` competitors in every round, in [`rotation`]. Returns the results of each competitor.
pub(crate) async fn interleave<const N: usize, T>(
    rounds: usize,
    mut run: impl AsyncFnMut(usize) -> Result<T>,
) -> Result<[Vec<T>; N]> {
    let mut results = [const { Vec::new() }; N];
    for competitor in (0..rounds).flat_map(|round| rotation(round, N)) {
        results[competitor].push(Box::pin(run(competitor)).await?);
    }
    Ok(results)
}

impl Row {
    /// Returns the row of a step whose rounds took `seconds`, compared with the same rounds of `base`, if given.
    pub(crate) fn new(what: impl Into<String>, bytes: u64, seconds: Vec<f64>, base: Option<&Self>) -> Self {
        let (ratio, spread) = base.map(|base| speed_ratio(&seconds, &base.seconds)).unzip();
        Self {
            what: what.into(),
            bytes,
            median: median(&seconds),
            seconds,
            ratio,
            spread,
            cpu_per_gib: None,
            cpu_ratio: None,
            client_cpu_per_gib: None,
        }
    }

    /// Returns the median of the `seconds` of each round, for each GiB.
    pub(crate) fn per_gib(&self, seconds: &[f64]) -> f64 {
        median(seconds) / (self.bytes as f64 / f64::from(1 << 30))
    }

    /// Returns the row with the CPU seconds of each round, compared with those of `base`.
    pub(crate) fn with_cpu(mut self, cpu: Option<&[f64]>, base: Option<&Self>) -> Self {
        self.cpu_per_gib = cpu.map(|seconds| self.per_gib(seconds));
        let of_base = base.and_then(|base| base.cpu_per_gib);
        self.cpu_ratio = self.cpu_per_gib.zip(of_base).map(|(own, base)| own / base);
        self
    }
}

/// Returns the median; of an even number of values, the mean of the middle two.
pub(crate) fn median(values: &[f64]) -> f64 {
    percentile(values, 0.5)
}

/// Returns the value below which the `share` of `values` lies, interpolated between neighbours.
pub(crate) fn percentile(values: &[f64], share: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let Some(last) = sorted.len().checked_sub(1) else {
        return f64::NAN;
    };
    let at = share * last as f64;
    let (below, above) = (sorted[at.floor() as usize], sorted[at.ceil() as usize]);
    below + (above - below) * at.fract()
}

/// Returns throughput rows as a table.
pub(crate) fn throughput(rows: &[Row]) -> String {
    let optional = |number: Option<f64>| number.map_or_else(String::new, |number| format!("{number:.2}"));
    Columns::of(rows)
        .words("what", |row| &row.what)
        .rounded("MiB/s", 0, |row| mib(row.bytes) / row.median)
        .rounded("seconds", 3, |row| row.median)
        .numbers("ratio", |row| optional(row.ratio))
        .numbers("spread", |row| {
            row.spread.map_or_else(String::new, |spread| spread.to_string())
        })
        .numbers("cpu s/GiB", |row| optional(row.cpu_per_gib))
        .numbers("cpu ratio", |row| optional(row.cpu_ratio))
        .numbers("client's s/GiB", |row| optional(row.client_cpu_per_gib))
        .text()
}

/// Returns `bytes` in MiB.
pub(crate) fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// The format in which results are printed.
pub(crate) struct Output(pub(crate) Format);

impl Output {
    /// Returns `results` as the text of `table`, or as JSON.
    pub(crate) fn show<T: Serialize + ?Sized>(&self, table: fn(&T) -> String, results: &T) -> String {
        match self.0 {
            Format::Table => table(results),
            _ => json(&results),
        }
    }
}

/// Returns `value` as one JSON document with a schema number.
pub(crate) fn json<T: Serialize>(value: &T) -> String {
    let document = serde_json::json!({ "schema": 1, "results": value });
    format!("{document}\n")
}

/// Parses a document that [`json`] returned.
pub(crate) fn read<T: serde::de::DeserializeOwned>(document: &str) -> Result<T> {
    #[derive(Deserialize)]
    struct Document<T> {
        results: T,
    }
    let document: Document<T> = serde_json::from_str(document).context("cannot parse the benchmark's results")?;
    Ok(document.results)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians_and_percentiles() {
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), 2.5);
        assert_eq!(percentile(&[1.0, 2.0, 3.0], 1.0), 3.0);
        let base = Row::new("base", 1, vec![1.0], None);
        assert_eq!(Row::new("half as fast", 1, vec![2.0], Some(&base)).ratio, Some(0.5));
    }

    #[test]
    fn a_drift_of_the_machine_cancels_out() {
        // The machine slows down in the middle of the third round. The medians are 4 and 1, but the two are equally fast.
        let (ratio, spread) = speed_ratio(&[1.0, 1.0, 4.0, 4.0, 4.0], &[1.0, 1.0, 1.0, 4.0, 4.0]);
        assert_eq!((ratio, spread.to_string().as_str()), (1.0, "1.00 to 1.00"));
        let (ratio, spread) = speed_ratio(&[1.0; 5], &[0.5, 0.9, 0.7, 0.6, 0.8]);
        assert_eq!((ratio, spread.to_string().as_str()), (0.7, "0.60 to 0.80"));
    }
}
