use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::erasure::PROXY;
use gabion_protocol::ids::{ChunkId, Generation, MasterId, ReplicaNumber, ServerId, SessionId, StateTime};
use gabion_protocol::keys::Key;
use gabion_protocol::messages::master::Replica;
use gabion_protocol::paths::Fault::{self, *};
use gabion_protocol::paths::OBSERVATIONS_MAX;
use gabion_protocol::token::{Grant, Mode, Token};

use super::*;
use crate::draw::draw;
use crate::placement::tests::{candidate, request};
use crate::placement::{Placement, extend, place};

const LEADER: Host = Host::Master(MasterId(1));

fn server(number: u32) -> Host {
    Host::Chunkserver(ServerId(number))
}

fn client(machine: u32, key: &str) -> Host {
    Host::Client {
        machine: machine.to_string(),
        key: key.to_owned(),
    }
}

fn bad(from: Host, to: u32, fault: Fault) -> BadPath {
    BadPath::new(from, server(to), fault, Duration::ZERO, Duration::ZERO)
}

fn route(paths: &[BadPath], host: Host) -> Route {
    Route::new(Arc::new(Detours::around(paths)), host)
}

fn placement(paths: &[BadPath], wanted: u8, seed: u64) -> Placement {
    Placement {
        route: route(paths, client(1, "ann")),
        unsuited: Arc::default(),
        seed,
        ..request(wanted, 20)
    }
}

fn blamed(paths: &[BadPath]) -> Vec<(Host, usize)> {
    blame(paths).into_iter().map(|of| (of.host, of.peers.len())).collect()
}

#[test]
fn one_bad_host_or_link_is_named_and_avoided_whoever_reports_it() {
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let count = random.u32(4..40);
        let mut numbers = Vec::from_iter(0..count);
        random.shuffle(&mut numbers);
        let (culprit, peers) = (numbers[0], &numbers[1..random.usize(2..=4)]);
        let fault = [Distant, Lossy, Narrow, Broken][random.usize(..4)];
        let paths = Vec::from_iter(peers.iter().map(|peer| match random.bool() {
            true => bad(server(*peer), culprit, fault),
            false => bad(server(culprit), *peer, fault),
        }));
        let named = if peers.len() == 1 {
            culprit.min(peers[0])
        } else {
            culprit
        };
        assert_eq!(blamed(&paths), [(server(named), peers.len())], "seed {seed}");
        let (request, servers) = (placement(&paths, 3, seed), Vec::from_iter((0..count).map(candidate)));
        let drawn = draw(&request, servers.len(), 1, |at| servers[at].clone());
        for chain in place(&request, &servers)
            .unwrap()
            .into_iter()
            .chain(drawn.into_iter().flatten())
        {
            let has = |number| chain.contains(&ServerId(number));
            assert_eq!(chain.len(), 3, "seed {seed}");
            assert!(
                !has(culprit) || (peers.len() == 1 && !has(peers[0])),
                "seed {seed}: {chain:?}"
            );
        }
    }
}

#[test]
fn no_reports_cost_a_replica_and_those_of_clients_affect_no_other_host() {
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut paths = Vec::from_iter((0..random.usize(..30)).map(|_| {
            let hosts = [
                server(random.u32(..5)),
                LEADER,
                client(1, "eve"),
                client(random.u32(2..9), "ann"),
            ];
            let fault = [Interrupted, Distant, Lossy, Narrow, Broken][random.usize(..5)];
            bad(hosts[random.usize(..4)].clone(), random.u32(..5), fault)
        }));
        let servers = Vec::from_iter((0..5).map(candidate));
        let chains = place(&placement(&paths, 3, seed), &servers).unwrap();
        assert!(
            chains.iter().all(|chain| BTreeSet::from_iter(chain).len() == 3),
            "seed {seed}"
        );
        paths.retain(|path| !path.from.is_client());
        assert_eq!(
            chains,
            place(&placement(&paths, 3, seed), &servers).unwrap(),
            "seed {seed}"
        );
    }
}

