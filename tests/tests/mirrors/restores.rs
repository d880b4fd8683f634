//! A restore of a source's masters never leaves both sites writable.

use gabion_tests::command::Tool;

use super::{Site, small};

/// Restores the master of `site` from its backup, and returns what the restore has printed.
fn restore(site: &mut Site) -> String {
    let cluster = &mut site.cluster;
    cluster.kill("m1");
    let tool = Tool::new(&cluster.program("gabion-master")).args(["restore", "--keep-access", "--apply", "--config"]);
    let tool = tool.arg(&cluster.node("m1").config).arg("--from");
    let restored = tool.arg(cluster.path().join("backups")).run().ok();
    cluster.start("m1");
    cluster.wait_ready();
    restored.stderr
}

#[test]
fn a_restored_source_is_writable_only_after_it_has_asked_the_other_site() {
    let (mut first, second) = Site::pair(small().start(), small().start());
    second.update(&first);
    let backups = first.cluster.path().join("backups");
    first.operate(&format!("admin backup create {}", backups.display()));
    let is_writable = |site: &Site| site.gabion("mkdir -p /projects/d").run().code() == 0;

    assert!(restore(&mut first).contains("gabion mirror failback projects"));
    assert!(!is_writable(&first));
    first.mirror(&second, "failback projects --apply").run().ok();
    assert_eq!([&first, &second].map(is_writable), [true, false]);

    second.gabion("mirror promote projects --apply").run().ok();
    second.put("new", b"written at the second site");
    restore(&mut first);
    assert_eq!([&first, &second].map(is_writable), [false, true]);
    first.mirror(&second, "failback projects --apply").run().ok();
    assert_eq!(first.read("new"), b"written at the second site");
    assert_eq!(second.status()["role"], "target");
}
