//! The values of one scrape, and their text.

use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::durations::Durations;

/// The values of all metrics at one moment.
#[derive(Debug, Default)]
pub struct Scrape(Vec<Family>);

/// The series of one name.
#[derive(Debug)]
pub struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    series: Vec<(Vec<(&'static str, String)>, Value)>,
}

#[derive(Debug)]
enum Value {
    Number(f64),
    Histogram { sum: f64, buckets: Vec<(f64, u64)> },
}

impl Scrape {
    /// The media type of [`Self::into_text`].
    pub(crate) const CONTENT_TYPE: &str = prometheus_text::CONTENT_TYPE;

    /// Returns the gauge `name`, which is added at the first call.
    pub fn gauge(&mut self, name: &'static str, help: &'static str) -> &mut Family {
        self.family(name, help, MetricType::Gauge)
    }

    /// As [`Self::gauge`], for a counter. Its name gets the ending `_total`.
    pub fn counter(&mut self, name: &'static str, help: &'static str) -> &mut Family {
        self.family(name, help, MetricType::Counter)
    }

    /// Adds `durations` as a series of the histogram `name`.
    pub fn histogram(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: &[(&'static str, &str)],
        durations: &Durations,
    ) {
        let (sum, buckets) = durations.read();
        let family = self.family(name, help, MetricType::Histogram);
        family.push(labels, Value::Histogram { sum, buckets });
    }

    fn family(&mut self, name: &'static str, help: &'static str, kind: MetricType) -> &mut Family {
        let known = self.0.iter().position(|family| family.name == name);
        let at = known.unwrap_or_else(|| {
            let series = Vec::new();
            self.0.push(Family {
                name,
                help,
                kind,
                series,
            });
            self.0.len() - 1
        });
        &mut self.0[at]
    }

    /// Returns the values in Prometheus' text format.
    pub(crate) fn into_text(self) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(Box::new(self));
        // Writing to a String does not fail.
        let _ = prometheus_text::encode(&mut text, &registry);
        text
    }
}

impl Family {
    /// Adds the one series, which has no labels.
    pub fn is(&mut self, value: impl Into<u64>) {
        self.with(&[], value);
    }

    /// As [`Self::is`], for a time.
    pub fn seconds(&mut self, time: Duration) {
        self.seconds_with(&[], time);
    }

    /// As [`Self::with`], for a time.
    pub fn seconds_with(&mut self, labels: &[(&'static str, &str)], time: Duration) {
        self.push(labels, Value::Number(time.as_secs_f64()));
    }

    /// Adds the series with these labels.
    pub fn with(&mut self, labels: &[(&'static str, &str)], value: impl Into<u64>) {
        self.push(labels, Value::Number(value.into() as f64));
    }

    fn push(&mut self, labels: &[(&'static str, &str)], value: Value) {
        let labels = labels.iter().map(|(name, text)| (*name, (*text).to_owned()));
        self.series.push((labels.collect(), value));
    }
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for family in &self.0 {
            let mut encoder = encoder.encode_descriptor(family.name, family.help, None, family.kind)?;
            for (labels, value) in &family.series {
                let mut series = encoder.encode_family(labels)?;
                match (value, family.kind) {
                    (Value::Number(count), MetricType::Counter) => {
                        series.encode_counter::<NoLabelSet, _, f64>(count, None)
                    }
                    (Value::Number(number), _) => series.encode_gauge(number),
                    (Value::Histogram { sum, buckets }, _) => {
                        let count = buckets.iter().map(|(_, count)| count).sum();
                        series.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)
                    }
                }?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_up_to_and_including_its_bound() {
        let (durations, mut scrape) = (Durations::default(), Scrape::default());
        for millis in [100, 101, 60_000] {
            durations.record(Duration::from_millis(millis));
        }
        scrape.histogram("t", "", &[], &durations);
        let text = scrape.into_text();
        for line in [
            "\"0.03\"} 0\n",
            "\"0.1\"} 1\n",
            "\"0.3\"} 2\n",
            "\"+Inf\"} 3\n",
            "t_sum 60.201\n",
            "t_count 3\n",
        ] {
            assert!(text.contains(line), "{line} in {text}");
        }
    }

    #[test]
    fn the_name_of_a_disk_stays_a_label() {
        let mut scrape = Scrape::default();
        scrape.gauge("g", "").with(&[("disk", "/a\"} 1\nup{b=\"\\")], 2_u64);
        assert!(scrape.into_text().contains(r#"g{disk="/a\"} 1\nup{b=\"\\"} 2"#));
    }
}
