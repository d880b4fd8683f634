//! Structs that can gain fields after they have been released **[format]**.
//!
//! Postcard identifies a field by its position. A struct that [`tagged_fields`] declares is instead written as a list of pairs: a
//! tag, and the postcard bytes of that field with their length. The tags ascend, and a field that has its default value is left out,
//! so a struct of defaults takes one byte. A tag is never reused.
//!
//! The tag tells a receiver what to do with a field that it does not know:
//!
//! | tag | the receiver | for fields that |
//! |---|---|---|
//! | even | refuses the message | change what the message means, such as a condition |
//! | odd | skips the field | the sender can do without, such as a hint |
//!
//! A struct that goes into the Raft log has only even tags, and refuses every unknown field. Otherwise masters of different releases
//! would apply the same entry differently.

use std::fmt;

use serde::de::{Error as _, SeqAccess, Visitor};

use super::DecodeError;

/// Which unknown fields a struct skips.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Skip {
    OddTags,
    Nothing,
}

impl Skip {
    /// Returns whether a struct may declare `tags`, in this order.
    pub(crate) const fn allows(self, tags: &[u32]) -> bool {
        match tags {
            [] => true,
            [tag, ..] if matches!(self, Self::Nothing) && *tag % 2 == 1 => false,
            [tag, next, ..] if *tag >= *next => false,
            [_, rest @ ..] => self.allows(rest),
        }
    }
}

/// A struct that [`tagged_fields`] has declared.
pub(crate) trait Tagged: Default {
    const SKIP: Skip;

    /// Decodes `value` into the field `tag`. Returns whether the struct has such a field.
    fn set(&mut self, tag: u32, value: &[u8]) -> Result<bool, DecodeError>;
}

/// Fills a struct from its list of fields.
pub(crate) struct Reader<T>(pub(crate) T);

impl<'de, T: Tagged> Visitor<'de> for Reader<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of tagged fields")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<T, A::Error> {
        let mut previous = None;
        while let Some((tag, value)) = list.next_element::<(u32, &[u8])>()? {
            if previous.replace(tag) >= Some(tag) {
                return Err(A::Error::custom("the tags of the fields do not ascend"));
            }
            let is_known = self.0.set(tag, value).map_err(A::Error::custom)?;
            let may_skip = matches!(T::SKIP, Skip::OddTags) && tag % 2 == 1;
            if !is_known && !may_skip {
                return Err(A::Error::custom("a required field is unknown"));
            }
        }
        Ok(self.0)
    }
}

/// Declares a struct with tagged fields. Each field gets a method of the same name that sets it, so that code which builds the
/// struct need not change when the struct grows.
macro_rules! tagged_fields {
    ($(#[$doc:meta])* pub struct $name:ident skips $skip:ident {
        $($(#[$field_doc:meta])* $tag:literal => $field:ident: $type:ty,)*
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl $name {
            $(
                #[doc = concat!("Sets the field `", stringify!($field), "`.")]
                #[must_use]
                pub fn $field(mut self, value: $type) -> Self {
                    self.$field = value;
                    self
                }
            )*
        }

        const _: () = {
            use $crate::messages::fields::{Reader, Skip, Tagged};
            use $crate::messages::{DecodeError, decode, encode};

            assert!(Skip::$skip.allows(&[$($tag),*]), "tags must ascend, and be even in a struct that skips nothing");

            impl Tagged for $name {
                const SKIP: Skip = Skip::$skip;

                fn set(&mut self, tag: u32, value: &[u8]) -> Result<bool, DecodeError> {
                    match tag {
                        $($tag => self.$field = decode(value)?,)*
                        _ => return Ok(false),
                    }
                    Ok(true)
                }
            }

            impl serde::Serialize for $name {
                fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                    let (defaults, mut list) = (Self::default(), Vec::<(u32, Vec<u8>)>::new());
                    $(if self.$field != defaults.$field {
                        list.push(($tag, encode(&self.$field)));
                    })*
                    serializer.collect_seq(&list)
                }
            }

            impl<'de> serde::Deserialize<'de> for $name {
                fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                    deserializer.deserialize_seq(Reader(Self::default()))
                }
            }
        };
    };
}

pub(crate) use tagged_fields;

#[cfg(test)]
#[allow(
    unreachable_pub,
    dead_code,
    reason = "the macro declares public structs with setters"
)]
mod tests {
    use super::Skip;
    use crate::messages::{decode, encode};

    tagged_fields! {
        pub struct Old skips OddTags {
            2 => limit: Option<u32>,
        }
    }

    tagged_fields! {
        pub struct Logged skips Nothing {
            2 => limit: Option<u32>,
        }
    }

    tagged_fields! {
        pub struct New skips OddTags {
            1 => hint: String,
            2 => limit: Option<u32>,
            300 => condition: bool,
        }
    }

    #[test]
    fn an_older_receiver_skips_only_odd_tags_and_none_in_the_log() {
        let known = New::default().limit(Some(7));
        let hinted = encode(&(known.clone().hint("h".to_owned()), 9u8));
        assert_eq!(decode(&hinted), Ok((Old::default().limit(Some(7)), 9u8)));
        assert!(decode::<(Logged, u8)>(&hinted).is_err());
        assert_eq!(decode(&encode(&known)), Ok(Logged::default().limit(Some(7))));
        assert!(decode::<Old>(&encode(&known.condition(true))).is_err());
    }

    #[test]
    fn a_newer_receiver_uses_defaults_for_missing_fields() {
        assert_eq!(encode(&New::default()), [0]);
        let old = encode(&Old::default().limit(Some(7)));
        assert_eq!(old, [1, 2, 2, 1, 7]);
        assert_eq!(decode(&old), Ok(New::default().limit(Some(7))));
    }

    #[test]
    fn malformed_lists_are_refused() {
        for (why, bytes) in [
            ("a tag is repeated", &[2, 2, 2, 1, 7, 2, 2, 1, 8][..]),
            ("the tags descend", &[2, 2, 2, 1, 7, 1, 1, 0]),
            ("a value has trailing bytes", &[1, 2, 3, 1, 7, 0]),
            ("a value is cut short", &[1, 2, 1, 1]),
            ("a skipped value is longer than the message", &[1, 3, 9, 0]),
            ("a field is missing", &[2, 2, 2, 1, 7]),
        ] {
            assert!(decode::<New>(bytes).is_err(), "{why}");
        }
    }

    #[test]
    fn declared_tags_must_ascend_and_be_even_in_the_log() {
        assert!(Skip::OddTags.allows(&[1, 2, 5]) && Skip::Nothing.allows(&[2, 4]));
        assert!(!Skip::OddTags.allows(&[1, 2, 2]) && !Skip::Nothing.allows(&[2, 3]));
    }
}
