//! Dashboards and alert rules find each metric under its name, with its type and its labels.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use gabion_protocol::http_port;
use gabion_tests::sample::level4::mirrors::mirror;
use gabion_tests::wait::try_until;
use gabion_tests::{Cluster, DEADLINE, MIB, sample};

/// Returns the metrics of a server, or nothing if it does not answer.
fn scrape(cluster: &Cluster, server: &str) -> Option<String> {
    let (host, port) = http_port::of_server(&cluster.node(server).address)?;
    let mut socket = TcpStream::connect(format!("{host}:{port}")).ok()?;
    socket.set_read_timeout(Some(DEADLINE)).ok()?;
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).ok()?;
    Some(answer)
}

/// Returns whether `metrics` has the metric that a line of `metrics.txt` describes after the kind of server.
fn has(metrics: &str, description: &str) -> bool {
    let mut words = description.split(' ');
    let (name, kind) = words.next().zip(words.next()).expect("a metric has a name and a type");
    let prefixes = [format!("{name}{{"), format!("{name}_count{{")];
    let series = metrics
        .lines()
        .filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)));
    let series: String = series.map(|line| line.replace('{', ",")).collect();
    metrics.contains(&format!("# TYPE {name} {kind}\n")) && words.all(|label| series.contains(&format!(",{label}=")))
}

#[test]
fn metrics_keep_their_names_types_and_labels() {
    let cluster = Cluster::plan().masters(1).start();
    // Some series appear with the first request, finding or mirror of their kind.
    let peer = Cluster::plan().masters(1).chunkservers(0).start();
    peer.gabion().args(["mkdir", "/source"]).run().ok();
    mirror(&cluster, &peer, "create copy /source /copy").ok();
    let upload = cluster.gabion().args(["upload", "-", "/file"]);
    upload.run_with(&sample::bytes(1, MIB)).ok();
    cluster
        .operator()
        .args(["admin", "balance", "stop", "--apply"])
        .run()
        .ok();
    for (kind, server) in [("master ", "m1"), ("chunkserver ", "c1")] {
        let lines = include_str!("metrics.txt").lines();
        let mut missing: Vec<_> = lines.filter_map(|line| line.strip_prefix(kind)).collect();
        assert!(!missing.is_empty());
        let found = try_until(DEADLINE, || {
            let metrics = scrape(&cluster, server)?;
            missing.retain(|description| !has(&metrics, description));
            missing.is_empty().then_some(())
        });
        assert!(found.is_some(), "{server} does not export {missing:#?}");
    }
}
