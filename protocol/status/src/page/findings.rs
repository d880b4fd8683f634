//! What is wrong, what that means, and what to do.

use gabion_protocol::health::{Check, Finding, Overview};
use gabion_protocol::text::printable;
use maud::{Markup, html};

use super::frame::Page;
use super::parts::{Tone, aside, span, state};

/// Most lines of details that a finding has on the first page.
const DETAILS_FEW: usize = 3;

/// Returns all findings: those of the worst severity in full, the others in a line each. The advice for a warning may be
/// wrong during an error: a lost server must not be removed while chunks are missing.
pub(super) fn list(overview: &Overview) -> Markup {
    let worst = overview.worst().map(|finding| finding.severity);
    let is_urgent = |finding: &&Finding| Some(finding.severity) == worst && !finding.is_muted();
    let (urgent, others): (Vec<_>, Vec<_>) = overview.findings.iter().partition(is_urgent);
    html! {
        @for finding in urgent { (in_full(finding, DETAILS_FEW)) }
        @for finding in others { article.note { (headline(finding)) } }
    }
}

/// Returns the page about `check`, with all details of its finding if it has one.
pub(crate) fn help(check: &Check, overview: &Overview) -> Page {
    let body = html! {
        h1 { (check.code) }
        p { (prose(check.when)) " Severity: " (check.severity_text()) "." }
        @if let Some(finding) = overview.findings.iter().find(|finding| finding.code == check.code) {
            (in_full(finding, usize::MAX))
        } @else {
            article.note { h2 { "This finding is not active" } dl { (explanation(check)) } }
        }
    };
    let title = check.code.to_owned();
    Page { title, body }
}

fn in_full(finding: &Finding, details_max: usize) -> Markup {
    html! {
        article.(tone(finding).class()) {
            (headline(finding))
            @for line in finding.details.iter().take(details_max) { (aside(line)) }
            @if finding.details.len() > details_max {
                small { a href={ "/help/" (printable(&finding.code)) } { "Show all details" } }
            }
            dl {
                @if let Some(check) = finding.check() { (explanation(check)) }
                dt { "Details" }
                dd { code { (printable(&finding.command)) } }
            }
        }
    }
}

fn headline(finding: &Finding) -> Markup {
    let code = printable(&finding.code);
    html! {
        div.headline {
            h2 { (state(tone(finding), &finding.summary)) }
            small {
                @match finding.muted_for_ms {
                    Some(left) => { "muted for another " (span(left)) }
                    None => { (finding.severity.name()) " for " (span(finding.age_ms)) }
                }
                " · " a href={ "/help/" (code) } { (code) }
            }
        }
    }
}

fn explanation(check: &Check) -> Markup {
    html! {
        dt { "Impact" } dd { (prose(check.meaning)) }
        dt { "What to do" } dd { strong { (prose(check.advice)) } }
    }
}

fn tone(finding: &Finding) -> Tone {
    if finding.is_muted() {
        Tone::Note
    } else {
        finding.severity.into()
    }
}

/// Returns `text` with what it has between backticks as code.
fn prose(text: &str) -> Markup {
    html! {
        @for (at, part) in text.split('`').enumerate() {
            @if at % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}
