//! Once access has been closed, no restore, rename, copy, link or reuse of a name opens it again.

use gabion_client::{AttributeChange, AttributeUpdate, ChangeOptions, CreateOptions};
use gabion_tests::cluster::fs_path;
use gabion_tests::s3::{Gateway, Key, Request};
use gabion_tests::{Cluster, DEADLINE, MIB, until};
use serde_json::json;

use super::{
    Attributes, admitted, begin_upload, complete, copy, get, put, put_part, put_policy, start, start_without_ages,
    statement,
};

const OPEN: [&str; 1] = ["--allow-anonymous"];
const BLOCK: &str = "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls>\
                     <IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>";
const WITHOUT_ACLS: &str =
    "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>";

fn gabion(cluster: &Cluster, line: &str) {
    cluster.gabion().args(line.split(' ')).run().ok();
}

/// Restores a snapshot, and returns a new gateway, which has nothing in its caches.
fn restore(cluster: &Cluster, arguments: &str) -> Gateway {
    gabion(cluster, &format!("snapshot restore {arguments}"));
    Gateway::start(cluster, &OPEN)
}

fn with_acl(s3: &Gateway, target: &str, acl: &str) -> Request {
    s3.request("PUT", target).header("x-amz-acl", acl)
}

#[track_caller]
fn is_public(s3: &Gateway, target: &str) -> bool {
    let status = s3.request("GET", target).anonymous().send().status;
    assert!([200, 403].contains(&status), "{target}: {status}");
    status == 200
}

fn is_valid(s3: &Gateway, key: &Key) -> bool {
    s3.request("GET", "/").key(key).send().status == 200
}

fn setting(name: &str, value: impl Into<Vec<u8>>) -> AttributeUpdate {
    let (name, value) = (name.to_owned(), value.into());
    AttributeUpdate {
        changes: vec![AttributeChange::Set { name, value }],
        ..AttributeUpdate::default()
    }
}

/// Stores an access key as release 0.2.0 does.
fn add_released_key(files: &Attributes<'_>, name: &str) -> Key {
    let (id, secret) = (name.to_owned(), format!("secret-of-{name}"));
    let text = json!({ "secret": secret, "bucket": null, "read_only": false }).to_string();
    let options = ChangeOptions {
        attributes: setting("s3.access-key", text),
        ..ChangeOptions::default()
    };
    let (path, file) = (
        fs_path(&format!("/s3/.keys/{name}")),
        CreateOptions::default().parents(true),
    );
    files.0.block_on(files.1.create_empty(&path, file, options)).unwrap();
    Key { id, secret }
}

#[test]
fn a_removed_key_stays_removed() {
    let cluster = Cluster::plan().masters(1).start();
    let secret = cluster.path().join("secret");
    std::fs::write(&secret, "a chosen secret").unwrap();
    let arguments = ["--secret-file", secret.to_str().unwrap()];
    let s3 = Gateway::start(&cluster, &arguments);
    s3.create_bucket("data");
    let [removed, kept] = ["removed", "kept"].map(|name| s3.add_key(&[name]));
    assert!(!cluster.names("/s3").contains(&".keys".to_owned()));
    gabion(&cluster, "snapshot create /@before");
    gabion(&cluster, "cp -r /s3 /backup");
    for name in ["removed", "gabion"] {
        s3.keys().args(["remove", name]).run().ok();
    }
    for line in ["snapshot restore --delete /s3@before", "rm -r /s3", "trash restore /s3"] {
        gabion(&cluster, line);
    }
    assert_eq!(
        [&s3.key, &removed, &kept].map(|key| is_valid(&s3, key)),
        [false, false, true]
    );

    // A copy has no keys, and its first key is not the one that was removed.
    gabion(&cluster, "mv /s3 /moved");
    gabion(&cluster, "mv /backup /s3");
    let copy = Gateway::start(&cluster, &arguments);
    assert_eq!(
        [&s3.key, &removed, &kept, &copy.key].map(|key| is_valid(&copy, key)),
        [false, false, false, true]
    );
    let moved = s3.keys().args(["--root", "/moved", "show", "kept"]).run().ok();
    assert!(moved.text().contains(&kept.secret));
}

