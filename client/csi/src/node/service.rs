//! Answers the kubelet's calls.

use std::path::PathBuf;

use bytes::Bytes;
use gabion_client::{FsPath, KeyFile};
use rustix::io::Errno;

use super::binds;
use super::mounts::Mounts;
use super::records::{Published, Staged, unless_missing};
use crate::busy::Busy;
use crate::capability::{Access, summarise};
use crate::grpc::{Reply, Service, decode, encode};
use crate::identity;
use crate::kubernetes::{Kubernetes, elements, text};
use crate::messages::{
    Capabilities, Id, KEY_ENTRY, NodeGetVolumeStatsResponse, NodePublishVolumeRequest, NodeStageVolumeRequest,
    PATH_ENTRY, PluginInfo, RegistrationStatus, VolumeAtPath, VolumeCondition, VolumeUsage,
};
use crate::reservation::{Reservation, name_of};
use crate::status::{Code, Status, cannot, require};

/// `STAGE_UNSTAGE_VOLUME`, `GET_VOLUME_STATS`, `VOLUME_CONDITION` and `SINGLE_NODE_MULTI_WRITER`.
const CAPABILITIES: [i32; 4] = [1, 2, 4, 5];
const UNIT_BYTES: i32 = 1;
const UNIT_INODES: i32 = 2;

pub(super) struct Node {
    pub(super) driver_name: String,
    pub(super) socket: PathBuf,
    pub(super) mounts: Mounts,
    pub(super) kubernetes: Kubernetes,
    /// The paths at which volumes are being published or unpublished.
    pub(super) busy: Busy,
    /// The paths that are being measured. Otherwise the calls for one hung mount would use up all threads.
    pub(super) measuring: Busy,
}

impl Service for Node {
    async fn call(&self, method: &str, request: Bytes) -> Reply {
        match method {
            "/csi.v1.Node/NodeGetCapabilities" => Ok(encode(Capabilities::of(&CAPABILITIES))),
            "/csi.v1.Node/NodeGetInfo" => Ok(encode(Id {
                id: self.mounts.owner.node.clone(),
            })),
            "/csi.v1.Node/NodeStageVolume" => self.stage(decode(request)?).await.map(encode),
            "/csi.v1.Node/NodeUnstageVolume" => self.mounts.unstage(&path_in(request)?).await.map(encode),
            "/csi.v1.Node/NodePublishVolume" => self.publish(decode(request)?).await.map(encode),
            "/csi.v1.Node/NodeUnpublishVolume" => self.unpublish(path_in(request)?).await.map(encode),
            "/csi.v1.Node/NodeGetVolumeStats" => {
                let path = path_in(request)?;
                let _turn = self.measuring.enter(&path.to_string_lossy())?;
                usage(path).await.map(encode)
            }
            "/pluginregistration.Registration/GetInfo" => Ok(encode(PluginInfo {
                kind: "CSIPlugin".to_owned(),
                name: self.driver_name.clone(),
                endpoint: self.socket.display().to_string(),
                supported_versions: vec!["1.0.0".to_owned()],
            })),
            "/pluginregistration.Registration/NotifyRegistrationStatus" => {
                let RegistrationStatus {
                    plugin_registered,
                    error,
                } = decode(request)?;
                match plugin_registered {
                    true => tracing::info!("registered with the kubelet"),
                    false => tracing::error!(error, "the kubelet has refused the driver"),
                }
                Ok(Vec::new())
            }
            _ => identity::call(&self.driver_name, method),
        }
    }
}

impl Node {
    async fn stage(&self, mut request: NodeStageVolumeRequest) -> Result<(), Status> {
        let invalid = |message: &str| Code::InvalidArgument.because(message);
        require("volume id", &request.volume_id)?;
        let mount_point = binds::mount_point("staging path", &request.staging_target_path)?;
        let access = Access::parse(request.volume_capability.as_ref())?;
        if access.lacks_summary(&request.volume_context) && !self.mounts.is_unreserved(&mount_point)? {
            let summary = Box::pin(self.access_summary(&request.volume_id)).await?;
            request.volume_context.extend([summary]);
        }
        let directory = request.volume_context.get(PATH_ENTRY);
        let directory =
            directory.ok_or_else(|| invalid("the volume names no directory; set `volumeAttributes.path`"))?;
        let key = request.secrets.get(KEY_ENTRY).ok_or_else(|| {
            invalid("the volume has no key; `nodeStageSecretRef` must name a Secret with the entry `key`")
        })?;
        let key =
            KeyFile::from_text(key).map_err(|why| invalid(&format!("cannot use the key in the Secret: {why}")))?;
        let reservation = Reservation::id_for(&request.volume_id, name_of(&key));
        let only_reads = access.admits_readers(&request.volume_context);
        let staged = Staged {
            mount_point,
            directory: FsPath::parse(directory)?.as_str().to_owned(),
            reservation: (only_reads || access.is_exclusive(&request.volume_context)).then_some(reservation),
            only_reads,
            options: access.mount_options(&request.volume_context),
        };
        Box::pin(self.mounts.stage(staged, &key.to_text())).await
    }

