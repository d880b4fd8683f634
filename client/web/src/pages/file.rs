//! The page of a file or a symlink, with its preview.

use gabion_client::terminal::text::{count, size};
use gabion_client::{FsPath, Metadata};
use maud::{Html, html};

use super::parts::{self, icon};
use super::{Frame, table};
use crate::files::browse::{Abilities, TEXT_BYTES_MAX};
use crate::files::download::{is_pdf, media_type};
use crate::files::is_regular;
use crate::http::response::url;
use crate::links::DAYS_MAX;

/// Whether the beginning of `found` must be read for its preview.
pub(crate) fn may_be_text(found: &Metadata) -> bool {
    is_regular(found) && found.entry.length > 0 && media_type(&found.entry.name).is_none() && !is_pdf(&found.entry.name)
}

pub(crate) fn page(
    frame: &Frame<'_>,
    (path, found): (&FsPath, &Metadata),
    mut abilities: Abilities,
    text: Option<&str>,
) -> Html {
    let (entry, owner, may_read) = (&found.entry, &found.attributes.owner, abilities.read);
    abilities.read &= is_regular(found);
    let facts = html! {
        span { (size(entry.length)) }
        span { "Modified " (parts::time(entry.modified_ms)) }
        @if !owner.is_empty() { span { "Owned by " (parts::name(owner)) } }
    };
    let duration = html! {
        p { "Anyone who has the link can download this file without signing in. The link ends when the file changes." }
        label { "The link works for" select name="days" { @for days in (1..=DAYS_MAX).rev() { option value=(days) { (count(days.unsigned_abs(), "day")) } } } }
    };
    let actions = html! {
        @if abilities.share {
            button data-open="share" { (icon("link")) "Share" }
            (parts::dialog("share", "Share with a link", &url("share", path), &duration, "Create the link"))
        }
        (parts::common_actions(path, abilities, false))
    };
    let content = html! {
        (parts::heading(path, "files", &facts, &actions))
        @if let Some(target) = entry.target() {
            div.empty {
                (icon("link"))
                h2 { "This is a symlink" }
                p { "It leads to " a href=(url("files", &destination(path, target))) { (parts::name(target)) } "." }
            }
        } @else if !may_read {
            (parts::empty("lock", "You cannot read this file", "Its owner can change its permissions."))
        } @else if entry.length == 0 {
            (parts::empty("file", "This file is empty", ""))
        } @else if is_pdf(&entry.name) {
            // The script loads it, because a browser without a viewer would download it.
            iframe.preview data-pdf={(url("download", path)) "?view"} title={"Preview of " (parts::shown(&entry.name))} hidden {}
            div.instead { (parts::empty("file", "This browser cannot show PDF files", "Download the file to open it.")) }
        } @else if let Some(table) = text.and_then(|text| table::preview(&entry.name, text, entry.length > TEXT_BYTES_MAX)) {
            (table)
        } @else if let Some(text) = text {
            // A browser drops the line end that follows the start tag.
            pre.preview tabindex="0" role="region" aria-label="Content" { "\n" (text) }
            @if entry.length > TEXT_BYTES_MAX { p.detail { "The preview shows the first " (size(TEXT_BYTES_MAX)) "." } }
        } @else {
            (media(&entry.name, &url("download", path)).unwrap_or_else(|| parts::empty("file", "There is no preview for this file", "Download it to open it.")))
        }
    };
    frame.around(&parts::title(path), &content)
}

/// Returns the preview of an image, a video or a recording.
pub(super) fn media(name: &str, source: &str) -> Option<Html> {
    let kind = media_type(name)?;
    Some(html! {
        div.preview.media {
            @if kind.starts_with("image/") {
                img src=(source) alt={"Preview of " (parts::shown(name))};
            } @else if kind.starts_with("video/") {
                video src=(source) controls preload="metadata" {}
            } @else {
                audio src=(source) controls preload="metadata" {}
            }
        }
        div.instead hidden {
            @let verb = if kind.starts_with("image/") { "show" } else { "play" };
            (parts::empty("alert", &format!("This browser cannot {verb} the file"), "Download it, and open it with another program."))
        }
    })
}

/// Returns the path to which the symlink at `path` points with its `target`. Opening that path checks the permissions again.
fn destination(path: &FsPath, target: &str) -> FsPath {
    let parent = |path: FsPath| path.parent_and_name().map_or_else(FsPath::root, |(parent, _)| parent);
    let start = if target.starts_with('/') {
        FsPath::root()
    } else {
        parent(path.clone())
    };
    target.split('/').fold(start, |path, name| match name {
        ".." => parent(path),
        "" | "." => path,
        name => path.join(name).unwrap_or(path),
    })
}
