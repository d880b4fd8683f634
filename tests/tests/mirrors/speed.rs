//! Compares a mirror with `gabion download` and with rsync, across proxies that add a round trip of 50 ms.
//!
//! Both clusters use TLS and sync three replicas. rsync neither encrypts nor syncs.
//!
//! Run one test at a time with `--ignored --nocapture`, and with `GABION_TEST_LONG=1` for the full size. The tests print times, and
//! assert only amounts.

use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use gabion_protocol::tls::TlsMode;
use gabion_tests::cluster::fs_path;
use gabion_tests::command::Tool;
use gabion_tests::load::connect;
use gabion_tests::proxy::far_away;
use gabion_tests::{DEADLINE, KIB, MIB, content, scaled, seconds, until};

use super::{Site, small};

const ONE_WAY: Duration = Duration::from_millis(25);
const HOUR: Duration = seconds(3600);

fn timed(tool: Tool) -> Duration {
    tool.deadline(HOUR).run().ok().took
}

/// Writes the page cache back, so that a measurement does not pay for its preparation.
fn flush(site: &Site) {
    timed(Tool::new(Path::new("sync")).arg("-f").arg(&site.key));
}

/// Returns a distant source and its target.
fn distant_pair() -> (Site, Site) {
    let plan = || small().tls(TlsMode::Require);
    let mut cluster = plan().prepare();
    for (number, name) in (0..).zip([cluster.masters(), cluster.chunkservers()].concat()) {
        let listen = cluster.spare_address(number);
        cluster.advertise(&name, &listen);
        let _ = far_away(cluster.runtime(), &listen, &cluster.node(&name).address, ONE_WAY);
    }
    cluster.start_all();
    cluster.wait_ready();
    let source = Site {
        masters: cluster.spare_address(0),
        ..Site::new(cluster)
    };
    let target = Site::new(plan().start());
    target.mirror(&source, "create projects /projects /projects").run().ok();
    (source, target)
}

/// Returns how long rsync takes to update `copy` from a distant daemon that serves `tree`.
fn rsync(site: &Site, tree: &Path, copy: &Path) -> Duration {
    let ([near, far], config) = (
        [8, 9].map(|number| site.cluster.spare_address(number)),
        site.cluster.scratch("rsyncd.conf"),
    );
    let (host, port) = near.rsplit_once(':').unwrap();
    let user = if gabion_tests::skip::is_root() { "uid = 0" } else { "" };
    let text = format!(
        "address = {host}\nport = {port}\nlog file = /dev/null\nreverse lookup = no\nuse chroot = no\n{user}\n[tree]\npath = {}\n",
        tree.display()
    );
    std::fs::write(&config, text).unwrap();
    let _daemon = Tool::new(Path::new("rsync"))
        .args(["--daemon", "--no-detach", "--config"])
        .arg(config)
        .start();
    until("rsync listens", DEADLINE, || TcpStream::connect(&near).ok());
    let _ = far_away(site.cluster.runtime(), &far, &near, ONE_WAY);
    flush(site);
    let url = format!("rsync://{far}/tree/");
    timed(Tool::new(Path::new("rsync")).arg("-a").arg(url).arg(copy))
}

/// Waits until the process `id` has ended, and returns its peak memory in bytes.
fn peak_memory(id: u32) -> u64 {
    let mut peak = 0;
    until("the round ends", HOUR, || {
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
        let Some((_, rest)) = status.split_once("VmHWM:") else {
            return Some(peak);
        };
        peak = rest.split_whitespace().next().unwrap().parse::<u64>().unwrap() * KIB;
        None
    })
}

