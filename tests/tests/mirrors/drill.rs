//! The procedures of the manual: set a mirror up, lose the first site, promote the second, fail back, and switch.

use gabion_tests::command::Outcome;
use gabion_tests::{DEADLINE, MIB, content, until};
use rustix::process::Signal;

use super::{Site, small};
use crate::operations::monitoring::http::shows;

/// Runs the `gabion mirror` commands of one section of the manual at `site`, and returns their outcomes.
fn follow_manual(heading: &str, site: &Site, peer: &Site) -> Vec<Outcome> {
    let text = std::fs::read_to_string("../docs/operate/mirror.md").unwrap();
    let section = text
        .split("\n## ")
        .find(|section| section.starts_with(heading))
        .unwrap();
    let commands = section
        .lines()
        .filter_map(|line| line.strip_prefix("       gabion mirror "));
    let run = |command: &str| {
        let is_plan = !command.contains("--apply")
            && ["promote", "switch", "failback"]
                .iter()
                .any(|verb| command.starts_with(verb));
        let facts = || {
            is_plan
                .then(|| site.status())
                .map(|status| ["role", "state", "snapshot"].map(|field| status[field].clone()))
        };
        // The manual's configuration has a key that can only read at the peer.
        let tool = match command.split_once(" --peer-key-file ") {
            Some((before, after)) => {
                site.mirror(peer, &format!("{before}{}", after.trim_start_matches("peer-admin.key")))
            }
            None => site.mirror_reading(peer, command),
        };
        let (before, outcome) = (facts(), tool.run().ok());
        assert_eq!(facts(), before, "{command} has changed something");
        outcome
    };
    commands.map(run).collect()
}

#[track_caller]
fn assert_read_only(site: &Site) {
    let refused = site.gabion("mkdir /projects/refused").run();
    assert!(
        refused.code() != 0 && refused.stderr.contains("read-only mirror"),
        "{refused}"
    );
}

#[test]
fn a_lost_site_returns_without_losing_a_write_of_either() {
    let (mut first, second) = (Site::new(small().start()), Site::new(small().start()));
    first.put("a", b"mirrored");
    follow_manual("Set up", &second, &first);
    assert_eq!(second.read("a"), b"mirrored");
    assert_read_only(&second);

    // The bandwidth limit holds the round at the large file, after it has truncated the small one.
    let large = content::bytes(1, 4 * MIB);
    first.gabion("truncate 6 /projects/a").run().ok();
    first.put("large", &large);
    let mut paused = second.mirror(&first, "run projects --once --bwlimit 1k").start();
    until("the round has changed a file", DEADLINE, || {
        second.cluster.stat("/projects/a").filter(|file| file.length == 6)
    });
    paused.signal(Signal::STOP);
    first.cluster.kill_all();

    follow_manual("Take over", &second, &first);
    paused.signal(Signal::CONT);
    assert_eq!(
        (second.cluster.names("/projects"), second.read("a")),
        (vec!["a".to_owned()], b"mirrored".to_vec())
    );
    second.put("b", b"during the outage");

    first.cluster.start_all();
    first.cluster.wait_ready();
    second
        .mirror(&first, "failback projects --apply")
        .run()
        .fails(4, &["at the other site"]);
    first
        .mirror_reading(&second, "failback projects")
        .run()
        .fails(6, &["at the other site"]);
    let outcomes = follow_manual("Fail back", &first, &second);
    let named = outcomes
        .iter()
        .find_map(|outcome| outcome.stderr.split_once("/projects@")?.1.lines().next());
    let diverged = |name| first.read(&format!(".snapshot/{}/{name}", named.unwrap()));
    assert!(diverged("a") == b"mirror" && diverged("large") == large);
    assert!(first.read("a") == b"mirrored" && first.read("b") == b"during the outage");
    assert_read_only(&second);

    first.put("c", b"after the failback");
    follow_manual("Switch", &second, &first);
    assert_eq!(second.cluster.names("/projects"), ["a", "b", "c"]);
    assert_read_only(&first);
    second.put("d", b"four");
    assert_eq!(first.update(&second), 4);

    for (site, kept) in [(&first, 1), (&second, 0)] {
        site.gabion("mirror remove projects --apply").run().ok();
        site.put("e", b"writable");
        assert_eq!(site.cluster.names("/projects/.snapshot").len(), kept);
    }
    let events = second.operate("admin events --since 1d -o json").json()["events"].take();
    let texts = events
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|event| event["text"].as_str());
    assert_eq!(
        Vec::from_iter(texts.filter_map(|text| text.strip_prefix("the key mirror "))),
        [
            "created the mirror projects with the role target",
            "allowed the key peer to copy from the mirror projects with read access",
            "changed the role of the mirror projects from target to source",
            "changed the role of the mirror projects from source to demoted",
            "changed the role of the mirror projects from demoted to target",
            "changed the role of the mirror projects from target to source",
            "removed the mirror projects, which had the role source",
        ]
    );
}

