//! Two ends that negotiate TLS, with and without an attacker between them.

use std::sync::Arc;

use bytes::Bytes;
use tokio::net::{TcpListener, TcpStream};

use super::link::Link;
use super::tests::{HANG_TIMEOUT, acceptor, client_key, dialer, meet};
use super::{Acceptor, Connection, Dialer, TlsPolicy, accept, dial};
use crate::error::{ErrorCode, WireError};
use crate::frame::Kind;
use crate::hello::{Challenge, Hello, Proof};
use crate::keys::Role;
use crate::messages::Answer;
use crate::tls::TlsMode::{self, Off, Prefer, Require};
use crate::tls::TlsSetting;

fn setting(mode: TlsMode, version: u64) -> TlsSetting {
    TlsSetting {
        mode,
        version,
        ..TlsSetting::UNSET
    }
}

fn master(mode: TlsMode) -> Acceptor {
    let master = acceptor();
    master.tls.learn(setting(mode, 1));
    master
}

#[gabion_simulated_kernel::test]
async fn the_mode_or_the_dialer_turns_tls_on() {
    for mode in [Off, Prefer, Require] {
        for (tls, insists) in [(TlsPolicy::default(), false), (TlsPolicy::insisting(), true)] {
            let (dialed, accepted) = meet(
                &Dialer {
                    tls,
                    ..dialer(client_key())
                },
                &master(mode),
            )
            .await;
            let ends = [dialed.unwrap(), accepted.unwrap().0].map(|end| end.peer().is_encrypted);
            assert_eq!(ends, [insists || mode != Off; 2], "{mode}, insists: {insists}");
        }
    }
}

/// Connects `client` to `master`, and makes one call. Returns whether that was encrypted, and whether the connection is retired.
async fn call(client: &Dialer, master: &Acceptor) -> (bool, bool) {
    let (dialed, accepted) = meet(client, master).await;
    let (dialed, (accepted, mut incoming)) = (dialed.unwrap(), accepted.unwrap());
    let serve = async {
        let stream = incoming.recv().await.unwrap().stream;
        accepted
            .answer(Kind::MasterResponse, stream, &Ok(7u8), Bytes::new())
            .await
    };
    let call = dialed.call::<_, u8>(Kind::MasterRequest, &0u8, Bytes::new(), HANG_TIMEOUT);
    tokio::try_join!(call, serve).unwrap();
    (dialed.peer().is_encrypted, dialed.is_retired())
}

#[gabion_simulated_kernel::test]
async fn a_dialer_uses_tls_until_a_master_that_knows_the_mode_has_answered() {
    let cautious = acceptor();
    cautious.tls.be_cautious();
    for (master, is_off) in [
        (acceptor(), true),
        (master(Off), true),
        (master(Require), false),
        (cautious, false),
    ] {
        let mut client = dialer(client_key());
        client.tls = TlsPolicy::starting_with(TlsSetting::UNSET);
        assert_eq!(call(&client, &master).await, (true, is_off));
        // This master never asks for TLS, so only the dialer decides.
        assert_eq!(call(&client, &acceptor()).await.0, !is_off);
    }
}

/// Lets a dialer reach `master` through a relay, which passes the handshake on after `alter` has changed the hello. With
/// `with_tls` the relay speaks TLS to both ends. Returns the dialer's error.
async fn through_relay(master: &Acceptor, with_tls: bool, alter: fn(&mut Hello)) -> Option<WireError> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut dialer = dialer(client_key());
    if with_tls {
        dialer.tls = TlsPolicy::insisting();
    }
    let relay = async {
        let mut front = Link::accept(listener.accept().await.unwrap().0, "dialer").await?;
        let (socket, accepted) = tokio::join!(TcpStream::connect(&address), listener.accept());
        let pass_on = async move {
            let mut back = Link::dial(socket.unwrap(), "master", with_tls).await?;
            let mut hello: Hello = front.receive(Kind::Hello).await?;
            alter(&mut hello);
            back.send(Kind::Hello, &hello).await?;
            let challenge: Answer<Challenge> = back.receive(Kind::Challenge).await?;
            front.send(Kind::Challenge, &challenge).await?;
            back.send(Kind::Proof, &front.receive::<Proof>(Kind::Proof).await?)
                .await?;
            front
                .send(Kind::Welcome, &back.receive::<Answer<()>>(Kind::Welcome).await?)
                .await
        };
        let (_, accepted) = tokio::join!(pass_on, accept(accepted.unwrap().0, master));
        accepted
    };
    let (dialed, accepted) = tokio::join!(dial(&address, &dialer, HANG_TIMEOUT), relay);
    assert_eq!(dialed.is_ok(), accepted.is_ok());
    dialed.err()
}

