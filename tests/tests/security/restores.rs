//! A team can restore its directory from the snapshots and versions of a parent, once an operator allows it.

use gabion_tests::Cluster;
use gabion_tests::cluster::fs_path;
use gabion_tests::load::connect;

use super::{User, operate, two_teams};

#[test]
fn a_team_restores_its_directory_once_it_has_the_history() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "versions enable /teams");
    ann.may(&cluster, "upload --parents - /teams/a/d/f");
    operate(&cluster, "snapshot create /teams@s");
    let written = jiff::Timestamp::now();
    let versions = operate(&cluster, "versions list /teams/a/d/f -o json").json();
    let id = versions["versions"][0]["version"].as_str().unwrap();
    let restores = [
        "snapshot restore /teams/a@s".to_owned(),
        format!("versions restore /teams/a/d/f {id}"),
        format!("versions restore /teams/a --at {written}"),
    ];
    ann.may(&cluster, "rm -r /teams/a/d");
    for line in &restores {
        assert_ne!(ann.tool(&cluster, line).run().code(), 0, "{line}");
    }
    operate(&cluster, "admin key grant ann /teams/a --write --history --apply");
    assert!(
        ann.may(&cluster, "whoami")
            .contains("write   /teams/a\nhistory /teams/a\n")
    );
    assert!(ann.may(&cluster, "snapshot list").contains("/teams@s"));
    for line in &restores {
        ann.may(&cluster, line);
        assert_eq!(ann.may(&cluster, "cat /teams/a/d/f"), "text", "{line}");
        ann.may(&cluster, "rm -r /teams/a/d");
    }
    ann.may_not(&cluster, "cat /teams/.snapshot/s/b/secret");
    operate(&cluster, "admin key withdraw ann /teams/a --history --apply");
    ann.may_not(&cluster, "cat /teams/.snapshot/s/a/d/f");
    ann.may(&cluster, "ls /teams/a");
}

#[test]
fn a_sync_keeps_its_copy_of_the_snapshots_that_the_key_has_lost() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    ann.may(&cluster, "upload - /teams/a/f");
    operate(&cluster, "snapshot create /teams@monday");
    operate(&cluster, "snapshot create /teams/a@own");
    let copy = cluster.path().join("copy");
    let sync = format!("sync --delete gabion:/teams/a/.snapshot {}", copy.display());
    for (change, is_kept) in [
        ("grant ann /teams/a --manage --history", true),
        ("withdraw ann /teams/a --history", true),
        ("forget ann", false),
    ] {
        operate(&cluster, &format!("admin key {change} --apply"));
        ann.may(&cluster, &sync);
        assert_eq!(copy.join("monday/f").exists(), is_kept, "{change}");
    }
}

#[test]
fn a_team_restores_its_directory_although_the_trash_has_a_former_one() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "versions enable /teams");
    operate(&cluster, "admin key grant ann /teams/a --write --history --apply");
    ann.may(&cluster, "upload --parents - /teams/a/d/f");
    operate(&cluster, "snapshot create /teams@s");
    let written = jiff::Timestamp::now();
    operate(&cluster, "rm -r /teams/a");
    operate(&cluster, "snapshot restore /teams/a@s");
    operate(&cluster, "admin key grant ann /teams/a --write --history --apply");
    ann.may(&cluster, "mv /teams/a/d/f /teams/a/newer");
    ann.may(&cluster, &format!("versions restore /teams/a --at {written} --delete"));
    assert_eq!(ann.may(&cluster, "cat /teams/a/d/f"), "text");
    assert!(!ann.may(&cluster, "ls /teams/a").contains("newer"));
}

#[test]
fn a_dry_run_refuses_to_take_from_the_trash_of_a_directory_that_the_key_only_reads() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "rm /shared/notes");
    ann.may_not(&cluster, "trash restore -n /shared/notes --to /teams/a/notes");
    operate(&cluster, "admin key grant ann /shared --write --apply");
    ann.may(&cluster, "trash restore /shared/notes --to /teams/a/notes");
}

