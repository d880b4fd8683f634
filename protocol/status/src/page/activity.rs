//! The last hour in four small graphs.
//!
//! The SVG of a graph is stretched to the width of its tile, which would distort any text in it. So the labels of the
//! axes are HTML, and the style sheet lines them up with the grid.

use gabion_protocol::health::Activity;
use gabion_protocol::text::size;
use maud::{Html, html};

/// The height of a graph in its own units. Its width is one unit for each period.
const HEIGHT: u128 = 100;
/// The length of the time axis.
const MINUTES: u64 = Activity::PERIOD.as_secs() * Activity::PERIODS as u64 / 60;

/// The unit of a graph's values.
#[derive(Debug, Clone, Copy)]
enum Unit {
    BytesPerSecond,
    PerSecond,
    Microseconds,
}

impl Unit {
    /// Formats `value` with its unit. A duration of 0 means that there was no request to measure.
    fn format(self, value: u64) -> String {
        match (self, value) {
            (Self::BytesPerSecond, _) => format!("{}/s", size(value)),
            (Self::PerSecond, _) => format!("{value}/s"),
            (Self::Microseconds, 0) => "–".to_owned(),
            (Self::Microseconds, 1..1_000_000) => format!("{} ms", value as f64 / 1e3),
            (Self::Microseconds, _) => format!("{} s", value as f64 / 1e6),
        }
    }

    /// Returns the top of the value axis: a round number that is at least `peak`, and whose half is round too.
    fn axis_top(self, peak: u64) -> u64 {
        let decimal = |least: u64| {
            (0..u64::MAX.ilog10())
                .flat_map(|exponent| [2_u64, 4, 10].map(|factor| factor * 10_u64.pow(exponent)))
                .find(|top| *top >= least)
        };
        let top = match self {
            Self::BytesPerSecond => peak.max(1024).checked_next_power_of_two(),
            Self::PerSecond => decimal(peak),
            Self::Microseconds => decimal(peak.max(1000)),
        };
        top.unwrap_or(u64::MAX)
    }
}

/// Returns the graphs of `periods`; nothing before the first has ended.
pub(super) fn graphs(periods: &[Activity]) -> Html {
    let periods = &periods[periods.len().saturating_sub(Activity::PERIODS)..];
    let of = |value: fn(&Activity) -> u64| periods.iter().map(value).collect::<Vec<_>>();
    let read = of(|period| period.read_bytes_per_second);
    let written = of(|period| period.written_bytes_per_second);
    let commands = of(|period| period.commands_per_second);
    let latency = of(|period| period.command_p99_micros);
    html! {
        @if !periods.is_empty() {
            h2 { "The last hour" }
            div.tiles.graphs {
                (graph("Read throughput", &read, Unit::BytesPerSecond))
                (graph("Write throughput, including replication", &written, Unit::BytesPerSecond))
                (graph("Metadata changes", &commands, Unit::PerSecond))
                (graph("Latency of metadata changes, 99th percentile", &latency, Unit::Microseconds))
            }
        }
    }
}

/// Returns a graph that ends at its right edge, with both axes, and with its latest and highest value as text.
fn graph(title: &str, values: &[u64], unit: Unit) -> Html {
    let peak = values.iter().copied().max().unwrap_or(0);
    let top = unit.axis_top(peak);
    let (width, middle) = (Activity::PERIODS, HEIGHT / 2);
    let grid = format!("M0 0H{width}M0 {middle}H{width}M{} 0V{HEIGHT}", width / 2);
    let mut line = format!("M{} {HEIGHT}", width - values.len());
    for value in values {
        line += &format!("V{}h1", HEIGHT - u128::from(*value) * HEIGHT / u128::from(top));
    }
    html! {
        section {
            h2 { (title) }
            div.headline {
                b { (unit.format(values.last().copied().unwrap_or(0))) }
                small { "peak " (unit.format(peak)) }
            }
            div.plot aria-hidden="true" {
                div.values { small { (unit.format(top)) } small { (unit.format(top / 2)) } small { "0" } }
                svg viewBox={ "0 0 " (width) " " (HEIGHT) } preserveAspectRatio="none" {
                    path.grid d=(grid) {}
                    path d={ (line) "V" (HEIGHT) } {}
                }
                div.times { small { (MINUTES) " min ago" } small { (MINUTES / 2) " min ago" } small { "now" } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_graph_is_scaled_to_its_axis_and_ends_at_the_right() {
        let drawn = graph("Changes", &[0, 30, 20], Unit::PerSecond).into_string();
        assert!(drawn.contains("M117 100V100h1V25h1V50h1V100"), "{drawn}");
        for unit in [Unit::BytesPerSecond, Unit::PerSecond, Unit::Microseconds] {
            let drawn = graph("Read", &[0, u64::MAX, u64::MAX / 2 + 1], unit).into_string();
            assert!(drawn.contains("M117 100V100h1V0h1V50h1V100"), "{drawn}");
        }
        assert!(graphs(&[Activity::default(); 500]).into_string().len() < 6000);
    }

    #[test]
    fn the_axes_have_round_labels_with_units() {
        let labels = |texts: [&str; 3]| texts.map(|text| format!("<small>{text}</small>")).concat();
        for (unit, peak, top, middle) in [
            (Unit::BytesPerSecond, 0, "1.0 KiB/s", "512 B/s"),
            (Unit::BytesPerSecond, 50 << 20, "64 MiB/s", "32 MiB/s"),
            (Unit::PerSecond, 0, "2/s", "1/s"),
            (Unit::PerSecond, 100, "100/s", "50/s"),
            (Unit::PerSecond, 101, "200/s", "100/s"),
            (Unit::Microseconds, 0, "1 ms", "0.5 ms"),
            (Unit::Microseconds, 30_000, "40 ms", "20 ms"),
            (Unit::Microseconds, 1_000_000, "1 s", "500 ms"),
        ] {
            let drawn = graph("", &[peak], unit).into_string();
            assert!(drawn.contains(&labels([top, middle, "0"])), "{drawn}");
            assert!(drawn.contains(&labels(["60 min ago", "30 min ago", "now"])), "{drawn}");
        }
    }
}
