//! Buckets and single objects.

use gabion_client::{AttributeChange, AttributeUpdate};
use gabion_protocol::permissions::DEFAULT_ACL;
use gabion_tests::mount::Mount;
use gabion_tests::released::finish_upgrade;
use gabion_tests::s3::Gateway;
use gabion_tests::{Cluster, KIB, MIB, content};

use super::{
    Attributes, admitted, begin_upload, copy, delete_many, get, in_chunks, put, raw, set_versioning, start, start_alone,
};

#[test]
fn objects_are_files_and_an_etag_never_outlives_its_bytes() {
    let (cluster, s3) = start(&[]);
    for length in [0, 1, 128 * KIB + 1, 2 * MIB + 1] {
        let bytes = content::bytes(length, length);
        put(&s3, "/data/d/f", &bytes);
        assert!(get(&s3, "/data/d/f").body == bytes);
        assert!(cluster.gabion().args(["cat", "/s3/data/d/f"]).run().ok().stdout == bytes);
    }
    let stored = s3
        .request("PUT", "/data/d/f")
        .body("123456789")
        .header("x-amz-checksum-crc32", "y/Q5Jg==")
        .ok();
    assert_eq!(stored.header("etag"), "\"25f9e794323b453885f5181f1b624d0b\"");
    assert_eq!(get(&s3, "/data/d/f").header("etag"), stored.header("etag"));
    let mut etags = vec![stored.header("etag").to_owned()];
    let mut assert_new = |path: &str| {
        let found = s3.request("GET", path).header("x-amz-checksum-mode", "ENABLED").ok();
        assert_eq!(found.header("x-amz-checksum-crc32"), "");
        assert!(!etags.iter().any(|old| old == found.header("etag")), "{path}");
        etags.push(found.header("etag").to_owned());
    };
    for _ in 0..2 {
        cluster
            .gabion()
            .args(["append", "-", "/s3/data/d/f"])
            .run_with(b"more\n")
            .ok();
        assert_new("/data/d/f");
    }
    // This takes the attributes along, to a file that was never changed.
    cluster
        .gabion()
        .args(["cp", "-r", "/s3/data/d", "/s3/data/e"])
        .run()
        .ok();
    assert_new("/data/e/f");
    assert_eq!(
        copy(&s3, "data/d/f", "/data/g").ok().one("ETag"),
        get(&s3, "/data/g").header("etag")
    );
}

#[test]
fn reads_take_ranges_conditions_and_both_styles_of_address() {
    let (_cluster, s3) = start(&["--domain", "s3.test"]);
    let etag = put(&s3, "/data/k", "0123456789");
    let with = |name, value: &str| s3.request("GET", "/data/k").header(name, value);
    for (range, text, served) in [
        ("2-4", "234", "2-4"),
        ("8-", "89", "8-9"),
        ("-1", "9", "9-9"),
        ("9-99", "9", "9-9"),
    ] {
        let found = with("range", &format!("bytes={range}")).ok();
        assert_eq!((found.status, found.text().as_str()), (206, text));
        assert_eq!(found.header("content-range"), format!("bytes {served}/10"));
    }
    assert_eq!(
        with("range", "bytes=10-")
            .fails(416, "InvalidRange")
            .header("content-range"),
        "bytes */10"
    );
    assert_eq!(
        with("range", "bytes=5-").header("if-range", "\"old\"").ok().body.len(),
        10
    );
    with("if-match", "\"other\"").fails(412, "PreconditionFailed");
    let unchanged = with("if-none-match", &etag).send();
    assert_eq!((unchanged.status, unchanged.header("etag")), (304, etag.as_str()));
    let head = s3.request("HEAD", "/data/k").header("if-match", &etag).ok();
    assert_eq!(head.header("content-length"), "10");
    assert_eq!(
        with("if-modified-since", head.header("last-modified")).send().status,
        304
    );
    assert_eq!(get(&s3, "/data/k?partNumber=1").body.len(), 10);
    let attributes = s3
        .request("GET", "/data/k?attributes")
        .header("x-amz-object-attributes", "ObjectSize");
    assert_eq!(attributes.ok().one("ObjectSize"), "10");
    for (host, path) in [
        ("data.s3.test:9000", "/k"),
        ("s3.test", "/data/k"),
        ("gateway", "/data/k"),
    ] {
        assert_eq!(s3.request("GET", path).header("host", host).ok().header("etag"), etag);
    }
    for path in ["/data/other", "/data/k/", "/data/k/below"] {
        s3.request("GET", path).fails(404, "NoSuchKey");
    }
    for method in ["GET", "PUT", "DELETE"] {
        s3.request(method, "/none/k").fails(404, "NoSuchBucket");
    }
}

