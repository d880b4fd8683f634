//! Which master to ask next, for one request.
//!
//! The request goes to the supposed leader. If it does not answer, another master is asked in addition: the first one
//! may be slow and not dead, and the same request never runs twice. After a longer time the first one is asked again
//! too, because its answer may be lost. After a refusal or a closed connection the next master is asked at once. When a
//! whole round has brought nothing there is a short pause: an election is running.
//!
//! Once the leader has stopped, the request is more patient with the others. They hold it until the election ends, and all clients
//! then reach the new leader together. Asking around would only add to the load.

use std::time::Duration;

/// How long the supposed leader may take to answer before another master is asked too.
const HEDGE: Duration = Duration::from_millis(200);
/// The same after the leader has stopped.
const HEDGE_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// Number of rounds with short pauses, enough for an election. After them the cluster is down for longer.
const EAGER_ROUNDS: u32 = 60;

/// How long a master may take to answer before it is asked again. Nearly all requests are answered sooner, so that
/// repeating adds next to no load. A client whose answer was lost waits seconds, and not as long as it would wait for
/// an absent cluster.
const REPEAT: Duration = Duration::from_secs(2);
/// How often that time doubles: a master that cannot keep up does not get more and more requests.
const REPEAT_DOUBLINGS: u32 = 3;

/// Returns how long a master that was asked again `repeats` times may take to answer before it is asked once more.
pub(crate) fn repeat_after(repeats: u32) -> Duration {
    REPEAT * 2_u32.pow(repeats.min(REPEAT_DOUBLINGS))
}

/// The masters as one request sees them. Positions are indices of the caller's list.
#[derive(Debug)]
pub(crate) struct Route {
    leader: Option<usize>,
    cursor: usize,
    masters: Vec<Master>,
    rounds: u32,
    /// Whether the leader has closed or refused its connection.
    has_leader_stopped: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct Master {
    /// Whether it was asked and has not answered yet.
    in_flight: bool,
    /// Whether it was asked in this round.
    tried: bool,
    /// Whether it has refused this client for good.
    hopeless: bool,
}

impl Master {
    fn may_be_asked(&self) -> bool {
        !(self.in_flight || self.tried || self.hopeless)
    }
}

impl Route {
    /// Creates a route over `count` masters that begins at the leader if one is known, else at `start`.
    pub(crate) fn new(count: usize, leader: Option<usize>, start: usize) -> Self {
        Self {
            leader,
            cursor: if count == 0 { 0 } else { start % count },
            masters: vec![Master::default(); count],
            rounds: 0,
            has_leader_stopped: false,
        }
    }

    /// Creates a route that begins at `start`, because the leader has closed its connection.
    pub(crate) fn after_failure(count: usize, start: usize) -> Self {
        Self {
            has_leader_stopped: true,
            ..Self::new(count, None, start)
        }
    }

    /// Returns whether the request has to search for the leader, and not because a leader has just stopped.
    pub(crate) fn is_searching(&self) -> bool {
        self.leader.is_none() && self.rounds == 0 && !self.has_leader_stopped
    }

    /// Returns the master to ask now, or `None` if all were asked in this round.
    pub(crate) fn pick(&mut self) -> Option<usize> {
        let count = self.masters.len();
        let from_cursor = (0..count).map(|step| (self.cursor + step) % count);
        let is_free = |position: &usize| self.masters[*position].may_be_asked();
        let chosen = self.leader.into_iter().chain(from_cursor).find(is_free)?;
        self.masters[chosen].in_flight = true;
        self.masters[chosen].tried = true;
        if self.leader != Some(chosen) {
            self.cursor = (chosen + 1) % count;
        }
        Some(chosen)
    }

    /// Records that the master `who` named `leader` as the leader, which is asked next unless it was asked in this
    /// round.
    pub(crate) fn redirected(&mut self, who: usize, leader: usize) {
        self.masters[who].in_flight = false;
        if leader >= self.masters.len() {
            self.masters.resize(leader + 1, Master::default());
        }
        self.leader = Some(leader);
    }

    /// Records that the master `who` gave no useful answer.
    pub(crate) fn failed(&mut self, who: usize) {
        self.masters[who].in_flight = false;
        if self.leader == Some(who) {
            self.leader = None;
        }
    }

    /// Records that the master `who` is overloaded. It is asked again first, because no other master could help.
    pub(crate) fn overloaded(&mut self, who: usize) {
        self.masters[who].tried = false;
        self.leader = Some(who);
    }

    /// Records that the master `who` has closed or refused its connection.
    pub(crate) fn unreachable(&mut self, who: usize) {
        self.has_leader_stopped |= self.leader == Some(who);
        self.failed(who);
    }

