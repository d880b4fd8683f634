//! What is wrong, what that means, and what to do.

use gabion_protocol::health::{Check, Finding, Overview};
use gabion_protocol::text::printable;
use maud::{Html, html};

use super::frame::Page;
use super::parts::{Tone, aside, span, state};

/// Most lines of details that a finding has on the first page.
const DETAILS_FEW: usize = 3;

/// A finding together with those that it has probably caused.
struct Group<'a> {
    cause: &'a Finding,
    consequences: Vec<&'a Finding>,
    /// The worst of them all. Only its advice is shown, because that for a warning may be wrong during an error. For example, a lost
    /// server must not be removed while chunks are missing.
    worst: &'a Finding,
}

impl<'a> Group<'a> {
    fn of(cause: &'a Finding, worst: &'a Finding) -> Self {
        Self {
            cause,
            consequences: Vec::new(),
            worst,
        }
    }
}

/// Returns a card for each cause. Those of the worst severity are shown in full, and the others with a line for each finding.
pub(super) fn list(overview: &Overview) -> Html {
    let mut groups: Vec<Group<'_>> = Vec::new();
    // The findings are sorted, so the first one of each group is its worst.
    for finding in &overview.findings {
        let cause = overview.cause_of(finding);
        let code = &cause.unwrap_or(finding).code;
        let known = groups.iter().position(|group| group.cause.code == *code);
        let at = known.unwrap_or_else(|| {
            groups.push(Group::of(cause.unwrap_or(finding), finding));
            groups.len() - 1
        });
        groups[at].consequences.extend(cause.map(|_| finding));
    }
    let worst = overview.worst().map(|finding| finding.severity);
    html! {
        @for group in &groups {
            @if Some(group.worst.severity) == worst && !group.worst.is_muted() {
                (in_full(group, DETAILS_FEW))
            } @else {
                article.note { (headline(group.cause)) (consequences(group)) }
            }
        }
    }
}

fn consequences(group: &Group<'_>) -> Html {
    html! {
        @if !group.consequences.is_empty() {
            div.consequences {
                small { "Likely consequences" }
                @for finding in &group.consequences { (headline(finding)) }
            }
        }
    }
}

/// Returns the page about `check`, with all details of its finding if it has one.
pub(crate) fn help(check: &Check, overview: &Overview) -> Page {
    let body = html! {
        h1 { (check.code) }
        p { (prose(check.when)) " Severity: " (check.severity_text()) "." }
        @if let Some(finding) = overview.findings.iter().find(|finding| finding.code == check.code) {
            (in_full(&Group::of(finding, finding), usize::MAX))
        } @else {
            article.note { h2 { "This finding is not active" } dl { (explanation(check)) } }
        }
    };
    let title = check.code.to_owned();
    Page { title, body }
}

fn in_full(group: &Group<'_>, details_max: usize) -> Html {
    let (finding, worst) = (group.cause, group.worst);
    html! {
        article.(tone(worst)) {
            (headline(finding))
            @for line in finding.details.iter().take(details_max) { (aside(line)) }
            @if finding.details.len() > details_max {
                small { a href={ "/help/" (printable(&finding.code)) } { "Show all details" } }
            }
            (consequences(group))
            dl {
                @if let Some(check) = worst.check() { (explanation(check)) }
                dt { "Details" }
                dd { code { (printable(&worst.command)) } }
            }
        }
    }
}

fn headline(finding: &Finding) -> Html {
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

fn explanation(check: &Check) -> Html {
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
fn prose(text: &str) -> Html {
    html! {
        @for (at, part) in text.split('`').enumerate() {
            @if at % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}
