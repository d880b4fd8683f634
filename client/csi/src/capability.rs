//! Checks how a volume is to be used, and translates that into options of `gabion-mount`.

use crate::messages::VolumeCapability;
use crate::status::{Code, Status};

/// The access modes `SINGLE_NODE_READER_ONLY` and `MULTI_NODE_READER_ONLY`.
const READ_ONLY_MODES: [i32; 2] = [2, 3];
const SUPPORTED: &str = "ro, noexec, sync, now, write-back, local-locks, cache=, memory=, wait=, uid= and gid=";

/// Returns the options for a mount with this capability. Options that name files or servers are refused, because the mount runs
/// as root on the node.
pub(crate) fn mount_options(capability: Option<&VolumeCapability>) -> Result<Vec<String>, Status> {
    let invalid = |message: &str| Code::InvalidArgument.because(message);
    let capability = capability.ok_or_else(|| invalid("the volume capability is missing"))?;
    let mount = capability.mount.as_ref();
    let mount = mount.ok_or_else(|| invalid("Gabion has no block devices; use `volumeMode: Filesystem`"))?;
    let mode = capability
        .access_mode
        .as_ref()
        .ok_or_else(|| invalid("the access mode is missing"))?;
    let flags = mount.mount_flags.iter().flat_map(|flags| flags.split(','));
    let mut options = Vec::new();
    for flag in flags.chain(READ_ONLY_MODES.contains(&mode.value).then_some("ro")) {
        let option = flag.trim().trim_start_matches("--").replace('_', "-");
        options.push(match option.split_inclusive('=').next().unwrap_or_default() {
            // Every mount behaves like this.
            "" | "rw" | "defaults" | "noatime" | "nodiratime" | "nodev" | "nosuid" | "allow-other" => continue,
            "ro" | "read-only" => "--read-only".to_owned(),
            "noexec" | "sync" => format!("--flags={option}"),
            "now" | "write-back" | "local-locks" | "cache=" | "memory=" | "wait=" | "uid=" | "gid=" => {
                format!("--{option}")
            }
            _ => {
                return Err(invalid(&format!(
                    "unknown mount option {flag:?}; the options are {SUPPORTED}"
                )));
            }
        });
    }
    Ok(options)
}

/// Checks that there is at least one capability, and that all are supported.
pub(crate) fn check_all(capabilities: &[VolumeCapability]) -> Result<(), Status> {
    mount_options(capabilities.first())?;
    capabilities
        .iter()
        .try_for_each(|capability| mount_options(Some(capability)).map(drop))
}
