//! Things that are done one after the other.

use std::fmt::Display;

use gabion_client::terminal::{Failure, Tally};
use gabion_protocol::output::note;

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

/// Ends a command, and lists its failures on standard error. Fails as [`Tally::finish`] does.
pub(crate) fn finish(tally: Tally, noun: &str, verb: &str) -> Result<(), Failure> {
    tally.finish(noun, verb, &mut |line| note(line))
}
