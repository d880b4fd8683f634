//! Takes a single-node volume away from a lost node, by replacing the volume's key.

use gabion_client::FsPath;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::volumes::{Controller, Record};
use crate::kubernetes::{condition, elements, text};
use crate::messages::PATH_ENTRY;
use crate::reservation::{Owner, Reservation};
use crate::status::{Code, Status};

const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

fn is_out_of_service(node: &Value) -> bool {
    elements(&node["spec"]["taints"]).any(|taint| taint["key"] == OUT_OF_SERVICE)
}

/// Returns why `node` cannot be expected to release the reservation of `owner`.
fn loss(node: &Value, owner: &Owner) -> Option<&'static str> {
    if is_out_of_service(node) {
        Some("it is out of service")
    } else if condition(node, "Ready") == "Unknown" {
        Some("it is unreachable")
    } else {
        let boot = text(&node["status"]["nodeInfo"]["bootID"]);
        (!boot.is_empty() && boot != owner.boot).then_some("it has rebooted")
    }
}

impl Controller {
    fn reservation(&self, id: &str, key: &str) -> Result<Reservation, Status> {
        Ok(Reservation {
            client: self.client.clone(),
            directory: self.data(id)?,
            id: Reservation::id_for(id, key),
        })
    }

    async fn node(&self, owner: &Owner) -> Result<Option<Value>, Status> {
        let resource = format!("nodes/{}", utf8_percent_encode(&owner.node, NON_ALPHANUMERIC));
        match self.kubernetes.cluster_wide(&resource).await {
            Err(status) if status.code == Code::NotFound => Ok(None),
            node => node.map(Some),
        }
    }

    /// Frees the existing directory that `csi` describes, if another node is waiting for it. The controller cannot replace its `key`,
    /// so an operator must have declared that the owner is switched off.
    pub(super) async fn free_directory(&self, csi: &Value, key: &str) -> Result<(), Status> {
        let id = text(&csi["volumeHandle"]);
        let reservation = Reservation {
            client: self.client.clone(),
            directory: FsPath::parse(text(&csi["volumeAttributes"][PATH_ENTRY]))?,
            id: Reservation::id_for(id, key),
        };
        let (Some(owner), true) = reservation.read().await? else {
            return Ok(());
        };
        if self.node(&owner).await?.as_ref().is_some_and(is_out_of_service) {
            tracing::warn!(
                id,
                node = owner.node,
                "taking a directory away from a node that is out of service"
            );
            reservation.release(&owner).await?;
        }
        reservation.dismiss_request().await
    }

    /// Returns whether a lost node has the volume while another node is waiting for it.
    pub(super) async fn is_held_by_lost_node(&self, id: &str, record: &Record) -> Result<bool, Status> {
        let reservation = self.reservation(id, &record.key)?;
        let (Some(owner), true) = reservation.read().await? else {
            return Ok(false);
        };
        let node = self.node(&owner).await?;
        let reason = node.map_or(Some("it has been deleted"), |node| loss(&node, &owner));
        match reason {
            Some(reason) => tracing::warn!(id, node = owner.node, reason, "taking a volume away from a node"),
            None => reservation.dismiss_request().await?,
        }
        Ok(reason.is_some())
    }

    /// Replaces the volume's key, or finishes doing so. The old key loses its access before the new one gets any.
    pub(super) async fn fence(&self, id: &str, record: &mut Record) -> Result<(), Status> {
        let old = match record.fenced_key.clone() {
            Some(old) => old,
            None => {
                let old = record.replace_key();
                self.store(id, record).await?;
                old
            }
        };
        self.shut_out(id, &old).await?;
        let reservation = self.reservation(id, &old)?;
        reservation.dismiss_request().await?;
        if let (Some(owner), _) = reservation.read().await? {
            reservation.release(&owner).await?;
        }
        self.admit(id, record).await?;
        record.fenced_key = None;
        self.store(id, record).await
    }
}