#[test]
fn only_a_broken_path_outranks_the_rack_rule() {
    let mut servers = Vec::from_iter((0..5).map(candidate));
    servers[0].rack = "other".to_owned();
    for (fault, uses) in [(Distant, 20), (Lossy, 20), (Narrow, 20), (Broken, 0)] {
        let paths = [bad(server(1), 0, fault), bad(server(2), 0, fault)];
        let chains = place(&placement(&paths, 3, 1), &servers).unwrap();
        assert_eq!(
            chains.iter().filter(|chain| chain.contains(&ServerId(0))).count(),
            uses,
            "{fault:?}"
        );
    }
}

#[test]
fn three_servers_are_ordered_around_a_broken_path() {
    let servers = Vec::from_iter((0..3).map(candidate));
    let chains = |path| place(&placement(&[path], 3, 1), &servers).unwrap();
    assert!(
        chains(bad(server(0), 2, Broken))
            .iter()
            .all(|chain| chain[1] == ServerId(1))
    );
    assert!(
        chains(bad(client(1, "ann"), 2, Broken))
            .iter()
            .all(|chain| chain[2] == ServerId(2))
    );
}

#[test]
fn repair_prefers_a_target_that_reaches_some_replica() {
    let (servers, paths) = (Vec::from_iter((0..4).map(candidate)), [bad(server(0), 2, Broken)]);
    let targets = |good: &[ServerId]| {
        BTreeSet::from_iter((0..50).map(|seed| extend(&placement(&paths, 1, seed), good, good, &servers, 1)[0].0))
    };
    assert_eq!(targets(&[ServerId(0)]), [1, 3].into());
    assert_eq!(targets(&[ServerId(0), ServerId(1)]), [2, 3].into());
}

#[test]
fn clients_accuse_a_server_only_from_several_machines_and_only_of_being_unreachable() {
    let of = |clients: [Host; 2], fault| blamed(&clients.map(|client| bad(client, 3, fault)));
    assert_eq!(of([client(1, "ann"), client(2, "ann")], Broken), [(server(3), 2)]);
    assert_eq!(of([client(1, "ann"), client(1, "bob")], Broken), [(client(1, ""), 1)]);
    assert_eq!(of([client(1, "ann"), client(2, "ann")], Lossy), []);
    assert_eq!(
        of([client(1, "ann"), client(2, "ann")], Distant),
        [(client(1, ""), 1), (client(2, ""), 1)]
    );
    assert_eq!(
        blamed(&[server(1), LEADER, client(1, "ann")].map(|from| bad(from, 3, Lossy))),
        [(server(3), 2)]
    );
}

#[test]
fn no_server_is_blamed_for_a_network_that_is_poor_everywhere() {
    for (fault, count) in [(Narrow, 3), (Narrow, 30), (Lossy, 5), (Distant, 5)] {
        let pairs = (0..count).flat_map(|one| (0..one).map(move |other| bad(server(one), other, fault)));
        let paths = Vec::from_iter(pairs);
        assert!(
            blame(&paths).is_empty() && Detours::around(&paths).is_empty(),
            "{fault:?}"
        );
    }
    let two_bad_ports = Vec::from_iter((2..8).map(|number| bad(server(number), number % 2, Lossy)));
    assert_eq!(blamed(&two_bad_ports), [(server(0), 3), (server(1), 3)]);
}

#[test]
fn neither_a_second_site_nor_a_bad_leader_is_avoided() {
    let sites = Vec::from_iter((0..6).map(|number| bad(server(number % 3), 3 + number % 2, Distant)));
    assert!(blame(&sites).is_empty() && Detours::around(&sites).is_empty());
    let tests = [bad(LEADER, 1, Narrow), bad(LEADER, 2, Narrow)];
    assert_eq!(route(&tests[..1], server(0)).to(ServerId(1)), Some(Narrow));
    assert!(Detours::around(&tests).is_empty());
}

