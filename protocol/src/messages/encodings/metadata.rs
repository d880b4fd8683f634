//! Encodes the [`Computed`] fields of [`Metadata`] in front of its extended attributes, under names that no stored attribute can have.
//! An [`AttributeFilter`] asks for them by the same names.

use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::messages::master::{Age, AttributeFilter, Attributes, Computed, DirectoryUse, Metadata};
use crate::messages::{decode, encode};

/// The name of each field, in the order of the variants.
const NAMES: [(Computed, &str); 17] = [
    (Computed::EntriesStamp, "\0entries"),
    (Computed::HoleBytes, "\0holes"),
    (Computed::Posix, "\0posix"),
    (Computed::Revision, "\0revision"),
    (Computed::PathRevisions, "\0path-revisions"),
    (Computed::Versions, "\0versions"),
    (Computed::Ordinary, "\0ordinary"),
    (Computed::UserAttributes, "\0user"),
    (Computed::PastAccess, "\0past"),
    (Computed::Age, "\0age"),
    (Computed::DirectoryUse, "\0directory-use"),
    (Computed::Settings, "\0settings"),
    (Computed::Symlinks, "\0symlinks"),
    (Computed::EntryOnly, "\0entry-only"),
    (Computed::S3Bucket, "\0s3-bucket"),
    (Computed::Complete, "\0complete"),
    (Computed::Bare, "\0bare"),
];

fn name_of(field: Computed) -> &'static str {
    NAMES[field as usize].1
}

fn field_named(name: &str) -> Option<Computed> {
    NAMES.iter().find(|(_, other)| *other == name).map(|(field, _)| *field)
}

/// Encodes the computed fields that are set, and then the extended attributes, as one list.
struct Extended<'a>(&'a Metadata);

impl Serialize for Extended<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let found = self.0;
        let numbers = |numbers: &[u64]| {
            (!numbers.is_empty()).then(|| numbers.iter().flat_map(|number| number.to_be_bytes()).collect())
        };
        let holes = Some(found.hole_bytes).filter(|bytes| *bytes > 0);
        let age = Some(&found.age).filter(|age| **age != Age::default());
        let directory_use = Some(&found.directory_use).filter(|reason| **reason != DirectoryUse::default());
        // All masters must store the same bytes for a reply, so the order is part of the format.
        let mut values = Vec::new();
        let mut add = |field, value: Option<Vec<u8>>| {
            if let Some(value) = value {
                values.push((name_of(field), value));
            }
        };
        add(Computed::PathRevisions, numbers(&found.path_revisions));
        add(Computed::EntriesStamp, numbers(found.entries_stamp.as_slice()));
        add(Computed::HoleBytes, numbers(holes.as_slice()));
        add(Computed::Posix, found.posix.as_ref().map(encode));
        add(Computed::Revision, found.revision.as_ref().map(encode));
        add(Computed::Versions, found.versions.as_ref().map(encode));
        add(Computed::UserAttributes, found.omits_user_attributes.then(Vec::new));
        add(Computed::PastAccess, found.past.as_ref().map(encode));
        add(Computed::Age, age.map(encode));
        add(Computed::DirectoryUse, directory_use.map(encode));
        add(Computed::Settings, found.settings.as_ref().map(encode));
        add(Computed::S3Bucket, found.s3_bucket.as_ref().map(encode));
        add(Computed::Bare, found.is_bare.then(Vec::new));
        let computed = values.iter().map(|(name, value)| (*name, value));
        let stored = found.attributes.extended.iter();
        let mut list = serializer.serialize_seq(Some(values.len() + found.attributes.extended.len()))?;
        for attribute in computed.chain(stored.map(|(name, value)| (name.as_str(), value))) {
            list.serialize_element(&attribute)?;
        }
        list.end()
    }
}

/// Sets the field of `found` that the attribute `name` encodes. Returns `None` if it encodes no field.
fn set_field(found: &mut Metadata, name: &str, value: &[u8]) -> Option<()> {
    let mut numbers = value.as_chunks().0.iter().copied().map(u64::from_be_bytes);
    match field_named(name)? {
        Computed::PathRevisions => found.path_revisions = numbers.collect(),
        Computed::EntriesStamp => found.entries_stamp = numbers.next(),
        Computed::HoleBytes => found.hole_bytes = numbers.next()?,
        Computed::Posix => found.posix = decode(value).ok(),
        Computed::Revision => found.revision = decode(value).ok(),
        Computed::Versions => found.versions = decode(value).ok(),
        Computed::UserAttributes => found.omits_user_attributes = true,
        Computed::PastAccess => found.past = Some(decode(value).ok()?),
        Computed::Age => found.age = decode(value).ok()?,
        Computed::DirectoryUse => found.directory_use = decode(value).ok()?,
        Computed::Settings => found.settings = decode(value).ok(),
        Computed::S3Bucket => found.s3_bucket = decode(value).ok(),
        Computed::Bare => found.is_bare = true,
        Computed::Ordinary | Computed::Symlinks | Computed::EntryOnly | Computed::Complete => return None,
    }
    Some(())
}

