//! Verbs for names: `mkdir`, `stat`, `mv`, `rm`.

use std::time::Duration;

use futures_util::future::OptionFuture;
use gabion_client::procedures::parts::Targets;
use gabion_client::terminal::time::Moment;
use gabion_client::terminal::{Failure, Output, Tally, or_dash, text};
use gabion_client::{DirOptions, Removed, Trashed, Walk};
use gabion_protocol::messages::master::{AttributeFilter, Attributes, Entry, EntryKind, FileVersion};
use gabion_protocol::permissions::{NewEntry, NewMode, USUAL_UMASK};
use gabion_protocol::{ErrorCode, FsPath, Ino};

use crate::args::{self, Mkdir, Move, Remove, Stat};
use crate::context::Context;
use crate::each::{each, finish, for_all};
use crate::namespace::{glob, tree_size};
use crate::print::{object, print_list};
use crate::records::{self, EntryRecord};

pub(crate) async fn make_directories(context: &Context, mkdir: Mkdir) -> Result<(), Failure> {
    let usual = NewMode::create(NewEntry::Directory, context.config.umask | USUAL_UMASK);
    let asked = mkdir.mode.map_or(usual, NewMode::chosen);
    let options = DirOptions::default().parents(mkdir.parents).mode(asked);
    for_all(&mkdir.paths, "path", "created", async |path| {
        let made = context.client.create_dir_with(path, options).await;
        made.map(drop).map_err(|error| {
            Failure::from(error)
                .advise(
                    ErrorCode::NotFound,
                    "use --parents to create missing parent directories",
                )
                .advise(
                    ErrorCode::Exists,
                    "use --parents to ignore directories that already exist",
                )
        })
    })
    .await
}

/// Returns what is at `path`, with its version if it is a file. With `at_once`, it does not wait to see whether one query
/// is enough.
async fn ask(
    context: &Context,
    path: &FsPath,
    follow: bool,
    at_once: bool,
) -> Result<(Entry, Attributes, Option<FileVersion>), gabion_client::Error> {
    let client = &context.client;
    let path = if follow { &client.resolve(path).await?.0 } else { path };
    let root = client.at(Ino::ROOT);
    let (found, ahead) = tokio::join!(
        root.stat(path, AttributeFilter::All),
        OptionFuture::from(at_once.then(|| client.stat(path)))
    );
    let found = found?;
    let version = found.entry.is_file().then(|| found.version());
    // A directory is shown with the time that `ls` shows.
    let entry = match ahead {
        _ if version.is_some() => found.entry,
        Some(entry) => entry?,
        None => client.stat(path).await?,
    };
    Ok((entry, found.attributes, version))
}

pub(crate) async fn stat(context: &Context, stat: Stat) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let mut found = Vec::new();
    // The first path is usually the only one. It takes the same round trip as the session.
    let first = &stat.paths[0];
    let asking = Box::pin(ask(context, first, stat.dereference, true));
    let mut ahead = Some(context.with_session(asking).await?);
    let paths = glob::expand(context, &stat.paths, &mut tally).await;
    each(&paths, &mut tally, async |path| {
        let (entry, attributes, version) = match ahead.take_if(|_| path == first) {
            Some(answer) => answer?,
            None => ask(context, path, stat.dereference, false).await?,
        };
        found.push((path, entry, attributes, version));
        Ok(())
    })
    .await;
    let records = found.iter().map(|(path, entry, attributes, version)| {
        object()
            .and(EntryRecord::new(path, entry))
            .with("owner", &attributes.owner)
            .with("group", &attributes.group)
            .list("attributes", attributes.extended.iter().map(|(name, _)| name))
            .optional("version", version.map(|version| version.to_string()))
    });
    print_list(stat.printing.output, "entries", records, &|output| {
        for (i, (path, entry, attributes, version)) in found.iter().enumerate() {
            if i > 0 {
                output.line("")?;
            }
            output.bytes(describe(path, entry, attributes, stat.printing.bytes).as_bytes())?;
            if let Some(version) = version {
                output.line(&format!("version   {version}"))?;
            }
        }
        Ok(())
    })?;
    finish(tally, "path", "shown")
}

