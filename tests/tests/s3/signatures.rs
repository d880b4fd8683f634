//! Signatures of version 2 allow exactly what was signed, and an operator can choose the secret of a key.

use std::fs;

use gabion_tests::s3::{Gateway, Key};
use gabion_tests::{Cluster, DEADLINE, until};

use super::{get, put, start};

#[test]
fn version_2_allows_only_what_was_signed() {
    let (cluster, s3) = start(&[]);
    put(&s3, "/data/secret", "secret");
    let write = || {
        s3.request("PUT", "/data/k")
            .header("content-type", "text/plain")
            .body("new")
    };
    write().header("x-amz-meta-a", "b").version_2().ok();
    let read = || s3.request("GET", "/data/k");
    assert_eq!(read().presigned_2(60).ok().header("x-amz-meta-a"), "b");
    read().presigned_2(-1).fails(403, "AccessDenied");
    for age in [1200, -1200] {
        read().age(age).version_2().fails(403, "RequestTimeTooSkewed");
    }
    let url = || write().presigned_2(60);
    for changed in [
        url().header("x-amz-copy-source", "data/secret"),
        url().header("content-type", "text/html"),
        url().header("host", "data.localhost"),
        url().appending("&x-amz-copy-source=data/secret"),
        url().appending("&X-Amz-Acl=public-read"),
        url().appending("&tagging&tagging"),
        read().presigned_2(60).appending("&response-content-type=text/html"),
    ] {
        changed.fails(403, "SignatureDoesNotMatch");
    }
    let listing = s3.request("GET", "/data").presigned_2(60);
    listing.appending("&publicAccessBlock").fails(403, "AccessDenied");
    url().ok();
    assert_eq!(get(&s3, "/data/k").text(), "new");

    let strict = Gateway::start(&cluster, &["--no-signature-v2"]);
    let read = || strict.request("GET", "/data/k");
    for request in [
        read().version_2(),
        read().presigned_2(60),
        strict.form("data", "k").signed_2(60).with(""),
    ] {
        request.fails(400, "InvalidRequest");
    }
}

#[test]
fn a_header_of_version_2_cannot_be_used_for_another_operation() {
    let (_cluster, s3) = start(&[]);
    put(&s3, "/data/k", "secret");
    for (method, target, parameter) in [
        ("PUT", "/data", "?ownershipControls"),
        ("DELETE", "/data", "?publicAccessBlock"),
        ("GET", "/data", "?policyStatus"),
        ("GET", "/data", "?encryption"),
        ("GET", "/data/k", "?attributes"),
    ] {
        let altered = s3.request(method, target).version_2().appending(parameter);
        assert!(altered.fails(403, "AccessDenied").one("Message").contains("version 4"));
    }
    // This is how boto3 signs GetObjectAttributes.
    let attributes = s3
        .request("GET", "/data/k")
        .header("x-amz-object-attributes", "ObjectSize");
    let attributes = attributes.version_2();
    attributes.fails(403, "AccessDenied");
    assert_eq!(attributes.appending("?attributes").ok().one("ObjectSize"), "6");
}

#[test]
fn a_change_with_version_2_cannot_be_replayed() {
    let (cluster, _patient) = start(&[]);
    let s3 = Gateway::start(&cluster, &["--client-timeout", "5s"]);
    let recorded = s3.request("DELETE", "/data/k").version_2();
    recorded.ok();
    until("the signature is spent", DEADLINE, || {
        (recorded.send().status == 403).then_some(())
    });
}

#[test]
fn the_name_and_the_secret_of_a_key_can_be_chosen() {
    let cluster = Cluster::borrowed();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("secret");
    let file = path.to_str().unwrap();
    fs::write(file, "\u{feff}first/$ecret\r\n").unwrap();
    let s3 = Gateway::start(&cluster, &["--access-key-id", "AKIAFIRST", "--secret-file", file]);
    assert_eq!((&*s3.key.id, &*s3.key.secret), ("AKIAFIRST", "first/$ecret"));
    s3.create_bucket("data");

    let add = || s3.keys().args(["add", "ci", "--secret-file", file]).run();
    fs::write(file, "second-secret").unwrap();
    // A script can run twice.
    add().ok();
    add().ok();
    fs::write(file, "another-secret").unwrap();
    assert_ne!(add().code(), 0);
    for invalid in ["short", "with'a'quote", "two\nlines of text"] {
        fs::write(file, invalid).unwrap();
        add().fails(2, &["8 to 128"]);
    }
    let endless = s3.keys().args(["add", "ci", "--secret-file", "/dev/zero"]);
    endless.run().fails(2, &["/dev/zero", "8 to 128"]);
    let utf16 = Vec::from_iter("second-secret\r\n".encode_utf16().flat_map(u16::to_le_bytes));
    fs::write(file, utf16).unwrap();
    add().ok();
    let chosen = Key {
        id: "ci".to_owned(),
        secret: "second-secret".to_owned(),
    };
    s3.request("GET", "/data").key(&chosen).ok();
}
