//! The mounts that want notices, and the directories about which the leader has recently answered them. None of this is logged.
//!
//! A mount is known by the incarnation with which it connects, so its queries need not say that they fill a cache.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gabion_protocol::ids::{Incarnation, Ino, SessionId};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{BATCH_ROWS_MAX, HOLDERS_MAX, NOTICE_POLL_MS};
use gabion_protocol::messages::master::{Delivery, Notices, Receipt};
use gabion_state::leases::Effects;
use parking_lot::Mutex;

use super::outbox::{Outbox, Wakeup};

/// The silence after which a watcher is forgotten.
const SILENCE_MAX: Duration = Duration::from_millis(3 * NOTICE_POLL_MS);
/// The interval at which expired interests are forgotten.
const SWEEP_PERIOD: Duration = Duration::from_secs(5);
/// The most pairs of a directory and a watcher. Beyond that, mounts rely on their cache time.
const INTERESTS_MAX: usize = 200_000;
/// The number of recent commands that are kept, to find those that were applied while a query was being answered.
const RECENT_MAX: usize = 1024;
/// The number of a watcher's sessions that are remembered. A mount uses about three at a time.
const SESSIONS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Watchers {
    /// Whether there are any. If not, commands and queries skip the mutex.
    is_active: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    watchers: HashMap<Incarnation, Watcher>,
    /// Until when each watcher may have cached something in a directory.
    interests: BTreeMap<(Ino, Incarnation), Duration>,
    /// What the watchers of each confined key hold.
    held: BTreeMap<Identity, Held>,
    recent: VecDeque<Change>,
    next_sweep: Duration,
}

/// A confined key gets more of either only while it has fewer than remain free.
#[derive(Debug, Default)]
struct Held {
    watchers: usize,
    interests: usize,
}

#[derive(Debug, Default)]
struct Watcher {
    /// Its key, if that is confined.
    confined: Option<Identity>,
    /// The number of its entries in [`State::interests`].
    interests: usize,
    cache_time: Duration,
    polled: Duration,
    /// The sessions of its own commands, about which it needs no notices.
    sessions: VecDeque<SessionId>,
    pending: BTreeSet<Ino>,
    is_incomplete: bool,
    outbox: Outbox<Notices>,
}

/// What one command of a client has changed.
#[derive(Debug)]
struct Change {
    index: u64,
    session: SessionId,
    inodes: Vec<Ino>,
    /// The directories in which those have or had a name.
    directories: BTreeSet<Ino>,
}

impl Change {
    /// Returns `None` unless `effects` are those of a client's command, and concern the namespace.
    fn of(effects: Effects, index: u64) -> Option<Self> {
        let session = effects.reply?.session;
        (!effects.directories.is_empty()).then(|| Self {
            index,
            session,
            inodes: effects.inodes.union(&effects.listings).copied().collect(),
            directories: effects.directories.into_keys().collect(),
        })
    }
}

impl Watcher {
    fn tell(&mut self, change: &Change) {
        if self.sessions.contains(&change.session) {
            return;
        }
        if !self.is_incomplete {
            self.pending.extend(&change.inodes);
        }
        if self.pending.len() > BATCH_ROWS_MAX {
            (self.pending, self.is_incomplete) = (BTreeSet::new(), true);
        }
        self.outbox.wake();
    }
}

impl Watchers {
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Records that `process` waits for notices. Returns `None` if there are too many watchers. `confined` is the key of a
    /// new watcher, if that key may not take all places.
    pub(super) fn begin_poll(
        &self,
        process: Incarnation,
        confined: Option<Identity>,
        cache_time: Duration,
        receipt: Receipt,
        now: Duration,
    ) -> Option<Wakeup> {
        let state = &mut *self.state.lock();
        self.sweep(state, now);
        if !state.watchers.contains_key(&process) {
            let mut unconfined = Held::default();
            let held = confined
                .clone()
                .map_or(&mut unconfined, |key| state.held.entry(key).or_default());
            if state.watchers.len() + held.watchers >= HOLDERS_MAX {
                return None;
            }
            held.watchers += 1;
        }
        // A new watcher may have cached answers of which this leader has no record.
        let watcher = state.watchers.entry(process).or_insert_with(|| Watcher {
            confined,
            is_incomplete: true,
            ..Watcher::default()
        });
        (watcher.cache_time, watcher.polled) = (cache_time, now);
        self.is_active.store(true, Ordering::Relaxed);
        let has_notices = watcher.is_incomplete || !watcher.pending.is_empty();
        Some(watcher.outbox.begin_poll(receipt, has_notices))
    }

