//! The checksums of S3: computed while bytes pass, compared with what the client has sent, and joined for the parts of
//! an upload.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use gabion_protocol::keys::hex;
use hyper::header::HeaderName;
use hyper::{HeaderMap, StatusCode};
use ring::digest;
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Md5};
use s3s::dto::ChecksumType;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use crate::documents::xml_output::Xml;
use crate::errors;
use crate::http::headers::{header, is_aws_chunked, value};
use crate::objects::hashing::{Digest, HashThreads};

const HEADER_PREFIX: &str = "x-amz-checksum-";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

impl Algorithm {
    pub(crate) const ALL: [Self; 5] = [Self::Crc32, Self::Crc32c, Self::Crc64Nvme, Self::Sha1, Self::Sha256];

    /// Returns the algorithm called `name`, in either case. Fails with `NotImplemented` for one that only S3 has.
    pub(crate) fn parse(name: &str) -> S3Result<Self> {
        let found = Self::ALL
            .into_iter()
            .find(|known| known.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            let code = match name.to_ascii_uppercase().as_str() {
                "MD5" | "SHA512" | "XXHASH3" | "XXHASH64" | "XXHASH128" => S3ErrorCode::NotImplemented,
                _ => S3ErrorCode::InvalidRequest,
            };
            S3Error::with_message(
                code,
                format!("The checksum algorithm {name:?} is not supported. Use one of {known}."),
            )
        })
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "CRC32",
            Self::Crc32c => "CRC32C",
            Self::Crc64Nvme => "CRC64NVME",
            Self::Sha1 => "SHA1",
            Self::Sha256 => "SHA256",
        }
    }

    /// Returns the name of the header that holds such a checksum.
    pub(crate) fn header_name(self) -> String {
        format!("{HEADER_PREFIX}{}", self.name().to_ascii_lowercase())
    }

    /// Returns the CRC, if this is one.
    fn crc(self) -> Option<CrcAlgorithm> {
        match self {
            Self::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
            Self::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
            Self::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
            Self::Sha1 | Self::Sha256 => None,
        }
    }

    /// Returns the length of a checksum.
    pub(crate) fn bytes(self) -> usize {
        match self {
            Self::Crc32 | Self::Crc32c => 4,
            Self::Crc64Nvme => 8,
            Self::Sha1 => 20,
            Self::Sha256 => 32,
        }
    }

    fn hasher(self) -> ChecksumHasher {
        ChecksumHasher {
            crc32: (self == Self::Crc32).then(Default::default),
            crc32c: (self == Self::Crc32c).then(Default::default),
            crc64nvme: (self == Self::Crc64Nvme).then(Default::default),
            sha1: (self == Self::Sha1).then(Default::default),
            sha256: (self == Self::Sha256).then(Default::default),
            ..ChecksumHasher::default()
        }
    }

    fn finish(self, hasher: ChecksumHasher) -> Checksum {
        let all = hasher.finalize();
        let value = match self {
            Self::Crc32 => all.checksum_crc32,
            Self::Crc32c => all.checksum_crc32c,
            Self::Crc64Nvme => all.checksum_crc64nvme,
            Self::Sha1 => all.checksum_sha1,
            Self::Sha256 => all.checksum_sha256,
        };
        Checksum {
            algorithm: self,
            value: value.unwrap_or_default(),
        }
    }
}

/// The checksum of an object or a part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Checksum {
    pub(crate) algorithm: Algorithm,
    /// Base64, followed by `-` and the number of parts if it is a checksum of their checksums.
    pub(crate) value: String,
}

impl Checksum {
    /// Returns the checksum in `headers`, if any. Fails if there are several, or the algorithm is unknown.
    pub(crate) fn from_headers(headers: &HeaderMap) -> S3Result<Option<Self>> {
        let mut found = headers.iter().filter_map(|(name, value)| {
            let name = name.as_str().strip_prefix(HEADER_PREFIX)?;
            (!matches!(name, "algorithm" | "mode" | "type") && !value.is_empty()).then_some((name, value))
        });
        match (found.next(), found.next()) {
            (None, _) => Ok(None),
            (Some((name, value)), None) => Ok(Some(Self {
                algorithm: Algorithm::parse(name)?,
                value: String::from_utf8_lossy(value.as_bytes()).into_owned(),
            })),
            _ => Err(s3_error!(
                InvalidRequest,
                "A request may have only one x-amz-checksum header."
            )),
        }
    }

