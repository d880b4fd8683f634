//! `gabion find` and `gabion tree`: walks that read a page of names at a time, and return each directory before its
//! entries.
//!
//! A page begins after the last name of the previous one. So a failover in between has no effect, and what was there
//! all the time is shown once, whatever is created and removed around it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gabion_client::Walk;
use gabion_client::terminal::{Failure, Format, Output, Tally, text};
use gabion_protocol::FsPath;
use gabion_protocol::messages::master::{Entry, EntryKind};
use rustix::termios::isatty;

use crate::args::{EntryType, Find, Tree};
use crate::context::{Context, is_absent};
use crate::each::{each, finish};
use crate::namespace::glob;
use crate::print::Named;
use crate::records::{self, EntryRecord};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Prints the entries that were found: at once, or at the end if they form one JSON document.
struct Sink {
    output: Output,
    format: Format,
    end: &'static [u8],
    escaped: bool,
    records: Vec<EntryRecord>,
}

impl Sink {
    fn new(format: Format, print0: bool) -> Self {
        Self {
            output: Output::stdout(),
            format,
            end: if print0 { b"\0" } else { b"\n" },
            escaped: !print0 && isatty(std::io::stdout()),
            records: Vec::new(),
        }
    }

    fn take(&mut self, path: &FsPath, entry: &Entry) -> Result<(), Failure> {
        match self.format {
            Format::Json => {
                self.records.push(EntryRecord::new(path, entry));
                Ok(())
            }
            Format::Jsonl => self.output.object(Format::Jsonl, &EntryRecord::new(path, entry)),
            Format::Table => {
                match self.escaped {
                    true => self.output.bytes(text::printable(path.as_str()).as_bytes())?,
                    false => self.output.bytes(path.as_str().as_bytes())?,
                }
                self.output.bytes(self.end)
            }
        }
    }

    fn end(mut self) -> Result<(), Failure> {
        if self.format == Format::Json {
            self.output.object(Format::Json, &Named("entries", &self.records))?;
        }
        self.output.flush()
    }
}

pub(crate) async fn find(context: &Context, find: Find) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let paths = glob::expand(context, &find.paths, &mut tally).await;
    let mut sink = Sink::new(find.printing.output, find.print0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    each(&paths, &mut tally, async |path| {
        find_below(context, &find, path, now, &mut sink).await
    })
    .await;
    sink.end()?;
    finish(tally, "path", "searched")
}

