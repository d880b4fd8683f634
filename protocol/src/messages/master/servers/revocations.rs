//! The copy of the revoked keys that chunkservers store, so that a restore of the masters does not undo a revocation **[format]**.

use serde::{Deserialize, Serialize};

use crate::keys::{Identity, Key, MAC_BYTES, Purpose};
use crate::messages::{decode, encode, encode_onto};

/// The first byte of [`RevocationList::FILE`].
const FILE_VERSION: u8 = 1;

/// The revoked keys, signed by a master so that a chunkserver cannot add any. The default is the empty list, which needs no
/// signature.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RevocationList {
    /// The holders of the keys, in ascending order. There are at most [`Self::KEYS_MAX`].
    pub keys: Vec<Identity>,
    /// The signature, which also identifies the list.
    pub mac: [u8; MAC_BYTES],
}

/// What a chunkserver tells the leader about its list. The answer is [`crate::messages::master::RecoveryAnswer::Revocations`] with the list to
/// store, or `Response::Done` if there is nothing to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RevocationReport {
    /// The signature of the list. The leader answers with its own list if that is a different one.
    Check([u8; MAC_BYTES]),
    /// The whole list, because it contains keys that the leader's does not. The leader revokes them before it answers.
    Remind(RevocationList),
}

impl RevocationList {
    /// The name of the file in which a chunkserver stores the list.
    pub const FILE: &str = "revoked-keys";
    /// The most keys in a list. With the longest names, it still fits a message.
    pub const KEYS_MAX: usize = 3000;

    /// Returns the list of `keys`, which must be sorted, signed with `key`.
    #[must_use]
    pub fn signed(keys: Vec<Identity>, key: &Key) -> Self {
        if keys.is_empty() {
            return Self::default();
        }
        let mac = key.mac(Purpose::Revocations, &encode(&keys));
        Self { keys, mac }
    }

    /// Returns whether the list was signed with `key`.
    #[must_use]
    pub fn is_signed_with(&self, key: &Key) -> bool {
        key.verify(Purpose::Revocations, &encode(&self.keys), &self.mac)
    }

    /// Returns whether this list contains every key of `other`.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        other.keys.iter().all(|key| self.keys.binary_search(key).is_ok())
    }

    /// Returns the content of [`Self::FILE`]: a version byte, the list, and a CRC-32 of both.
    #[must_use]
    pub fn to_file(&self) -> Vec<u8> {
        let mut content = encode_onto(vec![FILE_VERSION], self);
        content.extend(crc32fast::hash(&content).to_le_bytes());
        content
    }

    /// Parses the content of [`Self::FILE`]. Returns `None` if it is damaged.
    #[must_use]
    pub fn from_file(content: &[u8]) -> Option<Self> {
        let (checked, crc) = content.split_last_chunk::<4>()?;
        let list = checked.strip_prefix(&[FILE_VERSION])?;
        decode(list)
            .ok()
            .filter(|_| crc32fast::hash(checked).to_le_bytes() == *crc)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::{Role, hex};
    use crate::limits::{KEY_NAME_BYTES_MAX, MESSAGE_BYTES_MAX};
    use crate::messages::master::{Call, ChunkserverCall, Envelope, KeyRequest, RecoveryAnswer};

    fn list(names: &[&str]) -> RevocationList {
        let identity = |name: &&str| Identity {
            role: Role::Client,
            id: (*name).to_owned(),
        };
        RevocationList::signed(names.iter().map(identity).collect(), &Key::from_bytes([8; 32]))
    }

    fn envelope(report: RevocationReport) -> Envelope {
        Envelope::new(Call::Chunkserver(ChunkserverCall::Revocations(report)))
    }

    #[test]
    fn golden_revocations() {
        let (list, mac) = (list(&["a"]), "1c82472b80fe6dde58a7c3dec20ebf8e");
        let request = |report| hex(&encode(&envelope(report)));
        assert_eq!(request(RevocationReport::Check(list.mac)), format!("15060900{mac}00"));
        assert_eq!(
            request(RevocationReport::Remind(list.clone())),
            format!("1506090101020161{mac}00")
        );
        assert_eq!(hex(&list.to_file()), format!("0101020161{mac}92dd845a"));
        assert_eq!(
            hex(&encode(&RecoveryAnswer::Revocations(list))),
            format!("0401020161{mac}")
        );
        assert_eq!(encode(&KeyRequest::Resume { apply: true }), [2, 1]);
    }

    #[test]
    fn a_changed_list_is_noticed() {
        let (key, mut both) = (Key::from_bytes([8; 32]), list(&["a", "b"]));
        assert!(both.is_signed_with(&key) && !both.is_signed_with(&Key::from_bytes([9; 32])));
        assert!(both.covers(&list(&["b"])) && !both.covers(&list(&["b", "c"])));
        let file = both.to_file();
        assert_eq!(RevocationList::from_file(&file).as_ref(), Some(&both));
        for bit in 0..file.len() * 8 {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(RevocationList::from_file(&damaged), None, "bit {bit}");
        }
        both.keys[1].role = Role::Operator;
        assert!(!both.is_signed_with(&key));
    }

    #[test]
    fn the_longest_list_fits_a_message() {
        let name = "n".repeat(KEY_NAME_BYTES_MAX);
        let longest = list(&vec![name.as_str(); RevocationList::KEYS_MAX]);
        assert!(encode(&envelope(RevocationReport::Remind(longest))).len() < MESSAGE_BYTES_MAX);
    }
}
