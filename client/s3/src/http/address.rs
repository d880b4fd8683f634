//! Finds the bucket that a request is for, in its host or in its path.

use hyper::http::request::Parts;
use percent_encoding::percent_decode_str;
use s3s::S3Result;
use s3s::host::{S3Host, VirtualHost};
use s3s::path::S3Path;

use crate::http::headers::header;

/// Finds the bucket in a host `BUCKET.DOMAIN`, whatever the port. With any other host the bucket is in the path; the
/// parsers of `s3s` would take such a host for the name of a bucket.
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
        self.bucket_in(header(&head.headers, "host")?)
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

    /// Returns what a request is for, as `s3s` will see it, or `None` if its path or its bucket's name is invalid.
    pub(crate) fn path(&self, head: &Parts) -> Option<S3Path> {
        let path = percent_decode_str(head.uri.path()).decode_utf8().ok()?;
        s3s::path::parse_virtual_hosted_style(self.bucket_in_host(head).as_deref(), &path).ok()
    }

    fn bucket_in(&self, host: &str) -> Option<String> {
        // s3s does not ask about a host that is an address.
        let name = host_name(host);
        let bucket = name.strip_suffix(&self.suffix);
        bucket
            .filter(|_| name.parse::<std::net::IpAddr>().is_err())
            .map(str::to_owned)
    }
}

impl S3Host for Domain {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(match self.bucket_in(host) {
            Some(bucket) => VirtualHost::new(host).with_bucket(bucket),
            None => VirtualHost::new(host),
        })
    }
}

fn host_name(host: &str) -> String {
    host.rsplit_once(':')
        .map_or(host, |(name, _port)| name)
        .to_ascii_lowercase()
}
