//! The table of mirrors. It shows no paths, because the page needs no key.

use gabion_protocol::messages::master::mirrors::MirrorState;
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::{printable, rough_span, size};
use maud::{Html, html};

use super::parts::{Tone, state, table};

pub(super) fn list(mirrors: &[MirrorState]) -> Html {
    let now = wall_ms();
    let row = |mirror: &MirrorState| {
        [
            html! { (printable(&mirror.name)) },
            html! { (mirror.role.name()) },
            html! { (rough_span(mirror.lag(now))) @if mirror.is_behind(now) { " " (state(Tone::Warning, "behind")) } },
            html! { @if let Some(round) = &mirror.round { (size(round.bytes)) " written" } @else { "-" } },
        ]
    };
    html! {
        @if !mirrors.is_empty() {
            h2 { "Mirrors" }
            (table(["Name", "Role", "Lag", "Current round"], mirrors.iter().map(row)))
        }
    }
}
