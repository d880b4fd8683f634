//! The handshake that begins every connection: versions, identities and mutual proof **[format]**.
//!
//! ```text
//! dialer   → Hello      versions, cluster, who I am, whom I want, nonce, ticket?
//! acceptor → Challenge  chosen version, who I am, nonce, MAC(key, both messages)     or an error
//! dialer   → Proof      MAC(key, both messages)                                       or it hangs up
//! acceptor → Welcome                                                                  or an error
//! ```
//!
//! Both peers prove that they hold the same key: the dialer's own key (masters derive it from the root key), or,
//! towards a chunkserver, the key that belongs to the ticket. The MACs cover both nonces, so a recorded handshake
//! proves nothing on another connection. They also cover the whole exchange, so an attacker on the path cannot make the
//! peers choose an older version, or make one look too old for TLS. On an encrypted connection they also cover a value
//! that is exported from TLS, so a relay that decrypts the traffic cannot pass them on.

use serde::{Deserialize, Serialize};

use crate::error::{ErrorCode, WireError};
use crate::ids::{ClusterId, Incarnation};
use crate::keys::{Identity, Key, MAC_BYTES, Purpose, Role, Ticket, sha256};
use crate::messages::encode;

/// The oldest version that this program speaks.
pub const VERSION_MIN: u16 = 1;
/// The newest version that this program speaks.
pub const VERSION_MAX: u16 = 1;

/// The feature level of the previous release, which is the lowest that this program works with.
pub const LEVEL_MIN: u32 = 5;

/// The highest feature level that this program supports. No command, changed outcome or order is used before every master
/// and chunkserver supports it.
pub const LEVEL_MAX: u32 = 6;

/// The [`PeerInfo::boot`] of a program with which operators recover a cluster. After a restore, an operator key can access files
/// only through such a program until the keys are resumed. This keeps mounts and gateways from serving with outdated settings.
pub const BOOT_OF_RECOVERY_TOOL: u64 = 1;

/// Checks that `peer` runs this release, the previous one or a later one. A later release decides whether it works with this one.
///
/// # Errors
/// [`ErrorCode::WrongVersion`] if it runs an older release.
pub fn check_level(peer: &PeerInfo) -> Result<(), WireError> {
    if peer.level >= LEVEL_MIN {
        return Ok(());
    }
    let (who, ours) = (&peer.identity, env!("CARGO_PKG_VERSION"));
    let message = format!("{who} runs a release older than 0.4.0, which cannot work with release {ours}");
    let help = match who.role {
        Role::Client | Role::Operator => "upgrade that program",
        Role::Master | Role::Chunkserver => {
            "upgrade the cluster to 0.4.0 first, or stop all servers and upgrade them together"
        }
    };
    Err(WireError::new(ErrorCode::WrongVersion, message).help(help))
}

/// The peer that a dialer wants to reach, so that a wrong address is noticed before the first request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// Its role.
    pub role: Role,
    /// Its id; any if `None`.
    pub id: Option<String>,
}

/// One peer's description of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerInfo {
    /// Its identity, which the handshake proves.
    pub identity: Identity,
    /// Number of its starts, synced to disk before it connects to any peer. Programs without a directory send 0 or
    /// [`BOOT_OF_RECOVERY_TOOL`].
    pub boot: u64,
    /// Identifies this run of the process: two processes with one boot counter use copies of one directory.
    pub incarnation: Incarnation,
    /// The highest feature level that it supports.
    pub level: u32,
    /// A random number that no other connection uses.
    pub nonce: [u8; 16],
}

/// The first message of a handshake, from the dialer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest version that it speaks.
    pub version_min: u16,
    /// The newest version that it speaks.
    pub version_max: u16,
    /// The cluster that it belongs to.
    pub cluster: ClusterId,
    /// The dialer's description of itself.
    pub from: PeerInfo,
    /// The peer that it wants to reach.
    pub target: Target,
    /// The ticket that permits the connection, if the target is a chunkserver.
    pub ticket: Option<Ticket>,
}

