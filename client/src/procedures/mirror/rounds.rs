//! Runs the rounds of a target, and promotes it.

use gabion_protocol::messages::master::mirrors::{MirrorAction, MirrorRole, MirrorSnapshot, RoundAction, RoundKind};

use super::end::End;
use super::pages::Changes;
use super::{pipeline, rollback, takeover};
use crate::procedures::Control;
use crate::{Error, ErrorCode};

/// What the completed rounds have changed, including their work before an interruption.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The number of entries that were created, changed, moved or removed.
    pub entries: u64,
    /// The bytes of file data that were received.
    pub bytes: u64,
    /// The number of the target's files whose lost data was fetched again.
    pub repaired: u64,
    /// The number of files that the source cannot read, although the target has them.
    pub damaged_at_source: u64,
}

/// Brings `target` up to the state that `source` has now. It first completes an interrupted round.
pub(super) async fn catch_up(source: &mut End, target: &mut End, report: &mut Report) -> Result<(), Error> {
    target.act(MirrorAction::Attach).await?;
    let mut is_current = false;
    loop {
        // Before the first round this confirms nothing, but still shows whether an older snapshot is on offer.
        let received = target
            .info
            .state
            .received
            .as_ref()
            .unwrap_or(&source.info.state.base)
            .clone();
        source.act(MirrorAction::Confirm(received)).await?;
        if is_current {
            return Ok(());
        }
        if target.info.state.round.is_none() {
            is_current = source.info.state.offered.is_none();
            source.act(MirrorAction::Offer).await?;
            let offered = source.info.state.offered.clone().ok_or_else(super::end::unexpected)?;
            takeover::transfer(source, target, &offered).await?;
            target.advance(RoundAction::Begin(offered)).await?;
        } else if receiving(target).is_some_and(|snapshot| source.info.state.offered != Some(snapshot)) {
            begin_undo(target).await?;
        }
        complete(Some(source), target, report).await?;
    }
}

/// Returns the snapshot of the source that `target` is receiving.
fn receiving(target: &End) -> Option<MirrorSnapshot> {
    match &target.info.state.round.as_ref()?.kind {
        RoundKind::Receive(snapshot) => Some(snapshot.clone()),
        RoundKind::Undo(_) | RoundKind::Rejoin(_) => None,
    }
}

/// Completes the round that `target` is in, if any. A rollback needs no `source`.
pub(super) async fn complete(source: Option<&End>, target: &mut End, report: &mut Report) -> Result<(), Error> {
    let state = &target.info.state;
    let Some(mut round) = state.round.clone() else {
        return Ok(());
    };
    if !round.is_applied {
        let changes = match &round.kind {
            RoundKind::Receive(to) => Changes {
                end: source.ok_or_else(super::end::unexpected)?,
                from: state.received.as_ref(),
                to,
            },
            RoundKind::Undo(from) | RoundKind::Rejoin(from) => Changes {
                end: target,
                from: Some(from),
                to: &state.base,
            },
        };
        if state.rolls_back_from().is_some() {
            Box::pin(rollback::run(changes, round.cursor.clone())).await?;
        } else {
            let (entries, bytes) = Box::pin(pipeline::run(changes, target, round.cursor.clone())).await?;
            (round.entries, round.bytes) = (round.entries + entries, round.bytes + bytes);
        }
    }
    while target.info.state.round.is_some() {
        target.advance(RoundAction::Finish).await?;
    }
    if matches!(round.kind, RoundKind::Receive(_)) {
        report.entries += round.entries;
        report.bytes += round.bytes;
    }
    Ok(())
}

/// Abandons the snapshot that `target` is receiving, for example because a file in it cannot be read. The next [`super::update`] rolls back,
/// and then takes a new snapshot.
///
/// # Errors
/// As [`super::update`].
pub async fn abandon_round(source: &mut End, target: &mut End) -> Result<(), Error> {
    target.act(MirrorAction::Attach).await?;
    let Some(snapshot) = receiving(target) else {
        return Ok(());
    };
    begin_undo(target).await?;
    source.act(MirrorAction::Withdraw(snapshot)).await
}

/// Rolls an unfinished round of `target` back. This needs no contact with the source.
///
/// # Errors
/// [`ErrorCode::Conflict`] if the end is not a target, and any error of writing to the cluster.
pub async fn roll_back(target: &mut End, control: &Control) -> Result<(), Error> {
    target.act(MirrorAction::Attach).await?;
    control.until_cancelled(Box::pin(undo(target))).await
}

/// Turns the round that `target` is receiving into a rollback. That takes several commands if retained versions are being rescued.
async fn begin_undo(target: &mut End) -> Result<(), Error> {
    while receiving(target).is_some() {
        target.advance(RoundAction::Undo).await?;
    }
    Ok(())
}

async fn undo(target: &mut End) -> Result<(), Error> {
    begin_undo(target).await?;
    complete(None, target, &mut Report::default()).await
}

/// Checks that [`promote`] has a complete round to make writable. This changes nothing.
///
/// # Errors
/// [`ErrorCode::Conflict`] if the first round is not complete.
pub fn check_promotion(end: &End) -> Result<(), Error> {
    let state = &end.info.state;
    let has_arrived = receiving(end).is_some() && state.round.as_ref().is_some_and(|round| round.is_applied);
    if state.role == MirrorRole::Target && state.received.is_none() && !has_arrived {
        return Err(no_complete_round());
    }
    Ok(())
}

fn no_complete_round() -> Error {
    Error::refused(
        ErrorCode::Conflict,
        "cannot promote the mirror: its first round is not complete",
        "to keep the files that have arrived, make the directory writable with `gabion mirror remove`",
    )
}

/// Makes `end` writable, with the state of its last complete round. This needs no contact with the other end.
///
/// # Errors
/// [`ErrorCode::Conflict`] if the first round is not complete, and any error of writing to the cluster.
pub async fn promote(end: &mut End, control: &Control) -> Result<(), Error> {
    control.until_cancelled(Box::pin(make_writable(end))).await
}

pub(super) async fn make_writable(end: &mut End) -> Result<(), Error> {
    if end.info.state.role == MirrorRole::Target {
        end.act(MirrorAction::Attach).await?;
        if end.info.state.round.as_ref().is_some_and(|round| round.is_applied) {
            match complete(None, end, &mut Report::default()).await {
                // The totals differ, or a deleted directory has snapshots. Such a round is rolled back like an incomplete one.
                Err(error) if matches!(error.code(), ErrorCode::ChecksumMismatch | ErrorCode::NotEmpty) => {}
                completed => completed?,
            }
        }
        if end.info.state.received.is_none() {
            return Err(no_complete_round());
        }
        undo(end).await?;
    }
    end.act(MirrorAction::Promote).await
}
