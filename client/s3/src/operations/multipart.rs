//! The operations of a multipart upload. Completing one joins its parts by reference, so no byte is moved.

use std::pin::pin;
use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _};
use gabion_client::objects::{TAGS, upload_began_ms};
use gabion_client::{FileVersion, Metadata};
use gabion_protocol::checksum::RunningCrc;
use hyper::header::{ETAG, HeaderName};
use hyper::{HeaderMap, StatusCode};
use s3s::dto::Range;
use s3s::{HttpResponse, S3Error, S3ErrorCode, S3Result, s3_error};

use crate::access::acl::Acl;
use crate::documents::xml_input;
use crate::documents::xml_output::Xml;
use crate::documents::xml_tree::Element;
use crate::errors::{from_cluster, precondition_failed};
use crate::http::headers::{header, value};
use crate::http::response;
use crate::objects::attributes::{self, ORIGIN};
use crate::objects::checksums::{self, Algorithm, Checksum, Digests, Scheme};
use crate::objects::locks::Lock;
use crate::objects::payload::{self, Payload};
use crate::objects::{conditions, part_checksums, part_sizes};
use crate::operations::copy::Source;
use crate::operations::{listing, write};
use crate::pipeline::verified::Verified;
use crate::store::destination::Destination;
use crate::store::uploads::{self, Upload};
use crate::store::{Object, destination, object_changes};

/// Returns the place of the object whose upload `request` names, and the id of that upload.
async fn locate(request: &Verified) -> S3Result<(Object, String)> {
    let id = request.parameter("uploadId")?.unwrap_or_default();
    let bucket = request.locate_bucket()?;
    match bucket.clone().object(&request.key) {
        Ok(object) => Ok((object, id)),
        // No upload exists for a key that no file can have.
        Err(_) => Err(uploads::no_such_upload(&bucket).await),
    }
}

pub(crate) async fn create(request: &Verified) -> S3Result<HttpResponse> {
    let (headers, object) = (&request.headers, request.locate_new_object()?);
    if object.is_directory() {
        return Err(destination::directory_with_bytes());
    }
    let algorithm = header(headers, "x-amz-checksum-algorithm").filter(|name| !name.is_empty());
    let scheme = algorithm
        .map(|name| Scheme::parse(name, checksum_type(headers)))
        .transpose()?;
    let mut changes = attributes::for_metadata(headers)?;
    changes.extend(attributes::for_tagging_header(headers)?);
    changes.extend(Acl::of_headers(headers)?.attribute());
    let lock = destination::requested_lock(&object, headers)?;
    if let Some(retention) = lock.retention {
        // The completion would fail, but only after the client has sent all parts.
        let names = object.bucket.names();
        Box::pin(names.check_retention(&object.path, retention.until_ms))
            .await
            .map_err(from_cluster)?;
    }
    changes.extend(lock.upload_attributes());
    Box::pin(destination::precondition(&object, headers)).await?;
    changes.extend(conditions::upload_attributes(headers));
    let id = Upload::create(&object, scheme, changes).await?;
    let mut headers = request
        .rights()
        .settings
        .lifecycle
        .abortion_headers(&request.key, &id)?;
    if let Some(scheme) = scheme {
        headers.insert("x-amz-checksum-algorithm", value(scheme.algorithm.name())?);
        headers.insert("x-amz-checksum-type", value(scheme.kind())?);
    }
    let result = describe(request, &id).into_root("InitiateMultipartUploadResult");
    Ok(response::xml(&result, headers))
}

/// Returns the elements that name the upload `id`.
fn describe(request: &Verified, id: &str) -> Xml {
    let bucket = Xml::default().text("Bucket", &request.bucket);
    bucket.text("Key", echo(&request.key)).text("UploadId", id)
}

fn checksum_type(headers: &HeaderMap) -> Option<&str> {
    header(headers, "x-amz-checksum-type").filter(|kind| !kind.is_empty())
}

/// Returns `key` without what XML cannot hold, for answers that only repeat it and must stay readable.
fn echo(key: &str) -> String {
    key.replace(|c| c < ' ' && !"\t\n\r".contains(c), "\u{fffd}")
}

