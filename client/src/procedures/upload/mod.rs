//! Uploads files and trees. Each file appears atomically.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use super::Control;
use super::transfer::plan::Plan;
use super::transfer::sources::Sources;
use super::transfer::{Options, Transfer};
use super::tree::details::Keep;
use super::tree::list_local::Reader;
use super::tree::listing::{Listing, Node};
use super::tree::local;
use super::tree::lookup::find;
use super::tree::place::Place;
use super::tree::remote_root::RemoteRoot;
use crate::local::blocking::on_disk_thread;
use crate::{Client, EntryKind, Error, ErrorCode, FsPath};

/// Plans to upload `sources` to `target`. As with `cp`, a directory at `target` receives each source under its own name.
/// A source of the form `DIR/.` stands for the contents of that directory.
///
/// # Errors
/// [`ErrorCode::InvalidArgument`] if the options conflict, [`ErrorCode::NotDirectory`] if `target` is a file but must be
/// a directory, and any error of reaching the masters. Errors of single sources are part of the plan.
pub async fn plan(
    client: &Client,
    sources: &[PathBuf],
    target: &FsPath,
    options: &Options,
    control: &Control,
) -> Result<Transfer, Error> {
    if options.resume && sources.iter().any(|path| options.is_stdin(path)) {
        return Err(Error::usage(
            "cannot resume an upload from standard input, because it can be read only once",
            "run the command without --resume, or upload a regular file",
        ));
    }
    if options.precondition.is_some() && sources.len() > 1 {
        return Err(Error::usage(
            "--if-version and --if-absent can only be used with a single file",
            "upload the files one at a time",
        ));
    }
    // A new client opens its session in the same round trip. If both requests fail, the session's error is reported.
    let finding = Box::pin(async { Ok(find(client, target).await) });
    let ((), found) = tokio::try_join!(client.open_session(), finding)?;
    let is_directory = found?.map(|entry| entry.is_directory());
    let (paths, to, how) = (sources.to_vec(), target.clone(), options.clone());
    let placing = on_disk_thread(move || place(&paths, &to, is_directory, how));
    let plan = control.until_cancelled(placing).await?;
    plan.notes.iter().for_each(|note| control.note(note));
    let is_one_file =
        matches!(sources, [source] if !source.is_dir()) && is_directory != Some(true) && !options.into_directory;
    let remote_root = match options.recursive && !is_one_file {
        true => RemoteRoot::resolve(client, target).await?,
        false => RemoteRoot::default(),
    };
    let named = Place::Cluster(target.clone());
    Ok(Transfer::new(client, options.clone(), named, remote_root, plan))
}

/// Decides where `sources` go. `is_directory` says what is at `target`. A source that cannot be uploaded
/// is among the failures of the plan.
fn place(sources: &[PathBuf], target: &FsPath, is_directory: Option<bool>, options: Options) -> Result<Plan, Error> {
    let target = Place::Cluster(target.clone());
    let reader = Reader::new(Keep::of(options.preserve, false));
    let mut all = Sources::new(target, is_directory, sources.len(), options)?;
    for source in sources {
        if let Err(failure) = add(&mut all, source, &reader) {
            all.plan.failures.push((source.display().to_string(), failure));
        }
    }
    Ok(all.plan)
}

fn add(all: &mut Sources, source: &Path, reader: &Reader) -> Result<(), Error> {
    let place = Place::Local(source.to_owned());
    let pipe = || {
        Listing::single(Node {
            is_pipe: true,
            ..Node::of(EntryKind::File)
        })
    };
    if all.options.is_stdin(source) {
        if all.into {
            let target = &all.target;
            return Err(Error::refused(
                ErrorCode::IsDirectory,
                format!("cannot upload standard input to {target}: it is a directory, and standard input has no name"),
                format!(
                    "include a file name in the destination, for example {}",
                    target.join("NAME")?
                ),
            ));
        }
        return all.add(place, None, pipe());
    }
    let found = std::fs::metadata(source).map_err(|error| Error::file("read", source.display(), &error))?;
    if found.is_dir() {
        all.require_recursive(&place)?;
    }
    let listing = if found.is_dir() || found.is_file() {
        Listing::local(source, &all.options.selection, reader, false)?
    } else if found.file_type().is_fifo() {
        pipe()
    } else {
        return Err(Error::refused(
            ErrorCode::InvalidArgument,
            format!("cannot upload {}: it is neither a file nor a pipe", source.display()),
            "specify a regular file, or `-` for standard input",
        ));
    };
    let name = source.file_name().filter(|_| !holds_contents_only(source));
    let name = name.map(|name| local::text(name.as_ref())).transpose()?;
    all.add(place, name, listing)
}

