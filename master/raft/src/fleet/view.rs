//! The pure core of the fleet: turns heartbeats into the health of servers. All times are arguments: monotonic, since
//! any fixed moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::{Incarnation, ServerId};
use gabion_protocol::messages::master::{Health, Load};

use super::merged_heartbeats::{HeartbeatView, MergedHeartbeats};
use super::server_map::ServerMap;

/// How long a server may be silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LivenessTimeouts {
    /// Silence after which a server is suspect.
    pub suspect: Duration,
    /// Silence after which a server is lost.
    pub lost: Duration,
}

/// What is known from a server's heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServerHeartbeats {
    /// Identifies the server's directory.
    pub incarnation: Incarnation,
    /// When the last heartbeat was received.
    pub last: Duration,
    /// Free space and load as of that heartbeat.
    pub load: Load,
    /// Number of chunks placed on the server since then. Their bytes are not predicted: most chunks stay far below
    /// their limit.
    pub placed: u32,
    /// Since when the server has sent heartbeats as one process, without a gap that made it suspect, and with no disk
    /// lost.
    pub steady_since: Duration,
    /// When the server last came back from such gaps, the latest last.
    returns: [Option<Duration>; FLAPS],
    /// The timeout for suspicion when the last heartbeat came.
    suspect_after: Duration,
}

/// Number of returns within [`FLAP_WINDOW`] that make a server a flapping one.
const FLAPS: usize = 3;
/// A server that came back [`FLAPS`] times within this time is not relied upon until the first of these returns is this
/// long ago: work done because it was away would be undone each time it returns, and never end.
const FLAP_WINDOW: Duration = Duration::from_secs(120);
/// A gap between two calls of [`FleetView::detect_pause`] that shows that this master was paused.
const PAUSE: Duration = Duration::from_secs(1);

impl ServerHeartbeats {
    /// Returns whether the server is flapping, so that its replicas cannot be relied upon.
    #[must_use]
    pub fn is_flapping(&self, now: Duration) -> bool {
        self.returns[0].is_some_and(|first| now.saturating_sub(first) < FLAP_WINDOW)
    }
}

/// The heartbeats of all servers, as one master has received them. A clone takes constant time, so each request may have its own.
#[derive(Debug, Clone)]
pub struct FleetView {
    periods: LivenessTimeouts,
    servers: ServerMap<ServerHeartbeats>,
    /// When the servers registered that have not sent a heartbeat yet.
    registered: ServerMap<Duration>,
    /// The highest number that this master has seen registered. Numbers only grow, so a higher one has just joined.
    newest: Option<ServerId>,
    /// The servers whose advertised addresses this leader cannot connect to.
    unreachable: Arc<BTreeSet<ServerId>>,
    /// The machine of each server, if the machines stand in for racks.
    machines: Arc<BTreeMap<ServerId, String>>,
    /// The number of those machines.
    machine_count: usize,
    /// Since when this master leads: silence counts from here at the earliest, unless more is proved.
    leads_since: Option<Duration>,
    /// What a majority of masters has proved since then.
    proof: Option<Arc<MergedHeartbeats>>,
    /// A server whose last heartbeat is no later than this was lost before this leader was paused.
    lost_before: Option<Duration>,
    /// Since when this master has received heartbeats without a pause, and when [`Self::detect_pause`] was last called.
    listened: Option<(Duration, Duration)>,
}

impl FleetView {
    /// Creates a view that knows no servers.
    #[must_use]
    pub fn new(periods: LivenessTimeouts) -> Self {
        Self {
            periods,
            servers: ServerMap::new(),
            registered: ServerMap::new(),
            newest: None,
            unreachable: Arc::default(),
            machines: Arc::default(),
            machine_count: 0,
            leads_since: None,
            proof: None,
            lost_before: None,
            listened: None,
        }
    }

    /// Changes the timeouts. They also apply to a silence that has already begun, except for a longer timeout for suspicion.
    pub fn set_timeouts(&mut self, periods: LivenessTimeouts) {
        self.periods = periods;
    }

