//! Mirrors into a directory that has files already.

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
