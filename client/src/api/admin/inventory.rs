//! Calls for operators about inventories: the replicas that chunkservers hold, compared with those that the masters
//! know.

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{Admin, Response, ServerInventory};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the inventory of every chunkserver, as the leader knows it.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn inventories(&self) -> Result<Vec<ServerInventory>, Error> {
        let answer = self.state.masters.admin(Admin::InventoryStatus).await;
        unpack!(answer, Response::Inventories(servers) => servers)
            .context(|| "cannot read the inventory status of the chunkservers")
    }

    /// Accepts that a chunkserver holds so many replicas that no row of the masters names. The masters stop removing
    /// unknown replicas of a server that has suspiciously many of them; after this call they are removed when their
    /// time has come.
    ///
    /// # Errors
    /// `ErrorCode::Conflict` if nothing is stopped for `server`, `ErrorCode::WrongRole` without the key of an operator,
    /// and any error of reaching the masters ([`Error`]).
    pub async fn accept_unknown_replicas(&self, server: ServerId) -> Result<(), Error> {
        let what = format!("cannot approve deleting the unknown replicas on chunkserver number {server}");
        self.request(Admin::AcceptUnknown { server }, &what).await
    }
}
