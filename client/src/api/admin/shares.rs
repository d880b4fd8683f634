//! Calls for operators about the load that keys put on the leader.

use gabion_protocol::messages::master::{Admin, Response, ShareAnswer, ShareRequest, Top};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the requests that the leader has answered in the last few seconds, by key, machine and directory. Directories are
    /// added up at `depth` names below the root, but at no more than three.
    ///
    /// # Errors
    /// `ErrorCode::WrongVersion` if the leader runs an older release; `ErrorCode::WrongRole` without the key of an operator, and
    /// any error of reaching the masters ([`Error`]).
    pub async fn top(&self, depth: u8) -> Result<Top, Error> {
        let answer = self.ask_about_access(Admin::Shares(ShareRequest::Top { depth })).await;
        unpack!(answer, Response::Shares(ShareAnswer::Top(top)) => top).context(|| "cannot read the leader's load")
    }
}
