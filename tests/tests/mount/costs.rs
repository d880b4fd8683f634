//! How many requests common programs cause, counted by the servers' metrics. The caches never expire here, so that the counts do
//! not depend on the speed of the machine.

use std::path::Path;

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, DEADLINE, until};
use tempfile::TempDir;

use crate::operations::monitoring::http::metrics;

const FILES: f64 = 100.0;

/// Creates `$L/tree` with [`FILES`] files in five directories.
const TREE: &str =
    "set +x; for d in $L/tree/{1..5}; do mkdir -p $d; for f in {10..29}; do seq $f > $d/$f; done; done; set -x";

/// The requests for each file.
#[derive(Debug)]
struct Costs {
    commands: f64,
    queries: f64,
    reads: f64,
}

fn start() -> (Cluster, Mount) {
    let cluster = Cluster::plan()
        .masters(1)
        .chunkservers(1)
        .master_tables("[cluster]\nreplicas = 1")
        .start();
    let mount = Mount::start(&cluster, &["--cache", "1h"]);
    (cluster, mount)
}

fn costs(cluster: &Cluster, mount: &Mount, script: &str) -> Costs {
    let counts = || {
        let (master, server) = (metrics(cluster, "m1"), metrics(cluster, "c1"));
        let series = |program, operation| {
            format!("gabion_{program}_request_duration_seconds_count{{operation=\"{operation}\"}}")
        };
        [
            master[&series("master", "command")],
            master[&series("master", "query")],
            server[&series("chunkserver", "read")],
        ]
    };
    let before = counts();
    mount.run(script);
    let after = counts();
    let [commands, queries, reads] = [0, 1, 2].map(|kind| (after[kind] - before[kind]) / FILES);
    let costs = Costs {
        commands,
        queries,
        reads,
    };
    eprintln!("{script}: {costs:?}");
    costs
}

#[test]
fn tar_needs_two_commands_for_a_file_and_rm_one() {
    needs!("tar");
    let (cluster, mount) = start();
    mount.run(&format!("{TREE}; tar -cf $L/archive -C $L tree"));
    let unpacking = costs(&cluster, &mount, "tar -xf $L/archive");
    assert!(unpacking.commands <= 2.5 && unpacking.queries <= 0.2);
    // The mount knows the attributes and the content of what it has just written.
    assert!(costs(&cluster, &mount, "stat tree/{1..5}/{10..29} > /dev/null").queries <= 0.2);
    assert!(costs(&cluster, &mount, "diff -r tree $L/tree").reads == 0.0);
    let removal = costs(&cluster, &mount, "rm -r tree");
    assert!(removal.commands <= 1.1 && removal.queries <= 0.2);
}

#[test]
fn a_new_file_is_written_without_a_query_for_its_quota() {
    needs!();
    let (cluster, mount) = start();
    mount.run("mkdir -p free limited/below");
    let quota = ["quota", "set", "/limited", "--bytes", "1GiB"];
    cluster.operator().args(quota).run().ok();
    let queries = |directory| {
        let script = format!("set +x; cd {directory}; for f in {{1..100}}; do echo x > $f; done");
        costs(&cluster, &mount, &script).queries
    };
    assert!(queries("free") <= 0.5);
    assert!(queries("limited/below") >= 1.0);
}

/// Between two commands, another machine could write to the file, and would lose that write.
#[test]
fn an_open_file_is_removed_or_replaced_with_one_command() {
    needs!();
    for removal in ["rm {1..20}", "mv new/* ."] {
        // Each round has its own cluster, because the renewals for earlier files would count too.
        let (cluster, mount) = start();
        let mut program = mount.program();
        mount.run("set +x; mkdir new; touch {1..20} new/{1..20}");
        program.run("for name in range(1, 21): open(str(name), O_RDWR)");
        let commands = (costs(&cluster, &mount, removal).commands * FILES).round();
        assert!((20.0..30.0).contains(&commands));
    }
}

#[test]
fn reading_a_tree_takes_a_query_for_each_directory_and_file_and_then_none() {
    needs!();
    let (cluster, first) = start();
    first.run(&format!("{TREE}; gabion upload -qr $L/tree /"));
    // Leases do not depend on the cache time.
    let mount = Mount::start(&cluster, &["--cache", "1ms"]);
    let reading = "cat tree/{1..5}/{10..29} > /dev/null; fails 'No such' cat tree/{1..5}/{30..49}; ls -lR > /dev/null";
    assert!(costs(&cluster, &mount, reading).queries <= 1.2);
    assert!(costs(&cluster, &mount, reading).queries <= 0.2);
    // A file that is fetched ahead is located only once.
    assert!(costs(&cluster, &first, "grep -rc 1 tree > /dev/null").queries <= 1.2);
}

