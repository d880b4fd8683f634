//! Lists the versions in the source, key by key.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;

use super::{Call, Product, Source};
use crate::documents::xml_tree::Element;
use crate::http::headers::header;
use crate::import::plan::{Listed, NULL};
use crate::import::trouble::{Outcome, Trouble};
use crate::objects::attributes::EMPTY_ETAG;

/// The most versions of one key. They are held in memory together.
pub(in crate::import) const VERSIONS_MAX: usize = 100_000;
const PAGE_LENGTH: usize = 1000;

/// The versions of a key from the oldest to the newest; `None` if there are more than [`VERSIONS_MAX`].
pub(in crate::import) type History = Option<Vec<Listed>>;

struct Entry {
    key: String,
    listed: Listed,
    is_latest: bool,
}

/// A position in a listing.
pub(in crate::import) struct Listing<'a> {
    source: &'a Source,
    prefix: &'a str,
    page_length: usize,
    with_versions: bool,
    /// The parameters that ask for the next page; `None` after the last one.
    next: Option<Vec<(&'static str, String)>>,
    /// The keys that have been listed and not yet returned. The versions of one may continue on the next page.
    pending: BTreeMap<String, Vec<Entry>>,
}

impl Source {
    pub(in crate::import) fn listing(&self) -> Listing<'_> {
        self.listing_of("", PAGE_LENGTH)
    }

    /// Returns a listing of the current objects, if the listing of versions may have missed some of them.
    pub(in crate::import) fn second_listing(&self) -> Option<Listing<'_>> {
        (self.is_versioned && !self.product.is_exact()).then(|| Listing {
            with_versions: false,
            ..self.listing()
        })
    }

    /// Whether the listing of versions is known to skip keys where a page ends.
    pub(in crate::import) fn skips_keys(&self) -> bool {
        self.is_versioned && self.product == Product::SeaweedFs
    }

    /// Whether a key can hide the keys below it from all listings.
    pub(in crate::import) fn hides_keys(&self) -> bool {
        self.product == Product::Minio
    }

    fn listing_of<'a>(&'a self, prefix: &'a str, page_length: usize) -> Listing<'a> {
        Listing {
            source: self,
            prefix,
            page_length,
            with_versions: self.is_versioned,
            next: Some(Vec::new()),
            pending: BTreeMap::new(),
        }
    }

    /// Returns the versions that `key` has now.
    pub(in crate::import) async fn history(&self, key: &str) -> Outcome<History> {
        let page_length = if self.product.is_exact() { 100 } else { PAGE_LENGTH };
        self.in_order(key, self.entries_of(key, page_length).await?).await
    }

    async fn entries_of(&self, key: &str, page_length: usize) -> Outcome<Vec<Entry>> {
        let (mut listing, mut own) = (self.listing_of(key, page_length), Vec::new());
        while let Some(page) = listing.page().await? {
            let has_others = page.iter().any(|entry| entry.key != key);
            own.extend(page.into_iter().filter(|entry| entry.key == key));
            // Some stores list longer keys first.
            if has_others && (self.product.is_exact() || !own.is_empty()) || own.len() > VERSIONS_MAX {
                break;
            }
        }
        Ok(own)
    }

    /// SeaweedFS lists the null version last, whenever that was written. It may also wrongly call it the latest, and give a large one
    /// another ETag than a read returns.
    async fn correct_null_version(&self, key: &str, entries: &mut Vec<Entry>) -> Outcome {
        let Some(mut null) = entries.pop_if(|last| self.is_versioned && last.listed.id == NULL) else {
            return Ok(());
        };
        if let Some((etag, _)) = null.listed.content.as_mut().filter(|(etag, _)| etag.contains('-'))
            && let Some(real) = header(&self.head(key, Some(NULL)).await?.headers, "etag")
        {
            real.trim_matches('"').clone_into(etag);
        }
        if null.is_latest && entries.iter().any(|other| other.is_latest) {
            let current = self.head(key, None).await?;
            null.is_latest =
                current.status.is_success() && header(&current.headers, "x-amz-version-id").is_none_or(|id| id == NULL);
        }
        let is_newer = |other: &&Entry| !null.is_latest && other.listed.created_ms >= null.listed.created_ms;
        entries.insert(entries.iter().take_while(is_newer).count(), null);
        Ok(())
    }

    /// Orders the `entries` of `key`.
    async fn in_order(&self, key: &str, mut entries: Vec<Entry>) -> Outcome<History> {
        if entries.len() > VERSIONS_MAX {
            return Ok(None);
        }
        match self.product {
            Product::Amazon => {}
            Product::SeaweedFs => self.correct_null_version(key, &mut entries).await?,
            Product::Minio | Product::Other => {
                entries = match merge_by_time(entries) {
                    Some(merged) => merged,
                    // Pages of one entry show the order.
                    None => Some(self.entries_of(key, 1).await?)
                        .filter(|listed| !listed.is_empty() || self.product.is_exact())
                        .ok_or_else(|| {
                            Trouble::Refused(format!("the source does not tell the order of the versions of {key:?}"))
                        })?,
                };
            }
        }
        entries.sort_by_key(|entry| !entry.is_latest);
        Ok(Some(entries.into_iter().rev().map(|entry| entry.listed).collect()))
    }
}

