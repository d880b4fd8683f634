//! Deletes a volume. Its key loses access immediately, and its directory goes to the trash with its last snapshot.

use gabion_client::KeyChange;

use super::volumes::{Controller, Record, State, found};
use crate::messages::Id;
use crate::status::{Status, require};

impl Controller {
    pub(super) async fn delete_volume(&self, Id { id }: Id) -> Result<(), Status> {
        require("volume id", &id)?;
        let _turn = self.busy.enter(&id)?;
        let Some(mut record) = self.record(&id).await? else {
            return Ok(());
        };
        record.state = State::Deleted;
        self.store(&id, &record).await?;
        self.clean_up(&id, record).await
    }

    /// Removes what is left of a deleted volume. The directory is last, because it holds the record.
    pub(super) async fn clean_up(&self, id: &str, record: Record) -> Result<(), Status> {
        let data = self.data(id)?;
        // A key without grants has no access. Revoking it would use up the cluster's limited list of revoked keys.
        let withdrawal = KeyChange::Withdraw {
            names: vec![record.key],
            path: data.clone(),
        };
        self.client.operator().change_keys(withdrawal, true).await?;
        self.kubernetes.delete(&format!("secrets/{id}")).await?;
        let snapshots = found(self.client.snapshots(Some(&data)).await)?
            .unwrap_or_default()
            .len();
        if snapshots == 0 {
            found(self.client.move_all_to_trash(&self.directory(id)?).await)?;
        }
        tracing::info!(id, snapshots, "deleted a volume");
        Ok(())
    }
}
