//! The work of a mirror's process. Only that process reaches both clusters, so it tells each of them what it has seen.

use std::time::Duration;

use gabion_protocol::messages::master::mirrors::{Displacement, MirrorAction, MirrorRole, Observation};

use super::end::End;
use super::repair::{self, Repairs, damaged_files};
use super::rounds::{Report, catch_up};
use crate::procedures::Control;
use crate::{Client, Error, ErrorCode};

/// How long a report waits for a cluster. A round may just have failed because that cluster is down.
const REPORT_WAIT: Duration = Duration::from_secs(10);

/// Brings `target` up to the state that `source` has now, and then repairs the files that it has lost. It first completes an
/// interrupted round. Both ends record the outcome for their status and health.
///
/// # Errors
/// [`ErrorCode::HolderEnded`] if another process takes the mirror over, [`ErrorCode::Conflict`] if the ends have other roles, the errors
/// of [`Repairs::check`], and any error of reading from the source or writing to the target.
pub async fn update(source: &mut End, target: &mut End, control: &Control) -> Result<Report, Error> {
    let work = async {
        let result = Box::pin(round(source, target)).await;
        Box::pin(publish(target, Some(source), result.as_ref().err())).await;
        result
    };
    control.until_cancelled(Box::pin(work)).await
}

/// Does what [`update`] does, but first finds the source in the cluster of `peer`. The target also records a failure to find it.
///
/// # Errors
/// As [`End::peer`] and [`update`].
pub async fn pull(target: &mut End, peer: &Client, control: &Control) -> Result<Report, Error> {
    let find = async {
        let found = target.peer(peer).await;
        if let Err(error) = &found {
            Box::pin(publish(target, None, Some(error))).await;
        }
        found
    };
    let mut source = control.until_cancelled(Box::pin(find)).await?;
    update(&mut source, target, control).await
}

/// Looks after an `end` that is not the target. If it was promoted, both ends record whether the former source is writable too. If it
/// has lost data, that is fetched from the cluster of `peer`.
///
/// # Errors
/// As [`super::repair()`].
pub async fn watch(end: &mut End, peer: &Client, control: &Control) -> Result<Repairs, Error> {
    let work = async {
        if end.info.state.received.is_some() {
            match tokio::time::timeout(REPORT_WAIT, end.peer(peer)).await {
                Ok(Ok(mut other)) => Box::pin(publish_roles(end, &mut other)).await,
                Ok(Err(error)) if error.is_not_found() => tell(end, Observation::BothWritable(false)).await,
                // The other site is expected to be down after a promotion.
                Ok(Err(error)) if error.is_retryable() => {}
                Ok(Err(error)) => return Err(error),
                Err(_) => {}
            }
        }
        if damaged_files(end).await?.is_empty() {
            return Ok(Repairs::default());
        }
        let other = end.peer(peer).await?;
        end.refresh().await?;
        Box::pin(repair::run(end, &other)).await
    };
    control.until_cancelled(Box::pin(work)).await
}

async fn round(source: &mut End, target: &mut End) -> Result<Report, Error> {
    let mut report = Report::default();
    catch_up(source, target, &mut report).await?;
    let repairs = repair::run(target, source).await?;
    repairs.check()?;
    (report.repaired, report.damaged_at_source) = (repairs.repaired.len() as u64, repairs.damaged_at_peer);
    Ok(report)
}

/// Records the outcome of a round at `target`, and at `source` if that was found.
pub(super) async fn publish(target: &mut End, mut source: Option<&mut End>, error: Option<&Error>) {
    if error.is_some_and(|error| error.code() == ErrorCode::HolderEnded) {
        // The process that has taken the mirror over reports its own outcome.
        return;
    }
    if error.is_some() {
        // The round may have failed because the target was promoted. No later round would end that failure.
        briefly(target.refresh()).await;
    }
    if target.info.state.role == MirrorRole::Target {
        let error = error.map(|error| error.details().message.clone());
        let (displacement, is_reachable) = displacement(target, source.as_deref()).await;
        tell(
            target,
            Observation::Round {
                error: error.clone(),
                displacement,
            },
        )
        .await;
        source = source.filter(|_| is_reachable);
        if let Some(source) = &source {
            tell(
                source,
                Observation::Round {
                    error,
                    displacement: None,
                },
            )
            .await;
        }
    }
    if let Some(source) = source {
        publish_roles(target, source).await;
    }
}

/// Returns the displacement of the source, and whether the source has answered. If it has not, this is what `target` knew before.
async fn displacement(target: &End, source: Option<&End>) -> (Option<Displacement>, bool) {
    if let Some(source) = source
        && let Some(condition) = briefly(source.condition()).await
    {
        return (condition.displacement, true);
    }
    (
        briefly(target.condition())
            .await
            .and_then(|condition| condition.peer_displacement),
        false,
    )
}

/// Records at both ends whether both are writable.
async fn publish_roles(end: &mut End, other: &mut End) {
    // A switch may be running, so the role of `end` must be the same before and after that of `other` is read.
    let role = end.info.state.role;
    if briefly(other.refresh()).await.is_some() && briefly(end.refresh()).await.is_some() {
        let are_writable = [role, other.info.state.role, end.info.state.role] == [MirrorRole::Source; 3];
        tell(end, Observation::BothWritable(are_writable)).await;
        tell(other, Observation::BothWritable(are_writable)).await;
    }
}

/// Records `observation` at `end` if it is news. A failure is ignored, because the next round reports again.
async fn tell(end: &End, observation: Observation) {
    let report = async {
        let known = end.condition().await?;
        let is_known = match &observation {
            Observation::Round { error, displacement } => {
                known.error == *error && known.peer_displacement == *displacement
            }
            Observation::BothWritable(is_so) => known.are_both_writable == *is_so,
        };
        if !is_known {
            end.send(MirrorAction::Report(observation)).await?;
        }
        Ok(())
    };
    briefly(report).await;
}

async fn briefly<T>(request: impl Future<Output = Result<T, Error>>) -> Option<T> {
    let result = tokio::time::timeout(REPORT_WAIT, Box::pin(request)).await.ok()?;
    result
        .inspect_err(|error| tracing::debug!(%error, "cannot report the condition of a mirror"))
        .ok()
}
