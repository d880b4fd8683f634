//! Reads one version in the source: its bytes, and everything that describes it.

use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gabion_client::ErrorCode;
use gabion_client::terminal::Failure;
use hyper::{HeaderMap, StatusCode};

use super::{Answer, Call, Source};
use crate::access::acl::Acl;
use crate::documents::xml_tree::Element;
use crate::http::headers::header;
use crate::import::plan::NULL;
use crate::import::trouble::{Outcome, Trouble};
use crate::objects::attributes::Tag;
use crate::objects::part_sizes::PARTS_MAX;
use crate::settings;

/// The number of parts whose lengths are asked for at the same time.
const PARTS_AT_ONCE: usize = 8;

/// A version that has bytes.
#[derive(Debug, Clone)]
pub(in crate::import) struct Original {
    pub(in crate::import) key: String,
    pub(in crate::import) id: String,
    pub(in crate::import) etag: String,
    pub(in crate::import) length: u64,
}

impl Source {
    /// Sends a request about `original`. Fails with [`Trouble::Changed`] if that has been replaced or deleted.
    async fn ask(&self, original: &Original, call: Call<'_>) -> Outcome<Answer> {
        let version = self.is_versioned.then_some(("versionId", original.id.as_str()));
        let query = Vec::from_iter(call.query.iter().copied().chain(version));
        let answer = self
            .send(Call {
                key: &original.key,
                query: &query,
                ..call
            })
            .await?;
        let is_gone = answer.status == StatusCode::NOT_FOUND
            && matches!(answer.code().as_str(), "" | "NoSuchKey" | "NoSuchVersion");
        let is_read = call.query.is_empty();
        let has_other_etag =
            header(&answer.headers, "etag").is_some_and(|etag| etag.trim_matches('"') != original.etag);
        match is_gone || is_read && (has_other_etag || answer.status == StatusCode::RANGE_NOT_SATISFIABLE) {
            true => Err(Trouble::Changed),
            false => Ok(answer),
        }
    }

    /// Whether the source has the version `id` of `key`, or else any version. A delete marker counts. MinIO can still serve a version
    /// that it does not list. Fails if the answer leaves it open.
    pub(in crate::import) async fn has_version(&self, key: &str, id: Option<&str>) -> Outcome<bool> {
        // Other stores answer for a folder that merely has keys below it.
        if key.ends_with('/') && !self.product.is_exact() {
            return Ok(false);
        }
        let answer = self.head(key, id).await?;
        let is_marker = self.product.is_exact() && header(&answer.headers, "x-amz-delete-marker") == Some("true");
        match answer.status {
            _ if is_marker => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            _ => answer.success().map(|_| true),
        }
    }

    /// Whether the version `id` is the current object of `key`.
    pub(in crate::import) async fn is_current(&self, key: &str, id: &str) -> Outcome<bool> {
        match self.head(key, None).await? {
            answer if answer.status == StatusCode::NOT_FOUND => Ok(false),
            answer => Ok(header(&answer.success()?.headers, "x-amz-version-id").unwrap_or(NULL) == id),
        }
    }

    pub(super) async fn head(&self, key: &str, id: Option<&str>) -> Outcome<Answer> {
        let version = id.filter(|_| self.is_versioned).map(|id| ("versionId", id));
        let call = Call::head(version.as_slice());
        self.send(Call { key, ..call }).await
    }

    /// Returns the headers of `original`, and its bytes if they are wanted.
    pub(in crate::import) async fn read(&self, original: &Original, with_bytes: bool) -> Outcome<Answer> {
        self.fetch(
            original,
            ("x-amz-checksum-mode", "ENABLED"),
            with_bytes.then_some(original.length),
        )
        .await
    }

    pub(in crate::import) async fn read_range(&self, original: &Original, range: Range<u64>) -> Outcome<Bytes> {
        let text = format!("bytes={}-{}", range.start, range.end - 1);
        let answer = self.fetch(original, ("range", &text), Some(range.end - range.start));
        Ok(answer.await?.body)
    }