    /// Returns the notices for `process`.
    pub(super) fn deliver(&self, process: Incarnation, delivery_id: u64) -> Delivery<Notices> {
        let mut state = self.state.lock();
        let Some(watcher) = state.watchers.get_mut(&process) else {
            return Delivery::default();
        };
        watcher.outbox.deliver(delivery_id, || Notices {
            inodes: std::mem::take(&mut watcher.pending).into_iter().collect(),
            is_incomplete: std::mem::take(&mut watcher.is_incomplete),
        })
    }

    /// Records that `process` is about to send a command in `session`, if there is one. Returns whether it is a watcher.
    pub(crate) fn expect(&self, process: Incarnation, session: Option<SessionId>) -> bool {
        let mut state = self.state.lock();
        let Some(watcher) = state.watchers.get_mut(&process) else {
            return false;
        };
        if let Some(session) = session.filter(|session| !watcher.sessions.contains(session)) {
            watcher.sessions.push_front(session);
            watcher.sessions.truncate(SESSIONS_MAX);
        }
        true
    }

    /// Records that `process` has got an answer about `directories`, which includes the log up to `index` at least.
    pub(crate) fn answered(&self, process: Incarnation, directories: &BTreeSet<Ino>, index: u64, now: Duration) {
        let state = &mut *self.state.lock();
        let Some(watcher) = state.watchers.get_mut(&process) else {
            return;
        };
        let mut held = watcher.confined.as_ref().and_then(|key| state.held.get_mut(key));
        for directory in directories {
            let (key, own) = ((*directory, process), held.as_ref().map_or(0, |held| held.interests));
            let has_room = state.interests.len() + own < INTERESTS_MAX || state.interests.contains_key(&key);
            if has_room
                && state
                    .interests
                    .insert(key, now.saturating_add(watcher.cache_time))
                    .is_none()
            {
                watcher.interests += 1;
                if let Some(held) = &mut held {
                    held.interests += 1;
                }
            }
        }
        let missed = state.recent.iter().take_while(|change| change.index > index);
        missed
            .filter(|change| !change.directories.is_disjoint(directories))
            .for_each(|change| watcher.tell(change));
    }

    /// Passes the `effects` of the log entry `index` on to the watchers that they concern.
    pub(crate) fn observe(&self, effects: Effects, index: u64, now: Duration) {
        let Some(change) = Change::of(effects, index) else {
            return;
        };
        let state = &mut *self.state.lock();
        // A sweep may take milliseconds, so it is left to the watchers' own requests for as long as there are any.
        if now >= state.next_sweep
            && state
                .watchers
                .values()
                .all(|watcher| now >= watcher.polled + SILENCE_MAX)
        {
            self.sweep(state, now);
        }
        for directory in &change.directories {
            let interested = state.interests.range((*directory, Incarnation([0; 16]))..);
            for ((_, process), until) in interested.take_while(|((other, _), _)| other == directory) {
                if let Some(watcher) = state.watchers.get_mut(process).filter(|_| now < *until) {
                    watcher.tell(&change);
                }
            }
        }
        state.recent.push_front(change);
        state.recent.truncate(RECENT_MAX);
    }

