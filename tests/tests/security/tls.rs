//! TLS between Gabion's own processes: the modes, the moves between them, and what can be read on the wire.
//!
//! Relays that decrypt or downgrade a connection are tested in `protocol/src/net/tls_tests.rs`.

use std::collections::BTreeSet;
use std::path::Path;

use gabion_protocol::tls::{TlsMode, TlsSetting};
use gabion_tests::command::Tool;
use gabion_tests::load::Load;
use gabion_tests::proxy::{TLS_FIRST_BYTE, overhear};
use gabion_tests::skip::{missing, skip};
use gabion_tests::{Cluster, DEADLINE, MIB, content, scaled, until};
use rustix::process::Signal;

fn tls(cluster: &Cluster, words: &[&str]) -> Tool {
    cluster.operator().args(["admin", "tls"]).args(words)
}

fn mode(cluster: &Cluster) -> String {
    let status = tls(cluster, &["status", "-o", "json"]).run().ok().json();
    status["mode"].as_str().unwrap().to_owned()
}

fn set_mode(cluster: &Cluster, mode: TlsMode) {
    let change = tls(cluster, &[&mode.to_string(), "--apply"]);
    change.args((mode == TlsMode::Require).then_some("--force")).run().ok();
}

fn servers(cluster: &Cluster) -> Vec<String> {
    [cluster.masters(), cluster.chunkservers()].concat()
}

/// Waits until every server has stored `mode`.
fn await_stored(cluster: &Cluster, mode: TlsMode) {
    for name in servers(cluster) {
        let file = cluster.node(&name).dir.join(TlsSetting::FILE);
        until(&format!("{name} stores the mode {mode}"), DEADLINE, || {
            TlsSetting::from_file(&std::fs::read(&file).ok()?).filter(|stored| stored.mode == mode)
        });
    }
}

/// Returns whether `master` makes a peer use TLS that begins without it.
fn asks_for_tls(cluster: &Cluster, master: &str) -> bool {
    let dialed = until(&format!("{master} answers"), DEADLINE, || {
        cluster.dial(master, DEADLINE).ok()
    });
    dialed.peer().is_encrypted
}

/// Returns the addresses at which the servers talk to clients and to each other.
fn addresses(cluster: &Cluster) -> Vec<String> {
    let nodes = servers(cluster).into_iter().map(|name| cluster.node(&name));
    let all = nodes.flat_map(|node| [Some(node.address.clone()), node.raft_address.clone()]);
    all.flatten().collect()
}

/// Uploads `bytes` as `path` with the command that `gabion` returns, and reads them back.
fn round_trip(gabion: impl Fn() -> Tool, path: &str, bytes: &[u8]) {
    gabion().args(["put", "-", path]).run_with(bytes).ok();
    assert!(
        gabion().args(["cat", path]).run().ok().stdout == bytes,
        "{path} differs"
    );
}

#[test]
fn the_mode_changes_under_load_and_no_operation_fails() {
    use TlsMode::{Off, Prefer, Require};
    let mut cluster = Cluster::plan().chunkservers(4).tls(Off).start();
    let load = Load::start(&cluster, 4);
    let moves = [Prefer, Require, Off, Require, Prefer, Off, Prefer];
    for (round, mode) in moves.into_iter().take(scaled(3, moves.len())).enumerate() {
        load.await_progress(20, DEADLINE);
        // A server misses the change, or is killed while it spreads.
        let victim = match round % 3 {
            0 => "c2".to_owned(),
            1 => cluster.follower(),
            _ => cluster.wait_leader(),
        };
        let is_killed_first = round % 2 == 1;
        if is_killed_first {
            cluster.kill(&victim);
        }
        set_mode(&cluster, mode);
        if !is_killed_first {
            cluster.kill(&victim);
        }
        load.await_progress(20, DEADLINE);
        cluster.start(&victim);
        await_stored(&cluster, mode);
        for master in cluster.masters() {
            assert_eq!(
                asks_for_tls(&cluster, &master),
                mode != Off,
                "{master} in the mode {mode}"
            );
        }
    }
    load.stop().assert_unnoticed(&cluster);
    cluster.wait_ready();
    cluster.assert_undamaged();
}

#[test]
fn a_master_without_rows_or_peers_never_answers_in_plain() {
    let mut cluster = Cluster::plan().tls(TlsMode::Prefer).prepare();
    cluster.start("m1");
    assert!(asks_for_tls(&cluster, "m1"), "before the cluster exists");
    cluster.kill("m1");
    cluster.start_all();
    cluster.wait_ready();
    assert_eq!(mode(&cluster), "prefer");
    cluster.gabion().args(["ls", "/"]).run().ok();
    tls(&cluster, &["require", "--apply"]).run().ok();
    let bytes = content::bytes(1, 3 * MIB + 5);
    round_trip(|| cluster.gabion(), "/file", &bytes);
    cluster.assert_clean();
}

