//! What a mount has cached under a lease hides no change, and a mount in a container loses nothing.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, Detect, until};
use rustix::process::Signal;

/// With this, there are no notices, and no cache expires.
const CACHE: [&str; 2] = ["--cache", "1h"];
/// With this, a directory is leased however often it changes.
pub(super) const ALWAYS_LEASED: &str = "[timing]\nlease_quiet = \"0s\"";

#[test]
fn every_kind_of_change_is_visible_when_it_returns() {
    needs!();
    let cluster = Cluster::plan().masters(1).master_tables(ALWAYS_LEASED).start();
    let mount = Mount::start(&cluster, &CACHE);
    let uncached = Mount::start(&cluster, &["--cache", "0s"]);
    let script = r#"
        show() { (cd $1; find top -printf '%p %i %s %m %n %U %T@ %C@ %l\n' -type f -exec cat {} +); }
        check() { "$@"; show $M > $L/leased; show $OTHER | diff - $L/leased; }
        check mkdir -p top/a/b outside
        check gabion upload - /top/a/b/f <<< one
        check gabion snapshot create /top@s
        check gabion append - /top/a/b/f <<< two
        check tee -a top/a/b/f <<< three
        check ln $OTHER/top/a/b/f $OTHER/outside/link
        check gabion truncate 2 /outside/link
        check chown 7 $OTHER/outside/link
        check chmod 600 outside/link
        check rm $OTHER/outside/link
        check gabion chmod 700 /top/a
        check touch -d yesterday $OTHER/top/a/b
        check gabion cp -r /top/a /top/copy
        check gabion mv /top/copy/b /top/moved
        cd top/a/b; stat f; gabion rm -r /top/a; fails 'No such' stat f; cd $M
        check true
        check gabion trash restore /top/a
        check gabion snapshot restore /top@s --delete
        check mkdir top/v
        check gabion versions enable /top/v
        check touch top/v/f
        check rm top/v/f
        check stat top/v/.versions"#;
    mount.shell(script).env("OTHER", uncached.path()).run().ok();
}

#[test]
fn a_mount_that_was_stopped_shows_nothing_old_even_after_an_election() {
    needs!();
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).start();
    let mut mount = Mount::start(&cluster, &CACHE);
    mount.run("mkdir d; touch d/0");
    for round in 0..2 {
        mount.run("ls -l d");
        mount.signal(Signal::STOP);
        if round == 1 {
            let leader = cluster.wait_leader();
            cluster.kill(&leader);
        }
        let [old, new] = [round, round + 1].map(|name| format!("/d/{name}"));
        cluster.gabion().args(["mv", &old, &new]).run().ok();
        mount.signal(Signal::CONT);
        mount.run(&format!("stat .{new}; fails 'No such' stat .{old}"));
    }
}

#[test]
fn a_program_outside_the_pid_namespace_of_the_mount_can_be_killed_during_an_outage() {
    needs!("unshare");
    let mut cluster = Cluster::plan().masters(1).start();
    let mount = Mount::prepare(&cluster);
    let script = "cd /; exec unshare --pid --kill-child gabion-mount -f --wait 1h --cache 0s / $M";
    let _serving = mount.background_shell(script).start();
    until("the mount is there", DEADLINE, || mount.is_mounted().then_some(()));
    let mut program = mount.program();
    program.run("import subprocess");
    cluster.kill("m1");
    program.run("waiter = subprocess.Popen(['/bin/cat', 'file'], env={})");
    // User-Mode Linux names the wrong function in `wchan`, and some other kernels have no `stack`.
    program.run("trace = next(filter(Path.exists, (Path(f'/proc/{waiter.pid}', n) for n in ['stack', 'wchan'])))");
    program.run("while 'request_wait_answer' not in trace.read_text(): sched_yield()");
    program.run("waiter.kill()");
    assert_eq!(program.run("waiter.wait()"), "-9");
}
