//! Both versions of ListObjects. The masters list in the order of keys and group by `/`; other delimiters are applied
//! here.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use gabion_client::objects::{DIRECTORY_MARKER, ETAG};
use gabion_client::{AttributeFilter, KeyQuery, ListedKey};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::{
    self, CommonPrefix, EncodingType, ListObjectsInput, ListObjectsOutput, ListObjectsV2Input, ListObjectsV2Output,
    ObjectStorageClass, Owner,
};
use s3s::{S3Result, s3_error};

use crate::attributes;
use crate::errors::from_cluster;
use crate::store::Bucket;

/// The most keys, parts or uploads in one answer, as in S3.
const PAGE_MAX: i32 = 1000;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

/// Which keys a listing shows, and how.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) prefix: String,
    pub(crate) delimiter: Option<String>,
    pub(crate) limit: usize,
    is_encoded: bool,
}

impl Selection {
    /// Returns the selection for the parameters of a request. Fails with `InvalidArgument` if one is out of range.
    pub(crate) fn new(
        prefix: Option<String>,
        delimiter: Option<String>,
        limit: Option<i32>,
        encoding: Option<&EncodingType>,
    ) -> S3Result<Self> {
        if encoding.is_some_and(|encoding| encoding.as_str() != EncodingType::URL) {
            return Err(s3_error!(InvalidArgument, "The only encoding-type is url."));
        }
        Ok(Self {
            prefix: prefix.unwrap_or_default(),
            delimiter: delimiter.filter(|delimiter| !delimiter.is_empty()),
            limit: page_limit(limit)?,
            is_encoded: encoding.is_some(),
        })
    }

    /// Returns the common prefix that is listed in place of `key`, if there is one.
    pub(crate) fn group_of<'a>(&self, key: &'a str) -> Option<&'a str> {
        let (_, rest) = key.strip_prefix(&self.prefix)?.split_once(self.delimiter.as_ref()?)?;
        Some(&key[..key.len() - rest.len()])
    }

    /// Returns a key or a part of one as it stands in the answer.
    pub(crate) fn encode(&self, key: &str) -> String {
        if self.is_encoded {
            utf8_percent_encode(key, ENCODED).to_string()
        } else {
            key.to_owned()
        }
    }
}

/// Returns the length of a page for which a client has `asked`. Fails with `InvalidArgument` if that is negative.
pub(crate) fn page_limit(asked: Option<i32>) -> S3Result<usize> {
    usize::try_from(asked.unwrap_or(PAGE_MAX).min(PAGE_MAX))
        .map_err(|_| s3_error!(InvalidArgument, "The length of a page cannot be negative."))
}

/// Returns the owner of everything: there are no accounts.
pub(crate) fn owner() -> Owner {
    Owner {
        display_name: Some("gabion".to_owned()),
        id: Some("gabion".to_owned()),
    }
}

#[derive(Default)]
struct Page {
    objects: Vec<dto::Object>,
    prefixes: Vec<CommonPrefix>,
    /// The last key or prefix, not encoded, if more follow.
    next: Option<String>,
}

pub(crate) async fn list_v1(bucket: &Bucket, input: ListObjectsInput) -> S3Result<ListObjectsOutput> {
    let selection = Selection::new(
        input.prefix,
        input.delimiter,
        input.max_keys,
        input.encoding_type.as_ref(),
    )?;
    let marker = input.marker.unwrap_or_default();
    let page = page(bucket, &selection, &marker, Some(owner())).await?;
    Ok(ListObjectsOutput {
        name: Some(input.bucket),
        prefix: Some(selection.encode(&selection.prefix)),
        delimiter: selection.delimiter.as_ref().map(|text| selection.encode(text)),
        marker: Some(selection.encode(&marker)),
        max_keys: Some(selection.limit as i32),
        is_truncated: Some(page.next.is_some()),
        next_marker: page.next.map(|key| selection.encode(&key)),
        contents: Some(page.objects),
        common_prefixes: Some(page.prefixes),
        encoding_type: input.encoding_type,
        ..Default::default()
    })
}

pub(crate) async fn list_v2(bucket: &Bucket, input: ListObjectsV2Input) -> S3Result<ListObjectsV2Output> {
    let selection = Selection::new(
        input.prefix,
        input.delimiter,
        input.max_keys,
        input.encoding_type.as_ref(),
    )?;
    let after = match input.continuation_token.as_deref() {
        None | Some("") => input.start_after.clone().unwrap_or_default(),
        Some(token) => {
            let key = BASE64_URL_SAFE_NO_PAD
                .decode(token)
                .ok()
                .and_then(|key| String::from_utf8(key).ok());
            key.ok_or_else(|| s3_error!(InvalidArgument, "The continuation token is not one of this service."))?
        }
    };
    let page = page(
        bucket,
        &selection,
        &after,
        (input.fetch_owner == Some(true)).then(owner),
    )
    .await?;
    Ok(ListObjectsV2Output {
        name: Some(input.bucket),
        prefix: Some(selection.encode(&selection.prefix)),
        delimiter: selection.delimiter.as_ref().map(|text| selection.encode(text)),
        start_after: input.start_after.map(|key| selection.encode(&key)),
        continuation_token: input.continuation_token,
        max_keys: Some(selection.limit as i32),
        key_count: Some((page.objects.len() + page.prefixes.len()) as i32),
        is_truncated: Some(page.next.is_some()),
        next_continuation_token: page.next.map(|key| BASE64_URL_SAFE_NO_PAD.encode(key)),
        contents: Some(page.objects),
        common_prefixes: Some(page.prefixes),
        encoding_type: input.encoding_type,
        ..Default::default()
    })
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
        match metadata {
            None => page.prefixes.push(CommonPrefix { prefix: key }),
            Some(found) => page.objects.push(dto::Object {
                key,
                e_tag: Some(attributes::etag(&found)),
                size: Some(attributes::length(&found) as i64),
                last_modified: Some(attributes::timestamp(found.entry.modified_ms)),
                storage_class: Some(ObjectStorageClass::from_static(ObjectStorageClass::STANDARD)),
                owner: owner.clone(),
                ..Default::default()
            }),
        }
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
            attributes: AttributeFilter::Named(vec![ETAG.to_owned()]),
            limit: selection.limit as u32,
        };
        bucket.client.list_keys(&bucket.path, query)
    };
    if matches!(selection.delimiter.as_deref(), None | Some("/")) {
        let page = list(after.to_owned()).await.map_err(from_cluster)?;
        return Ok((page.keys, page.next.is_some()));
    }
    let mut keys = Vec::<ListedKey>::new();
    let mut next = Some(after.to_owned());
    while let Some(cursor) = next {
        // The rest of a group is skipped, not read.
        let group_end = selection.group_of(&cursor).map(|group| format!("{group}{}", char::MAX));
        let page = list(cursor.max(group_end.unwrap_or_default()))
            .await
            .map_err(from_cluster)?;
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
