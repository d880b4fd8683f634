//! The settings of a bucket are returned as they were put, have size limits, and end with their bucket.

use gabion_tests::GIB;
use gabion_tests::s3::Gateway;
use serde_json::json;

use super::{get, start, statement};

/// Returns the subresource, a document, the status of putting it, and the error without it.
fn settings() -> [(&'static str, String, u16, &'static str); 6] {
    let policy = json!({ "Statement": [statement("Deny", "*", &["PutObject"], "/*")] });
    let xml = |root: &str, content: &str| {
        let declaration = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
        format!(r#"{declaration}<{root} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{content}</{root}>"#)
    };
    let cors = "<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>";
    let rule =
        "<Rule><ID>é&amp;</ID><Status>Enabled</Status><Filter></Filter><Expiration><Days>1</Days></Expiration></Rule>";
    let tags = "<TagSet><Tag><Key>a</Key><Value>&lt;b&gt;</Value></Tag></TagSet>";
    let ownership = "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>";
    let block = "<BlockPublicAcls>true</BlockPublicAcls><IgnorePublicAcls>false</IgnorePublicAcls>\
                 <BlockPublicPolicy>true</BlockPublicPolicy><RestrictPublicBuckets>false</RestrictPublicBuckets>";
    [
        ("policy", format!("{policy:#}"), 204, "NoSuchBucketPolicy"),
        ("cors", xml("CORSConfiguration", cors), 200, "NoSuchCORSConfiguration"),
        (
            "lifecycle",
            xml("LifecycleConfiguration", rule),
            200,
            "NoSuchLifecycleConfiguration",
        ),
        ("tagging", xml("Tagging", tags), 204, "NoSuchTagSet"),
        (
            "ownershipControls",
            xml("OwnershipControls", ownership),
            200,
            "OwnershipControlsNotFoundError",
        ),
        (
            "publicAccessBlock",
            xml("PublicAccessBlockConfiguration", block),
            200,
            "NoSuchPublicAccessBlockConfiguration",
        ),
    ]
}

#[test]
fn settings_are_stored_in_the_cluster_and_end_with_their_bucket() {
    let (cluster, s3) = start(&[]);
    let other = Gateway::start(&cluster, &[]);
    for (name, document, status, _) in settings() {
        let target = &format!("/data?{name}");
        // As PowerShell saves it.
        let utf16 = Vec::from_iter(format!("\u{feff}{document}").encode_utf16().flat_map(u16::to_le_bytes));
        assert_eq!(s3.request("PUT", target).body(utf16).ok().status, status, "{name}");
        s3.request("PUT", target)
            .announce(GIB)
            .fails(400, "MaxMessageLengthExceeded");
        assert_eq!(s3.request("PUT", target).body("<a/>").send().status, 400, "{name}");
        assert_eq!(get(&other, target).text(), document);
        s3.request("PUT", &format!("/missing?{name}"))
            .body(document)
            .fails(404, "NoSuchBucket");
    }
    let private = s3.request("PUT", "/data?acl").header("x-amz-acl", "private");
    private.fails(400, "AccessControlListNotSupported");
    other.request("PUT", "/data/k").fails(403, "AccessDenied");
    s3.request("DELETE", "/data").ok();
    s3.create_bucket("data");
    other.request("PUT", "/data/k").ok();
    assert_eq!(
        get(&other, "/data?ownershipControls").one("ObjectOwnership"),
        "ObjectWriter"
    );
    s3.request("DELETE", "/data?ownershipControls").ok();
    for (name, _, _, code) in settings() {
        other.request("GET", &format!("/data?{name}")).fails(404, code);
    }
}

#[test]
fn a_new_bucket_can_have_tags_and_uses_no_other_feature() {
    let (_cluster, s3) = start(&[]);
    let tags =
        "<CreateBucketConfiguration><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></CreateBucketConfiguration>";
    s3.request("PUT", "/tagged").body(tags).ok();
    assert_eq!(get(&s3, "/tagged?tagging").one("Value"), "b");
    // It is no error to remove a setting that the bucket does not have.
    for _ in 0..2 {
        assert_eq!(s3.request("DELETE", "/tagged?tagging").ok().status, 204);
    }
    s3.request("PUT", "/tagged?acl").header("x-amz-acl", "private").ok();
    for (name, code) in [
        ("tagging", "NoSuchTagSet"),
        ("encryption", "ServerSideEncryptionConfigurationNotFoundError"),
        ("object-lock", "ObjectLockConfigurationNotFoundError"),
        ("replication", "ReplicationConfigurationNotFoundError"),
        ("website", "NoSuchWebsiteConfiguration"),
    ] {
        s3.request("GET", &format!("/tagged?{name}")).fails(404, code);
    }
    assert_eq!(get(&s3, "/tagged?requestPayment").one("Payer"), "BucketOwner");
    assert_eq!(get(&s3, "/tagged?acl").one("Permission"), "FULL_CONTROL");
}

#[test]
fn a_public_access_block_is_shown_as_it_is_enforced() {
    let (_cluster, s3) = start(&["--allow-anonymous"]);
    let acls = ["/data?acl", "/data/k?acl"];
    s3.request("PUT", "/data/k").ok();
    for target in acls {
        s3.request("PUT", target).header("x-amz-acl", "public-read").ok();
    }
    let put_block = |switches| {
        let document = format!("<PublicAccessBlockConfiguration>{switches}</PublicAccessBlockConfiguration>");
        s3.request("PUT", "/data?publicAccessBlock").body(document)
    };
    put_block("<IgnorePublicAcls> TRUE </IgnorePublicAcls>").ok();
    put_block("").fails(400, "InvalidRequest");
    let shown = get(&s3, "/data?publicAccessBlock");
    let names = [
        "BlockPublicAcls",
        "IgnorePublicAcls",
        "BlockPublicPolicy",
        "RestrictPublicBuckets",
    ];
    assert_eq!(names.map(|name| shown.one(name)), ["false", "true", "false", "false"]);
    for target in acls {
        assert_eq!(get(&s3, target).all("Permission"), ["FULL_CONTROL"]);
    }
    // The ACLs themselves were kept.
    s3.request("DELETE", "/data?publicAccessBlock").ok();
    for target in acls {
        assert_eq!(get(&s3, target).all("Permission"), ["FULL_CONTROL", "READ"]);
    }
}