    /// Returns the silence after which a server is suspect. A raised timeout applies from the server's next heartbeat. Otherwise
    /// a dead server would count as alive again, and the replicas that have replaced its own would be dropped as surplus.
    fn suspect_after(&self, seen: &ServerHeartbeats) -> Duration {
        self.periods.suspect.min(seen.suspect_after)
    }

    /// Records that this master runs at `now`; called several times a second. Returns how long the process was paused,
    /// if it was. It received no heartbeats during a pause, so a leader then gives the servers a full timeout again. Those that
    /// were lost stay so, or all copies that replace their replicas would be abandoned.
    pub fn detect_pause(&mut self, now: Duration) -> Option<Duration> {
        let (since, last) = self.listened.unwrap_or((now, now));
        let pause = Some(now.saturating_sub(last)).filter(|gap| *gap > PAUSE);
        self.listened = Some((pause.map_or(since, |_| now), now));
        if let Some(leads_since) = self.leads_since.filter(|_| pause.is_some()) {
            let lost_before = last.checked_sub(self.periods.lost).filter(|at| *at >= leads_since);
            let lost_before = lost_before.or(self.lost_before);
            self.lead(now);
            self.lost_before = lost_before;
        }
        pause
    }

    /// Returns when this master last received heartbeats, for another master.
    #[must_use]
    pub fn heartbeat_view(&self, now: Duration) -> HeartbeatView {
        let millis = |since: Duration| u64::try_from(now.saturating_sub(since).as_millis()).unwrap_or(u64::MAX);
        // A master that was paused until this moment has not detected it yet.
        let listened = self.listened.filter(|(_, last)| now.saturating_sub(*last) <= PAUSE);
        HeartbeatView {
            listened_ms: listened.map_or(0, |(since, _)| millis(since)),
            silent_ms: self
                .servers
                .iter()
                .map(|(server, seen)| (*server, millis(seen.last)))
                .collect(),
        }
    }

    /// Returns whether a leader would learn more about silences if it asked the other masters.
    #[must_use]
    pub fn needs_peer_views(&self, now: Duration) -> bool {
        let leads = self.leads_since.map(|since| now.saturating_sub(since));
        self.proof.is_none() && leads.is_some_and(|leads| leads < self.periods.lost)
    }

    /// Merges the heartbeats that other masters have received; `voters` is the number of all voters. Returns whether
    /// they prove how long servers have been silent.
    pub fn merge_peer_views(&mut self, mut peer_views: Vec<HeartbeatView>, voters: usize, now: Duration) -> bool {
        peer_views.push(self.heartbeat_view(now));
        // Every living server reaches a master that was down or cut off within this time.
        let enough = 2 * self.periods.suspect;
        self.proof = MergedHeartbeats::of(&peer_views, voters, enough, now).map(Arc::new);
        self.proof.is_some()
    }

    /// Records a heartbeat. Returns whether more chunks can be placed than before it.
    pub fn record_heartbeat(&mut self, server: ServerId, incarnation: Incarnation, load: Load, now: Duration) -> bool {
        let known = self.seen(server, incarnation);
        let better = known.is_none_or(|old| {
            !self.is_usable(old, now) || load.bytes_free > old.load.bytes_free || load.disks_ok > old.load.disks_ok
        });
        let (mut steady_since, mut returns) = (now, [None; FLAPS]);
        if let Some(old) = known {
            (steady_since, returns) = (old.steady_since, old.returns);
            // A master that was paused received no heartbeats, which is not the server's gap.
            let heard = Some(old.last).max(self.leads_since).unwrap_or(old.last);
            if load.disks_ok < old.load.disks_ok {
                steady_since = now;
            }
            if now.saturating_sub(heard) >= self.suspect_after(old) {
                steady_since = now;
                returns.rotate_left(1);
                returns[FLAPS - 1] = Some(now);
            }
        }
        let seen = ServerHeartbeats {
            incarnation,
            last: now,
            load,
            placed: 0,
            steady_since,
            returns,
            suspect_after: self.periods.suspect,
        };
        self.servers.insert(server, seen);
        self.registered.remove(server);
        better
    }

