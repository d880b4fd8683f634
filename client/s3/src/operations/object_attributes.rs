//! GetObjectAttributes.

use hyper::HeaderMap;
use hyper::header::LAST_MODIFIED;
use s3s::dto::{Checksum, GetObjectAttributesOutput, GetObjectAttributesParts, ObjectPart, StorageClass};
use s3s::{HttpResponse, S3Result, s3_error};

use crate::http::headers::{date_value, header};
use crate::http::response;
use crate::objects::checksums::with_checksum;
use crate::objects::{attributes, part_sizes};
use crate::operations::listing;
use crate::pipeline::verified::Verified;

/// Returns the attributes that `x-amz-object-attributes` asks for, and no others.
pub(crate) async fn get(request: &Verified) -> S3Result<HttpResponse> {
    let headers = &request.headers;
    let names = header(headers, "x-amz-object-attributes");
    let names =
        names.ok_or_else(|| s3_error!(InvalidRequest, "The request needs the header x-amz-object-attributes."))?;
    let found = request.locate_object().await?.require().await?;
    let checksum = attributes::digests(&found).checksum;
    let mut output = GetObjectAttributesOutput::default();
    for name in names.split(',') {
        match name.trim() {
            "ETag" => output.e_tag = Some(attributes::etag(&found)),
            "Checksum" => {
                output.checksum = checksum.clone().map(|checksum| {
                    let typed = Checksum {
                        checksum_type: Some(checksum.kind()),
                        ..Default::default()
                    };
                    with_checksum!(typed, Some(checksum.without_part_count()))
                });
            }
            "ObjectParts" => {
                let parts = part_sizes::of(&found).map(|sizes| parts(&sizes, checksum.is_some(), headers));
                output.object_parts = parts.transpose()?;
            }
            "StorageClass" => output.storage_class = Some(StorageClass::from_static(StorageClass::STANDARD)),
            "ObjectSize" => output.object_size = Some(attributes::length(&found) as i64),
            name => return Err(s3_error!(InvalidArgument, "{name:?} is not a valid object attribute.")),
        }
    }
    let modified = date_value(&attributes::timestamp(found.entry.modified_ms))?;
    response::xml(&output, HeaderMap::from_iter([(LAST_MODIFIED, modified)]))
}

/// Returns the number of parts. As in S3, a page of the parts themselves is added only if the object has a checksum.
fn parts(sizes: &[u64], has_checksum: bool, headers: &HeaderMap) -> S3Result<GetObjectAttributesParts> {
    let total_parts_count = Some(sizes.len() as i32);
    if !has_checksum {
        return Ok(GetObjectAttributesParts {
            total_parts_count,
            ..Default::default()
        });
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
    let page = Vec::from_iter(page.map(|(number, size)| ObjectPart {
        part_number: Some(number),
        size: Some(*size as i64),
        ..Default::default()
    }));
    let last = page.last().and_then(|part| part.part_number);
    Ok(GetObjectAttributesParts {
        is_truncated: Some(last.is_some() && last < total_parts_count),
        max_parts: Some(limit as i32),
        next_part_number_marker: Some(last.unwrap_or(0)),
        part_number_marker: Some(after),
        parts: Some(page),
        total_parts_count,
    })
}
