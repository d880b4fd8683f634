//! A form stores its file only if every condition of its policy holds.

use gabion_tests::s3::{Gateway, Key};
use gabion_tests::{GIB, KIB, MIB, content};
use serde_json::json;

use super::{SHORT_WAIT, admitted, get, put, put_policy, start, statement};

#[test]
fn a_form_stores_its_file_with_its_fields() {
    let (_cluster, s3) = start(&[]);
    let form = || {
        s3.form("data", "up/é ${filename}")
            .condition(json!(["starts-with", "$key", "up/"]))
    };
    let path = "/data/up/%C3%A9%20photo.jpg";
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b&amp;c</Value></Tag></TagSet></Tagging>";
    let described = form()
        .fixed("Content-Type", "image/jpeg")
        .fixed("x-amz-meta-name", "${filename}");
    let described = described.fixed("tagging", tags).field("x-ignore-me", "");
    // The conditions apply to the fields after ${filename} was replaced.
    described.signed(60).with("").fails(403, "AccessDenied");
    let described = form().fixed("Content-Type", "image/jpeg").fixed("x-amz-meta-a", "b");
    let described = described.fixed("tagging", tags).field("x-ignore-me", "").signed(60);
    for length in [0, 1, 20 * KIB, 3 * MIB] {
        let bytes = content::bytes(length, length);
        let answer = described.with(&bytes).ok();
        let found = get(&s3, path);
        assert!(found.body == bytes, "{length}");
        assert_eq!((answer.status, answer.header("etag")), (204, found.header("etag")));
        assert_eq!(answer.header("location"), s3.endpoint() + path);
        assert_eq!(
            (found.header("content-type"), found.header("x-amz-meta-a")),
            ("image/jpeg", "b")
        );
    }
    assert_eq!(get(&s3, &format!("{path}?tagging")).one("Value"), "b&amp;c");

    let created = form().fixed("success_action_status", "201").signed_2(60).with("x").ok();
    assert_eq!((created.status, &*created.one("Key")), (201, "up/é photo.jpg"));
    let redirected = |url| form().fixed("success_action_redirect", url).signed(60).with("x").send();
    let answer = redirected("https://example.net/done?a=1");
    let target = "https://example.net/done?a=1&bucket=data&key=up%2F%C3%A9+photo.jpg&etag=%229dd4e461268c8034f5c8564e155c67a6%22";
    assert_eq!((answer.status, answer.header("location")), (303, target));
    let encoded = redirected("https://example.net/é x");
    assert!(
        encoded
            .header("location")
            .starts_with("https://example.net/%C3%A9%20x?bucket=")
    );
    assert_eq!(redirected("javascript:alert(1)").status, 204);
    // A field cannot choose another operation.
    put(&s3, "/data/secret", "secret");
    form()
        .fixed("x-amz-copy-source", "data/secret")
        .signed(60)
        .with("own")
        .ok();
    assert_eq!(get(&s3, path).text(), "own");
}

