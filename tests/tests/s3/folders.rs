//! The trash keeps the objects whose keys end in a slash.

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