    /// Looks up all access modes of the volume `id`, because the kubelet passes on only the first.
    async fn access_summary(&self, id: &str) -> Result<(String, String), Status> {
        let volumes = self.kubernetes.persistent_volumes(&self.driver_name).await?;
        let specs = volumes.iter().filter(|spec| spec["csi"]["volumeHandle"] == id);
        let modes = specs.flat_map(|spec| elements(&spec["accessModes"]).map(text));
        Ok(summarise(&Vec::from_iter(modes)))
    }

    async fn publish(&self, request: NodePublishVolumeRequest) -> Result<(), Status> {
        require("volume id", &request.volume_id)?;
        let target = binds::mount_point("target path", &request.target_path)?;
        let access = Access::parse(request.volume_capability.as_ref())?;
        let staging = binds::mount_point("staging path", &request.staging_target_path)?;
        let _turn = self.busy.enter(&target.to_string_lossy())?;
        let only_target = access
            .mode
            .is_single_target()
            .then(|| self.busy.enter(&staging.to_string_lossy()));
        let _volume_turn = only_target.transpose()?;
        let (staged, records) = (self.mounts.staged(&staging).await?, self.mounts.records.clone());
        if staged.only_reads && !request.readonly && !access.has_read_only_option() {
            Box::pin(self.mounts.become_writer(staged.clone())).await?;
        }
        let published = Published {
            staging,
            access,
            read_only: request.readonly,
        };
        blocking(move || binds::bind(&records, &staged, &target, &published)).await?
    }

    async fn unpublish(&self, target: PathBuf) -> Result<(), Status> {
        let _turn = self.busy.enter(&target.to_string_lossy())?;
        let records = self.mounts.records.clone();
        blocking(move || {
            binds::unmount(&target)?;
            records.remove(&target)?;
            unless_missing(std::fs::remove_dir(&target))
                .map(drop)
                .map_err(cannot("remove", &target))
        })
        .await?
    }
}

fn path_in(request: Bytes) -> Result<PathBuf, Status> {
    let VolumeAtPath { volume_id, path } = decode(request)?;
    require("volume id", &volume_id)?;
    binds::mount_point("path", &path)
}

/// Returns what `df` shows at `path`, which the mount takes from the volume's quota.
async fn usage(path: PathBuf) -> Result<NodeGetVolumeStatsResponse, Status> {
    if binds::mounted_at(&path)?.is_none() {
        return Err(Code::NotFound.because(format!("no volume is mounted at {}", path.display())));
    }
    let figures = |unit, size: u64, total: u64, free: u64| {
        let [total, available] =
            [total, free].map(|count| i64::try_from(count.saturating_mul(size)).unwrap_or(i64::MAX));
        VolumeUsage {
            available,
            total,
            used: total - available,
            unit,
        }
    };
    let found = blocking(move || rustix::fs::statvfs(&path)).await?;
    let message = match &found {
        Ok(_) => "the volume is working".to_owned(),
        Err(Errno::NOTCONN) => {
            "the mount and its keeper have both stopped; delete the pod to mount the volume again".to_owned()
        }
        Err(error) => format!("cannot use the volume: {error}"),
    };
    let volume_condition = Some(VolumeCondition {
        abnormal: found.is_err(),
        message,
    });
    // The kubelet ignores the condition in a response without figures.
    let usage = match found {
        Ok(found) => vec![
            figures(UNIT_BYTES, found.f_frsize, found.f_blocks, found.f_bavail),
            figures(UNIT_INODES, 1, found.f_files, found.f_ffree),
        ],
        Err(_) => vec![figures(UNIT_BYTES, 0, 0, 0)],
    };
    Ok(NodeGetVolumeStatsResponse {
        usage,
        volume_condition,
    })
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| Code::Internal.because(error))
}
