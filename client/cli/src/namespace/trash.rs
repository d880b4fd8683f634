//! `gabion trash`: lists, restores and deletes what was removed.

use std::collections::BTreeMap;
use std::io::{BufRead as _, Write as _};
use std::time::Duration;

use gabion_client::procedures::parts::unknown_directory_warning;
use gabion_client::terminal::{Columns, Failure, Table, Tally, or_dash, print, text, time};
use gabion_client::versions::split_version_position;
use gabion_client::{KeptIn, Removed};
use gabion_protocol::access::Right;
use gabion_protocol::config::Span;
use gabion_protocol::messages::master::{EntryKind, TrashEntry, TrashId, TrashPage, TrashRef};
use gabion_protocol::output::note;
use gabion_protocol::process::wall_ms;
use gabion_protocol::{ErrorCode, FsPath};
use rustix::termios::isatty;
use serde::Serialize;

use crate::args::{TrashEmpty, TrashList, TrashRestore};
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
        }
    }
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
            .words("removed", |one| time::local(one.removed_ms))
            .words("goes", |one| time::local(after(now_ms, left(page, one)))),
        false => columns.words("goes in", |one| text::span(left(page, one))),
    };
    columns.names("path", |one| one.path.as_str()).table()
}

pub(crate) async fn restore(context: &Context, restore: TrashRestore) -> Result<(), Failure> {
    if restore.to.is_some() && restore.what.len() > 1 {
        return Err(Failure::usage(
            "--to can only be used to restore a single entry",
            "restore the entries one at a time, each with its own --to",
        ));
    }
    let mut tally = Tally::default();
    let mut trash = Vec::new();
    let mut all = match restore.recursive {
        true => {
            trash = removals(context, &restore).await?;
            with_all_below(&restore.what, &trash, restore.at)
        }
        false => restore.what.clone(),
    };
    // An entry was removed from a path without symlinks. One that is there now would lead it into another directory.
    let context = &match restore.to {
        Some(_) => context.clone(),
        None => Context {
            client: context.client.without_symlinks(),
            ..context.clone()
        },
    };
    let mut recreated = Vec::new();
    let mut newest = BTreeMap::<&FsPath, u64>::new();
    for TrashEntry { path, id, .. } in &trash {
        let removed = newest.entry(path).or_default();
        *removed = id.removed.max(*removed);
    }
    // A merge waits for the entries below it that were removed later, and the earlier ones wait for it. The newest thus gets each path.
    while !all.is_empty() {
        let (mut merges, mut waiting) = (Vec::<TrashEntry>::new(), Vec::new());
        each(&all, &mut tally, async |what| {
            context.check_stopped()?;
            if let TrashRef::Path(path) = what
                && let Some(removed) = newest.get(path)
                && merges
                    .iter()
                    .any(|tree| tree.path.holds(path) && tree.id.removed > *removed)
            {
                waiting.push(what.clone());
                return Ok(());
            }
            match restore_one(context, what, &restore, &mut recreated).await? {
                Restored::Done(line) => context.say(&line),
                Restored::MustMerge(directory) => merges.push(*directory),
            }
            Ok(())
        })
        .await;
        tally.done -= (merges.len() + waiting.len()) as u64;
        for directory in merges.iter().rev() {
            match merge(context, directory).await {
                Ok(()) => tally.succeeded(),
                Err(failure) => tally.failed(directory.path.as_str(), failure),
            }
        }
        all = waiting;
    }
    for what in &restore.what {
        if let TrashRef::Path(top) = what
            && !tally.is_hopeless()
            && let Err(error) = recreate_empty_directories(context, top, &trash, restore.at).await
        {
            tally.failed(top.as_str(), error);
        }
    }
    // These come last, so that they do not get lost among the restored files.
    for directory in recreated {
        note(format_args!("warning: {}", unknown_directory_warning(&directory)));
    }
    finish(tally, "path", "restored")
}

/// Restores a `directory` whose path has another directory now.
async fn merge(context: &Context, directory: &TrashEntry) -> Result<(), Failure> {
    context.check_stopped()?;
    let (path, printable) = (&directory.path, text::printable(directory.path.as_str()));
    note(format_args!(
        "warning: restoring {printable} may reopen access to it: its existing directories get their former owners and permissions"
    ));
    context
        .until_stopped(async { Ok(context.client.restore_into(directory, path).await?) })
        .await?;
    match find_within(context, path, Some(directory.removed_ms)).await? {
        Some(left) if left.id == directory.id => Err(Failure::code(
            ErrorCode::Exists,
            format!("cannot restore all of {path}: the entries whose paths are taken are still in the trash"),
            "restore those with --to PATH",
        )),
        Some(_) | None => {
            context.say(&format!("restored {printable} into the existing directory"));
            Ok(())
        }
    }
}

