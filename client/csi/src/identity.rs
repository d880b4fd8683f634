//! The calls with which the driver describes itself.

use crate::grpc::{Reply, encode};
use crate::messages::{Capabilities, Capability, Enumerated, GetPluginInfoResponse};
use crate::status::Code;

const CONTROLLER_SERVICE: i32 = 1;
const ONLINE_EXPANSION: i32 = 1;

/// Answers a call of the identity service for the driver `name`, and refuses any other.
pub(crate) fn call(name: &str, method: &str) -> Reply {
    match method {
        "/csi.v1.Identity/GetPluginInfo" => Ok(encode(GetPluginInfoResponse {
            name: name.to_owned(),
            vendor_version: env!("CARGO_PKG_VERSION").to_owned(),
        })),
        "/csi.v1.Identity/GetPluginCapabilities" => {
            let mut response = Capabilities::of(&[CONTROLLER_SERVICE]);
            let expansion = Some(Enumerated {
                value: ONLINE_EXPANSION,
            });
            response.capabilities.push(Capability {
                service: None,
                expansion,
            });
            Ok(encode(response))
        }
        // This does not ask the cluster, because a restart of the driver would not end an outage.
        "/csi.v1.Identity/Probe" => Ok(Vec::new()),
        _ => Err(Code::Unimplemented.because(format!("{method} is not supported"))),
    }
}
