//! The ids and times of versions in requests and responses. The masters create the versions.

use gabion_client::Metadata;
use gabion_client::versions::{VERSIONS_DIRECTORY, VersionInfo, split_version_position};
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use s3s::{S3Result, s3_error};

use crate::objects::imported::NamedId;

pub(crate) const ID_HEADER: &str = "x-amz-version-id";

/// Returns the version that `text` names; `None` if it is missing or empty. Fails with `InvalidArgument`.
pub(crate) fn parse_id(text: Option<&str>) -> S3Result<Option<NamedId>> {
    let parse = |text: &str| {
        text.parse()
            .map(NamedId::Own)
            .or_else(|why| NamedId::imported(text).ok_or(why))
    };
    let id = text.filter(|text| !text.is_empty()).map(parse).transpose();
    id.map_err(|why| s3_error!(InvalidArgument, "The version ID is not valid: {why}."))
}

/// Describes `found`. An object that was written without versioning is the current null version.
pub(crate) fn info(found: &Metadata) -> VersionInfo {
    found.version_info().unwrap_or_default()
}

/// Returns when the version `found` was created. Clients choose versions by this time, so it is not the modification time, which
/// a mount can set freely.
pub(crate) fn created_ms(found: &Metadata) -> i64 {
    match info(found) {
        VersionInfo { number: 0, .. } => found.entry.modified_ms,
        version => version.created_ms,
    }
}

/// Returns the headers that identify `found`. Unless its bucket `is_versioned`, there are none, even in a versioned subdirectory.
/// Clients such as rclone would send the id back, and that request would fail.
pub(crate) fn headers(found: &Metadata, is_versioned: bool) -> HeaderMap {
    let headers = is_versioned.then(|| headers_of(NamedId::of(found), info(found).is_marker));
    headers.unwrap_or_default()
}

pub(crate) fn headers_of(id: NamedId, is_marker: bool) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(
        ID_HEADER,
        id.to_string().parse().expect("an id has only printable characters"),
    );
    if is_marker {
        headers.insert("x-amz-delete-marker", HeaderValue::from_static("true"));
    }
    headers
}

/// Returns whether `key` has the form of a path at which the masters store an old version. To serve it would bypass the policy for
/// the real key.
pub(crate) fn is_archive_path(key: &str) -> bool {
    split_version_position(key).is_some_and(|(path, _)| path.split('/').any(|name| name == VERSIONS_DIRECTORY))
}