/// Describes an entry, with one fact on each line.
fn describe(path: &FsPath, entry: &Entry, attributes: &Attributes, exact: bool) -> String {
    let mut lines = vec![
        ("path", text::printable(path.as_str()).into_owned()),
        ("kind", records::kind(&entry.kind).to_owned()),
    ];
    match &entry.kind {
        EntryKind::File => {
            let replicas = if entry.degraded {
                format!(
                    "{} wanted; at least one chunk is currently under-replicated",
                    entry.replicas
                )
            } else {
                entry.replicas.to_string()
            };
            let chunk_size = text::size_or_bytes(entry.chunk_bytes, exact);
            lines.extend([
                ("size", size(entry.length, exact)),
                ("crc32", records::known_crc32(entry)),
                ("chunks", format!("{} of at most {chunk_size}", entry.children)),
                ("replicas", replicas),
            ]);
        }
        EntryKind::Directory => lines.extend([
            ("holds", text::count(entry.children, "entry")),
            ("size", size(entry.length, exact)),
        ]),
        EntryKind::Link { target } => lines.push(("target", text::printable(target).into_owned())),
    }
    lines.extend([
        ("mode", format!("{:04o} ({})", entry.mode, text::mode(entry.mode))),
        ("modified", Moment(entry.modified_ms).to_string()),
        ("inode", entry.ino.to_string()),
    ]);
    if !(attributes.owner.is_empty() && attributes.group.is_empty()) {
        let shown = |name: &str| or_dash((!name.is_empty()).then(|| text::printable(name)));
        let (owner, group) = (shown(&attributes.owner), shown(&attributes.group));
        lines.push(("owner", format!("{owner}:{group}")));
    }
    for (name, value) in &attributes.extended {
        let bytes = text::count(value.len() as u64, "byte");
        lines.push(("xattr", format!("{} ({bytes})", text::printable(name))));
    }
    lines
        .into_iter()
        .map(|(name, value)| format!("{name:<8}  {value}\n"))
        .collect()
}

fn size(bytes: u64, exact: bool) -> String {
    if exact || bytes < 1024 {
        return bytes.to_string() + if exact { "" } else { " B" };
    }
    format!("{} ({bytes} bytes)", text::size(bytes))
}

/// Parses an argument that must be a remote path. If it is not, the failure has the advice `help`.
pub(super) fn parse(path: &str, help: &str) -> Result<FsPath, Failure> {
    let invalid = |why| format!("{path:?} is not a valid remote path: {why}");
    args::remote_path(path).map_err(|why| Failure::code(ErrorCode::InvalidPath, invalid(why), help))
}

/// The target of a verb with the arguments `SRC… DST`.
pub(crate) struct Target {
    pub(crate) path: FsPath,
    /// Whether it is a directory that takes each source under its own name.
    pub(crate) into: bool,
}

impl Target {
    /// Splits the arguments `SRC… DST`, which are all on the cluster. `verb` is the name of the command.
    pub(crate) async fn split(
        context: &Context,
        verb: &str,
        paths: &[String],
        no_target_directory: bool,
    ) -> Result<(Vec<FsPath>, Self), Failure> {
        let usage = format!("usage: gabion {verb} SRC… DST");
        let help = format!("{usage}, where all paths are on the cluster");
        let mut sources = paths
            .iter()
            .map(|path| parse(path, &help))
            .collect::<Result<Vec<_>, _>>()?;
        let (Some(path), Some(last)) = (sources.pop(), paths.last()) else {
            return Err(Failure::usage("no paths were given", usage));
        };
        let must_be_directory = sources.len() > 1 || last.ends_with('/');
        let into = !no_target_directory && is_directory(context, verb, &path, must_be_directory).await?;
        Ok((sources, Self { path, into }))
    }

    /// Returns the new path of a source.
    pub(crate) fn of(&self, source: &FsPath) -> Result<FsPath, Failure> {
        match source.name() {
            Some(name) if self.into => Ok(self.path.join(name).map_err(gabion_client::Error::from)?),
            _ => Ok(self.path.clone()),
        }
    }

