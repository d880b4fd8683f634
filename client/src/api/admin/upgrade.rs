//! Calls for operators that finish an upgrade.

use gabion_protocol::messages::master::{Admin, Response, UpgradeStatus};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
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
    /// `ErrorCode::Conflict` if masters or chunkservers do not answer or do not know the level; the error names them.
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn finish_upgrade(&self, level: u32) -> Result<(), Error> {
        let what = format!("cannot raise the feature level to {level}");
        self.request(Admin::FinishUpgrade { level }, &what).await
    }
}
