//! The procedures of `docs/operate/access.md` work as written.

use std::path::Path;

use gabion_tests::Cluster;
use gabion_tests::cluster::Access;
use gabion_tests::command::Outcome;

use super::{DENIED, operate};
use crate::operations::setup::commands;

#[test]
fn people_join_and_leave_and_a_key_is_revoked() {
    let cluster = Cluster::plan().masters(1).start();
    let directory = cluster.scratch("operator");
    std::fs::create_dir(&directory).unwrap();
    std::os::unix::fs::symlink(cluster.path(), directory.join("cluster")).unwrap();
    let programs = cluster.program("gabion").with_file_name("");
    let operator = Access {
        key_file: cluster.path().join("operator.key"),
        ..cluster.access()
    };
    let run = |command: &str| -> Outcome {
        let shell = operator.tool(Path::new("/bin/bash")).args(["-c", command]);
        shell.env("PATH", &programs).directory(&directory).run()
    };
    // Returns the output of the last command, which is the check.
    let follow = |heading| {
        let outputs = commands("operate/access.md", heading).into_iter();
        let mut outputs: Vec<_> = outputs.map(|command| run(&command).ok().text()).collect();
        outputs.pop().unwrap()
    };

    follow("Close an open cluster");
    cluster.gabion().args(["mkdir", "/x"]).run().fails(DENIED, &["tester"]);
    assert_eq!(follow("Add a team"), "key     ann\nrole    client\nmanage  /teams/a\n");
    run("gabion --key-file ci.key touch /teams/a/f").ok();
    run("gabion --key-file ci.key rm /teams/a/f").ok();

    let list = follow("Revoke a key");
    let is_revoked = |line: &str| line.starts_with("ci ") && line.ends_with("revoked");
    assert!(list.lines().any(is_revoked), "{list}");
    run("gabion --key-file ci.key list /teams/a").fails(DENIED, &["revoked"]);
    run("gabion --key-file ann.key list /teams/a").ok();
    assert!(follow("The audit trail").contains("/teams/a/f"));
    operate(&cluster, "trash restore /teams/a/f");

    let shown = follow("When a person joins");
    assert!(
        shown.contains("manage /home/bob") && shown.contains("S3 key"),
        "{shown}"
    );
    run("gabion --key-file bob.key touch /home/bob/f").ok();
    follow("When a person leaves");
    run("gabion --key-file bob.key list /home/bob").fails(DENIED, &["revoked"]);
    assert!(!run("gabion serve s3 keys list").ok().text().contains("bob"));
}