#[test]
fn reads_go_to_another_replica_or_a_proxy_but_always_somewhere() {
    let cut_off = route(&[bad(client(1, "ann"), 1, Broken)], client(1, "ann"));
    let replica = |number: &u32| {
        let (server, healthy) = (ServerId(*number), *number < 10);
        let grant = Grant {
            chunk: ChunkId::from_bytes([0; 14]),
            generation: Generation(1),
            replica: if healthy { ReplicaNumber(1) } else { PROXY },
            server,
            mode: Mode::Read,
            session: SessionId {
                opened: StateTime(0),
                random: 0,
            },
            expires: StateTime(0),
        };
        Replica {
            server,
            token: Token::sign(grant, &Key::random()),
            healthy,
        }
    };
    let far = [server(2), server(3), client(1, "ann")].map(|from| bad(from, 1, Distant));
    for (machine, first) in [(1, 2), (2, 1)] {
        let mut replicas = [replica(&1), replica(&2)];
        route(&far, client(machine, "ann")).steer(&mut replicas, |_| false);
        assert_eq!(
            replicas[0].server.0, first,
            "only machine 1 has found the server distant"
        );
    }
    // 10 and 11 are proxies, and 11 is down.
    for (servers, first) in [(&[1, 2, 10][..], 2), (&[1, 11, 10], 10), (&[1, 11], 1), (&[1], 1)] {
        let mut replicas = Vec::from_iter(servers.iter().map(replica));
        cut_off.steer(&mut replicas, |server| server.0 == 10);
        assert_eq!(replicas[0].server.0, first);
        assert!(replicas[0].healthy && replicas[1..].iter().all(|replica| !replica.healthy));
    }
}

#[test]
fn a_flood_of_reports_fills_only_its_own_share() {
    let mut table = PathTable::default();
    for number in 1..3000 {
        table.record(bad(client(number, "eve"), 1, Broken));
        table.record(bad(server(0), number, Broken));
    }
    let flood = table::KEY_PATHS_MAX + OBSERVATIONS_MAX;
    table.record(bad(client(1, "ann"), 1, Broken));
    table.record(bad(server(2), 1, Broken));
    assert_eq!(table.paths().count(), flood + 2);
    table.clear(&client(1, "ann"), server(1));
    assert_eq!(table.paths().count(), flood + 1);
}

#[test]
fn a_fault_that_was_observed_only_once_is_not_shown_however_old_it_is() {
    let at = Duration::from_secs;
    for fault in [Distant, Lossy, Narrow, Broken] {
        let mut paths = vec![bad(server(1), 0, fault), bad(server(2), 0, fault)];
        assert_eq!(confirmed_blame(paths.clone(), at(15)), []);
        paths[0].observed = at(2);
        assert_eq!(confirmed_blame(paths, at(2))[0].peers, [server(1), server(2)]);
    }
    let of_a_command = |now| confirmed_blame(vec![bad(client(1, "ann"), 0, Broken)], at(now)).len();
    assert_eq!([1, 2].map(of_a_command), [0, 1]);
}

#[test]
fn loss_that_the_leader_has_confirmed_explains_whatever_a_client_has_seen() {
    for fault in [Interrupted, Distant, Lossy, Broken] {
        let paths = [bad(LEADER, 3, Lossy), bad(client(1, "ann"), 3, fault)];
        assert_eq!(blamed(&paths), [(server(3), 1)], "{fault:?}");
    }
}

#[test]
fn a_leader_that_reaches_no_chunkserver_is_the_culprit_and_none_is_avoided() {
    let paths = [1, 2, 3].map(|number| bad(LEADER, number, Broken));
    assert_eq!(blamed(&paths), [(LEADER, 3)]);
    assert!(Detours::around(&paths).is_empty());
}

#[test]
fn a_lossy_server_explains_one_broken_link_of_its_own() {
    let observed = Duration::from_secs(5);
    let paths = [(1, 3, Broken), (2, 3, Lossy), (4, 3, Lossy), (5, 6, Broken)];
    let paths = paths.map(|(from, to, fault)| BadPath {
        observed,
        ..bad(server(from), to, fault)
    });
    let shown = confirmed_blame(paths.to_vec(), observed)
        .into_iter()
        .map(|of| (of.host, of.fault));
    assert_eq!(Vec::from_iter(shown), [(server(5), Broken), (server(3), Lossy)]);
}
