//! Lists objects, their versions, and multipart uploads. The masters list in the order of keys and group by `/`; other delimiters are
//! applied here.

use std::collections::BTreeMap;
use std::pin::pin;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures_util::TryStreamExt as _;
use gabion_client::objects::{DIRECTORY_MARKER, ETAG, UPLOAD_KEY, is_listed, upload_began_ms};
use gabion_client::versions::{ListedVersion, VersionId, VersionPage, split_version_position, version_position};
use gabion_client::{AttributeFilter, KeyQuery, ListedKey, Metadata};
use hyper::HeaderMap;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::{HttpResponse, S3Result, s3_error};

use crate::access::acl;
use crate::documents::xml_output::Xml;
use crate::errors::from_cluster;
use crate::http::response;
use crate::objects::attributes::{self, CHECKSUM};
use crate::objects::checksums::{Checksum, Digests, Scheme};
use crate::objects::imported::{NamedId, SOURCE};
use crate::objects::versions;
use crate::pipeline::verified::Verified;
use crate::store::{self, Bucket, uploads};

/// The most keys, parts or uploads in one answer, as in S3.
const PAGE_MAX: i32 = 1000;
/// The only storage class.
pub(crate) const STORAGE_CLASS: &str = "STANDARD";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

/// Which keys a listing shows, and how.
#[derive(Debug)]
struct Selection {
    prefix: String,
    delimiter: Option<String>,
    limit: usize,
    encoding: Option<String>,
}

impl Selection {
    /// Returns the selection for `request`, whose parameter `limit` holds the length of a page. Fails if a parameter is invalid.
    fn of(request: &Verified, limit: &str) -> S3Result<Self> {
        let encoding = request.parameter("encoding-type")?;
        if encoding.as_ref().is_some_and(|encoding| encoding != "url") {
            return Err(s3_error!(
                InvalidArgument,
                "The only supported value for encoding-type is 'url'."
            ));
        }
        Ok(Self {
            prefix: request.parameter("prefix")?.unwrap_or_default(),
            delimiter: request
                .parameter("delimiter")?
                .filter(|delimiter| !delimiter.is_empty()),
            limit: page_limit(request.number(limit)?)?,
            encoding,
        })
    }

    /// Returns the common prefix that is listed in place of `key`, if there is one.
    fn group_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        let (_, rest) = key.strip_prefix(&self.prefix)?.split_once(self.delimiter.as_ref()?)?;
        Some(&key[..key.len() - rest.len()])
    }

    fn encoded_delimiter(&self) -> Option<String> {
        self.delimiter.as_ref().map(|text| self.encode(text))
    }

    /// Returns a key or a part of one as it appears in the response.
    fn encode(&self, key: &str) -> String {
        if self.encoding.is_some() {
            utf8_percent_encode(key, ENCODED).to_string()
        } else {
            key.to_owned()
        }
    }
}

/// Returns the length of a page for which a client has `asked`. Fails with `InvalidArgument` if that is negative.
pub(crate) fn page_limit(asked: Option<i32>) -> S3Result<usize> {
    usize::try_from(asked.unwrap_or(PAGE_MAX).min(PAGE_MAX))
        .map_err(|_| s3_error!(InvalidArgument, "The maximum number of results cannot be negative."))
}

/// Returns the number of the part after which a page begins. Fails with `InvalidArgument` if `asked` is negative.
pub(crate) fn part_marker(asked: Option<i32>) -> S3Result<i32> {
    match asked.unwrap_or(0) {
        marker @ 0.. => Ok(marker),
        _ => Err(s3_error!(InvalidArgument, "The part number marker cannot be negative.")),
    }
}

/// Describes the owner of everything, who also initiates every upload. There are no accounts.
pub(crate) fn owner() -> Xml {
    Xml::default().text("DisplayName", acl::OWNER).text("ID", acl::OWNER)
}