    /// Records that a server is still waiting for this master's answer at `now`. It sends its next heartbeat only after the
    /// answer, so this time is no silence. A server that is suspect already stays so.
    pub fn record_waiting(&mut self, server: ServerId, incarnation: Incarnation, now: Duration) {
        let is_usable = self
            .seen(server, incarnation)
            .is_some_and(|seen| self.is_usable(seen, now));
        if is_usable && let Some(seen) = self.servers.get_mut(server) {
            seen.last = seen.last.max(now);
        }
    }

    /// Records that a server's process was started again, perhaps so fast that no gap shows it, and perhaps with other
    /// disks.
    pub fn restarted(&mut self, server: ServerId, now: Duration) {
        if let Some(seen) = self.servers.get_mut(server) {
            seen.steady_since = now;
        }
    }

    /// Records that `server` has joined the cluster at `now`. It cannot have been silent for longer than it has existed.
    pub fn joined(&mut self, server: ServerId, now: Duration) {
        if self.registered.get(server).is_none() {
            self.registered.insert(server, now);
        }
    }

    /// Records that `servers` are registered at `now`. Those that are new since the last call have joined.
    pub fn set_registered(&mut self, servers: &[ServerId], now: Duration) {
        for server in servers {
            if self.is_new(*server) && self.servers.get(*server).is_none() {
                self.joined(*server, now);
            }
        }
        self.newest = self.newest.max(Some(servers.iter().max().copied().unwrap_or_default()));
    }

    /// Returns whether `server` has registered after this view was last told which servers there are.
    fn is_new(&self, server: ServerId) -> bool {
        self.newest.is_some_and(|newest| server > newest)
    }

    /// Replaces the set of servers whose advertised addresses cannot be connected to.
    pub fn set_unreachable(&mut self, servers: BTreeSet<ServerId>) {
        self.unreachable = Arc::new(servers);
    }

    /// Returns whether this leader cannot connect to the advertised address of `server`.
    #[must_use]
    pub fn is_address_unreachable(&self, server: ServerId) -> bool {
        self.unreachable.contains(&server)
    }

    /// Lets `machines` stand in for the racks with which their servers have registered.
    pub fn set_machines(&mut self, machines: BTreeMap<ServerId, String>) {
        self.machine_count = BTreeSet::from_iter(machines.values()).len();
        self.machines = Arc::new(machines);
    }

    /// Returns the rack in which `server` counts, given the one with which it has `registered`.
    #[must_use]
    pub fn rack<'a>(&'a self, server: ServerId, registered: &'a str) -> &'a str {
        self.machines.get(&server).map_or(registered, String::as_str)
    }

    /// Returns in how many racks the servers count, given the number of racks with which they have `registered`.
    #[must_use]
    pub fn racks(&self, registered: usize) -> usize {
        registered.max(self.machine_count)
    }

    /// Records that this master leads from `now` on. Every server gets one full timeout before it becomes suspect or
    /// lost, unless its silence is proved, and earlier gaps between its heartbeats do not count as flapping.
    pub fn lead(&mut self, now: Duration) {
        (self.leads_since, self.proof, self.lost_before) = (Some(now), None, None);
        for seen in self.servers.values_mut() {
            seen.returns = [None; FLAPS];
        }
    }

    /// Records that a chunk was placed on these servers.
    pub fn placed(&mut self, servers: &[ServerId]) {
        for server in servers {
            if let Some(seen) = self.servers.get_mut(*server) {
                seen.placed = seen.placed.saturating_add(1);
            }
        }
    }

