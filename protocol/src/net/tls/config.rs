//! What rustls negotiates: TLS 1.3, one cipher suite, a raw public key, no resumption and no early data.
//!
//! Each server process generates its own key pair, which identifies nobody. Peers are authenticated afterwards, by the
//! proofs of [`crate::hello`], which cover the session's channel binding.

use std::sync::{Arc, LazyLock};

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, ServerConfig, SignatureScheme};

use super::provider::{algorithms, generate_key};

/// Returns the configuration with which this process dials.
///
/// # Errors
/// If rustls refuses the algorithms.
pub fn own_client_config() -> Result<Arc<ClientConfig>, rustls::Error> {
    client_config(algorithms()).map(Arc::new)
}

/// Returns the configuration with which this process accepts. It holds the key pair of this process.
///
/// # Errors
/// If no key can be generated, or rustls refuses the algorithms.
pub fn own_server_config() -> Result<Arc<ServerConfig>, rustls::Error> {
    static CONFIG: LazyLock<Result<Arc<ServerConfig>, rustls::Error>> =
        LazyLock::new(|| server_config(algorithms(), generate_key()?).map(Arc::new));
    CONFIG.clone()
}

/// Returns the configuration of a dialer.
pub(super) fn client_config(algorithms: Arc<CryptoProvider>) -> Result<ClientConfig, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&algorithms))
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyRawKey(algorithms)))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(config)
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
