use gabion_protocol::machine::MachineTag;

use super::*;
use crate::leadership::fitness::survey::{NetworkReport, Relay};

const STEP: Duration = Duration::from_millis(500);

fn relay(leader: u64, host: u8) -> Relay {
    Relay {
        leader,
        machine: [10, 0, 0, host].into(),
        tag: MachineTag([host; 4]),
        is_client: true,
        has_failed: false,
    }
}

/// Masters whose transfers always succeed. Master 1 leads first.
struct Model {
    situation: Situation,
    judges: BTreeMap<u64, Judge>,
    now: Duration,
}

impl Model {
    fn of(masters: u64) -> Self {
        let report = |id| NetworkReport {
            links: (1..=masters)
                .filter(|to| *to != id)
                .map(|to| (to, Link::Good))
                .collect(),
            relayed: Vec::new(),
            chunkservers: 5,
        };
        let situation = Situation {
            leader: 1,
            term: 1,
            voters: (1..=masters).map(|id| (id, 9)).collect(),
            current_from: 9,
            reports: (1..=masters).map(|id| (id, (Duration::ZERO, report(id)))).collect(),
            ..Situation::default()
        };
        Self {
            situation,
            judges: BTreeMap::new(),
            now: Duration::ZERO,
        }
    }

    fn report(&mut self, master: u64) -> &mut NetworkReport {
        &mut self.situation.reports.get_mut(&master).unwrap().1
    }

    fn set_links(&mut self, master: u64, link: Link) {
        self.report(master).links.values_mut().for_each(|old| *old = link);
    }

    fn appoint(&mut self, master: u64) {
        (self.situation.leader, self.situation.is_appointed) = (master, true);
        self.situation.term += 1;
    }

    /// Lets time pass, and returns the transfers.
    fn run(&mut self, seconds: u64) -> Vec<(u64, Handicap)> {
        let mut transfers = Vec::new();
        for _ in 0..2 * seconds {
            self.situation
                .reports
                .values_mut()
                .for_each(|(asked, _)| *asked = self.now);
            self.now += STEP;
            let judge = self.judges.entry(self.situation.leader).or_default();
            if let Some(transfer) = judge.decide(&self.situation, self.now) {
                self.appoint(transfer.0);
                transfers.push(transfer);
            }
        }
        transfers
    }
}

#[test]
fn a_leader_gives_way_for_its_own_network_only() {
    for (link, handicap) in [
        (Link::Lossy, Handicap::Lossy),
        (Link::Slow, Handicap::Slow),
        (Link::Choked, Handicap::Choked),
    ] {
        for (faulty, transfers) in [(&[1][..], &[(3, handicap)][..]), (&[2], &[]), (&[1, 2, 3], &[])] {
            let mut model = Model::of(3);
            faulty.iter().for_each(|master| model.set_links(*master, link));
            assert_eq!(model.run(60), transfers, "{link:?} at {faulty:?}");
        }
    }
}

#[test]
fn the_master_that_bridges_a_cut_takes_over_but_a_dead_one_changes_nothing() {
    let mut model = Model::of(3);
    model.situation.reports.remove(&3);
    model.report(1).links.insert(3, Link::Cut);
    model.report(2).links.remove(&3);
    assert_eq!(model.run(60), []);
    model.report(2).links.insert(3, Link::Good);
    assert_eq!(model.run(3), [], "the leader may be about to reach it too");
    assert_eq!(model.run(60), [(2, Handicap::MissesMaster)]);
}

#[test]
fn a_follower_that_cannot_relay_counts_as_the_second_machine() {
    let mut model = Model::of(3);
    model.report(3).chunkservers = 3;
    model.report(2).relayed.push(Relay {
        has_failed: true,
        ..relay(1, 1)
    });
    assert_eq!(model.run(60), [(2, Handicap::OutOfReach)]);
}

