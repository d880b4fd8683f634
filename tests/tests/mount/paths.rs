//! A path means what it means at the masters now, whatever a mount has cached. `differential` mixes these calls at random.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, scaled, until};

/// Runs `script` in one mount, with another one at `$OTHER`. The caches of neither expire.
fn run_on_two_machines(script: &str) {
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    mounts[0].shell(script).env("OTHER", mounts[1].path()).run().ok();
}

#[test]
fn no_change_follows_a_file_that_was_renamed_elsewhere() {
    needs!();
    run_on_two_machines(
        r#"for change in 'echo new > f' 'echo new >> f' 'truncate -s 1 f' 'touch f' 'chmod 600 f || :' 'rm -f f' 'mv f g || :'; do
            echo old > f; before=$(stat -c '%s %a %y' $OTHER/f); cat f; stat f; mv $OTHER/f $OTHER/backup
            eval "$change"
            [ "$(cat backup) $(stat -c '%s %a %y' backup)" = "old $before" ]; rm -f f
        done"#,
    );
}

#[test]
fn no_change_follows_a_directory_or_symlink_that_was_replaced_elsewhere() {
    needs!();
    run_on_two_machines(
        r#"for change in 'rm -rf staging' 'cd staging && rm -r *' 'echo new > staging/d/f' 'mkdir -p staging/d/e' 'cp $L/x staging'; do
            mkdir -p staging/d; echo old | tee staging/d/f > $L/x; ls -lR staging; mv $OTHER/staging $OTHER/published
            (eval "$change") || :
            [ "$(find published | xargs) $(cat published/d/f)" = "published published/d published/d/f old" ]
            rm -rf staging published
        done
        mkdir v1 v2; ln -s v1 current; echo one > current/f; ln -sfn v2 $OTHER/current; echo two > current/f
        [ "$(cat v1/f v2/f | xargs)" = "one two" ]"#,
    );
}

#[test]
fn a_directory_that_was_moved_elsewhere_can_be_moved_again() {
    needs!();
    run_on_two_machines(
        "mkdir -p a/d/e b c; mv $OTHER/a/d $OTHER/b/d; mv -T b/d c/d; [ -d c/d/e ]
        mv $OTHER/c/d $OTHER/b/d; mv -T b/d a/d; [ -d a/d/e ]",
    );
}

#[test]
fn a_new_entry_takes_the_group_that_its_directory_has_now() {
    needs!();
    run_on_two_machines(
        r#"mkdir d; cd d; stat .; chgrp 1234 $OTHER/d; chmod g+s $OTHER/d
        python3 -Ic 'import os; os.mkdir("a", 0o700); os.chmod(os.environ["OTHER"] + "/d", 0o755); os.mkdir("b", 0o700)'
        [ "$(stat -c '%g %a' a b | xargs)" = "1234 2700 $(id -g) 700" ]"#,
    );
}

/// Each change leaves the directory's size and modification time as they were.
#[test]
fn a_listing_shows_the_names_that_the_directory_has_now() {
    needs!();
    run_on_two_machines(
        r#"mkdir d e; touch d/a e/c; touch -d 2020-01-01 d e
        names() { ls d > /dev/null; "$@"; touch -d 2020-01-01 $OTHER/d; ls d; }
        [ $(names mv $OTHER/d/a $OTHER/d/b) = b ]
        [ $(names mv d/b d/a) = a ]
        mv $OTHER/d $OTHER/old; mv $OTHER/e $OTHER/d
        [ $(ls d) = c ]
        python3 -c 'if 1:
            import os
            os.listdir("d")
            fd = os.open("d", os.O_RDONLY)
            os.rename("d/c", "d/x")
            assert os.listdir(fd) == ["x"]
            fd = os.open("d", os.O_RDONLY)
            assert os.listdir(fd) == ["x"]
            os.rename(os.environ["OTHER"] + "/d/x", os.environ["OTHER"] + "/d/y")
            assert os.listdir(fd) == ["y"], "a second pass asks the masters"'"#,
    );
}

