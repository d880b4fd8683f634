//! S3 buckets with each kind of setting, and access keys with each kind of limit.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::s3::Gateway;
use crate::sample::{gabion, level2};

/// The buckets. Each has the [`OBJECTS`].
pub const BUCKETS: [&str; 7] = ["site", "shared", "listed", "blocked", "owned", "expiring", "renamed"];

/// The objects of each bucket. Only `published` has a public ACL; `withdrawn` had one.
pub const OBJECTS: [&str; 6] = [
    "private",
    "published",
    "withdrawn",
    "public/page",
    "public/secret",
    "app/data",
];

/// The access keys, with the arguments that limit them. The last key is removed again.
pub const KEYS: [(&str, &[&str]); 6] = [
    ("full", &[]),
    ("viewer", &["--read-only"]),
    ("member", &["--bucket", "shared"]),
    ("guest", &["--bucket", "shared", "--read-only"]),
    ("app", &["--policy-only"]),
    ("removed", &[]),
];

/// The origin that the CORS rule of the bucket `site` allows.
pub const ORIGIN: &str = "https://app.example.org";

const PUBLIC_ACCESS_BLOCK: &str = "<PublicAccessBlockConfiguration>\
    <BlockPublicAcls>true</BlockPublicAcls><IgnorePublicAcls>true</IgnorePublicAcls>\
    <BlockPublicPolicy>true</BlockPublicPolicy><RestrictPublicBuckets>true</RestrictPublicBuckets>\
    </PublicAccessBlockConfiguration>";
const OWNERSHIP: &str =
    "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>";
const TAGS: &str = "<Tagging><TagSet><Tag><Key>team</Key><Value>web</Value></Tag></TagSet></Tagging>";
/// Objects expire by the wall clock, so the rule that selects objects of the sample has a date far in the future.
const LIFECYCLE: &str = "<LifecycleConfiguration>\
    <Rule><ID>drafts</ID><Status>Enabled</Status><Filter><Prefix>drafts/</Prefix></Filter>\
    <Expiration><Days>30</Days></Expiration>\
    <AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>\
    <Rule><ID>pages</ID><Status>Enabled</Status><Filter><Prefix>public/</Prefix></Filter>\
    <Expiration><Date>2999-01-01T00:00:00Z</Date></Expiration></Rule>\
    <Rule><ID>off</ID><Status>Disabled</Status><Filter></Filter>\
    <Expiration><Date>2001-01-01T00:00:00Z</Date></Expiration></Rule>\
    </LifecycleConfiguration>";

/// Starts a gateway of the cluster's current programs that serves anonymous requests too.
#[must_use]
pub fn gateway(cluster: &Cluster) -> Gateway {
    Gateway::start(
        cluster,
        &[&level2::GATEWAY_ARGUMENTS[..], &["--allow-anonymous"]].concat(),
    )
}

/// Returns the secret of one of the [`KEYS`]. It is fixed, so that the removed key can still be tried.
#[must_use]
pub fn secret(name: &str) -> String {
    format!("secret-of-the-sample-key-{name}")
}

/// Returns a statement of a policy. `who` is the name of an access key, or `*`.
fn statement(effect: &str, who: &str, action: &str, resource: &str) -> Value {
    let principal = match who {
        "*" => json!("*"),
        name => json!({ "AWS": format!("arn:aws:iam:::user/{name}") }),
    };
    let (action, resource) = (format!("s3:{action}"), format!("arn:aws:s3:::{resource}"));
    json!({ "Effect": effect, "Principal": principal, "Action": action, "Resource": resource })
}