pub(crate) async fn upload_part(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let number = request.number("partNumber")?.unwrap_or_default();
    let (object, id) = locate(request).await?;
    let upload = Upload::open(&object, &id).await?;
    let payload = Payload::of_request(request, upload.scheme().map(|scheme| scheme.algorithm))?;
    let (_, digests) = upload.store_part(number, payload, Vec::new()).await?;
    let mut headers = HeaderMap::from_iter([(ETAG, value(format!("\"{}\"", digests.etag))?)]);
    if let Some(checksum) = digests.checksum {
        let name = HeaderName::try_from(checksum.algorithm.header_name()).map_err(S3Error::internal_error)?;
        headers.insert(name, value(checksum.value)?);
    }
    Ok(response::with_headers(headers))
}

/// Creates a part from a range of an object.
pub(crate) async fn copy_part(request: &Verified) -> S3Result<HttpResponse> {
    let number = request.number("partNumber")?.unwrap_or_default();
    let (object, id) = locate(request).await?;
    let upload = Upload::open(&object, &id).await?;
    let source = Source::open(request).await?;
    let length = attributes::length(&source.found);
    let range = header(&request.headers, "x-amz-copy-source-range").filter(|text| !text.is_empty());
    let range = match range.map(Range::parse) {
        None => 0..length,
        Some(Ok(Range::Int {
            first,
            last: Some(last),
        })) if last < length => first..last + 1,
        Some(_) => {
            return Err(s3_error!(
                InvalidArgument,
                "The range must have the form 'bytes=FIRST-LAST', and must lie within the source object, \
                 which is {length} bytes long."
            ));
        }
    };
    let headers = source.version_headers();
    let threads = &request.gateway.hash_threads;
    let (part, digests) = upload.copy_part(number, source, range, threads).await?;
    let result = Xml::default()
        .etag(&digests.etag)
        .text("LastModified", attributes::xml_time(part.entry.modified_ms))
        .checksum(digests.checksum.as_ref())
        .into_root("CopyPartResult");
    Ok(response::plain_xml(&result, headers))
}

pub(crate) async fn list_parts(request: &Verified) -> S3Result<HttpResponse> {
    let limit = listing::page_limit(request.number("max-parts")?)?;
    let after = listing::part_marker(request.number("part-number-marker")?)?;
    let (object, id) = locate(request).await?;
    let upload = Upload::open(&object, &id).await?;
    let parts = upload.parts(after).take(limit + 1).map_ok(|(number, file)| {
        let digests = attributes::digests(&file);
        let part = Xml::default()
            .checksum(digests.checksum.as_ref())
            .etag(&digests.etag)
            .text("LastModified", attributes::xml_time(file.entry.modified_ms));
        (number, part.text("PartNumber", number).text("Size", file.entry.length))
    });
    let mut parts: Vec<_> = parts.try_collect().await?;
    let is_truncated = parts.len() > limit && limit > 0;
    parts.truncate(limit);
    let headers = request
        .rights()
        .settings
        .lifecycle
        .abortion_headers(&request.key, &id)?;
    let scheme = upload.scheme();
    let result = describe(request, &id)
        .text("PartNumberMarker", after)
        .text("NextPartNumberMarker", parts.last().map_or(0, |(number, _)| *number))
        .text("MaxParts", limit)
        .text("IsTruncated", is_truncated)
        .children("Part", parts.into_iter().map(|(_, part)| part))
        .child("Initiator", listing::owner())
        .child("Owner", listing::owner())
        .text("StorageClass", listing::STORAGE_CLASS)
        .optional("ChecksumAlgorithm", scheme.map(|scheme| scheme.algorithm.name()))
        .optional("ChecksumType", scheme.map(Scheme::kind));
    Ok(response::xml(&result.into_root("ListPartsResult"), headers))
}

/// Deletes an upload. Fails with `NoSuchUpload` if a concurrent request has completed it.
pub(crate) async fn abort(request: &Verified) -> S3Result<HttpResponse> {
    let (object, id) = locate(request).await?;
    let expected = conditions::date_header(&request.headers, "x-amz-if-match-initiated-time")?;
    let upload = match Upload::open(&object, &id).await {
        Err(error) if expected.is_some() && *error.code() == S3ErrorCode::NoSuchUpload => {
            return Ok(response::empty(StatusCode::NO_CONTENT));
        }
        opened => opened?,
    };
    if expected.is_some() && expected != upload_began_ms(&id).map(attributes::timestamp) {
        return Err(precondition_failed());
    }
    upload.remove().await?;
    // The object is put together inside the upload's directory, so it cannot appear after this removal.
    match write::made_by(&object, Some(&id)).await? {
        Some(_) => Err(uploads::no_such_upload(&object.bucket).await),
        None => Ok(response::empty(StatusCode::NO_CONTENT)),
    }
}