/// What a listing shows of each object. Each level includes the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd)]
enum Detail {
    Object,
    Owner,
    /// Each object as its only version.
    Version,
    /// All versions and delete markers of a versioned bucket.
    History,
}

#[derive(Default)]
struct Page {
    objects: Xml,
    /// The number of objects and prefixes.
    count: usize,
    prefixes: Vec<Xml>,
    /// The last key or prefix, not encoded, if more follow.
    next: Option<String>,
    /// The number of the last version.
    last_number: u64,
}

pub(crate) async fn list_v1(request: &Verified) -> S3Result<HttpResponse> {
    let (bucket, selection) = (&request.locate_bucket()?, Selection::of(request, "max-keys")?);
    let marker = request.parameter("marker")?.unwrap_or_default();
    let page = page(bucket, &selection, &marker, Detail::Owner).await?;
    // Without a delimiter, clients continue after the last key.
    let next = page.next.as_ref().filter(|_| selection.delimiter.is_some());
    let start = Xml::default()
        .text("Name", &request.bucket)
        .text("Prefix", selection.encode(&selection.prefix))
        .text("Marker", selection.encode(&marker))
        .optional("NextMarker", next.map(|key| selection.encode(key)));
    Ok(finish_objects(start, &selection, page))
}

/// Returns the response that begins with the elements `start`, and ends with those that both versions of ListObjects have.
fn finish_objects(start: Xml, selection: &Selection, page: Page) -> HttpResponse {
    let result = start
        .text("MaxKeys", selection.limit)
        .optional("Delimiter", selection.encoded_delimiter())
        .optional("EncodingType", selection.encoding.as_ref())
        .text("IsTruncated", page.next.is_some())
        .append(page.objects)
        .children("CommonPrefixes", page.prefixes);
    response::xml(&result.into_root("ListBucketResult"), HeaderMap::new())
}

pub(crate) async fn list_v2(request: &Verified) -> S3Result<HttpResponse> {
    let (bucket, selection) = (&request.locate_bucket()?, Selection::of(request, "max-keys")?);
    let continuation_token = request.parameter("continuation-token")?;
    let start_after = request.parameter("start-after")?;
    let after = match continuation_token.as_deref() {
        None | Some("") => start_after.clone().unwrap_or_default(),
        Some(token) => {
            let key = BASE64_URL_SAFE_NO_PAD
                .decode(token)
                .ok()
                .and_then(|key| String::from_utf8(key).ok());
            key.ok_or_else(|| s3_error!(InvalidArgument, "The continuation token is not valid."))?
        }
    };
    let has_owner = request
        .parameter("fetch-owner")?
        .map_or(Ok(false), |text| text.to_ascii_lowercase().parse::<bool>());
    let has_owner = has_owner.map_err(|_| s3_error!(InvalidArgument, "fetch-owner must be true or false."))?;
    let detail = if has_owner { Detail::Owner } else { Detail::Object };
    let page = page(bucket, &selection, &after, detail).await?;
    let next = page.next.as_ref().map(|key| BASE64_URL_SAFE_NO_PAD.encode(key));
    let start = Xml::default()
        .text("Name", &request.bucket)
        .text("Prefix", selection.encode(&selection.prefix))
        .optional("StartAfter", start_after.map(|key| selection.encode(&key)))
        .optional("ContinuationToken", continuation_token)
        .optional("NextContinuationToken", next)
        .text("KeyCount", page.count);
    Ok(finish_objects(start, &selection, page))
}