    /// Reads exactly `length` bytes of `original`, or else only its headers.
    async fn fetch(&self, original: &Original, header: (&'static str, &str), length: Option<u64>) -> Outcome<Answer> {
        let call = Call {
            is_head: length.is_none(),
            headers: &[header, ("accept-encoding", "identity")],
            ..Call::default()
        };
        let answer = self.ask(original, call).await?.success()?;
        match (answer.body.len() as u64, length.unwrap_or(0)) {
            (sent, length) if sent == length => Ok(answer),
            (sent, length) => Err(Trouble::Refused(format!(
                "the source has sent {sent} bytes instead of {length}"
            ))),
        }
    }

    /// Returns the lengths of the parts in which `original` was uploaded; `None` if it has none, or the store does not tell them.
    pub(in crate::import) async fn parts(&self, original: &Original) -> Outcome<Option<Vec<u64>>> {
        let count = match original
            .etag
            .split_once('-')
            .and_then(|(_, count)| count.parse::<i32>().ok())
        {
            Some(1) => return Ok(Some(vec![original.length])),
            Some(count @ 2..=PARTS_MAX) => count,
            _ => return Ok(None),
        };
        let length_of = |number: i32| async move {
            let query = &[("partNumber", &*number.to_string())];
            let answer = self.ask(original, Call::head(query)).await?;
            let length = header(&answer.headers, "content-length").and_then(|text| text.parse::<u64>().ok());
            Ok::<_, Trouble>(length.filter(|_| answer.status.is_success()))
        };
        let lengths: Vec<_> = stream::iter(1..=count)
            .map(length_of)
            .buffered(PARTS_AT_ONCE)
            .try_collect()
            .await?;
        let lengths = lengths.into_iter().collect::<Option<Vec<_>>>();
        Ok(lengths.filter(|lengths| lengths.iter().copied().try_fold(0, u64::checked_add) == Some(original.length)))
    }

    /// Returns the tags of `original`, which was read with these `headers`.
    pub(in crate::import) async fn tags(&self, original: &Original, headers: &HeaderMap) -> Outcome<Vec<Tag>> {
        self.require_rights(original).await?;
        if self.product.is_exact() && header(headers, "x-amz-tagging-count").is_none_or(|count| count == "0") {
            return Ok(Vec::new());
        }
        match self.ask(original, Call::query(&[("tagging", "")])).await? {
            answer if answer.is_absent() => Ok(Vec::new()),
            answer => Ok(settings::tags(&Element::parse(&answer.success()?.body, "Tagging")?)?),
        }
    }

    /// Fails unless the credentials may read tags and locks. Otherwise the store would leave their headers out without saying so.
    async fn require_rights(&self, original: &Original) -> Outcome {
        if self.is_allowed_everything.load(Ordering::Relaxed) {
            return Ok(());
        }
        let locks = ["retention", "legal-hold"].into_iter().filter(|_| self.has_object_lock);
        for name in locks.chain(["tagging"]) {
            if self.ask(original, Call::query(&[(name, "")])).await?.status == StatusCode::FORBIDDEN {
                let message = format!("the credentials may not read the {name} of objects in the source");
                return Err(Trouble::Fatal(Failure::code(
                    ErrorCode::WrongRole,
                    message,
                    "allow them s3:Get* and s3:List* on the bucket",
                )));
            }
        }
        self.is_allowed_everything.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(in crate::import) async fn acl(&self, original: &Original) -> Outcome<Acl> {
        if !self.has_acls.load(Ordering::Relaxed) {
            return Ok(Acl::Private);
        }
        let answer = self.ask(original, Call::query(&[("acl", "")])).await?;
        if answer.is_absent() {
            self.has_acls.store(false, Ordering::Relaxed);
            return Ok(Acl::Private);
        }
        parse_acl(&answer.success()?.body)
    }
}

/// Returns the ACL in a `document` of the source.
pub(in crate::import) fn parse_acl(document: &[u8]) -> Outcome<Acl> {
    let policy = Element::parse(document, "AccessControlPolicy")?;
    let owner = policy
        .optional("Owner")?
        .map(|owner| owner.word("ID"))
        .transpose()?
        .flatten();
    let grants = policy
        .optional("AccessControlList")?
        .map(Element::children)
        .unwrap_or_default();
    // MinIO names an owner, but no grantee.
    let has_ids = grants
        .iter()
        .flat_map(|grant| grant.all("Grantee"))
        .any(|grantee| grantee.word("ID").is_ok_and(|id| id.is_some()));
    Ok(Acl::of_policy(&policy, owner.filter(|_| has_ids))?)
}
