//! Commands that change a tree change nothing but what they were told to, whatever another client does to the destination.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use gabion_tests::cluster::Cluster;
use gabion_tests::command::{Outcome, Running, Tool};
use gabion_tests::{KIB, MIB, content};

use crate::common::Gate;

/// Runs a command whose words are separated by spaces.
fn run(cluster: &Cluster, line: &str) -> Outcome {
    cluster.gabion().args(line.split(' ')).run()
}

fn put(cluster: &Cluster, path: &str, text: &str) {
    let upload = cluster.gabion().args(["upload", "--parents", "--force", "-", path]);
    upload.run_with(text.as_bytes()).ok();
}

/// Creates a local tree named `site`. Each file holds its own name.
fn site(cluster: &Cluster, files: &[&str]) -> PathBuf {
    let root = cluster.scratch("trees").join("site");
    for name in files {
        std::fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
        std::fs::write(root.join(name), name).unwrap();
        std::fs::set_permissions(root.join(name), std::fs::Permissions::from_mode(0o600)).unwrap();
    }
    root
}

fn upload(cluster: &Cluster, options: &str, source: &Path, target: &str) -> Tool {
    let tool = cluster.gabion().arg("upload").args(options.split(' '));
    tool.arg(source).arg(target)
}

/// Returns everything that can be seen of `/b`.
fn other_team(cluster: &Cluster) -> String {
    run(cluster, "stat -o json /b /b/*").ok().text()
}

#[test]
fn an_upload_follows_the_named_symlink_and_no_other() {
    let cluster = Cluster::borrowed();
    put(&cluster, "/b/settings", "the only copy");
    put(&cluster, "/a/site/old", "");
    for link in ["/b /a/site/conf", "/b/settings /a/site/page", "/a /current"] {
        run(&cluster, &format!("ln -s {link}")).ok();
    }
    let before = other_team(&cluster);
    let site = site(&cluster, &["conf/settings", "conf/deeper/new", "page"]);
    for options in ["-rfp", "-rf --resume"] {
        let outcome = upload(&cluster, options, &site, "/current/").run();
        outcome.fails(8, &["/a/site/conf/settings passes through a symlink"]);
        assert_eq!(other_team(&cluster), before);
        assert_eq!(run(&cluster, "cat /a/site/page").ok().text(), "page");
    }
    for copy in [
        upload(&cluster, "-rf", &site.join("page"), "/current/site"),
        cluster.gabion().args(["cp", "-rf", "/current/page", "/current/site"]),
    ] {
        put(&cluster, "/a/page", "page");
        run(&cluster, "ln -sf /b/settings /a/site/page").ok();
        copy.run().ok();
        assert_eq!(run(&cluster, "cat /a/site/page").ok().text(), "page");
        assert_eq!(other_team(&cluster), before);
    }
    let sync = cluster.gabion().args(["sync", "-p", "--delete"]).arg(&site);
    sync.arg("gabion:/current/site").run().ok();
    run(&cluster, "chmod -R 700 /current").ok();
    run(&cluster, "setrep -R 2 /current").ok();
    assert_eq!(run(&cluster, "cat /a/site/conf/settings").ok().text(), "conf/settings");
    assert_eq!(other_team(&cluster), before);
}

#[test]
fn the_trash_restores_through_a_symlink_only_if_it_is_named() {
    let cluster = Cluster::borrowed();
    put(&cluster, "/b/settings", "the only copy");
    put(&cluster, "/a/d/f", "removed");
    for line in ["rm /a/d/f", "rm --now /a/d", "ln -s /b /a/d"] {
        run(&cluster, line).ok();
    }
    let before = other_team(&cluster);
    run(&cluster, "trash restore --parents /a/d/f").fails(4, &["passes through a symlink", "--to"]);
    assert_eq!(other_team(&cluster), before);
    run(&cluster, "trash restore /a/d/f --to /a/d/f").ok();
    assert_eq!(run(&cluster, "cat /b/f").ok().text(), "removed");
}

/// Starts `tool`, which moves the large file `a` first, and holds it after it has created `directory`.
fn hold(cluster: &Cluster, gate: &Gate, tool: Tool, directory: &str) -> Running {
    let line = format!("stat {directory}");
    gate.hold_midway(tool, 4 * KIB, |_| run(cluster, &line).code() == 0)
}

#[test]
fn a_symlink_that_appears_during_a_sync_is_not_written_through() {
    let (cluster, gate) = Gate::start(Cluster::plan().masters(1), Cluster::chunkservers);
    put(&cluster, "/b/settings", "the only copy");
    let before = other_team(&cluster);
    let site = site(&cluster, &["conf/settings"]);
    content::file(&site.join("a"), 1, 32 * MIB);
    let sync = cluster
        .gabion()
        .args(["sync", "-p", "-j", "1"])
        .arg(&site)
        .arg("gabion:/site");
    let running = hold(&cluster, &gate, sync, "/site/conf");
    run(&cluster, "rm --now /site/conf").ok();
    run(&cluster, "ln -s /b /site/conf").ok();
    gate.open();
    running
        .wait()
        .fails(8, &["/site/conf/settings passes through a symlink"]);
    assert_eq!(other_team(&cluster), before);
}

#[test]
fn a_file_that_another_client_replaces_during_a_sync_keeps_its_attributes() {
    let (cluster, gate) = Gate::start(Cluster::plan().masters(1), Cluster::chunkservers);
    put(&cluster, "/site/equal", "equal");
    put(&cluster, "/theirs", "other");
    let site = site(&cluster, &["equal", "conf/settings"]);
    content::file(&site.join("a"), 1, 32 * MIB);
    let sync = cluster
        .gabion()
        .args(["sync", "-p", "-j", "1"])
        .arg(&site)
        .arg("gabion:/site");
    let running = hold(&cluster, &gate, sync, "/site/conf");
    run(&cluster, "mv -f /theirs /site/equal").ok();
    let before = run(&cluster, "stat -o json /site/equal").ok().text();
    gate.open();
    running
        .wait()
        .fails(8, &["/site/equal", "another client has changed it"]);
    assert_eq!(run(&cluster, "stat -o json /site/equal").ok().text(), before);
}

#[test]
fn a_file_that_was_not_transferred_keeps_its_attributes() {
    let cluster = Cluster::borrowed();
    put(&cluster, "/site/page", "theirs");
    let site = site(&cluster, &["page"]);
    let before = run(&cluster, "stat -o json /site/page").ok().text();
    upload(&cluster, "-p", &site.join("page"), "/site/")
        .run()
        .fails(4, &["--force"]);
    assert_eq!(run(&cluster, "stat -o json /site/page").ok().text(), before);
    let download = cluster.gabion().args(["download", "-p", "/site/page"]).arg(&site);
    download.run().fails(4, &["--force"]);
    assert_eq!(
        site.join("page").metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );
}
