//! `gabion append`, `truncate` and `setrep`: changes of files that exist.

use std::path::Path;
use std::time::{Duration, Instant};

use gabion_client::terminal::failure::PARTIAL;
use gabion_client::terminal::{Failure, FileProgress, Progress, Tally, text};
use gabion_client::{Appender, Client, CreateOptions, Entry, Error, File};
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::{ErrorCode, FsPath};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::args::{Append, SetReplicas, Truncate, remote_path};
use crate::context::Context;
use crate::each::{each, each_below, finish, for_all};
use crate::namespace::glob;

const USAGE: &str = "usage: gabion append LOCAL_FILE REMOTE_FILE";
/// Longest time for which bytes of a pipe are buffered.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stopped command waits to learn whether its last bytes are in the file, and to give its write lease back.
const CLOSE: Duration = Duration::from_secs(1);
/// Time between two checks whether replicas have been made: repair itself scans twice a second.
const LOOK: Duration = Duration::from_millis(500);

pub(crate) async fn append(context: &Context, append: Append) -> Result<(), Failure> {
    let Some((target, sources)) = append.paths.split_last() else {
        return Err(Failure::usage("append requires a local file and a remote file", USAGE));
    };
    let target = target
        .to_str()
        .ok_or_else(|| "it is not valid UTF-8".to_owned())
        .and_then(remote_path);
    let target = target.map_err(|why| Failure::usage(format!("invalid remote path: {why}"), USAGE))?;
    if append.create {
        context
            .client
            .create_if_missing(&target, CreateOptions::default())
            .await
            .map_err(|error| {
                let help = "create the parent directory first with `gabion mkdir -p`";
                Failure::from(error).advise(ErrorCode::NotFound, help)
            })?;
    }
    let file: File = match append.exclusive {
        true => context.client.open_exclusive(&target).await?,
        false => context.client.open_file(&target).await?,
    };
    let began = Instant::now();
    let progress = Progress::new(context.quiet, sources.len() as u64, 0);
    let mut tally = Tally::default();
    let (mut bytes, mut is_broken_off) = (0, false);
    for source in sources {
        if is_broken_off || tally.is_hopeless() {
            tally.skipped();
            continue;
        }
        let mut appender = file.appender();
        let appended = Box::pin(append_one(context, &mut appender, source, &progress)).await;
        // The user must know this to continue by hand.
        let _ = tokio::time::timeout(CLOSE, appender.wait_pending()).await;
        bytes += appender.appended();
        match appended {
            Ok(()) => {
                tally.succeeded();
                // All bytes are in the file; this gives back chunks that were not used.
                let _ = appender.finish().await;
            }
            Err(failure) => {
                let failure = with_rest(failure, &appender, source, &target);
                // The next source would lie before the rest of this one.
                is_broken_off = failure.exit_code() == PARTIAL;
                tally.failed(source.display().to_string(), failure);
            }
        }
    }
    progress.finish();
    let closed = tokio::select! {
        closed = file.close() => closed,
        () = tokio::time::sleep(CLOSE), if context.stop.is_cancelled() => Ok(()),
    };
    let took = text::span(began.elapsed());
    context.say(&format!("appended {} in {took}", text::size(bytes)));
    finish(tally, "file", "appended")?;
    Ok(closed?)
}

/// Adds to a failure how much is in the file already, so that the user does not append that twice.
fn with_rest(failure: Failure, appender: &Appender, source: &Path, target: &FsPath) -> Failure {
    let (bytes, is_pipe) = (appender.appended(), source == Path::new("-"));
    let shown = match is_pipe {
        true => "standard input".to_owned(),
        false => source.display().to_string(),
    };
    let done = format!(
        "{} of {shown} had already been appended to {target}",
        text::count(bytes, "byte")
    );
    if appender.has_in_doubt_bytes() {
        let help = format!("before you continue, run `gabion tail -c 64KiB {target}` to check the end of the file");
        return failure.in_part(format!("{done}, and possibly more"), help);
    }
    if bytes == 0 {
        return failure;
    }
    let next = bytes + 1;
    let help = match is_pipe {
        true => format!("to append the rest, run: … | tail -c +{next} | gabion append - {target}"),
        false => format!("to append the rest, run: tail -c +{next} {shown:?} | gabion append - {target}"),
    };
    failure.in_part(done, help)
}

