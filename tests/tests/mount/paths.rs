//! A path means what it means at the masters now, whatever a mount has cached. `differential` mixes these calls at random.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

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

#[test]
fn stat_is_answered_from_the_cache() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "1h"]);
    let mut program = mount.program();
    // The mount asks the masters if it catches the caller before that has gone to sleep, so one hit is enough.
    mount.run("mkdir $L/d; cd $L/d; touch {1..20}; gabion upload -r $L/d /e");
    program.run("chdir('e'); [stat(name) for name in listdir()]");
    mount.run("gabion rm /e/{1..20}");
    assert_eq!(program.run("any(path.exists(str(n)) for n in range(1, 21))"), "True");
    program.fails("open('1', O_RDONLY)", "ENOENT");
    program.fails("stat('1')", "ENOENT");
}