#[test]
fn metadata_and_tags_are_stored_copied_and_replaced() {
    let (_cluster, s3) = start(&[]);
    let request = s3
        .request("PUT", "/data/a")
        .body("bytes")
        .header("content-type", "text/csv");
    let stored = request
        .header("x-amz-meta-color", "red")
        .header("x-amz-tagging", "team=a%20b")
        .ok();
    let described = |path| {
        let found = get(&s3, path);
        assert_eq!(
            (found.text().as_str(), found.header("etag")),
            ("bytes", stored.header("etag"))
        );
        ["content-type", "x-amz-meta-color", "x-amz-tagging-count"].map(|name| found.header(name).to_owned())
    };
    copy(&s3, "data/a", "/data/d/b").ok();
    assert_eq!(described("/data/d/b"), ["text/csv", "red", "1"]);
    assert_eq!(
        described("/data/a?response-content-type=text/html"),
        ["text/html", "red", "1"]
    );
    copy(&s3, "data/a", "/data/c")
        .header("x-amz-copy-source-if-match", "\"0\"")
        .fails(412, "PreconditionFailed");
    let summed = copy(&s3, "data/a", "/data/c")
        .header("x-amz-checksum-algorithm", "SHA1")
        .ok();
    assert_eq!(summed.one("ChecksumSHA1").len(), 28);
    let itself = copy(&s3, "data/a", "/data/a").header("content-type", "text/plain");
    itself.fails(400, "InvalidRequest");
    itself.header("x-amz-metadata-directive", "REPLACE").ok();
    assert_eq!(described("/data/a"), ["text/plain", "", "1"]);

    assert_eq!(get(&s3, "/data/a?tagging").all("Value"), ["a b"]);
    put(
        &s3,
        "/data/a?tagging",
        "<Tagging><TagSet><Tag><Key>k</Key><Value>é=+</Value></Tag></TagSet></Tagging>",
    );
    assert_eq!(get(&s3, "/data/a?tagging").all("Value"), ["é=+"]);
    s3.request("DELETE", "/data/a?tagging").ok();
    assert_eq!(described("/data/a"), ["text/plain", "", ""]);
    put(&s3, "/data/d/b", "bytes");
    assert_eq!(described("/data/d/b"), ["application/octet-stream", "", ""]);
}

#[test]
fn a_copy_has_the_etag_of_its_bytes_while_its_source_is_replaced() {
    let (_cluster, s3) = start(&[]);
    let contents = ["first", "second"];
    let etags = contents.map(|text| put(&s3, "/data/source", text));
    std::thread::scope(|scope| {
        let copier = scope.spawn(|| {
            for _ in 0..30 {
                let etag = copy(&s3, "data/source", "/data/copy").ok().one("ETag");
                assert_eq!(etag, etags[usize::from(get(&s3, "/data/copy").text() == "second")]);
            }
        });
        for text in contents.iter().cycle().take_while(|_| !copier.is_finished()) {
            put(&s3, "/data/source", text);
        }
    });
}