    /// Returns what is known from the heartbeats of the registered directory; `None` if this master has received none
    /// of them.
    #[must_use]
    pub fn seen(&self, server: ServerId, incarnation: Incarnation) -> Option<&ServerHeartbeats> {
        self.servers.get(server).filter(|seen| seen.incarnation == incarnation)
    }

    /// Returns the health of a server's replicas that follows from its silence.
    #[must_use]
    pub fn health(&self, server: ServerId, incarnation: Incarnation, now: Duration) -> Health {
        let Some(silent) = self.silence(server, incarnation, now) else {
            // A follower that never received a heartbeat of this server: silence proves nothing.
            return Health::Suspect;
        };
        let seen = self.seen(server, incarnation);
        if silent >= self.periods.lost {
            Health::Lost
        } else if silent >= seen.map_or(self.periods.suspect, |seen| self.suspect_after(seen)) {
            Health::Suspect
        } else {
            Health::Alive
        }
    }

    /// Returns how long a server has been silent, counted from when this master began to lead at the earliest, or as
    /// long as is proved; `None` if this master neither leads nor has ever received a heartbeat of the server.
    #[must_use]
    pub fn silence(&self, server: ServerId, incarnation: Incarnation, now: Duration) -> Option<Duration> {
        let last = self.seen(server, incarnation).map(|seen| seen.last);
        let last = last.or_else(|| self.registered.get(server).copied());
        // Rows may be newer than this view.
        let last = last.or_else(|| self.is_new(server).then_some(now));
        let credited = self.proof.as_ref().map(|proof| proof.silent_since(server));
        let was_lost = last.is_some() && last <= self.lost_before;
        let leads_since = self.leads_since.filter(|_| !was_lost);
        let since = last.max(credited.or(leads_since));
        since.map(|since| now.saturating_sub(since))
    }

    /// Returns whether a server can be expected to answer. One that this master has never heard from is judged by
    /// [`Self::health`].
    #[must_use]
    pub fn is_reachable(&self, server: ServerId, incarnation: Incarnation, now: Duration) -> bool {
        match self.seen(server, incarnation) {
            _ if self.is_address_unreachable(server) => false,
            Some(seen) => self.is_usable(seen, now),
            None => self.health(server, incarnation, now) == Health::Alive,
        }
    }

    /// Returns how long a new leader still waits for the first heartbeat of a server that it has never heard from;
    /// `None` if it has, or if the wait is over. A master that leads directly after its start has not received the
    /// heartbeats of living servers yet, and would place fewer replicas than wanted without need. It does not wait for
    /// servers that it has heard from and that fell silent.
    #[must_use]
    pub fn time_to_first_heartbeat(
        &self,
        server: ServerId,
        incarnation: Incarnation,
        now: Duration,
    ) -> Option<Duration> {
        if self.seen(server, incarnation).is_some() {
            return None;
        }
        let end = self.leads_since? + self.periods.suspect;
        end.checked_sub(now).filter(|left| !left.is_zero())
    }

    /// Returns the number of servers whose heartbeats prove that they are alive.
    pub(crate) fn usable_count(&self, now: Duration) -> usize {
        self.servers
            .iter()
            .filter(|(_, seen)| self.is_usable(seen, now))
            .count()
    }