#[test]
fn a_key_that_was_removed_before_the_upgrade_stays_removed() {
    let (cluster, s3) = start_without_ages();
    let files = Attributes::new(&cluster);
    let [removed, rotated, linked, kept] = ["removed", "rotated", "linked", "kept"].map(|name| s3.add_key(&[name]));
    let [released, released_and_kept] = ["released", "released-kept"].map(|name| add_released_key(&files, name));
    gabion(&cluster, "snapshot create /s3@before");
    gabion(&cluster, "cp -r /s3/.keys /backup");
    files.link("/s3/.keys/linked", "/linked");
    assert!(is_valid(&s3, &released));
    std::thread::scope(|scope| {
        for name in ["removed", "rotated", "linked", "released"] {
            let remove = s3.keys().args(["remove", name]);
            scope.spawn(|| remove.run().ok());
        }
    });
    let successor = s3.add_key(&["rotated"]);
    let assert_closed = |s3: &Gateway| {
        for key in [&removed, &rotated, &linked, &released] {
            assert!(!is_valid(s3, key), "{}", key.id);
        }
        for key in [&successor, &kept, &released_and_kept] {
            assert!(is_valid(s3, key), "{}", key.id);
        }
    };
    files.link("/linked", "/s3/.keys/linked");
    for name in ["removed", "released"] {
        gabion(&cluster, &format!("mv /backup/{name} /s3/.keys/{name}"));
    }
    assert_closed(&s3);
    gabion(&cluster, "rm /s3/.keys/removed /s3/.keys/released /s3/.keys/linked");
    let s3 = restore(&cluster, "--delete /s3@before");
    assert_closed(&s3);

    // A key cannot escape a denial by getting another name.
    gabion(&cluster, "mv /s3/.keys/kept /s3/.keys/alias");
    let id = "alias".to_owned();
    let alias = Key { id, ..kept };
    assert!(!is_valid(&s3, &alias));
    let listed = s3.keys().arg("list").run().ok().text();
    assert!(listed.contains("rotated") && !listed.contains("removed"), "{listed}");
    let again = s3.add_key(&["removed"]);
    assert!(is_valid(&s3, &again));

    // The running gateway goes on with the same keys, whatever happens to their files.
    gabion_tests::released::finish_upgrade(&cluster);
    s3.keys().args(["remove", "released-kept"]).run().ok();
    gabion(&cluster, "snapshot restore --delete /s3@before");
    for key in [&removed, &rotated, &linked, &released, &released_and_kept, &alias] {
        assert!(!is_valid(&s3, key), "{}", key.id);
    }
    assert!(is_valid(&s3, &successor) && is_valid(&s3, &again));
}

#[test]
fn a_restore_brings_back_objects_but_no_grants() {
    let (cluster, s3) = start(&OPEN);
    let [ann, bob] = ["ann", "bob"].map(|name| s3.add_key(&[name, "--policy-only"]));
    let member = s3.add_key(&["member", "--bucket", "data"]);
    for key in ["public/k", "secret/k", "lost"] {
        put(&s3, &format!("/data/{key}"), "bytes");
    }
    let for_key = |name| statement("Allow", name, &["GetObject"], "/*");
    let for_all = statement("Allow", "*", &["GetObject"], "/public/*");
    put_policy(&s3, &[for_key("ann"), for_key("bob"), for_all]).ok();
    with_acl(&s3, "/data?acl", "public-read").ok();
    gabion(&cluster, "snapshot create /s3@open");
    let closed = put_policy(&s3, &[for_key("ann"), statement("Deny", "member", &["*"], "/secret/*")]);
    closed.ok();
    with_acl(&s3, "/data?acl", "private").ok();
    s3.request("DELETE", "/data/lost").ok();

    let s3 = restore(&cluster, "--delete /s3@open");
    let read = |path, key| s3.request("GET", path).key(key);
    assert!(!is_public(&s3, "/data/public/k") && !is_public(&s3, "/data"));
    read("/data/lost", &bob).fails(403, "AccessDenied");
    read("/data/secret/k", &member).fails(403, "AccessDenied");
    for key in [&ann, &member] {
        read("/data/lost", key).ok();
    }
    assert!(get(&s3, "/data?policy").text().contains("Deny"));

    // A bucket that is restored from nothing has the last policy of its name.
    gabion(&cluster, "rm -r --now /s3/data");
    let s3 = restore(&cluster, "/s3@open");
    assert!(!is_public(&s3, "/data/public/k") && !is_public(&s3, "/data"));
    s3.request("PUT", "/data?policy")
        .body(get(&s3, "/data?policy").text())
        .ok();
    assert!(!is_public(&s3, "/data/public/k") && !is_public(&s3, "/data"));
    let read = |path, key| s3.request("GET", path).key(key);
    read("/data/lost", &bob).fails(403, "AccessDenied");
    read("/data/secret/k", &member).fails(403, "AccessDenied");
    read("/data/lost", &member).ok();
}

