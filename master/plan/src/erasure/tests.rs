//! Placement and the decision to commit, and the repair planner with the real state machine and stripes.

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_protocol::erasure::Scheme;
use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::messages::master::AdminState;
use proptest::prelude::*;

use super::placement::{Racks, place};
use super::progress::{Decision, Reports, checker, decide, may_abandon, target};
use super::sweep::{Sweep, SweepInput};
use crate::classes::tests as classes;
use crate::cluster_view::{ClusterView, Leaving, Server};
use crate::compaction::ReplicaResult;
use crate::repair::tests::{POLICY, server, silent};
use crate::repair::{Plan, Progress, plan};
use crate::search::chunk_view;
use crate::verified_replicas::VerifiedReplicas;
use gabion_state::Command;
use gabion_state::erasure::ErasureStep;
use gabion_state_tests::Machine;
use gabion_state_tests::erasure::{begin, built, put, start, step, stripe};

/// Returns a cluster whose racks have so many servers.
fn racks(sizes: &[u32]) -> ClusterView {
    let names = sizes
        .iter()
        .enumerate()
        .flat_map(|(rack, size)| (0..*size).map(move |_| format!("r{rack}")));
    let servers = (1..).zip(names).map(|(number, rack)| {
        let mut server = server(number);
        server.candidate.rack = rack;
        server
    });
    ClusterView::new(servers.collect::<Vec<_>>(), POLICY)
}

/// Returns `servers`, all in one rack.
fn cluster(servers: impl Iterator<Item = Server>) -> ClusterView {
    let mut servers: Vec<_> = servers.collect();
    servers.iter_mut().for_each(|server| server.candidate.rack.clear());
    ClusterView::new(servers, POLICY)
}

#[test]
fn the_default_scheme_leaves_a_spare_server_and_fits_the_racks() {
    let best = |sizes: &[u32]| {
        Racks::registered(&racks(sizes))
            .best_scheme(false)
            .map(|scheme| scheme.to_string())
    };
    for (sizes, scheme) in [
        (&[3][..], None),
        (&[4], Some("2+2")),
        (&[5], Some("2+2")),
        (&[6], Some("3+2")),
        (&[7], Some("4+2")),
        (&[10], Some("6+3")),
        (&[10, 10], Some("2+2")),
        (&[10, 1], None),
        (&[4, 4, 4], Some("6+3")),
    ] {
        assert_eq!(best(sizes).as_deref(), scheme, "{sizes:?}");
    }
}

proptest! {
    #[test]
    fn whatever_fits_is_placed_and_survives_a_rack(
        sizes in proptest::collection::vec(1u32..6, 1..6),
        scheme in proptest::sample::select(Scheme::USUAL.to_vec()),
        holders in proptest::collection::btree_set(1u32..12, 0..4),
        seed: u64,
    ) {
        let fleet = racks(&sizes);
        let (known, takers) = (Racks::registered(&fleet), fleet.takers().collect::<Vec<_>>());
        let holders: Vec<_> = holders.into_iter().map(ServerId).collect();
        let placed = place(scheme, known.limit(scheme, false), &takers, &holders, seed);
        prop_assert_eq!(placed.is_some(), known.fits(scheme, false));
        if let Some(placed) = placed {
            prop_assert_eq!(placed.len(), scheme.shards());
            prop_assert_eq!(placed.iter().collect::<BTreeSet<_>>().len(), scheme.shards());
            let rack = |server: &ServerId| &fleet.servers[server].candidate.rack;
            let most = placed.iter().map(|one| placed.iter().filter(|other| rack(other) == rack(one)).count()).max();
            prop_assert!(sizes.len() == 1 || most <= Some(scheme.parity()));
        }
    }
}

/// Returns the servers that get shards when more chunks wait for five shards each than the servers can encode at a time.
fn shard_targets(mut fleet: ClusterView) -> Vec<u32> {
    let (mut machine, mut client) = start();
    for number in 0..20 {
        put(&mut machine, &mut client, &format!("/{number}"), 1);
    }
    fleet.policy.budget.cluster = u64::MAX;
    let input = SweepInput {
        fleet: &fleet,
        under_way: &[],
        now: Duration::ZERO,
        wall_ms: i64::MAX,
        seed: 1,
    };
    let (plans, _) = Sweep::default().round(&machine.rows, &input).unwrap();
    let targets = plans.iter().flat_map(|plan| &plan.targets).map(|server| server.0);
    Vec::from_iter(BTreeSet::from_iter(targets))
}

