//! Reads the JSON documents of requests: bucket policies, and the policies of forms.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use crate::xml_input;

/// Returns the text of a document in UTF-8 or UTF-16, without its byte order mark. Fails with the reason.
pub(crate) fn decode(document: &[u8]) -> Result<String, String> {
    let text = xml_input::decode(document).map_err(|_| "it is not encoded in UTF-8 or UTF-16")?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Returns the value in `text`. Fails with the reason if it is not JSON, or if an object has a name twice: only one of
/// the two values would count.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str::<UniqueNames>(text)
        .and_then(|_| serde_json::from_str(text))
        .map_err(|error| format!("it is not valid JSON: {error}"))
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
