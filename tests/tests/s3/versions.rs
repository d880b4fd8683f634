//! Versions together with the other features of the gateway.

use gabion_client::versions::version_position;
use gabion_tests::s3::{Gateway, encode};
use gabion_tests::{Cluster, DEADLINE, until};

use super::{
    begin_upload, complete, copy, delete_many, get, part, put, put_policy, set_versioning, start_alone, statement,
    version_of,
};

/// Checks that the keys at and below `archive` are invalid, rather than forbidden.
fn assert_reserved(s3: &Gateway, archive: &str) {
    for path in ["/x", "/x/", "/x/y"].map(|rest| format!("{archive}{rest}")) {
        s3.request("PUT", &path).fails(400, "InvalidArgument");
        copy(s3, "data/d/k", &path).fails(400, "InvalidArgument");
        s3.request("DELETE", &path).ok();
    }
    assert_eq!(s3.request("PUT", archive).send().status, 400);
}

#[test]
fn an_old_version_keeps_its_attributes_and_needs_its_own_permission() {
    let (cluster, s3) = start_alone(&["--allow-anonymous"]);
    set_versioning(&s3, "Enabled").ok();
    let first = s3.request("PUT", "/data/d/k").body("old").header("x-amz-meta-a", "1");
    let id = version_of(first.header("x-amz-acl", "public-read"));
    let (old, etag) = (
        &format!("/data/d/k?versionId={id}"),
        get(&s3, "/data/d/k").header("etag").to_owned(),
    );
    assert_eq!(s3.request("GET", old).anonymous().ok().text(), "old");
    let replaced = version_of(copy(&s3, "data/d/k", "/data/d/k").header("x-amz-metadata-directive", "REPLACE"));
    cluster
        .gabion()
        .args(["append", "-", "/s3/data/d/k"])
        .run_with(b"er")
        .ok();
    assert_eq!(get(&s3, "/data?versions").all("VersionId")[1..], [replaced, id.clone()]);

    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    assert_eq!(version_of(s3.request("PUT", &format!("{old}&tagging")).body(tags)), id);
    assert_eq!(get(&s3, "/data/d/k?tagging").all("Key"), [""; 0]);
    assert_eq!(
        copy(&s3, old, "/data/copy").ok().header("x-amz-copy-source-version-id"),
        id
    );
    for path in [old.as_str(), "/data/copy"] {
        let found = get(&s3, path);
        assert_eq!(
            ["etag", "x-amz-meta-a", "x-amz-tagging-count"].map(|name| found.header(name)),
            [etag.as_str(), "1", "1"]
        );
    }
    let upload = &begin_upload(&s3, "/data/parts");
    let copied = copy(&s3, old, &format!("{upload}&partNumber=1")).ok().one("ETag");
    let completion = complete(&s3, upload, &[&part(1, &copied)]);
    assert_eq!(
        version_of(completion.clone()),
        version_of(completion),
        "a retry adds no version"
    );
    assert_eq!(get(&s3, "/data/parts").text(), "old");

    let marker = version_of(s3.request("DELETE", "/data/d/k").header("x-amz-if-match-size", 5));
    let denials = [&id, &marker, "null"].map(|id| {
        let request = s3.request("GET", &format!("/data/d/k?versionId={id}"));
        request.anonymous().fails(403, "AccessDenied").one("Message")
    });
    assert!(denials.iter().all(|denial| *denial == denials[0]), "{denials:?}");
    copy(&s3, &format!("data/d/k?versionId={marker}"), "/data/copy").fails(400, "InvalidRequest");
    s3.request("PUT", "/data/d/k").header("if-none-match", "*").ok();
    s3.request("GET", "/data/d/k?versionId=null")
        .fails(404, "NoSuchVersion");
    s3.request("DELETE", "/data/d/k?versionId=null").ok();
    s3.request("DELETE", old)
        .header("x-amz-if-match-size", 5)
        .fails(412, "PreconditionFailed");
    s3.request("PUT", "/data/a%01b").fails(400, "InvalidArgument");
    s3.request("DELETE", "/data/a%01b").ok();
    let longest = &format!("data/{}", "n".repeat(255));
    s3.request("PUT", &format!("/{longest}")).ok();
    s3.request("DELETE", &format!("/{longest}")).ok();
    let ids = get(&s3, "/data?versions&prefix=n").all("VersionId");
    assert_eq!(ids.len(), 2);
    let copies = ids.iter().map(|id| {
        copy(&s3, &format!("{longest}?versionId={id}"), "/data/copy")
            .send()
            .status
    });
    assert_eq!(copies.filter(|status| *status == 200).count(), 1);

    let position = version_position("d/k", u64::from_str_radix(&id, 16).unwrap());
    s3.request("GET", &encode(&format!("/data/.versions/{position}")))
        .fails(404, "NoSuchKey");
    assert_reserved(&s3, "/data/.versions");
    s3.request("POST", "/data/.versions/x?uploads")
        .fails(400, "InvalidArgument");
    for query in [
        "prefix=.versions/",
        "prefix=.versions/d/&versions",
        "prefix=.ver&delimiter=/",
    ] {
        let page = get(&s3, &format!("/data?{query}"));
        assert_eq!((page.all("Key").len(), page.all("Prefix").len()), (0, 1), "{query}");
    }

    let [current, archivist] = ["current", "archivist"].map(|name| s3.add_key(&[name, "--policy-only"]));
    let denied = s3.add_key(&["denied", "--bucket", "data"]);
    put_policy(
        &s3,
        &[
            statement(
                "Allow",
                "current",
                &["GetObject", "GetObjectTagging", "PutObject", "DeleteObject"],
                "/*",
            ),
            statement("Allow", "archivist", &["GetObjectVersion", "DeleteObjectVersion"], "/*"),
            statement(
                "Deny",
                "denied",
                &["GetObject", "GetObjectTagging", "DeleteObject"],
                "/*",
            ),
        ],
    )
    .ok();
    let object = format!("<Delete><Object><Key>d/k</Key><VersionId>{id}</VersionId></Object></Delete>");
    let delete = || s3.request("POST", "/data?delete").body(&object);
    for key in [&current, &denied] {
        let untagged = copy(&s3, old, "/data/copy").header("x-amz-tagging-directive", "REPLACE");
        for request in [
            s3.request("GET", old),
            s3.request("GET", &format!("{old}&tagging")),
            s3.request("DELETE", old),
            untagged,
        ] {
            request.key(key).fails(403, "AccessDenied");
        }
        assert_eq!(delete().key(key).ok().one("Code"), "AccessDenied");
    }
    s3.request("GET", old).anonymous().fails(403, "AccessDenied");
    assert_eq!(get(&s3, &format!("{old}&acl")).all("Permission"), ["FULL_CONTROL"]);
    assert_eq!(s3.request("GET", old).key(&archivist).ok().text(), "old");
    delete().key(&archivist).ok();
    s3.request("GET", old).fails(404, "NoSuchVersion");
}