#[test]
fn a_form_that_breaks_its_policy_changes_nothing() {
    let (_cluster, s3) = start(&[]);
    s3.create_bucket("other");
    put(&s3, "/data/k", "kept");
    let form = || s3.form("data", "k").condition(json!(["eq", "$key", "k"]));
    let images = |kind| {
        form()
            .field("Content-Type", kind)
            .condition(json!(["starts-with", "$Content-Type", "image/"]))
    };
    for denied in [
        form().signed(-1),
        form().signed_2(-1),
        form().signed(60).field("acl", "private"),
        form()
            .condition(json!({ "bucket": "other" }))
            .field("bucket", "other")
            .signed(60),
        form().condition(json!({ "acl": "private" })).signed(60),
        form().condition(json!(["starts-with", "$key", "up/"])).signed(60),
        form().key(&s3.add_key(&["reader", "--read-only"])).signed(60),
        form().key(&s3.add_key(&["foreign", "--bucket", "other"])).signed(60),
        s3.form("data", "k").signed(60),
        images("text/html").signed(60),
        images("image/png, text/html").signed(60),
        form(),
    ] {
        denied.with("new").fails(403, "AccessDenied");
    }
    let guessed = Key {
        id: s3.key.id.clone(),
        secret: "guessed".to_owned(),
    };
    for forged in [form().key(&guessed).signed(60), form().key(&guessed).signed_2(60)] {
        forged.with("new").fails(403, "SignatureDoesNotMatch");
    }
    for (invalid, code) in [
        (form().signed(60).field("Key", "k"), "InvalidArgument"),
        (s3.form("data", "").signed(60), "InvalidArgument"),
        (
            form().condition(json!(["ends-with", "$key", "k"])).signed(60),
            "InvalidPolicyDocument",
        ),
        (form().fixed("x-amz-checksum-crc32", "AAAAAA==").signed(60), "BadDigest"),
        (
            form().field("x-ignore-a", &"a".repeat(21 << 10)).signed(60),
            "MaxPostPreDataLengthExceededError",
        ),
    ] {
        invalid.with("new").fails(400, code);
    }
    let encrypted = form().fixed("x-amz-server-side-encryption", "AES256").signed(60);
    encrypted.with("new").fails(501, "NotImplemented");
    let sized = form().condition(json!(["content-length-range", 2, MIB])).signed(60);
    sized.with("1").fails(400, "EntityTooSmall");
    sized.with(content::bytes(1, MIB + 1)).fails(400, "EntityTooLarge");
    let whole = sized.body(content::bytes(1, MIB));
    sized
        .with("")
        .body(&whole[..whole.len() - 200])
        .fails(400, "MalformedPOSTRequest");
    // The gateway does not wait for the rest of a file that is too long.
    let mut endless = sized.with("").announce(GIB).begin();
    endless.write(&sized.body(content::bytes(1, 2 * MIB))[..(MIB + 64 * KIB) as usize]);
    endless.response().fails(400, "EntityTooLarge");
    assert_eq!(get(&s3, "/data/k").text(), "kept");
    sized.with(content::bytes(1, MIB)).ok();
}

#[test]
fn the_bucket_policy_applies_to_forms() {
    let (cluster, closed) = start(&[]);
    let s3 = Gateway::start(&cluster, &["--allow-anonymous"]);
    let statements = [
        statement("Allow", "*", &["PutObject"], "/inbox/*"),
        statement("Deny", "*", &["PutObject"], "/locked/*"),
    ];
    put_policy(&s3, &statements).ok();
    s3.form("data", "inbox/k").with("x").ok();
    for denied in [
        closed.form("data", "inbox/closed"),
        s3.form("data", "k"),
        s3.form("data", "inbox/public").field("acl", "public-read"),
        s3.form("data", "locked/k")
            .condition(json!({ "key": "locked/k" }))
            .signed(60),
    ] {
        denied.with("x").fails(403, "AccessDenied");
    }
    assert_eq!(get(&s3, "/data").all("Key"), ["inbox/k"]);
}

/// The least memory has 16 places for requests, of which unknown senders get 8. They also leave the last one to others.
#[test]
fn a_form_counts_against_the_memory_before_its_fields_are_read() {
    let (cluster, _patient) = start(&[]);
    let s3 = Gateway::start(&cluster, &["--memory", "64MiB", "--wait", SHORT_WAIT]);
    let form = s3.form("data", "k").condition(json!({ "key": "k" })).signed(600);
    let file = content::bytes(1, 64 * KIB);
    let body = form.body(&file);
    let (start, end) = body.split_at(body.len() / 2);
    let begin = |count| Vec::from_iter((0..count).map(|_| admitted(form.with(&file))));

    let mut running = begin(8);
    form.with("").fails(503, "SlowDown");
    put(&s3, "/data/signed", "");
    // Once its signature has arrived, a form keeps its place, but makes room for another unknown sender.
    running.iter_mut().for_each(|exchange| exchange.write(start));
    let _unknown = begin(7);
    form.with("").fails(503, "SlowDown");
    for mut exchange in running {
        exchange.write(end);
        exchange.response().ok();
    }
    assert!(get(&s3, "/data/k").body == file);
}
