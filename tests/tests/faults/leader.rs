//! The leader dies, hangs, or is cut off while clients work, and no operation fails.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::time::{Duration, Instant};

use gabion_protocol::ErrorCode;
use gabion_protocol::frame::Kind;
use gabion_protocol::messages::master::{Freshness, Query, Request, Response};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::disk::SmallDisk;
use gabion_tests::load::Load;
use gabion_tests::network::Network;
use gabion_tests::skip::skip;
use gabion_tests::syscalls::{self, FailingCalls};
use gabion_tests::{DEADLINE, Detect, MIB, scaled, seconds, until};

/// Clients of the background load.
const WORKERS: usize = 4;
/// Operations that must succeed between two faults, and during each.
const PROGRESS: u64 = 20;

/// Returns the leader and its term from one answer, so that an election cannot come between them.
fn leader_and_term(cluster: &Cluster) -> (String, u64) {
    let status = cluster.status();
    (format!("m{}", status.answered_by), status.term)
}

/// The leader is killed with SIGKILL while uploads, listings, reads, renames and removals run; each killed master
/// is restarted. No operation fails, every acknowledged file is whole, masters and replicas are clean. An ack before a
/// majority has synced, a retry that runs twice or a leader that serves stale reads would break it.
#[test]
fn a_killed_leader_is_not_noticed() {
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).start();
    let load = Load::start(&cluster, WORKERS);
    for round in 0..scaled(3, 10) {
        load.await_progress(PROGRESS, DEADLINE);
        let (leader, term) = leader_and_term(&cluster);
        let killed = Instant::now();
        cluster.kill(&leader);
        let next = cluster.wait_leader_other_than(&leader);
        eprintln!(
            "round {round}: {leader} killed, {next} leads after {:?}",
            killed.elapsed()
        );
        assert!(cluster.status().term > term, "an election took place");
        // With one master down: this is the fault's duration.
        load.await_progress(PROGRESS, DEADLINE);
        cluster.start(&leader);
        cluster.wait_ready();
    }
    load.await_progress(PROGRESS, DEADLINE);
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// A graceful stop hands leadership over first: the stop of the leader costs less than an election's wait, and every
/// master can be stopped and started in turn under load.
#[test]
fn every_master_can_be_restarted_in_turn() {
    let mut cluster = Cluster::plan().start();
    let load = Load::start(&cluster, WORKERS);
    let mut names = cluster.masters();
    // The leader too, and first.
    let leader = cluster.wait_leader();
    names.sort_by_key(|name| *name != leader);
    for name in names {
        load.await_progress(PROGRESS, DEADLINE);
        cluster.stop(&name);
        load.await_progress(PROGRESS, DEADLINE);
        cluster.start(&name);
        cluster.wait_ready();
    }
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// The leader hangs: SIGSTOP for five seconds, then SIGCONT. Others lead meanwhile, and no operation fails.
/// When it wakes up it finds questions in its sockets that were asked while it slept: it must not answer them from
/// its old state, because a directory made meanwhile would be missing. A lease judged by anything but elapsed time would
/// break it.
#[test]
fn a_leader_that_slept_does_not_answer_as_leader() {
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).start();
    let load = Load::start(&cluster, WORKERS);
    load.await_progress(PROGRESS, DEADLINE);
    let old = cluster.wait_leader();
    let waiting = cluster.dial(&old, DEADLINE).unwrap();
    let began = Instant::now();
    cluster.pause(&old);
    let next = cluster.wait_leader_other_than(&old);
    load.await_progress(PROGRESS, DEADLINE);
    cluster.gabion().args(["mkdir", "/made-while-it-slept"]).run().ok();

    // Asked while it sleeps: the requests lie in its socket when it wakes up, before any Raft message.
    let question = Request::Query {
        query: Query::Stat {
            path: fs_path("/made-while-it-slept"),
        },
        freshness: Freshness::Linearizable,
    };
    let ask = |cluster: &Cluster| {
        let (connection, question) = (waiting.clone(), question.clone());
        cluster.runtime().spawn(async move {
            let none = bytes::Bytes::new();
            connection
                .call::<_, Response>(Kind::MasterRequest, &question, none, DEADLINE)
                .await
                .map(|(answer, _)| answer)
        })
    };
    let mut asked: Vec<_> = (0..50).map(|_| ask(&cluster)).collect();
    std::thread::sleep(seconds(5).saturating_sub(began.elapsed()));
    cluster.resume(&old);
    asked.extend((0..50).map(|_| ask(&cluster)));
    let (mut refused, mut answered) = (0, 0);
    for question in asked {
        match cluster.runtime().block_on(question).unwrap() {
            Ok(Response::Entry(_)) => answered += 1,
            Ok(other) => panic!("{old} answered {other:?}"),
            Err(error) if error.code == ErrorCode::NotFound => {
                panic!("{old} slept, lost its leadership to {next}, and served its old state: {error}")
            }
            // Not the leader, no leader, the connection dropped: all honest.
            Err(_) => refused += 1,
        }
    }
    eprintln!("{old} woke up: {refused} questions refused, {answered} answered with the new state");
    cluster.wait_ready();
    load.await_progress(PROGRESS, DEADLINE);
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// The leader's packets vanish in both directions without a word, so that connections to it stay open and
/// silent. Others lead, no operation fails, and after the network heals it follows. A client or chunkserver that waits
/// for TCP to notice (minutes) would break it.
#[test]
fn a_leader_that_is_cut_off_silently_is_not_noticed() {
    if let Some(why) = Network::missing() {
        skip("a_leader_that_is_cut_off_silently_is_not_noticed", &why);
        return;
    }
    let mut cluster = Cluster::plan().short_timeouts(Detect::Leader).namespaces().start();
    let load = Load::start(&cluster, WORKERS);
    for _ in 0..scaled(2, 5) {
        load.await_progress(PROGRESS, DEADLINE);
        let old = cluster.wait_leader();
        let cut = Instant::now();
        cluster.network().cut(&old, &cluster.node(&old).address);
        let next = cluster.wait_leader_other_than(&old);
        load.await_progress(PROGRESS, DEADLINE);
        eprintln!("{old} cut off, {next} leads, work went on after {:?}", cut.elapsed());
        cluster.network().join(&old);
        cluster.wait_ready();
    }
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}

/// Of five masters one is cut off, and the leader reaches only one of the others: these three can agree without it, but
/// need the vote of the one that still hears it. A leader that kept that one to itself, though no majority answers it,
/// would leave everybody without one for as long as the network is so.
#[test]
fn a_leader_that_only_one_other_hears_is_replaced() {
    if let Some(why) = Network::missing() {
        return skip("a_leader_that_only_one_other_hears_is_replaced", &why);
    }
    let mut cluster = Cluster::plan()
        .short_timeouts(Detect::Leader)
        .masters(5)
        .namespaces()
        .start();
    cluster.gabion().args(["mkdir", "/before"]).run().ok();
    let (old, term) = leader_and_term(&cluster);
    let others: Vec<_> = cluster.masters().into_iter().filter(|name| *name != old).collect();
    let (lonely, deaf) = (&others[0], &others[2..]);
    cluster.network().cut(lonely, &cluster.node(lonely).address);
    cluster.network().part(&old, deaf);
    let began = Instant::now();
    until("those that reach each other have a leader", DEADLINE, || {
        let status = deaf.iter().find_map(|name| cluster.status_of(name))?;
        (status.term > term && status.leader.is_some()).then_some(())
    });
    eprintln!("{old} was replaced after {:?}", began.elapsed());
    cluster.gabion().args(["mkdir", "/meanwhile"]).run().ok();
    cluster.network().rejoin(&old, deaf);
    cluster.network().join(lonely);
    cluster.wait_ready();
    assert_eq!(cluster.names("/").len(), 2);
}

/// The leader has much longer times than the others, as while masters get new settings one by one. It is cut off from them, not
/// from those who ask, and they elect another long before its own lease ends. What it relies on must be what they keep to:
/// else it would say that a directory is not there which the next leader has made.
#[test]
fn a_leader_with_longer_times_than_the_others_serves_nothing_old() {
    if let Some(why) = Network::missing() {
        return skip("a_leader_with_longer_times_than_the_others_serves_nothing_old", &why);
    }
    let slow = vec![("GABION_MASTER_RAFT__HEARTBEAT", "500ms".to_owned())];
    let mut cluster = Cluster::plan()
        .short_timeouts(Detect::Leader)
        .namespaces()
        .environment("m1", slow)
        .start();
    let others = ["m2", "m3"].map(str::to_owned);
    let addresses = others
        .each_ref()
        .map(|name| cluster.node(name).address.clone())
        .join(",");
    for round in 0..scaled(2, 10) {
        let path = format!("/made-{round}");
        let question = Request::Query {
            query: Query::Stat { path: fs_path(&path) },
            freshness: Freshness::Linearizable,
        };
        let term = until("m1 answers as the leader", DEADLINE, || {
            cluster.make_leader("m1");
            let term = cluster.status_of("m1")?.term;
            let absent = cluster.ask("m1", &question);
            absent
                .is_err_and(|error| error.code == ErrorCode::NotFound)
                .then_some(term)
        });
        let connection = cluster.dial("m1", DEADLINE).unwrap();
        cluster.network().part("m1", &others);
        until("another one leads", DEADLINE, || {
            let status = others.iter().find_map(|name| cluster.status_of(name))?;
            (status.term > term && status.leader.is_some()).then_some(())
        });
        let made = ["--masters", &addresses, "mkdir", &path];
        cluster.gabion().args(made).run().ok();
        // m1 cannot reach a majority, so it may refuse or stay silent. Ask until its own lease is over.
        let since = Instant::now();
        loop {
            match cluster.call(&connection, &question, Duration::from_millis(500)) {
                Err(error) if error.code == ErrorCode::NotFound => {
                    panic!("{path} was made, and {:?} later m1 says: {error}", since.elapsed())
                }
                Err(_) if since.elapsed() > seconds(2) => break,
                Err(_) => {}
                Ok(answer) => panic!("m1 cannot know {answer:?}"),
            }
        }
        cluster.network().rejoin("m1", &others);
        cluster.wait_ready();
    }
}

/// Syncs of the leader's log take longer than Raft's times allow. Its own log says so, with what was measured and what helps.
#[test]
fn a_disk_too_slow_for_the_times_is_told_of() {
    if let Some(why) = syscalls::missing() {
        return skip("a_disk_too_slow_for_the_times_is_told_of", &why);
    }
    let cluster = Cluster::plan().short_timeouts(Detect::Leader).masters(1).start();
    let (process, calls) = (cluster.node("m1").process().id(), cluster.scratch("strace"));
    let late = FailingCalls::begin_with("delay_exit=300000", process, "raft-log", "fdatasync", "1+", &[], &calls);
    let warned = until("its log speaks of slow syncs", DEADLINE, || {
        // State time is logged every second, so that there is always something to sync.
        let log = cluster.node("m1").process().log();
        log.lines()
            .find(|line| line.contains("syncs are too slow"))
            .map(str::to_owned)
    });
    drop(late);
    for part in [
        "raft.heartbeat = 75ms",
        "set raft.heartbeat to at least",
        "slowest=",
        "sync_max=187.5ms",
    ] {
        assert!(warned.contains(part), "{part:?} is not in {warned}");
    }
}

/// The leader's disk hangs and reports no error: the others agree without it, so nobody would miss it, and whoever reads
/// from it would wait. It hands over, work goes on, and it is back when its disk is.
#[test]
fn a_leader_whose_disk_hangs_is_replaced() {
    let disk = match SmallDisk::new(512 * MIB) {
        Ok(disk) => disk,
        Err(why) => return skip("a_leader_whose_disk_hangs_is_replaced", &why),
    };
    let mut cluster = Cluster::plan().dir("m1", &disk.path().join("data")).start();
    let load = Load::start(&cluster, WORKERS);
    load.await_progress(PROGRESS, DEADLINE);
    cluster.make_leader("m1");
    let hanging = disk.hang();
    cluster.wait_leader_other_than("m1");
    load.await_progress(PROGRESS, DEADLINE);
    drop(hanging);
    cluster.wait_ready();
    load.await_progress(PROGRESS, DEADLINE);
    load.stop().assert_unnoticed(&cluster);
    cluster.assert_clean();
}
