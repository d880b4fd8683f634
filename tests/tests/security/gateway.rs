//! An S3 gateway is confined like any other client, and the audit trail names the access keys that it acts for.

use gabion_tests::s3::Gateway;
use gabion_tests::{Cluster, DEADLINE, MIB, content, until};
use serde_json::json;

use super::{User, operate, trail};
use crate::operations::monitoring::http::metrics;

fn start_with_bucket(arguments: &[&str]) -> (Cluster, Gateway) {
    let cluster = Cluster::plan().masters(1).start();
    let s3 = Gateway::start(&cluster, arguments);
    s3.create_bucket("data");
    (cluster, s3)
}

#[test]
fn the_trail_names_the_access_key_of_every_change() {
    let (cluster, s3) = start_with_bucket(&["--allow-anonymous", "--lifecycle-interval", "1s"]);
    let policy = json!({ "Statement": {
        "Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::data/k",
    } });
    s3.request("PUT", "/data?policy").body(policy.to_string()).ok();
    let ann = &s3.add_key(&["ann"]);
    let request = |method, target: &str| s3.request(method, target).key(ann);
    let etag = request("PUT", "/data/d/source")
        .body("x")
        .ok()
        .header("etag")
        .to_owned();
    request("PUT", "/data/k").body("x").ok();
    assert_eq!(trail(&cluster, ""), [""; 0]);
    let upload = &format!(
        "/data/k?uploadId={}",
        request("POST", "/data/k?uploads").ok().one("UploadId")
    );
    request("PUT", &format!("{upload}&partNumber=1")).body("x").ok();
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );

    let write = || request("PUT", "/data/k");
    let form = s3.form("data", "k").key(ann).condition(json!({ "key": "k" }));
    let list = "<Delete><Object><Key>d/source</Key></Object></Delete>";
    let mut seen = 0;
    let mut new_records = || {
        let records = trail(&cluster, "").split_off(seen);
        seen += records.len();
        records
    };
    for (change, record, user) in [
        (write().header("if-match", &etag).body("y"), "replace /s3/data/k", "ann"),
        (write().body("z"), "replace /s3/data/k", "ann"),
        (write(), "replace /s3/data/k", "ann"),
        (write().body(content::bytes(1, 2 * MIB)), "replace /s3/data/k", "ann"),
        (
            write().header("x-amz-copy-source", "data/d/source"),
            "replace /s3/data/k",
            "ann",
        ),
        (request("POST", upload).body(parts), "replace /s3/data/k", "ann"),
        (form.signed(600).with("x"), "replace /s3/data/k", "ann"),
        (write().anonymous(), "replace /s3/data/k", "(anonymous)"),
        (request("DELETE", "/data/k"), "trash /s3/data/k", "ann"),
        (request("POST", "/data?delete").body(list), "remove /s3/data/d", "ann"),
        (request("DELETE", "/data"), "remove /s3/data", "ann"),
    ] {
        change.ok();
        let (records, ending) = (new_records(), format!(" for {user}"));
        assert!(records.contains(&format!("tester {record}{ending}")), "{records:?}");
        assert!(records.iter().all(|record| record.ends_with(&ending)), "{records:?}");
    }

    s3.create_bucket("data");
    write().ok();
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
                 <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
    request("PUT", "/data?lifecycle").body(rules).ok();
    let expiry = until("the object expires", DEADLINE, || new_records().pop());
    assert_eq!(expiry, "tester trash /s3/data/k for (lifecycle)");
}

#[test]
fn a_small_object_costs_one_command_whether_or_not_it_is_new() {
    const OBJECTS: usize = 40;
    let (cluster, s3) = start_with_bucket(&[]);
    let commands = || metrics(&cluster, "m1")["gabion_master_request_duration_seconds_count{operation=\"command\"}"];
    for round in ["new", "replaced"] {
        let before = commands();
        for number in 0..OBJECTS {
            s3.request("PUT", &format!("/data/{number}")).body(round).ok();
        }
        // A few more commands allocate chunks and renew leases.
        let count = (commands() - before) as usize;
        assert!(
            (OBJECTS..2 * OBJECTS).contains(&count),
            "{count} commands for {round} objects"
        );
    }
    assert_eq!(trail(&cluster, "").len(), OBJECTS);
}

