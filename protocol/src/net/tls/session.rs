//! The TLS handshake, which rustls runs: TLS 1.3, one cipher suite, a raw public key, no resumption and no early data.
//!
//! Each server process generates its own key pair, which identifies nobody. Peers are authenticated afterwards, by the
//! proofs of [`crate::hello`], which cover [`Session::binding`].

use std::io;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use ring::hkdf::{HKDF_SHA256, Prk};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, ServerConfig, ServerConnection, SignatureScheme};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::provider::{algorithms, generate_key};
use super::records::{self, HEADER_BYTES, Opener, Sealer};

/// The first byte of a TLS connection: the content type of a handshake record. A frame begins with `G`.
pub(in crate::net) const FIRST_BYTE: u8 = 0x16;
/// The exporter label of RFC 9266.
const BINDING_LABEL: &[u8] = b"EXPORTER-Channel-Binding";

/// The result of a TLS handshake.
pub(in crate::net) struct Session {
    pub(in crate::net) sealer: Sealer,
    pub(in crate::net) opener: Opener,
    /// A value that both ends of this TLS connection share, and no other connection has.
    pub(in crate::net) binding: [u8; 32],
}

impl Session {
    /// Runs the client's side of the handshake.
    pub(in crate::net) async fn connect(socket: &mut TcpStream) -> io::Result<Self> {
        let (mut config, secrets) = (client_config(algorithms())?, Arc::new(Secrets::default()));
        config.key_log = secrets.clone();
        // The name is neither sent nor checked.
        let name = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
        let connection = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
        let binding = handshake(connection.into(), socket).await?;
        let (client, server) = secrets.take()?;
        Self::new(client, server, binding)
    }

    /// Runs the server's side of the handshake.
    pub(in crate::net) async fn accept(socket: &mut TcpStream) -> io::Result<Self> {
        let (mut config, secrets) = (own_server_config()?, Arc::new(Secrets::default()));
        config.key_log = secrets.clone();
        let connection = ServerConnection::new(Arc::new(config)).map_err(io::Error::other)?;
        let binding = handshake(connection.into(), socket).await?;
        let (client, server) = secrets.take()?;
        Self::new(server, client, binding)
    }

    /// rustls has sealed no record with these secrets, because it has sent neither data nor tickets.
    fn new(own: Prk, peer: Prk, binding: [u8; 32]) -> io::Result<Self> {
        let (sealer, opener) = records::pair(own, peer)?;
        Ok(Self {
            sealer,
            opener,
            binding,
        })
    }
}

/// Completes the handshake and returns the channel binding. It reads one record at a time, so that everything after the
/// handshake stays in the socket.
async fn handshake(mut connection: rustls::Connection, socket: &mut TcpStream) -> io::Result<[u8; 32]> {
    let mut bytes = Vec::new();
    let mut failure = None;
    loop {
        bytes.clear();
        while connection.wants_write() {
            connection.write_tls(&mut bytes)?;
        }
        let written = socket.write_all(&bytes).await;
        // After a failure, the bytes were the alert that tells the peer why.
        failure.map_or(written, Err)?;
        if !connection.is_handshaking() {
            let binding = connection.export_keying_material([0; 32], BINDING_LABEL, Some(&[]));
            return binding.map_err(io::Error::other);
        }
        let mut header = [0; HEADER_BYTES];
        socket.read_exact(&mut header).await?;
        bytes.clear();
        bytes.extend(header);
        bytes.resize(records::record_len(&header)?, 0);
        socket.read_exact(&mut bytes[HEADER_BYTES..]).await?;
        let mut record = bytes.as_slice();
        while !record.is_empty() {
            if connection.read_tls(&mut record)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        failure = connection.process_new_packets().err().map(io::Error::other);
    }
}

/// Receives the first traffic secrets of one connection. The interface of rustls that hands over keys and updates them
/// has no exporter, so the secrets are taken from its key log. They never leave memory.
#[derive(Default)]
struct Secrets {
    client: Mutex<Option<Prk>>,
    server: Mutex<Option<Prk>>,
}

impl Secrets {
    /// Returns the secrets of the client and of the server.
    fn take(&self) -> io::Result<(Prk, Prk)> {
        let both = self.client.lock().take().zip(self.server.lock().take());
        both.ok_or_else(|| io::Error::other("the TLS handshake produced no traffic secrets"))
    }
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

impl rustls::KeyLog for Secrets {
    fn log(&self, label: &str, _client_random: &[u8], secret: &[u8]) {
        let place = match label {
            "CLIENT_TRAFFIC_SECRET_0" => &self.client,
            "SERVER_TRAFFIC_SECRET_0" => &self.server,
            _ => return,
        };
        *place.lock() = Some(Prk::new_less_safe(HKDF_SHA256, secret));
    }
}

/// Returns the configuration of a dialer.
pub(super) fn client_config(algorithms: Arc<CryptoProvider>) -> io::Result<ClientConfig> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&algorithms))
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyRawKey(algorithms)))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(config)
}

/// Returns the configuration of an acceptor, with the key pair of this process.
fn own_server_config() -> io::Result<ServerConfig> {
    static CONFIG: LazyLock<Result<ServerConfig, rustls::Error>> =
        LazyLock::new(|| server_config(algorithms(), generate_key()?));
    CONFIG.clone().map_err(io::Error::other)
}

/// Returns the configuration of an acceptor that signs with `key`.
pub(super) fn server_config(
    algorithms: Arc<CryptoProvider>,
    key: Arc<dyn SigningKey>,
) -> Result<ServerConfig, rustls::Error> {
    let public = key.public_key().map(|public| CertificateDer::from(public.to_vec()));
    let key = CertifiedKey::new(public.into_iter().collect(), key);
    let mut config = ServerConfig::builder_with_provider(algorithms)
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(Arc::new(key))));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Accepts any raw public key whose holder has signed the handshake.
#[derive(Debug)]
struct AnyRawKey(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyRawKey {
    fn verify_server_cert(
        &self,
        _key: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _key: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
