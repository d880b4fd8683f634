//! Checks how a volume is to be used, and translates that into options of `gabion-mount`.

use serde::{Deserialize, Serialize};

use crate::messages::{Strings, VolumeCapability};
use crate::status::{Code, Status};

const SUPPORTED: &str =
    "ro, noexec, sync, exclusive, allow-idmap, now, write-back, local-locks, cache=, memory=, wait=, uid= and gid=";
const READ_ONLY: &str = "--read-only";
/// The entry of a volume's context that sums up all its access modes **[format]**. The kubelet passes on only the first mode.
const ACCESS_ENTRY: &str = "access";
/// As that entry or as a mount option, this keeps a volume on one node.
const EXCLUSIVE: &str = "exclusive";
/// As that entry, this says that the volume also has a mode that writes.
const WRITABLE: &str = "writable";
/// As that entry, this says that all nodes may read the volume, but only one may write it.
const ONE_WRITER: &str = "one-writer";

/// An access mode of CSI **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mode(i32);

impl Mode {
    const SINGLE_NODE_WRITER: Self = Self(1);
    const SINGLE_NODE_READER_ONLY: Self = Self(2);
    const MULTI_NODE_READER_ONLY: Self = Self(3);
    const MULTI_NODE_MULTI_WRITER: Self = Self(5);
    const SINGLE_NODE_SINGLE_WRITER: Self = Self(6);
    const SINGLE_NODE_MULTI_WRITER: Self = Self(7);

    /// Returns whether the volume may be published at only one path.
    pub(crate) fn is_single_target(self) -> bool {
        matches!(
            self,
            Self::SINGLE_NODE_WRITER | Self::SINGLE_NODE_READER_ONLY | Self::SINGLE_NODE_SINGLE_WRITER
        )
    }

    fn is_single_node(self) -> bool {
        self.is_single_target() || self == Self::SINGLE_NODE_MULTI_WRITER
    }

    fn is_read_only(self) -> bool {
        matches!(self, Self::SINGLE_NODE_READER_ONLY | Self::MULTI_NODE_READER_ONLY)
    }

    fn is_supported(self) -> bool {
        self.is_single_node() || matches!(self, Self::MULTI_NODE_READER_ONLY | Self::MULTI_NODE_MULTI_WRITER)
    }
}

/// A capability that the driver supports. It is part of the record of a published volume **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Access {
    pub(crate) mode: Mode,
    options: Vec<String>,
    exclusive: bool,
}

impl Access {
    /// Refuses options that name files or servers, because the mount runs as root on the node.
    pub(crate) fn parse(capability: Option<&VolumeCapability>) -> Result<Self, Status> {
        let invalid = |message: &str| Code::InvalidArgument.because(message);
        let capability = capability.ok_or_else(|| invalid("the volume capability is missing"))?;
        let mount = capability.mount.as_ref();
        let mount = mount.ok_or_else(|| invalid("Gabion has no block devices; use `volumeMode: Filesystem`"))?;
        let mode = capability.access_mode.as_ref().map(|mode| Mode(mode.value));
        let mode = mode.ok_or_else(|| invalid("the access mode is missing"))?;
        if !mode.is_supported() {
            return Err(invalid(&format!("the access mode {} is not supported", mode.0)));
        }
        let (mut options, mut exclusive) = (Vec::new(), false);
        for flag in mount.mount_flags.iter().flat_map(|flags| flags.split(',')) {
            let option = flag.trim().trim_start_matches("--").replace('_', "-");
            match option.split_inclusive('=').next().unwrap_or_default() {
                // Every mount behaves like this.
                "" | "rw" | "defaults" | "noatime" | "nodiratime" | "nodev" | "nosuid" | "allow-other" => {}
                EXCLUSIVE if mode.is_single_node() => exclusive = true,
                EXCLUSIVE => {
                    return Err(invalid(
                        "the mount option `exclusive` needs ReadWriteOnce or ReadWriteOncePod",
                    ));
                }
                "ro" | "read-only" => options.push(READ_ONLY.to_owned()),
                "noexec" | "sync" => options.push(format!("--flags={option}")),
                "allow-idmap" | "now" | "write-back" | "local-locks" | "cache=" | "memory=" | "wait=" | "uid="
                | "gid=" => {
                    options.push(format!("--{option}"));
                }
                _ => {
                    return Err(invalid(&format!(
                        "unknown mount option {flag:?}; the options are {SUPPORTED}"
                    )));
                }
            }
        }
        Ok(Self {
            mode,
            options,
            exclusive,
        })
    }