/// A part in the document of CompleteMultipartUpload.
struct ListedPart {
    number: i32,
    etag: String,
    checksums: Vec<Checksum>,
}

impl ListedPart {
    fn parse(part: &Element) -> S3Result<Self> {
        let mut checksums = Vec::new();
        for field in part
            .children()
            .iter()
            .filter(|field| !["PartNumber", "ETag"].contains(&&*field.name))
        {
            let algorithm = field
                .name
                .strip_prefix("Checksum")
                .and_then(|name| Algorithm::parse(name).ok());
            let unknown = || xml_input::malformed(format_args!("Part cannot contain {}", field.name));
            let (algorithm, value) = (algorithm.ok_or_else(unknown)?, field.text()?.trim_ascii().to_owned());
            if !value.is_empty() {
                checksums.push(Checksum { algorithm, value });
            }
        }
        Ok(Self {
            number: part.value("PartNumber")?.unwrap_or(0),
            etag: part.etag()?.unwrap_or_default().to_owned(),
            checksums,
        })
    }
}

/// Creates the object of an upload. A repeated request gets the same response as long as that object exists.
pub(crate) async fn complete(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let listed = match payload::document(request, "CompleteMultipartUpload").await? {
        Some(document) => document
            .all("Part")
            .map(ListedPart::parse)
            .collect::<S3Result<Vec<_>>>()?,
        None => return Err(xml_input::malformed("it is empty")),
    };
    let Verified { headers, uri, .. } = &**request;
    let (object, id) = locate(request).await?;
    let listed_etag = checksums::joined_etag(listed.iter().map(|part| part.etag.as_str()));
    let (joined, upload) = match Upload::open(&object, &id).await {
        Ok(upload) => (Box::pin(join(&object, &upload, listed, request)).await, Some(upload)),
        Err(error) => (Err(error), None),
    };
    let (made, digests) = match joined {
        Ok(joined) => joined,
        Err(error) => {
            let earlier = write::made_by(&object, Some(&id)).await?;
            match earlier.filter(|(_, digests)| Some(&digests.etag) == listed_etag.as_ref()) {
                Some(earlier) => earlier,
                // The parts are gone if the bucket was deleted meanwhile.
                None => return Err(object.bucket.require().await.err().unwrap_or(error)),
            }
        }
    };
    if let Some(upload) = upload {
        upload.remove().await?;
    }
    let location = header(headers, "host").map(|host| format!("{}://{host}{}", request.state.scheme(), uri.path()));
    let result = Xml::default()
        .optional("Location", location)
        .text("Bucket", &request.bucket)
        .text("Key", echo(&request.key))
        .etag(&digests.etag)
        .checksum(digests.checksum.as_ref())
        .optional("ChecksumType", digests.checksum.as_ref().map(Checksum::kind))
        .into_root("CompleteMultipartUploadResult");
    Ok(response::xml(&result, write::stored_headers(request, &made)))
}