#[test]
fn an_unchanged_directory_is_not_listed_again() {
    needs!();
    let (cluster, mount) = start();
    mount.run("mkdir d; touch d/{1..9}");
    let list = "python3 -c 'import os; assert all(len(os.listdir(\"d\")) == 9 for _ in range(100))'";
    assert!(costs(&cluster, &mount, list).queries <= 0.2);
    // The older attributes in the listing must not reach the kernel after a change.
    mount.run("echo new | gabion append - /d/1; cat d/1 > /dev/null");
    let sizes =
        "python3 -c 'import os; f = os.open(\"d/1\", os.O_PATH); os.listdir(\"d\"); print(os.fstat(f).st_size)'";
    assert_eq!(mount.run(sizes).trim(), "4");
}

#[test]
fn git_status_lists_directories_instead_of_asking_for_each_file() {
    needs!("git");
    let (cluster, mount) = start();
    let git = "git --git-dir $L/git --work-tree . -c core.preloadIndex=false";
    // Git reads a file again if it is as new as the index.
    mount.run(&format!(
        "{TREE}; touch -d yesterday $L/tree/*/*; gabion upload -qr $L/tree /; git init -q --bare $L/git; cd tree; {git} add ."
    ));
    let (cold, local) = (Mount::start(&cluster, &["--cache", "1h"]), mount.run("echo -n $L"));
    let script = format!("L={local}; cd tree; {git} status > /dev/null; {git} diff --quiet");
    let [first, second] = [(); 2].map(|()| costs(&cluster, &cold, &script));
    assert!(first.queries <= 0.3 && first.reads == 0.0 && second.queries <= 0.2);
}

#[test]
fn checking_who_may_read_a_snapshot_costs_no_query_for_each_file() {
    needs!("setpriv");
    let (cluster, mount) = start();
    mount.run(&format!(
        "{TREE}; gabion upload -qr $L/tree /; chown -R 54321 tree; gabion snapshot create /tree@s; chmod -R a+rX,g+w tree"
    ));
    let [by_root, by_user] = [0, 54321].map(|user| {
        let cold = Mount::start(&cluster, &["--cache", "1h", "--allow-other"]);
        let script = format!("setpriv --reuid {user} --clear-groups sh -c 'cat tree/.snapshot/s/*/*' > /dev/null");
        costs(&cluster, &cold, &script).queries
    });
    assert!(by_user <= by_root + 0.2 && by_user < 2.0, "{by_root} {by_user}");
}

#[test]
fn a_snapshot_is_not_listed_into_the_cache_of_the_live_files() {
    needs!();
    let (cluster, first) = start();
    first.run("mkdir d; echo old > d/f; gabion snapshot create /d@s; echo more >> d/f");
    let sizes = Mount::start(&cluster, &["--cache", "1h"])
        .run("ls d d/.snapshot/s > /dev/null; stat -c %s d/.snapshot/s/f d/f");
    assert_eq!(sizes, "4\n9\n");
}

#[test]
fn what_saves_a_request_hides_no_change() {
    needs!();
    let (cluster, mount) = start();
    let mut program = mount.program();
    program.run("for name in 'abcde': Path(name).write_text('old')");
    mount.run("echo new | gabion append - /a; gabion truncate 1 /b; echo more >> c");
    assert_eq!(
        program.run("[Path(name).read_text() for name in 'abcd']"),
        r"['oldnew\n', 'o', 'oldmore\n', 'old']"
    );

    // A mode that looks unchanged is stored all the same, and a real change does not wait for the flush.
    program.run("chmod('e', 0o644); f = open('e', O_WRONLY); write(f, b'x')");
    mount.run("gabion chmod 600 /e");
    program.run("fchmod(f, 0o644); fsync(f)");
    assert_eq!(cluster.stat("/e").unwrap().mode, 0o644);
    program.run("write(f, b'y'); fchmod(f, 0o640)");
    assert_eq!(cluster.stat("/e").unwrap().mode, 0o640);

    // A file that has been fetched ahead is still checked when it is opened.
    mount.run("mkdir many; for f in many/{10..49}; do echo old > $f; done");
    Mount::start(&cluster, &["--cache", "1h"]).run(
        "ls many; cat many/{10..29}; echo new | gabion append - /many/31; gabion truncate 1 /many/32
        [ $(cat many/{30..33} | tr -d '\\n') = oldoldnewoold ]",
    );

    // A name that a listing lacks appears as soon as it is created.
    let cold = Mount::start(&cluster, &["--cache", "1h"]);
    cold.run("stat a b c d > /dev/null; gabion touch /f; stat f > /dev/null; gabion rm /e; fails 'No such' cat e");
}

