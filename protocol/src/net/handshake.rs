//! Opening and accepting connections: TCP, then TLS if either end wants it, then the handshake of [`crate::hello`].

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::connection::{Connection, Incoming, Peer, Setup, Side};
use super::first::{self, Observer};
use super::link::{Link, broken};
use super::relay::RelayRequest;
use super::tls::TlsPolicy;
use crate::error::{ErrorCode, WireError};
use crate::frame::Kind;
use crate::hello::{
    Challenge, Hello, LEVEL_MAX, PeerInfo, Proof, Target, VERSION_MAX, VERSION_MIN, check_level, check_target,
    choose_version,
};
use crate::host::machine::MachineTag;
use crate::ids::{ClusterId, Incarnation};
use crate::keys::{Identity, Key, Purpose, Role, Ticket, unwrap_connection_key};
use crate::limits::{HANDSHAKE_MS_MAX, SEND_QUEUE_FRAMES};
use crate::messages::Answer;
use crate::messages::master::ServerAccess;
use crate::round_trip::timeout_for;

/// How long an acceptor waits for the end of a handshake. Servers wait as long for a master: if they gave up sooner and dialed
/// again, an overloaded master would spend its time on handshakes that never complete. A broken path fails sooner anyway.
pub const HANDSHAKE_MAX: Duration = Duration::from_millis(HANDSHAKE_MS_MAX);
/// From this round trip on, it pays to send file data to a server that may still refuse the connection.
const FAR: Duration = Duration::from_millis(10);

/// How a process introduces itself when it opens a connection, which peer it wants, and the key that it proves.
#[derive(Debug, Clone)]
pub struct Dialer {
    /// The cluster that the process belongs to.
    pub cluster: ClusterId,
    /// The identity of the process.
    pub identity: Identity,
    /// Number of its starts; 0 for programs without a directory.
    pub boot: u64,
    /// Identifies this run of the process.
    pub incarnation: Incarnation,
    /// The key that both peers prove: the dialer's own, or, with a ticket, the ticket's.
    pub key: Key,
    /// The ticket that permits the connection, if the target is a chunkserver.
    pub ticket: Option<Ticket>,
    /// The peer that it wants to reach.
    pub target: Target,
    /// Decides whether connections begin with TLS. Masters keep it up to date.
    pub tls: TlsPolicy,
}

impl Dialer {
    /// Returns the dialer for the chunkserver that `access` leads to. `self` must hold the key that the ticket was issued for.
    #[must_use]
    pub fn for_chunkserver(&self, access: &ServerAccess) -> Self {
        Self {
            key: unwrap_connection_key(&self.key, &access.ticket, &access.wrapped_key),
            ticket: Some(access.ticket.clone()),
            target: Target {
                role: Role::Chunkserver,
                id: Some(access.name.clone()),
            },
            ..self.clone()
        }
    }
}

/// Returns the key that the sender of a [`Hello`] must prove, or the reason why it may not connect, which is sent to it.
pub type Admit = dyn Fn(&Hello) -> Result<Key, WireError> + Send + Sync;

/// Returns the reason why a peer that has proved this identity may not connect, if there is one. It is sent to the peer.
pub type Check = dyn Fn(&Identity) -> Result<(), WireError> + Send + Sync;

/// How a server introduces itself when it accepts a connection, and which peers may connect.
#[derive(Clone, derive_more::Debug)]
#[debug("Acceptor({identity:?})")]
pub struct Acceptor {
    /// The cluster that the server belongs to.
    pub cluster: ClusterId,
    /// The identity of the server.
    pub identity: Identity,
    /// Number of its starts.
    pub boot: u64,
    /// Identifies this run of the process.
    pub incarnation: Incarnation,
    /// Decides which peers may connect.
    pub admit: Arc<Admit>,
    /// Can still refuse a peer after its proof, for example because its key is revoked.
    pub check: Option<Arc<Check>>,
    /// Decides what happens to peers that connect without TLS. TLS is accepted in every mode.
    pub tls: TlsPolicy,
}

fn introduction(identity: &Identity, boot: u64, incarnation: Incarnation) -> PeerInfo {
    PeerInfo {
        identity: identity.clone(),
        boot,
        incarnation,
        level: LEVEL_MAX,
        // A fresh random 128-bit value.
        nonce: Incarnation::random().0,
    }
}

/// Connects to `address` (`host:port`; the name is resolved again each time, and all its addresses are tried) and runs
/// the handshake, in which both peers prove their identity. All this takes at most `deadline` and eight round trips.
///
/// # Errors
/// [`ErrorCode::Unreachable`] if no connection is established or it ends in the handshake; [`ErrorCode::Timeout`] after
/// `deadline`; [`ErrorCode::WrongKey`] if the peer does not hold the key; or the error with which the peer refuses the
/// connection.
pub fn dial<'a>(address: &'a str, dialer: &'a Dialer, deadline: Duration) -> Dialing<'a> {
    Box::pin(dial_within(address, dialer, deadline, Mode::Direct, None))
}