async fn join(
    object: &Object,
    upload: &Upload<'_>,
    listed: Vec<ListedPart>,
    request: &Verified,
) -> S3Result<(Metadata, Digests)> {
    let part_bytes_min = request.gateway.part_bytes_min;
    let (headers, acl) = (&request.headers, Acl::claimed_by(&upload.directory));
    // The bucket may have been closed since the upload began.
    if acl == Acl::PublicRead {
        request.rights().check_acl(acl, Some(&object.key))?;
    }
    let with_conditions = conditions::of_completion(&upload.directory, headers)?;
    let mut destination = Destination::prepare(object, &with_conditions, None).await?;
    let now_ms = request.gateway.store.clocks().earlier_ms();
    destination.lock = Lock::of_upload(&upload.directory, now_ms)?.or(destination.lock);
    let Parts {
        sources,
        contents,
        whole,
    } = find_parts(upload, listed).await?;
    if contents
        .iter()
        .rev()
        .skip(1)
        .any(|(_, length)| *length < part_bytes_min)
    {
        return Err(s3_error!(
            EntityTooSmall,
            "Every part except the last must be at least {part_bytes_min} bytes long."
        ));
    }
    let length = whole.len();
    if header(headers, "x-amz-mp-object-size").is_some_and(|sent| sent.parse() != Ok(length)) {
        return Err(s3_error!(
            InvalidRequest,
            "The parts add up to {length} bytes, which does not match x-amz-mp-object-size."
        ));
    }
    let sent = Checksum::from_headers(headers)?;
    let scheme = match (upload.scheme(), &sent) {
        (None, Some(sent)) => Some(Scheme::parse(sent.algorithm.name(), checksum_type(headers))?),
        (Some(scheme), _) if checksum_type(headers).is_some_and(|kind| kind != scheme.kind()) => {
            return Err(s3_error!(
                BadDigest,
                "The x-amz-checksum-type header must be {}, because the upload was created with that type.",
                scheme.kind()
            ));
        }
        (scheme, _) => scheme,
    };
    let sizes = Vec::from_iter(contents.iter().map(|(_, length)| *length));
    let mut layout = Vec::from_iter(part_sizes::attribute(&sizes));
    // A checksum is of no use without the bounds of its part.
    if let Some(scheme) = scheme.filter(|_| !layout.is_empty()) {
        layout.extend(part_checksums::attribute(&contents, scheme.algorithm));
    }
    // Combining thousands of CRCs would hold up other requests.
    let digests = tokio::task::spawn_blocking(move || checksums::join(&contents, scheme)).await;
    let digests = digests.map_err(S3Error::internal_error)?;
    let digests = digests.ok_or_else(|| {
        s3_error!(
            InvalidPart,
            "A part was uploaded without the checksum that this upload requires."
        )
    })?;
    if let (Some(checksum), Some(sent)) = (&digests.checksum, &sent) {
        checksum.verify(sent)?;
    }
    let mut changes = attributes::copied(&upload.directory, |name| attributes::is_metadata(name) || name == TAGS);
    changes.extend(object_changes::initial_acl(object, 0, acl).await?);
    changes.extend(attributes::for_digests(&digests, length, whole.crc()));
    changes.push(attributes::set(ORIGIN, upload.directory.entry.name.as_str()));
    changes.extend(layout);
    let tags = attributes::tags_among(&changes);
    let mut made = upload.publish(&sources, destination, changes).await?;
    made.attributes.extended.extend(tags);
    Ok((made, digests))
}

/// The parts of an object, in order.
#[derive(Default)]
struct Parts {
    whole: RunningCrc,
    /// Number and version of each.
    sources: Vec<(i32, FileVersion)>,
    /// Digests and length of each.
    contents: Vec<(Digests, u64)>,
}

/// Returns the parts that a client has `listed`. Fails if they are out of order, or not the ones that are stored.
async fn find_parts(upload: &Upload<'_>, listed: Vec<ListedPart>) -> S3Result<Parts> {
    if listed.is_empty() {
        return Err(s3_error!(
            MalformedXML,
            "A multipart upload must have at least one part."
        ));
    }
    if !listed.is_sorted_by(|left, right| left.number < right.number) {
        return Err(s3_error!(
            InvalidPartOrder,
            "Parts must be listed in ascending order, without duplicates."
        ));
    }
    let mut parts = Parts::default();
    let mut stored = pin!(upload.parts(0));
    for ListedPart {
        number,
        etag,
        checksums,
    } in listed
    {
        let file = loop {
            match stored.try_next().await? {
                Some((found, _)) if found < number => {}
                Some((found, file)) if found == number => break file,
                _ => return Err(s3_error!(InvalidPart, "Part {number} was not uploaded.")),
            }
        };
        let digests = attributes::digests(&file);
        if etag != digests.etag || checksums.iter().any(|sent| Some(sent) != digests.checksum.as_ref()) {
            return Err(s3_error!(
                InvalidPart,
                "The ETag or checksum listed for part {number} does not match the uploaded part."
            ));
        }
        parts.whole.append(file.entry.crc, file.entry.length);
        parts.sources.push((number, file.version()));
        parts.contents.push((digests, file.entry.length));
    }
    Ok(parts)
}