#[test]
fn an_overwrite_succeeds_if_its_object_is_deleted_meanwhile() {
    let (cluster, s3) = start_with_bucket(&[]);
    for path in ["/data/k", "/data/directory/k"] {
        s3.request("PUT", path).body("old").ok();
        let write = s3.request("PUT", path).body("new");
        let mut write = write.header("expect", "100-continue").begin();
        assert_eq!(write.response_head().status, 100);
        s3.request("DELETE", path).ok();
        write.write("new");
        write.response().ok();
        assert_eq!(s3.request("GET", path).ok().text(), "new");
    }
    assert!(trail(&cluster, "").iter().all(|record| !record.contains("replace")));
}

#[test]
fn a_denial_of_the_gateways_own_key_is_a_403_that_explains_itself() {
    let cluster = Cluster::plan().masters(1).start();
    let User(access) = User::new(&cluster, "client", "web");
    operate(&cluster, "mkdir -p /s3/.keys");
    operate(&cluster, "admin key grant web /s3 --manage --apply");
    let s3 = Gateway::start(&cluster, &["--key-file", access.key_file.to_str().unwrap()]);
    let large = content::bytes(1, 2 * MIB);
    for bucket in ["open", "closed"] {
        s3.create_bucket(bucket);
        s3.request("PUT", &format!("/{bucket}/k")).body(&large).ok();
    }
    for grant in [
        "/s3/.keys --manage",
        "/s3/.uploads --write",
        "/s3/open --write",
        "/s3 --read",
    ] {
        operate(&cluster, &format!("admin key grant web {grant} --apply"));
    }

    let write = |path| s3.request("PUT", path);
    for (request, path) in [
        (write("/closed/k").body("new"), "/s3/closed"),
        (write("/closed/new").body("new"), "/s3/closed"),
        (write("/closed/k").body(&large[1..]), "/s3/closed"),
        (write("/closed/k").header("x-amz-copy-source", "open/k"), "/s3/closed"),
        (s3.request("DELETE", "/closed/k"), "/s3/closed"),
        (write("/another"), "/s3"),
    ] {
        let message = request.fails(403, "AccessDenied").one("Message");
        for part in ["key web", path, "write"] {
            assert!(message.contains(part), "{message}");
        }
    }
    assert!(s3.request("GET", "/closed/k").ok().body == large);
    write("/open/k").body("new").ok();

    // A program that mirrors all buckets must not take a withdrawn one for removed.
    operate(&cluster, "admin key withdraw web /s3 --apply");
    let message = s3.request("GET", "/").fails(403, "AccessDenied").one("Message");
    assert!(message.contains("lost a grant"), "{message}");
    operate(&cluster, "admin key forget web --apply");
    assert_eq!(s3.request("GET", "/").ok().one("Name"), "open");

    let is_logged = || s3.process.log().contains("refuses this gateway's key");
    assert!(!is_logged());
    operate(&cluster, "admin key revoke web --role client --apply");
    write("/open/k").body("newer").fails(403, "AccessDenied");
    until("the refusal is logged", DEADLINE, || is_logged().then_some(()));
}

#[test]
fn a_key_that_may_only_write_the_root_gets_no_access_key() {
    let (cluster, s3) = start_with_bucket(&[]);
    let User(access) = User::new(&cluster, "client", "ann");
    operate(&cluster, "admin key grant ann /s3 --write --apply");
    for line in [
        "list",
        "show gabion",
        "add mine",
        "remove gabion",
        "change gabion --expires never",
    ] {
        let keys = access.tool(&cluster.program("gabion-s3")).arg("keys");
        keys.args(line.split(' ')).run().fails(6, &["manage", "/s3/.keys"]);
    }
    assert_eq!(
        s3.keys().args(["list", "--json"]).run().ok().json()["keys"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    s3.request("GET", "/data").ok();
}
