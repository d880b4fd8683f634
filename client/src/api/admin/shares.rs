//! Calls for operators about the load that keys put on the leader.

use gabion_protocol::messages::master::{Admin, KeyLimit, Response, ShareAnswer, ShareRequest, Top};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the requests that the leader has answered in the last few seconds, by key, machine and directory. Directories are
    /// added up at `depth` names below the root, but at no more than three.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and
    /// any error of reaching the masters ([`Error`]).
    pub async fn top(&self, depth: u8) -> Result<Top, Error> {
        let answer = self
            .state
            .masters
            .admin(Admin::Shares(ShareRequest::Top { depth }))
            .await;
        unpack!(answer, Response::Shares(ShareAnswer::Top(top)) => top).context(|| "cannot read the leader's load")
    }

    /// Returns the client keys that have a limit, in the order of their names.
    ///
    /// # Errors
    /// As [`Self::top`].
    pub async fn key_limits(&self) -> Result<Vec<(String, KeyLimit)>, Error> {
        let answer = self.state.masters.admin(Admin::Shares(ShareRequest::Limits)).await;
        unpack!(answer, Response::Shares(ShareAnswer::Limits(all)) => all).context(|| "cannot list the limits of keys")
    }

    /// Replaces the limit of the client key `name`, and returns its former one. [`KeyLimit::NONE`] clears it. Unless `apply` is
    /// true, the change is only checked.
    ///
    /// # Errors
    /// `ErrorCode::InvalidArgument` for an invalid name or share; `ErrorCode::LimitExceeded` if too many keys have a limit;
    /// As [`Self::top`].
    pub async fn limit_key(&self, name: &str, limit: KeyLimit, apply: bool) -> Result<KeyLimit, Error> {
        let name = name.to_owned();
        let answer = self
            .state
            .masters
            .admin(Admin::Shares(ShareRequest::Limit { name, limit, apply }))
            .await;
        unpack!(answer, Response::Shares(ShareAnswer::FormerLimit(old)) => old).context(|| "cannot limit the key")
    }
}
