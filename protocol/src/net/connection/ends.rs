//! What the handshake has established about the two ends of a connection.

use crate::hello::PeerInfo;
use crate::ids::StateTime;
use crate::net::tls::TlsPolicy;

/// The peer at the other end, whose identity the handshake has proved.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The peer's description of itself.
    pub introduction: PeerInfo,
    /// The protocol version that both peers speak.
    pub version: u16,
    /// The peer's address, for messages. On a relayed connection, it is the address that the relay has stated.
    pub address: String,
    /// The address of the socket's other end, if that relays the connection.
    pub relay: Option<String>,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// When the ticket that the peer presented expires, if it presented one.
    pub ticket_expires: Option<StateTime>,
}

impl std::fmt::Display for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.introduction.identity, self.address)?;
        self.relay.iter().try_for_each(|relay| write!(f, " through {relay}"))
    }
}

/// The side of the handshake, which decides who uses odd stream ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::net) enum Side {
    Dialer,
    Acceptor,
}

/// The place of this process on a connection.
#[derive(Debug, Clone)]
pub(in crate::net) struct Setup {
    pub(in crate::net) side: Side,
    pub(in crate::net) policy: TlsPolicy,
    /// Whether this process has begun the connection with TLS, without being asked to.
    pub(in crate::net) has_dialed_tls: bool,
    /// Whether this process is a master, and so tells its peer the TLS mode.
    pub(in crate::net) is_master: bool,
    /// Whether the peer is a master, and so may tell this process the TLS mode.
    pub(in crate::net) is_peer_master: bool,
    /// Whether the last frame of the handshake is still to be received.
    pub(in crate::net) awaits_welcome: bool,
}