#[test]
fn lifecycle_rules_remove_only_surplus_versions_that_are_not_locked() {
    let (cluster, s3) = start_alone(&[]);
    s3.request("PUT", "/vault")
        .header("x-amz-bucket-object-lock-enabled", true)
        .ok();
    let write = |key: &str, hold| {
        version_of(
            s3.request("PUT", &format!("/vault/{key}"))
                .header("x-amz-object-lock-legal-hold", hold),
        )
    };
    let [held, _, _, newest] = ["ON", "OFF", "OFF", "OFF"].map(|hold| write("count", hold));
    let marker = version_of(s3.request("DELETE", "/vault/count"));
    let [older, current] = ["OFF"; 2].map(|hold| write("young", hold));
    put(&s3, "/vault/expired", "x");
    for lone in ["/vault/lone", "/vault/z/lone"] {
        s3.request("DELETE", lone).ok();
    }
    let rules = [
        ("count", "NoncurrentVersionExpiration", "NewerNoncurrentVersions", "1"),
        ("", "NoncurrentVersionExpiration", "NoncurrentDays", "1"),
        ("", "Expiration", "ExpiredObjectDeleteMarker", "true"),
        ("expired", "Expiration", "Date", "2020-01-01T00:00:00Z"),
    ];
    let rules = rules.map(|(prefix, action, name, value)| {
        let action = format!("<{action}><{name}>{value}</{name}></{action}>");
        format!("<Rule><Status>Enabled</Status><Prefix>{prefix}</Prefix>{action}</Rule>")
    });
    let document = format!("<LifecycleConfiguration>{}</LifecycleConfiguration>", rules.concat());
    let configure = || s3.request("PUT", "/vault?lifecycle");
    configure()
        .body(document.replace("Days>1", "Days>0"))
        .fails(400, "InvalidArgument");
    configure().body(document).ok();

    let expiring = Gateway::start(&cluster, &[]);
    until("the pass has ended", DEADLINE, || {
        expiring.process.log().contains("removed expired objects").then_some(())
    });
    let ids = |prefix: &str| get(&s3, &format!("/vault?versions&prefix={prefix}")).all("VersionId");
    assert_eq!(ids("count"), [marker, newest, held]);
    assert_eq!(ids("young"), [current, older]);
    assert_eq!([ids("expired").len(), ids("").len()], [2, 7]);
    assert_eq!(get(&s3, "/vault").all("Key"), ["young"]);
}