#[test]
fn a_team_verifies_its_part_of_the_snapshots_above_it() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    ann.may(&cluster, "upload - /teams/a/f");
    operate(&cluster, "snapshot create /teams@s");
    operate(&cluster, "rm --now /teams/a/f");
    let chunks = |path: &str| {
        let verify = ann.0.tool(&cluster.program("gabion-verify"));
        verify.args(["-o", "json", "replicas", path]).run().ok().json()["checked"]["chunks"].clone()
    };
    assert_eq!(chunks("/teams/a"), 0);
    operate(&cluster, "admin key grant ann /teams/a --manage --history --apply");
    assert_eq!(chunks("/teams/a"), 1);
    assert_eq!(chunks("/teams"), 1);
}

#[test]
fn a_file_that_has_left_the_grants_comes_back_private() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    for name in ["moved", "removed"] {
        ann.may(&cluster, &format!("upload - /teams/a/{name}"));
    }
    for line in [
        "chmod -R 755 /teams",
        "snapshot create /teams/a@s",
        "mv /teams/a/moved /teams/b/moved",
        "rm /teams/a/removed",
    ] {
        operate(&cluster, line);
    }
    ann.may(&cluster, "snapshot restore /teams/a@s");
    let mut access = cluster.access();
    access.key_file = cluster.path().join("operator.key");
    cluster.runtime().block_on(Box::pin(async {
        let client = connect(&access).await;
        for (path, mode) in [("/teams/a/moved", 0o700), ("/teams/a/removed", 0o755)] {
            assert_eq!(client.stat(&fs_path(path)).await.unwrap().mode, mode, "{path}");
        }
    }));
}

#[test]
fn a_restore_does_not_fill_another_directory_that_has_grants_of_its_own() {
    let cluster = Cluster::plan().masters(1).start();
    let [ann, bob] = ["ann", "bob"].map(|name| User::new(&cluster, "client", name));
    operate(&cluster, "mkdir -p /plain/team/d /versioned/team/d");
    operate(&cluster, "versions enable /versioned");
    for top in ["/plain", "/versioned"] {
        operate(&cluster, &format!("admin key grant ann {top}/team --write --apply"));
        ann.may(&cluster, &format!("upload - {top}/team/d/secret"));
    }
    operate(&cluster, "snapshot create /plain@s");
    let written = jiff::Timestamp::now();
    for top in ["/plain", "/versioned"] {
        operate(&cluster, &format!("rm -r {top}/team"));
        operate(&cluster, &format!("mkdir -p {top}/team/d"));
        let granted = operate(&cluster, &format!("admin key grant bob {top}/team --read --apply"));
        assert!(!granted.stderr.contains("in the trash"), "{granted}");
    }
    assert!(!bob.may(&cluster, "trash list").contains("/team"));
    let restores = [
        "snapshot restore /plain@s".to_owned(),
        "snapshot restore /plain/team@s".to_owned(),
        "snapshot restore /plain/team/d/secret@s".to_owned(),
        "trash restore -r /plain/team".to_owned(),
        "trash restore /plain/team/d/secret".to_owned(),
        "trash restore -r /versioned/team".to_owned(),
        "versions restore /versioned/team/d/secret".to_owned(),
        format!("versions restore /versioned/team --at {written}"),
        format!("versions restore /versioned --at {written}"),
    ];
    for line in &restores {
        for dry_run in [&["-n"][..], &[]] {
            let words = line.split(' ').chain(dry_run.iter().copied());
            let refused = cluster.operator().args(words).run();
            assert_ne!(refused.code(), 0, "{line}");
            assert!(refused.stderr.contains("/team is another directory now"), "{refused}");
        }
    }
    for top in ["/plain", "/versioned"] {
        assert!(!bob.may(&cluster, &format!("ls {top}/team/d")).contains("secret"));
    }

    // The user can name another place, or move the new directory away.
    operate(&cluster, "snapshot restore /plain/team@s --to /plain/team/old");
    assert_eq!(bob.may(&cluster, "cat /plain/team/old/d/secret"), "text");
    operate(&cluster, "mv /plain/team /plain/new");
    operate(&cluster, "snapshot restore /plain/team@s");
    bob.may_not(&cluster, "cat /plain/team/d/secret");
    // The restored directory has another inode, but it is still the granted one.
    ann.may(&cluster, "rm /plain/team/d/secret");
    operate(&cluster, "snapshot restore /plain/team@s");
    assert_eq!(ann.may(&cluster, "cat /plain/team/d/secret"), "text");

    // A new directory without grants gets the old files.
    operate(&cluster, "admin key withdraw bob /versioned/team --apply");
    operate(&cluster, &format!("versions restore /versioned/team --at {written}"));
    assert_eq!(operate(&cluster, "cat /versioned/team/d/secret").text(), "text");
}

