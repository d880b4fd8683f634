//! The attributes that hold the settings of a bucket.

use gabion_client::{AttributeChange, AttributeFilter, ErrorCode, Ino, Metadata, Precondition};
use s3s::{S3Error, S3Result, s3_error};

use crate::attributes;
use crate::errors::from_cluster;
use crate::store::{self, Bucket};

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
            Self::Acl => ("s3-bucket.acl", None, 1),
            Self::Cors => ("s3-bucket.cors", Some("CORSConfiguration"), 10),
            Self::Lifecycle => ("s3-bucket.lifecycle", Some("LifecycleConfiguration"), 24),
            Self::Ownership => ("s3-bucket.ownership", Some("OwnershipControls"), 1),
            Self::Policy => ("s3-bucket.policy", None, 20),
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

    /// Returns the change that gives `bucket` this setting, or removes it if there is no `document`.
    pub(crate) fn change(self, bucket: &str, document: Option<&str>) -> AttributeChange {
        match document {
            Some(document) => attributes::set(self.attribute(), format!("{bucket}\n{document}")),
            None => AttributeChange::Remove {
                name: self.attribute().to_owned(),
            },
        }
    }
}

/// The directory of a bucket, read together with its settings.
#[derive(Debug)]
pub(crate) struct Stored {
    directory: Metadata,
}

impl Stored {
    /// Returns the filter with which a directory must be read for [`Self::of`].
    pub(crate) fn filter() -> AttributeFilter {
        AttributeFilter::Named(Kind::ALL.map(|kind| kind.attribute().to_owned()).into())
    }

    /// Returns `None` if `entry` is not a bucket.
    pub(crate) fn of(entry: Metadata) -> Option<Self> {
        let is_bucket = entry.entry.is_directory() && s3s::path::check_bucket_name(&entry.entry.name);
        is_bucket.then_some(Self { directory: entry })
    }

    /// Reads the settings of `bucket`, or returns `None` if it does not exist.
    pub(crate) async fn find(bucket: &Bucket) -> Result<Option<Self>, gabion_client::Error> {
        let found = store::optional(bucket.names().stat(&bucket.path, Self::filter()).await)?;
        Ok(found.and_then(Self::of))
    }

    /// Reads the settings of `bucket`. Fails with `NoSuchBucket` if it does not exist.
    pub(crate) async fn read(bucket: &Bucket) -> S3Result<Self> {
        let found = Self::find(bucket).await.map_err(from_cluster)?;
        found.ok_or_else(|| bucket.missing())
    }

    /// Replaces or removes one setting. Fails with `NoSuchBucket` if the bucket that was read has been deleted.
    pub(crate) async fn write(&self, bucket: &Bucket, kind: Kind, document: Option<&str>) -> S3Result {
        let same_bucket = Some(Precondition::Inode(self.directory()));
        let change = store::change(same_bucket, vec![kind.change(&bucket.name, document)]);
        match store::optional(bucket.names().update(&bucket.path, change).await) {
            Ok(Some(_)) => Ok(()),
            Err(error) if error.code() != ErrorCode::PreconditionFailed => Err(from_cluster(error)),
            // The masters also report an attribute that is missing already as not found.
            Ok(None) if document.is_none() && bucket.require().await? == self.directory() => Ok(()),
            Ok(None) | Err(_) => Err(bucket.missing()),
        }
    }

    pub(crate) fn bucket(&self) -> &str {
        &self.directory.entry.name
    }

    pub(crate) fn directory(&self) -> Ino {
        self.directory.entry.ino
    }

    /// Returns the document of a setting, if there is one and it was written for a bucket of this name.
    pub(crate) fn document(&self, kind: Kind) -> Option<&str> {
        let (bucket, document) = attributes::text(&self.directory, kind.attribute())?.split_once('\n')?;
        (bucket == self.bucket()).then_some(document)
    }

    pub(crate) fn has_attribute(&self, kind: Kind) -> bool {
        self.directory.attribute(kind.attribute()).is_some()
    }

    /// Returns the length of all settings together.
    pub(crate) fn bytes(&self) -> usize {
        let values = self.directory.attributes.extended.iter();
        values.map(|(_, value)| value.len()).sum()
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
            assert_eq!(kind.change("photos", Some("document")), golden);
        }
    }

    #[test]
    fn all_settings_fit_into_one_directory() {
        let bytes = Kind::ALL.map(|kind| kind.bytes_max() as usize + kind.attribute().len() + 64);
        assert!(bytes.iter().sum::<usize>() + 64 < gabion_protocol::limits::ATTRIBUTES_BYTES_MAX);
    }
}
