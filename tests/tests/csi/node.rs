//! Runs node services, and makes the kubelet's calls.

use gabion_csi::messages::{
    CreateVolumeResponse, NodePublishVolumeRequest, NodeStageVolumeRequest, Strings, VolumeAtPath,
};
use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, until};

use super::api::Api;
use super::driver::{Call, Driver, capability_in, create_with};

pub(super) const SIZE: i64 = 1 << 20;

/// Starts the service of the node `name`.
pub(super) fn start_node<'a>(cluster: &'a Cluster, name: &str, option: Option<&str>) -> Driver<'a> {
    let file = |option: &str| cluster.path().join(format!("{name}.{option}"));
    let mut options = vec![format!("--node={name}")];
    options.extend(["state", "keeper", "ready-file"].map(|option| format!("--{option}={}", file(option).display())));
    options.extend(option.map(str::to_owned));
    let api = Api::start();
    options.extend_from_slice(&api.options);
    let mut driver = Driver::start(cluster, "node", file("socket"), &options, None);
    driver.api = Some(api);
    driver
}

/// Waits until the newest service of the node `name` is ready.
pub(super) fn await_ready(cluster: &Cluster, name: &str) {
    until("the service is ready", DEADLINE, || {
        std::fs::remove_file(cluster.path().join(format!("{name}.ready-file"))).ok()
    });
}

/// Starts the service of the node `name`, and waits until it is ready.
pub(super) fn named_node<'a>(cluster: &'a Cluster, name: &str) -> Driver<'a> {
    let driver = start_node(cluster, name, None);
    await_ready(cluster, name);
    driver
}

/// What the kubelet knows about a volume.
#[derive(Clone)]
pub(super) struct Volume {
    pub(super) id: String,
    pub(super) context: Strings,
    pub(super) key: String,
    /// The first access mode.
    mode: i32,
    flags: &'static str,
}

impl Volume {
    /// Like csi-provisioner, this sends one capability for each of the claim's `modes`, and keeps the context of the response.
    pub(super) fn create(controller: &Driver<'_>, api: &Api, id: &str, modes: &[i32]) -> Self {
        let capabilities = modes.iter().map(|mode| capability_in(*mode, "")).collect();
        let call = create_with(id, SIZE, |request| request.volume_capabilities = capabilities);
        let response: CreateVolumeResponse = controller.ask(&call);
        Self {
            id: id.to_owned(),
            context: response.volume.expect("a volume").volume_context,
            key: api.key(id).expect("a Secret"),
            mode: modes[0],
            flags: "noatime,memory=128MiB",
        }
    }

    pub(super) fn with(&self, flags: &'static str) -> Self {
        Self { flags, ..self.clone() }
    }

    pub(super) fn stage(&self, staging: &Mount) -> Call {
        let request = NodeStageVolumeRequest {
            volume_id: self.id.clone(),
            staging_target_path: text(staging),
            volume_capability: Some(capability_in(self.mode, self.flags)),
            secrets: [("key".to_owned(), self.key.clone())].into(),
            volume_context: self.context.clone(),
        };
        Call::new("Node/NodeStageVolume", &request)
    }

    pub(super) fn publish(&self, staging: &Mount, target: &Mount, readonly: bool) -> Call {
        let request = NodePublishVolumeRequest {
            volume_id: self.id.clone(),
            staging_target_path: text(staging),
            target_path: text(target),
            volume_capability: Some(capability_in(self.mode, self.flags)),
            readonly,
        };
        Call::new("Node/NodePublishVolume", &request)
    }
}

fn text(mount: &Mount) -> String {
    mount.path().display().to_string()
}

pub(super) fn at(method: &'static str, mount: &Mount) -> Call {
    let (volume_id, path) = ("a".to_owned(), text(mount));
    Call::new(method, &VolumeAtPath { volume_id, path })
}
