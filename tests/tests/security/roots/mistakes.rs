//! A step that is left out or done wrong is reported, and locks nobody out.

use gabion_tests::Cluster;

use super::{
    CONFLICT, NEW, OLD, configure, create_next_root, give_new_key, give_roots, master_tool, status, try_to_retire,
};
use crate::security::{DENIED, User, operate};

#[test]
fn a_retirement_is_refused_until_every_step_is_done() {
    let mut cluster = Cluster::plan().start();
    let nothing = try_to_retire(&cluster).ok();
    assert!(nothing.stderr.contains("nothing to change"), "{nothing}");
    let [ann, bob] = ["ann", "bob"].map(|name| User::new(&cluster, "client", name));
    create_next_root(&cluster);
    give_roots(&mut cluster, "m1", &[NEW, OLD]);
    try_to_retire(&cluster).fails(CONFLICT, &["m2 does not have root key 2"]);

    let again = format!("keys next --root {OLD} --out other.key");
    master_tool(&cluster, &again).run().ok();
    give_roots(&mut cluster, "m2", &["other.key", OLD]);
    let problems = status(&cluster)["problems"].to_string();
    for words in ["m1 and m2 have different keys", "m3 does not have root key 2"] {
        assert!(problems.contains(words), "{problems}");
    }
    give_roots(&mut cluster, "m3", &[NEW, OLD]);
    try_to_retire(&cluster).fails(CONFLICT, &["different keys as root key 2"]);
    give_roots(&mut cluster, "m2", &[NEW, OLD]);

    give_new_key(&mut cluster, "c2");
    try_to_retire(&cluster).fails(CONFLICT, &["do not use root key 2 yet: c1, c3"]);
    give_new_key(&mut cluster, "c1");
    // A revoked chunkserver or client is no obstacle.
    operate(&cluster, "admin key revoke c3 --role chunkserver --apply");
    try_to_retire(&cluster).fails(CONFLICT, &["your own key"]);

    cluster.reissue_keys();
    ann.may(&cluster, "list /");
    bob.may(&cluster, "list /");
    operate(&cluster, "admin key revoke bob --role client --apply");
    let unforced = cluster.operator().args(["admin", "root", "retire", "--apply"]).run();
    let unforced = unforced.fails(CONFLICT, &["client ann", "--force"]);
    for name in ["bob", "probe"] {
        assert!(!unforced.stderr.contains(name), "{unforced}");
    }
    let by_client = cluster.gabion().args(["admin", "root", "retire", "--force", "--apply"]);
    by_client.run().fails(DENIED, &["WRONG_ROLE"]);
    let plan = operate(&cluster, "admin root retire --force");
    assert!(
        plan.stderr.contains("client ann") && plan.stderr.contains("--apply"),
        "{plan}"
    );
    assert_eq!(status(&cluster)["oldest"], 1);
    let retire = "admin root retire --force --apply -o json";
    assert_eq!(operate(&cluster, retire).json()["changed"], true);
    assert_eq!(operate(&cluster, retire).json()["changed"], false);

    let check = |files: &[&str]| {
        configure(&cluster, "m1", files);
        cluster.server_tool("m1").arg("--check-config").run()
    };
    assert!(
        check(&[NEW, OLD])
            .ok()
            .stderr
            .contains("previous_key_file has no effect")
    );
    check(&[OLD]).fails(DENIED, &[OLD, "has been retired"]);
}

#[test]
fn unsuitable_key_files_are_named() {
    let cluster = Cluster::plan().masters(1).prepare();
    create_next_root(&cluster);
    master_tool(&cluster, "keys new --out foreign.key").run().ok();
    for (files, words) in [
        ([NEW, "missing.key"], ["missing.key", "previous_key_file"]),
        ([NEW, "foreign.key"], ["foreign.key", "different clusters"]),
        ([NEW, "client.key"], ["client.key", "root"]),
        ([OLD, NEW], [OLD, "not older"]),
        ([NEW, NEW], [NEW, "not older"]),
    ] {
        configure(&cluster, "m1", &files);
        cluster
            .server_tool("m1")
            .arg("--check-config")
            .run()
            .fails(DENIED, &words);
        cluster.server_tool("m1").run().fails(DENIED, &words);
    }
    let as_client = cluster.gabion().env("GABION_KEY_FILE", cluster.path().join(NEW));
    as_client.args(["list", "/"]).run().fails(DENIED, &[NEW, "root"]);
    let over_itself = master_tool(&cluster, &format!("keys next --root {NEW} --out {NEW}"));
    over_itself.run().fails(CONFLICT, &["never overwritten"]);
}
