//! The history of a file or folder.

use gabion_client::FsPath;
use gabion_client::procedures::history::{self, EarlierState, History, HistoryEvent, Store};
use gabion_client::terminal::text::size;
use maud::{Html, html};

use super::Frame;
use super::parts::{self, icon, name};
use crate::files::Found;
use crate::http::response::{encoded, url};

pub(crate) fn page(frame: &Frame<'_>, found: &Found, history: &History) -> Html {
    let facts = html! {
        @match found.entry() {
            Ok(now) => { span { "Modified " (parts::time(now.entry.modified_ms)) } }
            Err(_) => { span { "Nothing has this name now" } }
        }
    };
    let content = html! {
        (parts::heading(&found.path, "history", &facts, &html! {}))
        @if history.states.is_empty() {
            (parts::empty("history", "There is nothing earlier", "Snapshots, old versions and deleted files appear here."))
        } @else {
            table.entries.history {
                thead { tr { th { "What" } th.size { "Size" } th.time { "When" } th.tools { span.hidden { "Actions" } } } }
                tbody { @for state in &history.states { (line(found, state, &history.present_path(state))) } }
            }
        }
        @if history.is_cut { p.detail { "The history is too long to show in full. That of a single file or subfolder may have more." } }
    };
    frame.around(&format!("History of {}", parts::title(&found.path)), &content)
}

fn line(found: &Found, state: &EarlierState, present: &FsPath) -> Html {
    let (entry, below) = (&state.metadata.entry, relative(&found.path, &state.path));
    let (path, query) = match &state.store {
        Store::Snapshot { .. } => (history::stored_path(state), String::new()),
        Store::Trash(ino) => (state.path.clone(), format!("?trash={}", ino.0)),
        Store::TrashedDirectory(ino) => (state.path.clone(), format!("?removed={}", ino.0)),
        Store::Version(id) => (state.path.clone(), format!("?version={id}")),
    };
    let to = match (*present == state.path, query.is_empty()) {
        (true, _) => String::new(),
        (false, is_first) => format!("{}to={}", if is_first { '?' } else { '&' }, encoded(present.as_str())),
    };
    let is_snapshot = matches!(state.store, Store::Snapshot { .. });
    html! {
        tr {
            td {
                span.entry {
                    (parts::icon_of(entry, &parts::title(&state.path)))
                    @match (&state.store, state.event) {
                        (Store::Snapshot { name: snapshot, .. }, _) => { span.badge { "Snapshot" } a href=(url("files", &path)) { (name(snapshot)) } }
                        (Store::Version(_), HistoryEvent::Replaced) => { span.badge { "Old version" } }
                        (_, HistoryEvent::Replaced) => { span.badge.removed { "Replaced" } }
                        (_, HistoryEvent::Renamed) => { span.badge { "Renamed" } }
                        _ => { span.badge.removed { "Deleted" } }
                    }
                    (name(&below))
                }
                @if !state.is_present_file && state.below.is_empty() && state.path != found.path { div.detail { "another file" } }
            }
            td.size { (size(entry.length)) }
            td.time {
                (parts::time(state.time_ms))
                @if let Some(by) = history::author(state) { div.detail { "by " (name(&by)) } }
            }
            td.tools {
                @if entry.is_file() || entry.is_directory() && is_snapshot {
                    a.tool href={(url("download", &path)) (query)} title="Download" aria-label="Download" { (icon("download")) }
                }
                form method="post" action={(url("restore", &path)) (query) (to)} { button { "Restore" } }
            }
        }
    }
}

/// Returns `path` as seen from `top`. A path from before a rename is shown in full.
fn relative(top: &FsPath, path: &FsPath) -> String {
    match top.holds(path) {
        true => Vec::from_iter(path.names().skip(top.names().count())).join("/"),
        false => path.to_string(),
    }
}