#[test]
fn each_write_through_two_gateways_leaves_one_version_although_the_leader_is_killed() {
    let mut cluster = Cluster::plan().masters(3).chunkservers(3).start();
    let gateways = [(); 2].map(|()| Gateway::start(&cluster, &[]));
    let s3 = &gateways[0];
    s3.create_bucket("data");
    set_versioning(s3, "Enabled").ok();
    let ids = || get(s3, "/data?versions").all("VersionId");
    let mut written = std::thread::scope(|scope| {
        let writers = [0, 1, 2, 3].map(|writer| {
            let s3 = &gateways[writer % 2];
            let write = move |number| {
                let content = format!("{writer}-{number}");
                (version_of(s3.request("PUT", "/data/k").body(&content)), content)
            };
            scope.spawn(move || Vec::from_iter((0..25).map(write)))
        });
        until("the writers have begun", DEADLINE, || (!ids().is_empty()).then_some(()));
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        writers.map(|writer| writer.join().unwrap()).concat()
    });
    written.sort();
    assert_eq!(ids(), Vec::from_iter(written.iter().rev().map(|(id, _)| id.clone())));
    for (id, content) in written {
        assert_eq!(get(s3, &format!("/data/k?versionId={id}")).text(), content);
    }
}

#[test]
fn a_bucket_reports_no_ids_for_a_versioned_subdirectory() {
    let (cluster, s3) = start_alone(&[]);
    put(&s3, "/data/d/k", "old");
    cluster.operator().args(["versions", "enable", "/s3/data/d"]).run().ok();
    assert_eq!(s3.request("PUT", "/data/d/k").ok().header("x-amz-version-id"), "");
    assert_eq!(get(&s3, "/data?versions").all("VersionId"), ["null"]);
    assert_reserved(&s3, "/data/d/.versions");
}

#[test]
fn deleting_a_missing_key_neither_fails_on_a_full_quota_nor_exceeds_it() {
    let (cluster, s3) = start_alone(&[]);
    set_versioning(&s3, "Enabled").ok();
    put(&s3, "/data/k", "x");
    cluster
        .operator()
        .args(["quota", "set", "/s3/data", "--entries", "1"])
        .run()
        .ok();
    for path in ["/data/missing", "/data/k", "/data/k"] {
        s3.request("DELETE", path).ok();
    }
    assert_eq!(delete_many(&s3, &["a/b", "k"]).ok().all("Code"), [""; 0]);
    assert_eq!(get(&s3, "/data?versions").all("Key"), ["k", "k"]);
}

#[test]
fn only_an_object_that_stays_keeps_an_old_version_from_its_key() {
    let (cluster, s3) = start_alone(&[]);
    set_versioning(&s3, "Enabled").ok();
    let undo = |marker: &str| s3.request("DELETE", &format!("/data/a?versionId={marker}"));
    put(&s3, "/data/a", "old");
    let marker = version_of(s3.request("DELETE", "/data/a"));
    // The directories above it count as implicit, so they give way.
    cluster.gabion().args(["mkdir", "-p", "/s3/data/a/empty/x"]).run().ok();
    cluster.gabion().args(["rm", "-r", "/s3/data/a/empty/x"]).run().ok();
    undo(&marker).ok();
    assert_eq!(get(&s3, "/data/a").text(), "old");

    let marker = version_of(s3.request("DELETE", "/data/a"));
    let below = version_of(s3.request("PUT", "/data/a/b"));
    undo(&marker).fails(409, "OperationAborted");
    // The missing versions fill the window of concurrent deletions, so the marker is tried first.
    let object = |key: &str, id: &str| format!("<Object><Key>{key}</Key><VersionId>{id}</VersionId></Object>");
    let objects = [
        object("a", &marker),
        object("missing", "null").repeat(40),
        object("a/b", &below),
    ]
    .concat();
    let request = s3
        .request("POST", "/data?delete")
        .body(format!("<Delete>{objects}</Delete>"));
    assert_eq!(request.ok().all("Message"), [""; 0]);
    assert_eq!(get(&s3, "/data").all("Key"), ["a"]);
}

#[test]
fn a_gateway_that_bypasses_the_trash_does_so_in_a_suspended_bucket_too() {
    let (cluster, s3) = start_alone(&[]);
    set_versioning(&s3, "Suspended").ok();
    put(&s3, "/data/k", "only");
    let restore = || cluster.gabion().args(["trash", "restore", "/s3/data/k"]).run();
    s3.request("DELETE", "/data/k").ok();
    restore().ok();
    let deleted = Gateway::start(&cluster, &["--now"]).request("DELETE", "/data/k").ok();
    assert_eq!(deleted.header("x-amz-delete-marker"), "true");
    assert_ne!(restore().code(), 0);
}

#[test]
fn an_object_that_was_deleted_twice_comes_back() {
    let (cluster, s3) = start_alone(&[]);
    set_versioning(&s3, "Enabled").ok();
    put(&s3, "/data/d/k", "bytes");
    for restore in ["trash restore -p /s3/data/d/k", "trash restore -r /s3/data"] {
        for _ in 0..2 {
            s3.request("DELETE", "/data/d/k").ok();
        }
        cluster.gabion().args(restore.split(' ')).run().ok();
        assert_eq!(get(&s3, "/data/d/k").text(), "bytes", "{restore}");
    }
}
