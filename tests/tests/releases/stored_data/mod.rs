//! What a release has stored all later ones open: whole, byte for byte, and go on with it.
//!
//! Each directory beside this file is what one release left, written by its own programs (`write.rs`). None is ever
//! changed: whoever changes a format proves here that the former one is still read.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod recovery;

use std::collections::BTreeMap;

use gabion_protocol::hello::LEVEL_MIN;
use gabion_tests::catalogue::{self, assert_same};
use gabion_tests::released::{self, Release};
use gabion_tests::sample::{self, level2, level3, level4, level5};
use gabion_tests::{Cluster, DEADLINE, MIB, long, mount, until};
use serde_json::Value;

/// When the operator finishes the upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Finish {
    BeforeWork,
    AfterWork,
}

#[test]
fn the_data_of_e3b02ca_is_there_and_work_goes_on() {
    open(released::E3B02CA, Finish::AfterWork);
    if long() {
        open(released::E3B02CA, Finish::BeforeWork);
    }
}

#[test]
fn the_data_of_fba1805_is_there_and_work_goes_on() {
    open(released::FBA1805, Finish::AfterWork);
    if long() {
        open(released::FBA1805, Finish::BeforeWork);
    }
}

#[test]
fn the_data_of_afcdb17_is_there_and_work_goes_on() {
    open(released::AFCDB17, Finish::AfterWork);
    open(released::AFCDB17, Finish::BeforeWork);
}

#[test]
fn the_data_of_887636e_is_there_and_work_goes_on() {
    open(released::V0_3_0, Finish::AfterWork);
    open(released::V0_3_0, Finish::BeforeWork);
}

#[test]
fn the_data_of_bdd8c749_is_there_and_work_goes_on() {
    open(released::V0_4_0, Finish::AfterWork);
    open(released::V0_4_0, Finish::BeforeWork);
}

fn open(release: Release, finish: Finish) {
    let kept = release.contents();
    let _host = released::hold_host();
    eprintln!("opening the data of {} ({finish:?})", release.name);
    let mut cluster = release.unpack("data.tar.gz");
    for name in [cluster.masters(), cluster.chunkservers()].concat() {
        let directory = &cluster.node(&name).dir;
        cluster.verify().arg("offline").arg(directory).run().ok();
    }
    cluster.start_all();
    cluster.wait_ready();
    if finish == Finish::BeforeWork {
        released::finish_upgrade(&cluster);
    }
    if release.level >= level3::LEVEL {
        assert_crash_lost_nothing(&cluster);
    }
    assert_same(&kept, &catalogue::of_release(&cluster, release));
    assert_attributes_are_printed(&cluster, &kept);
    // The master that was killed has replayed its log, and the same commands must have produced the same rows.
    cluster.assert_clean();

    if release.level >= level3::LEVEL {
        level3::use_all(&cluster);
        if mount::is_possible(&[]) {
            level3::mounts::use_files(&cluster);
        }
    }
    go_on(&cluster, &kept);
    if release.level >= level4::LEVEL {
        let mut peer = release.unpack_peer();
        peer.start_all();
        peer.wait_ready();
        level4::use_all(&cluster, &peer);
        if release.level >= level5::LEVEL {
            level5::use_all(&cluster, &peer);
        }
    }
    if release.level >= level5::LEVEL && mount::is_possible(&["getfacl"]) {
        level5::use_files(&cluster);
    }
    if release.level >= level2::LEVEL {
        level2::use_objects(&cluster);
        if mount::is_possible(&[]) {
            level2::use_mount(&cluster);
        }
    }
    cluster.await_whole(DEADLINE);
    let mut now = catalogue::of_release(&cluster, release);
    // The mute ends with its finding, at the leader's next check.
    now.as_object_mut().unwrap().remove("muted");
    if finish == Finish::AfterWork {
        assert_eq!(cluster.status().level, LEVEL_MIN, "only an operator raises it further");
        released::finish_upgrade(&cluster);
    }
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready();
    assert_same(&now, &catalogue::of_release(&cluster, release));
    cluster.await_whole(DEADLINE);
    cluster.assert_clean();
    if release.level >= level2::LEVEL && finish == Finish::AfterWork {
        cluster.start_new_chunkserver(6);
        encode_everything(&cluster);
    }
}

/// Checks what the release was doing when it was killed. This must come first, because reading the tree evicts the holder.
fn assert_crash_lost_nothing(cluster: &Cluster) {
    assert!(
        level3::mounts::has_holder(cluster),
        "the dead mount's locks or delegation are gone"
    );
    // In the data of 0.2.0, no master has this command in its log's database. Two have it in their journals.
    let keys = cluster.operator().args(["admin", "key", "list"]).run().ok();
    assert!(keys.text().contains("in-the-journal"), "{keys}");
}

