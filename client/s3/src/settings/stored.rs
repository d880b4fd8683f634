//! Reads and changes the settings of a bucket, in its attributes and in its row.

use gabion_client::versions::Versioning;
use gabion_client::{
    AttributeChange, AttributeFilter, ChangeOptions, Client, Error, FsPath, Ino, Metadata, Precondition,
};
use gabion_protocol::access::hidden::HIDDEN_PREFIX;
use gabion_protocol::access::s3::{CREATED, NEW_OWNER, NEWEST_GUEST, NEWEST_KEY, POLICY};
use gabion_protocol::messages::master::{Computed, S3BucketState, S3KeyId};
use gabion_protocol::process::wall_ms;
use s3s::S3Result;

use super::access::{self, Access, Newest};
use super::kind::Kind;
use crate::access::keys::AccessKey;
use crate::access::records::{self, Stamps};
use crate::errors::from_cluster;
use crate::objects::attributes;
use crate::store::{self, Bucket};

/// Marks a new bucket whose ownership controls were never put or deleted. S3 gives every new bucket some. Here they change nothing,
/// so they are not stored as a setting, for which CreateBucket would have to wait.
const DEFAULT_OWNERSHIP: &str = "s3-bucket.default-ownership";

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

    fn numbers(self) -> Newest {
        (Some(self.own), self.guest)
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

/// Where a setting is read from if the bucket has no row.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source {
    Attribute,
    /// The record, or the attribute if the setting was never recorded.
    Record,
}