/// Appends one local file, or standard input.
async fn append_one(
    context: &Context,
    appender: &mut Appender,
    source: &Path,
    progress: &Progress,
) -> Result<(), Failure> {
    let appended = async {
        if source == Path::new("-") {
            let bar = progress.file("-", 0);
            copy(tokio::io::stdin(), appender, &bar).await?;
        } else {
            let shown = source.display().to_string();
            let local = tokio::fs::File::open(source).await;
            let local = local.map_err(|error| Failure::local("read", &shown, &error))?;
            let length = local.metadata().await.map_or(0, |metadata| metadata.len());
            let bar = progress.file(&shown, length);
            copy(local, appender, &bar).await?;
        }
        Ok(appender.sync().await?)
    };
    context.until_stopped(Box::pin(appended)).await
}

/// Appends everything that `from` returns. Bytes of a slow source are put into the file after [`FLUSH_INTERVAL`], not
/// only with the next whole chunk. A fast source fills whole chunks.
async fn copy(mut from: impl AsyncRead + Unpin, to: &mut Appender, bar: &FileProgress) -> Result<(), Failure> {
    let mut buffer = vec![0; PACKET_BYTES];
    // Since when bytes have been buffered, and how many came since then.
    let mut kept: Option<(tokio::time::Instant, usize)> = None;
    loop {
        let due = kept.map_or_else(tokio::time::Instant::now, |(since, _)| since + FLUSH_INTERVAL);
        let read = tokio::select! {
            read = from.read(&mut buffer) => read.map_err(|error| Failure::local("read", "the source", &error))?,
            () = tokio::time::sleep_until(due), if kept.is_some() => {
                if kept.take().is_some_and(|(_, bytes)| bytes < PACKET_BYTES) {
                    to.sync().await?;
                } else {
                    kept = Some((tokio::time::Instant::now(), 0));
                }
                continue;
            }
        };
        if read == 0 {
            return Ok(());
        }
        to.write(&buffer[..read]).await?;
        bar.advance(read as u64);
        kept.get_or_insert_with(|| (tokio::time::Instant::now(), 0)).1 += read;
    }
}

pub(crate) async fn truncate(context: &Context, truncate: Truncate) -> Result<(), Failure> {
    for_all(&truncate.paths, "file", "truncated", async |path| {
        let file = context.client.open_file(path).await?;
        file.truncate(truncate.size.0).await?;
        Ok(file.close().await?)
    })
    .await
}

pub(crate) async fn set_replicas(context: &Context, set: SetReplicas) -> Result<(), Failure> {
    let mut tally = Tally::default();
    let mut files = Vec::new();
    let mut set_one = async |client: &Client, path: &FsPath| {
        context.stop.check()?;
        client.set_replicas(path, set.replicas).await?;
        files.push(path.clone());
        Ok::<_, Error>(())
    };
    for path in &glob::expand(context, &set.paths, &mut tally).await {
        if tally.is_hopeless() {
            tally.skipped();
            continue;
        }
        match context.find(path).await {
            Ok(Some(entry)) if entry.is_directory() && set.recursive => {
                let set_below = async |client: &Client, path: &FsPath, _: &Entry| set_one(client, path).await;
                each_below(context, path, Entry::is_file, &mut tally, set_below).await;
            }
            Ok(_) => {
                each([path], &mut tally, async |path| {
                    Ok(set_one(&context.client, path).await?)
                })
                .await
            }
            Err(failure) => tally.failed(path.as_str(), failure),
        }
    }
    if set.until_copied {
        wait_for_copies(context, files, &mut tally).await?;
    }
    finish(tally, "file", "changed")
}

/// Whether each chunk of a file has as many replicas as are wanted. The file's entry shows that only for chunks that
/// were written for it, and not for those that it shares with the file it was copied from.
async fn has_copies(context: &Context, path: &FsPath) -> Result<bool, Error> {
    if context.client.resolve(path).await?.1.degraded {
        return Ok(false);
    }
    let (entry, extents) = context.client.locate(path).await?;
    let wanted = usize::from(entry.replicas);
    Ok(extents.iter().all(|extent| {
        // A stripe has one proxy for each replica that it is worth beyond the first.
        let proxies = extent.replicas.iter().filter(|replica| replica.is_proxy()).count();
        (extent.replicas.len() - proxies).max(proxies + usize::from(proxies > 0)) >= wanted
    }))
}

/// Waits until no file has a chunk with fewer replicas than wanted. A file that is removed meanwhile needs none.
async fn wait_for_copies(context: &Context, mut files: Vec<FsPath>, tally: &mut Tally) -> Result<(), Failure> {
    while let Some(path) = files.last() {
        match has_copies(context, path).await {
            Ok(false) => context.sleep(LOOK).await?,
            Ok(true) => drop(files.pop()),
            Err(error) if error.code() == ErrorCode::NotFound => drop(files.pop()),
            Err(error) => {
                tally.failed(path.as_str(), error.into());
                files.pop();
            }
        }
    }
    Ok(())
}
