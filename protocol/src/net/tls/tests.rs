//! Our provider against that of rustls, and what the reader and the writer make of a session.

use std::io::{IoSlice, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::config::{client_config, server_config};
use super::{BATCH_BYTES, ReadHalf, Session};
use crate::buffer::Pool;
use crate::frame::{FrameLimits, Kind};
use crate::net::liveness::{Gauge, Watchdog};
use crate::net::reader::read_frames;
use crate::net::writer::{Outgoing, WriteHalf, write_all};

/// Lengths around the ends of a record and of a batch.
const LENGTHS: [usize; 9] = [
    1,
    16_383,
    16_384,
    16_385,
    BATCH_BYTES - 1,
    BATCH_BYTES,
    BATCH_BYTES + 1,
    5,
    700_000,
];

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (dialed, accepted) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), listener.accept());
    (dialed.unwrap(), accepted.unwrap().0)
}

/// Returns bytes that end in zeros at many places, because zeros are also the padding of a record.
fn content(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251 / 3 * (at % 3)) as u8).collect()
}

async fn send(session: &Session, socket: &TcpStream, data: &[u8]) -> std::io::Result<()> {
    session.encrypt(&[IoSlice::new(data)])?;
    session.send_all(socket).await
}

/// Returns the provider that comes with rustls. Release 0.2.0 uses it.
#[allow(deprecated, reason = "it lacks a post-quantum key exchange")]
fn rustls_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn rustls_key() -> Arc<dyn SigningKey> {
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let key = PrivateKeyDer::Pkcs8(pair.serialize_der().into());
    rustls_provider().key_provider.load_private_key(key).unwrap()
}

/// Shows one key, and signs with another.
#[derive(Debug)]
struct Mismatched {
    shown: Arc<dyn SigningKey>,
    signing: Arc<dyn SigningKey>,
}

impl SigningKey for Mismatched {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        self.signing.choose_scheme(offered)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        self.shown.public_key()
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.signing.algorithm()
    }
}

#[tokio::test]
async fn a_handshake_with_a_wrong_signature_fails() {
    let (mut ours, theirs) = sockets().await;
    let (shown, signing) = (rustls_key(), rustls_key());
    let config = server_config(rustls_provider(), Arc::new(Mismatched { shown, signing })).unwrap();
    let accepting = TlsAcceptor::from(Arc::new(config)).accept(theirs);
    let (session, _) = tokio::join!(Session::connect(&mut ours), accepting);
    let error = session.err().unwrap().into_inner().unwrap();
    let expected = rustls::Error::from(rustls::CertificateError::BadSignature);
    assert_eq!(error.downcast_ref(), Some(&expected));
}

#[tokio::test]
async fn the_provider_of_rustls_understands_data_and_key_updates_in_both_roles() {
    for is_client in [true, false] {
        let (mut ours, theirs) = sockets().await;
        let (session, mut theirs): (_, TlsStream<_>) = if is_client {
            let accepting =
                TlsAcceptor::from(Arc::new(server_config(rustls_provider(), rustls_key()).unwrap())).accept(theirs);
            let (session, theirs) = tokio::join!(Session::connect(&mut ours), accepting);
            (session.unwrap(), theirs.unwrap().into())
        } else {
            let name = ServerName::try_from("any").unwrap();
            let connecting =
                TlsConnector::from(Arc::new(client_config(rustls_provider()).unwrap())).connect(name, theirs);
            let (session, theirs) = tokio::join!(Session::accept(&mut ours), connecting);
            (session.unwrap(), theirs.unwrap().into())
        };
        let (read_half, write_half) = ours.into_split();
        let mut read_half = ReadHalf::new(read_half, Some(session.clone()), Pool::new(0));
        for (round, sent) in LENGTHS.map(content).into_iter().enumerate() {
            let mut received = vec![0; sent.len()];
            tokio::try_join!(
                send(&session, write_half.as_ref(), &sent),
                theirs.read_exact(&mut received)
            )
            .unwrap();
            assert!(received == sent, "{} bytes to rustls", sent.len());
            match &mut theirs {
                TlsStream::Client(stream) if round % 2 == 0 => stream.get_mut().1.refresh_traffic_keys().unwrap(),
                TlsStream::Server(stream) if round % 2 == 0 => stream.get_mut().1.refresh_traffic_keys().unwrap(),
                _ => {}
            }
            received.fill(1);
            let sending = async { theirs.write_all(&sent).await.and(theirs.flush().await) };
            tokio::try_join!(sending, read_half.read_exact(&mut received)).unwrap();
            assert!(received == sent, "{} bytes from rustls", sent.len());
        }
        session.close();
        session.send_all(write_half.as_ref()).await.unwrap();
        assert_eq!(theirs.read(&mut [0]).await.unwrap(), 0);
        theirs.shutdown().await.unwrap();
        assert_eq!(read_half.read(&mut [0]).await.unwrap(), 0);
    }
}

