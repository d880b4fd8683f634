//! Every kind of client reads encoded files, whether all their shards are there or not.

use gabion_protocol::tls::TlsMode;
use gabion_tests::cluster::Access;
use gabion_tests::mount::{self, Mount};
use gabion_tests::s3::Gateway;

use super::*;

#[test]
fn a_confined_key_reads_a_degraded_file_over_tls() {
    let mut cluster = plan(5).tls(TlsMode::Require).start();
    let files = [upload(&cluster, "/cold/file", THREE_SHARDS)];
    set_policy(&cluster, "/cold", "3+2");
    await_encoded(&cluster, &files);
    await_stored(&cluster, 5);
    let confined = Access {
        key_file: cluster.issue("client", "ann", "ann.key"),
        ..cluster.access()
    };
    run(&cluster, "admin key grant ann /cold --read --apply").ok();
    let gabion = cluster.program("gabion");
    let listed = confined.tool(&gabion).args(["chunks", "/cold/file"]).run().ok().text();
    assert_eq!(listed.matches(" data ").count(), 3, "{listed}");
    assert!(
        !listed.contains("parity"),
        "a confined key sees only what its files consist of: {listed}"
    );
    let verify = confined.tool(&cluster.program("gabion-verify"));
    let verified = verify.args(["replicas", "/cold"]).run();
    assert_ne!(verified.code(), 0, "{verified}");
    assert!(verified.text().contains("its parity was not checked"), "{verified}");

    servers(&cluster, "/cold/file")[1..3]
        .iter()
        .for_each(|name| cluster.kill(name));
    assert!(confined.tool(&gabion).args(["cat", "/cold/file"]).run().ok().stdout == files[0].1);
}

#[test]
fn the_gateway_and_the_mount_read_a_degraded_file() {
    let mut cluster = plan(5).start();
    let gateway = Gateway::start(&cluster, &[]);
    gateway.create_bucket("cold");
    let bytes = content::bytes(5, THREE_SHARDS);
    gateway.request("PUT", "/cold/object").body(&bytes).ok();
    let found = run(&cluster, "find / -name object").ok().text();
    let files = [(found.trim().to_owned(), bytes.clone())];
    set_policy(&cluster, "/", "3+2");
    await_encoded(&cluster, &files);
    await_stored(&cluster, 5);
    servers(&cluster, &files[0].0)[..2]
        .iter()
        .for_each(|name| cluster.kill(name));

    assert!(gateway.request("GET", "/cold/object").ok().body == bytes);
    let range = gateway
        .request("GET", "/cold/object")
        .header("range", format!("bytes={}-{}", MIB - 5, MIB + 4));
    assert_eq!(range.send().body, bytes[MIB as usize - 5..][..10]);
    if mount::is_possible(&[]) {
        let mount = Mount::start(&cluster, &[]);
        assert!(std::fs::read(mount.path().join(&files[0].0[1..])).unwrap() == bytes);
    }
}