#[test]
fn the_empty_former_directory_of_a_team_hides_no_earlier_removal() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "versions enable /teams");
    operate(&cluster, "admin key grant ann /teams/a --write --history --apply");
    ann.may(&cluster, "upload - /teams/a/early");
    ann.may(&cluster, "rm /teams/a/early");
    operate(&cluster, "snapshot create /teams@s");
    operate(&cluster, "rm -r /teams/a");
    operate(&cluster, "snapshot restore /teams/a@s");
    operate(&cluster, "admin key grant ann /teams/a --write --history --apply");
    // The operator's removal may have taken other files, which come back first.
    for _ in 0..2 {
        if !ann.may(&cluster, "ls /teams/a").contains("early") {
            ann.may(&cluster, "trash restore -r /teams/a");
        }
    }
    assert_eq!(ann.may(&cluster, "cat /teams/a/early"), "text");
}

#[test]
fn a_file_comes_back_private_if_a_directory_above_the_grant_has_opened() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "admin key grant ann /teams/a --manage --history --apply");
    for name in ["trashed", "kept"] {
        ann.may(&cluster, &format!("upload - /teams/a/{name}"));
    }
    for line in [
        "chmod -R 755 /teams",
        "chmod 700 /teams",
        "snapshot create /teams@s",
        "rm /teams/a/trashed /teams/a/kept",
        "chmod 755 /teams",
    ] {
        operate(&cluster, line);
    }
    ann.may(&cluster, "trash restore /teams/a/trashed");
    ann.may(&cluster, "snapshot restore /teams/a/kept@s");
    let listed = ann.may(&cluster, "ls -l /teams/a");
    assert_eq!(listed.matches("rwx------").count(), 2, "{listed}");
}

#[test]
fn a_file_comes_back_private_if_a_directory_above_the_grant_was_replaced() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    ann.may(&cluster, "upload - /teams/a/file");
    for line in [
        "chmod -R 755 /teams",
        "chmod 700 /teams",
        "snapshot create /@s",
        "rm /teams/a/file",
        "mv /teams /old",
        "mkdir /teams",
        "mv /old/a /teams/a",
        "admin key grant ann /teams/a --manage --history --apply",
    ] {
        operate(&cluster, line);
    }
    ann.may(&cluster, "snapshot restore /teams/a/file@s");
    let listed = ann.may(&cluster, "ls -l /teams/a");
    assert!(listed.contains("rwx------"), "{listed}");
}

#[test]
fn a_file_comes_back_private_only_if_it_has_left_the_private_directory_above_a_grant() {
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    for name in ["stays", "moves"] {
        ann.may(&cluster, &format!("upload --parents - /teams/a/{name}/file"));
    }
    for line in [
        "mkdir /public",
        "admin key grant ann /public --write --history --apply",
        "admin key grant ann /teams/a --write --history --apply",
        "chmod -R 755 /teams",
        "chmod 700 /teams",
        "rm /teams/a/stays/file /teams/a/moves/file",
        "mv /teams/a/moves /public/moves",
    ] {
        operate(&cluster, line);
    }
    for (directory, mode) in [("/teams/a/stays", "rwxr-xr-x"), ("/public/moves", "rwx------")] {
        ann.may(&cluster, &format!("trash restore -r {directory}"));
        let listed = ann.may(&cluster, &format!("ls -l {directory}"));
        assert!(listed.contains(mode), "{listed}");
    }
}
