//! Sends the changes of a rollback. The masters take the content from the target's base, so no data moves.

use gabion_protocol::messages::master::mirrors::{Cursor, MirrorAnswer, Reversal, RoundAction};

use super::end::unexpected;
use super::pages::{Changes, Pages};
use super::pipeline::{BATCH_STEPS_MAX, fitting};
use crate::Error;

/// Applies the `changes` that come `after` a position to their own end.
pub(super) async fn run(changes: Changes<'_>, after: Option<Cursor>) -> Result<(), Error> {
    let mut pages = Pages {
        changes: Some(changes),
        after,
    };
    while let Some(page) = pages.fetch().await? {
        let steps = Vec::from_iter(page.into_iter().map(Reversal::from));
        let mut rest = &steps[..];
        while let Some(first) = rest.first() {
            let batch = fitting(rest.iter().take(BATCH_STEPS_MAX));
            let answer = changes.end.write(RoundAction::Revert(batch)).await;
            let cannot = |error: Error| error.context(format!("cannot restore {} or the entries after it", first.path));
            let MirrorAnswer::Applied(done) = answer.map_err(cannot)? else {
                return Err(unexpected());
            };
            rest = rest.get(done as usize..).ok_or_else(unexpected)?;
        }
    }
    Ok(())
}