#[test]
fn no_restore_copy_or_rename_gets_around_a_block() {
    let (cluster, s3) = start(&OPEN);
    for (bucket, name, document, word) in [
        ("blocked", "publicAccessBlock", BLOCK, "IgnorePublicAcls"),
        ("enforced", "ownershipControls", WITHOUT_ACLS, "BucketOwnerEnforced"),
    ] {
        s3.create_bucket(bucket);
        let (object, setting) = (&format!("/{bucket}/k"), &format!("/{bucket}?{name}"));
        with_acl(&s3, object, "public-read").ok();
        gabion(&cluster, &format!("snapshot create /s3@{bucket}"));
        s3.request("PUT", setting).body(document).ok();
        let restored = restore(&cluster, &format!("/s3@{bucket}"));
        assert!(!is_public(&restored, object), "{bucket}");
        s3.request("DELETE", setting).ok();
        assert!(is_public(&restored, object), "{bucket}");

        s3.request("PUT", setting).body(document).ok();
        for (command, other) in [("cp -r", format!("{bucket}-copy")), ("mv", format!("{bucket}-renamed"))] {
            let object = &format!("/{other}/k");
            // The gateway has just found that this bucket does not exist.
            is_public(&s3, object);
            gabion(&cluster, &format!("{command} /s3/{bucket} /s3/{other}"));
            assert!(!is_public(&s3, object), "{other}");
            // A copy has no settings, but it is suspended.
            let is_renamed = command == "mv";
            let has_setting = s3
                .request("GET", &format!("/{other}?{name}"))
                .send()
                .text()
                .contains(word);
            let is_refused = with_acl(&s3, &format!("{object}?acl"), "public-read").send().status >= 400;
            assert_eq!((has_setting, is_refused), (is_renamed, is_renamed), "{other}");
            assert!(!is_public(&s3, object), "{other}");
        }
    }
}

/// Starts a cluster at the previous level, with `objects` that are public as in release 0.2.0.
fn start_with_released_acls(objects: &[&str]) -> Cluster {
    let cluster = Cluster::plan().masters(1).chunkservers(3).previous_level().start();
    gabion(&cluster, "mkdir -p /s3/data");
    for path in objects.iter().map(|path| format!("/s3{path}")) {
        cluster.gabion().args(["upload", "-", &path]).run_with(b"bytes").ok();
        Attributes::new(&cluster).update(&path, setting("s3.acl", "public-read"));
    }
    cluster
}

