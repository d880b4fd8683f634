//! Opening and accepting connections: TCP, then TLS if either end wants it, then the handshake of [`crate::hello`].

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::connection::{Connection, Incoming, Peer, Setup, Side};
use super::first;
use super::link::Link;
use super::tls::{TlsPolicy, Verdict};
use crate::error::{ErrorCode, WireError};
use crate::frame::Kind;
use crate::hello::{
    Challenge, Hello, LEVEL_MAX, PeerInfo, Proof, Target, VERSION_MAX, VERSION_MIN, check_target, choose_version,
};
use crate::ids::{ClusterId, Incarnation};
use crate::keys::{Identity, Key, Purpose, Role, Ticket};
use crate::limits::{HANDSHAKE_MS_MAX, SEND_QUEUE_FRAMES};
use crate::messages::Answer;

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

/// Returns the key that the sender of a [`Hello`] must prove, or the reason why it may not connect, which is sent to it.
pub type Admit = dyn Fn(&Hello) -> Result<Key, WireError> + Send + Sync;

/// Returns the reason why a peer that has proved this identity may not connect, if there is one. It is sent to the peer.
pub type Check = dyn Fn(&Identity) -> Result<(), WireError> + Send + Sync;

/// How a server introduces itself when it accepts a connection, and which peers may connect.
#[derive(Clone)]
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

impl std::fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Acceptor")
            .field("identity", &self.identity)
            .finish_non_exhaustive()
    }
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
/// the handshake, in which both peers prove their identity. All this takes `deadline` at most.
///
/// # Errors
/// [`ErrorCode::Unreachable`] if no connection is established or it ends in the handshake; [`ErrorCode::Timeout`] after
/// `deadline`; [`ErrorCode::WrongKey`] if the peer does not hold the key; or the error with which the peer refuses the
/// connection.
pub fn dial<'a>(address: &'a str, dialer: &'a Dialer, deadline: Duration) -> Dialing<'a> {
    Box::pin(dial_within(address, dialer, deadline))
}

/// A connection that is being opened. It is boxed here so that the handshake is compiled once: an `async fn` is
/// compiled again with each program that awaits it.
pub type Dialing<'a> = Pin<Box<dyn Future<Output = Result<Connection, WireError>> + Send + 'a>>;

async fn dial_within(address: &str, dialer: &Dialer, deadline: Duration) -> Result<Connection, WireError> {
    let attempt = async {
        let socket = first::connect(address, deadline).await.map_err(|error| {
            WireError::new(
                ErrorCode::Unreachable,
                format!("cannot connect to {} at {address}: {error}", dialer.target.role),
            )
        })?;
        client_handshake(socket, address, dialer).await
    };
    tokio::time::timeout(deadline, attempt).await.unwrap_or_else(|_| {
        Err(WireError::new(
            ErrorCode::Timeout,
            format!(
                "the connection to {} at {address} timed out after {} ms",
                dialer.target.role,
                deadline.as_millis()
            ),
        ))
    })
}

async fn client_handshake(socket: TcpStream, address: &str, dialer: &Dialer) -> Result<Connection, WireError> {
    let mut link = Link::dial(socket, address, dialer.tls.knowledge().dials_tls()).await?;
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
        link = Link::dial(link.into_socket()?, address, true).await?;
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
    let proof = transcript.prove(&dialer.key, Purpose::ProofOfDialer);
    link.send(Kind::Proof, &Proof { proof }).await?;
    link.receive::<Answer<()>>(Kind::Welcome).await??;
    let peer = Peer {
        introduction: challenge.from,
        version: challenge.version,
        address: address.to_owned(),
        is_encrypted: link.is_encrypted(),
        ticket_expires: None,
    };
    let setup = Setup {
        side: Side::Dialer,
        policy: dialer.tls.clone(),
        is_master: dialer.identity.role == Role::Master,
        // The key proves the role that was dialled, not the one that the peer names.
        is_peer_master: dialer.target.role == Role::Master,
    };
    Ok(Connection::start(peer, setup, link, None))
}

