//! Restarts the servers whose pods are outdated, each only when the cluster can spare it.
//!
//! A StatefulSet's own rolling update would stop its first pod whatever the state of the cluster, and would update masters and
//! chunkservers at the same time. This job follows the order of `gabion admin upgrade next` instead. It can be interrupted and
//! run again at any point.

use std::time::Duration;

use gabion_client::procedures::upgrade;
use gabion_client::{AdminState, AdminStateChange, Operator, ServerId};
use hyper::Method;
use serde_json::Value;

use crate::kubernetes::Kubernetes;
use crate::status::{Code, Status};

const POLL: Duration = Duration::from_secs(1);
/// Repair begins if a restarted chunkserver stays away for longer than this.
const MAINTENANCE_MS: u64 = 5 * 60 * 1000;
/// A chunkserver is back if its last heartbeat is at most this old.
const HEARTBEAT_AGE_MS_MAX: u64 = 1000;

struct Pod {
    name: String,
    is_master: bool,
    is_outdated: bool,
    is_running: bool,
    is_ready: bool,
}

impl Pod {
    fn has_address(&self, address: &str) -> bool {
        address.split('.').next() == Some(self.name.as_str())
    }
}

struct Rollout<'a> {
    kubernetes: &'a Kubernetes,
    operator: &'a Operator,
    release: &'a str,
    /// The chunkserver that this job has put into maintenance.
    maintained: Option<ServerId>,
}

/// Returns when all servers are up to date and ready. Until then, it logs what it is waiting for.
pub(crate) async fn run(kubernetes: &Kubernetes, operator: &Operator, release: &str) {
    let mut rollout = Rollout {
        kubernetes,
        operator,
        release,
        maintained: None,
    };
    let mut last_reason = String::new();
    while let Err(reason) = Box::pin(rollout.advance()).await {
        if reason.message != last_reason {
            tracing::info!(%reason, "waiting");
            last_reason = reason.message;
        }
        tokio::time::sleep(POLL).await;
    }
    tracing::info!("all servers are up to date and ready");
}

fn wait<T>(reason: String) -> Result<T, Status> {
    Err(Code::Unavailable.because(reason))
}

impl Rollout<'_> {
    /// Takes the next safe step. Succeeds if none is left, and otherwise says what to wait for.
    async fn advance(&mut self) -> Result<(), Status> {
        let mut pods = self.pods("master").await?;
        pods.append(&mut self.pods("chunkserver").await?);
        // Such a pod serves nobody. Replacing it is how a rollback gets past a release that does not start.
        if let Some(pod) = pods.iter().find(|pod| pod.is_outdated && !pod.is_running) {
            return self.replace(pod).await;
        }
        if let Some(pod) = pods.iter().find(|pod| !pod.is_running) {
            return wait(format!("{} is not running", pod.name));
        }
        self.end_maintenance().await?;
        let status = self.operator.status().await?;
        let master_id = |pod: &Pod| {
            let mut masters = status.masters.iter();
            masters
                .find(|master| pod.has_address(&master.client_address))
                .map(|master| master.id)
        };
        let order = |pod: &&Pod| (!pod.is_master, pod.is_ready, master_id(pod) == status.leader);
        let Some(pod) = pods.iter().filter(|pod| pod.is_outdated).min_by_key(order) else {
            let unready = pods.iter().find(|pod| !pod.is_ready);
            return unready.map_or(Ok(()), |pod| wait(format!("{} is not ready", pod.name)));
        };
        match master_id(pod) {
            Some(id) => self.check(&format!("m{id}")).await?,
            None => self.prepare_chunkserver(pod).await?,
        }
        self.replace(pod).await
    }

    /// Returns the pods of one StatefulSet, once none of them is being created or deleted.
    async fn pods(&self, component: &str) -> Result<Vec<Pod>, Status> {
        let name = format!("{}-{component}", self.release);
        let set = self.kubernetes.stateful_set(&name).await?;
        let labels = format!(
            "app.kubernetes.io/instance%3D{},app.kubernetes.io/component%3D{component}",
            self.release
        );
        let list = self
            .kubernetes
            .core(Method::GET, &format!("pods?labelSelector={labels}"), None)
            .await?;
        let items = list["items"].as_array().map(Vec::as_slice).unwrap_or_default();
        if set["status"]["observedGeneration"] != set["metadata"]["generation"]
            || set["spec"]["replicas"] != items.len()
            || items
                .iter()
                .any(|item| !item["metadata"]["deletionTimestamp"].is_null())
        {
            return wait(format!("a pod of {name} is being created or deleted"));
        }
        let pod = |item: &Value| {
            let (metadata, containers) = (&item["metadata"], item["status"]["containerStatuses"].as_array());
            let server = containers
                .into_iter()
                .flatten()
                .find(|container| container["name"] == component);
            Pod {
                name: metadata["name"].as_str().unwrap_or_default().to_owned(),
                is_master: component == "master",
                is_outdated: metadata["labels"]["controller-revision-hash"] != set["status"]["updateRevision"],
                is_running: server.is_some_and(|server| server["state"]["running"].is_object()),
                is_ready: server.is_some_and(|server| server["ready"].as_bool() == Some(true)),
            }
        };
        Ok(items.iter().map(pod).collect())
    }

    async fn check(&self, server: &str) -> Result<(), Status> {
        upgrade::reason_to_wait(self.operator, server)
            .await?
            .map_or(Ok(()), wait)
    }

    /// Checks that the pod's chunkserver may stop, and begins its maintenance. The leader refuses that if a chunk would become
    /// unreadable.
    async fn prepare_chunkserver(&mut self, pod: &Pod) -> Result<(), Status> {
        let (_, mut servers) = self.operator.servers().await?;
        servers.retain(|server| !server.retired);
        let (own, others): (Vec<_>, Vec<_>) = servers.iter().partition(|server| pod.has_address(&server.info.address));
        if let Some(other) = others
            .iter()
            .find(|other| matches!(other.condition, AdminState::Maintenance { .. }))
        {
            return wait(format!("{} is in maintenance", other.info.name));
        }
        // A pod that has not joined the cluster holds nothing, but it may also be known under another address.
        let Some(own) = own.first() else {
            return self.check(&pod.name).await;
        };
        self.check(&own.info.name).await?;
        if own.condition == AdminState::InService {
            let change = AdminStateChange::Maintain { for_ms: MAINTENANCE_MS };
            self.operator.set_admin_state(own.info.server, change).await?;
            self.maintained = Some(own.info.server);
        }
        Ok(())
    }

    async fn end_maintenance(&mut self) -> Result<(), Status> {
        let Some(id) = self.maintained else { return Ok(()) };
        let (_, servers) = self.operator.servers().await?;
        if let Some(server) = servers.iter().find(|server| server.info.server == id)
            && matches!(server.condition, AdminState::Maintenance { .. })
        {
            if server.info.beat_age_ms.is_none_or(|age| age > HEARTBEAT_AGE_MS_MAX) {
                return wait(format!("{} has not returned yet", server.info.name));
            }
            self.operator.set_admin_state(id, AdminStateChange::Serve).await?;
        }
        self.maintained = None;
        Ok(())
    }

    async fn replace(&self, pod: &Pod) -> Result<(), Status> {
        self.kubernetes.delete(&format!("pods/{}", pod.name)).await?;
        wait(format!("{} is restarting", pod.name))
    }
}
