//! The history of a file or folder.

use gabion_client::FsPath;
use gabion_client::terminal::text::size;
use maud::{Markup, html};

use super::Frame;
use super::parts::{self, icon, name};
use crate::files::history::{Event, History, Kind};
use crate::files::{Found, Source, present_path};
use crate::http::response::url;

pub(crate) fn page(frame: &Frame<'_>, found: &Found, history: &History) -> Markup {
    let facts = html! {
        @match found.entry() {
            Ok(now) => { span { "Modified " (parts::time(now.entry.modified_ms)) } }
            Err(_) => { span { "Nothing has this name now" } }
        }
    };
    let content = html! {
        (parts::heading(&found.path, "history", &facts, &html! {}))
        @if history.events.is_empty() {
            (parts::empty("history", "There is nothing earlier", "Snapshots, old versions and deleted files appear here."))
        } @else {
            table.entries.history {
                thead { tr { th { "What" } th.size { "Size" } th.time { "When" } th.tools { span.hidden { "Actions" } } } }
                tbody { @for event in &history.events { (line(found, event)) } }
            }
        }
        @if history.is_cut { p.detail { "The history is too long to show in full. That of a single file or subfolder may have more." } }
    };
    frame.around(&format!("History of {}", parts::title(&found.path)), &content)
}

fn line(
    found: &Found,
    Event {
        time_ms,
        kind,
        path,
        source,
        entry,
        ..
    }: &Event,
) -> Markup {
    let query = match source {
        Source::Present => String::new(),
        Source::Version(id) => format!("?version={id}"),
        Source::Trash(ino) => format!("?trash={}", ino.0),
    };
    let below = relative(&found.path, &present_path(path).0);
    html! {
        tr {
            td {
                span.entry {
                    (parts::icon_of(entry, &parts::title(path)))
                    @match kind {
                        Kind::Snapshot(snapshot) => { span.badge { "Snapshot" } a href=(url("files", path)) { (name(snapshot)) } }
                        Kind::Version => { span.badge { "Old version" } }
                        Kind::Removed => { span.badge.removed { "Deleted" } (name(&below)) }
                        Kind::Replaced => { span.badge.removed { "Replaced" } (name(&below)) }
                    }
                }
            }
            td.size { (size(entry.length)) }
            td.time { (parts::time(*time_ms)) }
            td.tools {
                @if entry.is_file() || *source == Source::Present {
                    a.tool href={(url("download", path)) (query)} title="Download" aria-label="Download" { (icon("download")) }
                }
                form method="post" action={(url("restore", path)) (query)} { button { "Restore" } }
            }
        }
    }
}

fn relative(top: &FsPath, path: &FsPath) -> String {
    Vec::from_iter(path.names().skip(top.names().count())).join("/")
}
