//! A directory tree listed as object stores list a bucket.
//!
//! The *key* of a file is its path below the listed directory, without a leading slash. Keys are listed in the order of
//! their bytes, which is not that of a walk by names: `a-b` and `a.b` come before `a/b`. Symlinks are not keys, and are
//! not followed.

use serde::{Deserialize, Serialize};

use super::metadata::{AttributeFilter, Metadata};
use crate::limits::LIST_PAGE_MAX;

/// Which keys are listed. The default is a full page of all files, without extended attributes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyQuery {
    /// What all listed keys begin with. It may end in the middle of a name.
    pub prefix: String,
    /// Only greater keys and common prefixes are listed. It may be any text.
    pub after: Option<String>,
    /// Whether keys with a slash behind `prefix` are listed one by one. If not, their common prefix up to and including
    /// that slash stands for them, as with S3's delimiter `/`.
    pub is_recursive: bool,
    /// A directory that has this extended attribute is a key itself, which ends in a slash.
    pub marker_attribute: Option<String>,
    /// The extended attributes that come with each key.
    pub attributes: AttributeFilter,
    /// Most keys and common prefixes of the page, from 1 to [`LIST_PAGE_MAX`].
    pub limit: u32,
}

impl Default for KeyQuery {
    fn default() -> Self {
        Self {
            prefix: String::new(),
            after: None,
            is_recursive: true,
            marker_attribute: None,
            attributes: AttributeFilter::None,
            limit: LIST_PAGE_MAX as u32,
        }
    }
}

/// A key, or a prefix that keys have in common.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedKey {
    /// The whole key or common prefix, which begins with [`KeyQuery::prefix`].
    pub key: String,
    /// The file or marked directory; `None` for a common prefix.
    pub metadata: Option<Metadata>,
}

/// A page of keys.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyPage {
    /// Keys and common prefixes in the order of their bytes.
    pub keys: Vec<ListedKey>,
    /// The [`KeyQuery::after`] of the next page; `None` if nothing follows.
    pub next: Option<String>,
}

/// A version, a marked directory, or a prefix that keys have in common.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedVersion {
    /// The whole key or common prefix.
    pub key: String,
    /// The version or marked directory; `None` for a common prefix.
    pub metadata: Option<Metadata>,
    /// Whether the key has no newer version.
    pub is_latest: bool,
}

impl ListedVersion {
    /// Returns the number of the version, or 0 if it has none.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.metadata
            .as_ref()
            .and_then(Metadata::version_info)
            .map_or(0, |version| version.number)
    }

    /// Returns the [`KeyQuery::after`] with which a listing continues after this entry.
    #[must_use]
    pub fn position(&self) -> String {
        super::versions::version_position(&self.key, self.number())
    }
}

/// A page of versions.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VersionPage {
    /// The entries in the order of their keys. The versions of a key begin with the newest.
    pub versions: Vec<ListedVersion>,
    /// The [`KeyQuery::after`] of the next page; `None` if nothing follows.
    pub next: Option<String>,
}
