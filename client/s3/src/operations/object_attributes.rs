//! GetObjectAttributes.

use gabion_client::Metadata;
use hyper::HeaderMap;
use hyper::header::LAST_MODIFIED;
use s3s::{HttpResponse, S3Result, s3_error};

use crate::documents::xml_output::Xml;
use crate::errors::precondition_failed;
use crate::http::headers::{date_value, header};
use crate::http::response;
use crate::objects::checksums::Digests;
use crate::objects::conditions::{self, Decision};
use crate::objects::{attributes, part_checksums, part_sizes};
use crate::operations::listing;
use crate::pipeline::verified::Verified;

const NAMES: [&str; 5] = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];

/// Returns the attributes that `x-amz-object-attributes` asks for, and no others.
pub(crate) async fn get(request: &Verified) -> S3Result<HttpResponse> {
    let headers = &request.headers;
    let names = header(headers, "x-amz-object-attributes");
    let names =
        names.ok_or_else(|| s3_error!(InvalidRequest, "The request needs the header x-amz-object-attributes."))?;
    let found = request.locate_object().await?.require().await?;
    let names = Vec::from_iter(names.split(',').map(str::trim));
    if let Some(name) = names.iter().find(|name| !NAMES.contains(name)) {
        return Err(s3_error!(InvalidArgument, "{name:?} is not a valid object attribute."));
    }
    let [wants_etag, wants_checksum, wants_parts, wants_class, wants_size] = NAMES.map(|name| names.contains(&name));
    let Digests { etag, checksum } = attributes::digests(&found);
    let modified = attributes::timestamp(found.entry.modified_ms);
    match conditions::decide(headers, "", &etag, &modified) {
        Decision::Proceed => {}
        Decision::Failed => return Err(precondition_failed()),
        Decision::NotModified => return Err(s3_error!(NotModified)),
    }
    let sizes = part_sizes::of(&found).filter(|_| wants_parts);
    let parts = sizes.map(|sizes| parts(&found, &sizes, checksum.is_some(), headers));
    let checksum = checksum.filter(|_| wants_checksum).map(|checksum| {
        let value = Xml::default().checksum(Some(&checksum.clone().without_part_count()));
        value.text("ChecksumType", checksum.kind())
    });
    // This is the only document in which an ETag has no quotes.
    let result = Xml::default()
        .optional("ETag", wants_etag.then_some(etag))
        .children("Checksum", checksum)
        .children("ObjectParts", parts.transpose()?)
        .optional("StorageClass", wants_class.then_some(listing::STORAGE_CLASS))
        .optional("ObjectSize", wants_size.then(|| attributes::length(&found)))
        .into_root("GetObjectAttributesResponse");
    let mut headers = request.version_headers(&found);
    headers.insert(LAST_MODIFIED, date_value(&modified)?);
    Ok(response::xml(&result, headers))
}

/// Returns the number of parts. As in S3, a page of the parts themselves is added only if the object has a checksum.
fn parts(found: &Metadata, sizes: &[u64], has_checksum: bool, headers: &HeaderMap) -> S3Result<Xml> {
    if !has_checksum {
        return Ok(Xml::default().text("PartsCount", sizes.len()));
    }
    let number = |name| {
        let parsed = header(headers, name).filter(|text| !text.is_empty()).map(str::parse);
        parsed
            .transpose()
            .map_err(|_| s3_error!(InvalidArgument, "{name} must be a number."))
    };
    let limit = listing::page_limit(number("x-amz-max-parts")?)?;
    let after = listing::part_marker(number("x-amz-part-number-marker")?)?;
    let page = (1..).zip(sizes).skip(after as usize).take(limit);
    let last = page.clone().last().map_or(0, |(number, _)| number);
    let checksums = part_checksums::of(found).unwrap_or_default();
    let page = page.map(|(number, size): (usize, _)| {
        let part = Xml::default().checksum(checksums.get(number - 1));
        part.text("PartNumber", number).text("Size", size)
    });
    Ok(Xml::default()
        .text("IsTruncated", (1..sizes.len()).contains(&last))
        .text("MaxParts", limit)
        .text("NextPartNumberMarker", last)
        .text("PartNumberMarker", after)
        .children("Part", page)
        .text("PartsCount", sizes.len()))
}
