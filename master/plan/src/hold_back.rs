//! Recognises that many chunkservers have failed together, so that repair waits for them.
//!
//! Such servers usually share a switch or a power supply, and come back with their data. A large cluster would meanwhile copy a
//! whole rack at full speed, fill its disks, and then drop all those replicas again. So their replicas count as overdue instead
//! of gone: a chunk that could not survive another loss is repaired at once, and the others wait.
//!
//! Servers that flap together usually show that the leader was overloaded, and repair would add to its load. Their replicas count
//! unless they are silent for long, but no other replica is dropped because of them.
//!
//! The decision needs no memory, so a new leader continues where the old one stopped.
//!
//! Pure: the state of the fleet is an argument.

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{AdminState, Health};

use super::cluster_view::Server;

/// A cluster of at most this many servers never waits. Its repair budget is too small to do much harm.
pub const SMALL_FLEET_MAX: usize = 64;
/// Fewer servers than this may fail at the same time by chance.
const GROUP_MIN: usize = 5;
/// Servers fail together if their last heartbeats are at most this far apart.
const TOGETHER: Duration = Duration::from_secs(30);

/// Returns the servers for which repair waits: those that fell silent in a group less than `longest` ago, and those that flap in
/// a group. A server stops flapping soon after it has died, so no lost replica waits for ever.
pub(super) fn held_back<'a>(servers: impl Iterator<Item = &'a Server>, longest: Duration) -> BTreeSet<ServerId> {
    let servers: Vec<_> = servers.filter(|server| !server.candidate.retired).collect();
    if servers.len() <= SMALL_FLEET_MAX || longest.is_zero() {
        return BTreeSet::new();
    }
    let in_service = || {
        servers
            .iter()
            .filter(|server| server.candidate.condition == AdminState::InService)
    };
    let mut silent: Vec<_> = in_service().filter(|server| server.health != Health::Alive).collect();
    silent.sort_by_key(|server| server.silent);
    let groups = silent.windows(GROUP_MIN);
    let together = groups.filter(|group| group[GROUP_MIN - 1].silent.saturating_sub(group[0].silent) <= TOGETHER);
    let mut held: Vec<_> = together.flatten().copied().collect();
    if in_service().filter(|server| server.flapping).count() >= GROUP_MIN {
        held.extend(in_service().filter(|server| server.flapping));
    }
    let recent = held.into_iter().filter(|server| server.silent < longest);
    recent.map(|server| server.candidate.server).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_view::{ClusterView, ServerAvailability};
    use crate::repair::tests::{POLICY, server, silent, view};
    use crate::repair::{Progress, plan};
    use gabion_state::key::ReplicaState;

    const LONGEST: Duration = Duration::from_secs(300);

    /// Returns `size` servers, of which the first have been silent for so many `seconds`.
    fn fleet(size: u32, seconds: &[u64]) -> Vec<Server> {
        let seconds = seconds.iter().copied().chain(std::iter::repeat(0));
        (1..=size)
            .zip(seconds)
            .map(|(number, seconds)| silent(number, seconds))
            .collect()
    }

    fn held(servers: &[Server]) -> Vec<u32> {
        held_back(servers.iter(), LONGEST)
            .iter()
            .map(|server| server.0)
            .collect()
    }

    #[test]
    fn repair_waits_only_for_servers_that_failed_together_and_not_for_ever() {
        assert_eq!(held(&fleet(65, &[20, 21, 30, 40, 50, 81, 9000])), [1, 2, 3, 4, 5]);
        assert_eq!(held(&fleet(65, &[290, 295, 299, 300, 301])), [1, 2, 3]);
        for (size, seconds, why) in [
            (64, &[20; 5][..], "the cluster is small"),
            (1000, &[20; 4], "they are too few"),
            (1000, &[20, 30, 40, 50, 60, 70], "they failed one after another"),
            (1000, &[300; 40], "they have not come back"),
        ] {
            assert!(held(&fleet(size, seconds)).is_empty(), "{why}");
        }
        let mut servers = fleet(100, &[20; 5]);
        assert!(held_back(servers.iter(), Duration::ZERO).is_empty());
        servers[0].candidate.condition = AdminState::Removing;
        assert!(held(&servers).is_empty(), "an operator has given one of them up");
    }

    #[test]
    fn servers_that_flap_together_are_not_given_up() {
        let standing = |flapping: u32| {
            let servers = (1..=100).map(|number| Server {
                flapping: number <= flapping,
                ..server(number)
            });
            let fleet = ClusterView::new(servers.collect(), POLICY).holding_back(LONGEST);
            assert!(fleet.is_unreliable(ServerId(1)) && !fleet.is_unreliable(ServerId(6)));
            fleet.standing(ServerId(1))
        };
        assert_eq!(standing(4), ServerAvailability::Gone);
        assert_eq!(standing(5), ServerAvailability::Silent);
    }

    #[test]
    fn servers_that_flap_together_cause_no_work_while_they_answer() {
        // Servers 1 to 10 flap, and the first two of them have been silent for `seconds`. Server 11 is dead.
        let planned = |seconds: u64, holders: &[u32]| {
            let mut servers = fleet(100, &[seconds, seconds, 0, 0, 0, 0, 0, 0, 0, 0, 9000]);
            servers[..10].iter_mut().for_each(|server| server.flapping = true);
            let fleet = ClusterView::new(servers, POLICY).holding_back(LONGEST);
            let replicas = Vec::from_iter(holders.iter().map(|holder| (*holder, ReplicaState::Live)));
            let plan = plan(&fleet, &[view(3, &replicas)], &Progress::default(), 1);
            let added: usize = plan.adds.iter().map(|add| add.targets.len()).sum();
            (added, plan.drops.len())
        };
        assert_eq!(planned(0, &[1, 2, 50]), (0, 0));
        assert_eq!(planned(0, &[1, 11, 50]), (1, 0), "only the dead server is replaced");
        assert_eq!(planned(0, &[1, 2, 50, 51]), (0, 0), "no replica is dropped for theirs");
        assert_eq!(planned(7, &[1, 2, 50]), (2, 0), "a last replica does not wait");
    }

    #[test]
    fn a_last_replica_never_waits() {
        let adds = |seconds: u64, holders: [u32; 3]| {
            let mut seconds = vec![seconds; 10];
            seconds.push(9000);
            let fleet = ClusterView::new(fleet(100, &seconds), POLICY).holding_back(LONGEST);
            let chunk = view(3, &holders.map(|holder| (holder, ReplicaState::Live)));
            plan(&fleet, &[chunk], &Progress::default(), 1).adds.len()
        };
        assert_eq!((adds(299, [1, 50, 51]), adds(300, [1, 50, 51])), (0, 1));
        assert_eq!((adds(7, [1, 2, 50]), adds(299, [1, 2, 50])), (1, 1));
        assert_eq!(adds(20, [1, 11, 50]), 1, "its other server died alone");
        assert_eq!(adds(20, [11, 50, 51]), 1, "this chunk has nothing to do with the group");
    }
}