impl Serialize for Metadata {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let attributes = (&self.attributes.owner, &self.attributes.group, Extended(self));
        (&self.entry, self.generation, self.changed_ms, self.parent, attributes).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Metadata {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (entry, generation, changed_ms, parent, mut attributes): (_, _, _, _, Attributes) =
            Deserialize::deserialize(deserializer)?;
        let mut found = Self::new(entry);
        attributes
            .extended
            .retain(|(name, value)| set_field(&mut found, name, value).is_none());
        attributes.extended.shrink_to_fit();
        Ok(Self {
            generation,
            changed_ms,
            parent,
            attributes,
            ..found
        })
    }
}

/// An [`AttributeFilter`] whose computed fields are among its names.
#[derive(Serialize, Deserialize)]
enum Filter<N> {
    None,
    Named(Vec<N>),
    All,
}

impl Serialize for AttributeFilter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let names = self.names().iter().map(String::as_str);
        let filter = match self {
            Self::None => Filter::None,
            Self::All => Filter::All,
            _ => Filter::Named(names.chain(self.fields().iter().map(|field| name_of(*field))).collect()),
        };
        filter.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for AttributeFilter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match Filter::<String>::deserialize(deserializer)? {
            Filter::None => Self::None,
            Filter::All => Self::All,
            Filter::Named(mut names) => {
                let fields = Vec::from_iter(names.iter().filter_map(|name| field_named(name)));
                names.retain(|name| field_named(name).is_none());
                match fields.is_empty() {
                    true => Self::Named(names),
                    false => Self::Computed { fields, names },
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Ino;
    use crate::keys::hex;
    use crate::messages::golden::samples::entry;
    use crate::messages::master::{
        DirectorySettings, Entry, FileTime, InodeRevision, PosixStat, QuotaLimits, VersionInfo, VersionState,
    };

    #[test]
    fn computed_fields_keep_their_names_and_bytes() {
        let time = FileTime::from_ms(1);
        let mut found = Metadata {
            path_revisions: vec![1, 2],
            entries_stamp: Some(7),
            hole_bytes: 300,
            posix: Some(PosixStat {
                links: 2,
                special: None,
                accessed: time,
                modified: time,
                changed: time,
            }),
            revision: Some(InodeRevision {
                ino: Ino(3),
                changed: 4,
                has_quota: true,
            }),
            versions: Some(Box::new(VersionState::File(VersionInfo::default()))),
            omits_user_attributes: true,
            is_bare: true,
            age: Age {
                ms: Some(5),
                is_complete: true,
            },
            directory_use: DirectoryUse::Configured,
            settings: Some(Box::new(DirectorySettings {
                quota: Some(QuotaLimits {
                    bytes: Some(6),
                    entries: None,
                }),
                version_expiry_ms: Some(7),
                ..DirectorySettings::default()
            })),
            ..Metadata::new(entry())
        };
        found.attributes.extended.push(("\0hidden:a".to_owned(), vec![9]));
        let bytes = encode(&found);
        let (.., encoded): (Entry, u32, i64, Option<Ino>, Attributes) = decode(&bytes).unwrap();
        let lines = encoded
            .extended
            .iter()
            .map(|(name, value)| format!("{name} {}", hex(value)));
        assert_eq!(
            Vec::from_iter(lines),
            [
                "\0path-revisions 00000000000000010000000000000002",
                "\0entries 0000000000000007",
                "\0holes 000000000000012c",
                "\0posix 0200020002000200",
                "\0revision 030401",
                "\0versions 010000000000000000",
                "\0user ",
                "\0age 010501",
                "\0directory-use 02",
                "\0settings 0101060000000107",
                "\0bare ",
                "\0hidden:a 09",
            ]
        );
        assert_eq!(found.arrived_ms(3), -2);
        assert_eq!(decode(&bytes), Ok(found));
    }

    #[test]
    fn a_filter_asks_for_computed_fields_by_name() {
        for (field, name) in NAMES {
            let filter = AttributeFilter::computed(&[field], ["a"]);
            assert_eq!(encode(&filter), encode(&(1u8, vec!["a", name])));
            assert_eq!(decode(&encode(&filter)), Ok(filter));
        }
    }
}
