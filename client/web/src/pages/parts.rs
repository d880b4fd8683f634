//! The parts that several pages have.

use std::borrow::Cow;

use gabion_client::terminal::text::{printable, rfc3339};
use gabion_client::terminal::time::utc;
use gabion_client::{Entry, FsPath};
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use maud::{Html, html};

use crate::files::browse::Abilities;
use crate::files::download::media_type;
use crate::files::{beginning, present_path};
use crate::http::response::url;

/// Returns `text` with its control characters made visible, and without the marks of encoded names.
pub(super) fn shown(text: &str) -> Cow<'_, str> {
    printable(text.trim_start_matches(['\u{fdd0}', '\u{fdd1}']))
}

/// Returns a name whose direction of writing cannot affect the text around it.
pub(super) fn name(text: &str) -> Html {
    html! { bdi { (shown(text)) } }
}

/// Returns a time in UTC. The script replaces it with the local one.
pub(super) fn time(ms: i64) -> Html {
    html! { time datetime=(rfc3339(ms)) { (utc(ms)) } }
}

pub(super) fn icon(name: &str) -> Html {
    let outline = match name {
        "alert" => "M12 4 2.5 20h19zM12 10v5M12 17.5v.01",
        "audio" => "M9 18V6l10-2v12M9 18a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0M19 16a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0",
        "check" => "m5 12.5 4.5 4.5L19 7.5",
        "download" => "M12 4v11M7.5 11l4.5 4.5 4.5-4.5M5 20h14",
        "folder" => {
            "M3 6.5A1.5 1.5 0 0 1 4.5 5H9l2 2.5h8.5A1.5 1.5 0 0 1 21 9v8.5a1.5 1.5 0 0 1-1.5 1.5h-15A1.5 1.5 0 0 1 3 17.5z"
        }
        "history" => "M4 12a8 8 0 1 0 2.5-5.8L4 8.5M4 4v4.5h4.5M12 8v4.5l3 1.5",
        "image" => "M4 5h16v14H4zM4 16l4.5-4.5 4 4 2.5-2.5 5 5M15.5 9v.01",
        "link" => "M10 14a4 4 0 0 0 5.7 0l3-3A4 4 0 0 0 13 5.3l-1 1M14 10a4 4 0 0 0-5.7 0l-3 3A4 4 0 0 0 11 18.7l1-1",
        "lock" => "M6 11h12v9H6zM8.5 11V8a3.5 3.5 0 0 1 7 0v3",
        "search" => "M17 10.5a6.5 6.5 0 1 1-13 0 6.5 6.5 0 0 1 13 0M15.5 15.5 20 20",
        "up" => "M12 19V5M6.5 10.5 12 5l5.5 5.5",
        "upload" => "M12 16V5M7.5 9 12 4.5 16.5 9M5 20h14",
        "video" => "M4 5h16v14H4zM10 9l5 3-5 3z",
        _ => "M6 3h8l4 4v14H6zM14 3v4h4",
    };
    html! { svg class={"icon " (name)} viewBox="0 0 24 24" aria-hidden="true" { path d=(outline) {} } }
}

pub(super) fn icon_of(entry: &Entry, name: &str) -> Html {
    icon(match media_type(name).and_then(|kind| kind.split('/').next()) {
        _ if entry.is_directory() => "folder",
        _ if entry.target().is_some() => "link",
        kind => kind.unwrap_or("file"),
    })
}

/// Returns the name by which a page calls `path`.
pub(super) fn title(path: &FsPath) -> String {
    present_path(path).0.name().unwrap_or("Files").to_owned()
}

