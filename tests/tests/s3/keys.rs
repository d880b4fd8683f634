//! Keys are paths, yet neither directories nor deleted buckets lead to results that S3 would never give.

use gabion_tests::s3::{Gateway, Request};
use gabion_tests::{DEADLINE, KIB, MIB, content, until};

use super::{admitted, begin_upload, complete, copy, delete_many, get, put, put_part, start};

/// Returns a request for each way to write the object `path`. `data/source` must exist.
fn writes(s3: &Gateway, path: &str) -> [Request; 5] {
    let upload = &begin_upload(s3, path);
    let [empty, short, long] = [0, 1, MIB].map(|length| s3.request("PUT", path).body(content::bytes(1, length)));
    let joined = complete(s3, upload, &[&put_part(s3, upload, 1, "part")]);
    [empty, short, long, copy(s3, "data/source", path), joined]
}

#[test]
fn the_empty_directories_of_former_objects_do_not_block_a_key() {
    let (cluster, s3) = start(&[]);
    put(&s3, "/data/source", "source");
    let leave_empty = |directory: &str| {
        put(&s3, &format!("/data/{directory}/k"), "");
        cluster
            .gabion()
            .args(["rm", &format!("/s3/data/{directory}/k")])
            .run()
            .ok();
    };
    for condition in ["", "*"] {
        for write in writes(&s3, "/data/name") {
            leave_empty("name/a/b");
            leave_empty("name/c");
            write.header("if-none-match", condition).ok();
            assert!(cluster.stat("/s3/data/name").unwrap().is_file());
            s3.request("DELETE", "/data/name").ok();
        }
    }

    for name in ["full/empty", "link", "limited", "saved"] {
        leave_empty(name);
    }
    cluster
        .gabion()
        .args(["mkdir", "-p", "/s3/data/inbox", "/s3/data/above/inbox"])
        .run()
        .ok();
    put(&s3, "/data/full/k", "");
    put(&s3, "/data/marked/", "");
    cluster.gabion().args(["ln", "-s", "k", "/s3/data/link/l"]).run().ok();
    cluster
        .operator()
        .args(["quota", "set", "/s3/data/limited", "--bytes", "10"])
        .run()
        .ok();
    cluster
        .gabion()
        .args(["snapshot", "create", "/s3/data/saved@s"])
        .run()
        .ok();
    for name in ["full", "marked", "link", "limited", "saved", "inbox", "above"] {
        for write in writes(&s3, &format!("/data/{name}")) {
            write.fails(400, "InvalidRequest");
        }
    }
    assert_eq!(cluster.names("/s3/data/full"), ["empty", "k"]);
    assert_eq!(cluster.names("/s3/.uploads"), ["data"]);
    cluster.gabion().args(["snapshot", "rm", "/s3/data/saved@s"]).run().ok();
}

#[test]
fn a_write_in_flight_does_not_bring_its_bucket_back() {
    let (cluster, s3) = start(&[]);
    for key in ["k", "a/b/k"] {
        for length in [1, 200 * KIB, MIB] {
            s3.create_bucket("doomed");
            let part = begin_upload(&s3, "/doomed/k") + "&partNumber=1";
            let late =
                [format!("/doomed/{key}"), part].map(|target| admitted(s3.request("PUT", &target).announce(length)));
            s3.request("DELETE", "/doomed").ok();
            for mut exchange in late {
                exchange.write(content::bytes(1, length));
                exchange.response().fails(404, "NoSuchBucket");
            }
            assert!(cluster.stat("/s3/doomed").is_none());
            assert!(cluster.names("/s3/.uploads").is_empty());
        }
    }
    s3.create_bucket("doomed");
    let mut marker = admitted(s3.request("PUT", "/doomed/d/").without_length());
    s3.request("DELETE", "/doomed").ok();
    marker.write("0\r\n\r\n");
    marker.response().fails(404, "NoSuchBucket");
    assert_eq!(get(&s3, "/").all("Name"), ["data"]);
}

/// A copy has no body that could hold it up, so it races with the deletion. Only one of the two may succeed.
#[test]
fn a_copy_does_not_bring_its_bucket_back() {
    let (cluster, s3) = start(&[]);
    put(&s3, "/data/source", "source");
    for round in 0..20 {
        let bucket = format!("race-{round}");
        s3.create_bucket(&bucket);
        let mut copying = copy(&s3, "data/source", &format!("/{bucket}/d/k")).begin();
        let deleted = s3.request("DELETE", &format!("/{bucket}")).send();
        let copied = copying.response();
        if deleted.status == 204 {
            copied.fails(404, "NoSuchBucket");
            assert!(cluster.stat(&format!("/s3/{bucket}")).is_none());
        } else {
            deleted.fails(409, "BucketNotEmpty");
            copied.ok();
        }
    }
}