/// All writers pass the gateways' own check before any sends its body, so only the masters can tell them apart.
#[test]
fn one_conditional_writer_wins_and_its_repetition_succeeds() {
    let (cluster, first) = start(&[]);
    let gateways = [first, Gateway::start(&cluster, &[])];
    for length in [10, 200 * KIB] {
        let path = format!("/data/{length}");
        let mut condition = ("if-none-match", "*".to_owned());
        for round in [0, 10] {
            let bytes = |writer| content::bytes(round + writer, length);
            let request = |writer: u64| {
                let request = gateways[writer as usize % 2].request("PUT", &path).body(bytes(writer));
                request
                    .header(condition.0, &condition.1)
                    .header("amz-sdk-invocation-id", round + writer)
            };
            let exchanges = [0, 1, 2, 0].map(|writer| (writer, admitted(request(writer))));
            let statuses = exchanges.map(|(writer, mut exchange)| {
                exchange.write(bytes(writer));
                exchange.response().status
            });
            assert_eq!(statuses, [200, 412, 412, 200]);
            assert!(get(&gateways[1], &path).body == bytes(0));
            request(1).fails(412, "PreconditionFailed");
            condition = ("if-match", request(0).ok().header("etag").to_owned());
        }
        let with = |method, etag: &str| gateways[0].request(method, &path).header("if-match", etag);
        with("DELETE", "\"0\"").fails(412, "PreconditionFailed");
        with("DELETE", &condition.1).ok();
        with("PUT", &condition.1).fails(404, "NoSuchKey");
    }
}

#[test]
fn bytes_that_do_not_match_their_checksum_replace_nothing() {
    let (_cluster, s3) = start(&[]);
    let request = |body: &str| s3.request("PUT", "/data/k").body(body);
    for (name, value) in [
        ("content-md5", "JfnnlDI7RTiF9RgfG2JNCw=="),
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
        ("x-amz-checksum-crc32c", "4waSgw=="),
        ("x-amz-checksum-crc64nvme", "rosUhgp5mIg="),
        ("x-amz-checksum-sha1", "98O8HYCOBHMq32eZZczDTKeuNEE="),
        ("x-amz-checksum-sha256", "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU="),
    ] {
        request("123456789").header(name, value).ok();
        for wrong in ["", "123456780", &"1".repeat(200_000)] {
            request(wrong).header(name, value).fails(400, "BadDigest");
        }
        let found = s3
            .request("GET", "/data/k")
            .header("x-amz-checksum-mode", "ENABLED")
            .ok();
        assert_eq!(found.text(), "123456789");
        assert!(name == "content-md5" || found.header(name) == value);
    }
    let signed = request("").with_signed_chunks(&["first ", "second"]);
    raw(&s3, &signed).ok();
    raw(&s3, &signed.replace("second", "forged")).fails(403, "SignatureDoesNotMatch");
    assert_eq!(get(&s3, "/data/k").text(), "first second");

    let chunks = "4\r\n1234\r\n5\r\n56789\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n";
    in_chunks(request(chunks), 9).ok();
    in_chunks(request(&chunks.replace("1234", "4321")), 9).fails(400, "BadDigest");
    for (body, length) in [(chunks, 8), (chunks, 10), ("4\r\n1234\r\n", 4)] {
        in_chunks(request(body), length).fails(400, "IncompleteBody");
    }
    raw(&s3, &(request("signed").head() + "forged")).fails(400, "XAmzContentSHA256Mismatch");
    delete_many(&s3, &["k"])
        .header("x-amz-checksum-crc32", "y/Q5Jg==")
        .fails(400, "BadDigest");
    delete_many(&s3, &["k"])
        .header("x-amz-content-sha256", "0".repeat(64))
        .fails(400, "XAmzContentSHA256Mismatch");
    let found = get(&s3, "/data/k");
    assert_eq!(
        (found.text().as_str(), found.header("content-encoding")),
        ("123456789", "")
    );
}