    /// Returns whether new writes may go to a server: only where a heartbeat proves that it is alive. Unlike
    /// [`Self::health`] this gives no credit at the beginning of a leadership, because a follower receives the
    /// heartbeats of all living servers, too.
    #[must_use]
    pub fn is_usable(&self, seen: &ServerHeartbeats, now: Duration) -> bool {
        now.saturating_sub(seen.last) < self.suspect_after(seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const PERIODS: LivenessTimeouts = LivenessTimeouts {
        suspect: Duration::from_secs(2),
        lost: Duration::from_secs(15),
    };
    const LIFE: Incarnation = Incarnation([1; 16]);
    const OTHER_LIFE: Incarnation = Incarnation([2; 16]);
    const SERVER: ServerId = ServerId(1);

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn health(view: &FleetView, millis: u64) -> Health {
        view.health(SERVER, LIFE, at(millis))
    }

    #[test]
    fn a_pause_of_the_leader_revives_a_suspect_server_but_not_a_lost_one() {
        for (paused_at, expected) in [(15_500, Health::Alive), (16_000, Health::Lost)] {
            let mut view = FleetView::new(PERIODS);
            view.lead(at(0));
            view.record_heartbeat(SERVER, LIFE, Load::default(), at(1000));
            for millis in [paused_at, 30_000, 32_000] {
                assert_eq!(view.detect_pause(at(millis)).is_some(), millis > paused_at);
            }
            assert_eq!(health(&view, 32_000), expected);
            view.record_heartbeat(SERVER, LIFE, Load::default(), at(32_100));
            assert_eq!(health(&view, 32_200), Health::Alive);
        }
    }

    #[test]
    fn suspect_then_lost_then_back() {
        let mut view = FleetView::new(PERIODS);
        view.lead(at(0));
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(1000));
        assert_eq!(health(&view, 2999), Health::Alive);
        assert_eq!(health(&view, 3000), Health::Suspect);
        assert_eq!(health(&view, 15_999), Health::Suspect);
        assert_eq!(health(&view, 16_000), Health::Lost);
        assert!(
            view.record_heartbeat(SERVER, LIFE, Load::default(), at(20_000)),
            "waiters are woken"
        );
        assert_eq!(health(&view, 20_001), Health::Alive);
    }

    #[test]
    fn waiting_for_an_answer_is_no_silence_but_revives_no_server() {
        let mut view = FleetView::new(PERIODS);
        view.lead(at(0));
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(0));
        (1..=20).for_each(|second| view.record_waiting(SERVER, LIFE, at(second * 1000)));
        view.record_waiting(SERVER, OTHER_LIFE, at(21_000));
        assert_eq!(
            (health(&view, 21_999), health(&view, 22_000)),
            (Health::Alive, Health::Suspect)
        );
        view.record_waiting(SERVER, LIFE, at(22_000));
        assert_eq!(health(&view, 22_000), Health::Suspect);
    }

