//! The names under which the S3 gateway stores what decides access **[format]**. The masters need them to hand a mirror's access keys
//! and bucket settings to its target.

/// The path in the gateway's root whose `manage` right covers the access keys. Until the upgrade is finished, it has a file for each key.
pub const KEYS_DIRECTORY: &str = ".keys";
/// The directory in the gateway's root that holds the unfinished uploads.
pub const UPLOADS_DIRECTORY: &str = ".uploads";
/// The stamp on the gateway's root, which counts for everything that was granted before stamps existed.
pub const FIRST_STAMP: &str = "s3-root";
/// The attribute with the time at which a gateway created the bucket, in milliseconds since 1970.
pub const CREATED: &str = "s3.created";
/// The attribute of a public object.
pub const OBJECT_ACL: &str = "s3.acl";
/// The hidden attribute with the place at which [`OBJECT_ACL`] counts. It is empty if there is none. Releases before 0.3.0 did not write it.
pub const OBJECT_RECORD: &str = "\0hidden:s3.acl";
/// The user metadata in which rclone, s3cmd and s3fs record the time or the checksum of the bytes that they upload.
pub const CONTENT_DESCRIPTIONS: [&str; 3] = ["s3.meta.mtime", "s3.meta.md5chksum", "s3.meta.s3cmd-attrs"];
/// Begins the names of a bucket's settings.
pub const BUCKET_PREFIX: &str = "s3-bucket.";
/// Identifies a bucket. A restore and a mirror keep it, but a copy gets another. For a bucket without it, [`CREATED`] counts.
pub const BUCKET_ID: &str = "s3-bucket.id";
/// The policy of a bucket up to release 0.4.0. A bucket whose access settings are a row has their digest here.
pub const POLICY: &str = "s3-bucket.policy";
/// The ACL of a bucket up to release 0.4.0.
pub const ACL: &str = "s3-bucket.acl";
/// The hidden attribute with the highest number among the access keys that the policy named when it was put, in decimal.
pub const NEWEST_KEY: &str = "s3-bucket.newest-key";
/// The same for the access keys of a mirror's other site, which numbers them separately.
pub const NEWEST_GUEST: &str = "s3-bucket.newest-guest";
/// The hidden attribute that marks a bucket whose owner has changed since its policy was put.
pub const NEW_OWNER: &str = "s3-bucket.new-owner";

/// Returns the access key that a `principal` of a bucket's policy names. There are no accounts, so the account in it has no meaning.
#[must_use]
pub fn principal_key(principal: &str) -> Option<&str> {
    let (_, name) = principal.strip_prefix("arn:aws:iam::")?.split_once(":user/")?;
    (!name.is_empty() && !principal.contains(['*', '?', '$'])).then_some(name)
}
