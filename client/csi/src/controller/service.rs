//! Dispatches the controller's calls, and answers those that take a single step.

use bytes::Bytes;

use super::request::Sizes;
use super::volumes::Controller;
use crate::grpc::{Reply, Service, decode, encode};
use crate::messages::{
    Capabilities, Confirmed, ControllerExpandVolumeRequest, ControllerExpandVolumeResponse,
    ValidateVolumeCapabilitiesRequest, ValidateVolumeCapabilitiesResponse,
};
use crate::status::{Code, Status, require};
use crate::{capability, identity};

/// `CREATE_DELETE_VOLUME`, `CREATE_DELETE_SNAPSHOT`, `CLONE_VOLUME`, `EXPAND_VOLUME` and `SINGLE_NODE_MULTI_WRITER`.
const CAPABILITIES: [i32; 5] = [1, 5, 7, 9, 13];

impl Service for Controller {
    async fn call(&self, method: &str, request: Bytes) -> Reply {
        match method.strip_prefix("/csi.v1.Controller/").unwrap_or_default() {
            "ControllerGetCapabilities" => Ok(encode(Capabilities::of(&CAPABILITIES))),
            "CreateVolume" => self.create_volume(decode(request)?).await.map(encode),
            "DeleteVolume" => self.delete_volume(decode(request)?).await.map(encode),
            "ControllerExpandVolume" => self.expand(decode(request)?).await.map(encode),
            "ValidateVolumeCapabilities" => self.validate(decode(request)?).await.map(encode),
            "CreateSnapshot" => self.create_snapshot(decode(request)?).await.map(encode),
            "DeleteSnapshot" => self.delete_snapshot(decode(request)?).await.map(encode),
            _ => identity::call(&self.driver_name, method),
        }
    }
}

impl Controller {
    /// Raises the quota. It never lowers it, because a repeated call can arrive after a later one.
    async fn expand(&self, request: ControllerExpandVolumeRequest) -> Result<ControllerExpandVolumeResponse, Status> {
        require("volume id", &request.volume_id)?;
        let range = request
            .capacity_range
            .ok_or_else(|| Code::InvalidArgument.because("the size is missing"))?;
        let sizes = Sizes::parse(&range)?;
        let _turn = self.busy.enter(&request.volume_id)?;
        let data = self.ready_data(&request.volume_id).await?;
        let current = self.client.quota(&data).await?.own.limits.bytes;
        let bytes = current.map_or_else(|| sizes.chosen(), |current| current.max(sizes.min));
        if bytes > sizes.max {
            return Err(Code::OutOfRange.because(format!("the volume already has {bytes} bytes, and cannot shrink")));
        }
        self.set_size(&data, bytes).await?;
        Ok(ControllerExpandVolumeResponse {
            capacity_bytes: bytes as i64,
        })
    }

    async fn validate(
        &self,
        request: ValidateVolumeCapabilitiesRequest,
    ) -> Result<ValidateVolumeCapabilitiesResponse, Status> {
        let ValidateVolumeCapabilitiesRequest {
            volume_id,
            volume_context,
            volume_capabilities,
        } = request;
        require("volume id", &volume_id)?;
        if volume_capabilities.is_empty() {
            return Err(Code::InvalidArgument.because("the volume capability is missing"));
        }
        self.ready_data(&volume_id).await?;
        let (confirmed, message) = match capability::check_all(&volume_capabilities) {
            Ok(_) => (
                Some(Confirmed {
                    volume_context,
                    volume_capabilities,
                }),
                String::new(),
            ),
            Err(status) => (None, status.message),
        };
        Ok(ValidateVolumeCapabilitiesResponse { confirmed, message })
    }
}
