//! Nothing is anonymous unless both the operator and the bucket allow it.

use gabion_tests::s3::{Gateway, Request};
use gabion_tests::{KIB, content};

use super::{SHORT_WAIT, admitted, complete, copy, delete_many, get, put, put_part, put_policy, start, statement};

const OPEN: [&str; 1] = ["--allow-anonymous"];

fn anonymous(s3: &Gateway, target: &str) -> Request {
    s3.request("GET", target).anonymous()
}

fn publish(request: Request) -> Request {
    request.header("x-amz-acl", "public-read")
}

#[test]
fn a_policy_publishes_only_through_a_gateway_that_allows_it() {
    let (cluster, closed) = start(&[]);
    let mut s3 = Gateway::start(&cluster, &OPEN);
    s3.create_bucket("other");
    for key in ["public/k", "private"] {
        put(&s3, &format!("/data/{key}"), "bytes");
    }
    let policy = [statement("Allow", "*", &["GetObject"], "/public/*")];
    for refused in [put_policy(&closed, &policy), publish(closed.request("PUT", "/data/k"))] {
        assert!(
            refused
                .fails(403, "AccessDenied")
                .one("Message")
                .contains("--allow-anonymous")
        );
    }
    put_policy(&s3, &policy).ok();
    assert_eq!(anonymous(&s3, "/data/public/k").ok().text(), "bytes");
    assert_eq!(get(&s3, "/data?policyStatus").one("IsPublic"), "true");
    let foreign = &s3.add_key(&["foreign", "--bucket", "other"]);
    for request in [
        anonymous(&closed, "/data/public/k"),
        closed.request("GET", "/data/public/k").key(foreign),
        anonymous(&s3, "/data/private"),
        anonymous(&s3, "/data/public/missing"),
        anonymous(&s3, "/data/public/../private"),
        anonymous(&s3, "/missing/k"),
        anonymous(&s3, "/data"),
        anonymous(&s3, "/data?policy"),
        anonymous(&s3, "/"),
        s3.request("PUT", "/data/public/k").anonymous(),
        s3.request("PUT", "/new").anonymous(),
        delete_many(&s3, &["public/k"]).anonymous(),
    ] {
        request.fails(403, "AccessDenied");
    }
    anonymous(&s3, "/data/public/k?response-content-type=text/html").fails(400, "InvalidRequest");

    s3.kill();
    s3.restart();
    let log = s3.process.log();
    assert!(
        log.contains("Public:      no bucket (") && log.contains("Public:      data ("),
        "{log}"
    );
    closed.request("DELETE", "/data?policy").ok();
    anonymous(&s3, "/data/public/k").fails(403, "AccessDenied");
}

#[test]
fn an_acl_belongs_to_one_version_of_one_object() {
    let (_cluster, s3) = start(&OPEN);
    let is_public = |key: &str| {
        let is_shown = get(&s3, &format!("/data/{key}?acl")).all("Permission") == ["FULL_CONTROL", "READ"];
        assert_eq!(
            anonymous(&s3, &format!("/data/{key}")).send().status,
            if is_shown { 200 } else { 403 }
        );
        is_shown
    };
    for length in [0, 1, 600 * KIB] {
        let write = s3.request("PUT", "/data/k").body(content::bytes(1, length));
        publish(write.clone()).ok();
        assert!(is_public("k"));
        copy(&s3, "data/k", "/data/copy").ok();
        write.ok();
        assert!(!is_public("k") && !is_public("copy"));
    }
    let id = publish(s3.request("POST", "/data/parts?uploads")).ok().one("UploadId");
    let upload = &format!("/data/parts?uploadId={id}");
    complete(&s3, upload, &[&put_part(&s3, upload, 1, "x")]).ok();
    publish(copy(&s3, "data/k", "/data/copy")).ok();
    assert!(is_public("parts") && is_public("copy"));

    // Tools send back the document that they have read.
    let document = get(&s3, "/data/copy?acl").text();
    s3.request("PUT", "/data/k?acl").body(&document).ok();
    s3.request("PUT", "/data/copy?acl").header("x-amz-acl", "private").ok();
    assert!(is_public("k") && !is_public("copy"));
    let writable = s3
        .request("PUT", "/data/copy?acl")
        .body(document.replace(">READ<", ">WRITE<"));
    writable.fails(501, "NotImplemented");

    // As in S3, the ACL of a bucket publishes its listing, not its objects.
    publish(s3.request("PUT", "/data?acl")).ok();
    assert_eq!(anonymous(&s3, "/data").ok().all("Key"), ["copy", "k", "parts"]);
    anonymous(&s3, "/data/missing").fails(404, "NoSuchKey");
    assert!(!is_public("copy"));

    let switches = [
        "BlockPublicAcls",
        "IgnorePublicAcls",
        "BlockPublicPolicy",
        "RestrictPublicBuckets",
    ];
    let switches = switches.map(|name| format!("<{name}>true</{name}>")).concat();
    let block = format!("<PublicAccessBlockConfiguration>{switches}</PublicAccessBlockConfiguration>");
    let policy = put_policy(&s3, &[statement("Allow", "*", &["GetObject"], "/*")]);
    policy.ok();
    s3.request("PUT", "/data?publicAccessBlock").body(block).ok();
    for request in [
        anonymous(&s3, "/data/k"),
        anonymous(&s3, "/data"),
        publish(s3.request("PUT", "/data/k")),
        policy,
    ] {
        request.fails(403, "AccessDenied");
    }
}

#[test]
fn anonymous_requests_leave_memory_for_signed_ones() {
    let (_cluster, s3) = start(&["--allow-anonymous", "--memory", "64MiB", "--wait", SHORT_WAIT]);
    put_policy(&s3, &[statement("Allow", "*", &["PutObject"], "/*")]).ok();
    let write = || s3.request("PUT", "/data/k").anonymous();
    let _stalled = Vec::from_iter((0..8).map(|_| admitted(write().announce(1))));
    write().fails(503, "SlowDown");
    put(&s3, "/data/k", "signed");
}

#[test]
fn names_never_become_markup() {
    let (_cluster, s3) = start(&OPEN);
    put(&s3, "/data/%3Cscript%3E", "");
    for target in [
        "/data",
        "/data/%3Cscript%3Ea",
        "/data?%3Cscript%3E&max-keys=%3Cscript%3E",
        "/%3Cscript%3E",
    ] {
        let answer = s3.request("GET", target).presigned_2(60).send();
        let unsigned = anonymous(&s3, target).send();
        for answer in [answer, unsigned] {
            assert!(!answer.text().contains("<script"), "{}", answer.text());
            let headers = ["content-type", "x-content-type-options"].map(|name| answer.header(name));
            assert_eq!(headers, ["application/xml", "nosniff"]);
        }
    }
    assert_eq!(
        get(&s3, "/data/%3Cscript%3E").header("content-type"),
        "application/octet-stream"
    );
}