/// Runs one round, and prints its time and memory. Returns the bytes that it has received.
fn round(what: &str, source: &Site, target: &Site) -> u64 {
    flush(source);
    let running = target
        .mirror(source, "run projects --once -o json")
        .deadline(HOUR)
        .start();
    let id = running.id();
    let watcher = std::thread::spawn(move || peak_memory(id));
    let outcome = running.wait().ok();
    let peak = watcher.join().unwrap();
    eprintln!("mirror, {what}: {:.2?} with {} MiB of memory", outcome.took, peak / MIB);
    assert!(peak < 512 * MIB);
    outcome.json()["bytes"].as_u64().unwrap()
}

fn fill(directory: &Path, files: u64, length: u64) {
    std::fs::create_dir_all(directory).unwrap();
    for number in 0..files {
        std::fs::write(directory.join(number.to_string()), content::bytes(number, length)).unwrap();
    }
}

fn upload(site: &Site, local: &Path, path: &str) {
    timed(site.gabion("upload -r").arg(local).arg(path));
}

#[test]
#[ignore = "a measurement"]
fn large_files() {
    let (source, target) = distant_pair();
    let [tree, copy] = ["tree", "copy"].map(|name| source.cluster.scratch(name));
    let length = scaled(24, 512) * MIB;
    fill(&tree, 2, length);
    upload(&source, &tree, "/projects/large");
    flush(&source);
    let download = source.gabion("download -r /projects/large").arg(copy);
    eprintln!(
        "download: {:.2?}",
        timed(download.env("GABION_MASTERS", &source.masters))
    );
    assert_eq!(round("large files", &source, &target), 2 * length);

    source.gabion("truncate 10GiB /projects/large/0").run().ok();
    assert_eq!(target.update(&source), 0);
    source.cluster.runtime().block_on(async {
        let client = connect(&source.cluster.access()).await;
        let image = client.open_file(&fs_path("/projects/large/0")).await.unwrap();
        image.write_at(5 * MIB, vec![7; 4096]).await.unwrap();
    });
    assert_eq!(round("4 KiB overwritten in a sparse image", &source, &target), 4096);
}

#[test]
#[ignore = "a measurement"]
fn small_files() {
    let (source, target) = distant_pair();
    let [tree, copy] = ["tree", "copy"].map(|name| source.cluster.scratch(name));
    let directories: u64 = scaled(3, 100);
    for number in 0..directories {
        fill(&tree.join(number.to_string()), 1000, 4 * KIB);
    }
    upload(&source, &tree, "/projects/small");
    eprintln!("rsync: {:.2?}", rsync(&source, &tree, &copy));
    assert_eq!(round("small files", &source, &target), directories * 1000 * 4 * KIB);
}

/// Each change is in a different directory of 1,000 files. That is the worst case, because only larger directories keep a journal.
#[test]
#[ignore = "a measurement"]
fn few_changes_among_many_files() {
    let (source, target) = distant_pair();
    let [tree, copy] = ["tree", "copy"].map(|name| source.cluster.scratch(name));
    let groups: u64 = scaled(2, 100);
    // Hard links make the local trees quick to build. They favour rsync, which finds all inodes in the cache.
    let link = |from: &Path, to: &Path| timed(Tool::new(Path::new("cp")).arg("-al").arg(from).arg(to));
    let first = tree.join("0");
    for number in 0..10_u8 {
        fill(&first.join(number.to_string()), 1000, 0);
    }
    upload(&source, &first, "/projects/0");
    for group in 1..groups {
        link(&first, &tree.join(group.to_string()));
        timed(source.gabion(&format!("cp -r /projects/0 /projects/{group}")));
    }
    link(&tree, &copy);
    assert_eq!(round("empty files", &source, &target), 0);

    for name in (0..groups).map(|group| format!("{group}/3/7")) {
        std::fs::remove_file(tree.join(&name)).unwrap();
        std::fs::write(tree.join(&name), "changed").unwrap();
        source.put(&name, b"changed");
    }
    eprintln!("rsync: {:.2?}", rsync(&source, &tree, &copy));
    assert_eq!(round("a few changes", &source, &target), 7 * groups);
}