/// The acceptor's answer to a [`Hello`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    /// The version that both peers speak on this connection.
    pub version: u16,
    /// The acceptor's description of itself.
    pub from: PeerInfo,
    /// The acceptor's MAC of the [`Transcript`]: of the hello and of this message without the proof.
    pub proof: [u8; MAC_BYTES],
}

/// The dialer's proof.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// The dialer's MAC of the [`Transcript`].
    pub proof: [u8; MAC_BYTES],
}

/// The hash of a hello and the answer to it, which both proofs cover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transcript([u8; 32]);

impl Transcript {
    /// Hashes `hello`, and the `version` and description with which `acceptor` answers it.
    #[must_use]
    pub fn new(hello: &Hello, version: u16, acceptor: &PeerInfo) -> Self {
        let (first, second) = (encode(hello), encode(&(version, acceptor)));
        let len = (first.len() as u64).to_be_bytes();
        Self(sha256(&[&len, &first, &second]))
    }

    /// Returns the transcript of the same messages on the TLS connection that has the channel binding `binding`.
    #[must_use]
    pub fn bound_to(&self, binding: &[u8; 32]) -> Self {
        // No plain transcript has the same input, because that begins with a small length.
        Self(sha256(&[b"gabion tls binding v1", binding, &self.0]))
    }

    /// Returns the MAC by which the holder of `key` proves its identity.
    #[must_use]
    pub fn prove(&self, key: &Key, purpose: Purpose) -> [u8; MAC_BYTES] {
        key.mac(purpose, &self.0)
    }

    /// Returns whether `proof` shows that the other peer holds `key`.
    #[must_use]
    pub fn proves(&self, key: &Key, purpose: Purpose, proof: &[u8; MAC_BYTES]) -> bool {
        key.verify(purpose, &self.0, proof)
    }
}

/// Returns the newest protocol version that the dialer and this program have in common.
///
/// # Errors
/// [`ErrorCode::WrongVersion`], with both ranges, if there is none.
pub fn choose_version(hello: &Hello) -> Result<u16, WireError> {
    let newest = hello.version_max.min(VERSION_MAX);
    if newest >= hello.version_min.max(VERSION_MIN) {
        return Ok(newest);
    }
    let (theirs, ours) = (
        format!("{} to {}", hello.version_min, hello.version_max),
        format!("{VERSION_MIN} to {VERSION_MAX}"),
    );
    Err(WireError::new(
        ErrorCode::WrongVersion,
        format!(
            "no protocol version in common: {} supports versions {theirs}, but the server supports {ours}",
            hello.from.identity
        ),
    )
    .help("upgrade the older program; programs are compatible if they are at most one protocol version apart"))
}

