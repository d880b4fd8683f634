//! The last hour in four small graphs.

use gabion_protocol::health::Activity;
use gabion_protocol::text::size;
use maud::{Markup, html};

/// The height of a graph in its own units. Its width is one unit for each period.
const HEIGHT: u128 = 100;

/// Returns the graphs of `periods`; nothing before the first has ended.
pub(super) fn graphs(periods: &[Activity]) -> Markup {
    let periods = &periods[periods.len().saturating_sub(Activity::PERIODS)..];
    let of = |value: fn(&Activity) -> u64| periods.iter().map(value).collect::<Vec<_>>();
    let bytes = |bytes| format!("{}/s", size(bytes));
    let time = |micros| match micros {
        0 => "–".to_owned(),
        micros => format!("{} ms", micros as f64 / 1000.0),
    };
    html! {
        @if !periods.is_empty() {
            h2 { "The last hour" }
            div.tiles.graphs {
                (graph("Read", &of(|period| period.read_bytes_per_second), bytes))
                (graph("Written, all replicas", &of(|period| period.written_bytes_per_second), bytes))
                (graph("Changes", &of(|period| period.commands_per_second), |count| format!("{count}/s")))
                (graph("99 % of them within", &of(|period| period.command_p99_micros), time))
            }
        }
    }
}

/// Returns a graph that ends at its right edge, with its last and its highest value in words.
fn graph(title: &str, values: &[u64], words: fn(u64) -> String) -> Markup {
    let peak = values.iter().copied().max().unwrap_or(0);
    let mut line = format!("M{} {HEIGHT}", Activity::PERIODS - values.len());
    for value in values {
        line += &format!("V{}h1", HEIGHT - u128::from(*value) * HEIGHT / u128::from(peak.max(1)));
    }
    html! {
        section {
            h2 { (title) }
            b { (words(values.last().copied().unwrap_or(0))) }
            svg viewBox={ "0 0 " (Activity::PERIODS) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                path d={ (line) "V" (HEIGHT) } {}
            }
            small { "peak " (words(peak)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_graph_is_as_high_as_its_peak_and_ends_at_the_right() {
        let drawn = graph("Read", &[0, u64::MAX, u64::MAX / 2 + 1], |_| String::new());
        assert!(drawn.0.contains("M117 100V100h1V0h1V50h1V100"), "{}", drawn.0);
        assert!(graphs(&[Activity::default(); 500]).0.len() < 5000);
    }
}