/// Whether the path stands for the entries of a directory and not for the directory itself: `.`, `..`, `/`, `dir/.`.
fn holds_contents_only(path: &Path) -> bool {
    let text = path.as_os_str().as_bytes();
    path.file_name().is_none() || text.ends_with(b"/.") || text.ends_with(b"/./")
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt as _;

    use super::*;
    use crate::procedures::Selection;
    use crate::procedures::transfer::plan::{Act, Step};

    /// A tree with a file, a nested file, an empty directory, a link and a name that is not UTF-8.
    fn tree() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        std::fs::create_dir_all(at("t/sub/deep")).unwrap();
        std::fs::create_dir(at("t/empty")).unwrap();
        std::fs::write(at("t/a"), "1").unwrap();
        std::fs::write(at("t/sub/deep/b"), "22").unwrap();
        std::os::unix::fs::symlink("a", at("t/link")).unwrap();
        let strange = std::ffi::OsString::from_vec(b"caf\xe9".to_vec());
        std::fs::write(root.path().join("t").join(strange), "").unwrap();
        std::fs::write(at("file"), "333").unwrap();
        root
    }

    /// What is taken with `-r`, and with `-L` if `dereference` is set.
    fn recursive(dereference: bool) -> Options {
        let selection = Selection {
            dereference,
            ..Selection::default()
        };
        Options {
            recursive: true,
            selection,
            ..Options::default()
        }
    }

    fn with_stdin() -> Options {
        Options {
            dash_is_stdin: true,
            ..Options::default()
        }
    }

    fn path(text: &str) -> FsPath {
        FsPath::parse(text).unwrap()
    }

    fn targets(plan: &Plan, act: Act) -> Vec<String> {
        let places = plan.of(act).map(|step| step.places().unwrap());
        places.map(|route| route.target.to_string()).collect()
    }

    #[test]
    fn a_tree_is_stored_as_it_is() {
        let root = tree();
        let sources = [root.path().join("t")];
        let plan = place(&sources, &path("/d"), Some(true), recursive(false)).unwrap();
        assert_eq!(targets(&plan, Act::Copy), ["/d/t/a", "/d/t/sub/deep/b"]);
        assert_eq!(
            targets(&plan, Act::Make),
            ["/d/t", "/d/t/empty", "/d/t/sub", "/d/t/sub/deep"]
        );
        assert_eq!(plan.of(Act::Copy).filter_map(Step::bytes).sum::<u64>(), 3);
        assert!(plan.notes.is_empty(), "{:?}", plan.notes);
        assert_eq!(targets(&plan, Act::Link), ["/d/t/link"]);
        let link = EntryKind::Link { target: "a".to_owned() };
        assert_eq!(plan.of(Act::Link).next().unwrap().node.kind, link);
        let (_, failure) = &plan.failures[0];
        assert!(
            failure.line().contains("caf\\xE9") && failure.exit_code() == 2,
            "{}",
            failure.line()
        );
    }

    #[test]
    fn links_are_followed_when_asked() {
        let root = tree();
        std::os::unix::fs::symlink("nowhere", root.path().join("t/dangling")).unwrap();
        std::os::unix::fs::symlink("..", root.path().join("t/sub/back")).unwrap();
        let sources = [root.path().join("t")];
        let plan = place(&sources, &path("/d"), None, recursive(true)).unwrap();
        assert_eq!(targets(&plan, Act::Copy), ["/d/a", "/d/link", "/d/sub/deep/b"]);
        assert!(targets(&plan, Act::Link).is_empty());
        // One leads nowhere, one back; and the name that is no text.
        assert_eq!(plan.failures.len(), 3, "{:?}", plan.failures);
    }

    #[test]
    fn targets_mean_what_cp_means() {
        let root = tree();
        let tree = root.path().join("t");
        let file = root.path().join("file");
        let make = |sources: &[&PathBuf], found, slash: bool| {
            let sources: Vec<_> = sources.iter().map(|source| (*source).clone()).collect();
            place(&sources, &path("/d"), found, recursive(false).into_directory(slash))
        };
        let files = |sources: &[&PathBuf], found| targets(&make(sources, found, false).unwrap(), Act::Copy);
        assert_eq!(files(&[&file], None), ["/d"]);
        assert_eq!(files(&[&file], Some(false)), ["/d"]);
        assert_eq!(files(&[&file], Some(true)), ["/d/file"]);
        let plan = make(&[&file], None, true).unwrap();
        assert_eq!(targets(&plan, Act::Copy), ["/d/file"]);
        assert_eq!(targets(&plan, Act::Make), ["/d"]);
        assert_eq!(files(&[&tree], None), ["/d/a", "/d/sub/deep/b"]);
        assert_eq!(files(&[&tree.join(".")], Some(true)), ["/d/a", "/d/sub/deep/b"]);
        assert_eq!(make(&[&file], Some(false), true).unwrap_err().exit_code(), 4);
        assert_eq!(make(&[&file, &tree], Some(false), false).unwrap_err().exit_code(), 4);
    }

    #[test]
    fn what_cannot_be_stored_is_reported_and_the_rest_goes_on() {
        let root = tree();
        let file = root.path().join("file");
        let absent = root.path().join("absent");
        let tree = root.path().join("t");
        let sources = [
            absent,
            file.clone(),
            tree,
            file,
            PathBuf::from("/dev/null"),
            PathBuf::from("-"),
        ];
        let plan = place(&sources, &path("/d"), Some(true), with_stdin()).unwrap();
        assert_eq!(targets(&plan, Act::Copy), ["/d/file"]);
        let codes: Vec<_> = plan.failures.iter().map(|(_, failure)| failure.exit_code()).collect();
        // Absent, a directory without -r, the same target twice, a device, standard input without a name.
        assert_eq!(codes, [3, 4, 2, 2, 4]);
    }

    #[test]
    fn standard_input_needs_a_name() {
        let stdin = [PathBuf::from("-")];
        let named = place(&stdin, &path("/d"), None, with_stdin()).unwrap();
        let source = named.of(Act::Copy).next().unwrap().places().unwrap().source;
        assert_eq!(source, Place::Local(stdin[0].clone()));
        let nameless = place(&stdin, &path("/"), Some(true), with_stdin()).unwrap();
        assert!(nameless.failures[0].1.report().contains("/NAME"));
    }
}
