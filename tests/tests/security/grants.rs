//! Everyday commands work inside a key's grants, and are denied outside them.

use gabion_object_store::GabionStore;
use gabion_tests::cluster::fs_path;
use gabion_tests::load::connect;
use gabion_tests::{Cluster, MIB, content};
use object_store::ObjectStoreExt as _;
use object_store::multipart::MultipartStore as _;

use super::{DENIED, User, operate, two_teams};

/// Runs one of each kind of command as the Ann of [`two_teams`]. The programs of earlier releases know all of them.
pub(super) fn everyday_work(cluster: &Cluster, ann: &User) {
    let (tree, back) = (cluster.scratch("tree"), cluster.scratch("back"));
    std::fs::create_dir_all(tree.join("sub")).unwrap();
    content::file(&tree.join("sub/small"), 1, 100);
    content::file(&tree.join("large"), 2, 3 * MIB);
    let (local, copy) = (tree.display(), back.display());
    for line in [
        &format!("sync {local} gabion:/teams/a"),
        &format!("upload -r {local} /teams/a"),
        &format!("download -r /teams/a/tree {copy}"),
        "mkdir -p /teams /teams/a /teams/a/d/e",
        "upload - /teams/a/d/f",
        "append - /teams/a/d/f",
        "truncate 6 /teams/a/d/f",
        "chmod 600 /teams/a/d/f",
        "xattr set /teams/a/d/f user.k v",
        "cp /shared/notes /teams/a/notes",
        "cp -r /teams/a/d /teams/a/d2",
        "ln -s /shared/notes /teams/a/link",
        "snapshot create /teams/a@then",
        "mv /teams/a/d2 /teams/a/d3",
        "rm -r /teams/a/d3",
        "trash restore /teams/a/d3",
        "snapshot restore /teams/a@then --delete",
        "trash empty --force",
        "snapshot rm /teams/a@then",
        "stat / /teams /teams/a",
        "quota get /teams/a",
        "chunks /teams/a/large",
        "du /teams/a",
        "df",
        "tree /",
    ] {
        ann.may(cluster, line);
    }
    assert!(content::same(&tree.join("large"), &back.join("large")));
    assert_eq!(ann.may(cluster, "cat /teams/a/d/f /teams/a/link"), "texttetext");
    assert_eq!(ann.may(cluster, "list -1 /teams"), "a\n");
    assert!(!ann.may(cluster, "find /").contains("/teams/b"));
    for line in [
        "list /teams/b",
        "cat /teams/b/secret",
        "cp /teams/b/secret /teams/a/",
        "upload - /shared/new",
        "append - /shared/notes",
        "mv /teams/a/notes /shared/mine",
        "mv /teams/a /teams/c",
        "rm -r /teams/a",
        "mkdir -p /teams/c/d",
        "snapshot create /shared@then",
    ] {
        ann.may_not(cluster, line);
    }
    assert_eq!(cluster.names("/shared"), ["notes"]);
    assert_eq!(cluster.stat("/shared/notes").unwrap().length, 4);
}