#[gabion_simulated_kernel::test]
async fn a_relay_that_decrypts_is_found_out() {
    assert_eq!(
        through_relay(&master(Off), false, |_| ()).await,
        None,
        "the relay works"
    );
    let error = through_relay(&master(Prefer), true, |_| ()).await.unwrap();
    assert_eq!(error.code, ErrorCode::WrongKey);
}

#[gabion_simulated_kernel::test]
async fn a_relay_cannot_keep_a_dialer_in_plain() {
    let as_old: fn(&mut Hello) = |hello| hello.from.level = 2;
    let code = async |mode, alter| through_relay(&master(mode), false, alter).await.unwrap().code;
    assert_eq!(code(Prefer, as_old).await, ErrorCode::WrongVersion);
    assert_eq!(code(Require, as_old).await, ErrorCode::WrongVersion);
    assert_eq!(code(Prefer, |_| ()).await, ErrorCode::Unreachable);
}

#[gabion_simulated_kernel::test]
async fn a_release_before_the_previous_one_is_refused() {
    let as_old: fn(&mut Hello) = |hello| hello.from.level = crate::hello::LEVEL_MIN - 1;
    let error = through_relay(&master(Off), false, as_old).await.unwrap();
    assert_eq!(error.code, ErrorCode::WrongVersion);
    assert!(error.message.contains("older than 0.4.0"), "{error}");
}

#[gabion_simulated_kernel::test]
async fn a_change_retires_connections_and_lets_their_calls_complete() {
    let (client, master) = (dialer(client_key()), master(Off));
    for (version, mode) in [(2, Prefer), (3, Off)] {
        let (dialed, accepted) = meet(&client, &master).await;
        let (dialed, (accepted, mut incoming)) = (dialed.unwrap(), accepted.unwrap());
        assert_eq!(dialed.peer().is_encrypted, mode == Off);
        let serve = async {
            let frame = incoming.recv().await.unwrap();
            assert!(!dialed.is_retired());
            master.tls.learn(setting(mode, version));
            tokio::time::timeout(HANG_TIMEOUT, dialed.retired()).await.unwrap();
            accepted
                .answer(Kind::MasterResponse, frame.stream, &Ok(7u8), Bytes::new())
                .await
        };
        let call = dialed.call::<_, u8>(Kind::MasterRequest, &0u8, Bytes::new(), HANG_TIMEOUT);
        assert_eq!(tokio::try_join!(call, serve).unwrap().0.0, 7);
        drop(dialed);
        assert!(incoming.recv().await.is_none(), "it ends when its dialer drops it");
    }
    assert_eq!(client.tls.setting(), setting(Off, 3));
}

/// Sends a setting that would outrank all others, and then a request.
async fn forge_setting(from: &Connection, stream: u64) {
    let forged = setting(Off, u64::MAX);
    from.send_message(Kind::TlsSetting, 0, &forged, Bytes::new())
        .await
        .unwrap();
    from.send_message(Kind::MasterRequest, stream, &0u8, Bytes::new())
        .await
        .unwrap();
}

#[gabion_simulated_kernel::test]
async fn only_a_master_on_an_encrypted_connection_can_change_the_mode() {
    for (mode, role, is_believed) in [
        (Prefer, Role::Master, true),
        (Off, Role::Master, false),
        (Prefer, Role::Chunkserver, false),
    ] {
        let (mut client, mut server) = (dialer(client_key()), master(mode));
        (client.target.role, server.identity.role) = (role, role);
        let (dialed, accepted) = meet(&client, &server).await;
        let (dialed, (accepted, mut incoming)) = (dialed.unwrap(), accepted.unwrap());
        let mut stream = dialed.open_stream(1).unwrap();
        forge_setting(&dialed, stream.id()).await;
        incoming.recv().await.unwrap();
        assert_eq!(server.tls.setting(), setting(mode, 1), "a client is never believed");
        forge_setting(&accepted, stream.id()).await;
        stream.receive().await.unwrap();
        assert_eq!(client.tls.setting().version == u64::MAX, is_believed, "{mode}, {role}");
    }
}

#[gabion_simulated_kernel::test]
async fn a_peer_can_be_refused_after_its_proof() {
    let mut master = master(Prefer);
    master.check = Some(Arc::new(|who| Err(WireError::new(ErrorCode::Fenced, who.id.clone()))));
    let (dialed, accepted) = meet(&dialer(client_key()), &master).await;
    assert_eq!((dialed.unwrap_err().message.as_str(), accepted.is_err()), ("a", true));
    let (dialed, _) = meet(&dialer(crate::keys::Key::from_bytes([6; 32])), &master).await;
    assert_eq!(
        dialed.unwrap_err().code,
        ErrorCode::WrongKey,
        "a stranger learns nothing"
    );
}
