//! One command shows all that a person has, and one ends it.

use gabion_tests::Cluster;
use gabion_tests::s3::Gateway;
use serde_json::json;

use super::{DENIED, User, operate};

#[test]
fn a_person_is_shown_and_then_refused_by_every_gateway() {
    let cluster = Cluster::plan().masters(1).start();
    let gateways = [(); 2].map(|()| Gateway::start(&cluster, &[]));
    let s3 = &gateways[0];
    s3.create_bucket("data");
    let ann = User::new(&cluster, "client", "ann");
    operate(&cluster, "admin key grant ann,web/ann /s3/data --read --apply");
    let keys = [
        s3.add_key(&["ann"]),
        s3.add_key(&["job", "--parent", "ann"]),
        s3.add_key(&["laptop", "--owner", "web/ann"]),
    ];
    let handed_over = s3.add_key(&["backup", "--owner", "ann"]);
    s3.keys().args(["change", "backup", "--owner", "bob"]).run().ok();
    let detached = s3.keys().args(["change", "job", "--owner", "bob"]).run();
    assert!(detached.code() != 0 && detached.stderr.contains("parent"), "{detached}");

    let shown = operate(&cluster, "admin key show ann -o json").json();
    let credential = |kind, name, owner, parent: Option<&str>| json!({ "kind": kind, "name": name, "owner": owner, "parent": parent, "path": "/s3", "expires": null });
    let expected = [
        credential("s3_key", "ann", "ann", None),
        credential("s3_key", "laptop", "web/ann", None),
        credential("service_account", "job", "ann", Some("ann")),
    ];
    assert_eq!(shown["credentials"], json!(expected));
    for (key, name) in [(&shown["keys"][0], "ann"), (&shown["keys"][1], "web/ann")] {
        assert_eq!(key["name"], name);
        assert_eq!(key["grants"], json!([{ "path": "/s3/data", "right": "read" }]));
    }
    assert_eq!(shown["suspended"], json!([]));
    operate(&cluster, "mkdir /home");
    operate(&cluster, "admin key grant ann /home --read --apply");
    operate(&cluster, "mv /home /moved");
    let suspended = json!([{ "name": "ann", "grants": [{ "path": "/home", "right": "read" }] }]);
    let shown = operate(&cluster, "admin key show ann -o json").json();
    assert_eq!(shown["suspended"], suspended);
    let partial = operate(&cluster, "admin key revoke ann --role client");
    assert!(partial.stderr.contains("web/ann stays valid"), "{partial}");
    let planned = operate(&cluster, "admin key revoke ann");
    assert!(
        planned.stderr.contains("2 S3 keys: ann of /s3, laptop of /s3"),
        "{planned}"
    );
    for (gateway, key) in gateways
        .iter()
        .flat_map(|gateway| keys.iter().map(move |key| (gateway, key)))
    {
        gateway.request("GET", "/data").key(key).ok();
    }

    let revoked = operate(&cluster, "admin key revoke ann --apply -o json").json();
    assert_eq!(revoked["changed"], true);
    for gateway in &gateways {
        for key in &keys {
            gateway
                .request("GET", "/data")
                .key(key)
                .fails(403, "InvalidAccessKeyId");
        }
        gateway.request("GET", "/data").key(&handed_over).ok();
    }
    ann.tool(&cluster, "list /s3/data").run().fails(DENIED, &["revoked"]);
    let shown = operate(&cluster, "admin key show ann -o json").json();
    assert_eq!(shown["credentials"], json!([]));
    assert_eq!(
        [&shown["keys"][0]["access"], &shown["keys"][1]["access"]],
        ["revoked"; 2]
    );
    let again = s3.keys().args(["add", "new", "--owner", "ann"]).run();
    assert!(again.code() != 0 && again.stderr.contains("revoked"), "{again}");
}

#[test]
fn the_first_access_key_outlasts_the_client_key_of_its_gateway() {
    let cluster = Cluster::plan().masters(1).start();
    operate(&cluster, "admin key grant gateway / --manage --apply");
    let access = User::new(&cluster, "client", "gateway").0;
    let mut old = Gateway::start_with(&cluster, access, &cluster.program("gabion-s3"), &[]);
    old.create_bucket("data");
    old.kill();
    operate(&cluster, "admin key revoke gateway --role client --apply");
    Gateway::start(&cluster, &[]).request("GET", "/data").key(&old.key).ok();
}
