//! Dialing without waiting for the welcome, and dialing through a relay.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::link::Link;
use super::tests::{HANG_TIMEOUT, acceptor, client_key, dialer};
use super::{
    Accepted, Acceptor, ByRole, Connection, ConnectionLimiter, Handshakes, Incoming, RelayRequest, accept, dial,
    dial_early, dial_relayed,
};
use crate::error::{ErrorCause, ErrorCode, WireError};
use crate::frame::Kind;
use crate::messages::Answer;
use crate::tls::{TlsMode, TlsSetting};

struct Master {
    listener: TcpListener,
    address: String,
    acceptor: Acceptor,
}

impl Master {
    async fn new(id: &str, mode: TlsMode) -> Self {
        let (listener, mut acceptor) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), acceptor());
        acceptor.identity.id = id.into();
        acceptor.tls.learn(TlsSetting {
            mode,
            version: 1,
            ..TlsSetting::UNSET
        });
        let address = listener.local_addr().unwrap().to_string();
        Self {
            listener,
            address,
            acceptor,
        }
    }

    async fn refusing() -> Self {
        let mut master = Self::new("1", TlsMode::Require).await;
        master.acceptor.check = Some(Arc::new(|_| Err(WireError::new(ErrorCode::WrongKey, "revoked"))));
        master
    }

    async fn socket(&self) -> TcpStream {
        self.listener.accept().await.unwrap().0
    }

    async fn accept(&self) -> Result<Accepted, WireError> {
        let limiter = ConnectionLimiter::new(ByRole::default());
        let accepting = Handshakes::default().accept_or_relay(self.socket().await, &self.acceptor, &limiter);
        Ok(accepting.await?.0)
    }

    async fn relay_request(&self) -> Box<RelayRequest> {
        match self.accept().await {
            Ok(Accepted::Relay(request)) => request,
            other => panic!("{other:?}"),
        }
    }

    /// Accepts a connection, and answers its first call with the call's payload.
    async fn echo(&self) -> (Connection, Incoming) {
        let (connection, mut incoming) = self.accept().await.unwrap().into_connection().unwrap();
        let frame = incoming.recv().await.unwrap();
        connection
            .answer(Kind::MasterResponse, frame.stream, &Answer::Ok(()), frame.payload)
            .await
            .unwrap();
        (connection, incoming)
    }
}

async fn call(connection: &Connection, length: usize) -> Result<(), WireError> {
    let payload = Bytes::from_iter((0..length).map(|at| (at % 251) as u8));
    let ((), echoed) = connection
        .call(Kind::MasterRequest, &(), payload.clone(), HANG_TIMEOUT)
        .await?;
    assert!(echoed == payload);
    Ok(())
}

async fn dial_without_welcome(address: &str) -> Connection {
    dial_early(address, &dialer(client_key()), HANG_TIMEOUT, Arc::new(|_| ()))
        .await
        .unwrap()
}

/// TCP takes the first round trip, and the answer ends the fifth. So the request must arrive after only three replies.
#[gabion_simulated_kernel::test]
async fn the_first_request_with_tls_leaves_in_the_fifth_round_trip() {
    let (proxy, master) = (
        Master::new("0", TlsMode::Off).await,
        Master::new("1", TlsMode::Require).await,
    );
    let forwarding = async {
        let (mut from_dialer, mut to_dialer) = proxy.socket().await.into_split();
        let (mut from_master, mut to_master) = TcpStream::connect(&master.address).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_dialer, &mut to_master).await });
        let mut reply = vec![0; 1 << 16];
        for _ in 0..3 {
            // A reply can arrive in pieces. This delay plays the round trip, within which all of them arrive.
            tokio::time::sleep(Duration::from_millis(100)).await;
            let length = from_master.read(&mut reply).await.unwrap();
            to_dialer.write_all(&reply[..length]).await.unwrap();
        }
        (from_master, to_dialer)
    };
    let asking = async { call(&dial_without_welcome(&proxy.address).await, 1).await };
    tokio::select! {
        ended = async { tokio::join!(forwarding, asking).1 } => panic!("{ended:?}"),
        (served, _) = master.echo() => assert!(served.peer().is_encrypted),
    }
}

