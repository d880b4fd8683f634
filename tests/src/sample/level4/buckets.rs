//! An S3 bucket with versions and locks, and access that only the gateway's hidden attributes keep closed.

use crate::cluster::Cluster;
use crate::s3::Gateway;
use crate::sample::gabion;
use crate::sample::level2::{complete_upload, upload_part};
use crate::sample::level3::buckets::gateway;

/// The end of the sample's retentions.
pub(super) const RETAINED_UNTIL: &str = "2100-01-01T00:00:00Z";

/// The bucket that has versioning and Object Lock.
pub const VAULT: &str = "vault";

const DEFAULT_RETENTION: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
    <Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>";
/// Versions expire by the wall clock, so this rule keeps more of them than the sample has.
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>history</ID><Status>Enabled</Status><Filter></Filter>\
    <NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays><NewerNoncurrentVersions>5</NewerNoncurrentVersions>\
    </NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
/// Opens `near` to the tests' addresses, and `far` to all others.
const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::guarded/near",
     "Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}},
    {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::guarded/far",
     "Condition": {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}}]}"#;

pub(super) fn fill(cluster: &Cluster) {
    let s3 = gateway(cluster);
    fill_vault(&s3);

    s3.create_bucket("guarded");
    for (acl, keys) in [
        ("private", &["near", "far"][..]),
        ("public-read", &["public", "moving", "restored"]),
    ] {
        for key in keys {
            let put = s3.request("PUT", &format!("/guarded/{key}"));
            put.header("x-amz-acl", acl).body(key).ok();
        }
    }
    s3.request("PUT", "/guarded?policy").body(POLICY).ok();
    // Each of these files keeps the ordinary attribute with its public ACL.
    for line in [
        "cp /s3/guarded/public /s3/guarded/copied",
        "mv /s3/guarded/moving /s3/guarded/moved",
        "rm /s3/guarded/restored",
        "trash restore /s3/guarded/restored",
    ] {
        gabion(cluster, line, b"");
    }
    assert_guarded(&s3);
}

fn fill_vault(s3: &Gateway) {
    let put = |target: &str| s3.request("PUT", &format!("/vault{target}"));
    put("").header("x-amz-bucket-object-lock-enabled", true).ok();
    for body in ["first", "second"] {
        put("/deleted").header("x-amz-meta-made", body).body(body).ok();
    }
    s3.request("DELETE", "/vault/deleted").ok();
    put("/held")
        .header("x-amz-object-lock-legal-hold", "ON")
        .body("held")
        .ok();
    put("?object-lock").body(DEFAULT_RETENTION).ok();
    put("?lifecycle").body(LIFECYCLE).ok();
    put("/by-default").body("retained").ok();

    // An upload stores the lock that it asks for, and the checksums of its parts.
    let [finished, _] = ["finished", "unfinished"].map(|key| {
        let begin = s3
            .request("POST", &format!("/vault/{key}?uploads"))
            .header("x-amz-checksum-algorithm", "CRC32")
            .header("x-amz-object-lock-mode", "COMPLIANCE")
            .header("x-amz-object-lock-retain-until-date", RETAINED_UNTIL);
        let upload = format!("/vault/{key}?uploadId={}", begin.ok().one("UploadId"));
        (0..2).for_each(|index| upload_part(s3, &upload, index));
        upload
    });
    complete_upload(s3, &finished);
}

/// Asserts that anonymous callers can read exactly the objects that are meant to be public.
fn assert_guarded(s3: &Gateway) {
    let get = |key: &str| s3.request("GET", &format!("/guarded/{key}")).anonymous();
    for key in ["near", "public"] {
        get(key).ok();
    }
    for key in ["far", "copied", "moved", "restored"] {
        get(key).fails(403, "AccessDenied");
    }
}

/// Completes the open upload, undoes a deletion, and checks that the locks hold and that access stays closed.
pub(super) fn use_all(cluster: &Cluster) {
    let s3 = gateway(cluster);
    assert_guarded(&s3);

    let id = s3.request("GET", "/vault?uploads").ok().one("UploadId");
    complete_upload(&s3, &format!("/vault/unfinished?uploadId={id}"));
    let head = |key: &str| {
        let request = s3.request("HEAD", &format!("/vault/{key}"));
        request.header("x-amz-checksum-mode", "ENABLED").send()
    };
    let (earlier, later) = (head("finished").ok(), head("unfinished").ok());
    for name in [
        "x-amz-checksum-crc32",
        "x-amz-object-lock-mode",
        "x-amz-object-lock-retain-until-date",
    ] {
        assert_ne!(later.header(name), "", "{name}");
        assert_eq!(later.header(name), earlier.header(name), "{name}");
    }

    let delete_newest = |key: &str| {
        let target = format!("/vault/{key}?versionId={}", head(key).header("x-amz-version-id"));
        s3.request("DELETE", &target)
    };
    for key in ["held", "by-default", "finished", "unfinished"] {
        delete_newest(key).fails(403, "AccessDenied");
    }
    delete_newest("deleted").ok();
    assert_eq!(s3.request("GET", "/vault/deleted").ok().text(), "second");
}
