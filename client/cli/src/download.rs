//! `gabion download`: fetches files and trees, and verifies each file before it gets its name.

use std::path::{Path, PathBuf};

use gabion_client::CreateOptions;
use gabion_client::terminal::{Failure, Progress, text};
use gabion_protocol::FsPath;

use crate::args::{self, Download};
use crate::content;
use crate::context::Context;
use crate::glob;
use crate::records::{self, Totals};
use crate::tree::fetch::not_resumable;
use crate::tree::jobs::Jobs;
use crate::tree::listing::Listing;
use crate::tree::place::Place;
use crate::tree::plan::Plan;
use crate::tree::remote_root::RemoteRoot;
use crate::tree::report;
use crate::tree::run::{self, Options};
use crate::tree::sources::{Sources, Taking};

pub(crate) async fn run(context: &Context, download: Download) -> Result<(), Failure> {
    let Some((target, arguments)) = download.paths.split_last() else {
        return Err(Failure::usage("nothing to download", "usage: gabion download SRC… DST"));
    };
    let mut sources = Vec::new();
    for argument in arguments {
        sources.extend(Source::parse(argument)?.expand(context).await?);
    }
    if target == Path::new("-") {
        return download_to_stdout(context, &download, &sources).await;
    }
    let taking = Taking {
        is_recursive: download.recursive,
        preserves: download.moving.preserve,
        has_one_source: sources.len() == 1,
        selection: download.patterns.selection(download.moving.dereference),
    };
    let plan = plan(context, &sources, target, taking).await?;
    plan.notes.iter().for_each(|note| context.say(&text::printable(note)));
    if download.dry_run {
        return report::show_plan(plan, download.printing.output, "downloaded");
    }
    let options = Options {
        named: Place::Local(target.clone()),
        remote_root: RemoteRoot::default(),
        create: CreateOptions::default().replace(download.force),
        parents: false,
        sync: download.sync,
        precondition: None,
        is_resumed: download.resume,
        jobs: Jobs::new(download.parallel.jobs),
        quiet: context.quiet || is_own_terminal(target),
    };
    let done = run::run(context, &options, plan).await?;
    let summary = done.totals.fetched("downloaded", done.took);
    let kept = "the data downloaded so far has been kept; run the same command again to resume";
    let resumed = download.resume.then_some(kept);
    report::end(
        context,
        done,
        ("downloaded", &summary),
        resumed,
        download.printing.output,
    )
}

/// Whether `target` is the terminal that standard error writes to: progress bars and content would be mixed.
fn is_own_terminal(target: &Path) -> bool {
    let stderr = std::io::stderr();
    let number = |found: rustix::io::Result<rustix::fs::Stat>| found.map(|found| found.st_rdev).ok();
    rustix::termios::isatty(&stderr) && number(rustix::fs::stat(target)) == number(rustix::fs::fstat(&stderr))
}

async fn download_to_stdout(context: &Context, download: &Download, sources: &[Source]) -> Result<(), Failure> {
    if download.resume {
        return Err(not_resumable("standard output"));
    }
    let [source] = sources else {
        return Err(Failure::usage(
            "only one file can be downloaded to standard output",
            "to print several files in sequence, use `gabion cat PATH…`",
        ));
    };
    let (_, entry) = context.client.resolve(&source.path).await?;
    records::require_file(&source.path, &entry)?;
    if download.dry_run {
        context.say(&format!("would write {} to standard output", text::size(entry.length)));
        return Ok(());
    }
    // Progress bars and content would be mixed on one terminal.
    let quiet = context.quiet || rustix::termios::isatty(std::io::stdout());
    let progress = Progress::new(quiet, 1, entry.length);
    let bar = progress.file(source.path.as_str(), entry.length);
    let entry = content::to_stdout(context, &source.path, &bar).await?;
    let mut totals = Totals::default();
    totals.add(&entry);
    context.say(&totals.fetched("downloaded", progress.finish()));
    Ok(())
}

/// A source as the user has written it.
#[derive(Debug, Clone)]
struct Source {
    path: FsPath,
    /// Whether it was written as `DIR/.`: then its entries go directly into the target.
    contents_only: bool,
}

impl Source {
    /// Parses an argument.
    ///
    /// # Errors
    /// [`Failure`] if it is not a remote path.
    fn parse(argument: &Path) -> Result<Self, Failure> {
        let whole = argument.to_str().and_then(|text| text.strip_suffix("/."));
        let whole = whole.map(|directory| PathBuf::from(format!("{directory}/")));
        let path = whole.as_deref().unwrap_or(argument);
        let path = args::remote_argument(path, "a source", "local destination: gabion download SRC… DST")?;
        Ok(Self {
            contents_only: whole.is_some() || path.is_root(),
            path,
        })
    }

    /// Returns the sources that match if this is a pattern, else the source itself.
    async fn expand(self, context: &Context) -> Result<Vec<Self>, Failure> {
        let contents_only = self.contents_only;
        let paths = glob::expand_one(context, &self.path).await?.into_iter();
        Ok(paths.map(|path| Self { path, contents_only }).collect())
    }
}

/// Decides where `sources` go. One that cannot be fetched is among the failures of the plan.
async fn plan(context: &Context, sources: &[Source], target: &Path, taking: Taking) -> Result<Plan, Failure> {
    let is_directory = match std::fs::metadata(target) {
        Ok(found) => Some(found.is_dir()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => return Err(Failure::local("write to", target.display(), &error)),
    };
    let must_be_directory = target.as_os_str().as_encoded_bytes().ends_with(b"/") || sources.len() > 1;
    let mut all = Sources::new(Place::Local(target.to_owned()), is_directory, must_be_directory, taking)?;
    for source in sources {
        match context.until_stopped(add(context, &mut all, source)).await {
            Ok(()) => {}
            Err(failure) if failure.is_interrupt() => return Err(failure),
            Err(failure) => all.plan.failures.push((source.path.to_string(), failure)),
        }
        let last = all.plan.failures.last();
        if last.is_some_and(|(_, failure)| failure.concerns_all()) {
            break;
        }
    }
    Ok(all.plan)
}

async fn add(context: &Context, all: &mut Sources, source: &Source) -> Result<(), Failure> {
    let place = Place::Cluster(source.path.clone());
    let (_, entry) = context.client.resolve(&source.path).await?;
    let listing = if entry.is_directory() {
        all.require_recursive(&place)?;
        Listing::remote(&context.client, &source.path, &all.taking.selection).await?
    } else {
        Listing::single(entry.into())
    };
    all.add(place, source.path.name().filter(|_| !source.contents_only), listing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_remote() {
        let parse = |text: &str| Source::parse(Path::new(text)).unwrap();
        assert!(!parse("/a/b").contents_only && !parse("gabion:/a/").contents_only);
        let contents = parse("/a/.");
        assert!(contents.contents_only && contents.path.as_str() == "/a");
        assert!(parse("/").contents_only && parse("/.").path.is_root());
        let refused = Source::parse(Path::new("a")).unwrap_err();
        assert_eq!(refused.exit_code(), 2);
        assert!(
            refused
                .report()
                .unwrap()
                .contains("the last argument is the local destination")
        );
    }
}
