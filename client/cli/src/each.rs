//! Runs a command on many paths, one after the other, and counts the results.

use std::fmt::Display;

use gabion_client::terminal::{Failure, Tally};
use gabion_client::{Client, Entry, Error, FsPath, Walk};
use gabion_protocol::output::note;

use crate::context::Context;

/// Calls `act` for each of `items` as [`each`] does, and ends the command as [`finish`] does.
pub(crate) async fn for_all<'i, T: Display>(
    items: &'i [T],
    noun: &str,
    verb: &str,
    act: impl AsyncFnMut(&'i T) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut tally = Tally::default();
    each(items, &mut tally, act).await;
    finish(tally, noun, verb)
}

/// Calls `act` for each of `items` and counts the results. After a failure that would affect all of them, such as that of
/// a cluster that cannot be reached, the others are skipped.
pub(crate) async fn each<'i, T: Display + 'i>(
    items: impl IntoIterator<Item = &'i T>,
    tally: &mut Tally,
    mut act: impl AsyncFnMut(&'i T) -> Result<(), Failure>,
) {
    for item in items {
        if tally.is_hopeless() {
            tally.skipped();
            continue;
        }
        match act(item).await {
            Ok(()) => tally.succeeded(),
            Err(failure) => tally.failed(item.to_string(), failure),
        }
    }
}

/// Calls `act` for each entry below `directory` that is `wanted`, and counts the results. The client that `act` gets follows
/// no symlinks, so another user cannot redirect the change.
pub(crate) async fn each_below(
    context: &Context,
    directory: &FsPath,
    wanted: fn(&Entry) -> bool,
    tally: &mut Tally,
    mut act: impl AsyncFnMut(&Client, &FsPath, &Entry) -> Result<(), Error>,
) {
    let client = context.client.without_symlinks();
    let mut walk = match client.resolve(directory).await {
        Ok((resolved, _)) => Walk::new(client.clone(), resolved),
        Err(error) => return tally.failed(directory.as_str(), error.into()),
    };
    while !tally.is_hopeless()
        && let Some(next) = walk.next().await
    {
        let (changed, path) = match context.stop.check().and(next) {
            Ok((_, entry)) if !wanted(&entry) => continue,
            Ok((path, entry)) => (act(&client, &path, &entry).await, path),
            Err(error) => (Err(error), directory.clone()),
        };
        match changed {
            Ok(()) => tally.succeeded(),
            // It was removed after its name was read.
            Err(error) if error.is_not_found() => {}
            Err(error) => tally.failed(path.as_str(), error.into()),
        }
    }
}

/// Ends a command, and lists its failures on standard error. Fails as [`Tally::finish`] does.
pub(crate) fn finish(tally: Tally, noun: &str, verb: &str) -> Result<(), Failure> {
    tally.finish(noun, verb, &mut |line| note(line))
}