    #[test]
    fn longer_timeouts_do_not_revive_a_dead_server() {
        let mut view = FleetView::new(PERIODS);
        view.lead(at(0));
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(0));
        assert_eq!(health(&view, 20_000), Health::Lost);
        view.set_timeouts(LivenessTimeouts {
            suspect: at(60_000),
            lost: at(90_000),
        });
        assert_eq!(health(&view, 20_000), Health::Suspect);
        assert!(!view.is_reachable(SERVER, LIFE, at(20_000)));
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(21_000));
        assert_eq!(view.seen(SERVER, LIFE).unwrap().steady_since, at(21_000));
        assert_eq!(health(&view, 80_999), Health::Alive);
        view.set_timeouts(PERIODS);
        assert_eq!(health(&view, 23_000), Health::Suspect);
    }

    #[test]
    fn a_new_leader_gives_a_full_period_but_places_by_proof() {
        let mut view = FleetView::new(PERIODS);
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(0));
        assert_eq!(
            health(&view, 60_000),
            Health::Lost,
            "as a follower it only tells what it heard"
        );
        view.lead(at(60_000));
        assert_eq!(health(&view, 61_999), Health::Alive);
        assert_eq!(health(&view, 62_000), Health::Suspect);
        assert_eq!(health(&view, 75_000), Health::Lost);
        let seen = *view.seen(SERVER, LIFE).unwrap();
        assert!(!view.is_usable(&seen, at(60_000)), "no beat proves that it lives");
    }

    #[test]
    fn a_server_that_has_just_joined_is_not_lost() {
        let mut view = FleetView::new(PERIODS);
        view.lead(at(0));
        view.joined(SERVER, at(60_000));
        assert_eq!(health(&view, 61_999), Health::Alive);
        view.joined(SERVER, at(74_000));
        assert_eq!(health(&view, 75_000), Health::Lost, "it has never sent a heartbeat");
    }

    #[test]
    fn a_server_whose_row_is_newer_than_the_view_is_not_lost() {
        let mut view = FleetView::new(PERIODS);
        view.lead(at(0));
        view.set_registered(&[SERVER], at(0));
        let second = |view: &FleetView, millis| view.health(ServerId(2), LIFE, at(millis));
        assert_eq!(
            (health(&view, 60_000), second(&view, 60_000)),
            (Health::Lost, Health::Alive)
        );
        view.set_registered(&[SERVER, ServerId(2)], at(60_000));
        assert_eq!(
            (second(&view, 61_000), second(&view, 75_000)),
            (Health::Alive, Health::Lost)
        );
    }

    /// Leaders change faster than a server is lost: its silence keeps counting.
    #[test]
    fn silence_goes_on_through_a_change_of_leaders() {
        let mut view = FleetView::new(PERIODS);
        let listen = |view: &mut FleetView, from: u64, to: u64| {
            for quarter in from * 4..=to * 4 {
                assert_eq!(view.detect_pause(at(quarter * 250)), None);
            }
        };
        listen(&mut view, 0, 10);
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(10_000));
        let other = |silent_ms| HeartbeatView {
            listened_ms: 3_600_000,
            silent_ms: vec![(SERVER, silent_ms)],
        };
        for (second, silent) in [(12, Health::Suspect), (19, Health::Suspect), (26, Health::Lost)] {
            listen(&mut view, 10, second);
            let now = at(second * 1000);
            view.lead(now);
            assert_eq!(view.health(SERVER, LIFE, now), Health::Alive, "nothing is proved yet");
            assert!(
                view.needs_peer_views(now) && !view.merge_peer_views(vec![], 3, now),
                "nor by itself"
            );
            assert!(view.merge_peer_views(vec![other(second * 1000 - 9500)], 3, now) && !view.needs_peer_views(now));
            assert_eq!(view.health(SERVER, LIFE, now), silent);
        }
        assert!(view.merge_peer_views(vec![other(500)], 3, at(26_000)));
        assert_eq!(
            health(&view, 26_000),
            Health::Alive,
            "the other one heard it a moment ago"
        );
        assert_eq!(health(&view, 40_500), Health::Lost, "and this one has not since");
    }

    #[test]
    fn a_master_that_stood_still_has_not_listened() {
        let mut view = FleetView::new(PERIODS);
        assert_eq!(view.heartbeat_view(at(0)).listened_ms, 0, "not begun");
        for millis in [0, 250, 900, 1900] {
            assert_eq!(view.detect_pause(at(millis)), None);
        }
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(1900));
        assert_eq!(view.heartbeat_view(at(2000)).listened_ms, 2000);
        view.lead(at(2000));
        assert_eq!(view.heartbeat_view(at(60_000)).listened_ms, 0, "it does not know yet");
        assert_eq!(view.detect_pause(at(60_000)), Some(at(58_100)));
        assert_eq!(health(&view, 61_000), Health::Alive, "nobody was silent, it was deaf");
        assert_eq!(view.heartbeat_view(at(60_500)).listened_ms, 500);
        assert_eq!(
            view.heartbeat_view(at(60_500)).silent_ms,
            [(SERVER, 58_600)],
            "what it heard it has heard"
        );
    }

    #[test]
    fn a_new_leader_waits_only_for_servers_it_has_never_heard() {
        let mut view = FleetView::new(PERIODS);
        assert_eq!(
            view.time_to_first_heartbeat(SERVER, LIFE, at(0)),
            None,
            "a follower places nothing"
        );
        view.lead(at(1000));
        assert_eq!(view.time_to_first_heartbeat(SERVER, LIFE, at(1500)), Some(at(1500)));
        assert_eq!(
            view.time_to_first_heartbeat(SERVER, LIFE, at(3000)),
            None,
            "the wait ends"
        );
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(1600));
        assert_eq!(view.time_to_first_heartbeat(SERVER, LIFE, at(1700)), None);
        view.lead(at(60_000));
        assert_eq!(
            view.time_to_first_heartbeat(SERVER, LIFE, at(60_001)),
            None,
            "it fell silent before"
        );
    }

    #[test]
    fn a_server_that_comes_and_goes_is_not_relied_upon_until_it_stays() {
        let mut view = FleetView::new(PERIODS);
        view.lead(at(0));
        let mut now = 0;
        for gap in [1000, 5000, 1000, 20_000, 1000, 3000] {
            now += gap;
            view.record_heartbeat(SERVER, LIFE, Load::default(), at(now));
        }
        let seen = *view.seen(SERVER, LIFE).unwrap();
        assert_eq!(seen.steady_since, at(now));
        assert!(seen.is_flapping(at(now)), "three gaps in half a minute");
        assert!(!seen.is_flapping(at(6000 + 120_000)), "the first is long ago");
        let mut steady = FleetView::new(PERIODS);
        steady.lead(at(0));
        for second in 1..100 {
            steady.record_heartbeat(SERVER, LIFE, Load::default(), at(second * 1000));
        }
        let seen = *steady.seen(SERVER, LIFE).unwrap();
        assert_eq!((seen.steady_since, seen.is_flapping(at(100_000))), (at(1000), false));
        // This master was paused, not the server.
        steady.lead(at(200_000));
        steady.record_heartbeat(SERVER, LIFE, Load::default(), at(200_500));
        assert_eq!(steady.seen(SERVER, LIFE).unwrap().steady_since, at(1000));
    }

    #[test]
    fn beats_of_another_directory_count_for_nothing() {
        let mut view = FleetView::new(PERIODS);
        view.lead(at(0));
        view.record_heartbeat(SERVER, OTHER_LIFE, Load::default(), at(20_000));
        assert_eq!(health(&view, 20_000), Health::Lost);
        assert!(view.seen(SERVER, LIFE).is_none());
        assert_eq!(view.health(SERVER, OTHER_LIFE, at(20_000)), Health::Alive);
    }

    #[test]
    fn placements_count_until_the_next_beat() {
        let mut view = FleetView::new(PERIODS);
        view.record_heartbeat(SERVER, LIFE, Load::default(), at(0));
        view.placed(&[SERVER, ServerId(9)]);
        view.placed(&[SERVER]);
        assert_eq!(view.seen(SERVER, LIFE).unwrap().placed, 2);
        assert!(
            !view.record_heartbeat(SERVER, LIFE, Load::default(), at(500)),
            "nothing better: nobody is woken"
        );
        assert_eq!(view.seen(SERVER, LIFE).unwrap().placed, 0);
    }

    #[derive(Debug, Clone)]
    enum Step {
        Pass(u64),
        Beat,
        Lead,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![(1u64..6000).prop_map(Step::Pass), Just(Step::Beat), Just(Step::Lead)];
        proptest::collection::vec(step, 1..40)
    }

    proptest! {
        /// After any steps, health follows from the later of the last heartbeat and the last beginning of a leadership.
        #[test]
        fn health_is_silence(steps in steps()) {
            let mut view = FleetView::new(PERIODS);
            let (mut now, mut heard) = (0, None);
            for step in steps {
                match step {
                    Step::Pass(millis) => now += millis,
                    Step::Beat => {
                        view.record_heartbeat(SERVER, LIFE, Load::default(), at(now));
                        heard = Some(now);
                    }
                    Step::Lead => {
                        view.lead(at(now));
                        heard = Some(now);
                    }
                }
                let expected = match heard.map(|heard| now - heard) {
                    None | Some(2_000..15_000) => Health::Suspect,
                    Some(0..2_000) => Health::Alive,
                    Some(_) => Health::Lost,
                };
                prop_assert_eq!(health(&view, now), expected);
            }
        }
    }
}
