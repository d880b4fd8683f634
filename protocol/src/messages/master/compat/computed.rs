//! The fields that [`Metadata`] has gained since its release.
//!
//! Programs build and destructure [`Metadata`] and [`AttributeFilter`], and the masters store metadata in their replies, so neither
//! type can grow. Each further field is therefore kept among the extended attributes, under a name with a NUL, which no ordinary
//! attribute can have **[format]**. Only this module knows these names and how their values are encoded.
//!
//! Released methods such as [`Metadata::posix`] read these names, so they must stay. A value that does not describe a single
//! entry belongs in a tagged field of the envelope.

use crate::messages::master::{
    Age, AttributeChange, AttributeFilter, ChangeOptions, DirectoryUse, InodeRevision, Metadata, PosixStat,
    VersionInfo, VersionState, Versioning,
};
use crate::messages::{decode, encode};
use crate::permissions::ACL_ATTRIBUTES;

/// The name under which [`Metadata`] holds [`Computed::HoleBytes`].
#[deprecated(note = "use `Computed::HoleBytes`")]
pub const HOLES_ATTRIBUTE: &str = Computed::HoleBytes.name();
/// The name under which [`Metadata`] holds [`Computed::EntriesStamp`].
#[deprecated(note = "use `Computed::EntriesStamp`")]
pub const ENTRIES_ATTRIBUTE: &str = Computed::EntriesStamp.name();
/// The name under which [`Metadata`] holds [`Computed::Posix`].
#[deprecated(note = "use `Computed::Posix`")]
pub const POSIX_ATTRIBUTE: &str = Computed::Posix.name();

/// A field of [`Metadata`] that the masters compute only if a query asks for it. Masters that do not know it leave it out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Computed {
    /// See [`Metadata::entries_stamp`].
    EntriesStamp,
    /// See [`Metadata::hole_bytes`].
    HoleBytes,
    /// See [`Metadata::posix`].
    Posix,
    /// See [`ChangeOptions::if_unchanged`].
    Revision,
    /// See [`Metadata::path_revisions`].
    PathRevisions,
    /// See [`Metadata::version_info`] and [`Metadata::versioning`].
    Versions,
    /// Adds the attributes that [`AttributeFilter::All`] returns.
    Ordinary,
    /// See [`Metadata::has_all_user_attributes`].
    UserAttributes,
    /// See [`Metadata::arrived_ms`].
    Age,
    /// See [`Metadata::directory_use`].
    DirectoryUse,
}

impl Computed {
    const fn name(self) -> &'static str {
        match self {
            Self::EntriesStamp => "\0entries",
            Self::HoleBytes => "\0holes",
            Self::Posix => "\0posix",
            Self::Revision => "\0revision",
            Self::PathRevisions => "\0path-revisions",
            Self::Versions => "\0versions",
            Self::Ordinary => "\0ordinary",
            Self::UserAttributes => "\0user",
            Self::Age => "\0age",
            Self::DirectoryUse => "\0directory-use",
        }
    }
}

/// The values of the [`Computed`] fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ComputedFields {
    /// The value of [`Computed::EntriesStamp`].
    pub entries_stamp: Option<u64>,
    /// The value of [`Computed::HoleBytes`].
    pub hole_bytes: Option<u64>,
    /// The value of [`Computed::Posix`].
    pub posix: Option<PosixStat>,
    /// The value of [`Computed::Revision`].
    pub revision: Option<InodeRevision>,
    /// The value of [`Computed::Versions`].
    pub versions: Option<VersionState>,
    /// Whether the attributes of [`Computed::UserAttributes`] were left out.
    pub omits_user_attributes: bool,
    /// The value of [`Computed::Age`].
    pub age: Option<Age>,
    /// The value of [`Computed::DirectoryUse`].
    pub directory_use: Option<DirectoryUse>,
}

