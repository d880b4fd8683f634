//! A follower's side of a relay, which carries the bytes of a peer that cannot reach the leader **[format]**.
//!
//! ```text
//! dialer   → follower  Hello, and then Relay in place of Proof: the proof and the machine's tag
//! follower → leader    Relayed: the dialer's address
//! leader   → follower  Relayed, without a message
//! follower → dialer    Welcome: the leader's address              or an error
//! ```
//!
//! The follower then only copies bytes. The dialer begins a new handshake, so TLS, keys and rights apply from end to end.

use std::io::{self, IoSlice};
use std::time::Duration;

use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::connection::Peer;
use super::first;
use super::link::Link;
use super::liveness::segments::Sender;
use super::liveness::{Gauge, Watchdog};
use crate::error::{ErrorCode, WireError};
use crate::frame::Kind;
use crate::host::machine::MachineTag;
use crate::keys::Role;
use crate::limits::HANDSHAKE_MS_MAX;
use crate::messages::Answer;

const BUFFER_BYTES: usize = 8 << 10;

/// An authenticated peer that asks to be connected to the leader.
#[derive(derive_more::Debug)]
#[debug("RelayRequest({peer:?})")]
pub struct RelayRequest {
    pub(super) peer: Peer,
    pub(super) tag: MachineTag,
    pub(super) link: Link,
}

impl RelayRequest {
    /// Returns the peer that asks.
    #[must_use]
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns the tag that the peer has stated for its machine.
    #[must_use]
    pub fn tag(&self) -> MachineTag {
        self.tag
    }

    /// Tells the peer why it is not relayed.
    pub async fn refuse(mut self, error: WireError) {
        self.link.refuse(Kind::Welcome, error).await;
    }

    /// Connects the peer to the client address `leader`, and copies bytes until one side ends. Drop the future to end the relay.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] if the leader cannot be reached. It is no error if the relay fails later.
    pub async fn forward(mut self, leader: &str) -> Result<(), WireError> {
        let failed =
            |why: &str| WireError::new(ErrorCode::Unreachable, why).in_step(format!("cannot relay to {leader}"));
        let deadline = Duration::from_millis(HANDSHAKE_MS_MAX);
        let opening = Box::pin(async {
            let (socket, _) = first::connect(leader, Role::Master, false, deadline, None).await?;
            let mut onward = Link::dial(socket, leader, false).await?;
            onward.send(Kind::Relayed, &self.peer.address).await?;
            onward.receive::<()>(Kind::Relayed).await?;
            onward.into_socket()
        });
        let onward = match tokio::time::timeout(deadline, opening).await {
            Ok(Ok(onward)) => onward,
            Ok(Err(error)) => return Err(self.link.refuse(Kind::Welcome, failed(&error.message)).await),
            Err(_) => return Err(self.link.refuse(Kind::Welcome, failed("it does not respond")).await),
        };
        self.link.send(Kind::Welcome, &Answer::Ok(leader)).await?;
        if let Err(error) = copy(self.link.into_socket()?, onward).await {
            tracing::debug!(peer = %self.peer, %error, "a relayed connection failed");
        }
        Ok(())
    }
}

/// Copies bytes in both directions. The peer can only watch its own hop, so the hop to the leader is watched here.
async fn copy(peer: TcpStream, leader: TcpStream) -> io::Result<()> {
    let watchdog = Watchdog::new(Gauge::new(&leader, CancellationToken::new()), true, None);
    // This one only extends the kernel's limit for a peer that does not read.
    let lenient = Watchdog::new(Gauge::new(&peer, CancellationToken::new()), false, None);
    let (wrote, answered) = (Notify::new(), Notify::new());
    tokio::select! {
        copied = copy_one_way(&peer, &leader, || wrote.notify_one()) => copied,
        copied = copy_one_way(&leader, &peer, || answered.notify_one()) => copied,
        error = lenient.run(&peer, &answered) => Err(error),
        error = watchdog.run(&leader, &wrote) => Err(error),
    }
}

async fn copy_one_way(from: &TcpStream, to: &TcpStream, wrote: impl Fn()) -> io::Result<()> {
    let (mut buffer, sender) = (vec![0; BUFFER_BYTES], Sender::new(to));
    loop {
        let length = from
            .async_io(Interest::READABLE, || Ok(rustix::io::read(from, &mut buffer[..])?))
            .await?;
        if length == 0 {
            return Ok(());
        }
        let mut rest = &buffer[..length];
        while !rest.is_empty() {
            let sent = to
                .async_io(Interest::WRITABLE, || sender.send(&[IoSlice::new(rest)]))
                .await?;
            rest = &rest[sent..];
            wrote();
        }
    }
}
