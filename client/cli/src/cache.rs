//! `gabion cache`: fills, shows and empties the disk cache of this machine.

use futures_util::{StreamExt as _, stream};
use gabion_client::terminal::{Failure, Progress, Tally, text};
use gabion_client::{DiskCache, Error, FsPath, Walk};

use crate::args::cache::{Cache, Status};
use crate::context::Context;
use crate::each::finish;
use crate::namespace::glob;
use crate::print::object;
use crate::print::print_record;

/// The number of files that are handled at a time.
const CONCURRENCY: usize = 16;

/// Files with their lengths.
type Files = Vec<(FsPath, u64)>;

pub(crate) async fn run(context: &Context, command: Cache) -> Result<(), Failure> {
    let cache = context.client.disk_cache().ok_or_else(|| {
        Failure::usage(
            "no disk cache is configured",
            "set GABION_DISK_CACHE to a directory and GABION_DISK_CACHE_SIZE to a size, such as 100GiB",
        )
    })?;
    let work = async {
        match command {
            Cache::Warm(arguments) => warm(context, cache, &arguments.paths).await,
            Cache::Status(arguments) => status(context, cache, &arguments).await,
            Cache::Clear => Ok(cache.clear().await?),
        }
    };
    context.until_stopped(work).await
}

async fn warm(context: &Context, cache: &DiskCache, paths: &[FsPath]) -> Result<(), Failure> {
    // An unusable directory would otherwise fail each file separately.
    cache.used_bytes().await?;
    let mut tally = Tally::default();
    let files = find_files(context, paths, &mut tally).await;
    let size = text::size(cache.config().bytes_max);
    if length_of(&files) > cache.config().bytes_max {
        // They would displace everything else, and then each other.
        let message = format!(
            "cannot cache {}, because the size of the cache is {size}",
            text::size(length_of(&files))
        );
        return Err(Failure::usage(message, "warm fewer files, or raise the size"));
    }
    let progress = Progress::new(context.quiet, files.len() as u64, length_of(&files));
    let bytes = add_up(&files, &mut tally, async |path| {
        let reader = context.client.open(path).await?.warming_disk_cache();
        let (bar, mut stream) = (progress.file(path.as_str(), reader.entry().length), reader.stream());
        while let Some(piece) = stream.next().await? {
            bar.advance(piece.len() as u64);
        }
        Ok(reader.entry().length)
    })
    .await;
    progress.finish();
    finish(tally, "file", "cached")?;
    // Later files may have displaced earlier ones.
    let kept = cached_bytes(context, &files, &mut Tally::default()).await;
    let count = text::count(files.len() as u64, "file");
    context.say(&format!("cached {count}, {}", text::size(bytes)));
    if kept < bytes {
        let kept = text::size(kept);
        context.say(&format!(
            "warning: only {kept} of them remain, because the cache of {size} or its disk is full"
        ));
    }
    Ok(())
}

async fn status(context: &Context, cache: &DiskCache, arguments: &Status) -> Result<(), Failure> {
    let (used_bytes, mut tally) = (cache.used_bytes().await?, Tally::default());
    let files = find_files(context, &arguments.paths, &mut tally).await;
    let (directory, size_bytes) = (cache.config().directory.display().to_string(), cache.config().bytes_max);
    let (file_bytes, cached_bytes) = (length_of(&files), cached_bytes(context, &files, &mut tally).await);
    let record = object()
        .with("directory", &directory)
        .with("size_bytes", size_bytes)
        .with("used_bytes", used_bytes)
        .with("file_bytes", file_bytes)
        .with("cached_bytes", cached_bytes);
    let size = |bytes| text::size_or_bytes(bytes, arguments.printing.bytes);
    print_record(arguments.printing.output, &record, &|output| {
        output.line(&format!("directory  {}", text::printable(&directory)))?;
        output.line(&format!("used       {} of {}", size(used_bytes), size(size_bytes)))?;
        match arguments.paths.is_empty() {
            true => Ok(()),
            false => output.line(&format!("cached     {} of {}", size(cached_bytes), size(file_bytes))),
        }
    })?;
    finish(tally, "file", "checked")
}

/// Returns the files that `paths` name or contain. Symlinks below a directory are not followed.
async fn find_files(context: &Context, paths: &[FsPath], tally: &mut Tally) -> Files {
    let mut files = Vec::new();
    for path in glob::expand(context, paths, tally).await {
        match context.client.resolve(&path).await {
            Ok((resolved, entry)) if entry.is_directory() => {
                let mut walk = Walk::new(context.client.clone(), resolved);
                while !tally.is_hopeless()
                    && let Some(next) = walk.next().await
                {
                    match next {
                        Ok((path, entry)) => files.extend(entry.is_file().then_some((path, entry.length))),
                        Err(error) => tally.failed(path.as_str(), error.into()),
                    }
                }
            }
            Ok((_, entry)) => files.push((path, entry.length)),
            Err(error) => tally.failed(path.as_str(), error.into()),
        }
    }
    files
}

async fn cached_bytes(context: &Context, files: &Files, tally: &mut Tally) -> u64 {
    add_up(files, tally, async |path| {
        context.client.open(path).await?.cached_bytes().await
    })
    .await
}

fn length_of(files: &Files) -> u64 {
    files.iter().fold(0, |sum, (_, length)| sum.saturating_add(*length))
}

/// Calls `act` for several files at a time, and returns the sum of its results.
async fn add_up(files: &Files, tally: &mut Tally, act: impl AsyncFn(&FsPath) -> Result<u64, Error>) -> u64 {
    let (act, mut sum) = (&act, 0_u64);
    let calls = stream::iter(files).map(|(path, _)| async move { (path, act(path).await) });
    let mut results = calls.buffer_unordered(CONCURRENCY);
    while !tally.is_hopeless()
        && let Some((path, result)) = results.next().await
    {
        match result {
            Ok(bytes) => {
                sum = sum.saturating_add(bytes);
                tally.succeeded();
            }
            Err(error) => tally.failed(path.as_str(), error.into()),
        }
    }
    sum
}