/// Runs the handshake with a peer that has connected. Returns the connection and the frames of the streams that the
/// peer opens on it.
///
/// # Errors
/// The reason why there is no connection, which is sent to the peer where that is possible.
pub async fn accept(socket: TcpStream, acceptor: &Acceptor) -> Result<(Connection, Incoming), WireError> {
    let (connection, incoming, ()) = accept_if(socket, acceptor, |_| Ok(())).await?;
    Ok((connection, incoming))
}

/// Runs the handshake with a timeout. `take` is called when the peer has proved its identity, and can still refuse it.
pub(super) async fn accept_if<T>(
    socket: TcpStream,
    acceptor: &Acceptor,
    take: impl FnOnce(&Identity) -> Result<T, WireError>,
) -> Result<(Connection, Incoming, T), WireError> {
    let deadline = Duration::from_millis(HANDSHAKE_MS_MAX);
    tokio::time::timeout(deadline, server_handshake(socket, acceptor, take))
        .await
        .unwrap_or_else(|_| {
            Err(WireError::new(
                ErrorCode::Timeout,
                format!("the peer did not authenticate within {} ms", deadline.as_millis()),
            ))
        })
}

async fn server_handshake<T>(
    socket: TcpStream,
    acceptor: &Acceptor,
    take: impl FnOnce(&Identity) -> Result<T, WireError>,
) -> Result<(Connection, Incoming, T), WireError> {
    let address = socket
        .peer_addr()
        .map_or_else(|_| "an unknown address".to_owned(), |address| address.to_string());
    let (mut link, hello) = receive_hello(socket, &address, &acceptor.tls).await?;
    let admitted = check_target(&hello, acceptor.cluster, &acceptor.identity)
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
    let proof: Proof = link.receive(Kind::Proof).await?;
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
    link.send(Kind::Welcome, &Answer::Ok(())).await?;
    let setup = Setup {
        side: Side::Acceptor,
        policy: acceptor.tls.clone(),
        is_master: acceptor.identity.role == Role::Master,
        is_peer_master: identity.role == Role::Master,
    };
    let peer = Peer {
        introduction: hello.from,
        version,
        address,
        is_encrypted: link.is_encrypted(),
        ticket_expires: hello.ticket.map(|ticket| ticket.expires),
    };
    let (sender, incoming) = mpsc::channel(SEND_QUEUE_FRAMES);
    let connection = Connection::start(peer, setup, link, Some(sender));
    Ok((connection, incoming, taken))
}

/// Returns the peer's hello, and the link on which it came. A plain peer that should use TLS is asked to begin again.
async fn receive_hello(socket: TcpStream, address: &str, policy: &TlsPolicy) -> Result<(Link, Hello), WireError> {
    let mut link = Link::accept(socket, address).await?;
    let mut hello: Hello = link.receive(Kind::Hello).await?;
    if !link.is_encrypted() && policy.knowledge().verdict(hello.from.level) == Verdict::Encrypt {
        link.send(Kind::StartTls, &()).await?;
        link = Link::accept(link.into_socket()?, address).await?;
        hello = link.receive(Kind::Hello).await?;
    }
    Ok((link, hello))
}

/// Refuses a plain peer, unless the mode allows it. Such a peer never gets a proof that it could pass on.
fn check_encryption(link: &Link, hello: &Hello, policy: &TlsPolicy) -> Result<(), WireError> {
    let who = &hello.from.identity;
    match policy.knowledge().verdict(hello.from.level) {
        _ if link.is_encrypted() => Ok(()),
        Verdict::Serve => Ok(()),
        // The mode has changed this moment, or the peer has ignored the request to begin again.
        Verdict::Encrypt => Err(WireError::new(
            ErrorCode::Unreachable,
            format!("{who} must connect again with TLS"),
        )),
        Verdict::Refuse => Err(WireError::new(
            ErrorCode::WrongVersion,
            format!("this cluster requires TLS, but {who} uses a release of Gabion that does not support it"),
        )
        .help("upgrade this program, or ask an operator to run `gabion admin tls prefer --apply`")),
    }
}
