//! Planned switches and failback. The plan follows from the roles of both ends, so a second attempt continues where the first stopped.

use gabion_protocol::messages::master::mirrors::{MirrorAction, MirrorRole, MirrorState};
use gabion_protocol::text::{count, size};

use super::end::{End, list};
use super::rounds::{Report, catch_up, complete, make_writable};
use super::{repair, service, takeover};
use crate::procedures::Control;
use crate::{Error, ErrorCode};

pub(super) const RESYNCHRONISE: &str =
    "the ends have no snapshot in common; remove both, and create the mirror again with --adopt";

/// What this end is to become.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Goal {
    /// The target becomes the source.
    Switch,
    /// A former source becomes the target of its promoted peer.
    Follow,
    /// A former source follows its peer if that was promoted, and then becomes the source again.
    Failback,
}

/// A stage of a [`SwitchPlan`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// This end saves its own changes in a snapshot, and becomes the target.
    Rejoin,
    /// This end receives the peer's changes.
    CatchUp,
    /// The peer becomes read-only.
    DemotePeer,
    /// This end becomes writable.
    Promote,
    /// The peer becomes the target.
    ReversePeer,
}

/// The stages that are left to reach a [`Goal`].
#[derive(Debug)]
pub struct SwitchPlan {
    local: End,
    peer: End,
    stages: Vec<Stage>,
}

/// Plans how `local` reaches `goal`.
///
/// # Errors
/// [`ErrorCode::Conflict`] if the roles of the ends do not allow it.
pub fn plan_switch(local: End, peer: End, goal: Goal) -> Result<SwitchPlan, Error> {
    let (own, other) = (&local.info.state, &peer.info.state);
    let stages = stages(own, other, goal).map_err(|help| {
        let (own, other) = (own.role.name(), other.role.name());
        let message = format!(
            "cannot change the mirror's direction: the role of this end is `{own}`, and that of the other is `{other}`"
        );
        Error::refused(ErrorCode::Conflict, message, help)
    })?;
    Ok(SwitchPlan { local, peer, stages })
}

/// Returns whether the base of `end` is a copy of a snapshot that `other` still has.
pub(super) fn has_followed(end: &MirrorState, other: &MirrorState) -> bool {
    other
        .snapshots()
        .any(|snapshot| Some(snapshot) == end.received.as_ref())
}

/// Returns the stages, or else advice.
fn stages(local: &MirrorState, peer: &MirrorState, goal: Goal) -> Result<Vec<Stage>, &'static str> {
    use MirrorRole::{Demoted, Source, Target};
    let mut stages = match (local.role, peer.role) {
        (Target, Source | Demoted) => vec![Stage::CatchUp],
        (Source, Target) if goal != Goal::Follow => return Ok(Vec::new()),
        (Source, Demoted) if goal != Goal::Follow && has_followed(local, peer) => return Ok(vec![Stage::ReversePeer]),
        // A restore of the masters or an unfinished switch has left this end read-only, and the peer has not taken over.
        (Demoted, Target) if goal == Goal::Failback => return Ok(vec![Stage::Promote]),
        (Source | Demoted, Target) => return Err("run `gabion mirror switch` at the other site"),
        (Target, Target) => return Err("make one end writable with `gabion mirror promote`"),
        _ if has_followed(local, peer) => {
            return Err("this end was promoted, so run `gabion mirror failback` at the other site");
        }
        _ if !has_followed(peer, local) => return Err(RESYNCHRONISE),
        _ if goal == Goal::Switch => return Err("the other end was promoted, so run `gabion mirror failback`"),
        _ => vec![Stage::Rejoin, Stage::CatchUp],
    };
    if goal != Goal::Follow {
        stages.extend([Stage::DemotePeer, Stage::CatchUp, Stage::Promote, Stage::ReversePeer]);
    }
    Ok(stages)
}

impl SwitchPlan {
    /// Returns the stages. There are none if the goal is reached.
    #[must_use]
    pub fn stages(&self) -> &[Stage] {
        &self.stages
    }