/// Does what [`dial`] does in another `mode`, and tells `observer` how the TCP connection progresses.
pub(crate) fn dial_observed<'a>(
    address: &'a str,
    dialer: &'a Dialer,
    deadline: Duration,
    mode: Mode,
    observer: Observer,
) -> Dialing<'a> {
    Box::pin(dial_within(address, dialer, deadline, mode, Some(observer)))
}

/// Does what [`dial`] does, but never avoids large packets. Use it to test whether a path carries them.
///
/// # Errors
/// As [`dial`].
pub fn dial_full_size<'a>(address: &'a str, dialer: &'a Dialer, deadline: Duration) -> Dialing<'a> {
    Box::pin(dial_within(address, dialer, deadline, Mode::FullSize, None))
}

/// Does what [`dial`] does, but returns one round trip sooner, so that the first request travels with this side's proof. The
/// peer has proved its identity by then. [`Connection::welcomed`] tells whether it accepts the connection.
///
/// # Errors
/// As [`dial`].
pub fn dial_early<'a>(address: &'a str, dialer: &'a Dialer, deadline: Duration, observer: Observer) -> Dialing<'a> {
    Box::pin(dial_within(address, dialer, deadline, Mode::Early, Some(observer)))
}

/// Connects to the leader through the master at the address `follower`.
///
/// # Errors
/// As [`dial`], or the reason why that master does not relay.
pub fn dial_relayed<'a>(follower: &'a str, dialer: &'a Dialer, deadline: Duration) -> Dialing<'a> {
    Box::pin(dial_within(follower, dialer, deadline, Mode::Relayed, None))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Direct,
    FullSize,
    Early,
    /// Like `Early` if the peer is [`FAR`] away, and like `Direct` otherwise.
    EarlyIfFar,
    Relayed,
}

/// A connection that is being opened. It is boxed here so that the handshake is compiled once: an `async fn` is
/// compiled again with each program that awaits it.
pub type Dialing<'a> = Pin<Box<dyn Future<Output = Result<Connection, WireError>> + Send + 'a>>;

async fn dial_within(
    address: &str,
    dialer: &Dialer,
    deadline: Duration,
    mode: Mode,
    observer: Option<Observer>,
) -> Result<Connection, WireError> {
    let (role, begun) = (dialer.target.role, Instant::now());
    let timed_out = |limit: Duration| {
        let message = format!(
            "the connection to {role} at {address} timed out after {} ms",
            limit.as_millis()
        );
        WireError::new(ErrorCode::Timeout, message)
    };
    let connected = timeout(
        deadline,
        first::connect(address, role, mode == Mode::FullSize, deadline, observer),
    )
    .await;
    let (socket, round_trip) = connected.map_err(|_| timed_out(deadline))??;
    let deadline = timeout_for(deadline, 2 * round_trip);
    let mode = match mode {
        Mode::EarlyIfFar if round_trip >= FAR => Mode::Early,
        other => other,
    };
    let handshake = client_handshake(socket, address, dialer, mode);
    let connection = timeout(deadline.saturating_sub(begun.elapsed()), handshake).await;
    connection.map_err(|_| timed_out(deadline))?
}

async fn client_handshake(
    socket: TcpStream,
    address: &str,
    dialer: &Dialer,
    mode: Mode,
) -> Result<Connection, WireError> {
    let has_dialed_tls = dialer.tls.knowledge().dials_tls();
    let link = Link::dial(socket, address, has_dialed_tls).await?;
    let (link, address, relay) = match mode {
        Mode::Direct | Mode::FullSize | Mode::Early | Mode::EarlyIfFar => (link, address.to_owned(), None),
        Mode::Relayed => {
            let (link, leader) = Box::pin(open_relay(link, address, dialer)).await?;
            (link, leader, Some(address.to_owned()))
        }
    };
    let (mut link, challenge, proof) = greet(link, &address, dialer).await?;
    link.send(Kind::Proof, &proof).await?;
    if mode != Mode::Early {
        link.receive::<Answer<()>>(Kind::Welcome).await??;
    }
    let peer = Peer {
        introduction: challenge.from,
        version: challenge.version,
        address,
        relay,
        is_encrypted: link.is_encrypted(),
        ticket_expires: None,
    };
    let setup = Setup {
        side: Side::Dialer,
        policy: dialer.tls.clone(),
        has_dialed_tls,
        is_master: dialer.identity.role == Role::Master,
        // The key proves the role that was dialled, not the one that the peer names.
        is_peer_master: dialer.target.role == Role::Master,
        awaits_welcome: mode == Mode::Early,
    };
    Ok(Connection::start(peer, setup, link, None))
}