#[test]
fn an_acl_that_an_earlier_release_has_withdrawn_stays_withdrawn() {
    let (kept, withdrawn) = ("/data/kept", "/data/withdrawn");
    let cluster = start_with_released_acls(&[kept, withdrawn]);
    gabion(&cluster, "snapshot create /@released");
    let name = "s3.acl".to_owned();
    let removal = AttributeUpdate {
        changes: vec![AttributeChange::Remove { name }],
        ..AttributeUpdate::default()
    };
    Attributes::new(&cluster).update("/s3/data/withdrawn", removal);
    gabion_tests::released::finish_upgrade(&cluster);

    // The restore of release 0.4.0 sets every attribute that differs.
    Attributes::new(&cluster).update("/s3/data/withdrawn", setting("s3.acl", "public-read"));
    let s3 = Gateway::start(&cluster, &OPEN);
    assert_eq!([kept, withdrawn].map(|path| is_public(&s3, path)), [true, false]);
    drop(s3);

    // A gateway cannot tell these directories from one that it serves for the first time.
    for line in ["snapshot restore /s3@released", "cp -r /.snapshot/released/s3 /s3"] {
        gabion(&cluster, "rm -r --now /s3");
        gabion(&cluster, line);
        let s3 = Gateway::start(&cluster, &OPEN);
        s3.request("DELETE", "/data?policy").ok();
        assert!(!is_public(&s3, withdrawn), "{line}");
        with_acl(&s3, "/data/withdrawn?acl", "public-read").ok();
        assert!(is_public(&s3, withdrawn), "{line}");
    }
}

#[test]
fn an_acl_of_an_earlier_release_stays_valid_only_in_its_place() {
    let [kept, deleted, replaced, moved] = ["/data/kept", "/data/deleted", "/data/replaced", "/data/moved"];
    let cluster = start_with_released_acls(&[kept, deleted, replaced, moved]);
    gabion(&cluster, "snapshot create /s3@released");
    gabion_tests::released::finish_upgrade(&cluster);
    let s3 = Gateway::start(&cluster, &OPEN);
    assert_eq!(
        [kept, deleted, replaced, moved].map(|path| is_public(&s3, path)),
        [true; 4]
    );
    s3.request("DELETE", deleted).ok();
    gabion(&cluster, "trash restore /s3/data/deleted");
    put(&s3, replaced, "bytes");
    gabion(&cluster, "mv /s3/data/moved /s3/data/elsewhere");
    let s3 = restore(&cluster, "/s3@released");
    assert!(is_public(&s3, kept));
    for path in [deleted, replaced, moved, "/data/elsewhere"] {
        get(&s3, path);
        assert!(!is_public(&s3, path), "{path}");
    }
}

#[test]
fn an_object_that_returns_to_its_key_is_private() {
    let (cluster, s3) = start(&OPEN);
    let paths = [
        "removed",
        "moved",
        "replaced",
        "removed-directory/k",
        "moved-directory/k",
    ]
    .map(|key| format!("/data/{key}"));
    for path in &paths {
        with_acl(&s3, path, "public-read").ok();
        assert!(is_public(&s3, path), "{path}");
    }
    for name in ["removed", "removed-directory"] {
        gabion(&cluster, &format!("rm -r /s3/data/{name}"));
        gabion(&cluster, &format!("trash restore /s3/data/{name}"));
    }
    for name in ["moved", "moved-directory"] {
        gabion(&cluster, &format!("mv /s3/data/{name} /away"));
        gabion(&cluster, &format!("mv /away /s3/data/{name}"));
    }
    let files = Attributes::new(&cluster);
    files.link("/s3/data/replaced", "/link");
    put(&s3, "/data/replaced", "private");
    gabion(&cluster, "rm /s3/data/replaced");
    files.link("/link", "/s3/data/replaced");
    for path in &paths {
        // A change of something else does not renew the ACL.
        s3.request("DELETE", &format!("{path}?tagging")).ok();
        assert!(!is_public(&s3, path), "{path}");
        assert_eq!(get(&s3, &format!("{path}?acl")).all("Permission"), ["FULL_CONTROL"]);
        with_acl(&s3, &format!("{path}?acl"), "public-read").ok();
        assert!(is_public(&s3, path), "{path}");
    }

    // These objects get their keys by a rename, which must not count as a return.
    with_acl(&s3, "/data/long", "public-read")
        .body(vec![0; MIB as usize])
        .ok();
    copy(&s3, "data/long", "/data/copy")
        .header("x-amz-acl", "public-read")
        .ok();
    let begun = s3
        .request("POST", "/data/parts?uploads")
        .header("x-amz-acl", "public-read");
    let upload = &format!("/data/parts?uploadId={}", begun.ok().one("UploadId"));
    complete(&s3, upload, &[&put_part(&s3, upload, 1, "bytes")]).ok();
    assert_eq!(
        ["/data/long", "/data/copy", "/data/parts"].map(|path| is_public(&s3, path)),
        [true; 3]
    );
}

