//! Owner, group and extended attributes of inodes.

use std::collections::BTreeMap;

use gabion_protocol::access::hidden::HIDDEN_PREFIX;
use gabion_protocol::access::s3::{OBJECT_ACL, OBJECT_RECORD};
use serde::{Deserialize, Serialize};

use super::Revision;

/// Owner, group and extended attributes of an inode. There is no row if all of them are empty.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Attributes {
    /// Name of the owner; empty if none was set.
    pub owner: String,
    /// Name of the group; empty if none was set.
    pub group: String,
    /// Extended attributes by name.
    pub extended: BTreeMap<String, Vec<u8>>,
    /// The revision at which the attributes were set.
    pub since: Revision,
}

impl Attributes {
    /// Returns the bytes of all names and values, which [`gabion_protocol::limits::ATTRIBUTES_BYTES_MAX`] limits. Hidden and
    /// ordinary attributes are counted separately, and the larger sum is returned.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let sum = |is_hidden: bool| -> usize {
            let all = self.extended.iter();
            let chosen = all.filter(|(name, _)| name.starts_with(HIDDEN_PREFIX) == is_hidden);
            chosen.map(|(name, value)| name.len() + value.len()).sum()
        };
        sum(false).max(sum(true))
    }

    /// Returns the attributes that a copy gets, and that a list of all attributes shows.
    #[must_use]
    pub fn without_hidden(mut self) -> Self {
        self.extended.retain(|name, _| !name.starts_with(HIDDEN_PREFIX));
        self
    }

    /// Returns the hidden attributes.
    #[must_use]
    pub fn only_hidden(mut self) -> BTreeMap<String, Vec<u8>> {
        self.extended.retain(|name, _| name.starts_with(HIDDEN_PREFIX));
        self.extended
    }

    /// Returns the attributes that are remembered for a removed directory. Those of the S3 gateway would bring back a key, or the
    /// settings of a bucket.
    #[must_use]
    pub fn without_s3(mut self) -> Self {
        self.extended.retain(|name, _| !name.starts_with("s3."));
        self.without_hidden()
    }

    /// As [`Self::without_s3`], but keeps what describes the object that an S3 key with a slash at the end stands for. Its ACL is
    /// not among that.
    pub(crate) fn without_s3_settings(mut self) -> Self {
        const OBJECT_PREFIXES: [&str; 6] = [
            "s3.checksum",
            "s3.directory",
            "s3.etag",
            "s3.header.",
            "s3.meta",
            "s3.tags",
        ];
        self.extended.retain(|name, _| {
            !name.starts_with("s3.") || OBJECT_PREFIXES.iter().any(|prefix| name.starts_with(*prefix))
        });
        self.without_hidden()
    }

    /// Voids a public S3 ACL that has no record, which a gateway would take for one that a release before 0.3.0 has put. In an
    /// upgraded cluster, only a copy or a restore gives an inode such an ACL.
    pub(crate) fn void_unrecorded_acl(&mut self) {
        if self.extended.contains_key(OBJECT_ACL) {
            self.extended.entry(OBJECT_RECORD.to_owned()).or_default();
        }
    }

    /// Returns whether there is neither an owner, nor a group, nor an extended attribute.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.owner.is_empty() && self.group.is_empty() && self.extended.is_empty()
    }
}
