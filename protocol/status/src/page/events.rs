//! What has happened.

use gabion_protocol::health::{Event, Severity};
use gabion_protocol::text::printable;
use maud::{Html, html};

use super::frame::Page;
use super::parts::state;

/// Returns the page of events.
pub(crate) fn events(events: &[Event]) -> Page {
    Page {
        title: "Events".to_owned(),
        body: html! {
            h1 { "Events" }
            (list(events))
            p { "To see older events, run " code { "gabion admin events --since 90d" } }
        },
    }
}

/// Returns `events`, the newest first.
pub(super) fn list(events: &[Event]) -> Html {
    html! {
        ol.events {
            @if events.is_empty() { li { "No events have been recorded." } }
            @for event in events.iter().rev() {
                li {
                    @if let Ok(time) = jiff::Timestamp::from_millisecond(event.time_ms) {
                        time { (time.strftime("%Y-%m-%d %H:%M:%S UTC")) }
                    }
                    small { (printable(&event.code)) }
                    span {
                        @match event.severity {
                            Severity::Note => { (printable(&event.text)) }
                            worse => { (state(worse.into(), &event.text)) }
                        }
                        @if let Some(operator) = &event.operator { " (by " (printable(operator)) ")" }
                    }
                }
            }
        }
    }
}
