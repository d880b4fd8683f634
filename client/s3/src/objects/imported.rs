//! The ids that [imported](crate::import) versions had in their former store. The gateway shows and accepts these, because
//! applications have stored them.

use std::fmt;

use gabion_client::versions::VersionId;
use gabion_client::{AttributeChange, Metadata, objects};

use crate::objects::{attributes, versions};

/// The attribute with the time of the original in milliseconds, a space, and its id **[format]**. It counts only for a version of
/// that time, so a copy does not inherit the id. The masters protect it as they protect the other metadata of a version.
pub(crate) const SOURCE: &str = "s3.metadata-source";
/// A shorter id could be taken for one of the cluster's own.
const ID_BYTES_MIN: usize = 17;
const ID_BYTES_MAX: usize = 127;

/// The id of a version in a request or a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NamedId {
    Own(VersionId),
    /// The length and the characters of an id from another store.
    Imported(u8, [u8; ID_BYTES_MAX]),
}

impl NamedId {
    pub(crate) const NULL: Self = Self::Own(VersionId::Null);

    /// Returns the id of another store, if the gateway can use it.
    pub(crate) fn imported(text: &str) -> Option<Self> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-+/=".contains(&byte);
        let mut bytes = [0; ID_BYTES_MAX];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        (text.len() >= ID_BYTES_MIN && text.bytes().all(is_allowed)).then_some(Self::Imported(text.len() as u8, bytes))
    }

    /// Returns the id that clients see for `found`.
    pub(crate) fn of(found: &Metadata) -> Self {
        let own = versions::info(found).id();
        let imported = original(found).filter(|_| own != VersionId::Null);
        imported
            .and_then(|(_, id)| Self::imported(id))
            .unwrap_or(Self::Own(own))
    }
}

impl fmt::Display for NamedId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Own(id) => id.fmt(f),
            Self::Imported(length, bytes) => f.write_str(&String::from_utf8_lossy(&bytes[..usize::from(*length)])),
        }
    }
}

/// Returns the attribute for a copy of the version `id`, which was created at `created_ms`.
pub(crate) fn attribute(created_ms: i64, id: &str) -> AttributeChange {
    attributes::set(SOURCE, format!("{created_ms} {id}"))
}

/// Returns the time and the id of the original, if `found` is an imported version that has not been changed since.
pub(crate) fn original(found: &Metadata) -> Option<(i64, &str)> {
    let (time, id) = attributes::text(found, SOURCE)?.split_once(' ')?;
    let (created_ms, version) = (time.parse().ok()?, versions::info(found));
    let is_unchanged = match version.number {
        // The time of a directory follows its entries.
        _ if found.entry.is_directory() => true,
        0 => created_ms == found.entry.modified_ms && objects::stored_etag(found).is_some(),
        _ => created_ms == version.created_ms,
    };
    is_unchanged.then_some((created_ms, id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_fixed() {
        let id = "3fa85f64-5717-4562-b3fc-2c963f66afa6";
        assert_eq!(
            attribute(1234, id),
            attributes::set("s3.metadata-source", format!("1234 {id}"))
        );
        assert_eq!(NamedId::imported(id).unwrap().to_string(), id);
        for unusable in ["null", "1360887697105000", "an id with some spaces", &"i".repeat(128)] {
            assert_eq!(NamedId::imported(unusable), None, "{unusable}");
        }
    }
}