/// Checks that `gabion xattr list` prints text, binary and empty values as the release did. The catalogue does not run it.
fn assert_attributes_are_printed(cluster: &Cluster, kept: &Value) {
    for path in ["/docs/plan", "/docs/letters"] {
        let list = cluster.operator().args(["xattr", "list", "-o", "json", path]);
        let printed = list.run().ok().json();
        for field in ["owner", "group", "attributes"] {
            assert_same(&kept["tree"][path][field], &printed[field]);
        }
    }
}

/// Encodes what is large enough, which includes a file from before the upgrade was finished. No file may read differently.
fn encode_everything(cluster: &Cluster) {
    let gabion = |line: &str| cluster.operator().args(line.split(' ')).run().ok();
    let before = content(&catalogue::tree(cluster, "/"), "/");
    gabion("ec set / --scheme 2+2 --after 0s --ignore-racks");
    until("the files are encoded", DEADLINE, || {
        let bytes = &gabion("ec status / -o json").json()["bytes"];
        (bytes["queued"] == 0 && bytes["encoded"].as_u64() >= Some(2 * MIB)).then_some(())
    });
    assert_eq!(content(&catalogue::tree(cluster, "/"), "/"), before);
}

/// Bytes of the files below `root`, by their paths below it.
fn content(tree: &Value, root: &str) -> BTreeMap<String, Value> {
    let below = |(path, entry): (&String, &Value)| Some((path.strip_prefix(root)?.to_owned(), entry["read"].clone()));
    tree.as_object().unwrap().iter().filter_map(below).collect()
}

/// Ordinary work with what is there.
fn go_on(cluster: &Cluster, kept: &Value) {
    let gabion = |line: &str| cluster.operator().args(line.split(' ')).run();
    gabion("admin server maintenance c3 --end --apply").ok();
    gabion("admin balance start --apply").ok();
    sample::resume(cluster);
    for (path, copy) in sample::REMOVED {
        gabion(&format!("trash restore {path}")).ok();
        let restored = content(&catalogue::tree(cluster, path), path);
        assert_eq!(
            restored,
            content(&kept["tree"], copy),
            "{path} came back as something else"
        );
    }
    gabion("mkdir /back").ok();
    for snapshot in kept["snapshots"].as_array().unwrap() {
        let [directory, name, shown] = ["directory", "name", "path"].map(|field| snapshot[field].as_str().unwrap());
        if directory.starts_with(level4::mirrors::DIRECTORY) {
            continue;
        }
        let to = format!("/back/{name}");
        gabion(&format!(
            "snapshot restore --old-permissions {directory}@{name} --to {to}"
        ))
        .ok();
        let restored = content(&catalogue::tree(cluster, &to), &to);
        assert_eq!(restored, content(&snapshot["shows"], shown), "{directory}@{name}");
        if snapshot["locked_until"].is_null() {
            gabion(&format!("snapshot rm {directory}@{name}")).ok();
        }
    }

    // A copy stays when its original goes for good, and when it changes.
    let copies = catalogue::tree(cluster, "/copies");
    gabion("rm --now /media/film").ok();
    gabion("rm -r --now /docs").ok();
    let read = |path: &str| gabion(&format!("cat {path}")).ok().stdout;
    let more = sample::bytes(1, MIB + 11);
    for path in ["/changed/log", "/changed/middle", "/changed/longer", "/kept/file"] {
        let before = read(path);
        let append = cluster.gabion().args(["append", "-", path]);
        append.run_with(&more).ok();
        assert!(
            read(path) == [&before[..], &more].concat(),
            "{path} after it was appended to"
        );
    }
    assert_same(&copies, &catalogue::tree(cluster, "/copies"));
    for path in ["/new/small", "/new/large"] {
        let bytes = &more[..if path.ends_with("small") { 500 } else { more.len() }];
        let upload = cluster
            .gabion()
            .args(["upload", "--parents", "--chunk-size", "1MiB", "-", path]);
        upload.run_with(bytes).ok();
        assert!(read(path) == bytes, "{path} after it was uploaded");
    }
    let upload = cluster.gabion().args(["upload", "-", "/new/cold"]);
    upload.run_with(&sample::bytes(2, 2 * MIB)).ok();
    // Quotas bind as they did.
    let too_much = cluster.gabion().args(["upload", "-", "/limited/inner/more"]);
    too_much.run_with(&more).fails(9, &["/limited"]);
}