    /// Returns an error if two sources would get the same path, before anything is done: the first one would be lost
    /// after its move.
    pub(crate) fn refuse_collisions(&self, verb: &str, sources: &[FsPath]) -> Result<(), Failure> {
        let mut targets = Targets::default();
        // A source without a valid path is reported when its turn comes.
        let mut placed = sources
            .iter()
            .filter_map(|source| Some((source, self.of(source).ok()?)));
        Ok(placed.try_for_each(|(source, to)| targets.take(verb, source, to.as_str()))?)
    }
}

pub(crate) async fn move_all(context: &Context, moves: Move) -> Result<(), Failure> {
    let (sources, target) = Target::split(context, "mv", &moves.paths, moves.no_target_directory).await?;
    target.refuse_collisions("move", &sources)?;
    for_all(&sources, "path", "moved", async |source| {
        match move_one(context, source, &target, moves.force).await {
            // The masters decide this together with the move, so that nothing that appears meanwhile is replaced.
            Err(failure) if moves.no_clobber && failure.is(ErrorCode::Exists) => Ok(()),
            moved => moved,
        }
    })
    .await
}

async fn is_directory(context: &Context, verb: &str, target: &FsPath, required: bool) -> Result<bool, Failure> {
    match context.find(target).await? {
        Some(entry) if entry.is_directory() => Ok(true),
        _ if !required => Ok(false),
        None => Err(Failure::code(
            ErrorCode::NotFound,
            format!("cannot {verb} into {target}: there is no such directory"),
            format!("create it with `gabion mkdir {target}`"),
        )),
        Some(_) => Err(Failure::code(
            ErrorCode::NotDirectory,
            format!("cannot {verb} into {target}: it is a file"),
            "specify a directory as the destination",
        )),
    }
}

async fn move_one(context: &Context, source: &FsPath, target: &Target, force: bool) -> Result<(), Failure> {
    let to = target.of(source)?;
    let moved = match force {
        true => context.client.move_over(source, &to).await,
        false => context.client.move_to(source, &to).await,
    };
    let help = "use --force to replace it, or choose another name";
    moved
        .map(drop)
        .map_err(|error| Failure::from(error).advise(ErrorCode::Exists, help))
}

pub(crate) async fn remove(context: &Context, remove: Remove) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let mut removed = Removed::default();
    let mut keep = None;
    let paths = glob::expand_with(context, &remove.paths, remove.force, &mut tally).await;
    each(&paths, &mut tally, async |path| {
        let gone = remove_one(context, path, &remove).await?;
        tree_size::add(&mut removed, gone.removed);
        keep = keep.or_else(|| gone.id.map(|_| gone.keep));
        Ok(())
    })
    .await;
    let verb = if remove.dry_run { "would remove" } else { "removed" };
    if remove.dry_run || tally.done > 0 {
        let trash = keep.map_or_else(String::new, |keep| {
            format!("; kept in the trash for {} (see `gabion trash list`)", text::span(keep))
        });
        context.say(&(tree_size::summary(verb, &removed) + &trash));
    }
    finish(tally, "path", "removed")
}

async fn remove_one(context: &Context, path: &FsPath, remove: &Remove) -> Result<Trashed, Failure> {
    if path.is_root() {
        return Err(Failure::code(
            ErrorCode::InvalidArgument,
            "cannot remove /: it is the root directory",
            "remove the files and directories in it instead; `gabion list /` shows them",
        ));
    }
    let for_good = |removed| Trashed {
        removed,
        id: None,
        keep: Duration::ZERO,
    };
    let help = |error: gabion_client::Error| {
        let help = "use -r to remove the directory and its contents";
        if remove.recursive {
            return Failure::from(error);
        }
        Failure::from(error)
            .advise(ErrorCode::NotEmpty, help)
            .advise(ErrorCode::IsDirectory, help)
    };
    let result = if remove.dry_run {
        preview_removal(context, path, remove.recursive).await.map(for_good)
    } else if remove.now {
        let removed = match remove.recursive {
            true => context.client.delete_all(path).await,
            false => context.client.delete(path).await,
        };
        removed.map(for_good).map_err(help)
    } else {
        let trashed = match remove.recursive {
            true => context.client.move_all_to_trash(path).await,
            false => context.client.move_to_trash(path).await,
        };
        let room =
            "free up space on the disks listed above, or use --now to delete permanently, which needs no extra space";
        trashed.map_err(|error| help(error).advise(ErrorCode::NoSpace, room))
    };
    match result {
        Err(failure) if remove.force && failure.is(ErrorCode::NotFound) => Ok(for_good(Removed::default())),
        other => other,
    }
}

