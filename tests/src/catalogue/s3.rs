//! What S3 clients see of a cluster: access keys, objects with their metadata, and open multipart uploads.

use serde_json::{Map, Value, json};

use crate::cluster::Cluster;
use crate::s3::{Gateway, encode};
use crate::sample::level2::GATEWAY_ARGUMENTS;
use crate::sample::level3::buckets::BUCKETS;

/// The headers that the objects of the sample have.
const HEADERS: [&str; 7] = [
    "cache-control",
    "content-type",
    "etag",
    "last-modified",
    "x-amz-checksum-crc32",
    "x-amz-meta-camera",
    "x-amz-meta-made",
];

/// Starts a gateway of the cluster's current programs, and lists everything that it serves.
pub(super) fn all(cluster: &Cluster) -> Value {
    let s3 = Gateway::start(cluster, &GATEWAY_ARGUMENTS);
    let keys = |arguments: &[&str]| s3.keys().args(arguments).arg("--json").run().ok().json();
    let mut access_keys = keys(&["list"])["keys"].take();
    for key in access_keys.as_array_mut().expect("keys are a list") {
        *key = keys(&["show", super::text(key, "access_key_id")]);
    }
    let (mut objects, mut uploads) = (Map::new(), Map::new());
    let buckets = s3.request("GET", "/").ok().all("Name");
    // Some of the buckets with settings deny these requests. `bucket_access` describes them all.
    for bucket in buckets.iter().filter(|bucket| !BUCKETS.contains(&bucket.as_str())) {
        let path = |key: &str| encode(&format!("/{bucket}/{key}"));
        for key in s3.request("GET", &format!("/{bucket}?list-type=2")).ok().all("Key") {
            objects.insert(path(&key), object(&s3, &path(&key)));
        }
        let open = s3.request("GET", &format!("/{bucket}?uploads")).ok();
        for (key, id) in open.all("Key").iter().zip(open.all("UploadId")) {
            let target = format!("{}?uploadId={id}", path(key));
            let parts = s3.request("GET", &target).ok();
            let [numbers, etags, sizes] = ["PartNumber", "ETag", "Size"].map(|name| parts.all(name));
            uploads.insert(target, json!({ "parts": numbers, "etags": etags, "sizes": sizes }));
        }
    }
    json!({ "keys": access_keys, "buckets": buckets, "objects": objects, "uploads": uploads })
}

fn object(s3: &Gateway, path: &str) -> Value {
    let found = s3.request("GET", path).header("x-amz-checksum-mode", "ENABLED").ok();
    let tags = s3.request("GET", &format!("{path}?tagging")).ok();
    let headers = HEADERS.iter().filter(|name| !found.header(name).is_empty());
    let headers: Map<_, _> = headers
        .map(|&name| (name.to_owned(), found.header(name).into()))
        .collect();
    let tags: Vec<_> = tags.all("Key").into_iter().zip(tags.all("Value")).collect();
    let crc = format!("{:08x}", crc32fast::hash(&found.body));
    json!({ "headers": headers, "tags": tags, "read": { "bytes": found.body.len(), "crc32": crc } })
}
