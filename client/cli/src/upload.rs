//! `gabion upload`: stores files and trees, each file as a whole or not at all.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use gabion_client::terminal::{Failure, text};
use gabion_client::{CreateOptions, Precondition};
use gabion_protocol::messages::master::EntryKind;
use gabion_protocol::{ErrorCode, FsPath};

use crate::args::{self, Upload};
use crate::context::Context;
use crate::tree::jobs::Jobs;
use crate::tree::listing::{Listing, Node};
use crate::tree::local;
use crate::tree::place::Place;
use crate::tree::plan::Plan;
use crate::tree::remote_root::RemoteRoot;
use crate::tree::report;
use crate::tree::run::{self, Options};
use crate::tree::send::is_stdin;
use crate::tree::sources::{Sources, Taking};

pub(crate) async fn run(context: &Context, upload: Upload) -> Result<(), Failure> {
    if upload.resume && upload.paths.iter().any(|path| is_stdin(path)) {
        return Err(Failure::usage(
            "cannot resume an upload from standard input, because it can be read only once",
            "run the command without --resume, or upload a regular file",
        ));
    }
    let Some((target, sources)) = upload.paths.split_last() else {
        return Err(Failure::usage("nothing to upload", "usage: gabion upload SRC… DST"));
    };
    let precondition = match upload.if_version {
        Some(version) => Some(Precondition::Version(version)),
        None => upload.if_absent.then_some(Precondition::Absent),
    };
    if precondition.is_some() {
        if sources.len() > 1 {
            return Err(Failure::usage(
                "--if-version and --if-absent can only be used with a single file",
                "upload the files one at a time",
            ));
        }
        context.client.require_change_options().await?;
    }
    let slash = target.as_os_str().as_bytes().ends_with(b"/");
    let target = args::remote_argument(target, "the destination", "remote destination: gabion upload SRC… DST")?;
    let found = context.find(&target).await?;
    let taking = Taking {
        is_recursive: upload.recursive,
        preserves: upload.moving.preserve,
        has_one_source: sources.len() == 1,
        selection: upload.patterns.selection(upload.moving.dereference),
    };
    let is_directory = found.map(|entry| entry.is_directory());
    let plan = plan(sources, &target, is_directory, slash, taking)?;
    plan.notes.iter().for_each(|note| context.say(&text::printable(note)));
    if upload.dry_run {
        return report::show_plan(plan, upload.printing.output, "uploaded");
    }
    let is_one_file = matches!(sources, [source] if !source.is_dir()) && is_directory != Some(true) && !slash;
    let remote_root = match upload.recursive && !is_one_file {
        true => RemoteRoot::resolve(context, &target).await?,
        false => RemoteRoot::default(),
    };
    let options = Options {
        named: Place::Cluster(target),
        remote_root,
        create: CreateOptions {
            replicas: upload.replicas,
            chunk_bytes: upload.chunk_size.map(|size| size.0),
            replace: upload.force || precondition.is_some(),
            parents: upload.parents,
            ..CreateOptions::default()
        },
        // A tree brings its directories with it. A target that ends in a slash is created only if its parent exists.
        parents: upload.recursive || upload.parents,
        sync: false,
        precondition,
        is_resumed: upload.resume,
        jobs: Jobs::new(upload.parallel.jobs),
        quiet: context.quiet,
    };
    let done = run::run(context, &options, plan).await?;
    let summary = done.totals.uploaded(done.took);
    let resumed = "the data uploaded so far is kept for a day; run the same command again to resume";
    let resumed = upload.resume.then_some(resumed);
    report::end(context, done, ("uploaded", &summary), resumed, upload.printing.output)
}

/// Decides where `sources` go. `is_directory` says what is at `target`; `slash` that it was written with a slash at its
/// end, which only a directory may have. A source that cannot be stored is among the failures of the plan.
fn plan(
    sources: &[PathBuf],
    target: &FsPath,
    is_directory: Option<bool>,
    slash: bool,
    taking: Taking,
) -> Result<Plan, Failure> {
    let target = Place::Cluster(target.clone());
    let mut all = Sources::new(target, is_directory, slash || sources.len() > 1, taking)?;
    for source in sources {
        if let Err(failure) = add(&mut all, source) {
            all.plan.failures.push((source.display().to_string(), failure));
        }
    }
    Ok(all.plan)
}

fn add(all: &mut Sources, source: &Path) -> Result<(), Failure> {
    let place = Place::Local(source.to_owned());
    let pipe = || {
        Listing::single(Node {
            is_pipe: true,
            ..Node::of(EntryKind::File)
        })
    };
    if is_stdin(source) {
        if all.into {
            let target = &all.target;
            return Err(Failure::code(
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
    let found = std::fs::metadata(source).map_err(|error| Failure::local("read", source.display(), &error))?;
    let listing = if found.is_dir() {
        all.require_recursive(&place)?;
        Listing::local(source, &all.taking.selection)?
    } else if found.is_file() {
        Listing::single(Node::from(&found))
    } else if found.file_type().is_fifo() {
        pipe()
    } else {
        return Err(Failure::code(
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
    use crate::tree::listing::Selection;
    use crate::tree::plan::{Act, Step};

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
    fn recursive(dereference: bool) -> Taking {
        let selection = Selection {
            dereference,
            ..Selection::default()
        };
        Taking {
            is_recursive: true,
            selection,
            ..Taking::default()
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
        let plan = plan(&sources, &path("/d"), Some(true), false, recursive(false)).unwrap();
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
        let plan = plan(&sources, &path("/d"), None, false, recursive(true)).unwrap();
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
        let make = |sources: &[&PathBuf], found, slash| {
            let sources: Vec<_> = sources.iter().map(|source| (*source).clone()).collect();
            plan(&sources, &path("/d"), found, slash, recursive(false))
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
        let plan = plan(&sources, &path("/d"), Some(true), false, Taking::default()).unwrap();
        assert_eq!(targets(&plan, Act::Copy), ["/d/file"]);
        let codes: Vec<_> = plan.failures.iter().map(|(_, failure)| failure.exit_code()).collect();
        // Absent, a directory without -r, the same target twice, a device, standard input without a name.
        assert_eq!(codes, [3, 4, 2, 2, 4]);
    }

    #[test]
    fn standard_input_needs_a_name() {
        let stdin = [PathBuf::from("-")];
        let named = plan(&stdin, &path("/d"), None, false, Taking::default()).unwrap();
        let source = named.of(Act::Copy).next().unwrap().places().unwrap().source;
        assert_eq!(source, Place::Local(stdin[0].clone()));
        let nameless = plan(&stdin, &path("/"), Some(true), false, Taking::default()).unwrap();
        assert!(nameless.failures[0].1.report().unwrap().contains("/NAME"));
    }
}