#[test]
fn a_key_that_returns_from_the_trash_is_void() {
    let (cluster, s3) = start_without_ages();
    let ann = s3.add_key(&["ann"]);
    gabion(&cluster, "rm /s3/.keys/ann");
    gabion(&cluster, "trash restore /s3/.keys/ann");
    assert!(!is_valid(&s3, &ann) && is_valid(&s3, &s3.key));
}

#[test]
fn a_bucket_that_returns_is_suspended_until_its_policy_is_confirmed() {
    let (cluster, s3) = start(&OPEN);
    let ann = &s3.add_key(&["ann", "--bucket", "data"]);
    put(&s3, "/data/k", "secret");
    let assert_suspended = |s3: &Gateway| {
        let read = s3.request("GET", "/data/k").key(ann);
        assert!(read.fails(403, "AccessDenied").one("Message").contains("Put or delete"));
        assert!(!is_public(s3, "/data/k") && !is_public(s3, "/data"));
        get(s3, "/data/k");
        s3.request("DELETE", "/data?policy").ok();
        read.ok();
        assert!(!is_public(s3, "/data/k") && !is_public(s3, "/data"));
    };
    gabion(&cluster, "snapshot create /s3@open");
    put_policy(&s3, &[statement("Deny", "ann", &["PutObject"], "/*")]).ok();
    gabion(&cluster, "rm -r --now /s3/data");
    assert_suspended(&restore(&cluster, "/s3@open"));

    with_acl(&s3, "/data/k?acl", "public-read").ok();
    with_acl(&s3, "/data?acl", "public-read").ok();
    put_policy(&s3, &[statement("Allow", "*", &["GetObject"], "/*")]).ok();
    assert!(is_public(&s3, "/data/k") && is_public(&s3, "/data"));
    gabion(&cluster, "rm -r /s3/data");
    gabion(&cluster, "trash restore /s3/data");
    // An anonymous request makes the gateway notice, even if it has the settings in its cache.
    assert!(!is_public(&s3, "/data/k"));
    assert_suspended(&s3);
}

#[test]
fn a_bucket_that_no_gateway_created_returns_suspended_too() {
    let cluster = Cluster::plan().masters(1).start();
    let s3 = Gateway::start(&cluster, &[]);
    gabion(&cluster, "mkdir /s3/data");
    let ann = &s3.add_key(&["ann", "--bucket", "data"]);
    put(&s3, "/data/k", "secret");
    let read = s3.request("GET", "/data/k").key(ann);
    read.ok();
    gabion(&cluster, "snapshot create /s3@open");
    put_policy(&s3, &[statement("Deny", "ann", &["GetObject"], "/*")]).ok();
    gabion(&cluster, "rm -r --now /s3/data");
    let restored = restore(&cluster, "/s3@open");
    let refused = restored.request("GET", "/data/k").key(ann).fails(403, "AccessDenied");
    assert!(refused.one("Message").contains("denies"));
    let refused = restored.request("PUT", "/data/k").key(ann).fails(403, "AccessDenied");
    assert!(refused.one("Message").contains("Put or delete"));
    s3.request("DELETE", "/data?policy").ok();
    read.ok();
}

