//! The attributes that hold the settings of a bucket.

use gabion_client::versions::Versioning;
use gabion_client::{
    AttributeChange, AttributeFilter, ChangeOptions, Client, Error, FsPath, Ino, Metadata, Precondition,
};
use gabion_protocol::access::hidden::HIDDEN_PREFIX;
use gabion_protocol::access::s3::{ACL, CREATED, NEW_OWNER, NEWEST_GUEST, NEWEST_KEY, POLICY};
use s3s::{S3Error, S3Result, s3_error};

use crate::access::keys::AccessKey;
use crate::access::records::{self, Stamps};
use crate::errors::from_cluster;
use crate::objects::attributes;
use crate::store::{self, Bucket};

/// Marks a new bucket whose ownership controls were never put or deleted. S3 gives every new bucket some. Here they change nothing,
/// so they are not stored as a setting, for which CreateBucket would have to wait.
pub(crate) const DEFAULT_OWNERSHIP: &str = "s3-bucket.default-ownership";

/// The highest numbers among the access keys that a policy names. A key with a higher one merely reuses such a name.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct NewestKeys {
    own: u64,
    guest: Option<u64>,
}

impl NewestKeys {
    pub(crate) fn among<'a>(keys: impl IntoIterator<Item = &'a AccessKey>) -> Self {
        keys.into_iter().fold(Self::default(), |newest, key| match key.guest {
            Some(_) => Self {
                guest: newest.guest.max(Some(key.number)),
                ..newest
            },
            None => Self {
                own: newest.own.max(key.number),
                ..newest
            },
        })
    }

    fn record(self) -> Vec<AttributeChange> {
        let set = |name, number: u64| attributes::set(records::hidden(name), number.to_string());
        let mut changes = vec![set(NEWEST_KEY, self.own)];
        match self.guest {
            Some(number) => changes.push(set(NEWEST_GUEST, number)),
            None => changes.extend(attributes::unset(&records::hidden(NEWEST_GUEST))),
        }
        changes
    }
}

/// Where a setting is read from.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source {
    Attribute,
    /// The record, or the attribute if the setting was never recorded.
    Record,
}

/// One setting of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Acl,
    Cors,
    Lifecycle,
    Ownership,
    Policy,
    PublicAccessBlock,
    Tags,
}

impl Kind {
    /// [`super::Settings::new`] needs the block before the ownership, which tightens it if it is unreadable.
    pub(crate) const ALL: [Self; 7] = [
        Self::Acl,
        Self::Cors,
        Self::Lifecycle,
        Self::PublicAccessBlock,
        Self::Ownership,
        Self::Policy,
        Self::Tags,
    ];

    /// Returns the name of the attribute, the root element if the document is XML, and the size limit in KiB. The limits
    /// add up to less than the 64 KiB that all attributes of a directory can have.
    fn describe(self) -> (&'static str, Option<&'static str>, u64) {
        match self {
            Self::Acl => (ACL, None, 1),
            Self::Cors => ("s3-bucket.cors", Some("CORSConfiguration"), 10),
            Self::Lifecycle => ("s3-bucket.lifecycle", Some("LifecycleConfiguration"), 24),
            Self::Ownership => ("s3-bucket.ownership", Some("OwnershipControls"), 1),
            Self::Policy => (POLICY, None, 20),
            Self::PublicAccessBlock => ("s3-bucket.block", Some("PublicAccessBlockConfiguration"), 1),
            Self::Tags => ("s3-bucket.tags", Some("Tagging"), 6),
        }
    }

    fn attribute(self) -> &'static str {
        self.describe().0
    }

    pub(crate) fn root(self) -> Option<&'static str> {
        self.describe().1
    }

    pub(crate) fn bytes_max(self) -> u64 {
        self.describe().2 << 10
    }

    /// Returns the error for a document that is longer than `bytes_max`.
    pub(crate) fn too_long(bytes_max: u64) -> S3Error {
        s3_error!(
            MaxMessageLengthExceeded,
            "This setting of a bucket cannot be larger than {bytes_max} bytes."
        )
    }

    /// Whether the setting can only ever withdraw access.
    pub(super) fn only_restricts(self) -> bool {
        matches!(self, Self::Ownership | Self::PublicAccessBlock)
    }

    fn decides_access(self) -> bool {
        self.only_restricts() || matches!(self, Self::Acl | Self::Policy)
    }

    /// Returns the change that stamps this setting. The stamp of the policy also counts if there is no policy.
    pub(crate) fn stamp(self) -> AttributeChange {
        records::stamp(self.attribute())
    }

    /// Returns the changes that give `bucket` this setting, or remove it if there is no `document`.
    pub(crate) fn changes(self, bucket: &str, document: Option<&str>) -> Vec<AttributeChange> {
        let value = document.map(|document| format!("{bucket}\n{document}"));
        let mut changes = match &value {
            Some(value) => vec![attributes::set(self.attribute(), value.as_str())],
            None => attributes::unset(self.attribute()).into(),
        };
        if self.decides_access() {
            changes.extend(records::write(self.attribute(), value.unwrap_or_default()));
            changes.extend((!self.only_restricts()).then(|| self.stamp()));
        }
        changes
    }
}

