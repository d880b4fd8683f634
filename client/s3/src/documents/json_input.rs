//! Reads the JSON documents of policies, including those of forms.

use std::collections::BTreeSet;
use std::fmt;

use gabion_protocol::text_file;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

/// Returns the text of a document in UTF-8, or in UTF-16 with a byte order mark. Fails with the reason.
pub(crate) fn decode(document: &[u8]) -> Result<String, String> {
    text_file::decode(document)
        .map(String::from)
        .map_err(|error| error.to_string())
}

/// Returns the value in `text`. Fails with the reason if it is not JSON, or if an object has a name twice: only one of
/// the two values would count.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str::<UniqueNames>(text)
        .and_then(|_| serde_json::from_str(text))
        .map_err(|error| format!("it is not valid JSON: {error}"))
}

/// Returns the time in `text`, which is a date or a time in ISO 8601. Without an offset, it is in UTC.
pub(crate) fn time(text: &str) -> Option<jiff::Timestamp> {
    let in_utc = || jiff::tz::Offset::UTC.to_timestamp(text.parse().ok()?).ok();
    text.parse().ok().or_else(in_utc)
}

/// Rewrites the policy of a form as standard JSON. Amazon's reference gives these policies the escapes `\$` and `\v`, and its
/// examples have a comma after the last condition.
pub(crate) fn standardize(text: &str) -> String {
    let (mut standard, mut is_in_string) = (String::with_capacity(text.len()), false);
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' if is_in_string => match characters.next() {
                Some('$') => standard.push('$'),
                Some('v') => standard.push_str("\\u000b"),
                escaped => standard.extend(std::iter::once(character).chain(escaped)),
            },
            ',' if !is_in_string && characters.as_str().trim_ascii_start().starts_with([']', '}']) => {
                standard.push(' ')
            }
            _ => {
                is_in_string ^= character == '"';
                standard.push(character);
            }
        }
    }
    standard
}

/// Any JSON value in which no object repeats a name.
struct UniqueNames;

impl<'de> Deserialize<'de> for UniqueNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

macro_rules! accept {
    ($($method:ident($($value:ty)?)),*) => {
        $(fn $method<E: Error>(self $(, _: $value)?) -> Result<Self, E> {
            Ok(self)
        })*
    };
}

impl<'de> Visitor<'de> for UniqueNames {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    accept! { visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str) }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self, A::Error> {
        let mut names = BTreeSet::new();
        while let Some((name, Self)) = entries.next_entry::<String, Self>()? {
            if let Some(name) = names.replace(name) {
                return Err(Error::custom(format_args!("{name:?} appears twice")));
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn amazons_notation_changes_no_other_text() {
        let sent = r#"{"a": ["\$key\v", "\\$\\", "\",]", ], }"#;
        let expected = json!({ "a": ["$key\u{b}", "\\$\\", "\",]"] });
        assert_eq!(parse(&standardize(sent)), Ok(expected));
        assert!(parse(sent).is_err() && parse(&standardize("[1,,]")).is_err());
    }
}
