//! Changes of the masters' membership: one at a time, on the leader.
//!
//! A new member is a learner until it has caught up, and votes only then: a voter that lags would stall commits. An id that
//! was ever a member is never used again, because its directory may be lost and with it the votes and entries it had
//! acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use gabion_protocol::error::WireError;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{ChangeMembers, Instant as _};
use tokio::time::{Instant, timeout, timeout_at};

use crate::handle::{HAND_OVER_TIMEOUT, RaftHandle, stopped};
use crate::types::{MasterNode, ProposeError};

/// Why the members were not changed.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// The id was a member before, and must not be used again.
    #[error(
        "master id {0} was used before, and ids cannot be reused; start the new master with an unused id and an empty \
         directory"
    )]
    IdReused(u64),
    /// The id is a member already.
    #[error("master {0} is already a member of the cluster")]
    Member(u64),
    /// The id is not a member.
    #[error("master {0} is not a member of the cluster")]
    NotMember(u64),
    /// The new member's program does not know the cluster's feature level, so it could not apply all entries.
    #[error(
        "master {id} runs an older release that supports only feature level {known}, but the cluster is at level \
         {level}; install the release that the other masters run, then try again"
    )]
    Old {
        /// Id of the new member.
        id: u64,
        /// The highest feature level that it knows.
        known: u32,
        /// The cluster's feature level.
        level: u32,
    },
    /// The new member did not catch up in time.
    #[error("master {id} did not catch up within {} s; check that it is running and reachable, then try \
        again", waited.as_secs())]
    Slow {
        /// Id of the new member.
        id: u64,
        /// How long the leader has waited.
        waited: Duration,
    },
    /// The new member refused to be added, or could not be reached at all.
    #[error("master {id} cannot be added: {why}")]
    Refused {
        /// Id of the new member.
        id: u64,
        /// Its last answer, or why it could not be reached.
        why: WireError,
    },
    /// Too few of the remaining voters can be reached to form a majority: they could commit nothing, not even a change that
    /// adds a member again.
    #[error(
        "the leader cannot reach {}, so the change would leave the cluster permanently without a majority; start or \
         replace the unreachable masters first",
        list(.0)
    )]
    Minority(Vec<u64>),
    /// The only voter cannot be removed.
    #[error("master {0} is the only voting master; add another master first")]
    Last(u64),
    /// The change could not be proposed, or is in doubt; as for any command.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

fn list(masters: &[u64]) -> String {
    let names: Vec<String> = masters.iter().map(|id| format!("m{id}")).collect();
    names.join(", ")
}

