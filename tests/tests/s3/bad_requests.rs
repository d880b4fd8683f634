//! What is unsupported, too large or too slow is refused, and costs neither objects nor memory.

use std::io::{Read as _, Write as _};
use std::net::Shutdown;
use std::time::Duration;

use gabion_tests::s3::{Exchange, Gateway};
use gabion_tests::{DEADLINE, GIB, MIB, until};

use super::{SHORT_WAIT, admitted, delete_many, get, in_chunks, put, raw, start};

#[test]
fn what_is_unsupported_or_invalid_is_refused_and_changes_nothing() {
    let (_cluster, s3) = start(&[]);
    put(&s3, "/data/k", "kept");
    let write = || s3.request("PUT", "/data/k");
    for request in [
        s3.request("PUT", "/data?versioning").body(
            "<VersioningConfiguration><Status>Enabled</Status><MfaDelete>Enabled</MfaDelete></VersioningConfiguration>",
        ),
        s3.request("PUT", "/data?replication"),
        s3.request("GET", "/data?abac"),
        s3.request("GET", "/data/k?annotation"),
        s3.request("PUT", "/data?website"),
        s3.request("DELETE", "/data/k?acl"),
        s3.request("PUT", "/data/k?renameObject"),
        s3.request("PUT", "/data/k?partNumber=1"),
        write().header("x-amz-server-side-encryption", "AES256"),
        write().header("x-amz-object-lock-event-hold", "ON"),
        write().header("x-amz-if-match-size", 4),
        write().header("x-amz-acl", "public-read-write"),
        write().header("x-amz-grant-read", "id=ann"),
        write().header("x-amz-write-offset-bytes", 4),
    ] {
        request.fails(501, "NotImplemented");
    }
    for (request, code) in [
        (s3.request("DELETE", "/data/k?versionId=1"), "InvalidArgument"),
        (
            s3.request("DELETE", "/data/k?versionId=0000000000000000"),
            "InvalidArgument",
        ),
        (
            s3.request("DELETE", "/data/k?versionid=0123456789abcdef"),
            "InvalidArgument",
        ),
        (
            s3.request("PUT", "/data/k?versionId=0123456789abcdef"),
            "InvalidArgument",
        ),
        (s3.request("PUT", "/data/k?acl"), "MissingSecurityHeader"),
        (s3.request("PUT", "/data/k?acl").body("<a/>"), "MalformedACLError"),
        (write().header("x-amz-acl", "secret"), "InvalidArgument"),
        (write().header("x-amz-checksum-crc32", "AAAA"), "InvalidRequest"),
        (write().header("x-amz-object-lock-legal-hold", "ON"), "InvalidRequest"),
    ] {
        request.fails(400, code);
    }
    assert_eq!(get(&s3, "/data/k").text(), "kept");
}

#[test]
fn what_is_too_large_is_refused_before_it_has_arrived() {
    let (_cluster, s3) = start(&[]);
    put(&s3, "/data/k", "kept");
    let before = s3.peak_memory();
    let (write, delete) = (|| s3.request("PUT", "/data/k"), || s3.request("POST", "/data?delete"));
    write().announce(1 << 50).fails(400, "EntityTooLarge");
    delete().announce(GIB).fails(400, "MaxMessageLengthExceeded");
    raw(&s3, &write().head().replace("content-length: 0\r\n", "")).fails(411, "MissingContentLength");
    let mut endless = delete().announce(0).without_length().begin();
    endless.write(format!("{GIB:x}\r\n{}", " ".repeat(5 * MIB as usize)));
    endless.response().fails(400, "MaxMessageLengthExceeded");
    for (beginning, code) in [
        ("fffffff;chunk-signature=0\r\n".to_owned(), "InvalidRequest"),
        ("0".repeat(1000), "InvalidRequest"),
        (format!("0\r\n{}", "trailer".repeat(5000)), "IncompleteBody"),
        ("fffffff\r\nmore than announced".to_owned(), "IncompleteBody"),
    ] {
        in_chunks(write().body(beginning).announce(GIB), 10).fails(400, code);
    }
    assert_eq!(write().header("x-long", "x".repeat(MIB as usize)).send().status, 431);
    write()
        .header("x-amz-meta-long", "x".repeat(3000))
        .fails(400, "MetadataTooLarge");
    s3.request("PUT", &format!("/data/{}", "k".repeat(1025)))
        .fails(400, "KeyTooLongError");
    delete_many(&s3, &["k"; 1001]).fails(400, "MalformedXML");
    let entities: String = (1..30)
        .map(|level| format!("<!ENTITY e{level} \"&e{0};&e{0};\">", level - 1))
        .collect();
    let expanding =
        format!("<!DOCTYPE d [<!ENTITY e0 \"k\">{entities}]><Delete><Object><Key>&e29;</Key></Object></Delete>");
    for xml in [expanding, "<Delete>".repeat(100_000)] {
        delete().body(xml).fails(400, "MalformedXML");
    }
    // A client that sends all its body before it reads still gets the reason.
    s3.request("PUT", "/none/k")
        .body(vec![0; 8 * MIB as usize])
        .fails(404, "NoSuchBucket");
    let mut cut = admitted(write().announce(100));
    cut.write("half");
    cut.0.get_ref().shutdown(Shutdown::Write).unwrap();
    cut.response().fails(400, "IncompleteBody");
    assert_eq!(get(&s3, "/data/k").text(), "kept");
    assert!(s3.peak_memory() < before + 32 * MIB);
}

#[test]
fn clients_that_stall_are_disconnected() {
    let (cluster, patient) = start(&[]);
    let s3 = Gateway::start(&cluster, &["--client-timeout", "3s"]);
    put(&patient, "/data/large", "");
    cluster.gabion().args(["truncate", "1GiB", "/s3/data/large"]).run().ok();
    let not_reading = s3.request("GET", "/data/large").begin();
    let without_head = ["", "GET /data HTTP/1.1\r\nhost"].map(|text| Exchange::open(s3.address, text));
    let mut dripping = admitted(s3.request("PUT", "/data/k").announce(GIB));
    let mut socket = dripping.0.get_ref().try_clone().unwrap();
    std::thread::scope(|scope| {
        let answer = scope.spawn(|| dripping.response().fails(400, "RequestTimeout"));
        while !answer.is_finished() && socket.write(b".").is_ok() {
            std::thread::sleep(Duration::from_millis(100));
        }
    });
    for mut exchange in without_head {
        exchange.0.read_to_end(&mut Vec::new()).unwrap();
    }
    until("the gateway gives the response up", DEADLINE, || {
        not_reading.0.get_ref().write(b"\n").err()
    });
    patient.request("GET", "/data/k").fails(404, "NoSuchKey");
}

#[test]
fn a_key_at_its_limit_is_asked_to_slow_down_and_leaves_room_for_others() {
    let (cluster, patient) = start(&[]);
    let other = patient.add_key(&["other"]);
    let s3 = Gateway::start(&cluster, &["--memory", "64MiB", "--wait", SHORT_WAIT]);
    // The least memory has 16 places for requests.
    let running = Vec::from_iter((0..14).map(|_| admitted(s3.request("PUT", "/data/k").announce(1))));
    s3.request("GET", "/data").fails(503, "SlowDown");
    s3.request("GET", "/data").key(&other).ok();
    drop(running);
    let listed = until("the gateway has noticed that its clients are gone", DEADLINE, || {
        Some(s3.request("GET", "/data").send()).filter(|response| response.status != 503)
    });
    assert!(listed.ok().all("Key").is_empty());
}
