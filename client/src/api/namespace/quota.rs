//! Quotas: how much a directory and everything below it may hold.

use gabion_protocol::FsPath;
use gabion_protocol::messages::master::{Op, QuotaChange, QuotaReport, Response};

use crate::base::error::{Context as _, unpack};
use crate::{Client, Error, Ino};

impl Client {
    /// Sets or removes the quota of a directory. What the directory holds already stays, even if that is more than the
    /// new quota: it cannot grow then.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` or `ErrorCode::NotDirectory` if `directory` is none, `ErrorCode::InvalidArgument` if
    /// `change` sets a quota without any limit, `ErrorCode::ReadOnly` in a snapshot, `ErrorCode::WrongRole` without the
    /// key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn set_quota(&self, directory: &FsPath, change: QuotaChange) -> Result<(), Error> {
        let op = Op::SetQuota {
            path: directory.clone(),
            change,
        };
        let answer = self.state.masters.command(op).await;
        unpack!(answer, Response::Done => ()).context(|| format!("cannot change the quota of {directory}"))
    }

    /// Returns the quota of a directory, how much of it is used and reserved, and the quotas of the directories above,
    /// which apply as well.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` or `ErrorCode::NotDirectory` if `directory` is none, `ErrorCode::ReadOnly` in a snapshot,
    /// and any error of reaching the masters ([`Error`]).
    pub async fn quota(&self, directory: &FsPath) -> Result<QuotaReport, Error> {
        self.at(Ino::ROOT).quota(directory).await
    }
}