/// The directory of a bucket, read together with its settings.
#[derive(Debug)]
pub(crate) struct Stored {
    directory: Metadata,
    /// The revision since which the directory has had its name.
    pub(super) arrival: u64,
    /// See [`super::Settings::is_suspended`].
    pub(super) is_suspended: bool,
    /// Whether the directory has had its name ever since its ACL was put.
    pub(super) has_valid_acl: bool,
}

impl Stored {
    /// Returns the filter with which a directory must be read for [`Self::of`].
    pub(crate) fn filter() -> AttributeFilter {
        records::filter(Kind::ALL.map(Kind::attribute).into_iter().chain([
            NEWEST_KEY,
            NEWEST_GUEST,
            NEW_OWNER,
            CREATED,
            DEFAULT_OWNERSHIP,
        ]))
        .and_versions()
    }

    /// Returns `None` if `entry` is not a bucket.
    pub(crate) fn of(entry: Metadata, stamps: &Stamps) -> Option<Self> {
        let is_bucket = entry.entry.is_directory() && s3s::path::check_bucket_name(&entry.entry.name);
        // A plain directory, such as a new one from `gabion mkdir`, has no earlier life as a bucket.
        let policy = Kind::Policy.attribute();
        let was_bucket = entry.attribute(CREATED).is_some()
            || entry.attribute(policy).is_some()
            || records::stamp_of(&entry, policy).is_some();
        is_bucket.then(|| Self {
            arrival: stamps.arrival(&entry),
            is_suspended: was_bucket && !stamps.has_stayed(&entry, policy),
            has_valid_acl: stamps.has_stayed(&entry, Kind::Acl.attribute()),
            directory: entry,
        })
    }

    /// Reads the settings of the bucket at `path`, or returns `None` if it does not exist.
    pub(crate) async fn find(client: &Client, path: &FsPath, stamps: &Stamps) -> Result<Option<Self>, Error> {
        let found = store::optional(client.at(Ino::ROOT).no_symlinks().stat(path, Self::filter()).await)?;
        Ok(found.and_then(|found| Self::of(found, stamps)))
    }

    /// Reads the settings of `bucket`. Fails with `NoSuchBucket` if it does not exist.
    pub(crate) async fn read(bucket: &Bucket) -> S3Result<Self> {
        let found = Self::find(&bucket.client, &bucket.path, &bucket.stamps).await;
        let found = found
            .map_err(from_cluster)?
            .filter(|found| bucket.is(found.directory()));
        found.ok_or_else(|| bucket.missing())
    }

    /// Returns the change that replaces or removes one setting, unless the bucket has changed since it was read. `newest` describes the
    /// access keys that the new setting names.
    pub(crate) fn change(&self, kind: Kind, document: Option<&str>, newest: NewestKeys) -> ChangeOptions {
        self.if_unchanged(self.changes(kind, document, newest))
    }

    /// Returns a change that only records the setting, if the bucket has this value already. A mirror's target allows nothing more.
    pub(crate) fn confirmation(&self, kind: Kind, document: Option<&str>, newest: NewestKeys) -> Option<ChangeOptions> {
        let mut changes = self.changes(kind, document, newest);
        changes.retain(|change| {
            matches!(change, AttributeChange::Set { name, .. } | AttributeChange::Remove { name } if name.starts_with(HIDDEN_PREFIX))
        });
        let is_same = self.document_in(kind, Source::Attribute) == document;
        (is_same && !changes.is_empty()).then(|| self.if_unchanged(changes))
    }

    fn changes(&self, kind: Kind, document: Option<&str>, newest: NewestKeys) -> Vec<AttributeChange> {
        let mut changes = kind.changes(self.bucket(), document);
        if kind == Kind::Ownership {
            changes.extend(attributes::unset(DEFAULT_OWNERSHIP));
        }
        if kind == Kind::Policy {
            changes.extend(newest.record());
            changes.extend(attributes::unset(&records::hidden(NEW_OWNER)));
        }
        changes
    }

