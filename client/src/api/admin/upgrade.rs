//! Calls for operators that show which releases the servers run, and change the cluster to the feature level of a newer one.

use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_protocol::messages::master::{Admin, Call, Programs, Response, UpgradeStatus};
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
    /// [`ErrorCode::WrongRole`]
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
    /// that.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn upgrade_status(&self) -> Result<UpgradeStatus, Error> {
        let answer = self.state.masters.admin(Admin::UpgradeStatus).await;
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
