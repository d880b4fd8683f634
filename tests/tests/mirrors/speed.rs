//! Compares a mirror with `gabion download` and with rsync, across proxies that add a round trip of 50 ms.
//!
//! Run it with `--ignored --nocapture`, and with `GABION_TEST_LONG=1` for the full size. It prints times, and asserts only amounts.

use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use gabion_tests::cluster::fs_path;
use gabion_tests::command::{Running, Tool};
use gabion_tests::load::connect;
use gabion_tests::proxy::far_away;
use gabion_tests::{DEADLINE, KIB, MIB, content, scaled, seconds, until};

use super::{Site, small};

const ONE_WAY: Duration = Duration::from_millis(25);
const HOUR: Duration = seconds(3600);

fn timed(tool: Tool) -> Duration {
    tool.deadline(HOUR).run().ok().took
}

fn distant_source() -> Site {
    let mut cluster = small().prepare();
    for (number, name) in (0..).zip([cluster.masters(), cluster.chunkservers()].concat()) {
        let listen = cluster.spare_address(number);
        cluster.advertise(&name, &listen);
        let _ = far_away(cluster.runtime(), &listen, &cluster.node(&name).address, ONE_WAY);
    }
    cluster.start_all();
    cluster.wait_ready();
    Site {
        masters: cluster.spare_address(0),
        ..Site::new(cluster)
    }
}

/// Serves `tree` with a distant rsync daemon, and returns its URL.
fn distant_rsync(site: &Site, tree: &Path) -> (Running, String) {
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
    let daemon = Tool::new(Path::new("rsync"))
        .args(["--daemon", "--no-detach", "--config"])
        .arg(config)
        .start();
    until("rsync listens", DEADLINE, || TcpStream::connect(&near).ok());
    let _ = far_away(site.cluster.runtime(), &far, &near, ONE_WAY);
    (daemon, format!("rsync://{far}/tree/"))
}

/// Runs one round, and prints its time beside that of the other tool. Returns the bytes that it has received.
fn round(what: &str, source: &Site, target: &Site, other: Option<Duration>) -> u64 {
    let (mut running, mut peak_kib) = (target.mirror(source, "run projects --once -o json").start(), 0);
    until("the round ends", HOUR, || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", running.id())).unwrap_or_default();
        let peak = status
            .split_once("VmHWM:")
            .and_then(|(_, rest)| rest.split_whitespace().next());
        peak_kib = peak.map_or(peak_kib, |peak| peak.parse::<u64>().unwrap());
        (!running.is_running()).then_some(())
    });
    let outcome = running.wait().ok();
    eprintln!(
        "{what}: mirror {:.2?} with {} MiB of memory, other tool {other:.2?}",
        outcome.took,
        peak_kib / KIB
    );
    assert!(peak_kib * KIB < 512 * MIB);
    outcome.json()["bytes"].as_u64().unwrap()
}

fn fill(directory: &Path, files: u64, length: u64) {
    std::fs::create_dir_all(directory).unwrap();
    for number in 0..files {
        std::fs::write(directory.join(number.to_string()), content::bytes(number, length)).unwrap();
    }
}

#[test]
#[ignore = "a measurement"]
fn across_a_long_link() {
    let (source, target) = (distant_source(), Site::new(small().start()));
    target.mirror(&source, "create projects /projects /projects").run().ok();
    let [large, downloaded, tree, copy] =
        ["large", "downloaded", "tree", "copy"].map(|name| source.cluster.scratch(name));
    let upload = |local: &Path, name: &str| {
        timed(
            source
                .gabion("upload -r --jobs 64")
                .arg(local)
                .arg(format!("/projects/{name}")),
        )
    };

    fill(&large, 2, scaled(24, 256) * MIB);
    upload(&large, "large");
    let download = source
        .gabion("download -r /projects/large")
        .arg(downloaded)
        .env("GABION_MASTERS", &source.masters);
    round(
        "large files, against a download",
        &source,
        &target,
        Some(timed(download)),
    );

    source.cluster.runtime().block_on(async {
        let client = connect(&source.cluster.access()).await;
        let image = client.open_file(&fs_path("/projects/large/0")).await.unwrap();
        image.write_at(5 * MIB, vec![7; 4096]).await.unwrap();
    });
    assert_eq!(round("4 KiB overwritten", &source, &target, None), 4096);

    (0..scaled(3, 100)).for_each(|number| fill(&tree.join(format!("small/{number}")), 1000, 4 * KIB));
    upload(&tree.join("small"), "small");
    let (_daemon, url) = distant_rsync(&source, &tree);
    let rsync = || Some(timed(Tool::new(Path::new("rsync")).args(["-a", &url]).arg(&copy)));
    round("small files, against rsync", &source, &target, rsync());

    for number in 0..scaled(2, 900) {
        fill(&tree.join(format!("empty{number}")), 1000, 0);
        match number {
            0 => upload(&tree.join("empty0"), "empty0"),
            _ => timed(source.gabion(&format!("cp -r /projects/empty0 /projects/empty{number}"))),
        };
    }
    round("empty files, against rsync", &source, &target, rsync());

    for name in (0..scaled(3, 100)).map(|number| format!("small/{number}/7")) {
        std::fs::write(tree.join(&name), "changed").unwrap();
        source.put(&name, b"changed");
    }
    assert_eq!(
        round("a few changes, against rsync", &source, &target, rsync()),
        7 * scaled(3, 100)
    );
}
