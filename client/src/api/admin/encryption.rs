//! Asks whether the cluster's disks are encrypted.

use std::collections::BTreeMap;

use gabion_protocol::messages::master::{Call, DiskEncryption, EncryptionAnswer, EncryptionCall, Response};

use crate::base::error::{Context as _, unpack};
use crate::{Client, Error, Operator};

const CANNOT: &str = "cannot find out whether the disks are encrypted";

impl Client {
    /// Returns whether the operator expects encrypted disks, and no server reports another one.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]).
    #[doc(hidden)]
    pub async fn is_encrypted_at_rest(&self) -> Result<bool, Error> {
        let answer = self
            .state
            .masters
            .ask(Call::Encryption(EncryptionCall::IsComplete))
            .await;
        unpack!(answer, Response::Encryption(EncryptionAnswer::IsComplete(is)) => is).context(|| CANNOT)
    }
}

impl Operator {
    /// Returns the encryption of the chunkservers' disks by their ids.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn disk_encryption(&self) -> Result<BTreeMap<[u8; 16], DiskEncryption>, Error> {
        let (mut disks, mut after) = (BTreeMap::new(), None);
        loop {
            let call = Call::Encryption(EncryptionCall::Reports { after });
            let answer = self.state.masters.ask(call).await;
            let page =
                unpack!(answer, Response::Encryption(EncryptionAnswer::Reports(page)) => page).context(|| CANNOT)?;
            let Some(last) = page.last() else { return Ok(disks) };
            after = Some(last.server);
            disks.extend(page.into_iter().flat_map(|report| report.disks));
        }
    }
}
