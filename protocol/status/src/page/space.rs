//! The tiles that show what fills the disks, and how full the quotas are. They name no directory.

use gabion_protocol::health::Overview;
use gabion_protocol::messages::master::{QuotaCounts, SpaceBreakdown};
use gabion_protocol::text::{count, size};
use maud::{Html, html};

use super::parts::{Tone, span, state};

/// A breakdown that is older than this is shown with its age.
const FRESH_MS: u64 = 60_000;

pub(super) fn usage(overview: &Overview, breakdown: Option<&SpaceBreakdown>) -> Html {
    let Some(breakdown) = breakdown else {
        return html! { section { h2 { "What fills the disks" } b { "Not counted yet" } } };
    };
    let (used, age) = (
        breakdown.parts.sum(),
        overview.made_at_ms.abs_diff(breakdown.counted_at_ms),
    );
    html! {
        section {
            h2 { "What fills the disks" }
            b { (size(used)) " used" }
            div.parts {
                @for (name, bytes) in breakdown.parts.named() {
                    span { (name) }
                    progress max=(used.max(1)) value=(bytes) aria-label=(name) {}
                    span { (size(bytes)) }
                }
            }
            @if !breakdown.is_exact { small { "Estimated from a sample" } }
            @if age > FRESH_MS { small { "Counted " (span(age)) " ago" } }
            (quotas(breakdown.quotas))
        }
    }
}

fn quotas(counts: QuotaCounts) -> Html {
    let all = counts.ok + counts.nearly_full + counts.full;
    html! {
        @if all > 0 {
            p {
                (count(all, "quota"))
                @if counts.full > 0 { " · " (state(Tone::Warning, &format!("{} full", counts.full))) }
                @if counts.nearly_full > 0 { " · " (state(Tone::Note, &format!("{} nearly full", counts.nearly_full))) }
                " · " code { "gabion quota list" }
            }
        }
    }
}