/// Checks that `hello` is meant for `acceptor` in `cluster`, before any key is used.
///
/// # Errors
/// [`ErrorCode::WrongCluster`] if the dialer belongs to another cluster; [`ErrorCode::Unreachable`] if it wants to
/// reach another role or id.
pub fn check_target(hello: &Hello, cluster: ClusterId, acceptor: &Identity) -> Result<(), WireError> {
    if hello.cluster != cluster {
        let mut help = "check that the address and the key file belong to the same cluster".to_owned();
        if hello.from.identity.role == Role::Client && acceptor.role == Role::Master {
            help += &format!("; if this cluster has taken over from yours, set GABION_CLUSTER={cluster}");
        }
        return Err(WireError::new(
            ErrorCode::WrongCluster,
            format!(
                "{acceptor} belongs to cluster {cluster}, not to cluster {}",
                hello.cluster
            ),
        )
        .help(help));
    }
    let target = &hello.target;
    let wanted = target.id.as_ref().is_none_or(|id| *id == acceptor.id);
    if target.role == acceptor.role && wanted {
        return Ok(());
    }
    let wanted = match &target.id {
        Some(id) => format!("{} {}", target.role, crate::text::printable(id)),
        None => format!("a {}", target.role),
    };
    Err(WireError::new(
        ErrorCode::Unreachable,
        format!("the server at this address is {acceptor}, not {wanted}"),
    )
    .help("check the addresses in the configuration"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ServerId, StateTime};
    use proptest::prelude::*;

    pub(super) fn hello() -> Hello {
        Hello {
            version_min: 1,
            version_max: 1,
            cluster: ClusterId([1; 16]),
            from: PeerInfo {
                identity: Identity {
                    role: Role::Client,
                    id: "a".into(),
                },
                boot: 2,
                incarnation: Incarnation([3; 16]),
                level: 1,
                nonce: [4; 16],
            },
            target: Target {
                role: Role::Chunkserver,
                id: Some("c1".into()),
            },
            ticket: Some(Ticket {
                bearer: Identity {
                    role: Role::Client,
                    id: "a".into(),
                },
                server: ServerId(5),
                expires: StateTime(6),
                nonce: [7; 16],
            }),
        }
    }

    #[test]
    fn golden_hello() {
        let mut expected = vec![1, 1];
        expected.extend([1; 16]);
        expected.extend([2, 1, b'a', 2]);
        expected.extend([3; 16]);
        expected.push(1);
        expected.extend([4; 16]);
        expected.extend([1, 1, 2, b'c', b'1', 1, 2, 1, b'a', 5, 6]);
        expected.extend([7; 16]);
        assert_eq!(encode(&hello()), expected);
        let transcript = Transcript::new(&hello(), 1, &hello().from);
        let proof = transcript.prove(&Key::from_bytes([8; 32]), Purpose::ProofOfDialer);
        assert_eq!(
            crate::keys::hex(&proof),
            include_str!("../golden/hello_proof.hex").trim()
        );
        let bound = Transcript([1; 32]).bound_to(&[2; 32]);
        assert_eq!(
            crate::keys::hex(&bound.0),
            "fc18123a021f0c273eac4a62950bd055489947409dc38b529b52dc012b294aeb"
        );
    }

    #[test]
    fn a_proof_binds_both_messages_the_key_and_the_side() {
        let key = Key::from_bytes([8; 32]);
        let transcript = Transcript::new(&hello(), 1, &hello().from);
        let proof = transcript.prove(&key, Purpose::ProofOfDialer);
        assert!(transcript.proves(&key, Purpose::ProofOfDialer, &proof));
        assert!(!transcript.proves(&key, Purpose::ProofOfAcceptor, &proof), "reflected");
        assert!(!transcript.proves(&Key::from_bytes([9; 32]), Purpose::ProofOfDialer, &proof));
        let mut other = hello();
        other.from.nonce[0] ^= 1;
        assert!(!Transcript::new(&other, 1, &hello().from).proves(&key, Purpose::ProofOfDialer, &proof));
        assert!(!Transcript::new(&hello(), 2, &hello().from).proves(&key, Purpose::ProofOfDialer, &proof));
    }

    #[test]
    fn versions_meet_or_say_why() {
        let range = |version_min, version_max| Hello {
            version_min,
            version_max,
            ..hello()
        };
        assert_eq!(choose_version(&range(1, 9)), Ok(1));
        assert_eq!(choose_version(&range(2, 9)).unwrap_err().code, ErrorCode::WrongVersion);
        assert_eq!(choose_version(&range(0, 0)).unwrap_err().code, ErrorCode::WrongVersion);
    }

    #[test]
    fn wrong_cluster_and_wrong_address_are_told_apart() {
        let c1 = Identity {
            role: Role::Chunkserver,
            id: "c1".into(),
        };
        assert!(check_target(&hello(), ClusterId([1; 16]), &c1).is_ok());
        let code = |cluster, identity: &Identity| check_target(&hello(), cluster, identity).unwrap_err().code;
        assert_eq!(code(ClusterId([2; 16]), &c1), ErrorCode::WrongCluster);
        let c2 = Identity {
            id: "c2".into(),
            ..c1.clone()
        };
        assert_eq!(code(ClusterId([1; 16]), &c2), ErrorCode::Unreachable);
    }

    proptest! {
        #[test]
        fn any_bytes_decode_or_fail(bytes: Vec<u8>) {
            let _ = crate::messages::decode::<Hello>(&bytes);
            let _ = crate::messages::decode::<Result<Challenge, WireError>>(&bytes);
        }
    }
}