#[test]
fn a_slow_server_gets_a_shard_only_if_the_stripe_needs_it() {
    let targets = |sizes: &[u32]| shard_targets(racks(sizes).with_slow_servers([ServerId(1)].into()));
    assert_eq!(targets(&[6]), [2, 3, 4, 5, 6]);
    assert_eq!(targets(&[5]), [1, 2, 3, 4, 5]);
    assert!(targets(&[1, 3, 3]).contains(&1), "the stripe needs three racks");
}

#[test]
fn shards_wait_for_busy_hard_disks_instead_of_going_to_ssds() {
    let disks = Vec::from_iter((0..=10).map(|number| match number {
        1..=5 => classes::server(0, 1),
        _ => classes::server(1, 0),
    }));
    let fleet = racks(&[10]).with_classes(classes::view(&disks).into());
    assert_eq!(shard_targets(fleet), [1, 2, 3, 4, 5]);
}

/// Returns a machine with a chunk whose shards are being built on the servers 1 to 5.
fn encoding() -> (Machine, ChunkId) {
    let (mut machine, mut client) = start();
    let (_, chunk) = put(&mut machine, &mut client, "/f", 1);
    step(&mut machine, begin(chunk, &[1, 2, 3, 4, 5])).unwrap();
    (machine, chunk)
}

#[test]
fn only_a_checked_stripe_on_steady_servers_is_committed() {
    let (machine, chunk) = encoding();
    let (rows, shards) = (stripe(&machine, chunk).unwrap(), built(&machine, chunk));
    let with = |last: Server, reports: &Reports| {
        decide(
            &cluster((1..5).map(server).chain([last])),
            &rows,
            reports,
            &Leaving::default(),
        )
    };
    let mut reports = Reports::default();
    for (shard, built) in rows.shards.iter().zip(&shards) {
        let (length, crc) = (built.length, built.crc);
        reports.built.insert(
            (shard.id, target(shard).unwrap().server),
            ReplicaResult::Made { length, crc },
        );
        assert_eq!(with(server(5), &reports), Decision::Wait);
    }
    let (first, checking) = checker(&rows).unwrap();
    reports.checked.insert((first, ServerId(5)), None);
    assert_eq!(
        with(server(5), &reports),
        Decision::Wait,
        "that server was not asked to check"
    );
    reports.checked.insert((first, checking), Some("wrong".to_owned()));
    assert_eq!(with(server(5), &reports), Decision::Reject("wrong".to_owned()));
    reports.checked.insert((first, checking), None);
    assert_eq!(with(server(5), &reports), Decision::Commit(shards));

    let restarted = Server {
        verified_replicas: VerifiedReplicas::since(ReplicaNumber(u64::MAX)),
        ..server(5)
    };
    let just_back = Server {
        steady: Duration::ZERO,
        ..server(5)
    };
    for doubtful in [silent(5, 3), restarted, just_back] {
        assert!(matches!(with(doubtful, &reports), Decision::Abort(_)));
    }
}

#[test]
fn shards_are_kept_until_a_replica_is_known_to_exist() {
    let (machine, chunk) = encoding();
    let view = chunk_view(&machine.rows, chunk).unwrap().unwrap();
    let unverified = |number| Server {
        verified_replicas: VerifiedReplicas::default(),
        ..server(number)
    };
    assert!(may_abandon(&cluster((1..=5).map(server)), &view));
    assert!(!may_abandon(&cluster((1..=5).map(unverified)), &view));
    let mut missing = view;
    missing.reported.extend((1..=5).map(ServerId));
    assert!(!may_abandon(&cluster((1..=5).map(server)), &missing));
}

/// Returns the plan for a committed stripe on the servers 1 to 5 of seven, of which `down` have been silent for so many seconds.
fn repair(down: &[u32], seconds: u64) -> Plan {
    let (mut machine, chunk) = encoding();
    let shards = built(&machine, chunk);
    let ids: Vec<_> = shards.iter().map(|shard| shard.chunk).chain([chunk]).collect();
    step(&mut machine, ErasureStep::Commit { chunk, shards }).unwrap();
    machine.obey();
    for number in 6..=7 {
        machine.register(&format!("c{number}"), None, number, 1).unwrap();
    }
    let fleet = cluster((1..=7).map(|number| silent(number, if down.contains(&number) { seconds } else { 0 })));
    let views: Vec<_> = ids
        .iter()
        .map(|id| chunk_view(&machine.rows, *id).unwrap().unwrap())
        .collect();
    let planned = plan(&fleet, &views, &Progress::default(), 7);
    assert!(planned.drops.is_empty());
    let plans = planned.adds.clone();
    machine.apply(&Command::AddReplicas { plans }).0.unwrap();
    machine.check();
    planned
}

