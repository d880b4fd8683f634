//! Holes of files stay holes: they are not sent, not stored and not written, and read as the zeros that they are.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::fs::File;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use gabion_tests::cluster::Cluster;
use gabion_tests::skip::skip;
use gabion_tests::{MIB, content};

/// Makes a file of `length` bytes with a few bytes at each place of `data`. Returns whether it has holes.
fn sparse(path: &Path, length: u64, data: &[u64]) -> bool {
    let file = File::create(path).unwrap();
    file.set_len(length).unwrap();
    for at in data {
        file.write_all_at(b"8 bytes!", *at).unwrap();
    }
    file.sync_all().unwrap();
    takes(path) < length / 2
}

/// Bytes that a file takes on its disk.
fn takes(path: &Path) -> u64 {
    path.metadata().unwrap().blocks() * 512
}

#[track_caller]
fn same_and_sparse(original: &Path, copy: &Path) {
    assert!(content::same(original, copy), "{} differs", copy.display());
    assert!(takes(copy) < 8 * MIB, "{} takes {} bytes", copy.display(), takes(copy));
}

#[test]
fn holes_stay_holes_both_ways() {
    let cluster = Cluster::borrowed();
    let here = cluster.scratch("here");
    std::fs::create_dir(&here).unwrap();
    let files: [(&str, u64, &[u64]); 4] = [
        ("image", 256 * MIB, &[100 * MIB]),
        ("both-ends", 200 * MIB + 3, &[0, 200 * MIB - 5]),
        ("nothing", 128 * MIB + 1, &[]),
        ("islands", 150 * MIB, &[3 * MIB, 70 * MIB, 140 * MIB]),
    ];
    for (name, length, data) in files {
        if !sparse(&here.join(name), length, data) {
            return skip(
                "holes_stay_holes_both_ways",
                "the file system of temporary files has no holes",
            );
        }
    }
    cluster
        .gabion()
        .args(["upload", "-r"])
        .arg(here.join("."))
        .arg("/up")
        .run()
        .ok();
    let resumed = cluster.gabion().args(["upload", "-r", "--resume"]).arg(here.join("."));
    resumed.arg("/resumed").run().ok();
    cluster.gabion().arg("sync").arg(&here).arg("gabion:/synced").run().ok();
    for (name, length, _) in files {
        for tree in ["/up", "/resumed", "/synced"] {
            let path = format!("{tree}/{name}");
            let stored: u64 = cluster.locate(&path).extents.iter().map(|extent| extent.length).sum();
            assert!(stored < 2 * MIB, "{path}: {stored} bytes are stored");
            assert_eq!(cluster.stat(&path).unwrap().length, length);
        }
        let local = here.join(name);
        let by_cat = here.join("cat");
        let script = "exec 1> \"$1\"; printf . ; gabion cat \"$2\"; printf .";
        let path = format!("{}:{}", bin(), std::env::var("PATH").unwrap_or_default());
        let shell = cluster.access().tool(Path::new("/bin/bash")).env("PATH", path);
        let shell = shell
            .args(["-c", script, "bash"])
            .arg(&by_cat)
            .arg(format!("/up/{name}"));
        shell.run().ok();
        let whole = std::fs::read(&by_cat).unwrap();
        assert!(whole.len() as u64 == length + 2 && whole[0] == b'.' && whole.ends_with(b"."));
        assert!(
            whole[1..=usize::try_from(length).unwrap()] == std::fs::read(&local).unwrap(),
            "{name}"
        );
        assert!(takes(&by_cat) < 8 * MIB);
        std::fs::remove_file(&by_cat).unwrap();
    }
    for (number, options) in [&["-r"][..], &["-r", "--resume"]].into_iter().enumerate() {
        let back = cluster.scratch(&format!("back{number}"));
        cluster
            .gabion()
            .arg("download")
            .args(options)
            .arg("/up")
            .arg(&back)
            .run()
            .ok();
        for (name, ..) in files {
            same_and_sparse(&here.join(name), &back.join(name));
        }
    }
    cluster.gabion().arg("check").arg(&here).arg("/up").run().ok();
    // A hole takes the place of what is there, and is no trace of it.
    let old = cluster.scratch("old");
    content::file(&old, 5, 130 * MIB);
    cluster
        .gabion()
        .args(["download", "-f", "/up/nothing"])
        .arg(&old)
        .run()
        .ok();
    same_and_sparse(&here.join("nothing"), &old);
    cluster.assert_clean();
}

fn bin() -> String {
    let program = gabion_tests::binaries::binary("gabion");
    program.parent().unwrap().display().to_string()
}
