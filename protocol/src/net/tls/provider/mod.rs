//! Connects rustls to ring, for the algorithms that Gabion's connections use: X25519, Ed25519, SHA-256 and AES-128-GCM.
//!
//! rustls has such a provider behind its feature `ring`, but a library must not enable that. Cargo unifies features, and
//! a program in which rustls has two providers panics in `ClientConfig::builder()`. All cryptography here is ring's.

mod cipher;
mod hash;
mod key_exchange;
mod signature;

use std::sync::Arc;

use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::crypto::tls13::HkdfUsingHmac;
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, GetRandomFailed, SecureRandom};
use rustls::{CipherSuite, SupportedCipherSuite, Tls13CipherSuite};

pub(super) use signature::generate_key;

static SUITE: Tls13CipherSuite = Tls13CipherSuite {
    common: CipherSuiteCommon {
        suite: CipherSuite::TLS13_AES_128_GCM_SHA256,
        hash_provider: &hash::Sha256,
        // rustls replaces a key after so many records. RFC 8446, section 5.5, allows 2^24.5.
        confidentiality_limit: 1 << 23,
    },
    hkdf_provider: &HkdfUsingHmac(&hash::Sha256),
    aead_alg: &cipher::Aes128Gcm,
    quic: None,
};

/// Returns the algorithms.
pub(super) fn algorithms() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        cipher_suites: vec![SupportedCipherSuite::Tls13(&SUITE)],
        kx_groups: vec![&key_exchange::X25519],
        signature_verification_algorithms: signature::VERIFIERS,
        secure_random: &Random,
        key_provider: &signature::Ed25519,
    })
}

#[derive(Debug)]
struct Random;

impl SecureRandom for Random {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        SystemRandom::new().fill(bytes).map_err(|_| GetRandomFailed)
    }
}