/// A voter that answers within this time, or within the lease if that is longer, counts as reachable.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl RaftHandle {
    /// Adds the master `id` at the addresses `node`: it becomes a learner, and a voter once it has caught up. Its program
    /// must know `level`, the cluster's feature level.
    ///
    /// # Errors
    /// [`MembershipError`]. After [`MembershipError::Slow`] the master may be a learner already, and the call can be
    /// repeated.
    pub async fn add_member(
        &self,
        id: u64,
        node: MasterNode,
        level: u32,
        deadline: Duration,
    ) -> Result<(), MembershipError> {
        self.await_change().await;
        self.add_learner(id, node, level, deadline).await?;
        self.change(ChangeMembers::AddVoterIds([id].into()), deadline).await
    }

    /// Replaces the voter `lost` by the new master `id` in one change of voters.
    ///
    /// # Errors
    /// As [`Self::add_member`].
    pub async fn replace_member(
        &self,
        lost: u64,
        id: u64,
        node: MasterNode,
        level: u32,
        deadline: Duration,
    ) -> Result<(), MembershipError> {
        self.await_change().await;
        if !self.voters().contains(&lost) {
            return Err(MembershipError::NotMember(lost));
        }
        self.add_learner(id, node, level, deadline).await?;
        self.check_majority(lost, 1).await?;
        // Read only now, because other calls may have changed the members meanwhile.
        let mut voters = self.voters();
        if !voters.remove(&lost) {
            return Err(MembershipError::NotMember(lost));
        }
        voters.insert(id);
        self.change(ChangeMembers::ReplaceAllVoters(voters), deadline).await
    }

    /// Removes the master `id`, voter or learner. The id can never be used again.
    ///
    /// # Errors
    /// [`MembershipError::NotMember`], [`MembershipError::Last`], [`MembershipError::Minority`], or
    /// [`MembershipError::Propose`].
    pub async fn remove_member(&self, id: u64, deadline: Duration) -> Result<(), MembershipError> {
        let voters = self.voters();
        if voters.contains(&id) {
            if voters.len() == 1 {
                return Err(MembershipError::Last(id));
            }
            self.check_majority(id, 0).await?;
            return self.change(ChangeMembers::RemoveVoters([id].into()), deadline).await;
        }
        if !self.nodes().contains_key(&id) {
            return Err(MembershipError::NotMember(id));
        }
        self.change(ChangeMembers::RemoveNodes([id].into()), deadline).await
    }

    /// Refuses a membership in which no majority can be reached: nothing could be committed in it, so the change could not be
    /// undone either. The voter `leaving` does not count, and `new` voters have just caught up and need no check.
    async fn check_majority(&self, leaving: u64, new: usize) -> Result<(), MembershipError> {
        self.await_answers(|mut silent| {
            silent.retain(|id| *id != leaving);
            let remaining = self.voters().iter().filter(|id| **id != leaving).count();
            match silent.len() * 2 < remaining + new {
                true => Ok(()),
                false => Err(MembershipError::Minority(silent)),
            }
        })
        .await
    }

    /// Waits briefly until `judge` accepts the list of voters that are silent. Only the answers to heartbeats that are sent from
    /// now on count, because a voter may have died a moment ago.
    async fn await_answers(
        &self,
        judge: impl Fn(Vec<u64>) -> Result<(), MembershipError>,
    ) -> Result<(), MembershipError> {
        let (began, mut metrics) = (Instant::now(), self.0.raft.metrics());
        let deadline = began + ANSWER_TIMEOUT.max(self.0.timings.lease());
        loop {
            let Some(answered) = self.watched().heartbeat else {
                return Err(ProposeError::RetrySoon("this master is no longer the leader".to_owned()).into());
            };
            let has_answered = |id: &u64| {
                let sent = answered.get(id).and_then(Option::as_ref);
                *id == self.id() || sent.is_some_and(|sent| sent.elapsed() <= began.elapsed())
            };
            let verdict = judge(self.voters().into_iter().filter(|id| !has_answered(id)).collect());
            let is_final = verdict.is_ok() || Instant::now() >= deadline;
            if is_final || !matches!(timeout_at(deadline, metrics.changed()).await, Ok(Ok(()))) {
                return verdict;
            }
        }
    }

    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.watched().membership_config.membership().voter_ids().collect()
    }

    /// Returns all members, voters and learners, with their recorded addresses.
    pub fn nodes(&self) -> BTreeMap<u64, MasterNode> {
        let watched = self.watched();
        let nodes = watched.membership_config.membership().nodes();
        nodes.map(|(id, node)| (*id, node.clone())).collect()
    }

    /// Adds a learner, and returns when it has caught up.
    async fn add_learner(
        &self,
        id: u64,
        node: MasterNode,
        level: u32,
        deadline: Duration,
    ) -> Result<(), MembershipError> {
        // On the leader, with everything applied: otherwise this master might not know that the id was used before.
        self.read_index_view().await?;
        if self.voters().contains(&id) {
            return Err(MembershipError::Member(id));
        }
        let applied = self.0.machine.applied();
        if applied.seen.contains(&id) && self.nodes().get(&id) != Some(&node) {
            return Err(MembershipError::IdReused(id));
        }
        let left = self.check_level((id, &node), level, deadline).await?;
        let adding = self.0.raft.add_learner(id, node, true);
        match timeout(left, adding).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(self.raft_write_error(error).into()),
            Err(_) => Err(MembershipError::Slow { id, waited: deadline }),
        }
    }

    /// Commits a change of members. It runs in a task of its own, which continues if the caller stops waiting: a change has
    /// two steps, and between them every commit needs both the old and the new majority.
    async fn change(&self, change: ChangeMembers<u64, MasterNode>, deadline: Duration) -> Result<(), MembershipError> {
        let raft = self.clone();
        let changing = tokio::spawn(async move {
            let _one = raft.0.changing.lock().await;
            raft.0.raft.change_membership(change, false).await
        });
        match timeout(deadline, changing).await {
            Ok(Ok(Ok(_))) => Ok(()),
            Ok(Ok(Err(error))) => Err(self.raft_write_error(error).into()),
            Ok(Err(_)) | Err(_) => {
                Err(ProposeError::OutcomeUnknown("the membership change was not committed in time".to_owned()).into())
            }
        }
    }

    /// Waits until no change is between its two steps, in which both the old and the new members count as voters.
    async fn await_change(&self) {
        Box::pin(self.finish_change()).await;
        drop(self.0.changing.lock().await);
    }

    /// Completes a change of members whose leader committed only the first of its two steps. Called on the leader at
    /// intervals.
    pub async fn finish_change(&self) {
        let is_joint = || {
            let metrics = self.0.raft.metrics();
            let now = metrics.borrow_watched();
            now.membership_config.membership().get_joint_config().len() > 1
        };
        if !is_joint() {
            return;
        }
        // If the lock is taken, this leader is working on a change.
        let Ok(_one) = self.0.changing.try_lock() else {
            return;
        };
        if !is_joint() {
            return;
        }
        let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
        match self.0.raft.change_membership(nobody, false).await {
            Ok(_) => tracing::info!(voters = ?self.voters(), "completed an interrupted membership change"),
            Err(error) => tracing::debug!(%error, "cannot complete an interrupted membership change yet"),
        }
    }

    /// Makes the voter `to` the leader, and returns when this master sees it lead.
    ///
    /// # Errors
    /// [`MembershipError::NotMember`] if `to` is not a voter; [`MembershipError::Propose`] if it has not taken over in time,
    /// or if Raft has stopped.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), MembershipError> {
        if !self.voters().contains(&to) {
            return Err(MembershipError::NotMember(to));
        }
        // Before any follower learns of it: from here on reads must not rely on the lease.
        let term = self.watched().current_term;
        self.0.handing_over.store(term, Ordering::SeqCst);
        let transferred = self.0.raft.trigger().transfer_leader(to).await;
        transferred.map_err(|fatal| stopped(&fatal))?;
        let mut leadership = self.leader_watch();
        let followed = timeout(
            HAND_OVER_TIMEOUT,
            leadership.wait_for(|leadership| leadership.leader == Some(to)),
        );
        match followed.await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ProposeError::Fatal("raft has stopped".to_owned()).into()),
            Err(_) => Err(ProposeError::RetrySoon(format!("master {to} did not take over as leader in time")).into()),
        }
    }

    /// As [`Self::transfer_leader`], but only if `to` responds. A transfer to a dead master stops all commands until the next
    /// election.
    ///
    /// # Errors
    /// As [`Self::transfer_leader`].
    pub async fn transfer_leader_if_reachable(&self, to: u64) -> Result<(), MembershipError> {
        self.await_answers(|silent| match silent.contains(&to) {
            true => Err(ProposeError::RetrySoon(format!("master {to} is not responding to the leader")).into()),
            false => Ok(()),
        })
        .await?;
        self.transfer_leader(to).await
    }

    /// If this master leads, hands leadership over to the best successor.
    pub async fn step_down(&self) {
        if self.watched().current_leader == Some(self.id())
            && let Some(successor) = self.best_successor()
            && let Err(error) = self.transfer_leader(successor).await
        {
            tracing::warn!(successor, %error, "leadership transfer failed; the masters will elect a new leader");
        }
    }
}