pub(crate) async fn list_versions(request: &Verified) -> S3Result<HttpResponse> {
    let (bucket, selection) = (&request.locate_bucket()?, Selection::of(request, "max-keys")?);
    let key_marker = request.parameter("key-marker")?.unwrap_or_default();
    let version_marker = request.parameter("version-id-marker")?.unwrap_or_default();
    let version = versions::parse_id(Some(&version_marker))?;
    if version.is_some() && key_marker.is_empty() {
        return Err(s3_error!(
            InvalidArgument,
            "A version-id-marker can only be used with a key-marker."
        ));
    }
    let page = match bucket.is_versioned {
        true => {
            page(
                bucket,
                &selection,
                &position(bucket, &key_marker, version).await?,
                Detail::History,
            )
            .await?
        }
        false => page(bucket, &selection, &key_marker, Detail::Version).await?,
    };
    // Unlike the id null, a number keeps its place in the listing after its version has been deleted.
    let last_version = match bucket.is_versioned {
        true => VersionId::Number(page.last_number),
        false => VersionId::Null,
    };
    let ends_with_version = page.next.as_ref().is_some_and(|key| selection.group_of(key).is_none());
    let result = Xml::default()
        .text("IsTruncated", page.next.is_some())
        .text("KeyMarker", selection.encode(&key_marker))
        .text("VersionIdMarker", version_marker)
        .optional("NextKeyMarker", page.next.map(|key| selection.encode(&key)))
        .optional("NextVersionIdMarker", ends_with_version.then_some(last_version))
        .append(page.objects)
        .text("Name", &request.bucket)
        .text("Prefix", selection.encode(&selection.prefix))
        .optional("Delimiter", selection.encoded_delimiter())
        .text("MaxKeys", selection.limit)
        .children("CommonPrefixes", page.prefixes)
        .optional("EncodingType", selection.encoding);
    Ok(response::xml(&result.into_root("ListVersionsResult"), HeaderMap::new()))
}

/// Returns the position after a `version` of `key`, or after all of them.
async fn position(bucket: &Bucket, key: &str, version: Option<NamedId>) -> S3Result<String> {
    let number = match (version, bucket.clone().object(key)) {
        _ if key.is_empty() => return Ok(String::new()),
        (Some(NamedId::Own(VersionId::Number(number))), _) => number,
        (Some(named), Ok(object)) if object.has_versions() => match object.own_id(named).await? {
            Some(id) => object
                .find_version(Some(id))
                .await?
                .map_or(0, |found| versions::info(&found).number),
            // A client that deletes what it has listed needs the remaining versions of this key.
            None => u64::MAX,
        },
        _ => 0,
    };
    Ok(version_position(key, number))
}

async fn page(bucket: &Bucket, selection: &Selection, after: &str, detail: Detail) -> S3Result<Page> {
    bucket.require().await?;
    if selection.limit == 0 {
        return Ok(Page::default());
    }
    let (keys, has_more) = keys(bucket, selection, after, detail).await?;
    let mut page = Page {
        next: keys.last().filter(|_| has_more).map(|last| last.key.clone()),
        count: keys.len(),
        last_number: keys.last().map_or(0, ListedVersion::number),
        ..Page::default()
    };
    for ListedVersion {
        key,
        metadata,
        is_latest,
    } in keys
    {
        let key = selection.encode(&key);
        let Some(found) = metadata else {
            page.prefixes.push(Xml::default().text("Prefix", key));
            continue;
        };
        let (name, described) = describe(&key, &found, is_latest, detail);
        page.objects = page.objects.child(name, described);
    }
    Ok(page)
}

