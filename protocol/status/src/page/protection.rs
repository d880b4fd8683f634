//! The tiles that show how data is protected: backups, TLS and erasure coding.

use std::collections::BTreeSet;

use gabion_protocol::health::{Overview, checks};
use gabion_protocol::text::{count, rough_span, size};
use gabion_protocol::tls::TlsMode;
use maud::{Html, html};

use super::parts::{Tone, state};

pub(super) fn tiles(overview: &Overview) -> Html {
    html! { div.tiles { (backup(overview)) (tls(overview.details.tls)) (erasure_coding(overview)) } }
}

fn backup(overview: &Overview) -> Html {
    let mut findings = overview.findings.iter();
    let is_overdue = findings.any(|finding| finding.code == checks::BACKUP_OLD.code);
    html! {
        section {
            h2 { "Last backup" }
            @if let Some(age) = overview.details.backup_age {
                b { (rough_span(age)) " ago" }
                @if is_overdue { p { (state(Tone::Warning, "overdue")) } }
            } @else {
                b { "Never" }
                p { "Back up the metadata with " code { "gabion admin backup create" } }
            }
        }
    }
}

fn tls(mode: TlsMode) -> Html {
    let meaning = match mode {
        TlsMode::Off => "Connections are encrypted only if a client requires it",
        TlsMode::Prefer => "Unencrypted connections are still accepted",
        TlsMode::Require => "Unencrypted connections are refused",
    };
    html! { section { h2 { "TLS mode" } b { (mode) } p { (meaning) } } }
}

fn erasure_coding(Overview { details, .. }: &Overview) -> Html {
    let schemes = BTreeSet::from_iter(details.schemes.iter().map(ToString::to_string));
    let (policies, savings) = (details.schemes.len() as u64, details.savings);
    html! {
        section {
            h2 { "Erasure coding" }
            @if policies == 0 {
                b { "No policy" }
            } @else {
                b { (Vec::from_iter(schemes).join(", ")) }
                p { "Set on " (count(policies, "directory")) }
            }
            @if savings.encoded_bytes > 0 {
                p { (size(savings.encoded_bytes)) " is encoded, which saves " (size(savings.saved_bytes)) }
            }
        }
    }
}
