//! Calls for operators that read and change the cluster's TLS mode.

use gabion_protocol::messages::master::{Admin, Response, TlsStatus};
use gabion_protocol::tls::TlsMode;

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the cluster's TLS mode, and who would be refused if TLS were required.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and
    /// any error of reaching the masters ([`Error`]).
    pub async fn tls_status(&self) -> Result<TlsStatus, Error> {
        let answer = self.state.masters.admin(Admin::TlsStatus).await;
        unpack!(answer, Response::Tls(status) => status).context(|| "cannot read the TLS mode")
    }

    /// Changes the cluster's TLS mode, and returns the status before the change. Unless `apply` is true, the change is only
    /// checked.
    ///
    /// # Errors
    /// `ErrorCode::Conflict` if chunkservers cannot use TLS, or if keys have recently connected without it and `force` is
    /// false; otherwise as [`Self::tls_status`].
    pub async fn set_tls_mode(&self, mode: TlsMode, force: bool, apply: bool) -> Result<TlsStatus, Error> {
        let answer = self.state.masters.admin(Admin::SetTls { mode, force, apply }).await;
        unpack!(answer, Response::Tls(status) => status).context(|| "cannot change the TLS mode")
    }
}
