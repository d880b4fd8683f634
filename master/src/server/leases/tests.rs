//! The table's decisions and its limits. The simulation checks the whole protocol.

use std::hash::RandomState;
use std::time::Duration;

use gabion_protocol::ids::{Incarnation, Ino};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::limits::HOLDERS_MAX;
use gabion_protocol::messages::master::{LeaseCursor, SubscriptionId};

use super::contention::RECALLS_MAX;
use super::subscription::LEASE;
use super::table::Table;
use super::tree::{Lease, Tree};
use super::unsettled::Subject;
use gabion_state::key::Revision;
use gabion_state::leases::Effects;
use gabion_state::rows::MemoryRows;

const QUIET: Duration = Duration::from_secs(1);
const PATH: [Ino; 3] = [Ino::ROOT, Ino(2), Ino(3)];

struct Leader {
    table: Table,
    index: u64,
    now: Duration,
}

fn process(mount: u128) -> Incarnation {
    Incarnation(mount.to_le_bytes())
}

impl Leader {
    fn with(mounts: u128) -> Self {
        let (subscribers, now) = (
            (0..mounts).map(|mount| (process(mount), Revision(1))),
            Duration::from_secs(100),
        );
        let table = Table::new(subscribers.collect(), RandomState::new(), 1, now);
        let mut leader = Self { table, index: 1, now };
        (0..mounts).for_each(|mount| leader.acknowledge(mount));
        leader
    }

    fn acknowledge(&mut self, mount: u128) {
        let known = self.table.subscription(process(mount)).unwrap();
        known.key = Some(Identity {
            role: Role::Client,
            id: "mount".to_owned(),
        });
        let cursor = LeaseCursor {
            subscription: known.id,
            position: known.wait().position,
        };
        self.table.acknowledge(process(mount), cursor);
    }

    fn grant(&mut self, mount: u128, path: &[Ino]) -> bool {
        let id = self.table.subscription(process(mount)).unwrap().id;
        self.table.grant(id, path, self.index, QUIET, self.now)
    }

    fn apply(&mut self, effects: &Effects) {
        self.index += 1;
        self.table
            .applied(effects, &[], &MemoryRows::default(), self.index, self.now)
            .unwrap();
    }

    /// Returns the number of mounts for which the commands so far must wait.
    fn awaited(&mut self) -> usize {
        self.table.demand(&[Subject::LeaderCommands], None, self.now).0.len()
    }
}

fn change() -> Effects {
    Effects {
        directories: [(PATH[2], ["name".to_owned()].into())].into(),
        ..Effects::default()
    }
}

fn move_above() -> Effects {
    Effects {
        trees: [PATH[1]].into(),
        ..Effects::default()
    }
}

#[test]
fn a_change_waits_for_each_of_a_thousand_readers() {
    for effects in [change(), move_above()] {
        let mut leader = Leader::with(1001);
        assert!((0..1000).all(|mount| leader.grant(mount, &PATH)) && leader.grant(1000, &PATH[..1]));
        leader.apply(&effects);
        assert_eq!(leader.awaited(), 1000);
        (1..1000).for_each(|mount| leader.acknowledge(mount));
        assert_eq!(leader.awaited(), 1);
        leader.now += LEASE;
        assert_eq!(leader.awaited(), 0);
        leader.table.sweep(QUIET, leader.now);
        assert!(leader.table.is_settled());
    }
}

#[test]
fn an_answer_that_a_change_has_overtaken_gets_no_lease() {
    for effects in [change(), move_above()] {
        let mut leader = Leader::with(1);
        leader.apply(&effects);
        leader.index -= 1;
        assert!(!leader.grant(0, &PATH) && leader.grant(0, &PATH[..1]));
    }
}

#[test]
fn a_directory_is_not_leased_while_others_keep_changing_it() {
    let mut leader = Leader::with(1);
    for round in 0..10 {
        assert_eq!(leader.grant(0, &PATH), round < RECALLS_MAX);
        leader.apply(&change());
        leader.acknowledge(0);
        leader.now += QUIET / 2;
        leader.table.sweep(QUIET, leader.now);
    }
    leader.now += QUIET;
    assert!(leader.grant(0, &PATH));
}

#[test]
fn mounts_that_ignore_recalls_are_dropped_and_cannot_keep_a_writer_waiting() {
    let last = u128::from(RECALLS_MAX);
    let mut leader = Leader::with(last + 1);
    for mount in 0..last {
        assert!(leader.table.subscription(process(mount)).unwrap().renew(leader.now));
        assert!(leader.grant(mount, &PATH));
        leader.apply(&change());
        for step in 1..=5 {
            leader.now += LEASE / 5;
            let ended = leader.table.sweep(QUIET, leader.now);
            assert_eq!(ended.contains(&(process(mount), Revision(1))), step == 5);
        }
    }
    assert!(!leader.grant(last, &PATH) && leader.grant(last, &PATH[..2]));
}

#[test]
fn a_mount_that_acknowledges_nothing_gets_neither_unlimited_leases_nor_renewals() {
    let mut leader = Leader::with(1000);
    let granted = (2..10_000)
        .filter(|ino| leader.grant(0, &[Ino::ROOT, Ino(*ino)]))
        .count();
    let subscription = leader.table.subscription(process(0)).unwrap();
    assert_eq!((subscription.held.len(), granted), (1000, 2024));
    assert!(!subscription.renew(leader.now + LEASE / 2));
}

#[test]
fn the_tree_follows_moves_and_keeps_nothing_after_its_last_lease() {
    let (mut tree, id) = (Tree::default(), SubscriptionId(7));
    for path in [[1, 2, 3, 4].map(Ino), [1, 3, 2, 5].map(Ino)] {
        tree.set(path[3], id, Lease::Held(0));
        tree.link(&path);
    }
    assert_eq!((tree.below(Ino(2)), tree.below(Ino(3)).len()), (vec![(Ino(5), id)], 2));
    tree.remove(Ino(4), id);
    tree.remove(Ino(5), id);
    assert_eq!(tree.size(), 0);
}

#[test]
fn a_confined_key_gets_half_of_the_subscriptions() {
    let key = |id: &str| Identity {
        role: Role::Client,
        id: id.to_owned(),
    };
    let has_room = |mounts: usize| {
        let table = Leader::with(mounts as u128).table;
        [Some(key("mount")), Some(key("other")), None].map(|confined| table.has_room(confined.as_ref()))
    };
    assert_eq!(has_room(HOLDERS_MAX / 2 - 1), [true; 3]);
    assert_eq!(has_room(HOLDERS_MAX / 2), [false, true, true]);
    assert_eq!(has_room(HOLDERS_MAX), [false; 3]);
}
