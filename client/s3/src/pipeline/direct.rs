//! Runs the most frequent operations without a pass through `s3s`, which would parse and write dozens of headers that they do not use.
//!
//! They are admitted and carried out by the same functions as after a pass. Any request that could mean something else takes the pass.

use std::sync::Arc;

use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use s3s::path::S3Path;
use s3s::{HttpResponse, S3Result};

use crate::http::address::Domain;
use crate::operations::{delete, read, write};
use crate::pipeline::service::Operations;
use crate::pipeline::verified::Verified;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Get,
    Head,
    Put,
    Delete,
}

/// A request for a whole object, which its method alone describes.
#[derive(Debug)]
pub(crate) struct Direct {
    kind: Kind,
    /// S3's name of the operation.
    pub(crate) operation: &'static str,
    pub(crate) bucket: Box<str>,
    pub(crate) key: Box<str>,
}

impl Direct {
    /// Returns the operation that `head` asks for, if it is one of this module.
    pub(crate) fn of(head: &Parts, domain: &Domain) -> Option<Self> {
        let (kind, operation) = match head.method {
            Method::GET => (Kind::Get, "GetObject"),
            Method::HEAD => (Kind::Head, "HeadObject"),
            Method::PUT if !head.headers.contains_key("x-amz-copy-source") => (Kind::Put, "PutObject"),
            Method::DELETE => (Kind::Delete, "DeleteObject"),
            _ => return None,
        };
        // Some SDKs name the operation in the query.
        let is_plain = head
            .uri
            .query()
            .is_none_or(|query| query.strip_prefix("x-id=") == Some(operation));
        if !is_plain || head.headers.get("host")?.to_str().is_err() {
            return None;
        }
        match domain.path(head)? {
            S3Path::Object { bucket, key } => Some(Self {
                kind,
                operation,
                bucket,
                key,
            }),
            S3Path::Root | S3Path::Bucket { .. } => None,
        }
    }

    /// Carries out the operation, which must have been admitted.
    pub(crate) async fn run(&self, operations: &Operations, request: &Arc<Verified>) -> S3Result<HttpResponse> {
        let (store, name) = (&operations.store, (&*self.bucket, &*self.key));
        let mut response = HttpResponse::default();
        match self.kind {
            Kind::Get => {
                (*response.headers_mut(), *response.body_mut()) = read::get(store, &self.key, None, request).await?
            }
            Kind::Head => *response.headers_mut() = read::head(store, &self.key, None, request).await?,
            Kind::Put => *response.headers_mut() = Box::pin(write::put(store, name, request)).await?,
            Kind::Delete => {
                Box::pin(delete::delete_object(store, name, request, operations.removal)).await?;
                *response.status_mut() = StatusCode::NO_CONTENT;
            }
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn direct(method: &str, target: &str, headers: &[(&str, &str)]) -> Option<String> {
        let request = hyper::Request::builder().method(method).uri(target);
        let (mut head, ()) = request.body(()).unwrap().into_parts();
        head.headers = crate::http::headers::of(headers);
        let direct = Direct::of(&head, &Domain::new("s3.test"))?;
        Some(format!("{} {} {}", direct.operation, direct.bucket, direct.key))
    }

    #[test]
    fn only_requests_for_a_whole_object_are_direct() {
        let (host, in_host) = (("host", "127.0.0.1:9"), ("host", "data.s3.test:9"));
        assert_eq!(direct("GET", "/data/a%20b/c", &[host]).unwrap(), "GetObject data a b/c");
        assert_eq!(direct("HEAD", "/a/b", &[in_host]).unwrap(), "HeadObject data a/b");
        assert_eq!(
            direct("PUT", "/data/k?x-id=PutObject", &[host]).unwrap(),
            "PutObject data k"
        );
        assert_eq!(direct("DELETE", "/data/d/", &[host]).unwrap(), "DeleteObject data d/");
        assert_eq!(direct("PUT", "/data/k", &[host, ("x-amz-copy-source", "")]), None);
        assert_eq!(direct("DELETE", "/", &[in_host]), None);
        for method in ["GET", "HEAD", "PUT", "DELETE"] {
            for target in [
                "/",
                "/data",
                "/data/",
                "/DATA/k",
                "/data/%ff",
                "/data/k?acl",
                "/data/k?x-id=PutObject&tagging",
            ] {
                assert_eq!(direct(method, target, &[host]), None, "{method} {target}");
            }
        }
    }
}
