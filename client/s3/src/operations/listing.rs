//! Lists objects, their versions, and multipart uploads. The masters list in the order of keys and group by `/`; other delimiters are
//! applied here.

use std::collections::BTreeMap;
use std::pin::pin;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures_util::TryStreamExt as _;
use gabion_client::objects::{DIRECTORY_MARKER, ETAG, UPLOAD_KEY, upload_began_ms};
use gabion_client::{AttributeFilter, KeyQuery, ListedKey};
use hyper::HeaderMap;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::{
    self, ChecksumAlgorithm, ChecksumType, CommonPrefix, EncodingType, Initiator, ListMultipartUploadsOutput,
    ListObjectVersionsOutput, ListObjectsOutput, ListObjectsV2Output, MultipartUpload, ObjectStorageClass,
    ObjectVersion, ObjectVersionStorageClass, Owner, StorageClass,
};
use s3s::{HttpResponse, S3Result, s3_error};

use crate::access::acl;
use crate::errors::from_cluster;
use crate::http::response;
use crate::objects::attributes::{self, CHECKSUM};
use crate::objects::checksums::Checksum;
use crate::pipeline::verified::Verified;
use crate::store::{self, Bucket, uploads};

/// The most keys, parts or uploads in one answer, as in S3.
const PAGE_MAX: i32 = 1000;
/// The id of the only version of an object in a bucket without versioning.
const VERSION_ID: &str = "null";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

/// Which keys a listing shows, and how.
#[derive(Debug)]
struct Selection {
    prefix: String,
    delimiter: Option<String>,
    limit: usize,
    encoding: Option<EncodingType>,
}

impl Selection {
    /// Returns the selection for `request`, whose parameter `limit` holds the length of a page. Fails if a parameter is invalid.
    fn of(request: &Verified, limit: &str) -> S3Result<Self> {
        let encoding = request.parameter("encoding-type")?;
        if encoding.as_ref().is_some_and(|encoding| encoding != EncodingType::URL) {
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
            encoding: encoding.map(EncodingType::from),
        })
    }

    /// Returns the common prefix that is listed in place of `key`, if there is one.
    fn group_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        let (_, rest) = key.strip_prefix(&self.prefix)?.split_once(self.delimiter.as_ref()?)?;
        Some(&key[..key.len() - rest.len()])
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

/// Returns the initiator of every upload, who is the [`owner`].
pub(crate) fn initiator() -> Initiator {
    let Owner { display_name, id } = owner();
    Initiator { display_name, id }
}

/// Returns the owner of everything: there are no accounts.
pub(crate) fn owner() -> Owner {
    Owner {
        display_name: Some(acl::OWNER.to_owned()),
        id: Some(acl::OWNER.to_owned()),
    }
}

#[derive(Default)]
struct Page {
    objects: Vec<dto::Object>,
    prefixes: Vec<CommonPrefix>,
    /// The last key or prefix, not encoded, if more follow.
    next: Option<String>,
}

pub(crate) async fn list_v1(request: &Verified) -> S3Result<HttpResponse> {
    let (bucket, selection) = (&request.locate_bucket()?, Selection::of(request, "max-keys")?);
    let marker = request.parameter("marker")?.unwrap_or_default();
    let page = page(bucket, &selection, &marker, Some(owner())).await?;
    let output = ListObjectsOutput {
        name: Some(request.bucket.clone()),
        prefix: Some(selection.encode(&selection.prefix)),
        delimiter: selection.delimiter.as_ref().map(|text| selection.encode(text)),
        marker: Some(selection.encode(&marker)),
        max_keys: Some(selection.limit as i32),
        is_truncated: Some(page.next.is_some()),
        // Without a delimiter, clients continue after the last key.
        next_marker: page
            .next
            .filter(|_| selection.delimiter.is_some())
            .map(|key| selection.encode(&key)),
        contents: Some(page.objects),
        common_prefixes: Some(page.prefixes),
        encoding_type: selection.encoding.clone(),
        ..Default::default()
    };
    response::xml(&output, HeaderMap::new())
}

