//! Ctrl-C in the middle of things leaves nothing behind, here or there.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::io::{Read as _, Write as _};

use gabion_tests::cluster::Cluster;
use gabion_tests::command::left_in;
use gabion_tests::{DEADLINE, KIB, MIB, content, damage, until};
use rustix::process::Signal;

use crate::common::{Gate, SHORT_TOKENS};

const LONG_LEASES: &str = "[timing]\nupload_lease = \"1h\"\n";

fn chunk_files(cluster: &Cluster) -> usize {
    let of = |name: &String| damage::chunk_files(&cluster.node(name).dir).len();
    cluster.chunkservers().iter().map(of).sum()
}

/// An interrupted upload ends with 130, no file appears, and what had been stored is removed without waiting
/// for a lease to run out (an hour here, longer than this test waits).
#[test]
fn an_interrupted_upload_leaves_nothing() {
    let cluster = Cluster::plan()
        .masters(1)
        .master_tables(SHORT_TOKENS)
        .master_tables(LONG_LEASES)
        .start();
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/old"]).run_with(b"old"));
    for remote in ["/new", "/old"] {
        let tool = cluster
            .gabion()
            .args(["upload", "--force", "--chunk-size", "1MiB", "-", remote]);
        let mut upload = tool.start_piped();
        upload
            .stdin
            .as_mut()
            .unwrap()
            .write_all(&content::bytes(1, 5 * MIB))
            .unwrap();
        until("the upload reaches the disks", DEADLINE, || {
            (chunk_files(&cluster) > 0).then_some(())
        });
        // stdin stays open: it is the signal that ends it.
        let stdin = upload.stdin.take();
        upload.signal(Signal::INT);
        let outcome = upload.wait();
        drop(stdin);
        outcome.fails(130, &["interrupted"]);
        until("what was stored is removed", DEADLINE, || {
            (chunk_files(&cluster) == 0).then_some(())
        });
    }
    assert_eq!(cluster.names("/"), ["old"]);
    assert_eq!(cluster.gabion().args(["cat", "/old"]).run().ok().stdout, b"old");
}

/// An interrupted download ends with 130 and leaves no file under the name, and no temporary one either.
#[test]
fn an_interrupted_download_leaves_nothing() {
    let mut cluster = Cluster::plan().masters(1).start();
    let local = cluster.scratch("big");
    content::file(&local, 1, 32 * MIB);
    let upload = cluster
        .gabion()
        .args(["upload", "--chunk-size", "1MiB"])
        .arg(&local)
        .arg("/big");
    cluster.assert_stored(upload.run());
    let dir = cluster.scratch("downloads");
    std::fs::create_dir(&dir).unwrap();
    // The download would take minutes, and all servers hang as soon as some bytes have come.
    let mut download = cluster
        .gabion()
        .args(["download", "--bwlimit", "256k", "/big"])
        .arg(dir.join("big"))
        .start();
    until("some bytes have come", DEADLINE, || {
        (download.written_in(&dir) > 0).then_some(())
    });
    for name in cluster.chunkservers() {
        cluster.pause(&name);
    }
    assert!(!dir.join("big").exists(), "the name appears only with the whole file");
    download.signal(Signal::INT);
    download.wait().fails(130, &["interrupted"]);
    assert_eq!(left_in(&dir), []);
    for name in cluster.chunkservers() {
        cluster.resume(&name);
    }
}

/// A reader of a pipe who goes away ends the download; it is not an error anybody needs to read about at length, and
/// not a crash.
#[test]
fn a_closed_pipe_ends_a_download() {
    let cluster = Cluster::plan().masters(1).start();
    let upload = cluster.gabion().args(["upload", "-", "/f"]);
    cluster.assert_stored(upload.run_with(&content::bytes(1, 20 * MIB)));
    let mut cat = cluster.gabion().args(["cat", "/f"]).start_piped();
    let mut stdout = cat.stdout.take().unwrap();
    stdout.read_exact(&mut [0; 1000]).unwrap();
    drop(stdout);
    let outcome = cat.wait();
    assert!(!outcome.stderr.contains("panicked"), "{outcome}");
}

/// Work on many names that is stopped in the middle says so: whoever sees exit code 0 takes all of it for done.
#[test]
fn what_is_left_undone_is_never_told_as_done() {
    const NAMES: u64 = 1000;
    let (cluster, gate) = Gate::start(Cluster::plan().masters(1), Cluster::masters);
    let local = cluster.scratch("many");
    for number in 0..NAMES {
        std::fs::create_dir_all(local.join(number.to_string())).unwrap();
    }
    let many = local.to_str().unwrap();
    let made = |path: &'static str| {
        let cluster = &cluster;
        move || cluster.stat(path).map_or(0, |directory| directory.children)
    };
    let stop = |arguments: &[&str], done: &dyn Fn() -> u64| {
        let mut running = gate.hold_midway(cluster.gabion().args(arguments), KIB, |_| done() > 0);
        running.signal(Signal::INT);
        // It cannot finish while the gate is closed, however late it handles the signal.
        let outcome = running.wait();
        gate.open();
        assert!(done() < NAMES);
        outcome.fails(130, &["interrupted by the user"]);
    };
    stop(&["upload", "-r", many, "/uploaded"], &made("/uploaded"));
    stop(&["sync", many, "gabion:/synced"], &made("/synced"));

    let files = cluster.scratch("files");
    std::fs::create_dir(&files).unwrap();
    for number in 0..NAMES {
        std::fs::write(files.join(format!("{number:04}")), "").unwrap();
    }
    cluster.assert_stored(cluster.gabion().args(["upload", "-r"]).arg(&files).arg("/files").run());
    let changed = |path| u64::from(cluster.stat(path).unwrap().replicas == 2);
    stop(&["setrep", "2", "-R", "/files"], &|| {
        changed("/files/0000") + changed("/files/0999") * NAMES
    });
}
