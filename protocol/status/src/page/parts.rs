//! What several pages are made of.

use std::time::Duration;

use gabion_protocol::health::Severity;
use gabion_protocol::messages::master::Program;
use gabion_protocol::text::{printable, rough_span, size};
use maud::{Html, html};

/// How good or bad something is. Its text is the class for which the style has a colour and a shape.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub(super) enum Tone {
    Ok,
    Note,
    Warning,
    Error,
}

impl From<Severity> for Tone {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Note => Self::Note,
            Severity::Warning => Self::Warning,
            Severity::Error => Self::Error,
        }
    }
}

/// Returns the head of a page.
pub(super) fn banner(tone: Tone, headline: &str, below: &str) -> Html {
    html! { div.banner.(tone) { h1.state { (printable(headline)) } p { (printable(below)) } } }
}

/// Returns `words` with the colour and shape of `tone`.
pub(super) fn state(tone: Tone, words: &str) -> Html {
    html! { span.state.(tone) { (printable(words)) } }
}

/// Returns `text`, small and on a line of its own.
pub(super) fn aside(text: &str) -> Html {
    html! { @if !text.is_empty() { small { (printable(text)) } } }
}

/// Returns a table. On a narrow screen each row is a card, whose cells show their headings.
pub(super) fn table<const N: usize>(headings: [&str; N], rows: impl Iterator<Item = [Html; N]>) -> Html {
    html! {
        table {
            thead { tr { @for heading in headings { th { (heading) } } } }
            tbody {
                @for row in rows {
                    tr { @for (heading, cell) in headings.iter().zip(row) { td data-label=(heading) { (cell) } } }
                }
            }
        }
    }
}

/// Returns the share of `total` bytes that is not `free`, in percent.
pub(super) fn percent_used(free: u64, total: u64) -> u128 {
    u128::from(total.saturating_sub(free)) * 100 / u128::from(total.max(1))
}

/// Returns a bar for the space in use, and what is free in words.
pub(super) fn space(free: u64, total: u64) -> Html {
    html! {
        @if total == 0 { "–" } @else {
            progress max="100" value=(percent_used(free, total)) aria-label="used" {}
            (size(free)) " free of " (size(total))
        }
    }
}

pub(super) fn span(millis: u64) -> String {
    rough_span(Duration::from_millis(millis))
}

/// Returns the version of a server, and its uptime if that is known.
pub(super) fn version(program: Option<&Program>) -> Html {
    html! {
        (or_dash(program.and_then(|program| program.version.as_deref()).map(printable)))
        @if let Some(uptime) = program.and_then(|program| program.uptime_ms) { " · up " (span(uptime)) }
    }
}

pub(super) fn or_dash(value: Option<impl maud::ToHtml>) -> Html {
    value.map_or_else(|| html! { "–" }, |value| value.to_html())
}