/// Returns the name and the content of the element for `found`.
fn describe(key: &str, found: &Metadata, is_latest: bool, detail: Detail) -> (&'static str, Xml) {
    let (version, is_version) = (versions::info(found), detail >= Detail::Version);
    // Clients name and sort versions by their times, so those keep their milliseconds.
    let time = match detail {
        Detail::History => attributes::exact_xml_time(versions::created_ms(found)),
        Detail::Object | Detail::Owner | Detail::Version => attributes::xml_time(found.entry.modified_ms),
    };
    let with_identity = |start: Xml| {
        start
            .optional("IsLatest", is_version.then_some(is_latest))
            .text("Key", key)
            .text("LastModified", &time)
            .children("Owner", (detail >= Detail::Owner).then(owner))
    };
    if version.is_marker {
        return (
            "DeleteMarker",
            with_identity(Xml::default()).text("VersionId", NamedId::of(found)),
        );
    }
    let Digests { etag, checksum } = attributes::digests(found);
    let digests = Xml::default()
        .optional("ChecksumAlgorithm", checksum.as_ref().map(|sum| sum.algorithm.name()))
        .optional("ChecksumType", checksum.as_ref().map(Checksum::kind))
        .etag(&etag);
    let object = with_identity(digests)
        .text("Size", attributes::length(found))
        .text("StorageClass", STORAGE_CLASS)
        .optional("VersionId", is_version.then(|| NamedId::of(found)));
    (if is_version { "Version" } else { "Contents" }, object)
}

/// Asks the masters for a page. Unless it is `with_history`, it has only the current objects.
pub(crate) async fn fetch(
    bucket: &Bucket,
    query: KeyQuery,
    with_history: bool,
) -> Result<VersionPage, gabion_client::Error> {
    let latest = |ListedKey { key, metadata }| ListedVersion {
        key,
        metadata,
        is_latest: true,
    };
    if with_history {
        bucket.client.list_versions(&bucket.path, query).await
    } else {
        let page = bucket.client.list_keys(&bucket.path, query).await;
        page.map(|page| VersionPage {
            versions: page.keys.into_iter().map(latest).collect(),
            next: page.next,
        })
    }
}

/// Leaves out the unfinished parts of stores, and the common prefixes of their directories unless those hold an object.
async fn without_parts(bucket: &Bucket, all: Vec<ListedVersion>, detail: Detail) -> S3Result<Vec<ListedVersion>> {
    // The versions of parts stay visible, because nobody could delete them otherwise.
    if detail == Detail::History {
        return Ok(all);
    }
    let mut visible = Vec::with_capacity(all.len());
    for listed in all {
        let (file, marker) = (listed.metadata.as_ref(), Some(DIRECTORY_MARKER));
        let is_visible = is_listed(&bucket.client, &bucket.path, &listed.key, file, marker).await;
        if is_visible.map_err(from_cluster)? {
            visible.push(listed);
        }
    }
    Ok(visible)
}

/// Returns the first keys and common prefixes that follow `after`, and whether there are more.
async fn keys(
    bucket: &Bucket,
    selection: &Selection,
    after: &str,
    detail: Detail,
) -> S3Result<(Vec<ListedVersion>, bool)> {
    let list = |after: String| {
        let query = KeyQuery {
            prefix: selection.prefix.clone(),
            after: Some(after).filter(|after| !after.is_empty()),
            is_recursive: selection.delimiter.as_deref() != Some("/"),
            marker_attribute: Some(DIRECTORY_MARKER.to_owned()),
            attributes: AttributeFilter::Named([ETAG, CHECKSUM, SOURCE].map(str::to_owned).into()),
            limit: selection.limit as u32,
        };
        async move {
            let page = store::optional(fetch(bucket, query, detail == Detail::History).await);
            page.map_err(from_cluster)?.ok_or_else(|| bucket.missing())
        }
    };
    if matches!(selection.delimiter.as_deref(), None | Some("/")) {
        let page = list(after.to_owned()).await?;
        let count = page.versions.len();
        let visible = without_parts(bucket, page.versions, detail).await?;
        if visible.len() == count {
            return Ok((visible, page.next.is_some()));
        }
    }
    let mut keys = Vec::<ListedVersion>::new();
    let mut next = Some(after.to_owned());
    while let Some(cursor) = next {
        let position = split_version_position(&cursor).filter(|_| detail == Detail::History);
        let key = position.map_or(cursor.as_str(), |(key, _)| key);
        // The rest of a group is skipped once the group is listed. Until then, an object may follow its hidden keys.
        let reached = keys.last().map_or(after, |last| last.key.as_str());
        let listed_group = selection.group_of(key).filter(|group| *group <= reached);
        let group_end = listed_group.map(|group| format!("{group}{}", char::MAX));
        let page = list(cursor.max(group_end.unwrap_or_default())).await?;
        for mut listed in without_parts(bucket, page.versions, detail).await? {
            if let Some(group) = selection.group_of(&listed.key) {
                if group <= keys.last().map_or(after, |last| &last.key) {
                    continue;
                }
                (listed.key, listed.metadata) = (group.to_owned(), None);
            }
            if keys.len() == selection.limit {
                return Ok((keys, true));
            }
            keys.push(listed);
        }
        next = page.next;
    }
    Ok((keys, false))
}

