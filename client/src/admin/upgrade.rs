//! Calls for operators that change the cluster to the feature level of a newer release.

use gabion_protocol::hello::{LEVEL_FIRST, LEVEL_MAX};
use gabion_protocol::messages::master::{Admin, MasterLevel, Request, Response, Status, UpgradeStatus};
use gabion_protocol::{ErrorCode, WireError};

use crate::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the cluster's feature level and the levels that its masters know. The leader asks the other masters for
    /// that. A leader of the first release cannot be asked: then only its own level is known.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn upgrade_status(&self) -> Result<UpgradeStatus, Error> {
        let mut answer = self.inner.masters.admin(Admin::UpgradeStatus).await;
        if is_not_understood(&answer) {
            // If the leader takes its time, a follower is asked too, and one of the first release does not understand
            // either.
            let status = self.status().await?;
            if let Some(leader) = status.leader {
                let request = Request::Admin(Admin::UpgradeStatus);
                answer = self.inner.masters.ask_one(leader, request).await;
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
    /// [`ErrorCode::Conflict`] if masters do not answer or do not know the level; the error names them.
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