fn policy(statements: &[Value]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

/// Returns the settings of the buckets, each as the target and the body of a request.
fn settings() -> Vec<(&'static str, String)> {
    let site = [
        statement("Allow", "*", "GetObject", "site/public/*"),
        statement("Deny", "*", "GetObject", "site/public/secret"),
    ];
    let mut listing = statement("Allow", "app", "ListBucket", "shared");
    listing["Condition"] = json!({ "StringLike": { "s3:prefix": "app/*" } });
    let shared = [
        listing,
        statement("Allow", "app", "*Object", "shared/app/*"),
        statement("Allow", "guest", "PutObject", "shared/*"),
        statement("Allow", "removed", "GetObject", "shared/*"),
        statement("Deny", "member", "*", "shared/private"),
        statement("Deny", "full", "DeleteObject", "shared/*"),
    ];
    let blocked = [statement("Allow", "*", "GetObject", "blocked/*")];
    let original = [statement("Deny", "full", "GetObject", "original/private")];
    let cors = format!(
        "<CORSConfiguration><CORSRule><AllowedOrigin>{ORIGIN}</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>\
         <MaxAgeSeconds>60</MaxAgeSeconds></CORSRule></CORSConfiguration>"
    );
    vec![
        ("/site?policy", policy(&site)),
        ("/site?cors", cors),
        ("/site?tagging", TAGS.to_owned()),
        ("/shared?policy", policy(&shared)),
        ("/blocked?policy", policy(&blocked)),
        ("/blocked?publicAccessBlock", PUBLIC_ACCESS_BLOCK.to_owned()),
        ("/owned?ownershipControls", OWNERSHIP.to_owned()),
        ("/expiring?lifecycle", LIFECYCLE.to_owned()),
        ("/original?policy", policy(&original)),
    ]
}

pub(super) fn fill(cluster: &Cluster) {
    let s3 = gateway(cluster);
    for (name, limits) in KEYS {
        let file = cluster.scratch("secret");
        std::fs::write(&file, secret(name)).expect("a file can be written");
        let add = s3.keys().args(["add", name]).args(limits);
        add.arg("--secret-file").arg(file).run().ok();
    }
    let put = |target: &str, acl: &str| s3.request("PUT", target).header("x-amz-acl", acl);
    for bucket in BUCKETS.map(|bucket| if bucket == "renamed" { "original" } else { bucket }) {
        s3.create_bucket(bucket);
        for object in OBJECTS {
            let is_public = ["published", "withdrawn"].contains(&object);
            let path = format!("/{bucket}/{object}");
            let acl = if is_public { "public-read" } else { "private" };
            put(&path, acl).body(&path).ok();
        }
        put(&format!("/{bucket}/withdrawn?acl"), "private").ok();
    }
    for bucket in ["listed", "blocked"] {
        put(&format!("/{bucket}?acl"), "public-read").ok();
    }
    for (target, body) in settings() {
        s3.request("PUT", target).body(body).ok();
    }
    s3.keys().args(["remove", "removed"]).run().ok();
    // A bucket whose policy was written for another name refuses all requests.
    gabion(cluster, "mv /s3/original /s3/renamed", b"");
}

/// Checks that the stored lifecycle rules give a new draft 30 days, however old its modification time is.
pub(super) fn use_lifecycle_rules(cluster: &Cluster) {
    gabion(cluster, "upload --parents - /s3/expiring/drafts/new", b"draft");
    gabion(cluster, "touch -d 2001-02-03T04:05:06Z /s3/expiring/drafts/new", b"");
    let s3 = gateway(cluster);
    let head = s3.request("HEAD", "/expiring/drafts/new").ok();
    let header = head.header("x-amz-expiration");
    let fields = Vec::from_iter(header.split('"'));
    assert_eq!(fields.get(3), Some(&"drafts"), "{header}");
    let date = jiff::fmt::rfc2822::parse(fields[1]).expect("the header has a date");
    let days = date.timestamp().duration_since(jiff::Timestamp::now()).as_hours() / 24;
    assert!((29..=31).contains(&days), "{header}");
    let left = s3.request("GET", "/expiring?list-type=2").ok().all("Key");
    assert_eq!(left.len(), OBJECTS.len() + 1, "{left:?}");
}