pub(crate) async fn list_v2(request: &Verified) -> S3Result<HttpResponse> {
    let (bucket, selection) = (&request.locate_bucket()?, Selection::of(request, "max-keys")?);
    let (continuation_token, start_after) = (
        request.parameter("continuation-token")?,
        request.parameter("start-after")?,
    );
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
    let page = page(bucket, &selection, &after, has_owner.then(owner)).await?;
    let output = ListObjectsV2Output {
        name: Some(request.bucket.clone()),
        prefix: Some(selection.encode(&selection.prefix)),
        delimiter: selection.delimiter.as_ref().map(|text| selection.encode(text)),
        start_after: start_after.map(|key| selection.encode(&key)),
        continuation_token,
        max_keys: Some(selection.limit as i32),
        key_count: Some((page.objects.len() + page.prefixes.len()) as i32),
        is_truncated: Some(page.next.is_some()),
        next_continuation_token: page.next.map(|key| BASE64_URL_SAFE_NO_PAD.encode(key)),
        contents: Some(page.objects),
        common_prefixes: Some(page.prefixes),
        encoding_type: selection.encoding.clone(),
        ..Default::default()
    };
    response::xml(&output, HeaderMap::new())
}

/// Lists each object as its only version.
pub(crate) async fn list_versions(request: &Verified) -> S3Result<HttpResponse> {
    let (bucket, selection) = (&request.locate_bucket()?, Selection::of(request, "max-keys")?);
    let key_marker = request.parameter("key-marker")?.unwrap_or_default();
    let version_marker = request.parameter("version-id-marker")?.unwrap_or_default();
    if !version_marker.is_empty() && (version_marker != VERSION_ID || key_marker.is_empty()) {
        return Err(s3_error!(
            InvalidArgument,
            "The version-id-marker must be {VERSION_ID}, and can only be used with a key-marker."
        ));
    }
    let page = page(bucket, &selection, &key_marker, Some(owner())).await?;
    let ends_with_version = page.next.as_ref().is_some_and(|key| selection.group_of(key).is_none());
    let versions = page.objects.into_iter().map(|object| ObjectVersion {
        key: object.key,
        version_id: Some(VERSION_ID.to_owned()),
        is_latest: Some(true),
        e_tag: object.e_tag,
        checksum_algorithm: object.checksum_algorithm,
        checksum_type: object.checksum_type,
        size: object.size,
        last_modified: object.last_modified,
        storage_class: Some(ObjectVersionStorageClass::from_static(
            ObjectVersionStorageClass::STANDARD,
        )),
        owner: object.owner,
        restore_status: None,
    });
    let output = ListObjectVersionsOutput {
        name: Some(request.bucket.clone()),
        prefix: Some(selection.encode(&selection.prefix)),
        delimiter: selection.delimiter.as_ref().map(|text| selection.encode(text)),
        key_marker: Some(selection.encode(&key_marker)),
        version_id_marker: Some(version_marker),
        max_keys: Some(selection.limit as i32),
        is_truncated: Some(page.next.is_some()),
        next_key_marker: page.next.map(|key| selection.encode(&key)),
        next_version_id_marker: ends_with_version.then(|| VERSION_ID.to_owned()),
        versions: Some(versions.collect()),
        common_prefixes: Some(page.prefixes),
        encoding_type: selection.encoding.clone(),
        ..Default::default()
    };
    response::xml(&output, HeaderMap::new())
}