    /// Adds this checksum and its type to the headers of a response.
    pub(crate) fn add_to(&self, headers: &mut HeaderMap) -> S3Result {
        let name = HeaderName::try_from(self.algorithm.header_name()).map_err(S3Error::internal_error)?;
        headers.insert("x-amz-checksum-type", value(self.kind())?);
        headers.insert(name, value(&self.value)?);
        Ok(())
    }

    /// Returns whether this is a checksum of the bytes or of the parts' checksums.
    pub(crate) fn kind(&self) -> &'static str {
        if self.value.contains('-') {
            ChecksumType::COMPOSITE
        } else {
            ChecksumType::FULL_OBJECT
        }
    }

    pub(crate) fn is_of_no_bytes(&self) -> bool {
        *self == self.algorithm.finish(self.algorithm.hasher())
    }

    /// Removes the number of parts from the end of a composite checksum.
    pub(crate) fn without_part_count(mut self) -> Self {
        self.value.truncate(self.value.find('-').unwrap_or(self.value.len()));
        self
    }

    /// Fails with `BadDigest` unless the client has `sent` this checksum. It may leave out the number of parts.
    pub(crate) fn verify(&self, sent: &Self) -> S3Result {
        let is_same = self.value == sent.value || self.value.split('-').next() == Some(&sent.value);
        (self.algorithm == sent.algorithm && is_same).ok_or_else(|| {
            s3_error!(
                BadDigest,
                "The {} checksum of the received data is {}, but the request specified {:?}.",
                self.algorithm.name(),
                self.value,
                sent.value
            )
        })
    }

    pub(crate) fn bytes(&self, algorithm: Algorithm) -> Option<Vec<u8>> {
        BASE64_STANDARD
            .decode(&self.value)
            .ok()
            .filter(|_| self.algorithm == algorithm)
    }
}

impl Xml {
    /// Adds the element for `checksum`, which is named after its algorithm.
    pub(crate) fn checksum(self, checksum: Option<&Checksum>) -> Self {
        match checksum {
            Some(sum) => self.text(&format!("Checksum{}", sum.algorithm.name()), &sum.value),
            None => self,
        }
    }
}

/// What identifies the content of an object or a part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Digests {
    /// Without quotes.
    pub(crate) etag: String,
    pub(crate) checksum: Option<Checksum>,
}

/// Computes the digests of a body, and compares them with those that come before or after it.
pub(crate) struct Verifier {
    md5: Digest<Md5>,
    hasher: Option<(Algorithm, Digest<ChecksumHasher>)>,
    /// The hash that the signature covers, in hexadecimal, and its hasher. On processors without SHA instructions, `ring` is
    /// faster than the hasher of `s3s`.
    signed: Option<(String, Digest<digest::Context>)>,
    sent_md5: Option<Vec<u8>>,
    sent: Option<Checksum>,
    needs_trailer: bool,
}

impl Verifier {
    /// Returns a verifier for the checksums that `headers` hold or announce. Fails if they are malformed, or name
    /// another algorithm than the `required` one, which is computed in any case.
    pub(crate) fn new(headers: &HeaderMap, required: Option<Algorithm>) -> S3Result<Self> {
        let sent_md5 = headers.get("content-md5").map(|value| {
            let md5 = BASE64_STANDARD.decode(value).ok().filter(|md5| md5.len() == 16);
            md5.ok_or_else(|| s3_error!(InvalidDigest, "Content-MD5 must be a base64-encoded 16-byte digest."))
        });
        let sent = Checksum::from_headers(headers)?;
        if let Some(sent) = &sent
            && sent
                .bytes(sent.algorithm)
                .is_none_or(|bytes| bytes.len() != sent.algorithm.bytes())
        {
            let (name, length) = (sent.algorithm.header_name(), sent.algorithm.bytes());
            return Err(s3_error!(InvalidRequest, "{name} must be {length} bytes in base64."));
        }
        let trailer = header(headers, "x-amz-trailer")
            .map(|name| Algorithm::parse(name.to_ascii_lowercase().trim_start_matches(HEADER_PREFIX)))
            .transpose()?;
        let mut named = [required, trailer, sent.as_ref().map(|sent| sent.algorithm)]
            .into_iter()
            .flatten();
        let algorithm = named.next();
        if let Some(first) = algorithm
            && let Some(other) = named.find(|other| *other != first)
        {
            return Err(s3_error!(
                InvalidRequest,
                "The checksum algorithm must be {}, not {}.",
                first.name(),
                other.name()
            ));
        }
        let signed = header(headers, "x-amz-content-sha256")
            .filter(|hash| *hash != "UNSIGNED-PAYLOAD" && !is_aws_chunked(headers));
        let sha256 = || Digest::new(digest::Context::new(&digest::SHA256), digest::Context::update);
        Ok(Self {
            signed: signed.map(|hash| (hash.to_ascii_lowercase(), sha256())),
            md5: Digest::new(Md5::new(), Md5::update),
            hasher: algorithm.map(|algorithm| (algorithm, Digest::new(algorithm.hasher(), ChecksumHasher::update))),
            sent_md5: sent_md5.transpose()?,
            sent,
            needs_trailer: trailer.is_some(),
        })
    }

