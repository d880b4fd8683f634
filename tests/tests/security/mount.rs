//! A mount with a confined or revoked key reports denials at once, and loses no write.

use gabion_tests::mount::{Mount, is_possible, kernel_is_at_least};
use gabion_tests::{Cluster, DEADLINE, until};

use super::{User, operate, trail, two_teams};

pub(super) fn mount(cluster: &Cluster, user: &User, arguments: &[&str]) -> Mount {
    let key = ["--key-file", user.0.key_file.to_str().unwrap()];
    Mount::start(cluster, &[&key, arguments].concat())
}

/// Works in a mount of `/` with the key of Ann from [`two_teams`].
pub(super) fn everyday_work(mount: &Mount) {
    mount.run(
        r#"
        [[ $(ls) == $'shared\nteams' && $(ls teams) == a && $(cat shared/notes) == text ]]
        (( $(stat -f -c %b .) > 0 ))
        fails 'Permission denied' cat teams/b/secret
        fails 'Permission denied' touch shared/new
        fails 'Permission denied' rm shared/notes
        fails 'Permission denied' mkdir teams/c
        mkdir teams/a/m; cd teams/a/m
        head -c 3000000 /dev/urandom > $L/large; cp $L/large one; cmp $L/large one
        echo a > two; echo b >> two; mv two one; [[ $(cat one) == $'a\nb' ]]
        exec 3<> kept; rm kept; cat $L/large >&3; cmp $L/large /dev/fd/3; echo more >> /dev/fd/3; exec 3>&-
        rm one"#,
    );
}

#[test]
fn a_file_that_is_written_in_place_again_and_again_gets_one_audit_record() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    let root = mount(&cluster, &ann, &[]);
    root.run("cd teams/a; echo one > log; echo two >> log; echo content > db");
    assert_eq!(trail(&cluster, ""), [""; 0]);
    root.run("for n in {1..9}; do printf $n | dd of=teams/a/db conv=notrunc,fsync status=none; done");
    assert_eq!(trail(&cluster, ""), ["ann overwrite /teams/a/db for root (uid 0)"]);
}

#[test]
fn a_confined_key_can_mount_the_root_and_its_own_directory() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    let root = mount(&cluster, &ann, &[]);
    everyday_work(&root);
    let mut program = root.program();
    for flags in ["O_WRONLY", "O_RDWR", "O_WRONLY | O_APPEND", "O_RDONLY | O_TRUNC"] {
        program.fails(&format!("open('shared/notes', {flags})"), "EACCES");
    }
    program.fails("truncate('shared/notes', 0)", "EACCES");
    assert_eq!(cluster.stat("/shared/notes").unwrap().length, 4);

    let user = "for root (uid 0)";
    let expected = [
        format!("ann replace /teams/a/m/one {user}"),
        format!("ann rename /teams/a/m/two /teams/a/m/one {user}"),
        format!("ann trash /teams/a/m/one {user}"),
    ];
    assert_eq!(trail(&cluster, "--path /teams/a/m/one"), expected);

    operate(&cluster, "quota set /teams/a --bytes 4MiB");
    let own = mount(&cluster, &ann, &["/teams/a"]);
    own.run("[[ $(stat -f -c %b .) == 1024 ]]; echo text > f; [[ $(cat f) == text ]]");
}

#[test]
fn the_mount_of_a_key_that_may_only_write_removes_files_into_the_trash() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "admin key grant ann /teams/a --write --apply");
    everyday_work(&mount(&cluster, &ann, &["--now"]));
    ann.may(&cluster, "trash restore /teams/a/m/one");
    assert_eq!(ann.may(&cluster, "cat /teams/a/m/one"), "a\nb\n");

    // One batch moves the same path to the trash several times.
    let queued = mount(&cluster, &ann, &["--write-back", "/teams/a"]);
    queued.run("mkdir d; cd d; for n in 1 2 3 4; do echo $n > f; rm f; done; echo last > f; sync f");
    assert_eq!(ann.may(&cluster, "cat /teams/a/d/f"), "last\n");
}

/// `rsync --delete` and backup programs would take an empty listing for the removal of every file.
#[test]
fn a_directory_that_is_out_of_reach_does_not_look_empty() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "touch /teams/a/file");
    let mounts = ["/teams/a", "/"].map(|path| mount(&cluster, &ann, &["--cache", "1h", path]));
    let [mut own, mut root] = mounts.each_ref().map(Mount::program);
    assert!(own.run("listdir('.')").contains("file"));
    assert!(root.run("listdir('.')").contains("shared"));
    root.run("below = open('teams/a', O_RDONLY)");
    operate(&cluster, "admin key withdraw ann /teams/a --apply");
    own.fails("listdir('.')", "ESTALE");
    root.fails("listdir(below)", "ESTALE");
    operate(&cluster, "admin key withdraw ann /shared --apply");
    root.fails("listdir('.')", "EACCES");
    ann.may_not(&cluster, "list /");
}

