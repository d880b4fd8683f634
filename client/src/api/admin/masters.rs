//! Calls for operators about the masters: their Raft group, and what each of them has.

use std::cmp::Reverse;
use std::time::Duration;

use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{Admin, Overview, OverviewParts, Query, Response};

use crate::base::error::{Context as _, unpack};
use crate::{Error, ErrorCode, Operator};

/// Longest wait for a follower to show that it runs, before the next one is considered as the successor.
const SUCCESSOR_MAX: Duration = Duration::from_secs(2);

impl Operator {
    /// Adds the master `id`, which listens to masters at `raft_address` and to clients at `client_address`. It copies
    /// the state first and has a vote when this returns. With `replaces`, that master is removed in the same step.
    ///
    /// # Errors
    /// `ErrorCode::Exists` if the master is a member already, `ErrorCode::Conflict` if `id` was used before,
    /// `ErrorCode::NotFound` if there is no master `replaces`, `ErrorCode::WrongVersion` if the new master runs too
    /// old a release, `ErrorCode::Timeout` if it does not get the state in time, `ErrorCode::WrongRole` without the
    /// key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn add_master(
        &self,
        id: MasterId,
        raft_address: impl Into<String>,
        client_address: impl Into<String>,
        replaces: Option<MasterId>,
    ) -> Result<(), Error> {
        let raft_address: String = raft_address.into();
        let request = Admin::AddMaster {
            id,
            raft_address: raft_address.clone(),
            client_address: client_address.into(),
            replaces,
        };
        let is_done = |status: &Overview| {
            status
                .master_infos()
                .any(|new| new.id == id && new.voter && new.raft_address == raft_address)
                && status.master_infos().all(|member| Some(member.id) != replaces)
        };
        self.change_members(request, &format!("cannot add master {id}"), is_done)
            .await
    }

    /// Removes the master `id` for good: its id is never used again.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such master, `ErrorCode::Conflict` if it is the last one or too few of the
    /// others would be up, `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters
    /// ([`Error`]).
    pub async fn remove_master(&self, id: MasterId) -> Result<(), Error> {
        let request = Admin::RemoveMaster { id };
        let is_done = |status: &Overview| status.master_infos().all(|member| member.id != id);
        self.change_members(request, &format!("cannot remove master {id}"), is_done)
            .await
    }

    /// Sends a change of members. If its reply is lost, a new leader refuses the retry, so the members themselves decide.
    async fn change_members(
        &self,
        request: Admin,
        what: &str,
        is_done: impl Fn(&Overview) -> bool,
    ) -> Result<(), Error> {
        let before = self.status().await?;
        let result = self.request(request, what).await;
        let is_refused = result
            .as_ref()
            .is_err_and(|error| matches!(error.code(), ErrorCode::Exists | ErrorCode::NotFound));
        if !is_refused || is_done(&before) {
            return result;
        }
        let after = self.status().await?;
        if is_done(&after) { Ok(()) } else { result }
    }

    /// Makes the master `to` the leader, or the most advanced follower if that is `None`.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, the reason why the leader refuses, and any error of
    /// reaching the masters ([`Error`]).
    pub async fn transfer_leader(&self, to: Option<MasterId>) -> Result<(), Error> {
        // The request is sent again if its reply is lost. Unless it names the successor, the new leader would hand over too.
        let to = match to {
            Some(to) => Some(to),
            None => self.successor().await?,
        };
        let request = Admin::TransferLeader { to };
        self.request(request, "cannot transfer leadership").await
    }

    /// Returns the voting follower with the longest log, preferably one that answers; `None` if there is no such follower.
    async fn successor(&self) -> Result<Option<MasterId>, Error> {
        let status = self.status().await?;
        let mut masters = Vec::from_iter(
            status
                .master_infos()
                .filter(|master| master.voter && master.id != status.made_by),
        );
        masters.sort_by_key(|master| Reverse(master.matched));
        for master in &masters {
            if let Ok(Ok(_)) =
                tokio::time::timeout(SUCCESSOR_MAX, self.status_of(master.id, OverviewParts::default())).await
            {
                return Ok(Some(master.id));
            }
        }
        Ok(masters.first().map(|master| master.id))
    }

    /// Makes the leader build a snapshot of its state, which shortens its log.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn build_snapshot(&self) -> Result<(), Error> {
        self.request(Admin::Snapshot, "cannot create a Raft snapshot").await
    }

    /// Makes every master hash its state at the same log index, and returns that index. [`Self::state_hash`] reads the
    /// hashes.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn mark_hash(&self) -> Result<u64, Error> {
        let answer = self.state.masters.admin(Admin::MarkHash).await;
        unpack!(answer, Response::Marked { index } => index).context(|| "cannot ask the masters to hash their metadata")
    }

    /// Returns the hash of one master's state at the log index `index`, which [`Self::mark_hash`] has marked, and the
    /// last index that this master has applied. The hash is `None` if the master has not reached `index` yet or has
    /// forgotten its hash.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if this client knows no such master, and any error of reaching it ([`Error`]).
    pub async fn state_hash(&self, master: MasterId, index: u64) -> Result<(Option<[u8; 32]>, u64), Error> {
        let answer = self.state.masters.query_one(master, Query::StateHash { index }).await;
        unpack!(answer, Response::StateHash { hash, applied } => (hash, applied))
            .context(|| format!("cannot read the metadata hash of m{master}"))
    }
}
