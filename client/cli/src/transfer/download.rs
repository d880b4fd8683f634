//! `gabion download`.

use std::path::{Path, PathBuf};

use gabion_client::procedures::download::{self, Source};
use gabion_client::procedures::parts::not_resumable;
use gabion_client::procedures::sync::Direction;
use gabion_client::procedures::transfer::Options;
use gabion_client::terminal::{Failure, Progress, show_events, text};

use super::report;
use crate::args::{self, Download};
use crate::context::Context;
use crate::data::content;
use crate::namespace::glob;
use crate::records::{self, Totals};

pub(crate) async fn run(context: &Context, download: Download) -> Result<(), Failure> {
    let Some((target, arguments)) = download.paths.split_last() else {
        return Err(Failure::usage("nothing to download", "usage: gabion download SRC… DST"));
    };
    let mut sources = Vec::new();
    for argument in arguments {
        let mut source = parse_source(argument)?;
        for path in glob::expand_one(context, &source.path).await? {
            source.path = path;
            sources.push(source.clone());
        }
    }
    if target == Path::new("-") {
        return download_to_stdout(context, &download, &sources).await;
    }
    let options = Options::default()
        .recursive(download.recursive)
        .replace(download.force)
        .preserve(download.moving.preserve)
        .resume(download.resume)
        .sync(download.sync)
        .selection(download.patterns.selection(download.moving.dereference))
        .jobs(download.parallel.jobs);
    let control = show_events(&context.stop, context.quiet, !is_own_terminal(target));
    let format = download.printing.output;
    let planning = download::plan(&context.client, &sources, target, &options, &control);
    let plan = context.with_session(Box::pin(planning)).await??;
    if download.dry_run {
        return report::show_plan(&plan, format, Direction::Down);
    }
    let report = plan.apply(&control).await?;
    report::end(context, report, Direction::Down, download.resume, format)
}

/// Whether `target` is the terminal that standard error writes to: progress bars and content would be mixed.
fn is_own_terminal(target: &Path) -> bool {
    let stderr = std::io::stderr();
    let number = |found: rustix::io::Result<rustix::fs::Stat>| found.map(|found| found.st_rdev).ok();
    rustix::termios::isatty(&stderr) && number(rustix::fs::stat(target)) == number(rustix::fs::fstat(&stderr))
}

async fn download_to_stdout(context: &Context, download: &Download, sources: &[Source]) -> Result<(), Failure> {
    if download.resume {
        return Err(not_resumable("standard output").into());
    }
    let [source] = sources else {
        return Err(Failure::usage(
            "only one file can be downloaded to standard output",
            "to print several files in sequence, use `gabion cat PATH…`",
        ));
    };
    let (_, entry) = context
        .with_session(Box::pin(context.client.resolve(&source.path)))
        .await??;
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

/// Parses a remote path. `DIR/.` stands for the contents of a directory.
fn parse_source(argument: &Path) -> Result<Source, Failure> {
    let whole = argument.to_str().and_then(|text| text.strip_suffix("/."));
    let whole = whole.map(|directory| PathBuf::from(format!("{directory}/")));
    let path = whole.as_deref().unwrap_or(argument);
    let path = args::remote_argument(path, "a source", "local destination: gabion download SRC… DST")?;
    let mut source = Source::from(path);
    source.contents_only = whole.is_some() || source.path.is_root();
    Ok(source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_remote() {
        let parse = |text: &str| parse_source(Path::new(text)).unwrap();
        assert!(!parse("/a/b").contents_only && !parse("gabion:/a/").contents_only);
        let contents = parse("/a/.");
        assert!(contents.contents_only && contents.path.as_str() == "/a");
        assert!(parse("/").contents_only && parse("/.").path.is_root());
        let refused = parse_source(Path::new("a")).unwrap_err();
        assert_eq!(refused.exit_code(), 2);
        assert!(
            refused
                .report()
                .unwrap()
                .contains("the last argument is the local destination")
        );
    }
}