#[test]
fn a_withdrawn_directory_does_not_look_removed() {
    if !is_possible(&["rsync"]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    for (granted, directory, is_late) in [
        ("/teams/b", "/", false),
        ("/teams", "/teams", false),
        ("/teams", "/", true),
    ] {
        let early_mount = is_late.then(|| mount(&cluster, &ann, &[directory]));
        operate(&cluster, &format!("admin key grant ann {granted} --read --apply"));
        let mount = early_mount.unwrap_or_else(|| mount(&cluster, &ann, &[directory]));
        let teams = &"/teams/"[directory.len()..];
        let copy = format!("rsync -r --delete ./{teams} $L/copy");
        mount.run(&copy);
        operate(&cluster, &format!("admin key withdraw ann {granted} --apply"));
        until("the mount has noticed the withdrawal", DEADLINE, || {
            let code = mount.shell(&copy).run().code();
            mount.run("test -f $L/copy/b/secret");
            (code != 0).then_some(())
        });
        mount.run(&format!("ls ./{teams}a; [[ {directory} != / ]] || ls"));
        let later = self::mount(&cluster, &ann, &[directory]);
        later.run(&format!("fails 'Permission denied' ls ./{teams}"));
        later.program().fails(&format!("listxattr('./{teams}')"), "EACCES");
        operate(&cluster, "admin key forget ann --apply");
    }
    assert_eq!(mount(&cluster, &ann, &[]).run("ls teams").trim(), "a");
}

#[test]
fn the_snapshots_of_a_withdrawn_parent_do_not_look_removed() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "snapshot create /teams@monday");
    operate(&cluster, "snapshot create /teams/a@own");
    operate(&cluster, "admin key grant ann /teams/a --manage --history --apply");
    let listing = |script: &str| mount(&cluster, &ann, &["/teams/a"]).run(script);
    assert_eq!(listing("ls .snapshot"), "monday\nown\n");
    operate(&cluster, "admin key withdraw ann /teams/a --history --apply");
    listing("ls . .snapshot/own; fails 'Permission denied' ls .snapshot");
    operate(&cluster, "admin key forget ann /teams/a --apply");
    assert_eq!(listing("ls .snapshot"), "own\n");
}

#[test]
fn a_private_directory_above_the_grants_keeps_other_users_out() {
    if !is_possible(&["setpriv"]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    ann.may(&cluster, "upload - /teams/a/f");
    operate(&cluster, "chmod -R 755 /teams");
    let read = "setpriv --reuid 54321 --regid 54321 --clear-groups cat teams/a/f";
    mount(&cluster, &ann, &["--allow-other"]).run(read);
    operate(&cluster, "chmod 700 /teams");
    mount(&cluster, &ann, &["--allow-other"]).run(&format!("cat teams/a/f; fails 'Permission denied' {read}"));
}

#[test]
fn a_lease_ends_with_the_right_to_read() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(
        &cluster,
        "mkdir -p /teams/a/moved/below/name /teams/a/name /shared/name",
    );
    let mount = mount(&cluster, &ann, &["--cache", "1h"]);
    let mut program = mount.program();
    for (directory, change) in [
        ("teams/a/moved/below", "mv /teams/a/moved /teams/b/moved"),
        ("teams/a", "admin key withdraw ann /teams/a --apply"),
        ("shared", "admin key revoke ann --role client --apply"),
    ] {
        program.run(&format!(
            "held = open('{directory}', O_PATH); stat('name', dir_fd=held)"
        ));
        operate(&cluster, change);
        program.begin("stat('name', dir_fd=held)");
        program.finish().unwrap_err();
    }
}

#[test]
fn an_open_file_fails_once_it_leaves_the_grant_or_the_key_is_revoked() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    // With this timeout, a mount that retried a denial would exceed every deadline.
    let mount = mount(&cluster, &ann, &["--wait", "1h", "/teams/a"]);
    let mut program = mount.program();
    for name in ["moved", "denied", "revoked"] {
        program.run(&format!(
            "{name} = open('{name}', O_CREAT | O_RDWR); write({name}, b'old'); fsync({name})"
        ));
    }
    operate(&cluster, "mv /teams/a/moved /teams/b/moved");
    program.fails("write(moved, b'new'); fsync(moved)", "ESTALE");
    operate(&cluster, "admin key grant ann /teams/a --read --apply");
    program.fails("write(denied, b'new'); fsync(denied)", "EACCES");
    operate(&cluster, "admin key grant ann /teams/a --write --apply");

    operate(&cluster, "admin key revoke ann --role client --apply");
    // The mount cannot know the outcome of a request that is in flight while its connection is closed.
    until("the mount has noticed", DEADLINE, || {
        program.begin("open('revoked', O_RDONLY)");
        program.finish().err().map(|errno| assert_eq!(errno, "EACCES"))
    });
    program.fails("write(revoked, b'new'); fsync(revoked)", "EACCES");
    program.fails("mkdir('d')", "EACCES");
    let stored = operate(&cluster, "cat /teams/b/moved /teams/a/denied /teams/a/revoked");
    assert_eq!(stored.text(), "oldoldold");
}

