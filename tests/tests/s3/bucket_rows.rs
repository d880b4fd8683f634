//! A bucket's access settings and its keys stay with that bucket, whatever happens to its directory and its name.

use gabion_client::{AttributeChange, AttributeFilter, AttributeUpdate};
use gabion_protocol::access::s3::CREATED;
use gabion_tests::cluster::fs_path;
use gabion_tests::s3::{Gateway, Key};
use gabion_tests::{Cluster, DEADLINE, until};

use super::{Attributes, get, put, put_policy, start, start_alone, start_without_ages, statement};

const OPEN: [&str; 1] = ["--allow-anonymous"];

fn gabion(cluster: &Cluster, lines: &[&str]) {
    for line in lines {
        cluster.gabion().args(line.split(' ')).run().ok();
    }
}

/// Gives the bucket at `path` a fixed, early time of creation.
fn backdate(cluster: &Cluster, path: &str) {
    let (name, value) = (CREATED.to_owned(), b"1".to_vec());
    let update = AttributeUpdate {
        changes: vec![AttributeChange::Set { name, value }],
        ..AttributeUpdate::default()
    };
    Attributes::new(cluster).update(path, update);
}

#[track_caller]
fn assert_closed(s3: &Gateway, key: &Key) {
    for (method, target) in [("GET", "/data/k"), ("GET", "/data"), ("PUT", "/data/new")] {
        let refused = s3.request(method, target).key(key).fails(403, "AccessDenied");
        assert!(refused.one("Message").contains("another bucket"), "{method} {target}");
    }
    assert_eq!(s3.request("GET", "/").key(key).ok().all("Name"), [""; 0]);
}

#[test]
fn a_key_works_only_in_the_bucket_that_it_was_made_for() {
    let (cluster, s3) = start(&[]);
    put(&s3, "/data/k", "old");
    gabion(&cluster, &["snapshot create /s3@old"]);
    let [used, unused] = ["used", "unused"].map(|name| s3.add_key(&[name, "--bucket", "data"]));
    let read = |key: &Key| s3.request("GET", "/data/k").key(key).ok().text();
    assert_eq!(read(&used), "old");
    gabion(&cluster, &["rm -r --now /s3/data"]);
    s3.request("PUT", "/data").key(&used).fails(403, "AccessDenied");

    let [creator, early] = ["creator", "early"].map(|name| s3.add_key(&[name, "--bucket", "data"]));
    s3.request("PUT", "/data").key(&creator).ok();
    put(&s3, "/data/k", "new");
    assert_eq!([&creator, &early].map(read), ["new"; 2]);
    assert_closed(&s3, &used);
    assert_closed(&s3, &unused);

    gabion(
        &cluster,
        &[
            "rm -r --now /s3/data",
            "snapshot restore --old-permissions /s3/data@old",
        ],
    );
    s3.request("DELETE", "/data?policy").ok();
    assert_eq!([&used, &unused].map(read), ["old"; 2]);
    assert_closed(&s3, &creator);
    assert_closed(&s3, &early);
}

#[test]
fn a_key_that_awaits_a_bucket_does_not_get_a_former_one() {
    let (cluster, s3) = start_alone(&[]);
    put(&s3, "/data/k", "secret");
    gabion(
        &cluster,
        &["snapshot create /s3@old", "snapshot restore /s3/data@old --to /look"],
    );
    gabion(
        &cluster,
        &["snapshot restore /s3/data@old --to /kept", "snapshot create /kept@old"],
    );
    for (name, leave, come_back) in [
        ("trash", "rm -r /s3/data", "trash restore /s3/data"),
        ("rename", "mv /s3/data /away", "mv /away /s3/data"),
        ("elsewhere", "rm -r /s3/data", "mv /look /s3/data"),
        ("copy", "rm -r /s3/data", "snapshot restore /kept@old --to /s3/data"),
        ("snapshot", "rm -r /s3/data", "snapshot restore /s3/data@old"),
    ] {
        gabion(&cluster, &[leave]);
        let newcomer = s3.add_key(&[name, "--bucket", "data"]);
        gabion(&cluster, &[come_back]);
        s3.request("DELETE", "/data?policy").ok();
        assert_closed(&s3, &newcomer);
    }
}