#[test]
fn a_stripe_is_rebuilt_sooner_when_it_cannot_lose_another_shard() {
    let targets = |down: &[u32], seconds| {
        let mut targets: Vec<_> = repair(down, seconds).adds.iter().map(|add| add.targets[0].0).collect();
        targets.sort_unstable();
        targets
    };
    assert!(targets(&[], 0).is_empty());
    assert!(targets(&[2], 14).is_empty(), "the server may come back");
    assert!(matches!(targets(&[2], 15)[..], [6 | 7]));
    assert!(targets(&[2, 5], 6).is_empty());
    assert!(matches!(targets(&[2, 5], 7)[..], [6 | 7] | [6, 7]));
    assert_eq!(targets(&[2, 5], 15), [6, 7], "each shard gets a server of its own");
    assert!(targets(&[1, 2, 5], 60).is_empty(), "too few shards are left to decode");
}

/// Returns the servers 1 to 7 in these racks. The first is being drained if `is_draining`.
fn in_racks(names: &str, is_draining: bool) -> ClusterView {
    let mut servers = Vec::from_iter((1..).zip(names.chars()).map(|(number, rack)| {
        let mut server = server(number);
        server.candidate.rack = rack.to_string();
        server
    }));
    if is_draining {
        servers[0].candidate.condition = AdminState::Draining;
    }
    ClusterView::new(servers, POLICY)
}

/// Returns a machine with a committed stripe on the servers 1 to 5, its chunk, and its first shard.
fn committed() -> (Machine, ChunkId, ChunkId) {
    let (mut machine, chunk) = encoding();
    let shards = built(&machine, chunk);
    let first = shards[0].chunk;
    step(&mut machine, ErasureStep::Commit { chunk, shards }).unwrap();
    machine.obey();
    (machine, chunk, first)
}

#[test]
fn a_drain_never_crowds_a_rack() {
    let (machine, _, shard) = committed();
    let view = chunk_view(&machine.rows, shard).unwrap().unwrap();
    let targets = |racks| {
        let fleet = in_racks(racks, true);
        let adds = plan(&fleet, std::slice::from_ref(&view), &Progress::default(), 7).adds;
        assert_eq!(fleet.is_stranded_shard(&view), adds.is_empty());
        Vec::from_iter(adds.iter().map(|add| add.targets[0].0))
    };
    assert_eq!(targets("abbccbc"), [0; 0]);
    assert_eq!(targets("abbccba"), [7]);
    assert_eq!(targets("aaaaaab"), [7]);
    assert_eq!(targets("aaaaaa"), [6], "the stripe was made in a single rack");
    assert_eq!(
        targets("aaabbb"),
        [6],
        "the stripe would not survive a lost rack anyway"
    );
}

#[test]
fn decoding_puts_replicas_into_two_racks_however_busy_the_second_is() {
    let (mut machine, chunk, _) = committed();
    step(&mut machine, ErasureStep::Decode { chunks: vec![chunk] }).unwrap();
    let (fleet, mut busy) = (in_racks("aaabb", false), Progress::default());
    busy.targets
        .extend([4, 5].map(|number| (ServerId(number), u64::MAX / 2)));
    let mut added = |progress: &Progress| {
        let view = chunk_view(&machine.rows, chunk).unwrap().unwrap();
        let plans = plan(&fleet, &[view], progress, 7).adds;
        let targets = Vec::from_iter(plans.iter().flat_map(|add| &add.targets).map(|server| server.0));
        machine.apply(&Command::AddReplicas { plans }).0.unwrap();
        targets
    };
    assert!(matches!(added(&busy)[..], [1..=3]));
    assert_eq!(added(&busy), [0; 0]);
    assert!(matches!(added(&Progress::default())[..], [4 | 5]));
    assert_eq!(added(&busy).len(), 1);
}

#[test]
fn an_intact_shard_is_lost_with_its_stripe() {
    let (mut machine, chunk) = encoding();
    let shards = built(&machine, chunk);
    let first = shards[0].chunk;
    step(&mut machine, ErasureStep::Commit { chunk, shards }).unwrap();
    machine.obey();
    let view = chunk_view(&machine.rows, first).unwrap().unwrap();
    assert!(cluster((1..=2).map(server)).is_lost(&view));
    assert!(!cluster((1..=3).map(server)).is_lost(&view));
    assert!(!cluster((1..=2).map(server).chain([silent(3, 5)])).is_lost(&view));
}