#[test]
fn locks_need_the_rights_on_their_file_and_end_when_the_key_is_revoked() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    let mounts = [mount(&cluster, &ann, &[]), Mount::start(&cluster, &[])];
    let [mut confined, mut full] = mounts.each_ref().map(Mount::program);
    for program in [&mut confined, &mut full] {
        program.run("from fcntl import *; notes = open('shared/notes', O_RDONLY)");
        program.run("own = open('teams/a/lock', O_CREAT | O_RDWR)");
    }
    confined.fails("flock(notes, LOCK_EX)", "EACCES");
    confined.run("flock(notes, LOCK_SH); flock(own, LOCK_EX)");
    full.fails("flock(notes, LOCK_EX | LOCK_NB)", "EAGAIN");
    full.fails("flock(own, LOCK_EX | LOCK_NB)", "EAGAIN");

    operate(&cluster, "admin key revoke ann --role client --apply");
    let holders = operate(&cluster, "admin holder list -o json").json();
    assert!(
        holders["holders"]
            .as_array()
            .unwrap()
            .iter()
            .all(|holder| holder["key"] != "ann"),
        "{holders}"
    );
    full.run("flock(notes, LOCK_EX | LOCK_NB); flock(own, LOCK_EX | LOCK_NB)");
}

#[test]
fn an_open_file_that_returns_to_the_grant_is_current_again() {
    if !is_possible(&[]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    let mount = mount(&cluster, &ann, &["--cache", "1h"]);
    let mut program = mount.program();
    for (leave, come_back) in [
        ("mv /teams/a/f /teams/b/f", "mv /teams/b/f /teams/a/f"),
        (
            "admin key withdraw ann /teams/a --apply",
            "admin key grant ann /teams/a --write --apply",
        ),
        ("rm /teams/a/f", "trash restore /teams/a/f"),
    ] {
        program.run("file = Path('teams/a/f'); file.write_text('old'); held = open(file, O_RDONLY); read(held, 9)");
        operate(&cluster, leave);
        // Seeking asks the masters, whatever is cached.
        program.begin("lseek(held, 0, SEEK_DATA)");
        drop(program.finish());
        operate(&cluster, come_back);
        assert_eq!(
            program.run("file.read_text(), file.stat().st_nlink"),
            "('old', 1)",
            "{leave}"
        );
        cluster
            .operator()
            .args(["append", "-", "/teams/a/f"])
            .run_with(b"er")
            .ok();
        assert_eq!(
            program.run("file.read_text(), pread(held, 9, 0)"),
            "('older', b'older')",
            "{leave}"
        );
    }
}

#[test]
fn a_withdrawn_grant_detaches_no_nested_mount() {
    if !is_possible(&["mount"]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "mkdir /teams/a/secrets");
    let errno = if kernel_is_at_least((7, 3)) { "EACCES" } else { "ENOMEM" };
    for (directory, nested, has_own_namespace) in [
        ("/", "teams/a/secrets", false),
        ("/", "teams/a/secrets", true),
        ("/teams/a", "secrets", false),
    ] {
        let mount = mount(&cluster, &ann, &["--cache", "1h", directory]);
        let mut program = mount.program();
        if has_own_namespace {
            program.run("import ctypes; CLONE_NEWNS = 0x20000; assert ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0");
            program.run("assert system('mount --make-private .') == 0");
        }
        program.run(&format!(
            "assert system('mount -t tmpfs secrets {nested}') == 0; token = Path('{nested}/token')"
        ));
        program.run("token.write_text('secret'); stat('.')");
        operate(&cluster, "admin key withdraw ann /teams/a --apply");
        program.begin("token.read_text()");
        // The kernel gets `ESTALE` if it asks for the attributes of the mounted directory first.
        let error = program.finish().unwrap_err();
        assert!(error == errno || (directory != "/" && error == "ESTALE"), "{error}");
        if directory == "/" {
            program.fails("stat('other')", "EACCES");
        }
        operate(&cluster, "admin key grant ann /teams/a --write --apply");
        assert_eq!(program.run("token.read_text()"), "secret", "{directory}");
    }
}

/// The mount cannot see what such a program has mounted, and `ENOENT` would detach it.
#[test]
fn a_withdrawn_name_does_not_look_removed_from_another_pid_namespace() {
    if !is_possible(&["unshare"]) {
        return;
    }
    let cluster = Cluster::plan().masters(1).start();
    let (ann, _) = two_teams(&cluster);
    operate(&cluster, "mkdir -p /teams/a/work/secrets");
    let (mount, key) = (Mount::prepare(&cluster), &ann.0.key_file);
    let script = format!("cd /; exec unshare --pid --kill-child gabion-mount -f --key-file {key:?} --cache 1h / $M");
    let _serving = mount.background_shell(&script).start();
    until("the mount is there", DEADLINE, || mount.is_mounted().then_some(()));
    let mut program = mount.program();
    program.run("chdir('teams/a/work'); stat('secrets'); stat('.')");
    operate(&cluster, "admin key withdraw ann /teams/a --apply");
    let errno = if kernel_is_at_least((7, 3)) { "EACCES" } else { "ENOMEM" };
    program.fails("stat('secrets')", errno);
}
