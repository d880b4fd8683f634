//! A master whose wall clock is wrong does no harm: the cluster's time is what its masters measure and log, not what they
//! think the date is.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::time::{Duration, Instant};

use gabion_client::{CreateOptions, ErrorCode};
use gabion_protocol::messages::master::ChunkProblem;
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::files::Files;
use gabion_tests::load::{connect, get, put};
use gabion_tests::skip::skip;
use gabion_tests::{DEADLINE, clock, seconds, until};

/// How far the cluster's clock may be ahead of the test's. A master that went by its date would be off by a year.
const SLACK: Duration = seconds(600);

/// The year that a master's log was written in, as that master believes.
fn year(cluster: &Cluster, master: &str) -> i32 {
    let log = cluster.node(master).process().log();
    let year = log.lines().find_map(|line| line.get(..4)?.parse().ok());
    year.unwrap_or_else(|| panic!("{master} wrote no date: {log}"))
}

/// One master's clock is a year ahead, another's a year behind, and each leads in turn, so that the leader's date jumps by
/// a year or two each time. Files are written and read; what is in the trash stays there for as long as before; a write
/// lease neither ends nor outlives its owner; no server is lost, no replica made or dropped. Any span that a master took from
/// its wall clock would be a year too long or over at once.
#[test]
fn a_year_ahead_or_behind_changes_nothing() {
    if let Some(why) = clock::missing() {
        skip("a_year_ahead_or_behind_changes_nothing", &why);
        return;
    }
    let plan = Cluster::plan().environment("m1", clock::wrong_by("+366d"));
    let cluster = plan.environment("m2", clock::wrong_by("-366d")).start();
    let years = ["m1", "m2", "m3"].map(|master| year(&cluster, master));
    assert!(years[0] - years[1] >= 2, "the clocks are not shifted: {years:?}");

    let files = Files::upload(&cluster, 3, 12);
    let removed = Files(vec![("/removed".to_owned(), b"restored".to_vec())]);
    let tool = cluster.gabion().args(["upload", "-", "/removed"]);
    tool.run_with(&removed.0[0].1).ok();
    cluster.gabion().args(["rm", "/removed"]).run().ok();
    let client = || cluster.runtime().block_on(connect(&cluster.access()));
    let (owner, other) = (client(), client());
    let leased = fs_path("/leased");
    cluster
        .runtime()
        .block_on(owner.create_empty(&leased, CreateOptions::default()))
        .unwrap();
    let lease = cluster.runtime().block_on(owner.open_exclusive(&leased)).unwrap();
    let intruder = cluster.runtime().block_on(other.open_file(&leased)).unwrap();
    let trash = || cluster.runtime().block_on(other.trash_all()).unwrap();
    let chunks = files.chunks(&cluster);
    let replicas = || Vec::from_iter(chunks.iter().map(|chunk| cluster.chunk_row(*chunk).replicas));
    cluster.await_whole(DEADLINE);
    let placed = replicas();
    let (began, before) = (Instant::now(), trash());

    for (round, leader) in ["m1", "m2", "m1", "m3"].into_iter().enumerate() {
        cluster.make_leader(leader);
        // Two ticks, in which a leader that goes by its date would act on it. A clock that went back would never get there.
        let elected = trash().now;
        until("the cluster's clock advances", DEADLINE, || {
            let now = trash().now;
            assert!(before.now <= elected && elected <= now, "{leader} set the clock back");
            let (passed, real) = (Duration::from_millis(now.0 - before.now.0), began.elapsed());
            assert!(
                passed <= real + SLACK,
                "{leader} says that {passed:?} passed in {real:?}"
            );
            (now >= elected.plus(2000)).then_some(())
        });
        assert_eq!(trash().entries, before.entries, "{leader}: the trash is as it was");
        let refused = cluster.runtime().block_on(intruder.append("not mine")).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::Conflict, "{leader}: {}", refused.report());
        cluster.runtime().block_on(lease.append("mine ")).unwrap();
        let path = format!("/during-{round}");
        let work = async {
            put(&other, &path, b"whoever leads", CreateOptions::default()).await?;
            get(&other, &path).await
        };
        assert_eq!(cluster.runtime().block_on(work).unwrap(), b"whoever leads");
        files.assert_right(&cluster);
        assert_eq!(cluster.copying(), 0, "{leader} repairs");
        assert!(
            cluster.troubled(ChunkProblem::Under).is_empty(),
            "{leader} misses replicas"
        );
        until("every server is alive", DEADLINE, || {
            cluster.not_ready().is_none().then_some(())
        });
    }

    drop(lease);
    cluster.gabion().args(["trash", "restore", "/removed"]).run().ok();
    removed.assert_right(&cluster);
    let written = cluster.runtime().block_on(get(&other, "/leased")).unwrap();
    assert_eq!(written, b"mine mine mine mine ");
    assert_eq!(replicas(), placed, "replicas were created or dropped");
    cluster.assert_clean();
}
