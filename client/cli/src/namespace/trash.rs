//! `gabion trash`: lists and deletes what was removed.

use std::io::{BufRead as _, Write as _};
use std::time::Duration;

use gabion_client::Removed;
use gabion_client::terminal::{Columns, Failure, Table, Tally, or_dash, print, text, time};
use gabion_protocol::access::Right;
use gabion_protocol::config::Span;
use gabion_protocol::messages::master::{TrashCause, TrashEntry, TrashId, TrashPage};
use gabion_protocol::process::wall_ms;
use gabion_protocol::{ErrorCode, FsPath};
use rustix::termios::isatty;
use serde::Serialize;

use crate::args::{TrashEmpty, TrashList};
use crate::context::Context;
use crate::each::{each, finish};
use crate::namespace::tree_size;
use crate::records;

#[derive(Serialize)]
struct Listing<'a> {
    entries: &'a [Record],
    /// How long entries that are removed at this moment can be restored; 0 if not at all.
    keep_ms: u64,
    total_entries: u64,
    /// `null` for a key that sees only a part of the trash, because entries do not count their files.
    total_files: Option<u64>,
    total_bytes: u64,
}

/// An entry of the trash, as JSON. Fields are renamed only with a new schema number.
#[derive(Debug, Serialize)]
struct Record {
    id: u64,
    path: String,
    kind: &'static str,
    /// Length of the file, or of all files below a directory.
    bytes: u64,
    /// Number of entries below a directory; `null` for a file.
    entries: Option<u64>,
    removed: String,
    /// When it will be deleted, by the clock of this machine.
    goes: String,
    goes_in_ms: u64,
    cause: TrashCause,
}

impl Record {
    fn new(entry: &TrashEntry, left: Duration, now_ms: i64) -> Self {
        let is_directory = entry.entry.is_directory();
        Self {
            id: entry.id.ino.0,
            path: entry.path.to_string(),
            kind: records::kind(&entry.entry.kind),
            bytes: entry.entry.length,
            entries: is_directory.then_some(entry.entry.children),
            removed: text::rfc3339(entry.removed_ms),
            goes: text::rfc3339(after(now_ms, left)),
            goes_in_ms: Span(left).millis(),
            cause: cause(entry),
        }
    }
}

fn cause(entry: &TrashEntry) -> TrashCause {
    entry.origin.as_ref().map_or(TrashCause::Removed, |origin| origin.cause)
}

fn after(now_ms: i64, left: Duration) -> i64 {
    now_ms.saturating_add(i64::try_from(left.as_millis()).unwrap_or(i64::MAX))
}

/// Returns how long an entry can still be restored.
fn left(page: &TrashPage, entry: &TrashEntry) -> Duration {
    Duration::from_millis(entry.goes.0.saturating_sub(page.now.0))
}

pub(crate) async fn list(context: &Context, list: TrashList) -> Result<(), Failure> {
    let (page, own) = tokio::try_join!(context.client.trash_all(), context.client.rights())?;
    // The totals of the page are those of the whole cluster.
    let totals = own.rights.allows(Right::Read, &FsPath::root()).then_some(page.totals);
    let now_ms = wall_ms();
    let records = page.entries.iter();
    let records: Vec<_> = records
        .map(|entry| Record::new(entry, left(&page, entry), now_ms))
        .collect();
    let listing = Listing {
        entries: &records,
        keep_ms: page.keep_ms,
        total_entries: totals.map_or(records.len() as u64, |totals| totals.entries),
        total_files: totals.map(|totals| totals.files),
        total_bytes: totals.map_or_else(|| records.iter().map(|one| one.bytes).sum(), |totals| totals.bytes),
    };
    print(list.printing.output, &listing, &records, || table(&page, &list, now_ms))?;
    for loss in &page.given_up {
        let (directory, last) = (
            text::printable(loss.directory.as_str()),
            time::local(loss.last_removed_ms),
        );
        context.say(&format!(
            "for lack of space, the trash has given up entries below {directory} that it got until {last}"
        ));
    }
    if page.keep_ms == 0 {
        context.say(
            "the trash is disabled on this cluster (`cluster.trash` is 0s), so removed files are deleted permanently",
        );
    }
    Ok(())
}

fn table(page: &TrashPage, list: &TrashList, now_ms: i64) -> Table {
    let below = |one: &TrashEntry| or_dash(one.entry.is_directory().then_some(one.entry.children));
    let columns = Columns::of(&page.entries)
        .numbers("id", |one| one.id.ino)
        .words("kind", |one| records::short_kind(&one.entry.kind))
        .sizes("size", list.printing.bytes, |one| one.entry.length);
    let columns = match list.long {
        true => columns
            .numbers("entries", below)
            .words("cause", |one| cause(one).to_string())
            .words("removed", |one| time::local(one.removed_ms))
            .words("goes", |one| time::local(after(now_ms, left(page, one)))),
        false => columns.words("goes in", |one| text::span(left(page, one))),
    };
    columns.names("path", |one| one.path.as_str()).table()
}

