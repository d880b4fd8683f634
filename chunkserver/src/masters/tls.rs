//! Stores the TLS mode that the masters send, so that it applies from the first connection after a restart.

use std::time::Duration;

use super::handle::Masters;

/// Wait before the next attempt to store the mode, for example on full disks.
const RETRY_DELAY: Duration = Duration::from_secs(10);

impl Masters {
    /// Stores each new setting on the disks. It never returns.
    pub(super) async fn store_tls_changes(self) {
        let mut on_disk = self.0.store.tls_setting().await;
        loop {
            let setting = self.dialer().tls.changed_from(on_disk).await;
            match self.0.store.set_tls_setting(setting).await {
                Ok(()) => on_disk = setting,
                Err(error) => {
                    tracing::warn!(%error, "cannot store the cluster's TLS mode; retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}
