//! `disk.id`: which cluster, server and incarnation a directory belongs to **[format]**.
//!
//! ```text
//! gabion disk 3
//! cluster 32 hexadecimal digits
//! incarnation 32 hexadecimal digits
//! disk 32 hexadecimal digits, this disk's own
//! disks those of all disks of the server as of its last start, this one's too, sorted, one space between
//! server number, or none before the masters gave one
//! boot number of starts
//! index made, or none before the index was first complete
//! crc32 of all lines above, 8 hexadecimal digits
//! ```
//!
//! Text, so that a person who finds the disk knows whose it is. Exactly these lines: any other byte is damage, and a
//! damaged identity is never taken for a new disk. The file is written before the index exists and once more after,
//! so an index that vanished later is noticed instead of being made again, empty. The list of disks is what tells the
//! empty directory below a disk that is not mounted from a new disk ([`crate::storage::start::disk_set`]).

use std::collections::BTreeSet;
use std::path::Path;

use gabion_protocol::{ClusterId, DiskId, Incarnation, ServerId};

use super::durable::publish;
use crate::storage::error::DiskError;

/// The file's name in its directory.
pub(crate) const FILE_NAME: &str = "disk.id";

const FORMAT: u32 = 3;
const FIRST_LINE: &str = "gabion disk 3";
/// No valid file is longer, even if it lists as many disks as a server can have.
const LENGTH_MAX: usize = 16 * 1024;

/// The content of `disk.id`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskIdentity {
    /// The cluster that the disk belongs to.
    pub cluster: ClusterId,
    /// The incarnation of the server's directories, the same on all its disks.
    pub incarnation: Incarnation,
    /// The id of this disk.
    pub disk: DiskId,
    /// All disks of the server as of its last start, this one among them.
    pub disks: BTreeSet<DiskId>,
    /// The server's number, once the masters have given it one.
    pub server: Option<ServerId>,
    /// How often the server has started on this directory.
    pub boot: u64,
    /// Whether the index was created. An index that is missing afterwards is damage.
    pub indexed: bool,
}

impl DiskIdentity {
    /// Returns the text of `disk.id`.
    #[must_use]
    pub fn encode(&self) -> String {
        let server = self.server.map_or_else(|| "none".to_owned(), |id| id.to_string());
        let index = if self.indexed { "made" } else { "none" };
        let disks: Vec<_> = self.disks.iter().map(DiskId::to_string).collect();
        let body = format!(
            "{FIRST_LINE}\ncluster {}\nincarnation {}\ndisk {}\ndisks {}\nserver {server}\nboot {}\nindex {index}\n",
            self.cluster,
            self.incarnation,
            self.disk,
            disks.join(" "),
            self.boot
        );
        format!("{body}crc32 {:08x}\n", gabion_protocol::checksum::crc(body.as_bytes()))
    }

    /// Parses `text`, the content of `disk.id`.
    ///
    /// # Errors
    /// A message if the format is unknown or newer, or if the checksum or any byte is wrong.
    pub fn decode(text: &str) -> Result<Self, String> {
        let unknown = || {
            let format = text.strip_prefix("gabion disk ").and_then(|rest| rest.lines().next());
            match format.and_then(|format| format.parse::<u32>().ok()) {
                Some(format) if format > FORMAT => {
                    format!(
                        "it appears to use format {format}, which requires a newer release of Gabion; upgrade this \
                         chunkserver"
                    )
                }
                _ => format!("it is not a valid disk identity file (format {FORMAT})"),
            }
        };
        let identity = Self::fields(text).ok_or_else(unknown)?;
        // One text per identity: comparing with our own encoding checks the CRC, the order of the disks and every byte
        // between the fields.
        if identity.encode() == text && identity.disks.contains(&identity.disk) {
            Ok(identity)
        } else {
            Err("the file is damaged: its checksum or its list of disks is invalid".to_owned())
        }
    }

    fn fields(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        if lines.next()? != FIRST_LINE {
            return None;
        }
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
        Some(Self {
            cluster: field("cluster")?.parse().ok()?,
            incarnation: field("incarnation")?.parse().ok()?,
            disk: field("disk")?.parse().ok()?,
            disks: field("disks")?
                .split(' ')
                .map(|id| id.parse().ok())
                .collect::<Option<_>>()?,
            server: match field("server")? {
                "none" => None,
                number => Some(number.parse().ok()?),
            },
            boot: field("boot")?.parse().ok()?,
            indexed: match field("index")? {
                "made" => true,
                "none" => false,
                _ => return None,
            },
        })
    }

