//! The trash keeps the objects whose keys end in a slash.

use std::thread::sleep;
use std::time::Duration;

use gabion_protocol::process::wall_ms;
use gabion_protocol::text::exact_time;
use gabion_tests::Cluster;
use gabion_tests::s3::Gateway;

use super::{delete_many, get, set_versioning, start_alone};

const MODE: &str = "x-amz-meta-mode";
const KEYS: [&str; 3] = ["empty/", "full/", "full/f"];

fn put_with_mode(s3: &Gateway, key: &str, mode: &str) {
    s3.request("PUT", &format!("/data/{key}")).header(MODE, mode).ok();
}

fn delete(s3: &Gateway, key: &str) {
    s3.request("DELETE", &format!("/data/{key}")).ok();
}

fn restore(cluster: &Cluster, options: &str) {
    let line = format!("trash restore {options} /s3/data");
    cluster.gabion().args(line.split(' ')).run().ok();
}

/// Puts all keys, and checks that a restore undoes what `remove` does to them.
fn check_return(remove: impl Fn(&Gateway)) {
    for is_versioned in [false, true] {
        let (cluster, s3) = start_alone(&[]);
        if is_versioned {
            set_versioning(&s3, "Enabled").ok();
        }
        for key in KEYS {
            put_with_mode(&s3, key, "16832");
        }
        remove(&s3);
        s3.request("GET", "/data/full/").fails(404, "NoSuchKey");
        restore(&cluster, "-r");
        assert_eq!(get(&s3, "/data").all("Key"), KEYS, "versioned: {is_versioned}");
        for key in KEYS {
            assert_eq!(get(&s3, &format!("/data/{key}")).header(MODE), "16832", "{key}");
        }
    }
}

#[test]
fn folders_that_were_deleted_before_their_files_come_back() {
    check_return(|s3| KEYS.into_iter().for_each(|key| delete(s3, key)));
}

#[test]
fn folders_that_were_deleted_after_their_files_come_back() {
    check_return(|s3| KEYS.into_iter().rev().for_each(|key| delete(s3, key)));
}

#[test]
fn folders_that_were_deleted_together_with_their_files_come_back() {
    check_return(|s3| assert_eq!(delete_many(s3, &KEYS).ok().all("Deleted").len(), KEYS.len()));
}

#[test]
fn a_folder_whose_files_have_stayed_comes_back() {
    check_return(|s3| delete(s3, "full/"));
}

#[test]
fn an_overwritten_folder_gets_its_metadata_back() {
    let (cluster, s3) = start_alone(&[]);
    put_with_mode(&s3, "d/", "old");
    put_with_mode(&s3, "d/", "new");
    restore(&cluster, "-r --force");
    assert_eq!(get(&s3, "/data/d/").header(MODE), "old");
}

#[test]
fn a_public_folder_comes_back_private() {
    let (cluster, s3) = start_alone(&["--allow-anonymous"]);
    let paths = ["/data/empty/", "/data/full/"];
    put_with_mode(&s3, "full/f", "1");
    for path in paths {
        s3.request("PUT", path).header("x-amz-acl", "public-read").ok();
        s3.request("GET", path).anonymous().ok();
        s3.request("DELETE", path).ok();
    }
    restore(&cluster, "-r");
    for path in paths {
        get(&s3, path);
        assert_eq!(s3.request("GET", path).anonymous().send().status, 403, "{path}");
    }
}

#[test]
fn a_gateway_that_bypasses_the_trash_keeps_no_folder() {
    let (cluster, s3) = start_alone(&["--now"]);
    put_with_mode(&s3, "d/", "old");
    put_with_mode(&s3, "d/", "new");
    delete(&s3, "d/");
    let arguments = ["trash", "restore", "-r", "--force", "/s3/data"];
    assert_ne!(cluster.gabion().args(arguments).run().code(), 0);
}

const TREE: [&str; 5] = ["", "b/", "b/f", "e/", "g"];

/// Writes `key` with one header that all rounds share, and one of its own.
fn put_round(s3: &Gateway, key: &str, round: usize) {
    let request = s3.request("PUT", &format!("/data/{key}")).header(MODE, round);
    request.header(&format!("x-amz-meta-round{round}"), "yes").ok();
}