async fn page(bucket: &Bucket, selection: &Selection, after: &str, owner: Option<Owner>) -> S3Result<Page> {
    bucket.require().await?;
    if selection.limit == 0 {
        return Ok(Page::default());
    }
    let (keys, has_more) = keys(bucket, selection, after).await?;
    let mut page = Page {
        next: keys.last().filter(|_| has_more).map(|last| last.key.clone()),
        ..Page::default()
    };
    for ListedKey { key, metadata } in keys {
        let key = Some(selection.encode(&key));
        let Some(found) = metadata else {
            page.prefixes.push(CommonPrefix { prefix: key });
            continue;
        };
        let checksum = attributes::digests(&found).checksum;
        page.objects.push(dto::Object {
            key,
            e_tag: Some(attributes::etag(&found)),
            checksum_type: checksum.as_ref().map(Checksum::kind),
            checksum_algorithm: checksum.map(|sum| vec![ChecksumAlgorithm::from_static(sum.algorithm.name())]),
            size: Some(attributes::length(&found) as i64),
            last_modified: Some(attributes::timestamp(found.entry.modified_ms)),
            storage_class: Some(ObjectStorageClass::from_static(ObjectStorageClass::STANDARD)),
            owner: owner.clone(),
            restore_status: None,
        });
    }
    Ok(page)
}

/// Returns the first keys and common prefixes that follow `after`, and whether there are more.
async fn keys(bucket: &Bucket, selection: &Selection, after: &str) -> S3Result<(Vec<ListedKey>, bool)> {
    let list = |after: String| {
        let query = KeyQuery {
            prefix: selection.prefix.clone(),
            after: Some(after).filter(|after| !after.is_empty()),
            is_recursive: selection.delimiter.as_deref() != Some("/"),
            marker_attribute: Some(DIRECTORY_MARKER.to_owned()),
            attributes: AttributeFilter::Named(vec![ETAG.to_owned(), CHECKSUM.to_owned()]),
            limit: selection.limit as u32,
        };
        async move {
            let page = store::optional(bucket.client.list_keys(&bucket.path, query).await);
            page.map_err(from_cluster)?.ok_or_else(|| bucket.missing())
        }
    };
    if matches!(selection.delimiter.as_deref(), None | Some("/")) {
        let page = list(after.to_owned()).await?;
        return Ok((page.keys, page.next.is_some()));
    }
    let mut keys = Vec::<ListedKey>::new();
    let mut next = Some(after.to_owned());
    while let Some(cursor) = next {
        // The rest of a group is skipped, not read.
        let group_end = selection.group_of(&cursor).map(|group| format!("{group}{}", char::MAX));
        let page = list(cursor.max(group_end.unwrap_or_default())).await?;
        for mut listed in page.keys {
            if let Some(group) = selection.group_of(&listed.key) {
                listed = ListedKey {
                    key: group.to_owned(),
                    metadata: None,
                };
            }
            if listed.key.as_str() <= keys.last().map_or(after, |last| &last.key) {
                continue;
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
        let key = Some(selection.encode(&key));
        match upload_id {
            None => prefixes.push(CommonPrefix { prefix: key }),
            Some(_) => uploads.push(MultipartUpload {
                key,
                upload_id,
                initiated: began_ms.map(attributes::timestamp),
                initiator: Some(initiator()),
                owner: Some(owner()),
                storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
                checksum_algorithm: scheme.map(|scheme| ChecksumAlgorithm::from_static(scheme.algorithm.name())),
                checksum_type: scheme.map(|scheme| ChecksumType::from_static(scheme.kind())),
            }),
        }
    }
    let output = ListMultipartUploadsOutput {
        bucket: Some(request.bucket.clone()),
        prefix: Some(selection.encode(&selection.prefix)),
        delimiter: selection.delimiter.as_ref().map(|text| selection.encode(text)),
        key_marker: Some(selection.encode(&key_marker)),
        upload_id_marker: Some(id_marker.unwrap_or_default()),
        next_key_marker: Some(selection.encode(&last_key)),
        next_upload_id_marker: Some(last_id.unwrap_or_default()),
        max_uploads: Some(selection.limit as i32),
        is_truncated: Some(is_truncated),
        uploads: Some(uploads),
        common_prefixes: Some(prefixes),
        encoding_type: selection.encoding.clone(),
        ..Default::default()
    };
    response::xml(&output, HeaderMap::new())
}
