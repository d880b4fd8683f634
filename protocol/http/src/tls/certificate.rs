//! A certificate chain with its private key, checked and ready for handshakes.

use std::sync::Arc;

use jiff::Timestamp;
use rustls::ServerConfig;
use rustls::crypto::{CryptoProvider, ring};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::files::{CertificateFiles, Contents, Defect};
use super::{pem, x509};
use gabion_protocol::WireError;

/// A chain whose first certificate belongs to the private key.
///
/// Only the dates of that certificate count. Chains often carry an expired cross-signature, which clients ignore.
#[derive(Debug, Clone)]
pub(super) struct Certificate {
    /// Each certificate has its own cache of sessions, so no client resumes a session of the previous certificate.
    pub(super) config: Arc<ServerConfig>,
    pub(super) not_before: Timestamp,
    pub(super) not_after: Timestamp,
}

impl Certificate {
    /// Parses `contents`, which were read from `files`. It does not check the dates.
    pub(super) fn parse(files: &CertificateFiles, contents: &Contents) -> Result<Self, WireError> {
        let bad_certificate = |cause: String, help| files.certificate_error(Defect::new(cause, help));
        let chain = pem::certificates(&contents.certificate).map_err(|defect| files.certificate_error(defect))?;
        let mut fields = Vec::new();
        for (number, certificate) in (1..).zip(&chain) {
            fields.push(x509::parse(certificate).ok_or_else(|| {
                let cause = format!("certificate {number} in the file is not a valid X.509 certificate");
                bad_certificate(cause, "copy the file from its source again")
            })?);
        }
        let key = pem::private_key(&contents.key).map_err(|defect| files.key_error(defect))?;
        let key = ring::sign::any_supported_type(&key).map_err(|_| {
            let help = "use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519";
            files.key_error(Defect::new(
                "the key is damaged, or its type or size is not supported",
                help,
            ))
        })?;
        let belongs_to_key = |fields: &x509::Fields| key.public_key().is_some_and(|key| *key == *fields.public_key);
        match fields.iter().position(belongs_to_key) {
            Some(0) => Ok(Self {
                config: Arc::new(server_config(CertifiedKey::new(chain, key))),
                not_before: fields[0].not_before,
                not_after: fields[0].not_after,
            }),
            Some(index) => Err(bad_certificate(
                format!(
                    "the private key belongs to certificate {}, not to the first one",
                    index + 1
                ),
                "put the server's certificate first, followed by the intermediate certificates",
            )),
            None => Err(bad_certificate(
                format!(
                    "the certificate does not match the private key in {}",
                    files.key.display()
                ),
                "use the private key for which this certificate was issued",
            )),
        }
    }

    /// Fails if clients would reject the certificate at the time `now`.
    pub(super) fn check_dates(&self, files: &CertificateFiles, now: Timestamp) -> Result<(), WireError> {
        let defect = if now < self.not_before {
            let cause = format!("the certificate is not valid until {}", self.not_before);
            Defect::new(cause, "check this machine's clock, or wait until then")
        } else if now > self.not_after {
            let cause = format!("the certificate expired at {}", self.not_after);
            Defect::new(cause, "renew the certificate; a running server loads it automatically")
        } else {
            return Ok(());
        };
        Err(files.certificate_error(defect))
    }
}

#[allow(
    deprecated,
    reason = "rustls deprecates ring's provider only because it lacks a post-quantum key exchange"
)]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn server_config(key: CertifiedKey) -> ServerConfig {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
        .expect("ring has cipher suites for both versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    config
}