#[test]
fn a_restore_does_not_fill_a_later_bucket_of_the_same_name() {
    let (cluster, s3) = start_alone(&[]);
    put(&s3, "/data/k", "secret");
    gabion(&cluster, &["snapshot create /s3@old", "rm -r /s3/data"]);
    let newcomer = s3.add_key(&["newcomer", "--bucket", "data"]);
    s3.request("PUT", "/data").key(&newcomer).ok();
    for line in [
        "snapshot restore /s3@old",
        "snapshot restore /s3/data/k@old",
        "trash restore -r /s3/data",
        "trash restore /s3/data/k",
    ] {
        // The later bucket also has another owner, but choosing one would not help.
        let refused = cluster.gabion().args(line.split(' ')).run();
        assert!(refused.stderr.contains("is another bucket now"), "{line}: {refused}");
        s3.request("GET", "/data/k").key(&newcomer).fails(404, "NoSuchKey");
    }

    // The restored bucket has another inode, but it is still the same one.
    gabion(&cluster, &["mv /s3/data /away", "snapshot restore /s3@old"]);
    gabion(&cluster, &["rm /s3/data/k", "snapshot restore /s3@old"]);
    assert_eq!(get(&s3, "/data/k").text(), "secret");
}

#[test]
fn the_time_of_creation_that_a_gateway_gives_to_a_bucket_does_not_decide_a_restore() {
    let (cluster, s3) = start_alone(&[]);
    put(&s3, "/data/k", "secret");
    gabion(&cluster, &["rm /s3/data/k", "rm -r /s3/data"]);
    s3.create_bucket("data");
    // That is what a gateway with a slow clock would have written.
    backdate(&cluster, "/s3/data");
    let refused = cluster.gabion().args(["trash", "restore", "/s3/data/k"]).run();
    assert!(refused.stderr.contains("is another bucket now"), "{refused}");
    s3.request("GET", "/data/k").fails(404, "NoSuchKey");
}

#[test]
fn a_key_binds_to_a_plain_directory_too() {
    let cluster = Cluster::borrowed();
    let s3 = Gateway::start(&cluster, &[]);
    let before = s3.add_key(&["before", "--bucket", "data"]);
    gabion(&cluster, &["mkdir /s3/data"]);
    s3.request("PUT", "/data/k").key(&before).ok();
    let after = s3.add_key(&["after", "--bucket", "data"]);
    gabion(&cluster, &["mv /s3/data /away", "mkdir /s3/data"]);
    put(&s3, "/data/k", "new");
    assert_closed(&s3, &before);
    assert_closed(&s3, &after);
    gabion(&cluster, &["rm -r --now /s3/data", "mv /away /s3/data"]);
    for key in [&before, &after] {
        s3.request("GET", "/data/k").key(key).ok();
    }
}

#[test]
fn a_key_does_not_pass_on_from_a_directory_that_no_gateway_has_used() {
    let (cluster, s3) = start(&[]);
    gabion(&cluster, &["rm -r --now /s3/data"]);
    let early = s3.add_key(&["early", "--bucket", "data"]);
    gabion(&cluster, &["mkdir /s3/data", "mv /s3/data /away"]);
    s3.create_bucket("data");
    put(&s3, "/data/k", "new");
    assert_closed(&s3, &early);
    gabion(&cluster, &["rm -r --now /s3/data", "mv /away /s3/data"]);
    s3.request("DELETE", "/data?policy").ok();
    s3.request("PUT", "/data/k").key(&early).ok();
}

#[test]
fn two_copies_of_a_bucket_do_not_share_their_keys() {
    let (cluster, s3) = start(&[]);
    put(&s3, "/data/k", "bytes");
    let original = s3.add_key(&["original", "--bucket", "data"]);
    let copy_anew = |lines: &[&str]| {
        gabion(&cluster, lines);
        gabion(&cluster, &["cp -r /template /s3/data"]);
        s3.request("DELETE", "/data?policy").ok();
    };
    copy_anew(&["mv /s3/data /template"]);
    let first = s3.add_key(&["first", "--bucket", "data"]);
    s3.request("GET", "/data/k").key(&first).ok();
    assert_closed(&s3, &original);
    copy_anew(&["rm -r --now /s3/data"]);
    assert_closed(&s3, &first);
}