    fn sweep(&self, state: &mut State, now: Duration) {
        if now < state.next_sweep {
            return;
        }
        state.next_sweep = now + SWEEP_PERIOD;
        state.watchers.retain(|_, watcher| now < watcher.polled + SILENCE_MAX);
        state.interests.retain(|(_, process), until| {
            state.watchers.get_mut(process).is_some_and(|watcher| {
                watcher.interests -= usize::from(now >= *until);
                now < *until
            })
        });
        state.held.clear();
        for watcher in state.watchers.values() {
            if let Some(key) = &watcher.confined {
                let held = state.held.entry(key.clone()).or_default();
                held.watchers += 1;
                held.interests += watcher.interests;
            }
        }
        self.is_active.store(!state.watchers.is_empty(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::StateTime;
    use gabion_protocol::keys::Role;

    use super::*;

    const MOUNT: Incarnation = Incarnation([1; 16]);
    const CACHE_TIME: Duration = Duration::from_secs(1);

    fn session(random: u64) -> SessionId {
        let opened = StateTime(0);
        SessionId { opened, random }
    }

    /// Returns the effects of a command in the session `sender` that removes an entry from each of `directories`.
    fn removal(sender: u64, directories: impl IntoIterator<Item = u64>) -> Effects {
        let listings = BTreeSet::from_iter(directories.into_iter().map(Ino));
        Effects {
            reply: Some(gabion_state::key::ReplyKey::of(session(sender), 1)),
            directories: listings.iter().map(|ino| (*ino, ["f".to_owned()].into())).collect(),
            listings,
            ..Effects::default()
        }
    }

    fn poll(watchers: &Watchers) -> Notices {
        watchers.begin_poll(MOUNT, None, CACHE_TIME, Receipt::Any, Duration::ZERO);
        watchers.deliver(MOUNT, 1).content
    }

    /// Returns watchers with one mount, which has asked about the directory 5 after the log entry 10.
    fn watching() -> Watchers {
        let watchers = Watchers::default();
        assert!(poll(&watchers).is_incomplete);
        watchers.answered(MOUNT, &[Ino(5)].into(), 10, Duration::ZERO);
        watchers
    }

    #[test]
    fn a_mount_hears_only_of_what_others_change_in_its_caches() {
        let watchers = watching();
        assert!(watchers.expect(MOUNT, Some(session(1))));
        let told = |changes, now| {
            watchers.observe(changes, 11, now);
            poll(&watchers).inodes
        };
        assert_eq!(told(removal(2, [5]), Duration::ZERO), [Ino(5)]);
        assert_eq!(told(removal(1, [5]), Duration::ZERO), [], "its own change");
        assert_eq!(told(removal(2, [6]), Duration::ZERO), [], "another directory");
        assert_eq!(told(removal(2, [5]), CACHE_TIME), [], "an answer that has expired");
        watchers.observe(removal(2, [5]), 11, SILENCE_MAX);
        assert!(!watchers.is_active());
    }

    #[test]
    fn a_confined_key_leaves_half_of_the_watchers_and_interests_to_others() {
        let (role, id) = (Role::Client, "greedy".to_owned());
        let (watchers, greedy) = (Watchers::default(), Some(Identity { role, id }));
        let process = |number: u128| Incarnation(number.to_be_bytes());
        let admit = |number, now| watchers.begin_poll(process(number), greedy.clone(), CACHE_TIME, Receipt::Any, now);
        let many = BTreeSet::from_iter((100..).map(Ino).take(INTERESTS_MAX));
        for now in [Duration::ZERO, SWEEP_PERIOD] {
            assert_eq!((0..).map_while(|number| admit(number, now)).count(), HOLDERS_MAX / 2);
            watchers.answered(process(0), &many, 10, now);
            assert_eq!(watchers.state.lock().interests.len(), INTERESTS_MAX / 2);
        }
        assert!(poll(&watchers).is_incomplete);
        watchers.answered(MOUNT, &[Ino(5)].into(), 10, SWEEP_PERIOD);
        watchers.observe(removal(2, [5]), 11, SWEEP_PERIOD);
        assert_eq!(poll(&watchers).inodes, [Ino(5)]);
    }

    #[test]
    fn a_change_that_overtakes_an_answer_is_not_missed() {
        let watchers = watching();
        watchers.observe(removal(2, [6]), 11, Duration::ZERO);
        watchers.observe(removal(2, [7]), 12, Duration::ZERO);
        watchers.answered(MOUNT, &[Ino(6), Ino(7)].into(), 11, Duration::ZERO);
        assert_eq!(poll(&watchers).inodes, [Ino(7)]);
    }

    #[test]
    fn notices_that_nobody_fetches_do_not_accumulate() {
        let watchers = watching();
        watchers.observe(removal(2, 0..=BATCH_ROWS_MAX as u64), 11, Duration::ZERO);
        let notices = poll(&watchers);
        assert!(notices.is_incomplete && notices.inodes.is_empty());
    }
}