    /// Records that the master `who` refused this client for good.
    pub(crate) fn turned_away(&mut self, who: usize) {
        self.failed(who);
        self.masters[who].hopeless = true;
    }

    /// Whether all masters have refused this client for good.
    pub(crate) fn is_hopeless(&self) -> bool {
        self.masters.iter().all(|master| master.hopeless)
    }

    /// Whether there is a master that was not asked in this round.
    pub(crate) fn has_turn(&self) -> bool {
        self.masters.iter().any(Master::may_be_asked)
    }

    /// Begins a new round, in which all masters may be asked again.
    pub(crate) fn next_round(&mut self) {
        self.rounds = self.rounds.saturating_add(1);
        self.masters.iter_mut().for_each(|master| master.tried = false);
    }

    /// Returns how long to wait for an answer before the next master is asked.
    pub(crate) fn pause(&self, random: u64) -> Duration {
        let waiting = self.masters.iter().any(|master| master.in_flight);
        let round_over = !self.has_turn();
        let (low, high) = match (waiting, round_over) {
            (true, _) if self.rounds == 0 && self.has_leader_stopped => return HEDGE_AFTER_FAILURE,
            (true, false) if self.rounds == 0 => return HEDGE,
            _ if self.rounds > EAGER_ROUNDS => (100, 250),
            (true, _) if self.rounds > EAGER_ROUNDS / 4 => (100, 250),
            (true, _) => (50, 100),
            (false, _) => (10, 50),
        };
        Duration::from_millis(low + random % (high - low))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_leader_is_left_at_once_and_polling_is_short() {
        let mut route = Route::new(3, Some(1), 0);
        assert_eq!(route.pick(), Some(1));
        route.failed(1);
        assert_eq!(route.pick(), Some(0));
        // It has not noticed yet, and names the dead one: not asked again in this round.
        route.redirected(0, 1);
        assert_eq!(route.pick(), Some(2));
        route.failed(2);
        assert_eq!(route.pick(), None);
        assert!(route.pause(12345) < Duration::from_millis(50));
        route.next_round();
        assert!(route.pick().is_some());
    }

    #[test]
    fn a_silent_leader_is_hedged_and_not_asked_twice() {
        let mut route = Route::new(3, Some(0), 1);
        assert_eq!(route.pick(), Some(0));
        assert_eq!(route.pause(0), HEDGE);
        assert_eq!(route.pick(), Some(1));
        route.redirected(1, 0);
        assert_eq!(route.pick(), Some(2));
        route.redirected(2, 0);
        assert_eq!(route.pick(), None);
        route.next_round();
        assert_eq!(route.pick(), Some(1), "the silent one is still being waited for");
    }

    #[test]
    fn the_successor_of_a_stopped_leader_gets_more_time() {
        let mut route = Route::new(3, Some(0), 1);
        assert_eq!(route.pick(), Some(0));
        route.unreachable(0);
        assert_eq!(route.pick(), Some(1));
        route.redirected(1, 2);
        assert_eq!(route.pick(), Some(2));
        assert_eq!(route.pause(0), HEDGE_AFTER_FAILURE);
        route.failed(2);
        assert!(route.pause(0) < HEDGE, "nobody is waited for, so polling is short");
    }

    #[test]
    fn a_redirect_leads_to_a_master_not_known_before() {
        let mut route = Route::new(1, None, 0);
        assert_eq!(route.pick(), Some(0));
        route.redirected(0, 1);
        assert_eq!(route.pick(), Some(1));
    }

    #[test]
    fn who_turns_us_away_is_not_asked_again() {
        let mut route = Route::new(2, None, 1);
        assert_eq!(route.pick(), Some(1));
        route.turned_away(1);
        assert!(!route.is_hopeless());
        assert_eq!(route.pick(), Some(0));
        route.turned_away(0);
        route.next_round();
        assert_eq!(route.pick(), None);
        assert!(route.is_hopeless());
    }

    #[test]
    fn a_lost_answer_is_asked_for_within_seconds_and_ever_more_rarely() {
        let seconds: Vec<u64> = (0..6).map(|repeats| repeat_after(repeats).as_secs()).collect();
        assert_eq!(seconds, [2, 4, 8, 16, 16, 16]);
    }

    #[test]
    fn polling_slows_down_when_the_cluster_stays_away() {
        let mut route = Route::new(2, None, 0);
        (0..100).for_each(|_| route.next_round());
        assert!(route.pause(0) >= Duration::from_millis(100));
    }
}