async fn find_below(
    context: &Context,
    find: &Find,
    root: &FsPath,
    now: Duration,
    sink: &mut Sink,
) -> Result<(), Failure> {
    let entry = context.client.stat(root).await?;
    if find.mindepth == 0 && is_wanted(find, root, &entry, now) {
        sink.take(root, &entry)?;
    }
    if !entry.is_directory() || find.maxdepth == Some(0) {
        return Ok(());
    }
    let above = root.names().count();
    let deepest = find.maxdepth.unwrap_or(usize::MAX);
    let mut walk = Walk::to_depth(context.client.clone(), root.clone(), deepest);
    while let Some(next) = walk.next().await {
        match next {
            Ok((path, entry)) => {
                let depth = path.names().count().saturating_sub(above);
                debug_assert!(depth > 0, "a walk stays below its root");
                if depth >= find.mindepth && is_wanted(find, &path, &entry, now) {
                    sink.take(&path, &entry)?;
                }
            }
            // The directory was removed, or replaced by a file, after its name was read.
            Err(error) if is_absent(&error) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn is_wanted(find: &Find, path: &FsPath, entry: &Entry, now: Duration) -> bool {
    let of_kind = find.kind.is_none_or(|kind| match kind {
        EntryType::File => entry.is_file(),
        EntryType::Directory => entry.is_directory(),
        EntryType::Link => entry.target().is_some(),
    });
    // The size of a directory is not that of its content.
    let of_size = find
        .size
        .is_none_or(|size| !entry.is_directory() && size.takes(entry.length));
    let of_age = find.mtime.is_none_or(|days| {
        let modified = u64::try_from(entry.modified_ms).unwrap_or(0);
        let age = now.saturating_sub(Duration::from_millis(modified));
        days.takes(age.as_secs() / DAY.as_secs())
    });
    let named = find.name.as_ref().is_none_or(|name| glob::matches(name, &entry.name));
    let lower = |name: &String| glob::matches(&name.to_lowercase(), &entry.name.to_lowercase());
    let named = named && find.iname.as_ref().is_none_or(lower);
    let placed = find
        .path
        .as_ref()
        .is_none_or(|wanted| glob::matches(wanted, path.as_str()));
    let holds_nothing = match entry.kind {
        EntryKind::File => entry.length == 0,
        EntryKind::Directory => entry.children == 0,
        EntryKind::Link { .. } => false,
    };
    of_kind && of_size && of_age && named && placed && (holds_nothing || !find.empty)
}

/// A directory of the tree that is being drawn.
#[derive(Debug)]
struct Level {
    walk: Walk,
    /// The next entry. It is read ahead, because the lines in front of an entry show whether another one follows.
    next: Option<(FsPath, Entry)>,
}

impl Level {
    async fn open(context: &Context, path: FsPath, only_directories: bool) -> Result<Self, Failure> {
        let walk = Walk::to_depth(context.client.clone(), path, 1);
        let mut level = Self { walk, next: None };
        level.advance(only_directories).await?;
        Ok(level)
    }

    /// Returns the next entry, and reads the one after it.
    async fn advance(&mut self, only_directories: bool) -> Result<Option<(FsPath, Entry)>, Failure> {
        loop {
            match self.walk.next().await.transpose() {
                Ok(Some((_, entry))) if only_directories && !entry.is_directory() => {}
                // The directory was removed or replaced after its name was read.
                Err(error) if is_absent(&error) => {}
                following => return Ok(std::mem::replace(&mut self.next, following?)),
            }
        }
    }
}

pub(crate) async fn tree(context: &Context, tree: Tree) -> Result<(), Failure> {
    let (_, root) = context.client.resolve(&tree.path).await?;
    let mut sink = Sink::new(tree.printing.output, false);
    let drawn = tree.printing.output == Format::Table;
    sink.take(&tree.path, &root)?;
    let deepest = tree.level.map_or(usize::MAX, usize::from);
    let mut levels = Vec::new();
    if root.is_directory() {
        levels.push(Level::open(context, tree.path.clone(), tree.directories).await?);
    }
    let (mut files, mut directories) = (0u64, 0u64);
    while let Some(level) = levels.last_mut() {
        let Some((path, entry)) = level.advance(tree.directories).await? else {
            levels.pop();
            continue;
        };
        match entry.kind {
            EntryKind::File | EntryKind::Link { .. } => files += 1,
            EntryKind::Directory => directories += 1,
        }
        if drawn {
            let name = records::shown_name(&entry.name, &entry);
            sink.output.line(&(lines(&levels) + &name))?;
        } else {
            sink.take(&path, &entry)?;
        }
        if entry.is_directory() && levels.len() < deepest {
            levels.push(Level::open(context, path, tree.directories).await?);
        }
    }
    if drawn {
        let files = match tree.directories {
            true => String::new(),
            false => format!(", {}", text::count(files, "file")),
        };
        sink.output
            .line(&format!("\n{}{files}", text::count(directories, "directory")))?;
    }
    sink.end()
}

/// Returns the lines in front of a name, which show on which levels more entries follow.
fn lines(levels: &[Level]) -> String {
    let piece = |(depth, level): (usize, &Level)| match (depth == levels.len(), level.next.is_some()) {
        (false, true) => "│   ",
        (false, false) => "    ",
        (true, true) => "├── ",
        (true, false) => "└── ",
    };
    (1..).zip(levels).map(piece).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Arguments, Verb};
    use crate::records::tests::entry;

    fn wanted(line: &str, kind: EntryKind, name: &str, length: u64, days_old: u64) -> bool {
        let Verb::Find(find) = Arguments::try_parse_from(line.split(' ')).unwrap().verb else {
            panic!("not a search");
        };
        let now = DAY * 1000;
        let modified = now - DAY * u32::try_from(days_old).unwrap() - Duration::from_secs(1);
        is_wanted(
            &find,
            &FsPath::parse("/d").unwrap().join(name).unwrap(),
            &entry(name, kind, length, i64::try_from(modified.as_millis()).unwrap()),
            now,
        )
    }

    #[test]
    fn all_tests_are_to_be_met() {
        let line = "gabion find / --name *.log --type f --size +1k --mtime +7";
        assert!(wanted(line, EntryKind::File, "a.log", 2000, 8));
        assert!(!wanted(line, EntryKind::File, "a.txt", 2000, 8));
        assert!(!wanted(line, EntryKind::Directory, "a.log", 2000, 8));
        assert!(!wanted(line, EntryKind::File, "a.log", 1000, 8));
        assert!(!wanted(line, EntryKind::File, "a.log", 2000, 7));
        assert!(wanted("gabion find / --type d", EntryKind::Directory, "a", 2000, 0));
        assert!(!wanted("gabion find / --size -1k", EntryKind::Directory, "a", 0, 0));
        assert!(wanted("gabion find / --iname A.L*", EntryKind::File, "a.Log", 1, 0));
        assert!(!wanted(
            "gabion find / --iname A.L* --empty",
            EntryKind::File,
            "a.Log",
            1,
            0
        ));
        assert!(wanted(
            "gabion find / --path /*.log --empty",
            EntryKind::File,
            "a.log",
            0,
            0
        ));
        assert!(!wanted("gabion find / --path /e*", EntryKind::File, "a.log", 0, 0));
        assert!(wanted("gabion find / --mtime 0", EntryKind::File, "a", 0, 0));
        assert!(wanted("gabion find / --mtime -1", EntryKind::File, "a", 0, 0));
        assert!(!wanted("gabion find / --mtime -1", EntryKind::File, "a", 0, 1));
    }
}
