//! Trees as mounts write them, unusual files, chains, and rounds that cannot finish.

use gabion_protocol::limits::DEPTH_MAX;
use gabion_tests::mount::{self, Mount};
use gabion_tests::{DEADLINE, MIB, content, until};

use super::{Site, small};

/// Prints everything that `rsync -aH` would keep.
const DESCRIBE: &str =
    r"cd projects; find . -printf '%p %y %m %U %n %T@ %l\n' -type f -printf '%p %s\n' -exec cksum {} + | sort";

#[test]
fn the_history_at_the_target_follows_renames() {
    let (source, target) = Site::pair(small().start(), small().start());
    for content in ["first", "second"] {
        source.put("d/f", content.as_bytes());
        target.update(&source);
    }
    for paths in ["/projects/d/f /projects/d/g", "/projects/d /projects/e"] {
        source.gabion(&format!("mv {paths}")).run().ok();
    }
    target.update(&source);
    let history = target.gabion("history /projects/e/g -o json").run().ok().json();
    let states = history["states"].as_array().unwrap();
    let replaced = Vec::from_iter(states.iter().filter(|state| state["event"] == "replaced"));
    assert!(
        replaced.len() == 1 && replaced[0]["path"] == "/projects/d/f",
        "{history}"
    );
}

#[test]
fn backups_made_with_link_dest_stay_linked() {
    if !mount::is_possible(&["rsync"]) {
        return;
    }
    let (source, target) = Site::pair(small().start(), small().start());
    let writer = Mount::start(&source.cluster, &["--write-back"]);
    let compare = |script: &str| {
        writer.run(&format!("cd projects; {script}"));
        let received = target.update(&source);
        let [copy, original] = [&target, &source].map(|site| Mount::start(&site.cluster, &[]).run(DESCRIBE));
        assert_eq!(copy, original);
        received
    };
    let first = "mkdir -p 0/d; cd 0; head -c 300000 /dev/urandom >d/large; echo one >small; ln small d/link; ln -s d s; mkfifo p
                 truncate -s 3M sparse; echo end >>sparse";
    assert_eq!(compare(first), 300_008);
    assert_eq!(compare("mv 0 1; rsync -aH --link-dest=../1 1/ 0/"), 0);
    assert_eq!(
        compare("rm -r 1/d; printf four | dd of=0/sparse bs=4 seek=9 conv=notrunc status=none"),
        4
    );

    for site in [&source, &target] {
        site.gabion("mirror remove projects --apply").run().ok();
    }
    target
        .mirror(&source, "create projects /projects /projects --adopt")
        .run()
        .ok();
    // One name becomes a file of its own, which differs in nothing else.
    assert_eq!(compare("rm ?/sparse 0/d/large; cp -p 1/small copy; mv copy 1/small"), 4);
    let copy = Mount::start(&target.cluster, &["--write-back"]);
    for change in ["mkdir projects/0/d/new", "echo x >>projects/1/small"] {
        let refused = copy.run(&format!("! ({change}) 2>&1"));
        assert!(refused.contains("Read-only file system"), "{change}: {refused}");
    }
}

#[test]
fn a_round_that_exceeds_a_quota_continues_or_starts_over() {
    let (source, target) = Site::pair(small().start(), small().start());
    let limit = |size: &str| target.operate(&format!("quota set /projects --bytes {size}"));
    let run = || target.mirror(&source, "run projects --once");
    let large = content::bytes(1, 17 * MIB);
    source.put("large", &large);
    limit("16500KiB");
    run().run().fails(9, &["quota"]);
    limit("18MiB");
    assert_eq!(target.update(&source), 17 * MIB);
    assert!(target.read("large") == large);

    source.put("unwanted", &large[..2 * MIB as usize]);
    run().run().fails(9, &["quota"]);
    source.gabion("rm /projects/unwanted").run().ok();
    run().run().fails(9, &["quota"]);
    run().arg("--start-over").run().ok();
    assert_eq!(target.cluster.names("/projects"), ["large"]);
}

#[test]
fn encoded_files_and_the_deepest_paths_pass_along_a_chain() {
    let (first, second) = Site::pair(small().chunkservers(5).start(), small().start());
    let encoded = content::bytes(1, 3 * MIB);
    first.put("cold/file", &encoded);
    first.operate("ec set /projects/cold --scheme 2+2 --after 0s");
    until("the file is encoded", DEADLINE, || {
        (first.operate("ec status /projects/cold -o json").json()["bytes"]["encoded"] == 3 * MIB).then_some(())
    });
    // This file has more extents than a page of changes includes.
    let (deep, large) = ("/d".repeat(DEPTH_MAX - 1), content::bytes(2, 17 * MIB));
    let upload = first.gabion(&format!("upload --parents --chunk-size 1MiB - /projects{deep}"));
    first.cluster.assert_stored(upload.run_with(&large));
    assert_eq!(second.update(&first), 20 * MIB);
    // Most of the first chunk stays in use, so that no compaction rewrites it.
    first.gabion(&format!("truncate 1000000 /projects{deep}")).run().ok();
    assert_eq!(second.update(&first), 0);

    first.operate("mkdir /third");
    first.operate("admin key grant mirror /third --manage --apply");
    first.mirror(&second, "create chained /projects /third").run().ok();
    first.mirror(&second, "run chained --once").run().ok();
    first
        .mirror(&second, "switch chained")
        .run()
        .fails(4, &["overlaps with the mirror projects"]);
    assert!(first.operate("cat /third/cold/file").stdout == encoded);
    assert!(first.operate(&format!("cat /third{deep}")).stdout == large[..1_000_000]);
}