/// Brings back the directories below `top` that had no files. Without a time, these are the ones that were removed together with the
/// entries of `trash`, or later.
async fn recreate_empty_directories(
    context: &Context,
    top: &FsPath,
    trash: &[TrashEntry],
    at_ms: Option<i64>,
) -> Result<(), Failure> {
    /// How long before its first file `rm -r` may have removed an empty directory.
    const LEAD_MS: i64 = 60_000;
    let below = trash.iter().filter(|entry| top.holds(&entry.path));
    let Some(first_ms) = below.map(|entry| entry.removed_ms).min() else {
        return Ok(());
    };
    let since_ms = at_ms.unwrap_or_else(|| first_ms.saturating_sub(LEAD_MS));
    let until_ms = at_ms.unwrap_or(i64::MAX);
    let recreating = Box::pin(
        context
            .client
            .recreate_empty_directories((top, top), since_ms, until_ms),
    );
    let count = context.until_stopped(async { Ok(recreating.await?) }).await?;
    if count > 0 {
        context.say(&format!("restored {} without files", text::count(count, "directory")));
    }
    Ok(())
}

/// Returns the removals that a recursive restore may undo. These include the named paths that are missing because a directory above
/// them is in the trash.
async fn removals(context: &Context, restore: &TrashRestore) -> Result<Vec<TrashEntry>, Failure> {
    let paths = Vec::from_iter(restore.what.iter().filter_map(|what| match what {
        TrashRef::Path(path) => Some(path),
        _ => None,
    }));
    let mut entries = context.client.trash_below(&paths).await?;
    entries.retain(|entry| restore.at.is_none_or(|at_ms| entry.removed_ms >= at_ms));
    for path in paths {
        if matches!(context.find(path).await, Ok(None)) {
            entries.extend(find_within(context, path, restore.at).await?);
        }
    }
    Ok(entries)
}