/// Returns the top of the pages about `path`: where it is, its name and `facts`, the `actions`, and the tabs.
pub(super) fn heading(path: &FsPath, route: &str, facts: &Html, actions: &Html) -> Html {
    let ((present, snapshot), names) = (present_path(path), Vec::from_iter(path.names()));
    let inside = names.iter().position(|name| *name == SNAPSHOT_DIRECTORY);
    // The directory of a snapshot leads into that snapshot, and the two names in between are not shown.
    let depths = (0..names.len()).filter(|depth| inside.is_none_or(|at| !(at..at + 2).contains(depth)));
    html! {
        nav.trail aria-label="Folders above" {
            ol {
                @for above in depths.map(|depth| beginning(path, depth)) {
                    li { a href=(url("files", &above)) { (name(&title(&above))) } }
                }
            }
        }
        div.heading {
            div { h1 { (name(&title(path))) } div.facts { (facts) } }
            div.actions { (actions) }
        }
        @if let Some(snapshot) = snapshot {
            p.notice.past {
                (icon("history"))
                span { "This is the snapshot " b { (name(snapshot)) } ". " a href=(url("files", &present)) { "Go to the present" } }
            }
        } @else {
            nav.tabs aria-label="Views" {
                @for (tab, label) in [("files", "Contents"), ("history", "History")] {
                    a href=(url(tab, path)) aria-current=[(tab == route).then_some("page")] { (label) }
                }
            }
        }
    }
}

/// Returns a dialog with the form that `action` receives.
pub(super) fn dialog(id: &str, title: &str, action: &str, fields: &Html, confirm: &str) -> Html {
    html! {
        dialog id=(id) aria-labelledby={(id) "-title"} {
            form method="post" action=(action) {
                h2 id={(id) "-title"} { (title) }
                (fields)
                div.actions {
                    button type="button" data-close { "Cancel" }
                    button class=(if confirm == "Delete" { "danger" } else { "primary" }) { (confirm) }
                }
            }
        }
    }
}

/// Returns the dialogs that move and delete the entry at `path` itself, or else the entries that are selected in it.
pub(super) fn move_and_delete(path: &FsPath, is_itself: bool) -> Html {
    let (suffix, query) = if is_itself { ("", "?itself") } else { ("-selected", "") };
    let folder = path
        .parent_and_name()
        .filter(|_| is_itself)
        .map_or_else(|| path.clone(), |(parent, _)| parent);
    let what = html! { @if is_itself { b { (name(&title(path))) } } @else { b data-selection {} } };
    let destination = html! { p { "Move " (what) " into:" } div.picker data-folders=(url("folders", &folder)) {} };
    html! {
        (dialog(&format!("move{suffix}"), "Move", &(url("move", path) + query), &destination, "Move here"))
        (dialog(&format!("delete{suffix}"), "Delete", &(url("delete", path) + query), &html! { p { "Delete " (what) "?" } }, "Delete"))
    }
}

/// Returns the buttons that files and folders have in common, with their dialogs.
pub(super) fn common_actions(path: &FsPath, abilities: Abilities, is_folder: bool) -> Html {
    let new_name = html! { label { "New name" input name="name" value=(title(path)) required spellcheck="false"; } };
    html! {
        @if abilities.read {
            a.button.primary[!is_folder] href=(url("download", path)) { (icon("download")) "Download" }
        }
        @if abilities.read && present_path(path).1.is_some() {
            (restore_button(&url("restore", path), is_folder))
        }
        @if abilities.remove {
            button popovertarget="more" { "More" }
            div #more.menu popover {
                @for (dialog, label) in [("rename", "Rename"), ("move", "Move"), ("delete", "Delete")] {
                    button.quiet data-open=(dialog) { (label) }
                }
            }
            (dialog("rename", "Rename", &url("rename", path), &new_name, "Rename"))
            (move_and_delete(path, true))
        }
    }
}

/// Returns the button that restores with the request `address`, or that first shows what would change.
pub(super) fn restore_button(address: &str, has_preview: bool) -> Html {
    html! {
        @if has_preview {
            a.button href=(address) { "Restore…" }
        } @else {
            form method="post" action=(address) { button { "Restore" } }
        }
    }
}

/// Returns `path` as seen from `top`. A path from before a rename is shown in full.
pub(super) fn relative(top: &FsPath, path: &FsPath) -> String {
    match top.holds(path) {
        true => Vec::from_iter(path.names().skip(top.names().count())).join("/"),
        false => path.to_string(),
    }
}

pub(super) fn empty(icon_name: &str, headline: &str, advice: &str) -> Html {
    html! { div.empty { (icon(icon_name)) h2 { (headline) } p { (advice) } } }
}
