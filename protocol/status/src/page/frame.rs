//! What surrounds every page.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use gabion_protocol::WireError;
use maud::{DOCTYPE, Html, html};
use sha2::{Digest as _, Sha256};

use super::parts::{Tone, banner};

const STYLE: &str = include_str!("style.css");

/// After how many seconds a browser loads a page again.
pub(crate) const REFRESH_SECONDS: &str = "10";

/// The content security policy: a browser applies our style, and runs and loads nothing.
pub(crate) static POLICY: LazyLock<String> = LazyLock::new(|| {
    let hash = BASE64_STANDARD.encode(Sha256::digest(STYLE));
    format!(
        "default-src 'none'; style-src 'sha256-{hash}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )
});

/// A page without its frame.
#[derive(Debug)]
pub(crate) struct Page {
    pub(super) title: String,
    pub(super) body: Html,
}

impl Page {
    /// Returns the document that `server` sends at the time `now`. The link that pauses or resumes it keeps the page `number`.
    pub(crate) fn into_html(self, server: &str, now: jiff::Timestamp, number: usize, is_still: bool) -> String {
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.title) " · Gabion" }
                    style { (Html::from_already_escaped_const(STYLE)) }
                }
                body {
                    header {
                        a.home href="/" { "Gabion" }
                        span {
                            (server) " at " (now.strftime("%H:%M:%S UTC")) " · "
                            @if is_still {
                                a href={ "?page=" (number) } { "resume refresh" }
                            } @else {
                                a href={ "?still&page=" (number) } { "pause refresh" }
                            }
                        }
                    }
                    main { (self.body) }
                    footer { "Gabion " (env!("CARGO_PKG_VERSION")) " · " a href="/metrics" { "metrics" } }
                }
            }
        };
        document.into_string()
    }
}

/// Returns the page for a path that has none.
pub(crate) fn not_found() -> Page {
    Page {
        title: "Not found".to_owned(),
        body: html! { h1 { "Page not found" } p { a href="/" { "Go to the status page" } } },
    }
}

/// Returns the page of a server that has nothing to show.
pub(crate) fn unavailable(error: &WireError) -> Page {
    Page {
        title: "Unavailable".to_owned(),
        body: banner(Tone::Warning, &error.message, error.help.as_deref().unwrap_or_default()),
    }
}
