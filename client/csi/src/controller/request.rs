//! Parses what a caller asks for.

use gabion_protocol::keys::{hex, sha256};
use serde::{Deserialize, Serialize};

use crate::messages::{CapacityRange, CreateVolumeRequest, VolumeContentSource};
use crate::status::{Code, Status};

/// The size of a volume whose request names none.
const DEFAULT_BYTES: u64 = 1 << 30;
/// CSI allows 128 bytes for the id of a snapshot, which joins two of these ids.
const ID_BYTES_MAX: usize = 63;

/// Returns whether `text` can name a directory, a snapshot and a Secret.
pub(super) fn is_id(text: &str) -> bool {
    (1..=ID_BYTES_MAX).contains(&text.len())
        && text
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        && text.trim_matches('-') == text
}

/// Returns the id for a name. Kubernetes chooses names that are ids, but CSI allows any text.
pub(super) fn id_for(name: &str) -> String {
    match is_id(name) {
        true => name.to_owned(),
        false => hex(&sha256(&[name.as_bytes()])[..16]),
    }
}

/// Splits the id of a snapshot into the id of its volume and its name.
pub(super) fn split_snapshot_id(id: &str) -> Option<(&str, &str)> {
    id.split_once('@').filter(|(volume, name)| is_id(volume) && is_id(name))
}

/// The sizes that a caller accepts, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    pub(super) min: u64,
    pub(super) max: u64,
}

impl Sizes {
    pub(super) fn parse(range: &CapacityRange) -> Result<Self, Status> {
        match (u64::try_from(range.required_bytes), u64::try_from(range.limit_bytes)) {
            (Ok(min), Ok(0)) => Ok(Self {
                min,
                max: i64::MAX as u64,
            }),
            (Ok(min), Ok(max)) if min <= max => Ok(Self { min, max }),
            _ => Err(Code::InvalidArgument.because("the required size is negative or exceeds the limit")),
        }
    }

    pub(super) fn chosen(self) -> u64 {
        if self.min == 0 {
            DEFAULT_BYTES.min(self.max)
        } else {
            self.min
        }
    }
}

/// What a new volume contains. It is part of the volume's record **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Content {
    Empty { uid: u32, gid: u32, mode: u32 },
    Volume(String),
    Snapshot(String),
}

impl Content {
    pub(super) fn parse(request: &CreateVolumeRequest) -> Result<Self, Status> {
        // As with `emptyDir`, a pod can write whichever user it runs as.
        let (mut uid, mut gid, mut mode) = (0, 0, 0o777);
        for (name, value) in &request.parameters {
            let number = |radix, max: u32, expected: &str| {
                let number = u32::from_str_radix(value.trim(), radix)
                    .ok()
                    .filter(|number| *number <= max);
                let message = format!("the parameter {name} is {value:?}, but must be {expected}");
                number.ok_or_else(|| Code::InvalidArgument.because(message))
            };
            match name.as_str() {
                "uid" => uid = number(10, u32::MAX - 1, "a numeric user ID")?,
                "gid" => gid = number(10, u32::MAX - 1, "a numeric group ID")?,
                "mode" => mode = number(8, 0o7777, "an octal mode, such as \"2770\"")?,
                _ if name.starts_with("csi.storage.k8s.io/") => {}
                _ => {
                    let message = format!("unknown parameter {name:?}; the parameters are uid, gid and mode");
                    return Err(Code::InvalidArgument.because(message));
                }
            }
        }
        match &request.volume_content_source {
            None => Ok(Self::Empty { uid, gid, mode }),
            Some(VolumeContentSource {
                snapshot: Some(source),
                volume: None,
            }) => Ok(Self::Snapshot(source.id.clone())),
            Some(VolumeContentSource {
                snapshot: None,
                volume: Some(source),
            }) => Ok(Self::Volume(source.id.clone())),
            Some(_) => Err(Code::InvalidArgument.because("the source must be one volume or one snapshot")),
        }
    }
}
