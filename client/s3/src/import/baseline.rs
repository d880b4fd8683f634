//! Records what an import has last copied of something that can change on both sides. If the cluster has another value by now,
//! somebody has changed it there, and it stays.

use gabion_client::objects::TAGS;
use gabion_client::{AttributeChange, Metadata};
use ring::digest;

use crate::access::acl::Acl;
use crate::objects::attributes;
use crate::objects::locks::{Lock, mode_name};

/// The attribute of a version with its [`Baseline`]: the four values, separated by commas **[format]**. Without it, all are empty.
pub(super) const ATTRIBUTE: &str = "s3.import-baseline";

/// The attribute of an object without versions that has the [`place`] of its original **[format]**. A file keeps its attributes when
/// somebody renames or copies it, but it is then no longer the import's.
pub(super) const PLACE: &str = "s3.import-place";

/// Returns the value of [`PLACE`] for `key` in the source's `bucket`.
pub(super) fn place(bucket: &str, key: &str) -> String {
    hash(format!("{bucket}/{key}").as_bytes())[..16].to_owned()
}

/// Returns the SHA-256 of `value` in hexadecimal, or nothing for an empty one **[format]**.
pub(super) fn hash(value: &[u8]) -> String {
    match value {
        [] => String::new(),
        _ => gabion_protocol::keys::hex(digest::digest(&digest::SHA256, value).as_ref()),
    }
}

/// What can change about a version after it has been written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Field {
    Tags,
    Acl,
    Retention,
    LegalHold,
}

impl Field {
    pub(super) const ALL: [Self; 4] = [Self::Tags, Self::Acl, Self::Retention, Self::LegalHold];

    pub(super) fn name(self) -> &'static str {
        ["tags", "ACL", "retention", "legal hold"][self as usize]
    }
}

/// A text for each [`Field`], which is empty for the default value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Baseline([String; 4]);

impl Baseline {
    /// Describes these values. `tags` are encoded as their attribute is.
    pub(super) fn new(tags: &[u8], acl: Acl, lock: Lock) -> Self {
        let word = |is_set: bool, word: &str| if is_set { word.to_owned() } else { String::new() };
        let retention = lock
            .retention
            .map(|retention| format!("{} {}", mode_name(retention.mode), retention.until_ms));
        Self([
            hash(tags),
            word(acl == Acl::PublicRead, "public"),
            retention.unwrap_or_default(),
            word(lock.has_legal_hold, "held"),
        ])
    }

    /// Describes the values that `copy` has now.
    pub(super) fn present(copy: &Metadata) -> Self {
        Self::new(
            copy.attribute(TAGS).unwrap_or_default(),
            Acl::claimed_by(copy),
            Lock::of(copy),
        )
    }

    /// Returns the values that the import has given `copy`.
    pub(super) fn recorded(copy: &Metadata) -> Self {
        let mut values = attributes::text(copy, ATTRIBUTE).unwrap_or_default().split(',');
        Self(Field::ALL.map(|_| values.next().unwrap_or_default().to_owned()))
    }

    pub(super) fn agrees(&self, other: &Self, field: Field) -> bool {
        self.0[field as usize] == other.0[field as usize]
    }

    pub(super) fn adopt(&mut self, other: &Self, field: Field) {
        self.0[field as usize].clone_from(&other.0[field as usize]);
    }

    pub(super) fn attribute(&self) -> AttributeChange {
        attributes::set(ATTRIBUTE, self.0.join(","))
    }
}

#[cfg(test)]
mod tests {
    use gabion_client::versions::{Retention, RetentionMode};

    use super::*;

    #[test]
    fn the_stored_form_is_fixed() {
        let lock = Lock {
            retention: Some(Retention {
                mode: RetentionMode::Governance,
                until_ms: 12,
            }),
            has_legal_hold: true,
        };
        let tags = "c22fea5d7428e5cf47ef6354c97c9223c95d6dcdc3e0d2300ff79056b1ff3d85";
        assert_eq!(
            Baseline::new(b"a=1", Acl::PublicRead, lock).attribute(),
            attributes::set("s3.import-baseline", format!("{tags},public,GOVERNANCE 12,held"))
        );
        assert_eq!(Baseline::new(b"", Acl::Private, Lock::default()), Baseline::default());
        assert_eq!(place("a", "b"), "c14cddc033f64b9d");
    }
}