/// Asks `follower` to relay `link`. Returns the link to the leader, and the leader's address.
async fn open_relay(link: Link, follower: &str, dialer: &Dialer) -> Result<(Link, String), WireError> {
    let (mut link, _, proof) = greet(link, follower, dialer).await?;
    link.send(Kind::Relay, &(proof, MachineTag::own())).await?;
    let leader = link.receive::<Answer<String>>(Kind::Welcome).await??;
    let with_tls = link.is_encrypted();
    Ok((link.redial(&leader, with_tls).await?, leader))
}

/// Sends the hello, and verifies the acceptor's proof. Returns the link, the challenge, and the proof to answer it with.
async fn greet(mut link: Link, address: &str, dialer: &Dialer) -> Result<(Link, Challenge, Proof), WireError> {
    let hello = Hello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        cluster: dialer.cluster,
        from: introduction(&dialer.identity, dialer.boot, dialer.incarnation),
        target: dialer.target.clone(),
        ticket: dialer.ticket.clone(),
    };
    link.send(Kind::Hello, &hello).await?;
    let mut answer = link.next().await?;
    if answer.kind == Kind::StartTls && !link.is_encrypted() {
        link = link.redial(address, true).await?;
        link.send(Kind::Hello, &hello).await?;
        answer = link.next().await?;
    }
    // Whoever answers at the address can refuse, without any proof.
    let challenge = link.decode::<Answer<Challenge>>(&answer, Kind::Challenge)?;
    let challenge = challenge.map_err(WireError::into_printable)?;
    let transcript = link.transcript(&hello, challenge.version, &challenge.from);
    if !transcript.proves(&dialer.key, Purpose::ProofOfAcceptor, &challenge.proof) {
        return Err(WireError::new(
            ErrorCode::WrongKey,
            format!(
                "authentication failed: the key for {} does not match the key that {address} expects",
                dialer.identity
            ),
        )
        .why(match link.is_encrypted() {
            true => {
                "the key file was not issued for this cluster and id, the server has a different root key, or a proxy on the \
                 way decrypts the connection"
            }
            false => {
                "the key file belongs to another cluster or another id, or was not issued with this cluster's root key"
            }
        })
        .help("use the key file that was issued for this cluster"));
    }
    check_level(&challenge.from)?;
    let proof = transcript.prove(&dialer.key, Purpose::ProofOfDialer);
    Ok((link, challenge, Proof { proof }))
}

/// What an authenticated peer of a master wants.
#[derive(Debug)]
pub enum Accepted {
    /// A connection to this master, with the frames of the streams that the peer opens.
    Connection(Connection, Incoming),
    /// To be relayed to the leader.
    Relay(Box<RelayRequest>),
}

impl Accepted {
    pub(super) fn into_connection(self) -> Result<(Connection, Incoming), WireError> {
        match self {
            Self::Connection(connection, incoming) => Ok((connection, incoming)),
            Self::Relay(request) => Err(broken(&request.peer.address, &"this server does not relay")),
        }
    }
}

/// Runs the handshake with a peer that has connected. Returns the connection and the frames of the streams that the
/// peer opens on it.
///
/// # Errors
/// The reason why there is no connection, which is sent to the peer where that is possible.
pub async fn accept(socket: TcpStream, acceptor: &Acceptor) -> Result<(Connection, Incoming), WireError> {
    accept_if(socket, acceptor, false, |_| Ok(()))
        .await?
        .0
        .into_connection()
}

/// Runs the handshake with a timeout. `take` is called when the peer has proved its identity, and can still refuse it.
/// With `relays`, the server accepts connections that another one has relayed.
pub(super) async fn accept_if<T>(
    socket: TcpStream,
    acceptor: &Acceptor,
    relays: bool,
    take: impl FnOnce(&Identity) -> Result<T, WireError>,
) -> Result<(Accepted, T), WireError> {
    timeout(HANDSHAKE_MAX, server_handshake(socket, acceptor, relays, take))
        .await
        .unwrap_or_else(|_| {
            Err(WireError::new(
                ErrorCode::Timeout,
                format!("the peer did not authenticate within {HANDSHAKE_MS_MAX} ms"),
            ))
        })
}