pub(crate) async fn empty(context: &Context, empty: TrashEmpty) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let mut chosen: Vec<TrashEntry> = Vec::new();
    if empty.what.is_empty() {
        chosen = context.client.trash_all().await?.entries;
    }
    each(&empty.what, &mut tally, async |what| {
        chosen.push(context.client.trash_entry(what).await?);
        Ok(())
    })
    .await;
    if !chosen.is_empty() && !empty.force {
        ask(&chosen)?;
    }
    let ids: Vec<TrashId> = chosen.iter().map(|entry| entry.id).collect();
    let mut removed = Removed::default();
    for batch in ids.chunks(gabion_protocol::limits::BATCH_ROWS_MAX) {
        context.check_stopped()?;
        tree_size::add(&mut removed, context.client.empty_trash(batch).await?);
    }
    if empty.what.is_empty() || tally.done > 0 {
        context.say(&tree_size::summary("permanently deleted", &removed));
    }
    finish(tally, "path", "removed")
}

/// Asks the user whether the entries may be deleted for good.
fn ask(chosen: &[TrashEntry]) -> Result<(), Failure> {
    let bytes = chosen.iter().map(|entry| entry.entry.length).sum();
    let what = format!(
        "{} ({}) from the trash",
        text::count(chosen.len() as u64, "entry"),
        text::size(bytes)
    );
    if !isatty(std::io::stdin()) {
        return Err(Failure::usage(
            format!("cannot ask for confirmation to permanently delete {what}: standard input is not a terminal"),
            "use --force to delete without confirmation",
        ));
    }
    let mut answer = String::new();
    let read = write!(std::io::stderr(), "permanently delete {what}? [y/N] ")
        .and_then(|()| std::io::stdin().lock().read_line(&mut answer));
    read.map_err(|error| Failure::local("read", "the answer", &error))?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::code(
            ErrorCode::Interrupted,
            "cancelled; nothing was deleted",
            "run the command again and answer `y`, or use --force",
        )),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use gabion_protocol::ids::StateTime;
    use gabion_protocol::messages::master::{EntryKind, TrashRef, TrashTotals};
    use gabion_protocol::{FsPath, Ino};

    use super::*;
    use crate::args::{Arguments, Trash, Verb};
    use crate::records::tests::entry;

    fn page() -> TrashPage {
        let trashed = |ino, path: &str, kind, goes| TrashEntry {
            id: TrashId {
                ino: Ino(ino),
                removed: 7,
            },
            path: FsPath::parse(path).unwrap(),
            entry: entry("x", kind, 1_288_490_189, 0),
            removed_ms: 1_600_000_000_000,
            origin: None,
            goes: StateTime(goes),
        };
        TrashPage {
            given_up: Vec::new(),
            entries: vec![
                trashed(12, "/d/a\u{1b}", EntryKind::File, 3_661_000),
                trashed(9, "/d", EntryKind::Directory, 86_400_000),
            ],
            more: false,
            now: StateTime(1_000),
            keep_ms: 86_400_000,
            totals: TrashTotals::default(),
        }
    }

    fn list(line: &str) -> TrashList {
        match Arguments::try_parse_from(line.split(' ')).unwrap().verb {
            Verb::Trash(Trash::List(list)) => list,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_tables_are_pinned() {
        let expected = "\
ID  KIND     SIZE  GOES IN      PATH
12  file  1.2 GiB  1 h 1 min    /d/a\\u{1b}
 9  dir   1.2 GiB  23 h 59 min  /d
";
        assert_eq!(table(&page(), &list("gabion trash list"), 0).to_string(), expected);
        let expected = "\
ID  KIND        SIZE  ENTRIES  CAUSE    REMOVED                    GOES                       PATH
12  file  1288490189        -  removed  2020-09-13 12:26:40+00:00  2020-09-13 13:27:40+00:00  /d/a\\u{1b}
 9  dir   1288490189        2  removed  2020-09-13 12:26:40+00:00  2020-09-14 12:26:39+00:00  /d
";
        let long = list("gabion trash ls -l --bytes");
        assert_eq!(
            table(&page(), &long, 1_600_000_000_000).to_string(),
            records::tests::in_local_time(expected)
        );
    }

    #[test]
    fn json_is_pinned() {
        let page = page();
        let record = Record::new(&page.entries[1], left(&page, &page.entries[1]), 1_600_000_000_000);
        let expected = r#"{"id":9,"path":"/d","kind":"directory","bytes":1288490189,"entries":2,"removed":"2020-09-13T12:26:40Z","goes":"2020-09-14T12:26:39Z","goes_in_ms":86399000,"cause":"removed"}"#;
        assert_eq!(serde_json::to_string(&record).unwrap(), expected);
    }

    #[test]
    fn what_is_named_is_a_number_or_a_path() {
        let line = "gabion trash restore 12 /a gabion:/b";
        let Verb::Trash(Trash::Restore(restore)) = Arguments::try_parse_from(line.split(' ')).unwrap().verb else {
            panic!("not a restoration");
        };
        let path = |text| TrashRef::Path(FsPath::parse(text).unwrap());
        assert_eq!(restore.what, [TrashRef::Ino(Ino(12)), path("/a"), path("/b")]);
        let wrong = Arguments::try_parse_from(["gabion", "trash", "restore", "a"]).unwrap_err();
        assert_eq!(wrong.exit_code(), 2);
        assert!(wrong.to_string().contains("neither a number"), "{wrong}");
    }
}