#[test]
fn the_settings_of_an_earlier_release_work_and_are_protected() {
    let (cluster, _first) = start_without_ages();
    let s3 = Gateway::start(&cluster, &OPEN);
    gabion(&cluster, "rm -r /s3/data");
    s3.create_bucket("data");
    put(&s3, "/data/k", "bytes");
    let ann = s3.add_key(&["ann", "--policy-only"]);
    let store_policy = |who| {
        let policy = json!({ "Statement": statement("Allow", who, &["GetObject"], "/*") });
        Attributes::new(&cluster).update("/s3/data", setting("s3-bucket.policy", format!("data\n{policy}")));
    };
    store_policy("*");
    until("the policy applies", DEADLINE, || {
        is_public(&s3, "/data/k").then_some(())
    });
    gabion(&cluster, "snapshot create /s3@open");
    store_policy("ann");
    Gateway::start(&cluster, &[]).request("GET", "/data/k").key(&ann).ok();
    assert!(!is_public(&restore(&cluster, "/s3@open"), "/data/k"));

    // The earlier release has removed this ACL after the snapshot.
    gabion(&cluster, "mkdir /s3/listed");
    Attributes::new(&cluster).update("/s3/listed", setting("s3-bucket.acl", "listed\npublic-read"));
    gabion(&cluster, "snapshot create /s3@listed");
    let name = "s3-bucket.acl".to_owned();
    let removal = AttributeUpdate {
        changes: vec![AttributeChange::Remove { name }],
        ..AttributeUpdate::default()
    };
    Attributes::new(&cluster).update("/s3/listed", removal);
    let _upgraded = Gateway::start(&cluster, &[]);
    assert!(!is_public(&restore(&cluster, "/s3@listed"), "/listed"));
}

#[test]
fn a_public_acl_is_valid_only_where_and_while_it_was_given() {
    let (cluster, s3) = start(&OPEN);
    s3.create_bucket("other");
    for key in [
        "kept",
        "withdrawn",
        "replaced",
        "deleted",
        "moved",
        "renamed",
        "marker/",
    ] {
        with_acl(&s3, &format!("/data/{key}"), "public-read").ok();
    }
    gabion(&cluster, "snapshot create /s3@open");
    with_acl(&s3, "/data/withdrawn?acl", "private").ok();
    put(&s3, "/data/replaced", "private");
    put(&s3, "/data/marker/", "");
    s3.request("DELETE", "/data/deleted").ok();
    gabion(&cluster, "trash restore /s3/data/deleted");
    gabion(&cluster, "mv /s3/data/moved /s3/other/moved");
    gabion(&cluster, "mv /s3/data/renamed /s3/data/elsewhere");
    Attributes::new(&cluster).link("/s3/data/kept", "/s3/other/kept");
    assert!(!is_public(&s3, "/data/deleted"));

    let s3 = restore(&cluster, "/s3@open");
    assert!(is_public(&s3, "/data/kept"));
    let in_data = ["withdrawn", "replaced", "deleted", "elsewhere", "marker/"].map(|key| format!("/data/{key}"));
    for path in in_data
        .iter()
        .map(String::as_str)
        .chain(["/other/moved", "/other/kept"])
    {
        assert!(!is_public(&s3, path), "{path}");
        assert_eq!(get(&s3, &format!("{path}?acl")).all("Permission"), ["FULL_CONTROL"]);
    }
}

