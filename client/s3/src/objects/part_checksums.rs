//! The checksums of the parts of a completed upload, with which clients verify an object part by part.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gabion_client::{AttributeChange, Metadata};

use crate::objects::attributes;
use crate::objects::checksums::{Algorithm, Checksum, Digests};

/// The attribute that holds the bytes of all checksums in a row, in base64.
pub(crate) const PART_CHECKSUMS: &str = "s3.part-checksums";
/// The most bytes of checksums. Every read of the object fetches them, and all attributes of a file must fit into 64 KiB.
const BYTES_MAX: usize = 16 << 10;

/// Returns the attribute for `parts`, or `None` if they are too many, or one lacks a checksum of this `algorithm`.
pub(crate) fn attribute(parts: &[(Digests, u64)], algorithm: Algorithm) -> Option<AttributeChange> {
    let each = parts.iter().map(|(part, _)| part.checksum.as_ref()?.bytes(algorithm));
    let bytes = each.collect::<Option<Vec<_>>>()?.concat();
    (bytes.len() <= BYTES_MAX).then(|| attributes::set(PART_CHECKSUMS, BASE64_STANDARD.encode(bytes)))
}

/// Returns the checksums of the parts of `object`, or `None` if none are stored or its bytes were changed since.
pub(crate) fn of(object: &Metadata) -> Option<Vec<Checksum>> {
    let bytes = BASE64_STANDARD.decode(object.attribute(PART_CHECKSUMS)?).ok()?;
    let algorithm = attributes::digests(object).checksum?.algorithm;
    let values = bytes
        .chunks_exact(algorithm.bytes())
        .map(|sum| BASE64_STANDARD.encode(sum));
    Some(values.map(|value| Checksum { algorithm, value }).collect())
}
