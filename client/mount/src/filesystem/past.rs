//! Decides who may read a snapshot.
//!
//! The mount shows the old permissions, so the kernel checks that the caller could read an entry then. The masters add what else
//! applies to each answer about a snapshot, and this module checks that.

use gabion_client::Metadata;

use super::tables::Filesystem;
use crate::kernel::callers::Caller;
use crate::posix::errors::{Errno, Result};
use crate::posix::owners::Credentials;

impl Filesystem {
    /// Fails with `EACCES` if `found` is in a snapshot, and the present permissions do not give `caller` the `wanted` bits.
    pub(crate) async fn check_past(&self, found: &Metadata, wanted: u32, caller: Caller) -> Result<()> {
        let past = found.past.as_deref();
        let Some(past) = past.filter(|past| caller.user != 0 && !past.is_open(wanted)) else {
            return Ok(());
        };
        let check = async {
            let credentials = Credentials::of(caller).await.ok_or(Errno::EACCES)?;
            let is_allowed = credentials.reads_everything()
                || past.allows(&self.context.owners.account(&credentials, past).await?, wanted);
            if is_allowed { Ok(()) } else { Err(Errno::EACCES) }
        };
        Box::pin(check).await
    }
}
