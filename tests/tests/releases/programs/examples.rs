//! The Rust examples in the manual of 0.4.0 still run. Each file in `examples` is a program of its own.

use gabion_tests::Cluster;
use gabion_tests::binaries::unshipped_binary;

#[test]
fn the_rust_examples_store_what_they_show() {
    let cluster = Cluster::borrowed();
    cluster.gabion().args(["mkdir", "/lake"]).run().ok();
    for (name, path, content) in [
        ("library", "/greeting", "hello"),
        ("object-store", "/lake/table/head", "2"),
    ] {
        let program = unshipped_binary(&format!("examples/released-{name}"));
        cluster.access().tool(&program).run().ok();
        assert_eq!(cluster.gabion().args(["cat", path]).run().ok().text(), content);
    }
}
