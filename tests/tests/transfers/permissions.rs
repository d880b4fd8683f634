//! A transfer gives nobody access unless the user has asked for it.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_protocol::limits::{BATCH_ROWS_MAX, HARD_LINKS_MAX};
use gabion_protocol::permissions::{Acl, LINUX_ACCESS_ACL};
use gabion_tests::Cluster;
use rustix::fs::{XattrFlags, setxattr};

use super::shell;

#[track_caller]
fn assert_modes(cluster: &Cluster, expected: u32, paths: &str) {
    for path in paths.split(' ') {
        let mode = cluster.stat(path).unwrap().mode;
        assert_eq!(mode, expected, "{path} has the mode {mode:o}");
    }
}

#[test]
fn a_copy_is_as_private_as_its_source() {
    let cluster = Cluster::borrowed();
    let modes = shell(
        &cluster,
        "mkdir -p tree/home/{1..9}/deep; chmod 700 tree/home tree/home/*; echo secret > tree/home/f
        gabion upload -r tree /up; gabion sync tree gabion:/synced; gabion upload -r tree/home/. /contents/
        gabion download -r /up down; gabion sync gabion:/up synced; gabion download -r /up/home/. contents/
        stat -c %a {down,synced}/home{,/9} contents | sort -u; stat -c %a down/home/{f,9/deep}",
    );
    assert_eq!(modes, "700\n644\n755\n");
    assert_modes(
        &cluster,
        0o700,
        "/up/home /up/home/1 /up/home/9 /synced/home /synced/home/5 /contents",
    );
    assert_modes(&cluster, 0o755, "/up /up/home/1/deep");
}

#[test]
fn joined_files_respect_the_windows_acl_of_any_part() {
    let cluster = Cluster::borrowed();
    // One command of the masters does not take this many parts.
    let many = "/header ".repeat(BATCH_ROWS_MAX);
    shell(
        &cluster,
        &format!(
            "echo x > f; gabion upload f /header; gabion upload f /salaries; gabion xattr set /salaries security.NTACL x
            gabion concat /header /salaries /few; gabion concat {many} /salaries /many"
        ),
    );
    assert_modes(&cluster, 0o644, "/header /salaries");
    assert_modes(&cluster, 0o600, "/few /many");
}

#[test]
fn the_umask_applies_to_all_that_a_command_creates() {
    let cluster = Cluster::borrowed();
    shell(
        &cluster,
        "echo x > f; gabion upload f /open; umask 077
        gabion upload -p - /parent/pipe < f; gabion append --create f /append; gabion touch /touched; gabion upload f /file
        gabion cp /open /copy; gabion mkdir /directory; gabion mkdir -m 755 /chosen",
    );
    assert_modes(&cluster, 0o600, "/parent/pipe /append /touched /file /copy");
    assert_modes(&cluster, 0o700, "/parent /directory");
    assert_modes(&cluster, 0o755, "/chosen");
}

#[test]
fn an_existing_entry_keeps_its_permissions() {
    let cluster = Cluster::borrowed();
    let modes = shell(
        &cluster,
        "mkdir tree down; echo one | tee tree/{same,changed} > /dev/null; gabion sync tree gabion:/t
        gabion chmod 600 /t/same /t/changed; echo two > tree/changed; touch tree/same; gabion sync tree gabion:/t
        gabion upload tree/same /open; gabion cp /t/same /copy; gabion cp --force /open /copy
        gabion upload -r tree /o; echo old | tee f resumed down/same > /dev/null; chmod 600 f resumed; chmod 4700 down/same
        gabion download --force /open f; gabion download --force --resume /open resumed; gabion sync gabion:/o down
        cmp f tree/same; stat -c %a f resumed down/same

        chmod 600 tree/same; warning='more users can read'
        gabion sync tree gabion:/o 2> said; grep -q \"$warning /o/same\" said
        gabion upload --force tree/same /open 2> said; grep -q \"$warning /open\" said
        gabion cp --force /t/same /open 2> said; grep -q \"$warning /open\" said
        gabion download --force /t/same down/changed 2> said; grep -q \"$warning down/changed\" said",
    );
    assert_eq!(modes, "600\n600\n700\n");
    assert_modes(&cluster, 0o600, "/t/same /t/changed /copy");
}

#[test]
fn setuid_passes_neither_to_another_owner_nor_to_other_content() {
    let cluster = Cluster::borrowed();
    shell(
        &cluster,
        "echo x > f; for name in source appended cut given replaced; do gabion upload f /$name; gabion chmod 6755 /$name; done
        gabion cp /source /copy; gabion append f /appended; gabion truncate 1 /cut; gabion chown ann /given
        gabion upload --force f /replaced; gabion setrep 2 /source",
    );
    assert_modes(&cluster, 0o755, "/copy /appended /cut /given /replaced");
    assert_modes(&cluster, 0o6755, "/source");
}

#[test]
fn new_files_follow_the_umask_before_the_upgrade_is_finished() {
    let cluster = Cluster::plan().masters(1).previous_level().start();
    shell(
        &cluster,
        "umask 077; gabion touch /touched; echo x | gabion upload - /piped",
    );
    assert_modes(&cluster, 0o600, "/touched /piped");
}

#[test]
fn chown_clears_setuid_before_the_upgrade_is_finished() {
    let cluster = Cluster::plan().masters(1).previous_level().start();
    shell(
        &cluster,
        "echo x > f; gabion mkdir /d; gabion chmod 2755 /d
        for name in given direct d/below; do gabion upload f /$name; gabion chmod 6755 /$name; done
        gabion chown ann /given; gabion chown -h ann /direct; gabion chown -R ann /d",
    );
    assert_modes(&cluster, 0o755, "/given /direct /d/below");
    assert_modes(&cluster, 0o2755, "/d");
}