/// POSIX leaves it open whether a listing shows an entry that is added or removed meanwhile. All others must appear exactly once.
#[test]
fn a_slow_listing_does_not_undo_a_rename() {
    needs!();
    let cluster = Cluster::borrowed();
    let [mount, other] = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    // The kernel takes these entries in several requests, and the mount has fetched them all with the first.
    mount.run("mkdir $L/queue; cd $L/queue; set +x; touch $(seq -f %0200.0f 300); gabion upload -qr $L/queue /queue");
    let [mut lister, mut worker] = [(); 2].map(|()| mount.program());
    worker.run("top = getcwd(); mkdir('running')");
    let begin = "mkdir('queue/job'); listing = scandir('queue'); first = next(listing)";
    for (mover, change, job) in [
        (&mount, "mv queue/job running", "running/job"),
        (&other, "mv queue/job running", "running/job"),
        (&mount, "mv queue/job queue/done", "queue/done"),
        (&mount, "mv queue/job running; mkdir queue/job", "running/job"),
        (&other, "rmdir queue/job; mkdir queue/job", "queue/job"),
    ] {
        lister.run(begin);
        mover.run(change);
        worker.run(&format!("chdir('{job}')"));
        let untouched = "sorted(int(e.name) for e in [first, *listing] if e.name.isdigit()) == list(range(1, 301))";
        assert_eq!(lister.run(untouched), "True", "{change}");
        assert_eq!(worker.run("getcwd().removeprefix(top)"), format!("/{job}"), "{change}");
        worker.run("chdir(top)");
        mount.run("rm -rf queue/job queue/done running/job");
    }
    // Nearly all the rest of the listing has gone, but not its end.
    lister.run(begin);
    mount.run("set +x; rm queue/0*");
    assert_eq!(lister.run("list(listing)[-1].name"), "job");
}

#[test]
fn a_hard_link_does_not_keep_a_name_of_a_replaced_snapshot_alive() {
    needs!();
    run_on_two_machines(
        "mkdir d; echo old > d/f; ln d/f d/link; gabion snapshot create /d@s
        cat d/.snapshot/s/f d/.snapshot/s/link
        rm d/f; echo new > d/f; gabion snapshot rm /d@s; gabion snapshot create /d@s
        [ $(cat d/.snapshot/s/f) = new ]",
    );
}

#[test]
fn descriptors_and_the_working_directory_follow_their_files() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "1h"]);
    let mut program = mount.program();
    program.run("mkdir('d'); chdir('d'); f = open('f', O_CREAT | O_RDWR)");
    mount.run("gabion mv /d/f /d/g; gabion mv /d /e");
    program.run("write(f, b'abc'); fchmod(f, 0o600); setxattr(f, 'user.a', b''); close(f); mkdir('new')");
    assert_eq!(program.run("sorted(listdir())"), "['g', 'new']");
    let entry = cluster.stat("/e/g").unwrap();
    assert_eq!((entry.length, entry.mode), (3, 0o600));
}

/// `rm -rf` and `find` rely on this when another program removes the same tree.
#[test]
fn a_removed_directory_that_is_still_in_use_is_empty() {
    needs!();
    let cluster = Cluster::borrowed();
    let other = Mount::start(&cluster, &[]);
    for options in [&["--cache", "0s"][..], &["--cache", "1h"], &["--write-back"]] {
        let mount = Mount::start(&cluster, options);
        for remover in [&mount, &other] {
            let mut program = mount.program();
            program.run("makedirs('top/d/below'); mkdir('top/sibling'); chdir('top/d'); d = open('.', O_RDONLY)");
            remover.run("rm -r top/d");
            assert_eq!(program.run("listdir(d), path.isdir('.')"), "([], True)", "{options:?}");
            program.fails("rmdir('below', dir_fd=d)", "ENOENT");
            program.fails("mkdir('new')", "ENOENT");
            program.fails("open('new', O_CREAT)", "ENOENT");
            assert_eq!(program.run("listdir('..')"), "['sibling']");
            program.run("rmdir('../sibling'); chdir('../..'); rmdir('top')");
        }
    }
    let mut program = other.program();
    let links = "mkdir('d'); d = open('d', O_RDONLY); rmdir('d'); assert fstat(d).st_nlink == 0";
    program.run(links);
}

/// Two lookups in a row that find one file under different names may belong to a rename that has lost a race.
#[test]
fn lookups_of_separate_calls_are_not_taken_for_a_rename() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("Path('a').touch(); link('a', 'b'); unlink('a')");
    program.fails("mkdir('b')", "EEXIST");
    program.run("close(open('b', O_RDONLY))");
    mount.run("gabion mv /b /c");
    program.fails("symlink('target', 'c')", "EEXIST");
}

#[test]
fn unlink_finds_what_has_the_name_now() {
    needs!();
    let cluster = Cluster::borrowed();
    let [mount, other] = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h", "--allow-other"]));
    let mut program = mount.program();
    mount.run("touch gone moved {1..3}; mkdir -m 1777 shared; mkdir -m 755 locked; touch shared/f locked/f; chown 1234 shared/f");
    program.run("held = open('held', O_CREAT | O_RDWR)");
    other.run("rm gone locked/f; mv moved kept; mv held safe; touch moved held; rm {1..3}; mkdir {1..3}; touch 2/f");
    other.run("rm shared/f; touch shared/f");
    program.fails("unlink('gone')", "ENOENT");
    program.fails("unlink('1')", "EISDIR");
    program.run("unlink('moved'); unlink('2/f'); top = open('.', O_PATH); rmdir('3', dir_fd=top)");
    program.run("unlink('held'); link(f'/proc/self/fd/{held}', 'link', src_dir_fd=top, follow_symlinks=True)");
    program.run("shared, locked = open('shared', O_PATH), open('locked', O_PATH); seteuid(1234)");
    program.fails("unlink('f', dir_fd=shared)", "EPERM");
    program.fails("unlink('f', dir_fd=locked)", "ENOENT");
    assert_eq!(
        other.run("find * | xargs"),
        "1 2 kept link locked safe shared shared/f\n"
    );
}

