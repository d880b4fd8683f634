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
    /// Median throughput over that of the step it is compared with: 1 is equal, less is slower.
    pub(crate) ratio: Option<f64>,
    /// Median CPU seconds for each GiB, of all processes that took part.
    pub(crate) cpu_per_gib: Option<f64>,
    /// `cpu_per_gib` over that of the step it is compared with: 1 is equal, more uses more CPU.
    pub(crate) cpu_ratio: Option<f64>,
}

impl Row {
    /// Returns the row of a step whose rounds took `seconds`, compared with the median of `base`, if given.
    pub(crate) fn new(what: impl Into<String>, bytes: u64, seconds: Vec<f64>, base: Option<&Self>) -> Self {
        let median = median(&seconds);
        Self {
            what: what.into(),
            bytes,
            seconds,
            median,
            ratio: base.map(|base| base.median / median),
            cpu_per_gib: None,
            cpu_ratio: None,
        }
    }

    /// Returns the row with the CPU seconds of each round, compared with those of `base`.
    pub(crate) fn with_cpu(mut self, cpu: Option<&[f64]>, base: Option<&Self>) -> Self {
        let gib = self.bytes as f64 / f64::from(1 << 30);
        self.cpu_per_gib = cpu.map(|seconds| median(seconds) / gib);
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

/// Returns throughput rows as text in `format`.
pub(crate) fn throughput(format: Format, rows: &[Row]) -> String {
    if format != Format::Table {
        return json(&rows);
    }
    let optional = |number: Option<f64>| number.map_or_else(String::new, |number| format!("{number:.2}"));
    Columns::of(rows)
        .words("what", |row| &row.what)
        .rounded("MiB/s", 0, |row| mib(row.bytes) / row.median)
        .rounded("seconds", 3, |row| row.median)
        .numbers("ratio", |row| optional(row.ratio))
        .numbers("cpu s/GiB", |row| optional(row.cpu_per_gib))
        .numbers("cpu ratio", |row| optional(row.cpu_ratio))
        .text()
}

/// Returns `bytes` in MiB.
pub(crate) fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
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
}