async fn server_handshake<T>(
    socket: TcpStream,
    acceptor: &Acceptor,
    relays: bool,
    take: impl FnOnce(&Identity) -> Result<T, WireError>,
) -> Result<(Accepted, T), WireError> {
    let address = socket
        .peer_addr()
        .map_or_else(|_| "an unknown address".to_owned(), |address| address.to_string());
    let (mut link, hello, origin) = receive_hello(socket, &address, &acceptor.tls, relays).await?;
    let admitted = check_target(&hello, acceptor.cluster, &acceptor.identity)
        .and_then(|()| check_level(&hello.from))
        .and_then(|()| check_encryption(&link, &hello, &acceptor.tls))
        .and_then(|()| choose_version(&hello))
        .and_then(|version| Ok((version, (acceptor.admit)(&hello)?)));
    let (version, key) = match admitted {
        Ok(admitted) => admitted,
        Err(error) => return Err(link.refuse(Kind::Challenge, error).await),
    };
    let from = introduction(&acceptor.identity, acceptor.boot, acceptor.incarnation);
    let transcript = link.transcript(&hello, version, &from);
    let proof = transcript.prove(&key, Purpose::ProofOfAcceptor);
    link.send(Kind::Challenge, &Answer::Ok(Challenge { version, from, proof }))
        .await?;
    let frame = link.next().await?;
    let (proof, relay_for) = if frame.kind == Kind::Relay && origin.is_none() {
        let (proof, tag) = link.decode::<(Proof, MachineTag)>(&frame, Kind::Relay)?;
        (proof, Some(tag))
    } else {
        (link.decode::<Proof>(&frame, Kind::Proof)?, None)
    };
    if !transcript.proves(&key, Purpose::ProofOfDialer, &proof.proof) {
        let message = format!(
            "authentication failed: {} at {address} has the wrong key",
            hello.from.identity
        );
        let error = WireError::new(ErrorCode::WrongKey, message);
        return Err(link.refuse(Kind::Welcome, error).await);
    }
    let identity = &hello.from.identity;
    let checked = acceptor.check.as_ref().map_or(Ok(()), |check| check(identity));
    let taken = match checked.and_then(|()| take(identity)) {
        Ok(taken) => taken,
        Err(error) => return Err(link.refuse(Kind::Welcome, error).await),
    };
    let setup = Setup {
        side: Side::Acceptor,
        policy: acceptor.tls.clone(),
        has_dialed_tls: false,
        is_master: acceptor.identity.role == Role::Master,
        is_peer_master: identity.role == Role::Master,
        awaits_welcome: false,
    };
    let peer = Peer {
        introduction: hello.from,
        version,
        relay: origin.map(|_| address.clone()),
        address: origin.map_or(address, |origin| origin.to_string()),
        is_encrypted: link.is_encrypted(),
        ticket_expires: hello.ticket.map(|ticket| ticket.expires),
    };
    if let Some(tag) = relay_for {
        return Ok((Accepted::Relay(Box::new(RelayRequest { peer, tag, link })), taken));
    }
    link.send(Kind::Welcome, &Answer::Ok(())).await?;
    let (sender, incoming) = mpsc::channel(SEND_QUEUE_FRAMES);
    let connection = Connection::start(peer, setup, link, Some(sender));
    Ok((Accepted::Connection(connection, incoming), taken))
}

/// Returns the link, the peer's hello, and the peer's address if a relay has stated one.
/// A plain peer that should use TLS is asked to begin again.
async fn receive_hello(
    socket: TcpStream,
    address: &str,
    policy: &TlsPolicy,
    relays: bool,
) -> Result<(Link, Hello, Option<SocketAddr>), WireError> {
    let mut link = Link::accept(socket, address).await?;
    let (mut frame, mut origin) = (link.next().await?, None);
    if relays && frame.kind == Kind::Relayed {
        let stated = link.decode::<String>(&frame, Kind::Relayed)?.parse::<SocketAddr>();
        origin = Some(stated.map_err(|error| broken(address, &error))?);
        link.send(Kind::Relayed, &()).await?;
        link = Link::accept(link.into_socket()?, address).await?;
        frame = link.next().await?;
    }
    let mut hello: Hello = link.decode(&frame, Kind::Hello)?;
    // A peer that is too old is refused on this link, because it may not know TLS.
    if !link.is_encrypted() && policy.knowledge().demands_tls() && check_level(&hello.from).is_ok() {
        link.send(Kind::StartTls, &()).await?;
        link = Link::accept(link.into_socket()?, address).await?;
        hello = link.receive(Kind::Hello).await?;
    }
    Ok((link, hello, origin))
}

/// Refuses a plain peer, unless the mode allows it. Such a peer never gets a proof that it could pass on.
fn check_encryption(link: &Link, hello: &Hello, policy: &TlsPolicy) -> Result<(), WireError> {
    if link.is_encrypted() || !policy.knowledge().demands_tls() {
        return Ok(());
    }
    // The mode has changed this moment, or the peer has ignored the request to begin again.
    let message = format!("{} must connect again with TLS", hello.from.identity);
    Err(WireError::new(ErrorCode::Unreachable, message))
}