#[test]
fn a_change_of_one_hard_link_leaves_the_others_alone() {
    let (cluster, s3) = start(&OPEN);
    s3.create_bucket("other");
    let files = Attributes::new(&cluster);
    let tagging = "<Tagging><TagSet><Tag><Key>new</Key><Value/></Tag></TagSet></Tagging>";
    let describe = |path: &str| {
        let (found, tags) = (get(&s3, path), get(&s3, &format!("{path}?tagging")).all("Key"));
        let fixed = (found.text(), found.header("etag").to_owned());
        (
            fixed,
            (is_public(&s3, path), tags, found.header("x-amz-meta-a").to_owned()),
        )
    };
    let changes = [
        (with_acl(&s3, "/other/k?acl", "public-read"), (true, vec!["old"], "1")),
        (
            s3.request("PUT", "/other/k?tagging").body(tagging),
            (false, vec!["new"], "1"),
        ),
        (s3.request("DELETE", "/other/k?tagging"), (false, vec![], "1")),
        (
            copy(&s3, "other/k", "/other/k").header("x-amz-metadata-directive", "REPLACE"),
            (false, vec!["old"], ""),
        ),
    ];
    for (change, expected) in changes {
        let write = s3.request("PUT", "/data/k").header("x-amz-tagging", "old=");
        write.header("x-amz-meta-a", "1").body("bytes").ok();
        files.link("/s3/data/k", "/s3/other/k");
        let before = describe("/data/k");
        change.ok();
        assert_eq!(describe("/data/k"), before);
        let (fixed, (is_public, tags, metadata)) = describe("/other/k");
        assert_eq!(fixed, before.0);
        assert_eq!(
            (is_public, Vec::from_iter(tags.iter().map(String::as_str)), &*metadata),
            expected
        );
        s3.request("DELETE", "/other/k").ok();
    }

    // The link keeps its own ACL when it is separated, and the old file does not.
    with_acl(&s3, "/data/k?acl", "public-read").ok();
    files.link("/s3/data/k", "/s3/other/k");
    s3.request("DELETE", "/data/k?tagging").ok();
    assert!(is_public(&s3, "/data/k"));
    gabion(&cluster, "rm /s3/data/k");
    files.link("/s3/other/k", "/s3/data/k");
    assert!(!is_public(&s3, "/data/k"));

    // Neither does a file whose public link was deleted.
    with_acl(&s3, "/data/deleted", "public-read").ok();
    files.link("/s3/data/deleted", "/backup");
    s3.request("DELETE", "/data/deleted").ok();
    files.link("/backup", "/s3/data/deleted");
    assert!(!is_public(&s3, "/data/deleted"));
}

#[test]
fn a_key_cannot_publish_what_it_is_denied() {
    let (_cluster, s3) = start(&OPEN);
    let ann = &s3.add_key(&["ann", "--bucket", "data"]);
    for key in ["secret/k", "open"] {
        put(&s3, &format!("/data/{key}"), "bytes");
    }
    let begun = s3
        .request("POST", "/data/secret/parts?uploads")
        .header("x-amz-acl", "public-read");
    let upload = &format!("/data/secret/parts?uploadId={}", begun.key(ann).ok().one("UploadId"));
    let part = &put_part(&s3, upload, 1, "bytes");
    let policy = [
        statement("Deny", "ann", &["GetObject"], "/secret/*"),
        statement("Deny", "ann", &["ListBucket"], ""),
        statement("Allow", "ann", &["PutBucketAcl"], ""),
    ];
    put_policy(&s3, &policy).ok();
    for request in [
        with_acl(&s3, "/data/secret/k?acl", "public-read"),
        with_acl(&s3, "/data/secret/new", "public-read"),
        with_acl(&s3, "/data?acl", "public-read"),
        complete(&s3, upload, &[part]),
    ] {
        request.key(ann).fails(403, "AccessDenied");
    }
    assert!(!is_public(&s3, "/data/secret/k") && !is_public(&s3, "/data"));
    with_acl(&s3, "/data/secret/k?acl", "private").key(ann).ok();
    with_acl(&s3, "/data/open?acl", "public-read").key(ann).ok();

    // An upload that began before a block cannot bypass it.
    let block = BLOCK.replace("<IgnorePublicAcls>true", "<IgnorePublicAcls>false");
    s3.request("PUT", "/data?publicAccessBlock").body(block).ok();
    complete(&s3, upload, &[part]).fails(403, "AccessDenied");
}

#[test]
fn a_new_key_inherits_the_denials_of_its_name_but_not_the_grants() {
    let (_cluster, s3) = start(&[]);
    put(&s3, "/data/k", "bytes");
    let first = s3.add_key(&["ann", "--policy-only"]);
    let policy = put_policy(
        &s3,
        &[
            statement("Allow", "ann", &["GetObject", "PutObject"], "/*"),
            statement("Deny", "ann", &["DeleteObject"], "/*"),
        ],
    );
    policy.ok();
    let mut running = admitted(s3.request("PUT", "/data/k").key(&first).announce(4));
    s3.keys().args(["remove", "ann"]).run().ok();
    let second = &s3.add_key(&["ann", "--bucket", "other"]);
    running.write("late");
    running.response().fails(403, "InvalidAccessKeyId");

    let read = s3.request("GET", "/data/k").key(second);
    assert!(read.fails(403, "AccessDenied").one("Message").contains("earlier key"));
    let denial = s3.request("DELETE", "/data/k").key(second).fails(403, "AccessDenied");
    assert!(denial.one("Message").contains("denies"));
    policy.ok();
    assert_eq!(read.ok().text(), "bytes");
}