#[test]
fn it_takes_two_machines_to_depose_a_leader_and_a_fit_successor() {
    let mut model = Model::of(3);
    model.report(2).relayed.push(relay(1, 1));
    model.report(3).relayed.push(relay(1, 1));
    let machine = [1_u16; 8].into();
    model.report(3).relayed.push(Relay { machine, ..relay(1, 1) });
    assert_eq!(model.run(60), []);
    model.report(3).relayed.push(relay(1, 2));
    model.report(3).chunkservers = 3;
    model.situation.voters.insert(2, 8);
    assert_eq!(model.run(60), []);
    model.situation.voters.insert(2, 9);
    model.situation.nearly_full.insert(2);
    assert_eq!(model.run(60), []);
    model.situation.nearly_full.clear();
    assert_eq!(model.run(60), [(2, Handicap::OutOfReach)]);
}

#[test]
fn neither_a_second_address_nor_a_second_tag_makes_a_second_machine() {
    let Relay { machine, tag, .. } = relay(1, 2);
    for second in [Relay { machine, ..relay(1, 1) }, Relay { tag, ..relay(1, 1) }] {
        let mut model = Model::of(3);
        model.report(2).relayed.push(relay(1, 1));
        model.report(3).relayed.push(second);
        assert_eq!(model.run(60), [], "{second:?}");
    }
}

#[test]
fn an_operators_choice_stands_until_a_new_fault() {
    let mut model = Model::of(3);
    model.set_links(2, Link::Slow);
    model.appoint(2);
    assert_eq!(model.run(600), []);
    model.set_links(2, Link::Good);
    assert_eq!(model.run(11), []);
    model.set_links(2, Link::Slow);
    assert_eq!(model.run(2), [(3, Handicap::Slow)]);
    model.appoint(2);
    assert_eq!(model.run(60), []);
    model.set_links(2, Link::Choked);
    assert_eq!(model.run(2), [(3, Handicap::Choked)]);
}

#[test]
fn a_report_from_before_the_fault_is_not_enough_but_a_stalled_disk_needs_none() {
    let (mut model, mut judge) = (Model::of(3), Judge::default());
    model.set_links(1, Link::Choked);
    assert_eq!(
        (1..9).find_map(|step| judge.decide(&model.situation, STEP * step)),
        None
    );
    model.situation.reports.clear();
    model.situation.voters.insert(3, 8);
    model.situation.is_disk_stalled = true;
    assert_eq!(
        judge.decide(&model.situation, STEP * 9),
        Some((2, Handicap::DiskStalled))
    );
}

#[test]
fn a_fault_that_follows_the_leader_moves_it_ever_more_rarely() {
    let mut model = Model::of(3);
    let mut second = || {
        let leader = model.situation.leader;
        model.set_links(leader, Link::Slow);
        let transfers = model.run(1).len();
        model.set_links(leader, Link::Good);
        if transfers > 0 {
            assert_eq!(model.run(1), []);
        }
        transfers
    };
    let hours = [(); 3].map(|()| (0..3600).map(|_| second()).sum::<usize>());
    assert!((10..30).contains(&hours[0]) && hours[2] <= 3, "{hours:?}");
}

#[test]
fn leadership_moves_at_most_once_in_any_network_that_does_not_change() {
    let mut moved = 0;
    for seed in 0..500 {
        let (mut random, masters) = (fastrand::Rng::with_seed(seed), seed % 5 + 1);
        let mut model = Model::of(masters);
        for master in 1..=masters {
            for link in model.report(master).links.values_mut() {
                let faults = [Link::Lossy, Link::Slow, Link::Choked, Link::Cut];
                *link = faults.get(random.usize(..12)).copied().unwrap_or(Link::Good);
            }
            let relay = relay(random.u64(1..=masters), random.u8(..3));
            model.report(master).relayed.push(relay);
        }
        let transfers = model.run(60);
        assert!(transfers.len() <= 1, "seed {seed}: {transfers:?}");
        moved += transfers.len();
    }
    assert!(moved > 20, "{moved}");
}
