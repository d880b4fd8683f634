//! Finds the bucket that a request is for, in its host or in its path.

use hyper::http::request::Parts;
use percent_encoding::percent_decode_str;
use s3s::path::{ParseS3PathError, S3Path};
use s3s::{S3Result, s3_error};

use crate::errors::{self, BUCKET_NAME_RULE};
use crate::http::headers::header;

/// Finds the bucket in a host `BUCKET.DOMAIN`, whatever the port. With any other host, the bucket is in the path.
#[derive(Debug, Clone)]
pub(crate) struct Domain {
    suffix: String,
}

impl Domain {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            suffix: format!(".{}", host_name(name)),
        }
    }

    /// Returns the bucket that the host of a request names, if any.
    pub(crate) fn bucket_in_host(&self, head: &Parts) -> Option<String> {
        let name = host_name(header(&head.headers, "host")?);
        let bucket = name.strip_suffix(&self.suffix)?;
        name.parse::<std::net::IpAddr>().is_err().then(|| bucket.to_owned())
    }

    /// Returns the bucket of a request if its name is valid, even if the key is not.
    pub(crate) fn bucket(&self, head: &Parts) -> Option<String> {
        let in_path = || {
            let path = percent_decode_str(head.uri.path()).decode_utf8_lossy();
            path.split('/').nth(1).map(str::to_owned)
        };
        let name = self.bucket_in_host(head).or_else(in_path);
        name.filter(|name| s3s::path::check_bucket_name(name))
    }

    /// Returns what a request is for. Fails if its path, its bucket's name or its key is invalid.
    pub(crate) fn path(&self, head: &Parts) -> S3Result<S3Path> {
        let invalid = || s3_error!(InvalidURI, "The path must be percent-encoded UTF-8.");
        let path = percent_decode_str(head.uri.path())
            .decode_utf8()
            .map_err(|_| invalid())?;
        let parsed = s3s::path::parse_virtual_hosted_style(self.bucket_in_host(head).as_deref(), &path);
        parsed.map_err(|error| match error {
            ParseS3PathError::InvalidPath => invalid(),
            ParseS3PathError::InvalidBucketName => s3_error!(InvalidBucketName, "{BUCKET_NAME_RULE}"),
            ParseS3PathError::KeyTooLong => errors::key_too_long(),
        })
    }
}

fn host_name(host: &str) -> String {
    host.rsplit_once(':')
        .map_or(host, |(name, _port)| name)
        .to_ascii_lowercase()
}