#[test]
fn servers_remember_the_mode_while_no_leader_exists() {
    let mut cluster = Cluster::plan().tls(TlsMode::Off).start();
    round_trip(
        || cluster.gabion().args(["--tls", "require"]),
        "/insisted",
        b"in every mode",
    );
    let plan = tls(&cluster, &["prefer"]).run();
    assert!(plan.stderr.contains("from off to prefer"), "{plan}");
    assert_eq!(mode(&cluster), "off", "a plan changes nothing");
    set_mode(&cluster, TlsMode::Require);
    await_stored(&cluster, TlsMode::Require);
    cluster.kill_all();

    // The test takes the place of a master, to see how the chunkserver begins its connections.
    let listener = std::net::TcpListener::bind(&cluster.node("m1").address).unwrap();
    listener.set_nonblocking(true).unwrap();
    cluster.start("c1");
    let (socket, _) = until("c1 connects", DEADLINE, || listener.accept().ok());
    let mut first = [0];
    socket.peek(&mut first).unwrap();
    assert_eq!(first, [TLS_FIRST_BYTE]);
    drop((socket, listener));

    cluster.start("m2");
    assert!(asks_for_tls(&cluster, "m2"));
}

#[test]
fn a_listener_sees_the_name_of_a_key_only_if_the_mode_is_off() {
    const NAME: &str = "name-of-the-key";
    for mode in [TlsMode::Require, TlsMode::Off] {
        let mut cluster = Cluster::plan().masters(1).tls(mode).prepare();
        let mut records = Vec::new();
        for (number, server) in (0..).zip(servers(&cluster)) {
            let listen = cluster.spare_address(number);
            cluster.advertise(&server, &listen);
            records.push(overhear(cluster.runtime(), &listen, &cluster.node(&server).address));
        }
        cluster.start_all();
        cluster.wait_ready();
        let (key, master) = (cluster.issue("client", NAME, "named.key"), cluster.spare_address(0));
        let gabion = || cluster.gabion().args(["--masters", &master, "--key-file"]).arg(&key);
        round_trip(gabion, "/file", &content::bytes(1, MIB));
        let sightings = records.iter().map(|record| {
            let record = record.lock();
            record.windows(NAME.len()).any(|bytes| bytes == NAME.as_bytes())
        });
        let sightings = Vec::from_iter(sightings);
        let seen = [sightings[0], sightings[1..].contains(&true)];
        assert_eq!(
            seen,
            [mode == TlsMode::Off; 2],
            "at the master and the chunkservers, in the mode {mode}"
        );
    }
}

/// Captures the traffic on the cluster's own ports while a client stores and reads files that have `name` in their names and
/// `line` in their content. Returns the servers' addresses at which each of the two could be read.
fn readable_at(cluster: &Cluster, name: &str, line: &str) -> [BTreeSet<String>; 2] {
    let addresses = addresses(cluster);
    let ports = addresses.iter().filter_map(|address| address.rsplit_once(':'));
    let filter: Vec<_> = ports
        .map(|(host, port)| format!("(host {host} and tcp port {port})"))
        .collect();
    let (tshark, file) = (Path::new("tshark"), cluster.path().join(format!("{name}.pcapng")));
    let capture = Tool::new(tshark).args(["-q", "-n", "-i", "lo", "-B", "64", "-f", &filter.join(" or "), "-w"]);
    let mut capture = capture.arg(&file).start();
    // A marker shows that the capture has reached that point in time.
    let mark = |marker: &str| {
        until("the capture has the marker", DEADLINE, || {
            let mut socket = std::net::TcpStream::connect(&cluster.node("c1").address).ok()?;
            std::io::Write::write_all(&mut socket, marker.as_bytes()).ok()?;
            let captured = std::fs::read(&file).ok()?;
            captured
                .windows(marker.len())
                .any(|bytes| bytes == marker.as_bytes())
                .then_some(())
        });
    };
    mark("the capture begins");
    for (suffix, lines) in [("small", 10), ("large", 20_000)] {
        round_trip(
            || cluster.gabion(),
            &format!("/{name}-{suffix}"),
            line.repeat(lines).as_bytes(),
        );
    }
    cluster.assert_clean();
    mark("the capture ends");
    capture.signal(Signal::INT);
    capture.wait().ok();
    [name, line].map(|text| {
        let search = Tool::new(tshark)
            .args(["-n", "-Y", &format!("frame contains \"{text}\""), "-r"])
            .arg(&file);
        let fields = ["ip.src", "tcp.srcport", "ip.dst", "tcp.dstport"].map(|field| format!("-e{field}"));
        let found = search.args(["-T", "fields"]).args(fields).run().ok().text();
        let words: Vec<_> = found.split_whitespace().collect();
        let ends = words.chunks(2).map(|end| end.join(":"));
        ends.filter(|end| addresses.contains(end)).collect()
    })
}

#[test]
fn a_capture_shows_names_and_content_only_without_tls() {
    if let Some(why) = missing(&["tshark"]) {
        return skip("a_capture_shows_names_and_content_only_without_tls", &why);
    }
    let cluster = Cluster::plan().tls(TlsMode::Off).start();
    let [names, contents] = readable_at(&cluster, "open-secret", "This line is sent without TLS.");
    let [leader, follower] = [cluster.wait_leader(), cluster.follower()].map(|name| cluster.node(&name));
    assert!(names.contains(&leader.address), "{names:?}");
    assert!(names.contains(follower.raft_address.as_ref().unwrap()), "{names:?}");
    for name in cluster.chunkservers() {
        assert!(contents.contains(&cluster.node(&name).address), "{contents:?}");
    }
    // The servers keep running, so this also shows that their plain connections are replaced.
    for mode in [TlsMode::Prefer, TlsMode::Require] {
        set_mode(&cluster, mode);
        await_stored(&cluster, mode);
        let readable = readable_at(&cluster, &format!("secret-of-{mode}"), "This line is sent with TLS.");
        assert_eq!(readable, [BTreeSet::new(), BTreeSet::new()], "in the mode {mode}");
    }
}
