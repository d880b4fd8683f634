//! The page of a folder.

use gabion_client::terminal::text::{count, size};
use gabion_client::{FsPath, Metadata, QuotaUse};
use maud::{Html, html};

use super::Frame;
use super::parts::{self, icon, name};
use crate::files::browse::{Abilities, Folder, Row};
use crate::http::response::{encoded, url};

pub(crate) fn page(
    frame: &Frame<'_>,
    (path, found): (&FsPath, &Metadata),
    folder: &Folder,
    abilities: Abilities,
    is_later_page: bool,
) -> Html {
    let facts = html! {
        @if abilities.read { span { (count(found.entry.children, "item")) } span { (size(found.entry.length)) } }
        @if let Some(quota) = &folder.quota { (meter(quota)) }
    };
    let folder_name = html! { label { "Name" input name="name" required spellcheck="false"; } };
    let actions = html! {
        @if abilities.write {
            button.primary data-pick="files" { (icon("upload")) "Upload files" }
            button data-pick="folder" { "Upload a folder" }
            button data-open="create" { "New folder" }
            (parts::dialog("create", "New folder", &url("folder", path), &folder_name, "Create"))
        }
        (parts::common_actions(path, abilities, false))
    };
    let has_pages = is_later_page || folder.next.is_some();
    let content = html! {
        (parts::heading(path, "files", &facts, &actions))
        div #listing data-folder=[abilities.write.then(|| url("upload", path))] {
            @if has_pages {
                form.jump role="search" action=(url("files", path)) {
                    label { "Go to the names from " input name="from" required spellcheck="false"; }
                    button { "Go" }
                }
            }
            @if !folder.rows.is_empty() {
                (table(path, &folder.rows, abilities))
            } @else if is_later_page {
                (parts::empty("folder", "No more names", "Capital letters come before small ones in a large folder."))
            } @else {
                (parts::empty("folder", "This folder is empty", if abilities.write { "Drop files or whole folders here to upload them." } else { "" }))
            }
            @if has_pages {
                nav.pages aria-label="Pages" {
                    @if is_later_page { a.button href=(url("files", path)) { "First page" } }
                    @if let Some(next) = &folder.next { a.button href={(url("files", path)) "?after=" (encoded(next))} { "Next page" } }
                }
            }
        }
    };
    frame.around(&parts::title(path), &content)
}

fn meter(quota: &QuotaUse) -> Html {
    let limit = quota.limits.bytes.unwrap_or_default();
    html! {
        label.quota {
            meter value=(quota.bytes) max=(limit) high=(limit / 10 * 9) {}
            "Quota: " (size(quota.bytes)) " of " (size(limit))
        }
    }
}

fn table(path: &FsPath, rows: &[Row], abilities: Abilities) -> Html {
    html! {
        table.entries {
            thead {
                tr {
                    @if abilities.write { th.select { input type="checkbox" data-all aria-label="Select all"; } }
                    th { "Name" }
                    th.size { "Size" }
                    th.time { "Modified" }
                    th.tools { span.hidden { "Actions" } }
                }
            }
            tbody { @for row in rows { (line(row, abilities.write)) } }
        }
        @if abilities.write {
            div #selection.selection hidden {
                b data-selection {}
                button data-open="move-selected" { "Move" }
                button data-open="delete-selected" { "Delete" }
            }
            (parts::move_and_delete(path, false))
        }
    }
}

fn line(
    Row {
        found,
        path,
        is_readable,
        limit,
    }: &Row,
    is_selectable: bool,
) -> Html {
    let (entry, label) = (&found.entry, parts::shown(&found.entry.name));
    html! {
        tr {
            @if is_selectable { td.select { input type="checkbox" data-item=(encoded(&entry.name)) aria-label={"Select " (label)}; } }
            td {
                a.entry href=(url("files", path)) {
                    (parts::icon_of(entry, &entry.name))
                    (name(&entry.name))
                    @if !is_readable { (icon("lock")) span.hidden { "(no access)" } }
                }
            }
            td.size {
                // The directories above a grant show no size, and their mode has no write bit.
                @if entry.is_file() || entry.is_directory() && *is_readable && (entry.children > 0 || entry.mode & 0o200 != 0) { (size(entry.length)) }
                @if let Some(limit) = limit { small { " of " (size(*limit)) } }
            }
            td.time { (parts::time(entry.modified_ms)) }
            td.tools {
                @if *is_readable && entry.target().is_none() {
                    a.tool href=(url("download", path)) title="Download" aria-label={"Download " (label)} { (icon("download")) }
                    @if !path.is_in_snapshot() {
                        a.tool href=(url("history", path)) title="History" aria-label={"History of " (label)} { (icon("history")) }
                    }
                }
            }
        }
    }
}

/// Returns the elements that the script uses for uploads.
pub(super) fn upload_panel() -> Html {
    html! {
        aside #uploads.uploads hidden aria-label="Uploads" {
            p #upload-status role="status" {}
            progress #upload-progress aria-label="Progress of the uploads" {}
            p #upload-detail.detail {}
            ul #upload-errors {}
            div.actions { button #upload-retry hidden { "Try again" } button #upload-cancel { "Cancel" } }
        }
        dialog #conflict aria-labelledby="conflict-title" {
            form method="dialog" {
                h2 #conflict-title { "Replace the file?" }
                p { "Another file called " b { bdi #conflict-name {} } " already exists." }
                label.inline { input #conflict-all type="checkbox"; "Do the same for the remaining files" }
                div.actions { button value="skip" { "Skip" } button.primary value="replace" { "Replace" } }
            }
        }
        input #pick-files type="file" multiple hidden;
        input #pick-folder type="file" webkitdirectory hidden;
    }
}
