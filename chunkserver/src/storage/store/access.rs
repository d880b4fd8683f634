//! The cluster's TLS mode and its revoked keys, which a server stores in a small file each, on every disk.

use gabion_protocol::messages::master::RevocationList;
use gabion_protocol::tls::TlsSetting;

use super::Store;
use crate::storage::disks::durable;
use crate::storage::error::DiskError;

impl Store {
    /// Returns the newest setting on the disks in service. A damaged file is ignored, because the masters send the setting
    /// again before this server admits anybody.
    pub async fn tls_setting(&self) -> TlsSetting {
        let copies = self.read_copies(TlsSetting::FILE).await;
        let settings = copies.iter().filter_map(|copy| TlsSetting::from_file(copy));
        settings.fold(TlsSetting::UNSET, TlsSetting::newest)
    }

    /// Stores `setting` on each disk in service, and returns when all have answered.
    ///
    /// # Errors
    /// [`DiskError::NoDisk`] if no disk is in service, or the error of a disk if every one failed to store it.
    pub async fn set_tls_setting(&self, setting: TlsSetting) -> Result<(), DiskError> {
        self.write_copies(TlsSetting::FILE, setting.to_file().into_bytes())
            .await
    }

    /// Returns the longest intact list of revoked keys on the disks in service. Revocations are permanent, so it is the newest.
    pub(crate) async fn revocations(&self) -> RevocationList {
        let copies = self.read_copies(RevocationList::FILE).await;
        let lists = copies.iter().filter_map(|copy| RevocationList::from_file(copy));
        lists.max_by_key(|list| list.keys.len()).unwrap_or_default()
    }

    /// Stores `list` as [`Self::set_tls_setting`] stores a setting.
    pub(crate) async fn set_revocations(&self, list: &RevocationList) -> Result<(), DiskError> {
        self.write_copies(RevocationList::FILE, list.to_file()).await
    }

    /// Returns the content of the file `name` from each disk in service. It is empty if the file cannot be read.
    async fn read_copies(&self, name: &str) -> Vec<Vec<u8>> {
        let mut copies = Vec::new();
        for disk in self.serving() {
            let path = disk.dir.join(name);
            let content = disk.reads.run(move || Ok(std::fs::read(path).unwrap_or_default()));
            copies.push(content.await.unwrap_or_default());
        }
        copies
    }

    async fn write_copies(&self, name: &str, content: Vec<u8>) -> Result<(), DiskError> {
        let mut result = Err(DiskError::NoDisk);
        for disk in self.serving() {
            let (path, content) = (disk.dir.join(name), content.clone());
            let stored = disk.writes.run(move || durable::publish(&path, &content));
            result = stored.await.or(result);
        }
        result
    }
}
