//! What S3 clients see of a cluster: access keys, objects with their metadata, versions, and open multipart uploads.

use serde_json::{Map, Value, json};

use crate::cluster::Cluster;
use crate::s3::{Gateway, encode};
use crate::sample::level2::GATEWAY_ARGUMENTS;
use crate::sample::level3::buckets::BUCKETS;
use crate::sample::level4::buckets::VAULT;

/// The headers that the objects of the sample have.
const HEADERS: [&str; 11] = [
    "cache-control",
    "content-type",
    "etag",
    "last-modified",
    "x-amz-checksum-crc32",
    "x-amz-meta-camera",
    "x-amz-meta-made",
    "x-amz-object-lock-legal-hold",
    "x-amz-object-lock-mode",
    "x-amz-object-lock-retain-until-date",
    "x-amz-version-id",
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
    let vault = buckets.iter().any(|bucket| bucket == VAULT).then(|| vault(&s3));
    json!({ "keys": access_keys, "buckets": buckets, "objects": objects, "uploads": uploads, "vault": vault })
}

/// Returns the settings and the versions of the sample's bucket with Object Lock, and the checksums of an object's parts.
fn vault(s3: &Gateway) -> Value {
    let get = |target: &str| s3.request("GET", &format!("/{VAULT}{target}"));
    let settings = ["?versioning", "?object-lock", "?lifecycle"].map(|target| get(target).ok().text());
    let listed = get("?versions").ok();
    let describe = |(key, id): (String, String)| {
        let found = get(&format!("/{key}?versionId={id}")).send();
        // A delete marker cannot be read.
        let crc = (found.status == 200).then(|| format!("{:08x}", crc32fast::hash(&found.body)));
        json!({ "key": key, "id": id, "status": found.status, "crc32": crc, "made": found.header("x-amz-meta-made") })
    };
    let versions: Vec<_> = listed
        .all("Key")
        .into_iter()
        .zip(listed.all("VersionId"))
        .map(describe)
        .collect();
    let parts = get("/finished?attributes").header("x-amz-object-attributes", "ObjectParts");
    json!({ "settings": settings, "versions": versions, "part_checksums": parts.ok().all("ChecksumCRC32") })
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