#[test]
fn buckets_that_are_created_in_the_same_millisecond_do_not_share_their_keys() {
    let (cluster, s3) = start(&[]);
    s3.create_bucket("twin");
    put(&s3, "/twin/k", "bytes");
    backdate(&cluster, "/s3/data");
    backdate(&cluster, "/s3/twin");
    let member = s3.add_key(&["member", "--bucket", "data"]);
    gabion(&cluster, &["rm -r --now /s3/data", "mv /s3/twin /s3/data"]);
    s3.request("DELETE", "/data?policy").ok();
    assert_closed(&s3, &member);
}

#[test]
fn a_new_bucket_belongs_to_the_owner_of_its_key() {
    let (cluster, s3) = start_alone(&OPEN);
    let grant = ["admin", "key", "grant", "ann", "/s3", "--read", "--apply"];
    cluster.operator().args(grant).run().ok();
    let ann = s3.add_key(&["ann"]);
    let create = s3.request("PUT", "/home").header("x-amz-acl", "public-read");
    create.key(&ann).ok();
    let files = Attributes::new(&cluster);
    let owner = |path| {
        let found = files.0.block_on(files.1.stat(&fs_path(path), AttributeFilter::None));
        found.unwrap().attributes.owner
    };
    assert_eq!(["/s3/home", "/s3/data"].map(owner), ["ann", ""]);
    s3.request("GET", "/home").anonymous().ok();

    Gateway::start(&cluster, &["--root", "/other", "--access-key-id", "testing"]).create_bucket("data");
    assert_eq!(owner("/other/data"), "");
}

#[test]
fn an_earlier_root_does_not_revive_its_policies() {
    let (cluster, s3) = start_alone(&OPEN);
    put(&s3, "/data/k", "bytes");
    put_policy(&s3, &[statement("Allow", "*", &["GetObject"], "/*")]).ok();
    let read = s3.request("GET", "/data/k").anonymous();
    read.ok();

    // A root that takes its keys to a new path keeps its settings.
    gabion(&cluster, &["mv /s3 /moved"]);
    let moved = Gateway::start(&cluster, &["--allow-anonymous", "--root", "/moved"]);
    let read = moved.request("GET", "/data/k").anonymous();
    read.ok();

    gabion(&cluster, &["mv /moved /earlier", "cp -r /earlier /moved"]);
    read.fails(403, "AccessDenied");
    gabion(&cluster, &["rm -r --now /moved", "mv /earlier /moved"]);
    read.fails(403, "AccessDenied");
    moved
        .request("PUT", "/data?policy")
        .body(get(&moved, "/data?policy").text())
        .ok();
    read.ok();
}

#[test]
fn the_settings_and_keys_of_the_previous_release_become_rows() {
    let (cluster, s3) = start_without_ages();
    let (ann, member) = (
        s3.add_key(&["ann", "--policy-only"]),
        s3.add_key(&["member", "--bucket", "data"]),
    );
    put(&s3, "/data/k", "bytes");
    let statements = [
        statement("Allow", "ann", &["GetObject"], "/*"),
        statement("Deny", "member", &["DeleteObject"], "/*"),
    ];
    put_policy(&s3, &statements).ok();
    let (policy, files) = (get(&s3, "/data?policy").text(), Attributes::new(&cluster));
    let is_in_attributes = || {
        let found = files
            .0
            .block_on(files.1.stat(&fs_path("/s3/data"), AttributeFilter::All));
        let all = found.unwrap().attributes.extended;
        all.iter().any(|(_, value)| value.ends_with(policy.as_bytes()))
    };
    assert!(is_in_attributes());
    gabion(&cluster, &["snapshot create /s3@old"]);

    gabion_tests::released::finish_upgrade(&cluster);
    until("the idle gateway has moved the policy", DEADLINE, || {
        (!is_in_attributes()).then_some(())
    });
    assert_eq!(get(&s3, "/data?policy").text(), policy);
    for key in [&ann, &member] {
        s3.request("GET", "/data/k").key(key).ok();
    }
    s3.request("DELETE", "/data/k").key(&member).fails(403, "AccessDenied");

    // The snapshot still has the attributes, but they do not count any more.
    s3.request("DELETE", "/data?policy").ok();
    gabion(&cluster, &["rm -r --now /s3/data", "snapshot restore /s3@old"]);
    s3.request("GET", "/data/k").key(&ann).fails(403, "AccessDenied");
    s3.request("GET", "/data?policy").fails(404, "NoSuchBucketPolicy");

    gabion(&cluster, &["rm -r --now /s3/data"]);
    s3.create_bucket("data");
    assert_closed(&s3, &member);
}
