//! Checks whether people could work at a target if it were promoted now. This needs no contact with the source.

use gabion_protocol::messages::master::Severity;
use gabion_protocol::messages::master::mirrors::{Gap, MirrorAnswer, MirrorQuery, MirrorRole, Readiness};
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::{count, rough_span};

use super::end::{End, unexpected};
use super::repair::damaged_files;
use super::rounds::check_promotion;
use crate::{Error, ErrorCode};

/// Returns what a promotion of `target` would take over, and which keys and settings would be missing.
///
/// # Errors
/// [`ErrorCode::WrongRole`] unless the key may manage the directory.
pub async fn takeover_gaps(target: &End) -> Result<Readiness, Error> {
    match target.ask(MirrorQuery::Readiness(target.info.end)).await? {
        MirrorAnswer::Readiness(readiness) => Ok(*readiness),
        _ => Err(unexpected()),
    }
}

/// Does what [`takeover_gaps`] does, and adds the problems of the copy and of its cluster.
///
/// # Errors
/// [`ErrorCode::Conflict`] if the end is not a target, and as [`takeover_gaps`].
pub async fn readiness(target: &End) -> Result<Readiness, Error> {
    let (state, mut gaps) = (&target.info.state, Vec::new());
    if state.role != MirrorRole::Target {
        let message = format!(
            "cannot check the mirror: the role of this end is `{}`",
            state.role.name()
        );
        return Err(Error::refused(ErrorCode::Conflict, message, "run this at the target"));
    }
    let (mut found, condition) = (takeover_gaps(target).await?, target.condition().await?);
    if check_promotion(target).is_err() {
        gaps.push(Gap::problem("FIRST_ROUND", "the first round is not complete"));
    } else if state.is_behind(wall_ms()) {
        let lag = rough_span(state.lag(wall_ms()));
        gaps.push(Gap::problem(
            "MIRROR_BEHIND",
            format!("the changes of the last {lag} are missing"),
        ));
    }
    if let Some(error) = &condition.error {
        gaps.push(Gap::problem(
            "MIRROR_FAILING",
            format!("the last round has failed: {error}"),
        ));
    }
    if let Some(moved) = &condition.peer_displacement {
        let text = format!("{} at the other site is no longer mirrored", moved.former);
        gaps.push(Gap::problem("MIRROR_DISPLACED", text));
    }
    let damaged = damaged_files(target).await?;
    if let Some(first) = damaged.first() {
        let text = format!(
            "this copy has {}, such as {first}",
            count(damaged.len() as u64, "damaged file")
        );
        gaps.push(Gap::problem("DAMAGED", text));
    }
    if condition.is_rehearsing {
        let text = format!(
            "a rehearsal is in progress; end it with `gabion mirror rehearse {} --end`",
            state.name
        );
        gaps.push(Gap::note("REHEARSAL", text));
    }
    match target.client.operator().overview().await {
        Ok(overview) => {
            // The findings about mirrors may concern another one.
            let errors = overview.findings.iter().filter(|finding| {
                finding.severity == Severity::Error && !finding.is_muted() && !finding.code.starts_with("MIRROR_")
            });
            gaps.extend(errors.map(|finding| Gap::problem(&finding.code, &finding.summary)));
        }
        Err(error) if error.code() == ErrorCode::WrongRole => {
            gaps.push(Gap::note(
                "HEALTH_UNKNOWN",
                "this key may not see the health of the cluster",
            ));
        }
        Err(error) => return Err(error),
    }
    found.gaps.splice(..0, gaps);
    found.gaps.sort_by_key(|gap| !gap.is_problem);
    Ok(found)
}