#[test]
fn a_new_bucket_does_not_inherit_the_uploads_of_its_name() {
    let (cluster, s3) = start(&[]);
    s3.create_bucket("older");
    let [current, released] = [(); 2].map(|()| begin_upload(&s3, "/data/k"));
    let directory = format!("/s3/.uploads/data/{}", released.split_once('=').unwrap().1);
    let name = "s3.upload.bucket".to_owned();
    let as_released = AttributeUpdate {
        changes: vec![AttributeChange::Remove { name }],
        ..AttributeUpdate::default()
    };
    Attributes::new(&cluster).update(&directory, as_released);
    let parts = [&current, &released].map(|upload| put_part(&s3, upload, 1, "secret"));
    gabion(&cluster, "mv /s3/data /s3/renamed");
    s3.create_bucket("data");
    assert_eq!(get(&s3, "/data?uploads").all("Key"), [""; 0]);
    for (upload, part) in [&current, &released].into_iter().zip(&parts) {
        complete(&s3, upload, &[part]).fails(404, "NoSuchUpload");
    }
    gabion(&cluster, "rm -r /s3/data");
    gabion(&cluster, "mv /s3/older /s3/data");
    complete(&s3, &current, &[&parts[0]]).fails(404, "NoSuchUpload");
}

#[test]
fn a_deleted_lifecycle_rule_stays_deleted() {
    let (cluster, s3) = start(&[]);
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
                 <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    s3.request("PUT", "/data?lifecycle").body(rules).ok();
    gabion(&cluster, "snapshot create /s3@expiring");
    s3.request("DELETE", "/data?lifecycle").ok();
    for change in ["mkdir /s3/data/newer", "rm -r /s3/data"] {
        gabion(&cluster, change);
        let s3 = restore(&cluster, "/s3@expiring");
        s3.request("GET", "/data?lifecycle")
            .fails(404, "NoSuchLifecycleConfiguration");
    }
}

#[test]
fn the_copy_of_an_old_version_to_its_key_allows_no_more_than_either_version() {
    let (cluster, s3) = start(&[]);
    gabion(&cluster, "versions enable /s3/data");
    for (key, old, new, is_deleted) in [("a", "600", "644", false), ("b", "644", "600", true)] {
        let target = &format!("/data/{key}");
        let first = s3
            .request("PUT", target)
            .body("old")
            .ok()
            .header("x-amz-version-id")
            .to_owned();
        gabion(&cluster, &format!("chmod {old} /s3{target}"));
        put(&s3, target, "new");
        gabion(&cluster, &format!("chmod {new} /s3{target}"));
        if is_deleted {
            s3.request("DELETE", target).ok();
        }
        copy(&s3, &format!("data/{key}?versionId={first}"), target).ok();
        assert_eq!(cluster.stat(&format!("/s3{target}")).unwrap().mode, 0o600, "{key}");
    }
}

#[test]
fn an_expired_object_is_private_when_it_is_restored() {
    let (cluster, s3) = start(&OPEN);
    with_acl(&s3, "/data/k", "public-read").ok();
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
                 <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
    s3.request("PUT", "/data?lifecycle").body(rules).ok();
    let _expiring = Gateway::start(&cluster, &[]);
    until("the object expires", DEADLINE, || {
        cluster.names("/s3/data").is_empty().then_some(())
    });
    s3.request("DELETE", "/data?lifecycle").ok();
    gabion(&cluster, "trash restore /s3/data/k");
    get(&s3, "/data/k");
    assert!(!is_public(&s3, "/data/k"));
}
