//! Mirrors into a directory that has files already.

use std::time::UNIX_EPOCH;

use gabion_protocol::checksum::crc;
use gabion_tests::{DEADLINE, MIB, content, until};

use super::{Site, small};
use crate::common::kill_unless_ended;

#[test]
fn an_interrupted_adoption_sends_only_the_differences_and_loses_nothing() {
    let (source, target) = Site::pair(small().start(), small().start());
    for name in ["a/equal", "a.b", "x/equal"] {
        source.put(name, b"not sent again");
    }
    target.update(&source);
    for site in [&source, &target] {
        site.gabion("mirror remove projects --apply").run().ok();
    }
    for name in ["a/surplus", "b", "c/deep/file", "x/differs", "z/surplus"] {
        target.put(name, b"own");
    }
    for name in ["b/file", "c", "x/differs"] {
        source.put(name, b"new");
    }
    source.put("large", &content::bytes(1, MIB));
    let own = target.files("/projects");

    let create = || target.mirror(&source, "create projects /projects /projects");
    create().run().fails(4, &["not empty"]);
    let said = create().arg("--adopt").run().ok().stderr;
    let saved = said.split_once("/projects@").unwrap().1.lines().next().unwrap();
    // The bandwidth limit holds the round at the large file. Reads may overtake each other, so the test waits only for a removal.
    let running = target.mirror(&source, "run projects --once --bwlimit 1k").start();
    until("the round has removed a file", DEADLINE, || {
        target.cluster.stat("/projects/a/surplus").is_none().then_some(())
    });
    kill_unless_ended(running);
    assert_eq!(target.update(&source), MIB + 9);
    assert_eq!(target.files("/projects"), source.files("/projects"));
    assert_eq!(target.files(&format!("/projects/.snapshot/{saved}")), own);

    source.gabion("mv /projects/a /projects/moved").run().ok();
    assert_eq!(target.update(&source), 0);
    assert_eq!(target.read("moved/equal"), b"not sent again");
}

#[test]
fn an_adoption_compares_bytes_and_numbers_of_replicas() {
    let (source, target) = Site::pair(small().start(), small().start());
    let replicas = |name: &str| target.cluster.stat(&format!("/projects/{name}")).unwrap().replicas;
    // All files of one length that end in their own CRC have the same CRC.
    let image = |text: &[u8]| [text, &crc(text).to_le_bytes()].concat();
    let (old, new) = (image(b"version 1"), image(b"version 2"));
    assert_eq!(crc(&old), crc(&new));
    let local = source.cluster.scratch("image");
    let store_image = |bytes: &[u8]| {
        std::fs::write(&local, bytes).unwrap();
        std::fs::File::open(&local).unwrap().set_modified(UNIX_EPOCH).unwrap();
        source
            .gabion("upload --force --preserve")
            .arg(&local)
            .arg("/projects/image")
            .run()
            .ok();
    };
    store_image(&old);
    source.put("equal", b"not sent again");
    source
        .gabion("upload --replicas 1 - /projects/scratch")
        .run_with(b"one")
        .ok();
    target.update(&source);
    assert_eq!(["equal", "scratch"].map(replicas), [3, 1]);
    source.gabion("setrep 2 /projects/scratch").run().ok();
    assert_eq!((target.update(&source), replicas("scratch")), (0, 2));

    for site in [&source, &target] {
        site.gabion("mirror remove projects --apply").run().ok();
    }
    store_image(&new);
    source.gabion("setrep 2 /projects/equal").run().ok();
    target
        .mirror(&source, "create projects /projects /projects --adopt")
        .run()
        .ok();
    assert_eq!(target.update(&source), new.len() as u64);
    assert_eq!((target.read("image"), replicas("equal")), (new, 2));
}
