//! `gabion cp` and `gabion concat`: copies files and directories by reference, without moving a byte.

use std::time::{Duration, Instant};

use gabion_client::procedures::parts::RemoteRoot;
use gabion_client::terminal::{Failure, Progress, Tally, text};
use gabion_client::{CopyOptions, EntryKind, LinkOptions, Walk};
use gabion_protocol::output::note;
use gabion_protocol::{ErrorCode, FsPath};

use crate::args::{Concat, Copy};
use crate::context::Context;
use crate::each::{each, finish};
use crate::namespace::names::Target;
use crate::namespace::tree_size::{self, TreeSize};

pub(crate) async fn copy_all(context: &Context, copy: Copy) -> Result<(), Failure> {
    let (sources, target) = Target::split(context, "cp", &copy.paths, copy.no_target_directory).await?;
    target.refuse_collisions("copy", &sources)?;
    let remote_root = match copy.recursive && target.into {
        true => RemoteRoot::resolve(&context.client, &target.path).await?,
        false => RemoteRoot::default(),
    };
    let writing = Context {
        client: remote_root.writer(&context.client),
        ..context.clone()
    };
    let mut tally = Tally::default();
    let mut copied = TreeSize::default();
    let began = Instant::now();
    each(&sources, &mut tally, async |source| {
        let (source, to) = (
            &remote_root.source(&context.client, source).await?,
            remote_root.locate(&target.of(source)?)?,
        );
        tree_size::add(&mut copied, copy_one(&writing, &copy, source, to).await?);
        Ok(())
    })
    .await;
    if tally.done > 0 {
        context.say(&summary(&copied, began.elapsed()));
    }
    finish(tally, "path", "copied")
}

/// Returns a line that says what was copied, and for directories how fast.
fn summary(copied: &TreeSize, took: Duration) -> String {
    let mut line = tree_size::summary("copied", copied) + ", without duplicating data";
    if copied.directories > 0 {
        let rate = copied.files as f64 / took.as_secs_f64().max(0.001);
        line += &format!(" in {} ({rate:.0} files/s)", text::span(took));
    }
    line
}

async fn copy_one(context: &Context, copy: &Copy, source: &FsPath, to: FsPath) -> Result<TreeSize, Failure> {
    let options = CopyOptions {
        replace: copy.force,
        parents: copy.parents,
        keep_time: copy.preserve,
    };
    // As with `-r` everywhere, symlinks in a tree are copied as such, and so are those that are named. In the usual case no
    // query is needed first.
    let found = match copy.no_dereference || copy.recursive {
        true => Some(context.client.stat(source).await?),
        false => None,
    };
    let entry = match found.map(|found| (found.kind, found.modified_ms)) {
        Some((EntryKind::Directory, _)) if copy.recursive => return copy_tree(context, source, &to, options).await,
        Some((EntryKind::Link { target }, modified_ms)) => {
            let options = LinkOptions {
                replace: copy.force,
                parents: copy.parents,
                modified_ms: copy.preserve.then_some(modified_ms),
            };
            let made = context.client.link(&target, &to, options).await;
            made.map_err(|error| advised(error, copy.force))?
        }
        _ => {
            let copied = context.client.copy(std::slice::from_ref(source), &to, options).await;
            let help = "use `gabion cp -r` to copy a directory; a file cannot replace a directory";
            let copied = copied.map_err(|error| advised(error, copy.force).advise(ErrorCode::IsDirectory, help))?;
            // Only a file that was replaced can be more open than the source.
            if copy.force
                && let Ok((_, original)) = context.client.resolve(source).await
                && copied.mode & !original.mode & 0o044 != 0
            {
                note(format_args!(
                    "warning: more users can read {} than the source, because an existing file keeps its permissions",
                    text::printable(to.as_str())
                ));
            }
            copied
        }
    };
    Ok(TreeSize {
        files: 1,
        directories: 0,
        bytes: entry.length,
    })
}

async fn copy_tree(context: &Context, source: &FsPath, to: &FsPath, options: CopyOptions) -> Result<TreeSize, Failure> {
    let begun = context.client.begin_tree_copy(source, to, options).await;
    if begun.as_ref().is_err_and(|error| error.code() == ErrorCode::Versioned) {
        return Box::pin(copy_versioned_tree(context, source, to, options)).await;
    }
    let mut copier = begun.map_err(|error| {
        let help = "a copy cannot replace an existing directory; choose another name, or remove the directory first";
        Failure::from(error).advise(ErrorCode::Exists, help)
    })?;
    let all = copier.progress();
    let files_with_versions = all.files_total;
    let progress = Progress::new(context.quiet, all.files_total, all.bytes_total);
    let bar = progress.file(source.as_str(), all.bytes_total);
    let done = loop {
        let step = context.until_stopped(async { Ok(copier.step().await?) }).await;
        bar.reach(copier.progress().bytes);
        match step {
            Ok(Some(_)) => break Ok(()),
            Ok(None) => {}
            Err(failure) => break Err(failure),
        }
    };
    drop(bar);
    progress.finish();
    if let Err(failure) = done {
        if let Err(error) = copier.abort().await {
            context.say(&format!(
                "{error}; the masters will clean up the unfinished copy automatically in about a minute"
            ));
        }
        return Err(failure);
    }
    let all = copier.progress();
    if all.files < files_with_versions {
        context.say(&format!(
            "the copy {} is not versioned, and has none of the original's old versions",
            text::printable(to.as_str())
        ));
    }
    Ok(TreeSize {
        files: all.files,
        directories: all.directories + 1,
        bytes: all.bytes,
    })
}

/// Copies a tree into a versioned directory, which the library does file by file.
async fn copy_versioned_tree(
    context: &Context,
    source: &FsPath,
    to: &FsPath,
    options: CopyOptions,
) -> Result<TreeSize, Failure> {
    let copying = Box::pin(async { Ok(context.client.copy_tree(source, to, options).await?) });
    let copy = context.until_stopped(copying).await?;
    let mut size = TreeSize {
        files: 0,
        directories: 1,
        bytes: copy.length,
    };
    let mut walk = Walk::new(context.client.clone(), to.clone());
    while let Some(next) = walk.next().await {
        match next?.1.is_directory() {
            true => size.directories += 1,
            false => size.files += 1,
        }
    }
    Ok(size)
}

/// Converts an error into a failure with advice about the options of the command.
fn advised(error: gabion_client::Error, is_forced: bool) -> Failure {
    let help = match is_forced {
        true => "a file cannot be copied onto itself; choose another name",
        false => "use --force to replace it, or choose another name",
    };
    Failure::from(error).advise(ErrorCode::Exists, help)
}

pub(crate) async fn concat(context: &Context, concat: Concat) -> Result<(), Failure> {
    let (sources, target) = Target::split(context, "concat", &concat.paths, true).await?;
    let options = CopyOptions::default().replace(concat.force).parents(concat.parents);
    let copied = context.client.copy(&sources, &target.path, options).await;
    let entry = copied.map_err(|error| advised(error, options.replace))?;
    let files = text::count(sources.len() as u64, "file");
    context.say(&format!(
        "created {} from {files} ({}) without duplicating data",
        text::printable(target.path.as_str()),
        text::size(entry.length)
    ));
    Ok(())
}