/// The directory of a bucket, read together with its settings.
#[derive(Debug)]
pub(crate) struct Stored {
    directory: Metadata,
    /// The settings that decide access, unless they are still attributes.
    row: Option<Access>,
    /// The revision since which the directory has had its name.
    pub(super) arrival: u64,
    /// See [`super::Settings::is_suspended`].
    pub(super) is_suspended: bool,
    /// Whether the directory has had its name and its owner ever since its ACL was put.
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
        .and(Computed::S3Bucket)
    }

    /// Returns `None` if `entry` is not a bucket.
    pub(crate) fn of(entry: Metadata, stamps: &Stamps) -> Option<Self> {
        let is_bucket = entry.entry.is_directory() && s3s::path::check_bucket_name(&entry.entry.name);
        // A plain directory, such as a new one from `gabion mkdir`, has no earlier life as a bucket.
        let was_bucket = entry.attribute(CREATED).is_some()
            || entry.attribute(POLICY).is_some()
            || records::stamp_of(&entry, POLICY).is_some();
        let state = entry.s3_bucket.as_deref();
        let is_current = state.is_none_or(|state| state.is_current);
        let row = state.and_then(|state| match &state.settings {
            Some(settings) => Some(Access::decode(&settings.value)),
            None => access::has_digest(&entry).then(Access::default),
        });
        let (is_suspended, has_valid_acl) = match &row {
            Some(row) => {
                let has_returned = !is_current && (was_bucket || !row.values.is_empty());
                let is_outdated = has_returned || row.edition != access::edition(&entry);
                let has_new_owner = entry.attribute(&records::hidden(NEW_OWNER)).is_some();
                (row.is_suspended || is_outdated, !is_outdated && !has_new_owner)
            }
            None => {
                let has_stayed = |kind: Kind| is_current && stamps.has_stayed(&entry, kind.attribute());
                (was_bucket && !has_stayed(Kind::Policy), has_stayed(Kind::Acl))
            }
        };
        is_bucket.then(|| Self {
            arrival: stamps.arrival(&entry),
            is_suspended,
            has_valid_acl,
            row,
            directory: entry,
        })
    }

    /// Returns the changes that make a new directory the `bucket` of its `creator`, with the documents `settings`.
    pub(crate) fn creation(
        bucket: &Bucket,
        settings: &[(Kind, String)],
        creator: Option<&AccessKey>,
    ) -> Vec<AttributeChange> {
        let created = attributes::set(CREATED, wall_ms().to_string());
        let mut changes = vec![created, attributes::set(DEFAULT_OWNERSHIP, "")];
        let mut row = bucket.client.is_upgraded().then(Access::default);
        for (kind, document) in settings {
            match row.as_mut().filter(|_| kind.decides_access()) {
                Some(row) => row.set(*kind, &bucket.name, Some(document)),
                None => changes.extend(kind.changes(&bucket.name, Some(document))),
            }
        }
        match row {
            Some(row) => changes.extend(row.store(NewestKeys::default().numbers(), creator.map(AccessKey::id))),
            None => changes.push(Kind::Policy.stamp()),
        }
        changes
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
        let mut changes = match self.state().filter(|_| kind.decides_access()) {
            Some(_) => {
                let (row, newest) = self.row_with(kind, document, newest);
                [self.removals(), row.store(newest, None)].concat()
            }
            None => self.attribute_changes(kind, document, newest),
        };
        if kind == Kind::Ownership {
            changes.extend(attributes::unset(DEFAULT_OWNERSHIP));
        }
        self.if_unchanged(changes)
    }

    /// Returns a change that leaves the ordinary attributes alone, as a mirror's target requires. There is none if they show that the
    /// source has another value.
    pub(crate) fn confirmation(&self, kind: Kind, document: Option<&str>, newest: NewestKeys) -> Option<ChangeOptions> {
        let mut changes = match self.state() {
            Some(_) => self.removals(),
            None => self.attribute_changes(kind, document, newest),
        };
        changes.retain(|change| {
            matches!(change, AttributeChange::Set { name, .. } | AttributeChange::Remove { name } if name.starts_with(HIDDEN_PREFIX))
        });
        if self.state().is_some() {
            let (mut row, newest) = self.row_with(kind, document, newest);
            row.edition = access::edition(&self.directory);
            changes.push(row.row(newest, None));
        }
        (kind.decides_access() && self.fits_attributes(kind, document)).then(|| self.if_unchanged(changes))
    }

    fn fits_attributes(&self, kind: Kind, document: Option<&str>) -> bool {
        match access::has_digest(&self.directory) {
            true => kind != Kind::Policy || access::describes(&self.directory, document),
            false => self.document_of(kind, self.directory.attribute(kind.attribute())) == document,
        }
    }

    /// Returns whether the bucket comes from one with another policy than the masters have for it. A mirror or a copy has brought it.
    pub(crate) fn lacks_policy_of_source(&self) -> bool {
        // The row of a bucket that has returned is newer than its attributes.
        let has_returned = self
            .state()
            .is_some_and(|state| state.settings.is_some() && !state.is_current);
        let fits = |row: &Access| self.fits_attributes(Kind::Policy, row.policy().map(|(_, document)| document));
        !has_returned && !self.row.as_ref().is_none_or(fits)
    }

    /// Returns the change that gives the bucket a row, if it needs one. That also binds its keys. `newest` counts for a policy that has
    /// no such record.
    pub(crate) fn registration(&self, newest: Option<NewestKeys>) -> Option<ChangeOptions> {
        let is_current = self.state()?.is_current;
        let is_due = match self.row {
            Some(_) => !is_current && !self.is_suspended,
            // A row cannot hold both versions.
            None => !self.is_contested(),
        };
        let newest = match (self.newest(), newest) {
            ((None, _), Some(newest)) => newest.numbers(),
            (recorded, _) => recorded,
        };
        is_due.then(|| self.if_unchanged([self.removals(), self.present_row().store(newest, None)].concat()))
    }

    /// Returns the access settings as a new row must hold them. That row is current, so it omits or marks what does not count now.
    fn present_row(&self) -> Access {
        let is_public = |source| self.has_valid_acl && self.document_in(Kind::Acl, source).is_some();
        let keeps_acl = is_public(Source::Attribute) && is_public(Source::Record);
        let kept = Kind::ACCESS.into_iter().filter(|kind| keeps_acl || *kind != Kind::Acl);
        let values = kept.filter_map(|kind| {
            let value = self
                .value(kind, Source::Record)
                .or_else(|| self.value(kind, Source::Attribute))?;
            let text = str::from_utf8(value).unwrap_or_default();
            Some((kind.attribute().to_owned(), text.to_owned()))
        });
        Access {
            values: values.collect(),
            edition: String::new(),
            is_suspended: self.is_suspended || self.is_contested(),
            has_new_owner: self.has_new_owner(),
        }
    }

    /// Returns the row and the numbers of its keys after a change of one setting.
    fn row_with(&self, kind: Kind, document: Option<&str>, newest: NewestKeys) -> (Access, Newest) {
        let mut row = self.present_row();
        row.set(kind, self.bucket(), document);
        match kind {
            Kind::Policy => (row, newest.numbers()),
            _ => (row, self.newest()),
        }
    }

    /// Returns the changes that remove all the attributes that a row replaces.
    fn removals(&self) -> Vec<AttributeChange> {
        let settings = Kind::ACCESS.map(Kind::attribute).into_iter();
        let filter = records::filter(settings.chain([NEWEST_KEY, NEWEST_GUEST, NEW_OWNER]));
        let names = filter.names().iter().cloned();
        let present = names.filter(|name| self.directory.attribute(name).is_some());
        present.map(|name| AttributeChange::Remove { name }).collect()
    }

    fn attribute_changes(&self, kind: Kind, document: Option<&str>, newest: NewestKeys) -> Vec<AttributeChange> {
        let mut changes = kind.changes(self.bucket(), document);
        if kind == Kind::Policy {
            changes.extend(newest.record());
        }
        changes
    }

    /// Returns the change that records the settings that were never recorded, if there are any and no row can replace them yet.
    pub(crate) fn missing_records(&self, newest: NewestKeys) -> Option<ChangeOptions> {
        let mut changes = Vec::new();
        for kind in Kind::ACCESS.into_iter().filter(|_| self.state().is_none()) {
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
        self.document_of(kind, self.value(kind, source))
    }

    fn document_of<'a>(&self, kind: Kind, value: Option<&'a [u8]>) -> Option<&'a str> {
        let (bucket, document) = str::from_utf8(value?).ok()?.split_once('\n')?;
        (bucket == self.bucket() || kind.only_restricts()).then_some(document)
    }

    pub(super) fn value(&self, kind: Kind, source: Source) -> Option<&[u8]> {
        if let Some(row) = self.row.as_ref().filter(|_| kind.decides_access()) {
            return row.values.get(kind.attribute()).map(String::as_bytes);
        }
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

    /// Returns `None` until the upgrade is finished.
    fn state(&self) -> Option<&S3BucketState> {
        self.directory.s3_bucket.as_deref()
    }

    /// Returns the keys for this name that are bound to another bucket.
    pub(super) fn closed_keys(&self) -> Vec<S3KeyId> {
        self.state().map(|state| state.closed_keys.clone()).unwrap_or_default()
    }

    pub(super) fn newest(&self) -> Newest {
        match self.state().and_then(|state| state.settings.as_ref()) {
            Some(settings) => (settings.newest_key, settings.newest_guest),
            None => (self.number(NEWEST_KEY), self.number(NEWEST_GUEST)),
        }
    }

    /// Returns whether the directory has got another owner since the policy was put.
    pub(super) fn has_new_owner(&self) -> bool {
        self.number(NEW_OWNER).is_some() || self.row.as_ref().is_some_and(|row| row.has_new_owner)
    }

    /// Returns the number in the hidden attribute `name`.
    fn number(&self, name: &str) -> Option<u64> {
        attributes::text(&self.directory, &records::hidden(name))?.parse().ok()
    }

    /// Returns the length of all settings together.
    pub(crate) fn bytes(&self) -> usize {
        let values = Kind::ALL.map(|kind| [Source::Attribute, Source::Record].map(|source| self.value(kind, source)));
        let longest = values.map(|both| both.into_iter().flatten().map(<[u8]>::len).max());
        longest.into_iter().flatten().sum()
    }
}