    pub(crate) async fn update(&mut self, bytes: &Bytes, threads: &HashThreads) {
        self.md5.add(bytes, threads).await;
        if let Some((_, hasher)) = &mut self.signed {
            hasher.add(bytes, threads).await;
        }
        if let Some((_, hasher)) = &mut self.hasher {
            hasher.add(bytes, threads).await;
        }
    }

    /// Returns the digests. Fails if one differs from the client's, or an announced trailer is missing.
    pub(crate) async fn finish(self, trailers: Option<HeaderMap>) -> S3Result<Digests> {
        if let Some((signed, hasher)) = self.signed
            && signed != hex(hasher.finish().await?.finish().as_ref())
        {
            return Err(errors::custom(
                "XAmzContentSHA256Mismatch",
                StatusCode::BAD_REQUEST,
                "The body does not match x-amz-content-sha256.",
            ));
        }
        let md5 = self.md5.finish().await?.finalize();
        if self.sent_md5.is_some_and(|sent| sent != md5) {
            return Err(s3_error!(BadDigest, "The body does not match Content-MD5."));
        }
        let trailer = Checksum::from_headers(&trailers.unwrap_or_default())?;
        if self.needs_trailer != trailer.is_some() {
            return Err(s3_error!(
                InvalidRequest,
                "A trailing checksum was declared in x-amz-trailer but not sent, or was sent without being declared."
            ));
        }
        let checksum = match self.hasher {
            Some((algorithm, hasher)) => Some(algorithm.finish(hasher.finish().await?)),
            None => None,
        };
        if let Some(checksum) = &checksum {
            self.sent
                .iter()
                .chain(&trailer)
                .try_for_each(|sent| checksum.verify(sent))?;
        }
        Ok(Digests {
            etag: hex(&md5),
            checksum,
        })
    }
}

/// How the checksum of a multipart upload follows from those of its parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scheme {
    pub(crate) algorithm: Algorithm,
    /// Whether it is the CRC of all bytes, rather than a checksum of checksums.
    pub(crate) is_full_object: bool,
}

impl Scheme {
    /// Returns the scheme for S3's names of an algorithm and a type. Fails if S3 does not allow them together.
    pub(crate) fn parse(algorithm: &str, kind: Option<&str>) -> S3Result<Self> {
        let algorithm = Algorithm::parse(algorithm)?;
        let is_full_object = match kind {
            None => algorithm == Algorithm::Crc64Nvme,
            Some(ChecksumType::FULL_OBJECT) if algorithm.crc().is_some() => true,
            Some(ChecksumType::COMPOSITE) if algorithm != Algorithm::Crc64Nvme => false,
            Some(kind) => {
                return Err(s3_error!(
                    InvalidRequest,
                    "The {} algorithm does not support the checksum type {kind:?}.",
                    algorithm.name()
                ));
            }
        };
        Ok(Self {
            algorithm,
            is_full_object,
        })
    }