    /// Looks for obstacles that [`Self::apply`] would meet only midway. This changes nothing.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if the ends have no snapshot in common, or if another mirror is in the way; [`ErrorCode::WrongRole`] if
    /// a key lacks a right; [`ErrorCode::QuotaExceeded`] if the peer's files do not fit; [`ErrorCode::Unreachable`] if damaged files
    /// cannot be repaired yet.
    pub async fn check(&self) -> Result<(), Error> {
        let state = &self.local.info.state;
        if state.role == MirrorRole::Target && state.received.is_some() {
            // A round may end at any time, so the source's state counts only if the target's is the same before and after it.
            let (mut source, mut target) = (self.peer.clone(), self.local.clone());
            source.refresh().await?;
            target.refresh().await?;
            if target.info.state.received == state.received && !has_followed(state, &source.info.state) {
                let message = "cannot copy the changes from the other cluster";
                return Err(Error::refused(ErrorCode::Conflict, message, RESYNCHRONISE));
            }
        }
        for (stage, end) in [(Stage::Rejoin, &self.local), (Stage::DemotePeer, &self.peer)] {
            if self.stages.contains(&stage) {
                check_demotion(end).await?;
            }
        }
        self.local.check_managed().await?;
        if self.stages.contains(&Stage::ReversePeer) {
            self.peer.check_managed().await?;
        }
        if self.stages.contains(&Stage::CatchUp) {
            check_quotas(&self.local, &self.peer).await?;
            takeover::check_pairing(&self.peer, &self.local).await?;
        }
        if self.stages.contains(&Stage::DemotePeer) {
            // A running service may replace the common snapshot meanwhile.
            match repair::plan(&self.local, &self.peer).await {
                Ok(Some(plan)) => plan.outcome.check_waiting()?,
                Err(error) if !error.is_not_found() && error.code() != ErrorCode::Conflict => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Carries the stages out.
    ///
    /// # Errors
    /// As [`super::update`]. Both ends may then be read-only until a new plan is applied, or one of them is promoted.
    pub async fn apply(mut self, control: &Control) -> Result<Report, Error> {
        let mut report = Report::default();
        for stage in std::mem::take(&mut self.stages) {
            // A running service takes the mirror over once per interval, and yields when it is taken back.
            while let Err(error) = control.until_cancelled(Box::pin(self.run(stage, &mut report))).await {
                if error.code() != ErrorCode::HolderEnded {
                    return Err(error);
                }
            }
        }
        Box::pin(service::publish(&mut self.local, Some(&mut self.peer), None)).await;
        Ok(report)
    }

    async fn run(&mut self, stage: Stage, report: &mut Report) -> Result<(), Error> {
        let Self { local, peer, .. } = self;
        match stage {
            Stage::Rejoin => reverse(local, peer, report).await,
            Stage::CatchUp => catch_up(peer, local, report).await,
            Stage::DemotePeer => {
                // Data that both sites have lost is no reason to keep the roles.
                let repairs = repair::run(local, peer).await?;
                repairs.check_waiting()?;
                report.repaired += repairs.repaired.len() as u64;
                peer.act(MirrorAction::Demote).await
            }
            Stage::Promote => make_writable(local).await,
            Stage::ReversePeer => {
                reverse(peer, local, report).await?;
                // The new target can take over again only after a round. If this one fails, its service runs the next.
                if peer.condition().await?.has_takeover
                    && let Err(error) = Box::pin(catch_up(local, peer, &mut Report::default())).await
                {
                    tracing::warn!(%error, "the first round in the new direction has failed");
                }
                Ok(())
            }
        }
    }
}

/// Checks that `end` can become a target. Its directory must neither contain that of another mirror, nor be read-only already.
async fn check_demotion(end: &End) -> Result<(), Error> {
    let own = &end.info;
    for End { info: other, .. } in list(&end.client).await.map_err(|error| end.blame(error))? {
        let would_form_chain = other.path == own.path && other.state.role == MirrorRole::Source;
        if other.end != own.end && own.path.holds(&other.path) && !would_form_chain {
            let message = format!(
                "cannot make {} a target: it overlaps with the mirror {}",
                own.path, other.state.name
            );
            return Err(end.blame(Error::refused(ErrorCode::Conflict, message, "remove that mirror first")));
        }
    }
    Ok(())
}

/// Checks that the files of `peer` fit the quotas at and above the directory of `local`.
async fn check_quotas(local: &End, peer: &End) -> Result<(), Error> {
    let wanted = peer
        .client
        .quota(&peer.info.path)
        .await
        .map_err(|error| peer.blame(error))?
        .own;
    let here = local.client.quota(&local.info.path).await?;
    let [files, directories, bytes] = local.info.state.base.totals;
    for quota in here.above.iter().chain([&here.own]) {
        // A round may always keep the size of its base.
        let lacks = |limit: Option<u64>, outside: u64, wanted: u64, base: u64| {
            Some(outside.saturating_add(wanted).saturating_sub(limit?)).filter(|lack| *lack > 0 && wanted > base)
        };
        let outside = (quota.bytes + quota.reserved_bytes).saturating_sub(here.own.bytes);
        let in_bytes = lacks(quota.limits.bytes, outside, wanted.bytes, bytes).map(size);
        let outside = (quota.entries + quota.reserved_entries).saturating_sub(here.own.entries);
        let in_entries = lacks(quota.limits.entries, outside, wanted.entries, files + directories);
        if let Some(lack) = in_bytes.or_else(|| in_entries.map(|lack| count(lack, "entry"))) {
            let message = format!("the other site's files exceed a quota of this cluster by {lack}");
            let help = format!("raise the quota that `gabion quota get {}` lists", local.info.path);
            return Err(Error::refused(ErrorCode::QuotaExceeded, message, help));
        }
    }
    Ok(())
}

/// Makes `end` the target of the `promoted` one, and rolls it back to their common snapshot.
async fn reverse(end: &mut End, promoted: &End, report: &mut Report) -> Result<(), Error> {
    if end.info.state.role == MirrorRole::Target {
        // Another process has taken the rollback over.
        return Ok(());
    }
    let MirrorState { received, base, .. } = &promoted.info.state;
    let common = received.clone().ok_or_else(super::end::unexpected)?;
    end.act(MirrorAction::Reverse {
        common,
        copy: base.clone(),
    })
    .await?;
    complete(None, end, report).await
}