#[gabion_simulated_kernel::test]
async fn an_early_dialer_learns_why_it_is_refused() {
    let master = Master::refusing().await;
    for length in [0, 4 << 20] {
        let asking = async {
            let connection = dial_without_welcome(&master.address).await;
            call(&connection, length).await.unwrap_err();
            assert_eq!(connection.welcomed().await.unwrap_err().message, "revoked");
            assert!(connection.is_closed() && !connection.is_broken());
        };
        tokio::join!(asking, master.accept()).1.unwrap_err();
    }
}

#[gabion_simulated_kernel::test]
async fn a_refused_connection_is_not_a_broken_path() {
    let unused = tokio::net::TcpSocket::new_v4().unwrap();
    unused.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = unused.local_addr().unwrap().to_string();
    let error = dial(&address, &dialer(client_key()), HANG_TIMEOUT).await.unwrap_err();
    assert_eq!(
        (error.code, error.is(ErrorCause::BrokenPath)),
        (ErrorCode::Unreachable, false)
    );
}

#[gabion_simulated_kernel::test]
async fn a_relay_connects_a_peer_to_the_leader_until_it_is_dropped() {
    for mode in [TlsMode::Off, TlsMode::Require] {
        let (follower, leader) = (Master::new("1", mode).await, Master::new("2", mode).await);
        let relaying = async {
            let (request, address) = (follower.relay_request().await, leader.address.clone());
            let origin = request.peer().address.clone();
            (origin, tokio::spawn(async move { request.forward(&address).await }))
        };
        let asking = async {
            let connection = dial_relayed(&follower.address, &dialer(client_key()), HANG_TIMEOUT)
                .await
                .unwrap();
            call(&connection, 1 << 20).await.unwrap();
            connection
        };
        let ((origin, relay), dialed, (served, _incoming)) = tokio::join!(relaying, asking, leader.echo());
        assert_eq!(
            dialed.peer().to_string(),
            format!(
                "{} at {} through {}",
                leader.acceptor.identity, leader.address, follower.address
            )
        );
        assert_eq!(served.peer().address, origin);
        assert!(served.peer().relay.as_ref().is_some_and(|relay| *relay != origin));
        assert_eq!(served.peer().is_encrypted, mode == TlsMode::Require);
        relay.abort();
        tokio::join!(dialed.closed(), served.closed());
    }
}

#[gabion_simulated_kernel::test]
async fn the_follower_and_the_leader_each_check_the_key() {
    let (strict, lenient) = (Master::refusing().await, Master::new("2", TlsMode::Require).await);
    let dialer = dialer(client_key());
    let (dialed, accepted) = tokio::join!(dial_relayed(&strict.address, &dialer, HANG_TIMEOUT), strict.accept());
    assert_eq!(dialed.unwrap_err(), accepted.unwrap_err());
    let relaying = async { lenient.relay_request().await.forward(&strict.address).await };
    let (dialed, _, _) = tokio::join!(
        dial_relayed(&lenient.address, &dialer, HANG_TIMEOUT),
        relaying,
        strict.accept()
    );
    assert_eq!(dialed.unwrap_err().message, "revoked");
}

#[gabion_simulated_kernel::test]
async fn other_servers_accept_no_relayed_connection() {
    let (follower, other) = (
        Master::new("1", TlsMode::Off).await,
        Master::new("2", TlsMode::Off).await,
    );
    let dialer = dialer(client_key());
    let relaying = async { follower.relay_request().await.forward(&other.address).await };
    let accepting = async { accept(other.socket().await, &other.acceptor).await };
    let (dialed, relayed, accepted) = tokio::join!(
        dial_relayed(&follower.address, &dialer, HANG_TIMEOUT),
        relaying,
        accepting
    );
    assert_eq!(dialed.unwrap_err(), relayed.unwrap_err());
    accepted.unwrap_err();
}

#[gabion_simulated_kernel::test]
async fn golden_relayed_frame() {
    let (follower, leader) = (
        Master::new("1", TlsMode::Off).await,
        Master::new("2", TlsMode::Off).await,
    );
    let dialer = dialer(client_key());
    let relaying = async {
        let mut request = follower.relay_request().await;
        request.peer.address = "[::1]:7".into();
        request.forward(&leader.address).await
    };
    let receiving = async { Link::accept(leader.socket().await, "relay").await?.next().await };
    let (_, _, frame) = tokio::join!(
        dial_relayed(&follower.address, &dialer, HANG_TIMEOUT),
        relaying,
        receiving
    );
    let frame = frame.unwrap();
    assert_eq!((Kind::Relay as u8, frame.kind as u8), (9, 10));
    assert_eq!(&frame.message[..], b"\x07[::1]:7");
}