#[test]
fn a_write_survives_the_removal_of_its_directory_and_a_refused_one_leaves_none() {
    let (cluster, s3) = start(&[]);
    for length in [1, 200 * KIB, MIB] {
        put(&s3, "/data/a/b/last", "");
        let mut late = admitted(s3.request("PUT", "/data/a/b/k").announce(length));
        s3.request("DELETE", "/data/a/b/last").ok();
        assert!(cluster.names("/s3/data").is_empty());
        late.write(content::bytes(1, length));
        late.response().ok();
        assert!(get(&s3, "/data/a/b/k").body == content::bytes(1, length));
        s3.request("DELETE", "/data/a/b/k").ok();
    }
    std::thread::scope(|scope| {
        for path in ["/data/locks/1", "/data/locks/2", "/data/locks/3"] {
            let s3 = &s3;
            scope.spawn(move || {
                for _ in 0..20 {
                    put(s3, path, "lock");
                    s3.request("DELETE", path).ok();
                }
            });
        }
    });

    put(&s3, "/data/source", content::bytes(2, MIB));
    let [_, refused @ ..] = writes(&s3, "/data/new/k");
    cluster
        .operator()
        .args(["quota", "set", "/s3/data", "--bytes", "1MiB"])
        .run()
        .ok();
    for write in refused {
        write.fails(403, "QuotaExceeded");
        write.without_length().fails(403, "QuotaExceeded");
    }
    assert_eq!(
        [cluster.names("/s3/data"), cluster.names("/s3/.uploads")],
        [["source"], ["data"]]
    );
    // The object that is replaced makes room for the new one.
    put(&s3, "/data/source", content::bytes(3, MIB));
}

#[test]
fn a_change_runs_to_its_end_when_its_client_disconnects() {
    let (cluster, s3) = start(&[]);
    // Each directory is removed by a step of its own, after the file.
    let path = format!("/data/{}k", "d/".repeat(120));
    put(&s3, &path, "");
    let deleting = s3.request("DELETE", &path).begin();
    until("the file is deleted", DEADLINE, || {
        (s3.request("HEAD", &path).send().status == 404).then_some(())
    });
    drop(deleting);
    until("its directories are removed", DEADLINE, || {
        cluster.names("/s3/data").is_empty().then_some(())
    });
}

#[test]
fn a_staged_object_that_a_killed_gateway_has_left_is_removed() {
    let (cluster, s3) = super::start_without_ages();
    put(&s3, "/data/k", content::bytes(1, MIB));
    for name in ["/s3/.uploads/.staged-new", "/s3/.uploads/.staged-old"] {
        cluster.gabion().args(["touch", name]).run().ok();
    }
    super::Attributes::new(&cluster).backdate("/s3/.uploads/.staged-old", 0);
    let _restarted = Gateway::start(&cluster, &[]);
    until("the old file is removed", DEADLINE, || {
        cluster.stat("/s3/.uploads/.staged-old").is_none().then_some(())
    });
    assert_eq!(cluster.names("/s3/.uploads"), [".staged-new"]);
}

#[test]
fn a_key_that_no_file_can_have_is_absent() {
    let (_cluster, s3) = start(&[]);
    put(&s3, "/data/a/b", "kept");
    for key in ["a//b", "/a/b", "./a/b", "a/b//", ".snapshot", &"n".repeat(256)] {
        let path = format!("/data/{key}");
        assert_eq!(s3.request("HEAD", &path).send().status, 404);
        for request in [
            s3.request("GET", &path),
            s3.request("GET", &format!("{path}?tagging")),
            s3.request("DELETE", &format!("{path}?tagging")),
            s3.request("GET", &format!("{path}?attributes"))
                .header("x-amz-object-attributes", "ETag"),
            s3.request("DELETE", &path).header("if-match", "*"),
            copy(&s3, &path, "/data/copy"),
        ] {
            request.fails(404, "NoSuchKey");
        }
        s3.request("DELETE", &format!("{path}?uploadId=1"))
            .fails(404, "NoSuchUpload");
        assert_eq!(s3.request("DELETE", &path).send().status, 204);
        assert_eq!(delete_many(&s3, &[key]).ok().one("Deleted><Key"), key);
        s3.request("PUT", &path).fails(400, "InvalidArgument");
        s3.request("DELETE", &format!("/none/{key}")).fails(404, "NoSuchBucket");
    }
    assert_eq!(get(&s3, "/data").all("Key"), ["a/b"]);
}

#[test]
fn a_copy_does_not_get_the_setuid_bit_of_its_source() {
    let (cluster, s3) = start(&[]);
    put(&s3, "/data/source", "program");
    cluster.gabion().args(["chmod", "6750", "/s3/data/source"]).run().ok();
    copy(&s3, "data/source", "/data/copy").ok();
    let upload = &begin_upload(&s3, "/data/joined");
    let etag = copy(&s3, "data/source", &format!("{upload}&partNumber=1"))
        .ok()
        .one("ETag");
    complete(&s3, upload, &[&super::part(1, &etag)]).ok();
    let modes = ["source", "copy", "joined"].map(|key| cluster.stat(&format!("/s3/data/{key}")).unwrap().mode);
    assert_eq!(modes, [0o6750, 0o750, 0o750]);
}