impl ComputedFields {
    /// Returns the fields as the extended attributes with which those of a [`Metadata`] begin.
    pub fn into_attributes(self) -> impl Iterator<Item = (String, Vec<u8>)> {
        let number = |number: u64| number.to_be_bytes().to_vec();
        let values = [
            (Computed::EntriesStamp, self.entries_stamp.map(number)),
            (Computed::HoleBytes, self.hole_bytes.map(number)),
            (Computed::Posix, self.posix.as_ref().map(encode)),
            (Computed::Revision, self.revision.as_ref().map(encode)),
            (Computed::Versions, self.versions.as_ref().map(encode)),
            (Computed::UserAttributes, self.omits_user_attributes.then(Vec::new)),
            (Computed::Age, self.age.as_ref().map(encode)),
            (Computed::DirectoryUse, self.directory_use.as_ref().map(encode)),
        ];
        values
            .into_iter()
            .filter_map(|(field, value)| value.map(|value| (field.name().to_owned(), value)))
    }
}

impl AttributeFilter {
    /// Returns the filter for the computed `fields` and for the extended attributes `names`.
    #[must_use]
    pub fn computed<N: Into<String>>(fields: &[Computed], names: impl IntoIterator<Item = N>) -> Self {
        let fields = fields.iter().map(|field| field.name().to_owned());
        Self::Named(names.into_iter().map(Into::into).chain(fields).collect())
    }

    /// Returns the filter for what a mount needs to know of every entry.
    #[must_use]
    pub fn for_stat() -> Self {
        let fields = [
            Computed::HoleBytes,
            Computed::Posix,
            Computed::EntriesStamp,
            Computed::UserAttributes,
        ];
        Self::computed(&fields, ACL_ATTRIBUTES)
    }

    /// Returns the filter for the attributes `names`, and for the revision that [`ChangeOptions::if_unchanged`] needs.
    #[must_use]
    pub fn with_revision<N: Into<String>>(names: impl IntoIterator<Item = N>) -> Self {
        Self::computed(&[Computed::Revision], names)
    }

    /// Returns whether this filter asks for `field`.
    #[must_use]
    pub fn wants(&self, field: Computed) -> bool {
        matches!(self, Self::Named(names) if names.iter().any(|name| name == field.name()))
    }

    /// Returns this filter together with [`Computed::Versions`].
    #[must_use]
    pub fn and_versions(self) -> Self {
        match self {
            _ if self.wants(Computed::Versions) => self,
            Self::None => Self::computed::<&str>(&[Computed::Versions], []),
            Self::Named(names) => Self::computed(&[Computed::Versions], names),
            Self::All => Self::all_with_versions(),
        }
    }

    /// Returns the filter for all extended attributes and for [`Computed::Versions`].
    #[must_use]
    pub fn all_with_versions() -> Self {
        Self::computed::<&str>(&[Computed::Versions, Computed::Ordinary], [])
    }
}

impl Metadata {
    fn number(&self, field: Computed) -> Option<u64> {
        Some(u64::from_be_bytes(self.attribute(field.name())?.try_into().ok()?))
    }

    /// Returns how many bytes of the file are known to be in holes. That is 0 unless [`Computed::HoleBytes`] was asked for.
    /// Holes that were made below feature level 3 are not counted.
    #[must_use]
    pub fn hole_bytes(&self) -> u64 {
        self.number(Computed::HoleBytes).unwrap_or(0)
    }

    /// Returns a number that changes whenever the directory gains or loses an entry, and sometimes at other times. If two queries
    /// return the same number, a listing between them has the names that the directory had at the second query.
    ///
    /// Only live directories have one, from feature level 3 on, and only if both [`Computed::EntriesStamp`] and [`Computed::Posix`]
    /// were asked for.
    #[must_use]
    pub fn entries_stamp(&self) -> Option<u64> {
        self.number(Computed::EntriesStamp)
    }

    /// Returns the [`PosixStat`], if [`Computed::Posix`] was asked for and the cluster has reached feature level 3.
    #[must_use]
    pub fn posix(&self) -> Option<PosixStat> {
        decode(self.attribute(Computed::Posix.name())?).ok()
    }