#[test]
fn a_round_that_cannot_finish_prevents_neither_promotion_nor_removal() {
    let (first, second) = Site::pair(small().start(), small().start());
    let get_stuck = |source: &Site, target: &Site| {
        target.operate("quota set /projects --bytes 10");
        source.gabion("rm -r /projects/d").run().ok();
        source.put("large", b"more than ten bytes");
        target.mirror(source, "run projects --once").run().fails(9, &["quota"]);
        target.operate("quota clear /projects");
    };
    first.put("d/file", b"data");
    second
        .gabion("mirror promote projects")
        .run()
        .fails(4, &["first round is not complete"]);
    second.update(&first);
    get_stuck(&first, &second);
    second.gabion("mirror promote projects --apply").run().ok();

    // A mirror of a subdirectory prevents the failback.
    first.gabion("mkdir /projects/inner").run().ok();
    second
        .mirror(&first, "create inner /projects/inner /projects/inner")
        .run()
        .ok();
    first
        .mirror(&second, "failback projects --follow")
        .run()
        .fails(4, &["overlaps with the mirror inner"]);
    for site in [&first, &second] {
        site.gabion("mirror remove inner --apply").run().ok();
        site.gabion("rm -r /projects/inner").run().ok();
    }

    // The second attempt stands for one that continues an interrupted failback.
    for _ in 0..2 {
        let followed = first.mirror(&second, "failback projects --follow --apply").run().ok();
        assert!(followed.stderr.contains("/projects@diverged-"), "{followed}");
    }
    assert_read_only(&first);
    get_stuck(&second, &first);
    first.gabion("mirror remove projects --apply").run().ok();
    assert_eq!(first.cluster.names("/projects"), ["d"]);
    assert_eq!(first.read("d/file"), b"data");
}

#[test]
fn both_clusters_report_the_lag_and_the_service_keeps_copying() {
    let (source, target) = Site::pair(small().start(), small().start());
    for (site, role) in [(&source, "source"), (&target, "target")] {
        site.gabion("mirror set projects --max-lag 1ms").run().ok();
        shows(&site.cluster, "m1", "/", 200, &["Mirrors", "1 mirror behind: projects"]);
        let series = format!("gabion_mirror_synced_timestamp_seconds{{mirror=\"projects\",role=\"{role}\"}} ");
        shows(&site.cluster, "m1", "/metrics", 200, &[&series]);
        assert_eq!(site.status()["behind"], true);
        site.gabion("mirror set projects --max-lag 1d").run().ok();
        site.cluster.await_no_finding("MIRROR_BEHIND");
    }
    let mut service = target.mirror(&source, "run projects --every 200ms").start();
    for name in ["one", "two"] {
        source.put(name, b"data");
        until("the service copies the file", DEADLINE, || {
            target.cluster.stat(&format!("/projects/{name}"))
        });
    }
    service.signal(Signal::TERM);
    assert_eq!(
        service.wait().code(),
        130,
        "the systemd unit counts this code as success"
    );
}
