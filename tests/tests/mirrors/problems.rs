//! What the sites report when a mirror stops protecting its files, and how they repair each other.

use gabion_tests::command::Tool;
use gabion_tests::damage::{chunk_files, flip_bit};
use gabion_tests::{DEADLINE, MIB, content, until};

use super::{Site, small};

#[test]
fn the_service_reports_a_revoked_key_takes_a_new_one_and_notices_two_writable_sites() {
    let (source, target) = Site::pair(small().start(), small().start());
    target.update(&source);
    let _service = target.mirror(&source, "run projects --every 200ms").start();
    source.operate("admin key revoke mirror --role client --apply");
    target.cluster.await_finding("MIRROR_FAILING", 8);
    let status = target.status();
    assert!(status["error"].as_str().unwrap().contains("other site"), "{status}");

    source.operate("mirror set projects --allow-key peer");
    std::fs::rename(source.cluster.issue("client", "peer", "new.key"), &source.key).unwrap();
    target.cluster.await_no_finding("MIRROR_FAILING");

    until("the promotion wins against the service", DEADLINE, || {
        (target.gabion("mirror promote projects --apply").run().code() == 0).then_some(())
    });
    // The service waits for a minute if the promotion has interrupted its round.
    let _restarted = target.mirror(&source, "run projects --every 200ms").start();
    for site in [&source, &target] {
        site.cluster.await_finding("MIRROR_SPLIT", 8);
    }
}

#[test]
fn the_parents_of_a_rehearsal_keep_their_acls() {
    let (source, target) = (Site::new(small().start()), Site::new(small().start()));
    target.operate("xattr set /projects security.NTACL restricted");
    target
        .mirror(&source, "create projects /projects /projects/east")
        .run()
        .ok();
    target.update(&source);
    target.operate("mirror rehearse projects");
    let kept = target.operate("xattr get /rehearsal-projects/projects security.NTACL");
    assert_eq!(kept.text().trim(), "restricted");
}

#[test]
fn both_sites_report_a_directory_that_was_swapped() {
    let (source, target) = Site::pair(small().start(), small().start());
    source.operate("snapshot schedule set /projects daily:2d");
    source.operate("mv /projects /discarded");
    target
        .mirror(&source, "run projects --once")
        .run()
        .fails(3, &["moved out of the key's grants"]);
    source.operate("admin key grant mirror /discarded --manage --apply");
    source.operate("mkdir /projects");
    source.cluster.await_finding("SCHEDULE_DISPLACED", 8);
    let listed = source.operate("snapshot schedule list");
    assert!(listed.stderr.contains("/projects has no schedule"), "{listed}");
    target.update(&source);
    for site in [&source, &target] {
        site.cluster.await_finding("MIRROR_DISPLACED", 8);
        assert_eq!(site.status()["unprotected_path"], "/projects");
    }
    source.operate("mirror set projects --accept-move");
    target.update(&source);
    assert!(target.status()["unprotected_path"].is_null());
}

/// Damages every replica of the large chunks at `site`, and waits until the masters know that.
fn damage(site: &Site) {
    for server in site.cluster.chunkservers() {
        for (file, length) in chunk_files(&site.cluster.node(&server).dir) {
            if length >= 2 * MIB {
                flip_bit(&file, MIB);
            }
        }
    }
    site.cluster
        .operator()
        .args(["admin", "scrub", "start", "/projects"])
        .run()
        .fails(7, &["damaged"]);
    site.cluster.await_finding("CHUNKS_MISSING", 7);
}

#[test]
fn each_site_repairs_its_lost_files_from_the_other() {
    let (first, second) = Site::pair(small().start(), small().start());
    let bytes = content::bytes(1, 2 * MIB);
    first.put("file", &bytes);
    second.update(&first);
    second.gabion("snapshot create /projects@own").run().ok();

    damage(&second);
    let round = second.mirror(&first, "run projects --once -o json").run().ok();
    assert_eq!(round.json()["repaired"], 1);
    assert!(second.read("file") == bytes && second.read(".snapshot/own/file") == bytes);
    second.cluster.await_no_finding("CHUNKS_MISSING");

    damage(&first);
    let round = second.mirror(&first, "run projects --once").run().ok();
    assert!(round.stderr.contains("the source cannot read 1 file"), "{round}");
    second.gabion("mirror promote projects --apply").run().ok();
    let plan = first.mirror(&second, "failback projects").run().ok();
    assert!(plan.text().contains("repair 1 damaged file"), "{plan}");
    first.mirror(&second, "failback projects --apply").run().ok();
    assert!(first.read("file") == bytes);
}

/// A cached copy would hide that the source has lost a chunk.
#[test]
fn a_mirror_bypasses_the_disk_cache() {
    let (source, target) = Site::pair(small().start(), small().start());
    source.put("f", b"content");
    // The cache would stay empty on a disk that is nearly full.
    let cache = tempfile::TempDir::new_in("/dev/shm").unwrap();
    let with_cache = |tool: Tool| {
        let tool = tool.env("GABION_DISK_CACHE", cache.path());
        tool.env("GABION_DISK_CACHE_SIZE", "64MiB").run().ok()
    };
    let cached_bytes = || with_cache(source.gabion("cache status -o json /projects/f")).json()["cached_bytes"].take();

    with_cache(target.mirror(&source, "run projects --once"));
    assert_eq!(target.read("f"), b"content");
    assert_eq!(cached_bytes(), 0);
    with_cache(source.gabion("cat /projects/f"));
    assert_eq!(cached_bytes(), 7);
}
