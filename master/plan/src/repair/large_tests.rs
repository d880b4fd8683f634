//! The planner in a cluster of a thousand servers.

use super::tests::{POLICY, silent, view};
use super::*;
use crate::cluster_view::{Budget, Policy};

/// Plans the repair of `chunks` chunks of `length` bytes, which have each lost a replica on the first of `servers`. Each server has
/// so many `disks`, and `cluster` is the budget of all.
fn begun(cluster: u64, (servers, disks): (u32, u16), chunks: u32, length: u64) -> usize {
    let (source, target) = (128 << 20, 128 << 20);
    let budget = Budget {
        source,
        target,
        cluster,
    };
    let mut all = Vec::from_iter((1..=servers).map(|number| silent(number, if number == 1 { 60 } else { 0 })));
    all.iter_mut().for_each(|server| server.candidate.disks_ok = disks);
    let fleet = ClusterView::new(all, Policy { budget, ..POLICY }).following_disks(true);
    let budget = fleet.budget_of(ServerId(2));
    let chunk = |counter: u32| {
        // Both remaining replicas are in the same rack.
        let first = 2 + counter % (servers - 3);
        let mut view = view(3, &[1, first, first + 2].map(|server| (server, ReplicaState::Live)));
        (view.id.counter, view.chunk.length) = (counter.into(), length);
        view
    };
    let chunks: Vec<_> = (0..chunks).map(chunk).collect();
    let plan = plan(&fleet, &chunks, &Progress::default(), 5);
    let (mut read, mut written) = (BTreeMap::<_, u64>::new(), BTreeMap::<_, u64>::new());
    for ((_, target), source) in &plan.sources {
        *read.entry(source).or_default() += weight(length);
        *written.entry(target).or_default() += weight(length);
    }
    assert!(read.values().all(|bytes| *bytes <= budget.source));
    assert!(written.values().all(|bytes| *bytes <= budget.target));
    for ((chunk, target), source) in plan.sources.iter().take(servers as usize / 4) {
        assert_ne!(fleet.rack(*target), fleet.rack(*source), "{chunk}");
    }
    plan.adds.len()
}

#[test]
fn repair_grows_with_the_servers_and_their_disks_unless_an_operator_limits_it() {
    assert_eq!(begun(u64::MAX, (1000, 1), 1000, 64 << 20), 1000);
    assert_eq!(begun(u64::MAX, (1000, 1), 9000, 10), IN_PROGRESS_MAX);
    assert_eq!(begun(16 << 30, (1000, 12), 1000, 64 << 20), 256);
    let per_server = [1, 2, 4, 12].map(|disks| begun(u64::MAX, (101, disks), 2000, 64 << 20).div_ceil(100));
    assert_eq!(per_server, [2, 2, 4, 8]);
}

/// Returns a thousand servers in so many `racks`, of which the first two are lost.
fn two_lost(racks: u32) -> ClusterView {
    let mut all = Vec::from_iter((1..=1000).map(|number| silent(number, if number <= 2 { 60 } else { 0 })));
    for server in &mut all {
        server.candidate.rack = format!("r{}", server.candidate.server.0 % racks);
    }
    let budget = Budget {
        source: 8 * weight(0),
        cluster: u64::MAX,
        ..POLICY.budget
    };
    ClusterView::new(all, Policy { budget, ..POLICY })
}

/// Returns a chunk whose only replica left is on the server `holder`.
fn left_on(holder: u32, counter: u64) -> ChunkView {
    let mut view = view(3, &[1, 2, holder].map(|server| (server, ReplicaState::Live)));
    view.id.counter = counter;
    view
}

#[test]
fn repaired_replicas_go_to_racks_of_their_own() {
    let (fleet, chunks) = (two_lost(6), Vec::from_iter((3..400).map(|at| left_on(at, at.into()))));
    let plan = plan(&fleet, &chunks, &Progress::default(), 5);
    assert_eq!(plan.adds.len(), chunks.len());
    for add in plan.adds {
        let holder = ServerId(add.chunk.counter as u32);
        assert_eq!(fleet.count_racks(add.targets.into_iter().chain([holder])), 3);
    }
}

#[test]
fn a_busy_server_gives_all_its_chunks_a_second_replica_first() {
    let (fleet, chunks) = (two_lost(25), Vec::from_iter((0..20).map(|counter| left_on(3, counter))));
    let adds = plan(&fleet, &chunks, &Progress::default(), 5).adds;
    let counts = Vec::from_iter(adds.iter().map(|add| add.targets.len()));
    assert_eq!(counts, [2, 1, 1, 1, 1, 1, 1], "it is idle only for the first chunk");

    let (live, copying) = (ReplicaState::Live, ReplicaState::Copying);
    let begun = [0, 1].map(|counter| {
        let mut view = view(3, &[(1, live), (2, live), (3, live), (4 + counter, copying)]);
        view.id.counter = counter.into();
        view
    });
    for (chunks, third_replicas) in [(&begun[..1], 1), (&begun[..], 0)] {
        let mut progress = Progress::default();
        progress.take_stock(&fleet, chunks, &mut Assigned::new());
        assert_eq!(plan(&fleet, chunks, &progress, 5).adds.len(), third_replicas);
    }
}

#[test]
fn a_third_replica_waits_for_a_busy_rack_but_not_for_a_full_one() {
    let chunk = [view(3, &[1, 6, 7].map(|server| (server, ReplicaState::Live)))];
    let elsewhere = || (1..=1000).filter(|number| number % 6 > 1).map(ServerId);
    let (mut fleet, mut progress) = (two_lost(6), Progress::default());
    progress.targets.extend(elsewhere().map(|server| (server, 1 << 30)));
    assert!(plan(&fleet, &chunk, &progress, 5).is_empty());
    elsewhere().for_each(|server| fleet.servers.get_mut(&server).unwrap().candidate.bytes_free = 0);
    assert_eq!(plan(&fleet, &chunk, &progress, 5).adds.len(), 1);
}
