//! Reads the fields of a certificate that its own server needs (RFC 5280, section 4.1). Clients verify the rest.
//!
//! rustls does not expose the dates, and it rejects certificates of version 1, which `openssl x509 -req` creates by default.

use jiff::Timestamp;
use x509_parser::time::ASN1Time;

/// The dates and the public key of a certificate.
#[derive(Debug)]
pub(super) struct Fields {
    pub(super) not_before: Timestamp,
    pub(super) not_after: Timestamp,
    /// The `SubjectPublicKeyInfo`, in DER.
    pub(super) public_key: Vec<u8>,
}

/// Returns `None` if `certificate` is not an X.509 certificate in DER.
pub(super) fn parse(certificate: &[u8]) -> Option<Fields> {
    let (rest, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    // The last day of 9999 means that a certificate never expires. It is just outside the range of a timestamp.
    let time = |time: ASN1Time| Timestamp::from_second(time.timestamp()).unwrap_or(Timestamp::MAX);
    rest.is_empty().then(|| Fields {
        not_before: time(certificate.validity().not_before),
        not_after: time(certificate.validity().not_after),
        public_key: certificate.public_key().raw.to_vec(),
    })
}
