//! What the gateway allows and denies in the sample's buckets that have settings, and how it shows those settings.

use serde_json::{Map, Value, json};

use crate::cluster::Cluster;
use crate::s3::{Gateway, Key, Request};
use crate::sample::level3::buckets::{self, BUCKETS, KEYS, OBJECTS, ORIGIN};

/// The subresources that hold the settings of a bucket.
const SETTINGS: [&str; 7] = [
    "acl",
    "cors",
    "lifecycle",
    "ownershipControls",
    "policy",
    "publicAccessBlock",
    "tagging",
];

/// Starts a gateway of the cluster's current programs, and returns its answers for each bucket. Nothing is changed.
#[must_use]
pub fn all(cluster: &Cluster) -> Value {
    let s3 = buckets::gateway(cluster);
    let describe = |bucket: &str| json!({ "settings": settings(&s3, bucket), "allowed": allowed(&s3, bucket) });
    BUCKETS.iter().map(|&bucket| (bucket, describe(bucket))).collect()
}

/// Returns the bucket's documents, and the headers that its CORS and lifecycle rules cause.
fn settings(s3: &Gateway, bucket: &str) -> Value {
    let mut found = Map::new();
    for name in SETTINGS {
        let answer = s3.request("GET", &format!("/{bucket}?{name}")).send();
        let shown = if answer.status == 200 {
            answer.text()
        } else {
            answer.one("Code")
        };
        found.insert(name.to_owned(), shown.into());
    }
    let page = format!("/{bucket}/public/page");
    let preflight = s3.request("OPTIONS", &page).anonymous().header("origin", ORIGIN);
    let preflight = preflight.header("access-control-request-method", "PUT").send();
    let head = s3.request("HEAD", &page).send();
    for (answer, header) in [(preflight, "access-control-allow-origin"), (head, "x-amz-expiration")] {
        found.insert(header.to_owned(), answer.header(header).into());
    }
    found.into()
}

/// Returns, for each request, the names of the callers that are allowed to make it.
fn allowed(s3: &Gateway, bucket: &str) -> Value {
    let mut found = Map::new();
    let mut record = |method: &str, target: &str, expected: u16| {
        let mut request = s3.request(method, &format!("/{bucket}{target}"));
        if expected == 412 {
            request = request.header("if-match", "\"another\"");
        }
        found.insert(format!("{method} {target}"), callers(&request, expected).into());
    };
    for target in ["?list-type=2", "?list-type=2&prefix=app/", "?acl"] {
        record("GET", target, 200);
    }
    for object in OBJECTS {
        record("GET", &format!("/{object}"), 200);
    }
    // A change that is allowed fails on its precondition instead.
    for target in ["/private", "/app/data"] {
        record("PUT", target, 412);
        record("DELETE", target, 412);
    }
    found.into()
}

/// Returns the callers for which `request` has the `expected` status. All others must be denied.
fn callers(request: &Request, expected: u16) -> String {
    let signed = KEYS.map(|(name, _)| {
        let (id, secret) = (name.to_owned(), buckets::secret(name));
        (name, request.clone().key(&Key { id, secret }))
    });
    let mut allowed = Vec::new();
    for (name, request) in signed.into_iter().chain([("anonymous", request.clone().anonymous())]) {
        let answer = request.send();
        if answer.status == expected {
            allowed.push(name);
        } else {
            assert_eq!(answer.status, 403, "{name}: {}{}", request.head(), answer.text());
        }
    }
    allowed.join(" ")
}
