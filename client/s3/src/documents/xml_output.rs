//! Corrects the XML documents that `s3s` writes, where they differ from those of S3.

use std::fmt::Write as _;

use quick_xml::Reader;
use quick_xml::events::Event;
use s3s::HttpResponse;

/// The children of each root element, in the order of Amazon's API reference. `s3s` sorts most of them by name.
const ORDER: [(&str, &str); 8] = [
    (
        "CompleteMultipartUploadResult",
        "Location Bucket Key ETag ChecksumCRC32 ChecksumCRC32C ChecksumCRC64NVME ChecksumSHA1 ChecksumSHA256 ChecksumType",
    ),
    ("CopyObjectResult", "ETag LastModified ChecksumType"),
    ("CopyPartResult", "ETag LastModified"),
    (ATTRIBUTES, "ETag Checksum ObjectParts StorageClass ObjectSize"),
    (
        "ListBucketResult",
        "Name Prefix Marker NextMarker StartAfter ContinuationToken NextContinuationToken KeyCount MaxKeys Delimiter \
         EncodingType IsTruncated Contents CommonPrefixes",
    ),
    (
        "ListMultipartUploadsResult",
        "Bucket KeyMarker UploadIdMarker NextKeyMarker Prefix Delimiter NextUploadIdMarker MaxUploads IsTruncated Upload \
         CommonPrefixes EncodingType",
    ),
    (
        "ListPartsResult",
        "Bucket Key UploadId PartNumberMarker NextPartNumberMarker MaxParts IsTruncated Part Initiator Owner StorageClass \
         ChecksumAlgorithm ChecksumType",
    ),
    (
        "ListVersionsResult",
        "IsTruncated KeyMarker VersionIdMarker NextKeyMarker NextVersionIdMarker Version Name Prefix Delimiter MaxKeys \
         CommonPrefixes EncodingType",
    ),
];
/// The only document in which an ETag has no quotes.
const ATTRIBUTES: &str = "GetObjectAttributesResponse";

/// Returns `document` with the children of its root in [`ORDER`], or `None` if the root is not listed there. Children
/// that are not listed come last.
pub(crate) fn reorder(document: &str) -> Option<String> {
    let mut reader = Reader::from_str(document);
    let (root, names) = loop {
        match reader.read_event().ok()? {
            Event::Start(tag) => {
                break ORDER
                    .into_iter()
                    .find(|(root, _)| root.as_bytes() == tag.name().as_ref())?;
            }
            Event::Eof => return None,
            _ => {}
        }
    };
    let names = Vec::from_iter(names.split(' ').map(str::as_bytes));
    let mut position = reader.buffer_position() as usize;
    let mut output = document[..position].to_owned();
    let mut children = Vec::new();
    while let Event::Start(tag) = reader.read_event().ok()? {
        reader.read_to_end(tag.name()).ok()?;
        let start = std::mem::replace(&mut position, reader.buffer_position() as usize);
        let rank = names.iter().position(|name| *name == tag.name().as_ref());
        children.push((rank.unwrap_or(names.len()), &document[start..position]));
    }
    children.sort_by_key(|(rank, _)| *rank);
    for (_, child) in children {
        match root {
            ATTRIBUTES => output.extend(child.split('"')),
            _ => output += child,
        }
    }
    Some(output + &document[position..])
}

/// Writes the control characters in the XML document of `response` as references, as S3 does. A parser would read a bare carriage
/// return as a line feed, and so as part of another key. The bytes of an object are never touched, because they are a stream.
pub(crate) fn escape_controls(response: &mut HttpResponse) {
    let needs_reference = |byte: u8| byte < b' ' && byte != b'\t' && byte != b'\n';
    let bytes = response.body().bytes().unwrap_or_default();
    let document = str::from_utf8(&bytes).unwrap_or_default();
    if !document.starts_with('<') || !document.bytes().any(needs_reference) {
        return;
    }
    let mut escaped = String::with_capacity(document.len());
    for character in document.chars() {
        match u8::try_from(character) {
            Ok(byte) if needs_reference(byte) => write!(escaped, "&#{byte};").expect("the text is written to memory"),
            _ => escaped.push(character),
        }
    }
    *response.body_mut() = escaped.into();
}
