//! Does the work for which Kubernetes makes no call: it recreates lost Secrets, and fences lost nodes.

use std::convert::Infallible;
use std::time::Duration;

use gabion_client::KeyFile;
use serde_json::Value;

use super::volumes::{Controller, State};
use crate::kubernetes::{elements, secret_entry, text};
use crate::messages::KEY_ENTRY;
use crate::reservation::name_of;
use crate::status::Status;

impl Controller {
    pub(crate) async fn check_periodically(&self, period: Duration) -> Infallible {
        loop {
            tokio::time::sleep(period).await;
            if let Err(error) = Box::pin(self.check_volumes()).await {
                tracing::warn!(%error, "cannot check the volumes");
            }
        }
    }

    async fn check_volumes(&self) -> Result<(), Status> {
        let volumes = self.kubernetes.persistent_volumes(&self.driver_name).await?;
        let secrets = self.kubernetes.secrets().await?;
        for spec in &volumes {
            let (id, reference) = (text(&spec["csi"]["volumeHandle"]), &spec["csi"]["nodeStageSecretRef"]);
            if reference["namespace"] != self.kubernetes.namespace {
                continue;
            }
            let secret = secrets.get(text(&reference["name"]));
            let key = secret.and_then(|secret| secret_entry(secret, KEY_ENTRY));
            let key = key.and_then(|key| KeyFile::from_text(&key).ok());
            let key_name = key.as_ref().map(name_of);
            let is_single_node =
                elements(&spec["accessModes"]).any(|mode| matches!(text(mode), "ReadWriteOnce" | "ReadWriteOncePod"));
            if (is_single_node || key.is_none())
                && let Err(error) = self.check_volume(&spec["csi"], key_name).await
            {
                tracing::warn!(id, %error, "cannot check a volume");
            }
        }
        Ok(())
    }

    /// `key_name` is the name of the key in the volume's Secret.
    async fn check_volume(&self, csi: &Value, key_name: Option<&str>) -> Result<(), Status> {
        let id = text(&csi["volumeHandle"]);
        let record = self
            .record(id)
            .await?
            .filter(|_| csi["nodeStageSecretRef"]["name"] == id);
        let mut record = match (record, key_name) {
            (Some(record), _) if record.state == State::Ready => record,
            (None, Some(key)) => return self.free_directory(csi, key).await,
            _ => return Ok(()),
        };
        // A restore of the Secret or of the masters can leave a key in the Secret that no longer matches.
        let needs_secret = key_name.is_none_or(|name| name != record.key && record.has_key_like(name));
        let needs_fence = record.fenced_key.is_some() || self.is_held_by_lost_node(id, &record).await?;
        if !needs_secret && !needs_fence {
            return Ok(());
        }
        // The turn is taken this late so that the checks do not make calls fail.
        let _turn = self.busy.enter(id)?;
        if self.record(id).await?.as_ref() != Some(&record) {
            return Ok(());
        }
        if needs_fence {
            return self.fence(id, &mut record).await;
        }
        self.store_secret(id, &record).await?;
        tracing::info!(id, "recreated the Secret of a volume");
        Ok(())
    }
}