#[test]
fn deleting_leaves_no_directories_but_the_bucket_and_marked_ones() {
    let (cluster, s3) = start(&[]);
    for key in ["a/b/c/1", "a/b/2", "kept/x/3", "kept/", "top"] {
        put(&s3, &format!("/data/{key}"), "");
    }
    for beside in ["/data/a/b", "/data/top/x", "/data/top/"] {
        s3.request("PUT", beside).fails(400, "InvalidRequest");
        s3.request("GET", beside).fails(404, "NoSuchKey");
        s3.request("DELETE", beside).ok();
    }
    assert_eq!(get(&s3, "/data").all("Key").len(), 5);
    let deleted = delete_many(&s3, &["a/b/c/1", "a/b/2", "kept/x/3", "top", "missing", ""]).ok();
    assert_eq!(
        (deleted.all("Deleted").len(), deleted.one("Code").as_str()),
        (5, "UserKeyMustBeSpecified")
    );
    assert_eq!(cluster.names("/s3/data"), ["kept"]);
    s3.request("DELETE", "/data").fails(409, "BucketNotEmpty");
    s3.request("DELETE", "/data/kept/").ok();
    assert!(cluster.names("/s3/data").is_empty());

    let restore = || cluster.gabion().args(["trash", "restore", "/s3/data/top"]).run();
    restore().ok();
    get(&s3, "/data/top");
    Gateway::start(&cluster, &["--now"]).request("DELETE", "/data/top").ok();
    assert_ne!(restore().code(), 0);

    s3.request("PUT", "/data").fails(409, "BucketAlreadyOwnedByYou");
    cluster.gabion().args(["mkdir", "-p", "/s3/data/no/key"]).run().ok();
    begin_upload(&s3, "/data/unfinished");
    s3.request("DELETE", "/data").ok();
    assert!(get(&s3, "/").all("Name").is_empty() && cluster.names("/s3/.uploads").is_empty());
}

#[test]
fn a_full_bucket_refuses_without_inviting_a_retry() {
    let (cluster, s3) = start(&["--min-part-size", "0"]);
    cluster
        .operator()
        .args(["quota", "set", "/s3/data", "--bytes", "10"])
        .run()
        .ok();
    let upload = begin_upload(&s3, "/data/k");
    for target in ["/data/k", &format!("{upload}&partNumber=1")] {
        s3.request("PUT", target).body([0; 11]).fails(403, "QuotaExceeded");
    }
    let [one, two] = [1, 2].map(|number| super::put_part(&s3, &upload, number, [0; 6]));
    super::complete(&s3, &upload, &[&one, &two]).fails(403, "QuotaExceeded");
    super::complete(&s3, &upload, &[&one]).ok();
}

#[test]
fn an_object_keeps_its_encoding_and_its_public_access_until_a_mount_writes_it() {
    if !gabion_tests::mount::is_possible(&[]) {
        return;
    }
    let (cluster, s3) = start(&["--allow-anonymous"]);
    let mount = Mount::start(&cluster, &[]);
    for (key, script, encoding) in [
        ("a", "echo plain > a", ""),
        ("b", "printf p | dd of=b conv=notrunc", ""),
        ("c", "echo plain > source; cp source c", ""),
        ("d", "cat d; echo plain >> d", ""),
        ("e", "cat e; touch e; chmod 600 e", "gzip"),
    ] {
        let path = &format!("/data/{key}");
        let request = s3
            .request("PUT", path)
            .body("packed")
            .header("content-type", "text/css");
        request
            .header("content-encoding", "gzip")
            .header("x-amz-acl", "public-read")
            .ok();
        mount.shell(&format!("cd s3/data; {script}")).run().ok();
        let found = get(&s3, path);
        assert_eq!(
            [found.header("content-encoding"), found.header("content-type")],
            [encoding, "text/css"],
            "{script}"
        );
        let is_public = get(&s3, &format!("{path}?acl")).text().contains("AllUsers");
        assert_eq!(is_public, !encoding.is_empty(), "{script}");
    }
}

