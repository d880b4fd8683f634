//! Lists and evicts holders for operators.

use gabion_protocol::config::Span;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{HolderId, Ino};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::HOLDERS_PAGE;
use gabion_protocol::locks::{LockClass, LockTarget};
use gabion_protocol::messages::master::{HolderInfo, HolderRequest, Response};

use crate::server::shared::{Master, read_many};
use gabion_state::key::{self, LockHolder, LockHolderKey};
use gabion_state::locks::{grants, holders};
use gabion_state::rows::{Rows, RowsError};

impl Master {
    /// Answers an operator's request about holders.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the holder to evict does not exist; or a redirect to the leader.
    pub(in crate::server) async fn holder_request(
        &self,
        operator: &Identity,
        request: HolderRequest,
    ) -> Result<Response, WireError> {
        let term = self.leading()?.term;
        let found = read_many(self.view().await?, move |view| match request {
            HolderRequest::List { file: None, after } => Ok(holders::page(view, after, HOLDERS_PAGE)?),
            HolderRequest::List {
                file: Some(file),
                after,
            } => Ok(holders_of(view, file, after)?),
            HolderRequest::Evict { holder, .. } => match key::get(view, &LockHolderKey(holder))? {
                Some(row) => Ok(vec![(holder, row)]),
                None => Err(
                    WireError::new(ErrorCode::NotFound, format!("there is no holder {holder}"))
                        .help("list the holders with `gabion admin holder list`"),
                ),
            },
        });
        let found = found.await?;
        let listed = self.with_holders(term, |memory| {
            let info = |(id, holder): (HolderId, LockHolder)| HolderInfo {
                id,
                key: holder.key,
                description: holder.description,
                opened_ms: holder.opened_ms,
                grants: holder.grants,
                delegations: holder.write_back.delegations,
                silent_ms: Span(memory.silence(id)).millis(),
            };
            found.into_iter().map(info).collect()
        })?;
        if let HolderRequest::Evict { holder, apply: true } = request {
            self.evict(term, holder, Some(operator)).await?;
        }
        Ok(Response::Holders(listed))
    }
}

/// Returns a page of the holders that have a grant on `file`.
fn holders_of(rows: &dyn Rows, file: Ino, after: Option<HolderId>) -> Result<Vec<(HolderId, LockHolder)>, RowsError> {
    let mut ids = std::collections::BTreeSet::new();
    for class in LockClass::ALL {
        ids.extend(
            grants::on(rows, LockTarget { file, class })?
                .into_iter()
                .map(|(id, _)| id),
        );
    }
    let page = ids.into_iter().filter(|id| Some(*id) > after).take(HOLDERS_PAGE);
    page.map(|id| Ok((id, key::require(rows, &LockHolderKey(id))?)))
        .collect()
}
