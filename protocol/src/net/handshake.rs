//! Opening and accepting connections: TCP, then the handshake of [`crate::hello`].

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

use super::connection::{Connection, Incoming, Peer, Side};
use super::first;
use super::reader::FrameReader;
use crate::buffer::Pool;
use crate::error::{ErrorCode, WireError};
use crate::frame::{FrameLimits, Head, Kind};
use crate::hello::{
    Challenge, Hello, LEVEL_FIRST, LEVEL_MAX, PeerInfo, Proof, Target, Transcript, VERSION_MAX, VERSION_MIN,
    check_target, choose_version,
};
use crate::ids::{ClusterId, Incarnation};
use crate::keys::{Identity, Key, Purpose, Ticket};
use crate::limits::{HANDSHAKE_MS_MAX, SEND_QUEUE_FRAMES, UNACKNOWLEDGED_MS_MAX};
use crate::messages::{Answer, decode, encode_for};

/// Bytes of unused payload buffers that each process keeps: the windows of a few streams.
const POOL_BYTES: usize = 32 << 20;

/// Returns the pool of the process: buffers must outlive connections, or each new connection pays the first touch
/// again.
fn pool() -> &'static Pool {
    static POOL: std::sync::OnceLock<Pool> = std::sync::OnceLock::new();
    POOL.get_or_init(|| Pool::new(POOL_BYTES))
}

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
}

/// Returns the key that the sender of a [`Hello`] must prove, or the reason why it may not connect, which is sent to it.
pub type Admit = dyn Fn(&Hello) -> Result<Key, WireError> + Send + Sync;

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
    let mut link = HandshakeSocket::new(socket, address)?;
    let hello = Hello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        cluster: dialer.cluster,
        from: introduction(&dialer.identity, dialer.boot, dialer.incarnation),
        target: dialer.target.clone(),
        ticket: dialer.ticket.clone(),
    };
    link.send(Kind::Hello, &hello).await?;
    let challenge: Challenge = link.receive::<Answer<Challenge>>(Kind::Challenge).await??;
    let transcript = Transcript::new(&hello, challenge.version, &challenge.from);
    if !transcript.proves(&dialer.key, Purpose::ProofOfAcceptor, &challenge.proof) {
        return Err(WireError::new(
            ErrorCode::WrongKey,
            format!(
                "authentication failed: the key for {} does not match the key that {address} expects",
                dialer.identity
            ),
        )
        .why("the key file belongs to another cluster or another id, or was not issued with this cluster's root key")
        .help("use the key file that was issued for this cluster"));
    }
    let proof = transcript.prove(&dialer.key, Purpose::ProofOfDialer);
    link.send(Kind::Proof, &Proof { proof }).await?;
    link.receive::<Answer<()>>(Kind::Welcome).await??;
    let peer = Peer {
        introduction: challenge.from,
        version: challenge.version,
        address: address.to_owned(),
    };
    Ok(Connection::start(peer, Side::Dialer, link.reader, link.writer, None))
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
    let mut link = HandshakeSocket::new(socket, &address)?;
    let hello: Hello = link.receive(Kind::Hello).await?;
    let admitted = check_target(&hello, acceptor.cluster, &acceptor.identity)
        .and_then(|()| choose_version(&hello))
        .and_then(|version| Ok((version, (acceptor.admit)(&hello)?)));
    let (version, key) = match admitted {
        Ok(admitted) => admitted,
        Err(error) => return Err(link.refuse(Kind::Challenge, error).await),
    };
    let from = introduction(&acceptor.identity, acceptor.boot, acceptor.incarnation);
    let transcript = Transcript::new(&hello, version, &from);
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
    let taken = match take(&hello.from.identity) {
        Ok(taken) => taken,
        Err(error) => return Err(link.refuse(Kind::Welcome, error).await),
    };
    link.send(Kind::Welcome, &Answer::Ok(())).await?;
    let peer = Peer {
        introduction: hello.from,
        version,
        address,
    };
    let (sender, incoming) = mpsc::channel(SEND_QUEUE_FRAMES);
    let connection = Connection::start(peer, Side::Acceptor, link.reader, link.writer, Some(sender));
    Ok((connection, incoming, taken))
}

/// A socket during its handshake.
struct HandshakeSocket {
    reader: FrameReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    address: String,
}

impl HandshakeSocket {
    fn new(socket: TcpStream, address: &str) -> Result<Self, WireError> {
        // The writer puts small frames together already; if the kernel waited for more, that would only add latency.
        socket.set_nodelay(true).map_err(|error| broken(address, &error))?;
        // A machine that is gone answers nothing at all: without this the kernel repeats the bytes for a quarter of an
        // hour.
        rustix::net::sockopt::set_tcp_user_timeout(&socket, UNACKNOWLEDGED_MS_MAX)
            .map_err(|error| broken(address, &error))?;
        let (read_half, writer) = socket.into_split();
        Ok(Self {
            reader: FrameReader::new(read_half, pool().clone()),
            writer,
            address: address.to_owned(),
        })
    }

    async fn send<M: Serialize>(&mut self, kind: Kind, message: &M) -> Result<(), WireError> {
        let mut bytes = bytes::BytesMut::new();
        // The peer's level is not proved yet, so it gets only error codes that every release knows.
        Head::write(kind, 0, 0, &encode_for(LEVEL_FIRST, message), 0, &mut bytes);
        let written = self.writer.write_all(&bytes).await;
        written.map_err(|error| broken(&self.address, &error))
    }

    /// Sends `error` as the answer of this kind, and returns it, or why it could not be sent. An error has the same
    /// bytes in every answer.
    async fn refuse(&mut self, kind: Kind, error: WireError) -> WireError {
        let sent = self.send(kind, &Answer::<()>::Err(error.clone())).await;
        sent.err().unwrap_or(error)
    }

    async fn receive<M: DeserializeOwned>(&mut self, kind: Kind) -> Result<M, WireError> {
        let frame = self
            .reader
            .next(FrameLimits::HELLO)
            .await
            .map_err(|error| broken(&self.address, &error))?
            .ok_or_else(|| broken(&self.address, &"the peer closed the connection"))?;
        if frame.kind != kind {
            return Err(broken(
                &self.address,
                &format!("expected a {kind:?} frame, but received {:?}", frame.kind),
            ));
        }
        decode(&frame.message).map_err(|error| broken(&self.address, &error))
    }
}

fn broken(address: &str, why: &dyn std::fmt::Display) -> WireError {
    WireError::new(
        ErrorCode::Unreachable,
        format!("cannot complete the handshake with {address}: {why}"),
    )
}