#[test]
fn an_append_ends_the_encoding_and_the_public_access_during_an_upgrade_too() {
    let cluster = Cluster::plan().masters(1).chunkservers(3).previous_level().start();
    let s3 = Gateway::start(&cluster, &["--allow-anonymous"]);
    s3.create_bucket("data");
    let append = || {
        cluster
            .operator()
            .args(["append", "-", "/s3/data/k"])
            .run_with(b"more")
            .ok()
    };
    let publish = |target: &str| s3.request("PUT", target).header("x-amz-acl", "public-read");
    let anonymous = || s3.request("GET", "/data/k").anonymous();
    publish("/data/k")
        .header("content-encoding", "gzip")
        .body("packed")
        .ok();
    assert_eq!(anonymous().ok().header("content-encoding"), "gzip");
    for _ in 0..2 {
        append();
        anonymous().fails(403, "AccessDenied");
        publish("/data/k?acl").ok();
        assert_eq!(anonymous().ok().header("content-encoding"), "");
    }
    copy(&s3, "data/k", "/data/copy").ok();
    assert_eq!(get(&s3, "/data/copy").header("content-encoding"), "");
    append();
    // A copy onto the same key keeps the file, and publishes its present content.
    copy(&s3, "data/k", "/data/k")
        .header("x-amz-metadata-directive", "REPLACE")
        .header("x-amz-acl", "public-read")
        .ok();
    anonymous().ok();
    append();
    finish_upgrade(&cluster);
    anonymous().fails(403, "AccessDenied");
}

#[test]
fn a_copy_onto_the_same_key_keeps_the_windows_acl() {
    let (cluster, s3) = start_alone(&[]);
    let operate = |line: &str| cluster.operator().args(line.split(' ')).run().ok();
    let windows_acl = || operate("xattr get /s3/data/k security.NTACL").text();
    put(&s3, "/data/k", "x");
    operate("xattr set /s3/data/k security.NTACL restricted");
    // The gateway replaces a hard link with a file of its own.
    Attributes::new(&cluster).link("/s3/data/k", "/s3/data/link");
    copy(&s3, "data/k", "/data/k")
        .header("x-amz-metadata-directive", "REPLACE")
        .ok();
    assert_eq!(windows_acl().trim(), "restricted");

    set_versioning(&s3, "Enabled").ok();
    s3.request("DELETE", "/data/k").ok();
    copy(&s3, "data/k?versionId=null", "/data/k").ok();
    assert_eq!(windows_acl().trim(), "restricted");
}

#[test]
fn only_directories_that_were_created_for_objects_go_with_them() {
    let (cluster, s3) = start_alone(&[]);
    let operate = |line: &str| cluster.operator().args(line.split(' ')).run().ok();
    operate("mkdir /s3/data/inbox");
    let keys = ["inbox/deep/k", "fast/k", "plain/deep/k"];
    for key in keys {
        put(&s3, &format!("/data/{key}"), "x");
    }
    operate("storage set /s3/data/fast --class ssd");
    for key in keys {
        s3.request("DELETE", &format!("/data/{key}")).ok();
    }
    assert_eq!(cluster.names("/s3/data"), ["fast", "inbox"]);
    assert!(cluster.names("/s3/data/inbox").is_empty());
    s3.request("PUT", "/data/fast").fails(400, "InvalidRequest");
}

#[test]
fn a_new_bucket_is_closed_to_the_users_of_mounts_unless_a_default_acl_opens_it() {
    let (cluster, s3) = start_alone(&[]);
    put(&s3, "/data/d/k", content::bytes(1, MIB));
    let mode = |path| cluster.stat(path).unwrap().mode;
    let paths = ["/s3/data", "/s3/.uploads", "/s3/data/d", "/s3/data/d/k"];
    assert_eq!(paths.map(mode), [0o700, 0o700, 0o755, 0o644]);
    let (name, value) = (DEFAULT_ACL.to_owned(), "user::rwx,group::r-x,other::---".into());
    let mut update = AttributeUpdate::default();
    update.changes.push(AttributeChange::Set { name, value });
    Attributes::new(&cluster).update("/s3", update);
    s3.create_bucket("shared");
    assert_eq!(mode("/s3/shared"), 0o750);
}