    pub(crate) fn has_read_only_option(&self) -> bool {
        self.options.iter().any(|option| option == READ_ONLY)
    }

    /// Returns whether the volume that has this `context` may need a reservation, although the context does not say so.
    pub(crate) fn lacks_summary(&self, context: &Strings) -> bool {
        self.mode.is_single_node() && !self.has_read_only_option() && !context.contains_key(ACCESS_ENTRY)
    }

    /// Returns whether a node must reserve the volume that has this `context`.
    pub(crate) fn is_exclusive(&self, context: &Strings) -> bool {
        self.exclusive || self.mode.is_single_node() && says(context, EXCLUSIVE)
    }

    /// Returns whether a node must reserve the volume that has this `context` only in order to write.
    pub(crate) fn admits_readers(&self, context: &Strings) -> bool {
        !self.exclusive && self.mode != Mode::MULTI_NODE_MULTI_WRITER && says(context, ONE_WRITER)
    }

    /// Returns the options with which to mount the volume that has this `context`.
    pub(crate) fn mount_options(mut self, context: &Strings) -> Vec<String> {
        if self.mode.is_read_only() && !says(context, WRITABLE) && !says(context, ONE_WRITER) {
            self.options.push(READ_ONLY.to_owned());
        }
        self.options
    }
}

/// Returns whether any of `capabilities` has the mount option `now`.
pub(crate) fn bypasses_trash(capabilities: &[VolumeCapability]) -> bool {
    let mut parsed = capabilities.iter().flat_map(|one| Access::parse(Some(one)));
    parsed.any(|access| access.options.iter().any(|option| option == "--now"))
}

/// Returns what a context lacks if the first of the volume's access `modes` is for one node. These are the names in Kubernetes.
pub(crate) fn summarise(modes: &[&str]) -> (String, String) {
    let access = match ["ReadWriteMany", "ReadOnlyMany"].map(|mode| modes.contains(&mode)) {
        [true, _] => WRITABLE,
        [false, true] => ONE_WRITER,
        [false, false] => EXCLUSIVE,
    };
    (ACCESS_ENTRY.to_owned(), access.to_owned())
}

fn says(context: &Strings, access: &str) -> bool {
    context.get(ACCESS_ENTRY).is_some_and(|found| found == access)
}

/// Checks that there is at least one capability, and that all are supported. Returns what they add to a new volume's context.
pub(crate) fn check_all(capabilities: &[VolumeCapability]) -> Result<Strings, Status> {
    Access::parse(capabilities.first())?;
    let modes = capabilities
        .iter()
        .map(|capability| Ok(Access::parse(Some(capability))?.mode));
    let modes = modes.collect::<Result<Vec<_>, Status>>()?;
    let readers = modes.iter().filter(|mode| mode.is_read_only()).count();
    let access = match modes.iter().all(|mode| mode.is_single_node()) {
        true => Some(EXCLUSIVE),
        false if readers == 0 || readers == modes.len() => None,
        false if modes.contains(&Mode::MULTI_NODE_MULTI_WRITER) => Some(WRITABLE),
        false => Some(ONE_WRITER),
    };
    Ok(Strings::from_iter(
        access.map(|access| (ACCESS_ENTRY.to_owned(), access.to_owned())),
    ))
}
