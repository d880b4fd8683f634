//! Calls for operators that show which releases the servers run, and change the cluster to the feature level of a newer one.

use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_protocol::hello::{LEVEL_FIRST, LEVEL_MAX};
use gabion_protocol::messages::master::{Admin, Call, MasterLevel, Programs, Response, Status, UpgradeStatus};
use gabion_protocol::{ErrorCode, WireError};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

/// Longest wait for the masters to say which programs the servers run.
const PROGRAMS_MAX: Duration = Duration::from_secs(4);

impl Operator {
    /// Returns the version, feature level and uptime of each master and chunkserver. The leader answers if it can, and
    /// otherwise another master does.
    ///
    /// # Errors
    /// [`ErrorCode::Protocol`] if a master is older than version 0.2.0 and no newer one answers; [`ErrorCode::WrongRole`]
    /// without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn programs(&self) -> Result<Programs, Error> {
        let request = Call::Admin(Admin::Programs);
        let mut answers = self.state.masters.ask_each(&request, PROGRAMS_MAX);
        let mut best = Err(WireError::new(ErrorCode::Unreachable, "no master address is known"));
        while let Some((_, answer)) = answers.next().await {
            let is_final = match &answer {
                Ok(Response::Programs(programs)) => programs.is_from_leader,
                Ok(_) => false,
                Err(error) => error.code == ErrorCode::WrongRole,
            };
            if answer.is_ok() || best.as_ref().is_err_and(WireError::is_transient) {
                best = answer;
            }
            if is_final {
                break;
            }
        }
        unpack!(best, Response::Programs(programs) => programs).context(|| "cannot read the servers' versions")
    }

    /// Returns the cluster's feature level and the levels that its masters know. The leader asks the other masters for
    /// that. A leader of the first release cannot be asked: then only its own level is known.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn upgrade_status(&self) -> Result<UpgradeStatus, Error> {
        let mut answer = self.state.masters.admin(Admin::UpgradeStatus).await;
        if is_not_understood(&answer) {
            // If the leader takes its time, a follower is asked too, and one of the first release does not understand
            // either.
            let status = self.status().await?;
            if let Some(leader) = status.leader {
                let request = Call::Admin(Admin::UpgradeStatus);
                answer = self.state.masters.ask_one(leader, request).await;
            }
            if is_not_understood(&answer) {
                return Ok(status_of_first_release(&status));
            }
        }
        unpack!(answer, Response::UpgradeStatus(status) => status).context(|| "cannot read the masters' feature levels")
    }

    /// Raises the cluster's feature level to `level`, for good. If the cluster has reached it already, nothing happens.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if masters or chunkservers do not answer or do not know the level; the error names them.
    /// [`ErrorCode::WrongRole`] without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn finish_upgrade(&self, level: u32) -> Result<(), Error> {
        let what = format!("cannot raise the feature level to {level}");
        self.request(Admin::FinishUpgrade { level }, &what).await
    }
}

fn is_not_understood(answer: &Result<Response, WireError>) -> bool {
    matches!(answer, Err(error) if error.code == ErrorCode::Protocol)
}

/// Returns what is known if the leader is of the first release: nothing about the other masters.
fn status_of_first_release(status: &Status) -> UpgradeStatus {
    let masters = status.masters.iter().map(|master| MasterLevel {
        id: master.id,
        known: (status.leader == Some(master.id)).then_some(LEVEL_FIRST),
        silent: None,
    });
    UpgradeStatus {
        level: status.level,
        newest: LEVEL_MAX,
        masters: masters.collect(),
    }
}
