//! Encodes the [`Requirement`]s of an edit in front of its attribute changes, as if both were variants of one enum.

use std::fmt;
use std::ops::Range;

use serde::de::value::{EnumAccessDeserializer, U32Deserializer};
use serde::de::{DeserializeSeed, EnumAccess, VariantAccess, Visitor};
use serde::ser::SerializeTuple as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::messages::encode;
use crate::messages::master::{AttributeChange, AttributeUpdate, ChangeOptions, Precondition, Requirement};

/// The variant numbers of the requirements. The changes have all others, in their order.
const REQUIREMENTS: Range<u8> = 7..10;
const REQUIREMENT_COUNT: u8 = REQUIREMENTS.end - REQUIREMENTS.start;

/// An entry of the encoded list. A [plain command](crate::previous::commands) has a single one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeOrRequirement {
    Change(AttributeChange),
    Requirement(Requirement),
}

impl<C: Into<AttributeChange>> From<C> for ChangeOrRequirement {
    fn from(change: C) -> Self {
        Self::Change(change.into())
    }
}

impl Serialize for ChangeOrRequirement {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = match self {
            Self::Change(change) => encode(change),
            Self::Requirement(requirement) => encode(requirement),
        };
        // The first byte is the number of the variant.
        bytes[0] += match self {
            Self::Requirement(_) => REQUIREMENTS.start,
            Self::Change(_) if bytes[0] >= REQUIREMENTS.start => REQUIREMENT_COUNT,
            Self::Change(_) => 0,
        };
        let mut tuple = serializer.serialize_tuple(bytes.len())?;
        bytes.iter().try_for_each(|byte| tuple.serialize_element(byte))?;
        tuple.end()
    }
}

impl<'de> Deserialize<'de> for ChangeOrRequirement {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("ChangeOrRequirement", &[], Reader)
    }
}

struct Reader;

impl<'de> Visitor<'de> for Reader {
    type Value = ChangeOrRequirement;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an attribute change or a requirement")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, entry: A) -> Result<Self::Value, A::Error> {
        let (number, fields) = entry.variant::<u8>()?;
        let variant = |number| EnumAccessDeserializer::new(Renumbered(number, fields));
        if REQUIREMENTS.contains(&number) {
            return Requirement::deserialize(variant(number - REQUIREMENTS.start)).map(Self::Value::Requirement);
        }
        let skipped = if number < REQUIREMENTS.start {
            0
        } else {
            REQUIREMENT_COUNT
        };
        AttributeChange::deserialize(variant(number - skipped)).map(Self::Value::Change)
    }
}

/// The number that a variant has in its own enum, and the decoder of its fields.
struct Renumbered<V>(u8, V);

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for Renumbered<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        Ok((
            seed.deserialize(U32Deserializer::<V::Error>::new(self.0.into()))?,
            self.1,
        ))
    }
}

/// The fields of [`ChangeOptions`] and of its [`AttributeUpdate`], with one list for requirements and changes.
pub(crate) type EncodedOptions = (Option<Precondition>, EncodedUpdate, bool, bool);
type EncodedUpdate = (Option<u32>, Option<i64>, Vec<ChangeOrRequirement>);

impl From<ChangeOptions> for EncodedOptions {
    fn from(options: ChangeOptions) -> Self {
        let AttributeUpdate {
            mode,
            modified_ms,
            changes,
        } = options.attributes;
        let requirements = options.requirements.into_iter().map(ChangeOrRequirement::Requirement);
        let list = requirements.chain(changes.into_iter().map(Into::into)).collect();
        (
            options.precondition,
            (mode, modified_ms, list),
            options.keep_open,
            options.no_symlinks,
        )
    }
}

impl From<EncodedOptions> for ChangeOptions {
    fn from((precondition, (mode, modified_ms, list), keep_open, no_symlinks): EncodedOptions) -> Self {
        let (mut requirements, mut changes) = (Vec::new(), Vec::new());
        for entry in list {
            match entry {
                ChangeOrRequirement::Change(change) => changes.push(change),
                ChangeOrRequirement::Requirement(requirement) => requirements.push(requirement),
            }
        }
        let attributes = AttributeUpdate {
            mode,
            modified_ms,
            changes,
        };
        Self {
            precondition,
            requirements,
            attributes,
            keep_open,
            no_symlinks,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Ino;
    use crate::messages::decode;

    #[test]
    fn requirements_keep_their_bytes_and_may_come_between_changes() {
        let (depth, directory) = (2, Ino(300));
        let mut options = ChangeOptions {
            requirements: vec![
                Requirement::Ancestor { depth, directory },
                Requirement::Inode(directory),
            ],
            ..ChangeOptions::default()
        };
        options.attributes.changes = vec![AttributeChange::InheritGroup, AttributeChange::Implicit];
        let with_list = |list: &[u8]| [&[0, 0, 0, 4], list, &[0, 0]].concat();
        assert_eq!(encode(&options), with_list(&[8, 2, 0xac, 2, 9, 0xac, 2, 6, 13]));
        assert_eq!(decode(&encode(&options)), Ok(options.clone()));
        assert_eq!(decode(&with_list(&[6, 8, 2, 0xac, 2, 13, 9, 0xac, 2])), Ok(options));
        for unknown in [&[100][..], &[0x86, 2]] {
            assert!(decode::<ChangeOrRequirement>(unknown).is_err());
        }
    }
}