/// Some stores list the delete markers of a page after all its versions. Returns `None` if their times leave the order open.
fn merge_by_time(entries: Vec<Entry>) -> Option<Vec<Entry>> {
    let (markers, versions): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| entry.listed.content.is_none());
    let (mut markers, mut versions) = (markers.into_iter().peekable(), versions.into_iter().peekable());
    let (mut merged, rank) = (Vec::new(), |entry: &Entry| (entry.is_latest, entry.listed.created_ms));
    loop {
        merged.extend(match (markers.peek().map(rank), versions.peek().map(rank)) {
            (None, None) => return Some(merged),
            (marker, version) if marker == version => return None,
            (marker, version) if marker > version => markers.next(),
            _ => versions.next(),
        });
    }
}

impl Listing<'_> {
    /// Returns the keys whose versions the next page completes, sorted. Returns `None` at the end.
    pub(in crate::import) async fn next(&mut self) -> Outcome<Option<Vec<(String, History)>>> {
        let Some(page) = self.page().await? else {
            return Ok(None);
        };
        for entry in page {
            let entries = self.pending.entry(entry.key.clone()).or_default();
            if entries.len() <= VERSIONS_MAX {
                entries.push(entry);
            }
        }
        // MinIO adds a suffix to the marker, and other stores do not sort their keys by bytes.
        let open = self.next.as_ref().filter(|_| self.with_versions).and_then(|next| {
            let mut keys = self.pending.keys().rev();
            keys.clone()
                .find(|key| next[0].1.starts_with(*key))
                .or_else(|| keys.next())
                .cloned()
        });
        let open = open.and_then(|key| self.pending.remove_entry(&key));
        let mut complete = Vec::new();
        for (key, entries) in std::mem::replace(&mut self.pending, open.into_iter().collect()) {
            let history = self.source.in_order(&key, entries).await?;
            complete.push((key, history));
        }
        Ok(Some(complete))
    }

    /// Returns the next page, which may be empty.
    async fn page(&mut self) -> Outcome<Option<Vec<Entry>>> {
        let Some(position) = self.next.take() else {
            return Ok(None);
        };
        let (kind, root) = match self.with_versions {
            true => (("versions", ""), "ListVersionsResult"),
            false => (("list-type", "2"), "ListBucketResult"),
        };
        let length = self.page_length.to_string();
        let mut query = vec![
            kind,
            ("encoding-type", "url"),
            ("max-keys", &length),
            ("prefix", self.prefix),
        ];
        query.extend(position.iter().map(|(name, value)| (*name, value.as_str())));
        let answer = self.source.send(Call::query(&query)).await?.success()?;
        let page = Element::parse(&answer.body, root)?;
        let is_encoded = page.word("EncodingType")? == Some("url");
        let decode = |text: &str| match is_encoded {
            true => percent_decode_str(&text.replace('+', " "))
                .decode_utf8_lossy()
                .into_owned(),
            false => text.to_owned(),
        };
        let listed = page
            .children()
            .iter()
            .filter(|child| matches!(child.name.as_str(), "Version" | "DeleteMarker" | "Contents"));
        let entries = listed
            .map(|listed| entry(listed, decode(listed.required("Key")?.text()?)))
            .collect::<Outcome<Vec<_>>>()?;
        if page.value("IsTruncated")? == Some(true) {
            let text = |name| Ok::<_, Trouble>(page.optional_text(name)?.filter(|text| !text.is_empty()));
            let markers = [
                ("continuation-token", text("NextContinuationToken")?.map(str::to_owned)),
                ("key-marker", text("NextKeyMarker")?.map(decode)),
                ("version-id-marker", text("NextVersionIdMarker")?.map(str::to_owned)),
            ];
            let next = Vec::from_iter(markers.into_iter().filter_map(|(name, value)| Some((name, value?))));
            if next.is_empty() || next == position {
                return Err(Trouble::Refused(
                    "the source says that its listing continues, but not where".to_owned(),
                ));
            }
            self.next = Some(next);
        }
        Ok(Some(entries))
    }
}

fn entry(element: &Element, key: String) -> Outcome<Entry> {
    let time = element
        .word("LastModified")?
        .and_then(|text| text.parse::<jiff::Timestamp>().ok());
    let time = time.ok_or_else(|| Trouble::Refused(format!("the source lists {key:?} without a valid time")))?;
    let (etag, length) = (
        element.word("ETag")?.unwrap_or_default(),
        element.value("Size")?.unwrap_or(0),
    );
    // SeaweedFS lists an empty object without an ETag.
    let etag = if length == 0 && etag.trim_matches('"').is_empty() {
        EMPTY_ETAG
    } else {
        etag
    };
    let listed = Listed {
        id: element.word("VersionId")?.unwrap_or(NULL).to_owned(),
        created_ms: time.as_millisecond(),
        content: (element.name != "DeleteMarker").then(|| (etag.trim_matches('"').to_owned(), length)),
    };
    Ok(Entry {
        key,
        listed,
        is_latest: element.value("IsLatest")? == Some(true),
    })
}
