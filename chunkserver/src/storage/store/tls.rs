//! The cluster's TLS mode, which a server stores in a small file on each disk.

use gabion_protocol::tls::TlsSetting;

use super::Store;
use crate::storage::disks::durable;
use crate::storage::error::DiskError;

impl Store {
    /// Returns the newest setting on the disks in service. A damaged file is ignored, because the masters send the setting
    /// again before this server admits anybody.
    pub async fn tls_setting(&self) -> TlsSetting {
        let mut newest = TlsSetting::UNSET;
        for disk in self.serving() {
            let path = disk.dir.join(TlsSetting::FILE);
            let content = disk
                .reads
                .run(move || Ok(std::fs::read(path).unwrap_or_default()))
                .await;
            if let Some(setting) = content.ok().as_deref().and_then(TlsSetting::from_file) {
                newest = newest.newest(setting);
            }
        }
        newest
    }

    /// Stores `setting` on each disk in service, and returns when all have answered.
    ///
    /// # Errors
    /// [`DiskError::NoDisk`] if no disk is in service, or the error of a disk if every one failed to store it.
    pub async fn set_tls_setting(&self, setting: TlsSetting) -> Result<(), DiskError> {
        let mut result = Err(DiskError::NoDisk);
        for disk in self.serving() {
            let path = disk.dir.join(TlsSetting::FILE);
            let stored = disk
                .writes
                .run(move || durable::publish(&path, setting.to_file().as_bytes()));
            result = stored.await.or(result);
        }
        result
    }
}
