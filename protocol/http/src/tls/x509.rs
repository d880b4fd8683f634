//! Reads the fields of a certificate that its own server needs (RFC 5280, section 4.1). Clients verify the rest.
//!
//! rustls does not expose the dates, and it rejects certificates of version 1, which `openssl x509 -req` creates by default.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use yasna::tags::{TAG_GENERALIZEDTIME, TAG_UTCTIME};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader, Tag};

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
    let fields = yasna::parse_der(certificate, |reader| {
        reader.read_sequence(|certificate| {
            let fields = read_signed_part(certificate.next())?;
            let _algorithm = certificate.next().read_der()?;
            let _signature = certificate.next().read_der()?;
            Ok(fields)
        })
    });
    fields.ok()
}

fn read_signed_part(reader: BERReader<'_, '_>) -> ASN1Result<Fields> {
    reader.read_sequence(|fields| {
        let _version = fields.read_optional(|field| field.read_tagged(Tag::context(0), |version| version.read_u8()))?;
        let _serial_number = fields.next().read_der()?;
        let _algorithm = fields.next().read_der()?;
        let _issuer = fields.next().read_der()?;
        let validity = fields.next();
        let (not_before, not_after) =
            validity.read_sequence(|times| Ok((read_time(times.next())?, read_time(times.next())?)))?;
        let _subject = fields.next().read_der()?;
        let public_key = fields.next().read_der()?;
        while fields.read_optional(|field| field.read_der())?.is_some() {}
        Ok(Fields {
            not_before,
            not_after,
            public_key,
        })
    })
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<Timestamp> {
    let invalid = || ASN1Error::new(ASN1ErrorKind::Invalid);
    let time = reader.read_tagged_der()?;
    let century: &[u8] = match (time.tag(), time.value().first()) {
        (TAG_GENERALIZEDTIME, _) => b"",
        (TAG_UTCTIME, Some(b'5'..=b'9')) => b"19",
        (TAG_UTCTIME, _) => b"20",
        _ => return Err(invalid()),
    };
    let time = DateTime::strptime("%Y%m%d%H%M%SZ", [century, time.value()].concat()).map_err(|_| invalid())?;
    // The last day of 9999 means that a certificate never expires. It is just outside the range of a timestamp.
    Ok(Offset::UTC.to_timestamp(time).unwrap_or(Timestamp::MAX))
}