/// Returns what a removal would delete, and prints each path on standard output.
async fn preview_removal(context: &Context, path: &FsPath, recursive: bool) -> Result<Removed, Failure> {
    let mut output = Output::stdout();
    let entry = context.client.stat(path).await?;
    let mut found = Removed::default();
    let mut add = |path: &FsPath, entry: &Entry| {
        match entry.kind {
            EntryKind::File | EntryKind::Link { .. } => {
                found.files += 1;
                found.bytes += entry.length;
            }
            EntryKind::Directory => found.directories += 1,
        }
        output.line(&text::printable(path.as_str()))
    };
    add(path, &entry)?;
    if entry.is_directory() {
        if entry.children > 0 && !recursive {
            return Err(Failure::code(
                ErrorCode::NotEmpty,
                format!(
                    "cannot remove {path}: the directory contains {}",
                    text::count(entry.children, "entry")
                ),
                "use -r to remove the directory and its contents",
            ));
        }
        let mut walk = Walk::new(context.client.clone(), path.clone());
        while let Some(next) = walk.next().await {
            let (path, entry) = next?;
            add(&path, &entry)?;
        }
    }
    output.flush()?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::tests::entry;

    #[test]
    fn a_description_is_pinned() {
        let path = FsPath::parse("/d/a").unwrap();
        let file = entry("a", EntryKind::File, 1_288_490_189, 1_500);
        let expected = "\
path      /d/a
kind      file
size      1.2 GiB (1288490189 bytes)
crc32     cbf43926
chunks    2 of at most 64 MiB
replicas  3
mode      0644 (rw-r--r--)
modified  1970-01-01T00:00:01.5Z
inode     7
";
        let expected = expected.replace("1970-01-01T00:00:01.5Z", &Moment(1_500).to_string());
        let none = Attributes::default();
        assert_eq!(describe(&path, &file, &none, false), expected);
        let told = Attributes {
            owner: "ann".to_owned(),
            group: String::new(),
            extended: vec![("user.x".to_owned(), vec![1])],
        };
        assert!(describe(&path, &file, &told, false).ends_with("owner     ann:-\nxattr     user.x (1 byte)\n"));
        let directory = entry("/", EntryKind::Directory, 9, 0);
        assert!(describe(&FsPath::root(), &directory, &none, true).contains("holds     2 entries\nsize      9\n"));
    }

    #[test]
    fn no_source_goes_where_another_one_does() {
        let path = |text: &str| FsPath::parse(text).unwrap();
        let target = |into| Target {
            path: path("/all"),
            into,
        };
        let days = [path("/mon/out"), path("/tue/out")];
        let refused = target(true).refuse_collisions("move", &days).unwrap_err();
        let expected = "error[INVALID_ARGUMENT]: cannot move /tue/out: another source has the same destination, \
                        /all/out\n  \
                        help   move them to different directories";
        assert_eq!(refused.report().unwrap(), expected);
        target(true)
            .refuse_collisions("move", &[path("/mon/out"), path("/mon/err")])
            .unwrap();
        assert!(
            target(false).refuse_collisions("move", &days).is_err(),
            "-T with several"
        );
    }

    #[test]
    fn removals_are_summed_up() {
        let removed = Removed {
            files: 2000,
            directories: 1,
            bytes: 4096,
        };
        assert_eq!(
            tree_size::summary("removed", &removed),
            "removed 2000 files and 1 directory, 4.0 KiB"
        );
        assert_eq!(
            tree_size::summary("would remove", &Removed::default()),
            "would remove 0 files, 0 B"
        );
    }
}
