//! How much file data still fits into the cluster.

use gabion_protocol::messages::master::{Capacity, Defaults};

use crate::base::error::Context as _;
use crate::{Client, Error};

impl Client {
    /// Returns the space for files with the replicas and the chunk size of `layout`, which is usually [`Self::defaults`]. Only space
    /// that a write can use counts as free. Quotas are not considered.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    pub async fn capacity(&self, layout: Defaults) -> Result<Capacity, Error> {
        let capacity = self.state.masters.capacity(layout).await;
        capacity.context(|| "cannot read the cluster's free space")
    }
}