#[test]
fn a_confined_key_does_everyday_work() {
    let cluster = Cluster::plan().start();
    let (ann, bob) = two_teams(&cluster);
    everyday_work(&cluster, &ann);
    let own = "key     ann\nrole    client\nread    /shared\nmanage  /teams/a\n";
    assert_eq!(ann.may(&cluster, "whoami"), own);
    ann.may(&cluster, "admin status");
    ann.may_not(&cluster, "admin key list");
    ann.may_not(&cluster, "admin audit");
    let denial = ann.tool(&cluster, "rm /shared/notes").run();
    denial.fails(DENIED, &["ann", "/shared/notes", "write"]);

    // A pattern matches only what the key can see, and one denial does not end a command with several paths.
    assert_eq!(ann.may(&cluster, "cat /*/notes /teams/*/notes"), "texttext");
    ann.may_not(&cluster, "cat /teams/b/*");
    let partly = ann.tool(&cluster, "rm /shared/notes /teams/a/notes").run();
    partly.fails(8, &["WRONG_ROLE"]);

    bob.may(&cluster, "rm /teams/b/secret");
    let trash = ann.tool(&cluster, "trash list -o json").run().ok().json();
    assert_eq!(trash["entries"][0]["path"], "/teams/a/notes");
    let totals = ["total_entries", "total_bytes", "total_files"].map(|name| trash[name].as_u64());
    assert_eq!(totals, [Some(1), Some(4), None], "{trash}");

    // The parts of an upload are stored beside the store, so the store lies below the granted directory.
    cluster.runtime().block_on(async {
        let client = connect(&ann.0).await;
        let store = GabionStore::open(client.clone(), &fs_path("/teams/a/d")).await.unwrap();
        let key = "x/y".into();
        let id = store.create_multipart(&key).await.unwrap();
        let part = store.put_part(&key, &id, 0, "part".into()).await.unwrap();
        store.complete_multipart(&key, &id, vec![part]).await.unwrap();
        store.delete(&key).await.unwrap();
        let shared = GabionStore::open(client, &fs_path("/shared")).await.unwrap();
        let denied = shared.put(&key, "no".into()).await;
        assert!(
            matches!(denied, Err(object_store::Error::PermissionDenied { .. })),
            "{denied:?}"
        );
    });
    cluster.assert_masters_agree();
}

#[test]
fn grants_and_the_default_change_only_with_apply() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    let new = User::new(&cluster, "client", "new");
    for (change, user, line, is_allowed_afterwards) in [
        ("default none", &new, "cat /shared/notes", false),
        ("default full", &new, "cat /shared/notes", true),
        ("grant ann,new /teams/b --read", &ann, "cat /teams/b/secret", true),
        ("withdraw new /teams/b", &new, "cat /teams/b/secret", false),
        ("grant ann /teams/a --read", &ann, "touch /teams/a/f", false),
    ] {
        for (flag, is_allowed) in [("", !is_allowed_afterwards), (" --apply", is_allowed_afterwards)] {
            let plan = operate(&cluster, &format!("admin key {change} -o json{flag}")).json();
            assert_eq!(plan["changed"], !flag.is_empty(), "{plan}");
            let expected = if is_allowed { 0 } else { DENIED };
            user.tool(&cluster, line).run().fails(expected, &[]);
        }
        let again = operate(&cluster, &format!("admin key {change} --apply"));
        assert!(again.stderr.contains("nothing to change"), "{again}");
    }
    // A key without its last grant does not return to the default.
    new.tool(&cluster, "whoami").run().fails(0, &["no access"]);
    new.may_not(&cluster, "cat /shared/notes");
    let missing = cluster
        .operator()
        .args("admin key grant ann /none --read --apply".split(' '));
    missing.run().fails(3, &["/none"]);
}

#[test]
fn a_symlink_out_of_the_grants_is_not_excluded_by_a_pattern_for_files() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "ln -s /teams/b /teams/a/link");
    let (patterns, copy) = ("--include */ --include secret --exclude *", cluster.scratch("copy"));
    ann.may_not(
        &cluster,
        &format!("download -r -L {patterns} /teams/a {}", copy.display()),
    );
}

#[test]
fn the_copy_of_a_directory_above_the_grants_has_its_real_mode() {
    use std::os::unix::fs::MetadataExt as _;
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    ann.may(&cluster, "upload --parents - /teams/a/read-only/f");
    operate(&cluster, "chmod 555 /teams/a/read-only");
    operate(&cluster, "chmod 710 /teams");
    for (number, command) in ["download -r ", "download -r --preserve ", "sync -a gabion:"]
        .iter()
        .enumerate()
    {
        let copy = cluster.path().join(format!("copy{number}"));
        ann.may(&cluster, &format!("{command}/teams {}", copy.display()));
        let others = |at: &str| copy.join(at).metadata().unwrap().mode() & 0o077;
        assert_eq!([others("."), others("a/read-only")], [0o010, 0o055], "{command}");
    }
}