    /// Returns the change that records the settings that were never recorded, if there are any.
    pub(crate) fn missing_records(&self, newest: NewestKeys) -> Option<ChangeOptions> {
        let mut changes = Vec::new();
        for kind in Kind::ALL.into_iter().filter(|kind| kind.decides_access()) {
            if records::find(&self.directory, kind.attribute()).is_some() {
                continue;
            }
            match self.value(kind, Source::Attribute) {
                Some(value) => {
                    changes.extend(records::write(kind.attribute(), value));
                    if kind == Kind::Policy {
                        changes.extend(newest.record());
                    }
                }
                // A snapshot may hold a grant that an earlier release has removed since.
                None if !kind.only_restricts() => changes.push(attributes::set(records::hidden(kind.attribute()), "")),
                None => {}
            }
        }
        (!changes.is_empty()).then(|| self.if_unchanged(changes))
    }

    fn if_unchanged(&self, changes: Vec<AttributeChange>) -> ChangeOptions {
        store::change(Some(Precondition::Inode(self.directory())), changes).if_unchanged(&self.directory)
    }

    /// See [`DEFAULT_OWNERSHIP`].
    pub(crate) fn has_default_ownership(&self) -> bool {
        self.directory.attribute(DEFAULT_OWNERSHIP).is_some() && self.document(Kind::Ownership).is_none()
    }

    /// Returns `None` if versioning was never enabled. The masters keep this setting themselves.
    pub(crate) fn versioning(&self) -> Option<Versioning> {
        self.directory.versioning()
    }

    pub(crate) fn bucket(&self) -> &str {
        &self.directory.entry.name
    }

    pub(crate) fn directory(&self) -> Ino {
        self.directory.entry.ino
    }

    /// Returns the document of a setting, if there is one that applies to a bucket of this name. The recorded one takes precedence.
    pub(crate) fn document(&self, kind: Kind) -> Option<&str> {
        let recorded = self.document_in(kind, Source::Record);
        recorded.or_else(|| self.document_in(kind, Source::Attribute))
    }

    pub(super) fn document_in(&self, kind: Kind, source: Source) -> Option<&str> {
        let (bucket, document) = str::from_utf8(self.value(kind, source)?).ok()?.split_once('\n')?;
        (bucket == self.bucket() || kind.only_restricts()).then_some(document)
    }

    pub(super) fn value(&self, kind: Kind, source: Source) -> Option<&[u8]> {
        match (source, records::find(&self.directory, kind.attribute())) {
            (Source::Record, Some(record)) => Some(record).filter(|record| !record.is_empty()),
            _ => self.directory.attribute(kind.attribute()),
        }
    }

    /// Returns whether any setting differs from its record.
    pub(super) fn is_contested(&self) -> bool {
        let differs = |kind| self.value(kind, Source::Attribute) != self.value(kind, Source::Record);
        Kind::ALL.into_iter().any(differs)
    }

    /// Returns the number in the hidden attribute `name`.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        attributes::text(&self.directory, &records::hidden(name))?.parse().ok()
    }

    /// Returns the length of all settings together.
    pub(crate) fn bytes(&self) -> usize {
        let values = Kind::ALL.map(|kind| [Source::Attribute, Source::Record].map(|source| self.value(kind, source)));
        let longest = values.map(|both| both.into_iter().flatten().map(<[u8]>::len).max());
        longest.into_iter().flatten().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_the_same() {
        let names = ["acl", "cors", "lifecycle", "block", "ownership", "policy", "tags"];
        for (kind, name) in Kind::ALL.into_iter().zip(names) {
            let golden = attributes::set(format!("s3-bucket.{name}"), &b"photos\ndocument"[..]);
            assert_eq!(kind.changes("photos", Some("document"))[0], golden);
        }
        let recorded = Kind::Policy.changes("photos", Some("document"));
        assert_eq!(recorded[1..3], records::write("s3-bucket.policy", "photos\ndocument"));
        assert_eq!(recorded[3..], [records::stamp("s3-bucket.policy")]);
        assert_eq!(
            NewestKeys { own: 7, guest: Some(8) }.record(),
            [
                attributes::set("\0hidden:s3-bucket.newest-key", "7"),
                attributes::set("\0hidden:s3-bucket.newest-guest", "8")
            ]
        );
    }

    #[test]
    fn all_settings_fit_into_one_directory() {
        let bytes =
            Kind::ALL.map(|kind| kind.bytes_max() as usize + records::names(kind.attribute()).concat().len() + 64);
        assert!(bytes.iter().sum::<usize>() + 64 < gabion_protocol::limits::ATTRIBUTES_BYTES_MAX);
    }
}
