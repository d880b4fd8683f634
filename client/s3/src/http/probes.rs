//! The unsigned health checks of load balancers, and of tools that expect MinIO's paths.

use std::time::Duration;

use hyper::http::request::Parts;
use s3s::{HttpResponse, S3Result, s3_error};

use crate::store::Store;

/// How long a probe waits for the masters.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the answer if the request is a probe.
pub(crate) async fn answer(head: &Parts, store: &Store) -> Option<S3Result<HttpResponse>> {
    if !head.method.is_safe() || head.headers.contains_key("authorization") || head.uri.query().is_some() {
        return None;
    }
    let is_healthy = match head.uri.path() {
        "/_health" | "/minio/health/live" | "/minio/health/ready" => true,
        "/minio/health/cluster" | "/minio/health/cluster/read" => {
            tokio::time::timeout(TIMEOUT, Box::pin(store.is_reachable())).await == Ok(true)
        }
        _ => return None,
    };
    Some(match is_healthy {
        true => Ok(HttpResponse::new("ok\n".to_owned().into())),
        false => Err(s3_error!(
            ServiceUnavailable,
            "The gateway cannot read its directory in the cluster."
        )),
    })
}