    /// Returns whether all attributes that a mount shows are present. The masters leave them out if they are large. This
    /// holds only if [`Computed::UserAttributes`] was asked for, of masters that support [`crate::Feature::SafeDefaults`].
    #[must_use]
    pub fn has_all_user_attributes(&self) -> bool {
        self.attribute(Computed::UserAttributes.name()).is_none()
    }

    /// Returns when the entry got its path and its content, on a clock that shows `now_ms`. Unlike the modification time, this cannot
    /// be set. Without a complete [`Computed::Age`], the time of the entry's last change counts too.
    #[must_use]
    pub fn arrived_ms(&self, now_ms: i64) -> i64 {
        let age = self.attribute(Computed::Age.name());
        let age: Age = age.and_then(|age| decode(age).ok()).unwrap_or_default();
        match age.ms.map(|ms| now_ms.saturating_sub_unsigned(ms)) {
            Some(arrived_ms) if age.is_complete => arrived_ms,
            Some(moved_ms) => moved_ms.max(self.changed_ms),
            None => self.changed_ms,
        }
    }

    /// Returns why this directory exists, if [`Computed::DirectoryUse`] was asked for.
    #[must_use]
    pub fn directory_use(&self) -> DirectoryUse {
        let value = self.attribute(Computed::DirectoryUse.name());
        value.and_then(|value| decode(value).ok()).unwrap_or_default()
    }

    /// Sets the value that [`Self::posix`] returns.
    pub fn set_posix(&mut self, stat: &PosixStat) {
        let (name, extended) = (Computed::Posix.name(), &mut self.attributes.extended);
        match extended.iter_mut().find(|(other, _)| other == name) {
            Some((_, value)) => *value = encode(stat),
            None => extended.push((name.to_owned(), encode(stat))),
        }
    }

    /// Returns for each name on the path, from the root down, the revision since which it has led to the same inode. The list is empty
    /// unless a stat or a listing of the live tree has asked for [`Computed::PathRevisions`], at feature level 4 or higher.
    #[must_use]
    pub fn path_revisions(&self) -> Vec<u64> {
        let bytes = self.attribute(Computed::PathRevisions.name()).unwrap_or_default();
        bytes.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect()
    }

    /// Adds the value that [`Self::path_revisions`] returns.
    pub fn add_path_revisions(&mut self, revisions: &[u64]) {
        let bytes = revisions.iter().flat_map(|revision| revision.to_be_bytes());
        let name = Computed::PathRevisions.name().to_owned();
        self.attributes.extended.insert(0, (name, bytes.collect()));
    }

    /// Returns whether [`Computed::Revision`] was asked for and the cluster has reached feature level 4.
    #[must_use]
    pub fn has_revision(&self) -> bool {
        self.attribute(Computed::Revision.name()).is_some()
    }

    /// Returns which version this file is. The answers to edits always say so, and queries if they ask for [`Computed::Versions`].
    /// Files that are not versioned, or that predate versioning, return `None`.
    #[must_use]
    pub fn version_info(&self) -> Option<VersionInfo> {
        match decode(self.attribute(Computed::Versions.name())?).ok()? {
            VersionState::File(version) => Some(version),
            VersionState::Directory(_) => None,
        }
    }

    /// Returns the settings of a versioned directory, if [`Computed::Versions`] was asked for.
    #[must_use]
    pub fn versioning(&self) -> Option<Versioning> {
        match decode(self.attribute(Computed::Versions.name())?).ok()? {
            VersionState::Directory(settings) => Some(settings),
            VersionState::File(_) => None,
        }
    }
}

impl ChangeOptions {
    /// Also requires that the inode `found` is at the place, and has not changed in any way since it was read. Otherwise the change
    /// fails with [`crate::ErrorCode::PreconditionFailed`]. This adds no condition unless [`Metadata::has_revision`] is true.
    #[must_use]
    pub fn if_unchanged(mut self, found: &Metadata) -> Self {
        let revision = found
            .attribute(Computed::Revision.name())
            .and_then(|value| decode(value).ok());
        self.attributes
            .changes
            .extend(revision.map(AttributeChange::RequireRevision));
        self
    }
}