    /// Returns S3's name of the type.
    pub(crate) fn kind(self) -> &'static str {
        if self.is_full_object {
            ChecksumType::FULL_OBJECT
        } else {
            ChecksumType::COMPOSITE
        }
    }

    fn join(self, parts: &[(Digests, u64)]) -> Option<Checksum> {
        let algorithm = self.algorithm;
        let bytes_of = |part: &Digests| part.checksum.as_ref()?.bytes(algorithm);
        if self.is_full_object {
            let (crc, width) = (algorithm.crc()?, algorithm.bytes());
            let mut whole = 0;
            for (part, length) in parts.iter().filter(|(_, length)| *length > 0) {
                let part = bytes_of(part)?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
                whole = crc_fast::checksum_combine(crc, whole, part, *length);
            }
            let value = BASE64_STANDARD.encode(&whole.to_be_bytes()[8 - width..]);
            return Some(Checksum { algorithm, value });
        }
        let mut hasher = algorithm.hasher();
        for (part, _) in parts {
            hasher.update(&bytes_of(part)?);
        }
        let value = format!("{}-{}", algorithm.finish(hasher).value, parts.len());
        Some(Checksum { algorithm, value })
    }
}

/// Returns the digests of an object from the digests and lengths of its parts, or `None` if a part lacks one.
pub(crate) fn join(parts: &[(Digests, u64)], scheme: Option<Scheme>) -> Option<Digests> {
    Some(Digests {
        etag: joined_etag(parts.iter().map(|(part, _)| part.etag.as_str()))?,
        checksum: match scheme {
            Some(scheme) => Some(scheme.join(parts)?),
            None => None,
        },
    })
}

/// Returns the ETag of an object from those of its parts, or `None` if one is not hexadecimal.
pub(crate) fn joined_etag<'a>(parts: impl ExactSizeIterator<Item = &'a str>) -> Option<String> {
    let (mut md5, count) = (Md5::new(), parts.len());
    for etag in parts {
        md5.update(&hex::decode(etag).ok()?);
    }
    Some(format!("{}-{count}", hex(&md5.finalize())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::headers;

    /// Returns the output of a step of a verifier, which never waits if the body is short.
    fn at_once<T>(step: impl Future<Output = T>) -> T {
        futures_util::FutureExt::now_or_never(step).unwrap()
    }

    fn part(algorithm: Algorithm, bytes: &[u8]) -> (Digests, u64) {
        let mut verifier = Verifier::new(&HeaderMap::new(), Some(algorithm)).unwrap();
        at_once(verifier.update(&Bytes::copy_from_slice(bytes), &HashThreads::default()));
        (at_once(verifier.finish(None)).unwrap(), bytes.len() as u64)
    }

    #[test]
    fn the_crcs_of_parts_give_that_of_the_whole() {
        let bytes = b"123456789";
        for (name, check_value) in [
            ("crc32", "y/Q5Jg=="),
            ("crc32c", "4waSgw=="),
            ("crc64nvme", "rosUhgp5mIg="),
        ] {
            let scheme = Scheme::parse(name, Some("FULL_OBJECT")).unwrap();
            for cut in 0..=bytes.len() {
                let parts = [&bytes[..cut], &bytes[cut..]].map(|bytes| part(scheme.algorithm, bytes));
                assert_eq!(join(&parts, Some(scheme)).unwrap().checksum.unwrap().value, check_value);
            }
        }
    }

    #[test]
    fn composite_digests_are_those_of_the_parts_digests() {
        let parts = [b"a", b"b"].map(|bytes| part(Algorithm::Sha1, bytes));
        let joined = join(&parts, Scheme::parse("SHA1", None).ok()).unwrap();
        assert_eq!(joined.etag, "96e024ba2074fe77e8e965ba43a704be-2");
        assert_eq!(joined.checksum.unwrap().value, "AFZUCsYjfQJj3Q+qRcccc7xIDzQ=-2");
        assert_eq!(join(&parts, Scheme::parse("SHA256", None).ok()), None);
        assert!(Scheme::parse("SHA1", Some("FULL_OBJECT")).is_err());
    }

    #[test]
    fn no_checksum_goes_unchecked() {
        let verify = |before: &[_], after: &[_]| {
            at_once(Verifier::new(&headers::of(before), None)?.finish(Some(headers::of(after))))
        };
        let announced = ("x-amz-trailer", "x-amz-checksum-crc32");
        let [right, other] = ["x-amz-checksum-crc32", "x-amz-checksum-crc32c"].map(|name| (name, "AAAAAA=="));
        assert!(verify(&[announced], &[right]).is_ok());
        assert!(verify(&[announced], &[]).is_err());
        assert!(verify(&[announced], &[other]).is_err());
        assert!(verify(&[], &[right]).is_err());
        assert!(verify(&[right, other], &[]).is_err());
        assert!(verify(&[("x-amz-checksum-adler", "AAAAAA==")], &[]).is_err());
    }
}
