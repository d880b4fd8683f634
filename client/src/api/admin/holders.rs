//! Calls for operators about the mounts that hold file locks.

use gabion_protocol::ids::{HolderId, Ino};
use gabion_protocol::limits::HOLDERS_PAGE;
use gabion_protocol::messages::master::{Admin, Call, HolderInfo, HolderRequest, Response};

use crate::base::error::{Context as _, unexpected_from_master, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the mounts that take file locks, the oldest first. With `file`, only those with locks on that file are returned.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and
    /// any error of reaching the masters ([`Error`]).
    pub async fn holders(&self, file: Option<Ino>) -> Result<Vec<HolderInfo>, Error> {
        let request = |last: Option<&HolderInfo>| {
            let after = last.map(|holder| holder.id);
            Call::Admin(Admin::Holders(HolderRequest::List { file, after }))
        };
        let page = |answer| unpack!(answer, Response::Holders(page) => { let more = page.len() >= HOLDERS_PAGE; (page, more) });
        let all = self.state.masters.ask_for_all(request, page).await;
        all.context(|| "cannot list the holders")
    }

    /// Releases all locks of a holder, and keeps the programs that held them from changing anything. Returns the holder as it
    /// was before. Unless `apply` is true, nothing is changed.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such holder; otherwise as [`Self::holders`].
    pub async fn evict_holder(&self, holder: HolderId, apply: bool) -> Result<HolderInfo, Error> {
        let answer = self
            .state
            .masters
            .admin(Admin::Holders(HolderRequest::Evict { holder, apply }))
            .await;
        let listed = unpack!(answer, Response::Holders(listed) => listed);
        let evicted = listed.and_then(|mut listed| listed.pop().ok_or_else(unexpected_from_master));
        evicted.context(|| format!("cannot evict holder {holder}"))
    }
}
