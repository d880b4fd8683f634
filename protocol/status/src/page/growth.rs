//! The tile that plots the space in use over months, with a forecast. As in `activity`, the labels are HTML.

use gabion_protocol::health::Overview;
use gabion_protocol::health::growth::{DAY_MS, Growth};
use gabion_protocol::text::size;
use maud::{Html, html};

/// The width and the height of the graph in its own units.
const SIDE: f64 = 1000.0;
/// The farthest that the graph looks ahead.
const AHEAD_MAX_MS: i64 = 365 * DAY_MS as i64;

pub(super) fn tile(overview: &Overview, growth: &Growth) -> Html {
    html! {
        section {
            h2 { "When the cluster will be full" }
            b {
                @match (growth.full_at_ms, growth.bytes_per_day) {
                    (Some(at), _) => { "Around " (date(at)) }
                    (None, Some(_)) if overview.fleet.bytes_total > 0 => "Not within ten years",
                    (None, _) => "No forecast yet",
                }
            }
            p { (growth.forecast()) }
            @if let Some((first_ms, _)) = growth.samples.first() { (graph(overview, growth, *first_ms)) }
        }
    }
}

fn graph(overview: &Overview, growth: &Growth, first_ms: i64) -> Html {
    let (now_ms, fleet) = (overview.made_at_ms, &overview.fleet);
    let used = fleet.bytes_total.saturating_sub(fleet.bytes_free);
    let peak = growth.samples.iter().map(|(_, bytes)| *bytes).max();
    let top = fleet.bytes_total.max(peak.unwrap_or(0)).max(1);
    let last_ms = growth
        .full_at_ms
        .unwrap_or(now_ms)
        .min(now_ms.saturating_add(AHEAD_MAX_MS));
    let x = |ms: i64| (ms.abs_diff(first_ms) as f64 * SIDE / last_ms.abs_diff(first_ms).max(1) as f64).round();
    let y = |bytes: f64| (SIDE - bytes * SIDE / top as f64).round();
    let mut area = format!("M0 {SIDE}");
    for &(ms, bytes) in growth.samples.iter().chain([&(now_ms, used)]) {
        area += &format!("L{} {}", x(ms), y(bytes as f64));
    }
    let forecast = growth.full_at_ms.zip(growth.bytes_per_day).map(|(_, rate)| {
        let ahead = rate as f64 * last_ms.abs_diff(now_ms) as f64 / DAY_MS as f64;
        format!("M{} {}L{SIDE} {}", x(now_ms), y(used as f64), y(used as f64 + ahead))
    });
    html! {
        div.plot aria-hidden="true" {
            div.values { small { (size(top)) } small { (size(top / 2)) } small { "0" } }
            svg viewBox={ "0 0 " (SIDE) " " (SIDE) } preserveAspectRatio="none" {
                path.grid d=(format!("M0 0H{SIDE}M0 {}H{SIDE}", SIDE / 2.0)) {}
                path d={ (area) "V" (SIDE) } {}
                @if let Some(line) = forecast { path.forecast d=(line) {} }
            }
            div.times { small { (date(first_ms)) } small { (date(first_ms.midpoint(last_ms))) } small { (date(last_ms)) } }
        }
    }
}

fn date(ms: i64) -> String {
    let time = jiff::Timestamp::from_millisecond(ms);
    time.map_or_else(|_| "–".to_owned(), |time| time.strftime("%Y-%m-%d").to_string())
}