/// Writes the first round of a tree at `top`, and returns its keys.
fn put_tree(s3: &Gateway, top: &str) -> [String; 5] {
    let keys = TREE.map(|key| format!("{top}/{key}"));
    for key in &keys {
        put_round(s3, key, 1);
    }
    keys
}

/// Returns a time between the previous change and the next one.
fn moment() -> String {
    sleep(Duration::from_millis(20));
    let time = exact_time(wall_ms());
    sleep(Duration::from_millis(20));
    time
}

/// Restores `top`, and checks that it is as `put_tree` has left it.
fn check_tree(cluster: &Cluster, s3: &Gateway, options: &str, top: &str) {
    let line = format!("trash restore {options} /s3/data/{top}");
    cluster.gabion().args(line.split(' ')).run().ok();
    let keys = TREE.map(|key| format!("{top}/{key}"));
    assert_eq!(get(s3, &format!("/data?prefix={top}/")).all("Key"), keys, "{line}");
    for key in keys {
        let object = get(s3, &format!("/data/{key}"));
        let found = [MODE, "x-amz-meta-round1", "x-amz-meta-round2"].map(|name| object.header(name));
        assert_eq!(found, ["1", "yes", ""], "{key} after {line}");
    }
}

fn in_both_buckets(check: impl Fn(&Cluster, &Gateway)) {
    for is_versioned in [false, true] {
        let (cluster, s3) = start_alone(&[]);
        if is_versioned {
            set_versioning(&s3, "Enabled").ok();
        }
        check(&cluster, &s3);
    }
}

#[test]
fn a_folder_that_was_deleted_first_comes_back_whole_by_its_own_path() {
    in_both_buckets(|cluster, s3| {
        let keys = put_tree(s3, "a");
        delete_many(s3, &keys.each_ref().map(String::as_str)).ok();
        check_tree(cluster, s3, "-r", "a");
    });
}

#[test]
fn an_overwritten_folder_keeps_none_of_its_newer_metadata() {
    in_both_buckets(|cluster, s3| {
        for key in put_tree(s3, "a") {
            put_round(s3, &key, 2);
        }
        check_tree(cluster, s3, "-r --force", "a");
    });
}

#[test]
fn folders_that_were_overwritten_and_deleted_return_to_a_time() {
    in_both_buckets(|cluster, s3| {
        let (keys, before) = (put_tree(s3, "a"), moment());
        for key in &keys {
            put_round(s3, key, 2);
        }
        delete_many(s3, &keys.each_ref().map(String::as_str)).ok();
        check_tree(cluster, s3, &format!("-r --force --at {before}"), "a");
    });
}

#[test]
fn a_newer_folder_is_replaced_only_by_force_and_does_not_publish_the_older_one() {
    let (cluster, s3) = start_alone(&["--allow-anonymous"]);
    put_with_mode(&s3, "d/", "old");
    delete(&s3, "d/");
    s3.request("PUT", "/data/d/")
        .header(MODE, "new")
        .header("x-amz-acl", "public-read")
        .ok();
    assert_ne!(
        cluster
            .gabion()
            .args(["trash", "restore", "-r", "/s3/data"])
            .run()
            .code(),
        0
    );
    assert_eq!(get(&s3, "/data/d/").header(MODE), "new");
    restore(&cluster, "-r --force");
    assert_eq!(get(&s3, "/data/d/").header(MODE), "old");
    assert_eq!(s3.request("GET", "/data/d/").anonymous().send().status, 403);
}

fn remove_tree(cluster: &Cluster, top: &str) {
    cluster
        .gabion()
        .args(["rm", "-r", &format!("/s3/data/{top}")])
        .run()
        .ok();
}

#[test]
fn folders_return_to_a_time_after_their_directories_were_removed() {
    in_both_buckets(|cluster, s3| {
        for top in ["deleted", "overwritten"] {
            let (keys, before) = (put_tree(s3, top), moment());
            for key in keys.iter().filter(|key| !key.ends_with("/f")) {
                match top {
                    "deleted" => delete(s3, key),
                    _ => put_round(s3, key, 2),
                }
            }
            remove_tree(cluster, top);
            check_tree(cluster, s3, &format!("-r --force --at {before}"), top);
        }
    });
}

