//! A socket during its handshake: it exchanges single frames, and can switch to TLS.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::liveness::is_loopback;
use super::reader::FrameReader;
use super::tls::{self, ReadHalf, Session};
use super::writer::WriteHalf;
use crate::buffer::Pool;
use crate::error::{ErrorCode, WireError};
use crate::frame::{Frame, FrameLimits, Head, Kind};
use crate::hello::{Hello, PeerInfo, Transcript};
use crate::limits::UNACKNOWLEDGED_MS_MAX;
use crate::messages::{Answer, decode, encode};

/// Bytes of unused payload buffers that each process keeps: the windows of a few streams.
const POOL_BYTES: usize = 32 << 20;
/// The kernel's keep-alives stop firewalls from forgetting an idle connection, and wake neither process.
const KEEP_ALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(5))
    .with_interval(Duration::from_secs(1));

/// Returns the pool of the process: buffers must outlive connections, or each new connection pays the first touch
/// again.
fn pool() -> &'static Pool {
    static POOL: std::sync::OnceLock<Pool> = std::sync::OnceLock::new();
    POOL.get_or_init(|| Pool::new(POOL_BYTES))
}

/// A socket during its handshake.
pub(super) struct Link {
    pub(super) reader: FrameReader<ReadHalf>,
    pub(super) writer: WriteHalf,
    address: String,
    /// The channel binding, if the link uses TLS.
    binding: Option<[u8; 32]>,
}

impl Link {
    /// Returns the dialer's end of `socket`.
    pub(super) async fn dial(mut socket: TcpStream, address: &str, with_tls: bool) -> Result<Self, WireError> {
        configure(&socket).map_err(|error| broken(address, &error))?;
        if !with_tls {
            return Self::new(socket, address, None);
        }
        let session = Session::connect(&mut socket).await.map_err(|error| {
            let why = format!("TLS failed: {error}; the server may be stopping, or run a release older than 0.2.0");
            broken(address, &why)
        })?;
        Self::new(socket, address, Some(session))
    }

    /// Returns the acceptor's end of `socket`. It uses TLS if the peer's first byte says so.
    pub(super) async fn accept(mut socket: TcpStream, address: &str) -> Result<Self, WireError> {
        let session = async {
            configure(&socket)?;
            let mut first = [0];
            socket.peek(&mut first).await?;
            match first {
                [tls::FIRST_BYTE] => Session::accept(&mut socket).await.map(Some),
                _ => Ok(None),
            }
        };
        let session = session.await.map_err(|error| broken(address, &error))?;
        Self::new(socket, address, session)
    }

    fn new(socket: TcpStream, address: &str, session: Option<Session>) -> Result<Self, WireError> {
        let binding = session.as_ref().map(Session::binding).transpose();
        let (read_half, socket) = socket.into_split();
        let read_half = ReadHalf::new(read_half, session.clone(), pool().clone());
        Ok(Self {
            reader: FrameReader::new(read_half, pool().clone()),
            writer: WriteHalf {
                socket,
                session,
                pool: pool().clone(),
            },
            address: address.to_owned(),
            binding: binding.map_err(|error| broken(address, &error))?,
        })
    }

    /// Returns the socket, to begin again with TLS or through a relay. Bytes that were read ahead are discarded, so
    /// that plain ones cannot pass for encrypted ones.
    pub(super) fn into_socket(self) -> Result<TcpStream, WireError> {
        let socket = self.reader.into_half().socket.reunite(self.writer.socket);
        socket.map_err(|error| broken(&self.address, &error))
    }

    /// Makes a link that the dialer has opened begin again on the same socket.
    pub(super) async fn redial(self, address: &str, with_tls: bool) -> Result<Self, WireError> {
        Self::dial(self.into_socket()?, address, with_tls).await
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.binding.is_some()
    }

    /// Returns what the proofs on this link cover.
    pub(super) fn transcript(&self, hello: &Hello, version: u16, acceptor: &PeerInfo) -> Transcript {
        let transcript = Transcript::new(hello, version, acceptor);
        match &self.binding {
            Some(binding) => transcript.bound_to(binding),
            None => transcript,
        }
    }

    pub(super) async fn send<M: Serialize>(&mut self, kind: Kind, message: &M) -> Result<(), WireError> {
        let mut bytes = bytes::BytesMut::new();
        Head::write(kind, 0, 0, &encode(message), 0, &mut bytes);
        let written = self.writer.write(&bytes).await;
        written.map_err(|error| broken(&self.address, &error))
    }

    /// Sends `error` as the answer of this kind, and returns it, or why it could not be sent. An error has the same
    /// bytes in every answer.
    pub(super) async fn refuse(&mut self, kind: Kind, error: WireError) -> WireError {
        let sent = self.send(kind, &Answer::<()>::Err(error.clone())).await;
        sent.err().unwrap_or(error)
    }

    pub(super) async fn receive<M: DeserializeOwned>(&mut self, kind: Kind) -> Result<M, WireError> {
        let frame = self.next().await?;
        self.decode(&frame, kind)
    }

    pub(super) async fn next(&mut self) -> Result<Frame, WireError> {
        let frame = self.reader.next(FrameLimits::HELLO).await;
        frame
            .map_err(|error| broken(&self.address, &error))?
            .ok_or_else(|| broken(&self.address, &"the peer closed the connection"))
    }

    /// Returns the message of `frame`, which must be of this kind.
    pub(super) fn decode<M: DeserializeOwned>(&self, frame: &Frame, kind: Kind) -> Result<M, WireError> {
        if frame.kind != kind {
            return Err(broken(
                &self.address,
                &format!("expected a {kind:?} frame, but received {:?}", frame.kind),
            ));
        }
        decode(&frame.message).map_err(|error| broken(&self.address, &error))
    }
}

fn configure(socket: &TcpStream) -> std::io::Result<()> {
    // The writer puts small frames together already; if the kernel waited for more, that would only add latency.
    socket.set_nodelay(true)?;
    if socket.peer_addr().is_ok_and(|peer| !is_loopback(peer)) {
        SockRef::from(socket).set_tcp_keepalive(&KEEP_ALIVE)?;
    }
    // A machine that is gone answers nothing at all: without this the kernel repeats the bytes for a quarter of an hour.
    Ok(rustix::net::sockopt::set_tcp_user_timeout(
        socket,
        UNACKNOWLEDGED_MS_MAX,
    )?)
}

pub(super) fn broken(address: &str, why: &dyn std::fmt::Display) -> WireError {
    WireError::new(ErrorCode::Unreachable, why.to_string())
        .in_step(format!("cannot complete the handshake with {address}"))
}