#[test]
fn a_sticky_directory_protects_a_file_that_arrives_during_the_call() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--allow-other", "--now"]));
    race_in_a_sticky_directory(mounts.each_ref());
}

/// The mount cannot see the threads of a pod.
#[test]
fn a_sticky_directory_also_restricts_programs_outside_the_pid_namespace_of_the_mount() {
    needs!("unshare");
    let cluster = Cluster::plan().masters(1).start();
    let (isolated, other) = (Mount::prepare(&cluster), Mount::start(&cluster, &["--now"]));
    let script = "cd /; exec unshare --pid --kill-child gabion-mount -f --allow-other --now / $M";
    let _serving = isolated.background_shell(script).start();
    until("the mount is there", DEADLINE, || isolated.is_mounted().then_some(()));
    race_in_a_sticky_directory([&isolated, &other]);
}

/// A user removes, moves or replaces `f` while root replaces that user's file with its own on another machine.
fn race_in_a_sticky_directory(mounts: [&Mount; 2]) {
    mounts[0].run("mkdir -m 1777 shared; touch shared/precious");
    let [mut user, mut root] = mounts.map(Mount::program);
    root.run("chdir('shared'); precious = stat('precious').st_ino");
    user.run("import ctypes, time; libc = ctypes.CDLL(None); chdir('shared'); seteuid(1234)");
    user.run("def move(source, target, flags): return libc.renameat2(-100, source, -100, target, flags)");
    for call in [
        "libc.unlink(b'f')",
        "move(b'f', b'own', 0)",
        "move(b'own', b'f', 0)",
        "move(b'f', b'own', 2)",
        "move(b'own', b'f', 2)",
    ] {
        for _ in 0..scaled(5, 200) {
            root.run("Path('f').touch(); chown('f', 1234, 0)");
            user.run("Path('own').touch()");
            root.begin("rename('precious', 'f')");
            // The pause varies the order of the requests.
            user.run(&format!("time.sleep(random.random() / 1000); {call}"));
            root.finish().unwrap();
            root.run(&format!(
                "rename('f', 'precious'); assert stat('precious').st_ino == precious, {call:?}"
            ));
        }
        root.run("Path('f').touch(); chown('f', 1234, 0)");
        user.run(&format!("Path('own').touch(); assert {call} == 0"));
    }
}

#[test]
fn rmdir_finds_what_has_the_name_now() {
    needs!();
    let cluster = Cluster::borrowed();
    let [mount, other] = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let mut program = mount.program();
    program.run("for name in ['gone', 'file', 'filled', 'replaced', 'moved']: mkdir(name)");
    program.run("held = open('moved', O_RDONLY)");
    other.run("rmdir gone file replaced; touch file filled/f; mv moved kept; mkdir moved replaced; touch replaced/f");
    // The kernel must not take the directory that had the name before for removed, whatever the previous call was.
    program.fails("rmdir('gone')", "ENOENT");
    program.run("mkdir('other'); rmdir('other'); rmdir('moved'); mkdir('new', dir_fd=held)");
    for (name, error) in [("file", "ENOTDIR"), ("filled", "ENOTEMPTY"), ("replaced", "ENOTEMPTY")] {
        // After a failure, the mount uses its cache only once it knows the parent again.
        program.run("mkdir('other'); rmdir('other')");
        program.fails(&format!("rmdir('{name}')"), error);
    }
    let expected = "file filled filled/f kept kept/new replaced replaced/f\n";
    assert_eq!(other.run("find * | xargs"), expected);
}

#[test]
fn rmdir_never_reports_a_stale_handle_while_its_name_changes_hands() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let rounds = scaled(100, 300);
    let script = format!(
        "python3 -c '
import os, contextlib
for _ in range({rounds}):
    for call in os.rmdir, os.mkdir:
        with contextlib.suppress(FileNotFoundError, FileExistsError): call(\"d\")'"
    );
    std::thread::scope(|scope| {
        for mount in mounts.iter().chain(&mounts) {
            scope.spawn(|| mount.run(&script));
        }
    });
    assert_eq!(mounts[0].run("mkdir -p d; find *"), "d\n");
}