/// Returns the sessions and sockets of both ends of a connection.
async fn connected() -> [(Session, TcpStream); 2] {
    let (mut dialed, mut accepted) = sockets().await;
    let (client, server) = tokio::try_join!(Session::connect(&mut dialed), Session::accept(&mut accepted)).unwrap();
    assert_eq!(client.binding().unwrap(), server.binding().unwrap());
    [(client, dialed), (server, accepted)]
}

#[tokio::test]
async fn data_that_arrives_with_the_end_of_the_handshake_is_read() {
    let (mut dialed, mut accepted) = sockets().await;
    let dialing = async {
        // Both run on one thread, and nothing waits between the last message of the handshake and the data.
        let session = Session::connect(&mut dialed).await?;
        send(&session, &dialed, &content(20_000)).await
    };
    let ((), session) = tokio::try_join!(dialing, Session::accept(&mut accepted)).unwrap();
    drop(dialed);
    let mut read_half = ReadHalf::new(accepted.into_split().0, Some(session), Pool::new(0));
    let mut received = Vec::new();
    read_half.read_to_end(&mut received).await.unwrap();
    assert!(received == content(20_000));
}

#[tokio::test]
async fn altered_repeated_or_missing_records_yield_no_data() {
    /// A record with one byte of data. Its header has five bytes.
    const RECORD: usize = 23;
    for change in 5..RECORD + 2 {
        let [(client, mut dialed), (server, mut accepted)] = connected().await;
        for number in 0..20 {
            send(&client, &dialed, &[number]).await.unwrap();
        }
        // The test takes the records from the socket, and sends them again.
        let mut records = vec![0; 20 * RECORD];
        accepted.read_exact(&mut records).await.unwrap();
        match change.checked_sub(RECORD) {
            None => records[RECORD + change] ^= 1,
            Some(0) => records.copy_within(..RECORD, RECORD),
            Some(_) => drop(records.drain(RECORD..2 * RECORD)),
        }
        dialed.write_all(&records).await.unwrap();
        drop(dialed);
        let mut read_half = ReadHalf::new(accepted.into_split().0, Some(server), Pool::new(0));
        let mut received = Vec::new();
        let ended = read_half.read_to_end(&mut received).await;
        assert!(
            ended.is_err() && [0].starts_with(&received),
            "change {change}: {received:?}"
        );
    }
}

#[tokio::test]
async fn payloads_and_files_arrive_whether_or_not_they_are_cached() {
    let (sent, mut file) = (Bytes::from(content(800_000)), tempfile::tempfile().unwrap());
    file.write_all(&sent).unwrap();
    file.sync_all().unwrap();
    let file = Arc::new(file);
    for evicted_from in [1 << 30, 1 << 18, 0] {
        rustix::fs::fadvise(&file, evicted_from, None, rustix::fs::Advice::DontNeed).unwrap();
        let [(client, dialed), (server, accepted)] = connected().await;
        let (queue, frames) = mpsc::channel(2 * LENGTHS.len());
        let mut expected = Vec::new();
        for len in LENGTHS.into_iter().rev() {
            let (kind, payload) = (Kind::DataResponse, sent.slice(100..100 + len));
            expected.extend([payload.clone(), payload.clone()]);
            let from_file = Outgoing::File {
                kind,
                stream: 1,
                message: vec![7],
                file: Arc::clone(&file),
                offset: 100,
                len,
            };
            let from_memory = Outgoing::Frame {
                kind,
                stream: 1,
                message: vec![7],
                payload,
            };
            queue.try_send(from_file).unwrap();
            queue.try_send(from_memory).unwrap();
        }
        drop(queue);
        let watchdog = Watchdog::new(Gauge::new(&dialed, Default::default()), false, None);
        let write_half = WriteHalf {
            socket: dialed.into_split().1,
            session: Some(client),
            pool: Pool::new(0),
        };
        let (read_half, _write_half) = accepted.into_split();
        let (read_half, mut received) = (ReadHalf::new(read_half, Some(server), Pool::new(0)), Vec::new());
        let reading = read_frames(read_half, FrameLimits::FULL, |frame| received.push(frame.payload));
        let (written, read) = tokio::join!(write_all(write_half, frames, watchdog, None), reading);
        assert!(written.is_ok() && read.is_ok(), "{written:?}, {read:?}");
        assert!(received == expected, "evicted from {evicted_from}");
    }
}