#[test]
fn an_overwritten_folder_comes_back_by_its_path() {
    in_both_buckets(|cluster, s3| {
        put_tree(s3, "a");
        put_round(s3, "a/", 2);
        check_tree(cluster, s3, "--parents", "a");
    });
}

#[test]
fn the_command_in_the_history_of_a_folder_brings_back_only_that_object() {
    in_both_buckets(|cluster, s3| {
        for top in ["deleted", "overwritten"] {
            let (key, file) = (format!("{top}/"), format!("{top}/f"));
            put_with_mode(s3, &key, "old");
            put_with_mode(s3, &file, "stays");
            if top == "deleted" {
                delete(s3, &key);
            }
            put_with_mode(s3, &key, "new");
            let history = cluster
                .gabion()
                .args(["history", &format!("/s3/data/{top}")])
                .run()
                .ok();
            let text = history.text();
            let (_, rest) = text.split_once("gabion trash restore ").unwrap();
            let arguments = rest.lines().next().unwrap().split_whitespace();
            cluster.gabion().args(["trash", "restore"]).args(arguments).run().ok();
            assert_eq!(get(s3, &format!("/data/{key}")).header(MODE), "old", "{history}");
            assert_eq!(get(s3, &format!("/data/{file}")).header(MODE), "stays");
        }
    });
}

#[test]
fn random_writes_and_deletions_of_folders_are_undone() {
    in_both_buckets(|cluster, s3| {
        for seed in 0..18 {
            let (mut random, top) = (fastrand::Rng::with_seed(seed), format!("seed{seed}"));
            let (mut keys, before) = (put_tree(s3, &top), moment());
            random.shuffle(&mut keys);
            let options = match seed % 3 {
                0 => "-r".to_owned(),
                1 => format!("-r --at {before}"),
                _ => format!("-r --force --at {before}"),
            };
            for _ in 0..seed % 3 * 6 {
                let key = &keys[random.usize(..keys.len())];
                if random.bool() {
                    put_round(s3, key, 2);
                } else {
                    delete(s3, key);
                }
            }
            if seed >= 9 && seed % 3 > 0 {
                // The directory may have gone with its last key.
                put_round(s3, &format!("{top}/b/f"), 2);
                remove_tree(cluster, &top);
            } else if seed % 3 < 2 {
                for key in &keys {
                    delete(s3, key);
                }
            }
            check_tree(cluster, s3, &options, &top);
        }
    });
}

#[test]
fn later_states_inside_a_removed_tree_give_way_without_force() {
    let (cluster, s3) = start_alone(&[]);
    let (keys, before) = (put_tree(&s3, "a"), moment());
    for key in &keys {
        put_round(&s3, key, 2);
    }
    remove_tree(&cluster, "a");
    check_tree(&cluster, &s3, &format!("-r --at {before}"), "a");
}

#[test]
fn folders_that_were_removed_and_uploaded_again_return_to_a_time() {
    let (cluster, s3) = start_alone(&[]);
    let (keys, before) = (put_tree(&s3, "a"), moment());
    remove_tree(&cluster, "a");
    for key in &keys {
        put_round(&s3, key, 2);
    }
    check_tree(&cluster, &s3, &format!("-r --force --at {before}"), "a");
}

#[test]
fn an_overwritten_folder_follows_the_rename_of_its_directory() {
    let (cluster, s3) = start_alone(&[]);
    put_with_mode(&s3, "a/", "old");
    let before = moment();
    put_with_mode(&s3, "a/", "new");
    cluster.gabion().args(["mv", "/s3/data/a", "/s3/data/z"]).run().ok();
    restore(&cluster, &format!("-r --force --at {before}"));
    assert_eq!(get(&s3, "/data").all("Key"), ["z/"]);
    assert_eq!(get(&s3, "/data/z/").header(MODE), "old");
}