    /// Reads the identity in `dir`; returns `None` if there is no `disk.id`.
    ///
    /// # Errors
    /// [`DiskError::Identity`] if more than one bit is damaged; the error of reading the file.
    pub(crate) fn load(dir: &Path) -> Result<Option<Self>, DiskError> {
        let path = dir.join(FILE_NAME);
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(DiskError::io("read", &path, e)),
        };
        let decoded = Self::decode(&String::from_utf8_lossy(&bytes)).or_else(|why| {
            let corrected = Self::correct(bytes).ok_or(why)?;
            tracing::warn!(path = %path.display(), "corrected a flipped bit");
            Ok(corrected)
        });
        decoded.map(Some).map_err(|why| DiskError::Identity { path, why })
    }

    /// Returns the identity whose text differs from `bytes` in exactly one bit. The checksum leaves no doubt about which bit that is.
    fn correct(mut bytes: Vec<u8>) -> Option<Self> {
        if bytes.len() > LENGTH_MAX {
            return None;
        }
        (0..bytes.len() * 8).find_map(|bit| {
            bytes[bit / 8] ^= 1 << (bit % 8);
            let identity = str::from_utf8(&bytes).ok().and_then(|text| Self::decode(text).ok());
            bytes[bit / 8] ^= 1 << (bit % 8);
            identity
        })
    }

    /// Replaces the identity in `dir`, durably.
    pub(crate) fn store(&self, dir: &Path) -> Result<(), DiskError> {
        publish(&dir.join(FILE_NAME), self.encode().as_bytes())
    }

    /// As [`Self::store`], but succeeds on a full disk, which keeps its older identity: it lacks only the last start or the
    /// server's number, which the masters repeat each time.
    pub(crate) fn store_again(&self, dir: &Path) -> Result<(), DiskError> {
        match self.store(dir) {
            Err(error @ DiskError::Full { .. }) => {
                tracing::warn!(
                    %error,
                    "cannot update disk.id because the disk is full; continuing with the existing file"
                );
                Ok(())
            }
            stored => stored,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> DiskIdentity {
        DiskIdentity {
            cluster: ClusterId([1; 16]),
            incarnation: Incarnation([2; 16]),
            disk: DiskId([5; 16]),
            disks: [5, 4].map(|byte| DiskId([byte; 16])).into(),
            server: Some(ServerId(3)),
            boot: 4,
            indexed: true,
        }
    }

    #[test]
    fn golden_disk_id() {
        assert_eq!(identity().encode(), include_str!("../golden/disk.id"));
        let new = DiskIdentity {
            server: None,
            indexed: false,
            ..identity()
        };
        assert_eq!(DiskIdentity::decode(&new.encode()), Ok(new));
    }

    #[test]
    fn a_newer_format_is_named() {
        let newer = identity().encode().replace("disk 3", "disk 4");
        let why = DiskIdentity::decode(&newer).unwrap_err();
        assert!(why.contains("format 4, which requires a newer release"), "{why}");
    }

    #[test]
    fn a_list_out_of_order_or_without_the_disk_itself_is_refused() {
        let reseal = |text: &str| {
            let body = &text[..text.find("crc32").unwrap()];
            format!("{body}crc32 {:08x}\n", gabion_protocol::checksum::crc(body.as_bytes()))
        };
        let (four, five) = ("04".repeat(16), "05".repeat(16));
        let text = identity().encode();
        assert_eq!(reseal(&text), text);
        for list in [format!("{five} {four}"), format!("{four} {four} {five}"), four.clone()] {
            let changed = reseal(&text.replace(&format!("disks {four} {five}"), &format!("disks {list}")));
            assert_ne!(changed, text);
            assert!(DiskIdentity::decode(&changed).is_err(), "{changed}");
        }
    }

    #[test]
    fn every_flipped_bit_is_noticed_and_corrected_and_every_cut_is_refused() {
        let good = identity().encode().into_bytes();
        for bit in 0..good.len() * 8 {
            let mut bytes = good.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(
                DiskIdentity::decode(&String::from_utf8_lossy(&bytes)).is_err(),
                "bit {bit}"
            );
            // Each correction tries thousands of bits.
            if bit % 37 == 0 {
                assert_eq!(DiskIdentity::correct(bytes.clone()), Some(identity()), "bit {bit}");
                bytes[(bit / 8 + 7) % good.len()] ^= 1;
                assert_eq!(DiskIdentity::correct(bytes), None, "bit {bit}");
            }
        }
        let text = identity().encode();
        assert!((0..text.len()).all(|len| DiskIdentity::decode(&text[..len]).is_err()));
    }
}
