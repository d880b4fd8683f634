//! Calls for operators about the use of space.

use gabion_protocol::messages::master::{Admin, DirectoryQuota, Response, SpaceAnswer, SpaceRequest};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns all quotas with their use, in the order of their paths. Those of removed directories are left out.
    ///
    /// # Errors
    /// `ErrorCode::WrongVersion` if the masters do not support feature level 5, `ErrorCode::WrongRole` without the key of an
    /// operator, and any error of reaching the masters ([`Error`]).
    pub async fn quotas(&self) -> Result<Vec<DirectoryQuota>, Error> {
        let (mut all, mut after) = (Vec::<DirectoryQuota>::new(), None);
        loop {
            let answer = self
                .ask_about_access(Admin::Space(SpaceRequest::Quotas { after }))
                .await;
            let page = unpack!(answer, Response::Space(SpaceAnswer::Quotas { quotas, next }) => (quotas, next));
            let (quotas, next) = page.context(|| "cannot list the quotas")?;
            all.extend(quotas);
            if next.is_none() {
                all.sort_by(|one, other| one.path.cmp(&other.path));
                return Ok(all);
            }
            after = next;
        }
    }
}