#[test]
fn an_acl_that_is_not_copied_still_keeps_users_out() {
    let cluster = Cluster::borrowed();
    shell(&cluster, "mkdir -p tree/hr; echo old > kept");
    let acl = Acl::parse(b"u::rwx,u:54322:-,g::rx,o::rx").unwrap();
    let value = acl.to_linux(|_, number| number.parse()).unwrap();
    for name in ["tree/hr", "kept"] {
        setxattr(
            cluster.scratch("work").join(name),
            LINUX_ACCESS_ACL,
            &value,
            XattrFlags::empty(),
        )
        .unwrap();
    }
    let modes = shell(
        &cluster,
        "gabion upload -r tree /up; gabion sync tree gabion:/synced
        echo x | gabion upload -p - /share/d/f; for path in /share/d /share/d/f; do gabion xattr set $path security.NTACL x; done
        gabion download -r /share plain 2> said; grep -q Windows said
        gabion download -rp /share preserved 2> said || [ $? = 8 ]; grep -q Windows said
        stat -c %a {plain,preserved}/d{,/f}
        gabion snapshot create -q /share@then; gabion xattr set /share/d/f security.NTACL y
        gabion snapshot restore /share@then > said 2>&1; grep -q -e --old-permissions said
        gabion download --force /share/d/f kept; gabion upload kept /kept",
    );
    assert_eq!(modes, "700\n600\n700\n600\n");
    assert_modes(&cluster, 0o700, "/up/hr /synced/hr /kept");
}

#[test]
fn a_directory_that_the_key_cannot_see_is_neither_deleted_nor_missing() {
    let cluster = Cluster::plan().masters(1).start();
    let key = cluster.issue("client", "job", "job.key");
    let change = |line: &str| {
        cluster
            .operator()
            .args(["admin", "key"])
            .args(line.split(' '))
            .arg("--apply")
            .run()
            .ok()
    };
    shell(
        &cluster,
        "for name in a/f a/gone b/f; do echo x | gabion upload -p - /teams/$name; done",
    );
    let sync = format!(
        "gabion --key-file {} sync --delete gabion:/teams copy; echo copy/*/*",
        key.display()
    );
    change("grant job /teams/a --read");
    change("grant job /teams/b --read");
    assert_eq!(shell(&cluster, &sync), "copy/a/f copy/a/gone copy/b/f\n");
    change("withdraw job /teams/b");
    shell(&cluster, "gabion rm /teams/a/gone");
    assert_eq!(shell(&cluster, &sync), "copy/a/f copy/b/f\n");
    let check = format!(
        "touch copy/a/new; {{ gabion --key-file {} check copy /teams || [ $? = 8 ]; }} | awk '!/^FOUND/ {{ print $1, $2 }}'",
        key.display()
    );
    assert_eq!(shell(&cluster, &check), "missing a/new\nunreadable b\n");

    // A directory above the remaining grants hides its attributes too.
    shell(&cluster, "gabion xattr set /teams user.project 4711");
    let archive = format!(
        "gabion --key-file {} sync -a gabion:/teams exact; python3 -c \"import os; print(os.getxattr('exact', 'user.project'))\"",
        key.display()
    );
    for line in ["grant job /teams --read", "withdraw job /teams"] {
        change(line);
        assert_eq!(shell(&cluster, &archive), "b'4711'\n");
    }
}

#[test]
fn exact_times_are_stored_in_the_inode_and_still_read_from_the_old_attribute() {
    let cluster = Cluster::borrowed();
    let times = shell(
        &cluster,
        "mkdir tree; touch -d @1000.123456789 tree/f; gabion sync --preserve tree gabion:/t
        gabion sync --preserve -o jsonl tree gabion:/t; gabion xattr get /t/f gabion.modified 2> /dev/null || echo none
        gabion download -p /t/f new; gabion xattr set /t/f gabion.modified 1000123000007; gabion download -p /t/f old
        gabion sync --preserve tree gabion:/t; gabion download -p /t/f again; stat -c %.9Y new old again",
    );
    assert_eq!(times, "none\n1000.123456789\n1000.123000007\n1000.123456789\n");
}

#[test]
fn a_file_with_more_names_than_the_cluster_allows_becomes_two() {
    let cluster = Cluster::borrowed();
    shell(&cluster, "mkdir tree; echo content > tree/n0000");
    let tree = cluster.scratch("work").join("tree");
    for number in 1..HARD_LINKS_MAX + 2 {
        std::fs::hard_link(tree.join("n0000"), tree.join(format!("n{number:04}"))).unwrap();
    }
    let sync = "status=0; gabion sync --archive --delete tree gabion:/t -o jsonl 2> log || status=$?
        [ $status = 8 ]; grep -q 'n1000 is not linked to n0000' log";
    shell(&cluster, sync);
    assert_eq!(shell(&cluster, sync), "");
    let inode = |name: &str| cluster.stat(&format!("/t/{name}")).unwrap().ino;
    assert_eq!((inode("n0999"), inode("n1001")), (inode("n0000"), inode("n1000")));
    // The first file has all the names that it can have until the sync removes one.
    shell(
        &cluster,
        &format!("mv tree/n0001 tree/n0001a; {sync}; gabion check tree /t"),
    );
}
