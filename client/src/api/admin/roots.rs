//! Calls for operators who rotate the cluster's root key.

use gabion_protocol::messages::master::{Admin, Response, RootRequest, RootStatus};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns which root keys the masters hold, and who still uses keys from an old one.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn root_status(&self) -> Result<RootStatus, Error> {
        let answer = self.state.masters.admin(Admin::Roots(RootRequest::Status)).await;
        unpack!(answer, Response::Roots(status) => status).context(|| "cannot read the status of the root keys")
    }

    /// Permanently retires every root key but the newest, and returns the status afterwards. Unless `apply` is true, the
    /// retirement is only checked.
    ///
    /// # Errors
    /// `ErrorCode::Conflict` if a master, a chunkserver or this operator would be locked out, or if other keys from an old root
    /// key have been used within the last day and `force` is false; otherwise as [`Self::root_status`].
    pub async fn retire_old_roots(&self, force: bool, apply: bool) -> Result<RootStatus, Error> {
        let request = Admin::Roots(RootRequest::Retire { force, apply });
        let answer = self.state.masters.admin(request).await;
        unpack!(answer, Response::Roots(status) => status).context(|| "cannot retire the old root key")
    }
}
