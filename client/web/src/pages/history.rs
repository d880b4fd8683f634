//! The history of a file or folder.

use gabion_client::FsPath;
use gabion_client::procedures::history::{self, EarlierState, HistoryEvent, Store};
use gabion_client::terminal::text::size;
use maud::{Html, html};

use super::Frame;
use super::parts::{self, icon, name, relative};
use crate::files::Found;
use crate::files::history::{HistoryPage, Line};
use crate::http::response::{encoded, url};

pub(crate) fn page(frame: &Frame<'_>, found: &Found, history: &HistoryPage) -> Html {
    let facts = html! {
        @match found.entry() {
            Ok(now) => { span { "Modified " (parts::time(now.entry.modified_ms)) } }
            Err(_) => { span { "Nothing has this name now" } }
        }
    };
    let was_inside = |line: &Line| !line.state.below.is_empty() && line.state.event == HistoryEvent::Removed;
    let actions = html! {
        @if found.entry().is_err() && history.lines.iter().any(was_inside) {
            form method="post" action={(url("restore", &found.path)) "?last-removal"} { button.primary { "Restore the folder" } }
        }
    };
    let page = |number: usize| format!("{}?page={number}", url("history", &found.path));
    let content = html! {
        (parts::heading(&found.path, "history", &facts, &actions))
        @if history.lines.is_empty() {
            (parts::empty("history", "There is nothing earlier", "Snapshots, old versions and deleted files appear here."))
        } @else {
            table.entries.history {
                thead { tr { th { "What" } th.size { "Size" } th.time { "When" } th.tools { span.hidden { "Actions" } } } }
                tbody {
                    @for Line { state, present, folder } in &history.lines {
                        @if let Some(folder) = folder { (folder_line(found, state, folder)) } @else { (line(found, state, present)) }
                    }
                }
            }
        }
        @if history.number > 0 || history.has_more {
            nav.pages aria-label="Pages" {
                @if history.number > 0 { a.button href=(page(history.number - 1)) { "Newer" } }
                @if history.has_more { a.button href=(page(history.number + 1)) { "Older" } }
            }
        }
        @if history.is_cut && !history.has_more { p.detail { "The history is too long to show in full. That of a single file or subfolder may have more." } }
    };
    frame.around(&format!("History of {}", parts::title(&found.path)), &content)
}

/// Returns the line for all that was deleted in `folder`. Its `last` deletion gives the time.
fn folder_line(found: &Found, last: &EarlierState, folder: &FsPath) -> Html {
    html! {
        tr {
            td {
                span.entry {
                    (icon("folder"))
                    span.badge.removed { "Deleted" }
                    a href=(url("history", folder)) { (name(&relative(&found.path, folder))) }
                }
            }
            td.size {}
            (when(last))
            td.tools { (parts::restore_button(&(url("restore", folder) + "?last-removal"), false)) }
        }
    }
}

fn when(state: &EarlierState) -> Html {
    html! {
        td.time {
            (parts::time(state.time_ms))
            @if let Some(by) = history::author(state) { div.detail { "by " (name(&by)) } }
        }
    }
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
                    @if entry.is_directory() && !is_snapshot && !below.is_empty() {
                        a href=(url("history", present)) { (name(&below)) }
                    } @else {
                        (name(&below))
                    }
                }
                @if !state.is_present_file && state.below.is_empty() && state.path != found.path { div.detail { "another file" } }
            }
            // A folder is empty by the time that it is deleted, if its files have gone one by one.
            td.size { @if !entry.is_directory() || entry.length > 0 { (size(entry.length)) } }
            (when(state))
            td.tools {
                @if entry.is_file() || entry.is_directory() && is_snapshot {
                    a.tool href={(url("download", &path)) (query)} title="Download" aria-label="Download" { (icon("download")) }
                }
                (parts::restore_button(&format!("{}{query}{to}", url("restore", &path)), is_snapshot && entry.is_directory()))
            }
        }
    }
}
