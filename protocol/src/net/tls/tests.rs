//! The provider and the record layer against those of rustls, and against records that were tampered with.

use std::io::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::records::IDLE_RECORDS_MAX;
use super::session::{client_config, server_config};
use super::{Body, Plaintext, ReadHalf, Sealer, Session};
use crate::buffer::Pool;

/// Lengths around the ends of a record and of a batch.
const LENGTHS: [usize; 9] = [1, 16_383, 16_384, 16_385, 114_687, 114_688, 114_689, 5, 700_000];

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (dialed, accepted) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), listener.accept());
    (dialed.unwrap(), accepted.unwrap().0)
}

/// Returns bytes that end in zeros at many places, because zeros are also the padding of a record.
fn content(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251 / 3 * (at % 3)) as u8).collect()
}

async fn seal(sealer: &mut Sealer, head: &[u8], body: Body) -> Vec<u8> {
    let (mut plaintext, mut sealed) = (Plaintext { head, body }, Vec::new());
    while let Some(records) = plaintext.seal_next(sealer, &Pool::new(0)).await.unwrap() {
        sealed.extend(records);
    }
    sealed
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
async fn rustls_understands_the_records_and_key_updates_in_both_roles() {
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
        let (mut sealer, (read_half, mut write_half)) = (session.sealer, ours.into_split());
        let mut read_half = ReadHalf::encrypted(read_half, session.opener, Pool::new(0));
        for (round, sent) in LENGTHS.map(content).into_iter().enumerate() {
            let mut received = vec![0; sent.len()];
            let (head, body) = sent.split_at(sent.len().min(40));
            let records = seal(&mut sealer, head, Body::Bytes(Bytes::copy_from_slice(body))).await;
            tokio::try_join!(write_half.write_all(&records), theirs.read_exact(&mut received)).unwrap();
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
        write_half.write_all(&sealer.close().unwrap()).await.unwrap();
        assert_eq!(theirs.read(&mut [0]).await.unwrap(), 0);
        theirs.shutdown().await.unwrap();
        assert_eq!(read_half.read(&mut [0]).await.unwrap(), 0);
    }
}

/// Returns the sealer of one end, its socket, and the read half of the other end.
async fn one_way() -> (Sealer, TcpStream, ReadHalf) {
    let (mut dialed, mut accepted) = sockets().await;
    let (client, server) = tokio::try_join!(Session::connect(&mut dialed), Session::accept(&mut accepted)).unwrap();
    assert_eq!(client.binding, server.binding);
    let read_half = ReadHalf::encrypted(accepted.into_split().0, server.opener, Pool::new(0));
    (client.sealer, dialed, read_half)
}

/// Sends `records` and returns the data that arrives, and whether the connection ends with an error.
async fn deliver(records: &[u8], mut socket: TcpStream, mut read_half: ReadHalf) -> (Vec<u8>, bool) {
    let mut received = Vec::new();
    let sending = async move { socket.write_all(records).await.unwrap() };
    let ((), ended) = tokio::join!(sending, read_half.read_to_end(&mut received));
    (received, ended.is_err())
}

#[tokio::test]
async fn a_peer_cannot_send_empty_records_without_end() {
    for (count, expected) in [
        (IDLE_RECORDS_MAX, (vec![7], false)),
        (IDLE_RECORDS_MAX + 1, (vec![], true)),
    ] {
        let (mut sealer, socket, read_half) = one_way().await;
        let mut records: Vec<u8> = (0..count).flat_map(|_| sealer.empty_record().unwrap()).collect();
        records.extend(seal(&mut sealer, &[7], Body::Bytes(Bytes::new())).await);
        assert_eq!(deliver(&records, socket, read_half).await, expected);
    }
}

#[tokio::test]
async fn a_key_is_replaced_at_its_limit() {
    let (mut sealer, socket, read_half) = one_way().await;
    sealer.records_per_key = 3;
    let (mut records, mut lengths) = (Vec::new(), Vec::new());
    for number in 0..7 {
        let sealed = seal(&mut sealer, &[number], Body::Bytes(Bytes::new())).await;
        lengths.push(sealed.len());
        records.extend(sealed);
    }
    assert_eq!(lengths, [23, 23, 23, 50, 23, 23, 50], "a key update has 27 bytes");
    assert_eq!(deliver(&records, socket, read_half).await, ((0..7).collect(), false));
}

#[tokio::test]
async fn altered_repeated_or_missing_records_yield_no_data() {
    const RECORD: usize = 23;
    for change in 0..RECORD + 2 {
        let (mut sealer, socket, read_half) = one_way().await;
        let mut records = Vec::new();
        for number in 0..20 {
            records.extend(seal(&mut sealer, &[number], Body::Bytes(Bytes::new())).await);
        }
        match change.checked_sub(RECORD) {
            None => records[RECORD + change] ^= 1,
            Some(0) => records.copy_within(..RECORD, RECORD),
            Some(_) => drop(records.drain(RECORD..2 * RECORD)),
        }
        let (received, has_failed) = deliver(&records, socket, read_half).await;
        assert!(
            has_failed && [0].starts_with(&received),
            "change {change}: {received:?}"
        );
    }
}

#[tokio::test]
async fn a_file_arrives_whether_or_not_it_is_cached() {
    let (sent, mut file) = (content(500_000), tempfile::tempfile().unwrap());
    file.write_all(&sent).unwrap();
    file.sync_all().unwrap();
    let file = Arc::new(file);
    for evicted_from in [1 << 30, 1 << 18, 0] {
        rustix::fs::fadvise(&file, evicted_from, None, rustix::fs::Advice::DontNeed).unwrap();
        let (mut sealer, socket, read_half) = one_way().await;
        let (file, offset, len) = (Arc::clone(&file), 100, 400_000);
        let records = seal(&mut sealer, &sent[..100], Body::File { file, offset, len }).await;
        assert!(deliver(&records, socket, read_half).await == (sent[..400_100].to_vec(), false));
    }
}