/// Drops the kernel's pages of all files.
const DROP_PAGES: &str = "find . -type f -exec dd if={} iflag=nocache count=0 status=none \\;";

fn mount_with_disk_cache(cluster: &Cluster, key: &Path, cache: &TempDir) -> Mount {
    let (gabion, cache) = (
        cluster.gabion().env("GABION_KEY_FILE", key),
        cache.path().to_str().unwrap(),
    );
    let options = [
        "--cache",
        "1h",
        "--disk-cache",
        cache,
        "--disk-cache-size",
        "64MiB",
        "--read-only",
        "/tree",
    ];
    Mount::start_with(cluster, gabion, &options)
}

#[test]
fn with_a_disk_cache_a_later_epoch_needs_no_server_but_sees_changes_and_withdrawals() {
    needs!();
    let (cluster, writer) = start();
    writer.run(&format!("{TREE}; cp -r $L/tree ."));
    let (key, cache) = (
        cluster.issue("client", "ann", "ann.key"),
        TempDir::new_in("/dev/shm").unwrap(),
    );
    let change = |verb| {
        cluster
            .operator()
            .args(["admin", "key", verb, "ann", "/tree", "--apply"])
    };
    change("grant").arg("--read").run().ok();
    let reader = mount_with_disk_cache(&cluster, &key, &cache);
    reader.run(TREE);
    let epoch = format!("{DROP_PAGES}; find . -type f | shuf | while read f; do cmp $f $L/tree/$f; done");
    assert!(costs(&cluster, &reader, &epoch).queries >= 1.0);
    until("the files are cached", DEADLINE, || {
        let status = cluster
            .gabion()
            .env("GABION_DISK_CACHE", cache.path())
            .env("GABION_DISK_CACHE_SIZE", "64MiB");
        let status = status
            .args(["cache", "status", "-o", "json", "/tree"])
            .run()
            .ok()
            .json();
        (status["cached_bytes"] == status["file_bytes"]).then_some(())
    });
    // Each `find` takes two queries, and a lease can lapse on a busy machine.
    let later = costs(&cluster, &reader, &epoch);
    assert!(later.queries <= 0.5 && later.reads == 0.0);

    writer.run("echo -n x | dd of=tree/1/10 conv=notrunc; echo more >> tree/2/10; mv tree/3/11 tree/3/10");
    reader.run(&format!(
        "{DROP_PAGES}; [ $(head -c 1 1/10) = x ]; [ $(tail -n 1 2/10) = more ]; cmp 3/10 $L/tree/3/11"
    ));
    change("withdraw").run().ok();
    reader.run("if cat 4/10; then false; fi");
}

#[test]
fn with_a_disk_cache_an_append_costs_only_its_own_bytes() {
    needs!();
    let (cluster, writer) = start();
    writer.run("mkdir tree; head -c 16M /dev/urandom > $L/f; gabion upload $L/f /tree/f");
    let (key, cache) = (
        cluster.issue("operator", "op", "op.key"),
        TempDir::new_in("/dev/shm").unwrap(),
    );
    let reader = mount_with_disk_cache(&cluster, &key, &cache);
    let reread = format!("{DROP_PAGES}; cat f > /dev/null");
    until("the file is cached", DEADLINE, || {
        (costs(&cluster, &reader, &reread).reads == 0.0).then_some(())
    });
    let sent = || metrics(&cluster, "c1")["gabion_chunkserver_read_bytes_total{purpose=\"client\"}"];
    let before = sent();
    writer.run("echo x >> tree/f");
    reader.run("[ $(cat f | wc -c) = 16777218 ]");
    assert!((2.0..=8.0).contains(&(sent() - before)), "{}", sent() - before);
}