/// Returns a page of the uploads in `bucket`, by key and age. All are read for it, but only a page is held.
pub(crate) async fn list_uploads(request: &Verified) -> S3Result<HttpResponse> {
    let (bucket, selection) = (&request.locate_bucket()?, Selection::of(request, "max-uploads")?);
    let directory = bucket.require().await?;
    let key_marker = request.parameter("key-marker")?.unwrap_or_default();
    let id_marker = request.parameter("upload-id-marker")?.filter(|id| !id.is_empty());
    // A common prefix has no id.
    let mut page = BTreeMap::new();
    let mut is_truncated = false;
    let mut all = pin!(uploads::directories(bucket));
    while let Some(found) = all.try_next().await.map_err(from_cluster)? {
        let key = attributes::text(&found, UPLOAD_KEY).filter(|_| uploads::belongs_to(&found, directory));
        let Some(key) = key.filter(|key| key.starts_with(&selection.prefix)) else {
            continue;
        };
        let (key, id) = match selection.group_of(key) {
            Some(group) => (group.to_owned(), None),
            None => (key.to_owned(), Some(found.entry.name.clone())),
        };
        if key > key_marker || (key == key_marker && id_marker.is_some() && id > id_marker) {
            page.insert((key, id), (upload_began_ms(&found.entry.name), uploads::scheme(&found)));
        }
        if page.len() > selection.limit {
            page.pop_last();
            is_truncated = !page.is_empty();
        }
    }
    let (last_key, last_id) = page.keys().next_back().cloned().unwrap_or_default();
    let (mut uploads, mut prefixes) = (Vec::new(), Vec::new());
    for ((key, upload_id), (began_ms, scheme)) in page {
        let key = selection.encode(&key);
        match upload_id {
            None => prefixes.push(Xml::default().text("Prefix", key)),
            Some(id) => uploads.push(
                Xml::default()
                    .optional("ChecksumAlgorithm", scheme.map(|scheme| scheme.algorithm.name()))
                    .optional("ChecksumType", scheme.map(Scheme::kind))
                    .optional("Initiated", began_ms.map(attributes::xml_time))
                    .child("Initiator", owner())
                    .text("Key", key)
                    .child("Owner", owner())
                    .text("StorageClass", STORAGE_CLASS)
                    .text("UploadId", id),
            ),
        }
    }
    let result = Xml::default()
        .text("Bucket", &request.bucket)
        .text("KeyMarker", selection.encode(&key_marker))
        .text("UploadIdMarker", id_marker.unwrap_or_default())
        .text("NextKeyMarker", selection.encode(&last_key))
        .text("Prefix", selection.encode(&selection.prefix))
        .optional("Delimiter", selection.encoded_delimiter())
        .text("NextUploadIdMarker", last_id.unwrap_or_default())
        .text("MaxUploads", selection.limit)
        .text("IsTruncated", is_truncated)
        .children("Upload", uploads)
        .children("CommonPrefixes", prefixes)
        .optional("EncodingType", selection.encoding)
        .into_root("ListMultipartUploadsResult");
    Ok(response::xml(&result, HeaderMap::new()))
}