/// Returns what was removed from `path`, whether alone or together with a directory above it.
async fn find_within(context: &Context, path: &FsPath, at_ms: Option<i64>) -> Result<Option<TrashEntry>, Failure> {
    let path = path.clone();
    match context.client.trash_entry(&TrashRef::Within { path, at_ms }).await {
        Err(error) if error.code() == ErrorCode::NotFound => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// Replaces each path of `named` by the removals at and below it, if there are any. These are the newest ones, or the first ones
/// since `at_ms`. Returns them by depth, because a tree must be back before what was removed from it earlier.
fn with_all_below(named: &[TrashRef], trash: &[TrashEntry], at_ms: Option<i64>) -> Vec<TrashRef> {
    let reference = |path: &FsPath| match at_ms {
        Some(_) => TrashRef::Within {
            path: path.clone(),
            at_ms,
        },
        None => TrashRef::Path(path.clone()),
    };
    // An old version that was displaced from its archive can only be restored elsewhere.
    let has_place = |entry: &&TrashEntry| split_version_position(entry.path.as_str()).is_none();
    let (mut all, mut first_removals) = (Vec::new(), BTreeMap::<(usize, &FsPath), u64>::new());
    for what in named {
        let is_below = |entry: &&TrashEntry| matches!(what, TrashRef::Path(top) if top.holds(&entry.path));
        let mut below = trash.iter().filter(is_below).filter(has_place).peekable();
        match what {
            _ if below.peek().is_some() => {}
            TrashRef::Path(path) => all.push(reference(path)),
            _ => all.push(what.clone()),
        }
        for TrashEntry { path, id, .. } in below {
            let first = first_removals.entry((path.names().count(), path)).or_insert(id.removed);
            *first = id.removed.min(*first);
        }
    }
    // What was removed after a directory above it belongs to a later directory of that name.
    let is_later = |path: &FsPath, removed: u64| {
        let mut parents = std::iter::successors(Some(path.clone()), |path| Some(path.parent_and_name()?.0));
        parents.any(|parent| {
            first_removals
                .get(&(parent.names().count(), &parent))
                .is_some_and(|first| *first < removed)
        })
    };
    let wanted = first_removals
        .iter()
        .filter(|((_, path), removed)| at_ms.is_none() || !is_later(path, **removed));
    all.extend(wanted.map(|((_, path), _)| reference(path)));
    all
}

enum Restored {
    /// The entry is back, as this line says.
    Done(String),
    /// A recursive restore has found another directory at the path of this one.
    MustMerge(Box<TrashEntry>),
}

/// Restores one entry. Adds the directories that it has created without knowing their
/// permissions to `recreated`.
async fn restore_one(
    context: &Context,
    what: &TrashRef,
    restore: &TrashRestore,
    recreated: &mut Vec<FsPath>,
) -> Result<Restored, Failure> {
    let (found, is_within) = match (context.client.trash_entry(what).await, what) {
        (Err(error), TrashRef::Path(path)) if error.is_not_found() => {
            (find_within(context, path, None).await?.ok_or(error)?, true)
        }
        (found, _) => (found?, matches!(what, TrashRef::Within { .. })),
    };
    // The path may belong to a newer removal by the time of the restore.
    let id = match is_within {
        true => TrashRef::Within {
            path: found.path.clone(),
            at_ms: Some(found.removed_ms),
        },
        false => TrashRef::Ino(found.id.ino),
    };
    let mut parent = None;
    let to = match &restore.to {
        None => found.path.clone(),
        Some(to) => match (context.find(to).await?, found.path.name()) {
            (Some(there), Some(name)) if there.is_directory() => {
                parent = Some((there.ino, to));
                to.join(name).map_err(gabion_client::Error::from)?
            }
            _ => to.clone(),
        },
    };
    let entry = match (context.client.restore(&id, Some(&to)).await, to.parent_and_name()) {
        (Err(error), Some((above, _))) if error.is_not_found() && (restore.parents || restore.recursive) => {
            recreated.extend(
                context
                    .client
                    .recreate_directories(&above, KeptIn::Trash, found.removed_ms)
                    .await?,
            );
            context.client.restore(&id, Some(&to)).await?
        }
        (Err(error), _) if error.code() == ErrorCode::Exists && can_merge(context, &found, restore).await? => {
            if restore.recursive {
                return Ok(Restored::MustMerge(Box::new(found)));
            }
            let help = "use -r to merge it into the existing directory, or --to PATH to restore it elsewhere";
            return Err(Failure::from(error).advise(ErrorCode::Exists, help));
        }
        (restored, _) => restored.map_err(|error| {
            let help = "use --parents to recreate its parent directories, or --to PATH to restore it elsewhere";
            Failure::from(error)
                .advise(ErrorCode::NotFound, help)
                .advise(ErrorCode::NotDirectory, "use --to PATH to restore it elsewhere")
        })?,
    };
    // An interrupted restore continues in the directory that it has created.
    let to = parent
        .filter(|(ino, _)| *ino == entry.ino)
        .map_or(&to, |(_, path)| path);
    let holds = match entry.kind {
        EntryKind::File | EntryKind::Link { .. } => String::new(),
        EntryKind::Directory => format!(" with {}", text::count(entry.children, "entry")),
    };
    Ok(Restored::Done(format!(
        "restored {}{holds}, {}",
        text::printable(to.as_str()),
        text::size(entry.length)
    )))
}

/// Returns whether `found` is a directory that can be merged into the one that has its path now.
async fn can_merge(context: &Context, found: &TrashEntry, restore: &TrashRestore) -> Result<bool, Failure> {
    Ok(found.entry.is_directory()
        && restore.to.is_none()
        && context
            .find(&found.path)
            .await?
            .is_some_and(|there| there.is_directory()))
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
    use gabion_protocol::messages::master::TrashTotals;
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
ID  KIND        SIZE  ENTRIES  REMOVED                    GOES                       PATH
12  file  1288490189        -  2020-09-13 12:26:40+00:00  2020-09-13 13:27:40+00:00  /d/a\\u{1b}
 9  dir   1288490189        2  2020-09-13 12:26:40+00:00  2020-09-14 12:26:39+00:00  /d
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
        let expected = r#"{"id":9,"path":"/d","kind":"directory","bytes":1288490189,"entries":2,"removed":"2020-09-13T12:26:40Z","goes":"2020-09-14T12:26:39Z","goes_in_ms":86399000}"#;
        assert_eq!(serde_json::to_string(&record).unwrap(), expected);
    }

    #[test]
    fn a_tree_is_restored_before_what_was_removed_from_it_and_each_path_once() {
        let path = |text| TrashRef::Path(FsPath::parse(text).unwrap());
        let all = with_all_below(&[path("/d"), path("/other"), path("/")], &page().entries, None);
        assert_eq!(all, [path("/other"), path("/d"), path("/d/a\u{1b}")]);
    }

    #[test]
    fn a_restore_at_a_time_skips_the_files_of_a_later_directory() {
        let (top, mut entries) = ([TrashRef::Path(FsPath::root())], page().entries);
        for (removed, count) in [(6, 2), (8, 1)] {
            entries[0].id.removed = removed;
            assert_eq!(with_all_below(&top, &entries, Some(0)).len(), count);
        }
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
