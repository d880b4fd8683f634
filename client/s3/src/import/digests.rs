//! Compares the bytes of an object with the ETag and the checksum that the source has for it.

use bytes::Bytes;
use gabion_client::AttributeChange;
use hyper::HeaderMap;
use s3s::S3Result;

use crate::objects::checksums::{self, Checksum, Digests, Scheme, Verifier};
use crate::objects::hashing::HashThreads;
use crate::objects::{part_checksums, part_sizes};

/// What the source says about the bytes of an object.
#[derive(Debug, Clone)]
pub(super) struct Expected {
    pub(super) digests: Digests,
    /// Whether the ETag may come from MD5. It does not with some kinds of encryption.
    pub(super) may_be_md5: bool,
    /// The lengths of the parts, if the object was uploaded in parts and the source has told them.
    pub(super) parts: Option<Vec<u64>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Matches,
    Differs,
    /// The source has nothing that could be computed from the bytes.
    Unknown,
}

/// The result of a [`Digester`].
pub(super) struct Digested {
    pub(super) verdict: Verdict,
    pub(super) computed: Digests,
    pub(super) crc: u32,
    /// The attributes with the lengths and the checksums of the parts.
    pub(super) part_attributes: Vec<AttributeChange>,
}

pub(super) struct Digester<'a> {
    expected: &'a Expected,
    threads: &'a HashThreads,
    crc: crc32fast::Hasher,
    finished: Vec<(Digests, u64)>,
    /// The part that is being read, and how much of it has been.
    current: (Verifier, u64),
}

impl<'a> Digester<'a> {
    pub(super) fn new(expected: &'a Expected, threads: &'a HashThreads) -> S3Result<Self> {
        Ok(Self {
            expected,
            threads,
            crc: crc32fast::Hasher::new(),
            finished: Vec::new(),
            current: (verifier(expected)?, 0),
        })
    }

    pub(super) async fn add(&mut self, mut bytes: Bytes) -> S3Result {
        self.crc.update(&bytes);
        while !bytes.is_empty() {
            let length = self
                .expected
                .parts
                .as_ref()
                .and_then(|parts| parts.get(self.finished.len()));
            match length
                .map_or(u64::MAX, |length| length - self.current.1)
                .min(bytes.len() as u64)
            {
                0 => self.end_part().await?,
                taken => {
                    self.current
                        .0
                        .update(&bytes.split_to(taken as usize), self.threads)
                        .await;
                    self.current.1 += taken;
                }
            }
        }
        Ok(())
    }

    async fn end_part(&mut self) -> S3Result {
        let (part, length) = std::mem::replace(&mut self.current, (verifier(self.expected)?, 0));
        self.finished.push((part.finish(None).await?, length));
        Ok(())
    }

    pub(super) async fn finish(mut self) -> S3Result<Digested> {
        let Expected {
            digests,
            may_be_md5,
            parts,
        } = self.expected;
        while self.finished.len() < parts.as_ref().map_or(1, Vec::len) {
            self.end_part().await?;
        }
        let checksum = digests.checksum.as_ref();
        let scheme = checksum.and_then(|sum| Scheme::parse(sum.algorithm.name(), Some(sum.kind())).ok());
        let joined = parts.as_ref().and_then(|_| checksums::join(&self.finished, scheme));
        let computed = joined.unwrap_or_else(|| self.finished[0].0.clone());
        // Digests of different forms say nothing about each other.
        let form = |text: &str| (text.len(), text.find('-'));
        let compare = |one: &str, other: &str| (form(one) == form(other)).then(|| one == other);
        let by_checksum = checksum
            .zip(computed.checksum.as_ref())
            .and_then(|(Checksum { value, .. }, own)| compare(value, &own.value));
        let by_etag = compare(&digests.etag.to_ascii_lowercase(), &computed.etag).filter(|_| *may_be_md5);
        let mut part_attributes = Vec::from_iter(parts.as_deref().and_then(part_sizes::attribute));
        let of_parts = scheme.filter(|_| parts.is_some());
        part_attributes.extend(of_parts.and_then(|scheme| part_checksums::attribute(&self.finished, scheme.algorithm)));
        Ok(Digested {
            // A checksum is always computed from the bytes, but some stores choose their ETags freely.
            verdict: match by_checksum.or(by_etag) {
                Some(true) => Verdict::Matches,
                Some(false) => Verdict::Differs,
                None => Verdict::Unknown,
            },
            computed,
            crc: self.crc.finalize(),
            part_attributes,
        })
    }
}

fn verifier(expected: &Expected) -> S3Result<Verifier> {
    Verifier::new(
        &HeaderMap::new(),
        expected.digests.checksum.as_ref().map(|sum| sum.algorithm),
    )
}
