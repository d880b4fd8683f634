//! A cache for a function that may block for minutes and cannot be cancelled, such as `getpwnam` with a hung LDAP server.
//!
//! The function runs on threads of its own. Callers wait for a limited time, and then use the last answer.

use std::borrow::Borrow;
use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// How long an account is not asked for again.
const FOUND_LIFETIME: Duration = Duration::from_secs(30);
/// The same for a missing one. A new user must not be stored by number.
const MISSING_LIFETIME: Duration = Duration::from_secs(1);
/// How long an account still counts after it was last found. The C library reports the outage of a service as a missing account if
/// another service comes after it.
const GRACE: Duration = Duration::from_secs(600);
/// How long callers wait for an answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long they wait while an earlier question is overdue. That is enough for an answer from a local file or cache.
const STALLED_TIMEOUT: Duration = Duration::from_millis(20);
const THREADS_MAX: usize = 8;
/// The number of answers from which expired ones are dropped.
const ANSWERS_MAX: usize = 100_000;

pub(super) enum Answer<V> {
    Found(V),
    Missing,
    /// The last answer still counts.
    Failed,
}

#[derive(Debug)]
struct Slot<V> {
    value: Option<V>,
    /// When the value must be asked for again.
    expires: Instant,
    /// Until when callers wait for the question that is in progress.
    awaited_until: Option<Instant>,
    /// When the value was last found.
    found: Option<Instant>,
    /// Whether the last answer was that the key is missing.
    is_missing: bool,
}

#[derive(Debug)]
struct State<K, V> {
    slots: HashMap<K, Slot<V>>,
    queue: VecDeque<K>,
    /// When each question was queued that has no answer yet.
    unanswered: HashMap<K, Instant>,
    threads: usize,
}

#[derive(Debug)]
pub(super) struct Lookups<K, V> {
    ask: fn(&K) -> Answer<V>,
    state: Mutex<State<K, V>>,
    answered: Notify,
}

impl<K: Hash + Eq + Clone + Send + 'static, V: Clone + Send + 'static> Lookups<K, V> {
    /// Returns a cache for `ask`. The first `fallback` of a key counts until `ask` has answered.
    pub(super) fn new(ask: fn(&K) -> Answer<V>, fallback: impl IntoIterator<Item = (K, V)>) -> Arc<Self> {
        let mut slots = HashMap::new();
        for (key, value) in fallback {
            slots.entry(key).or_insert_with(|| Slot::expired(Some(value)));
        }
        let state = Mutex::new(State {
            slots,
            queue: VecDeque::new(),
            unanswered: HashMap::new(),
            threads: 0,
        });
        Arc::new(Self {
            ask,
            state,
            answered: Notify::new(),
        })
    }

    /// Returns the last answer for `key`, however old it is.
    pub(super) fn known<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.state.lock().slots.get(key)?.value.clone()
    }

    /// Returns whether the last answer for `key` was that it is missing.
    pub(super) fn is_missing<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.state.lock().slots.get(key).is_some_and(|slot| slot.is_missing)
    }

    /// Makes the next caller ask for `key` again, if it has no value.
    pub(super) fn doubt_absence(&self, key: &K) {
        if let Some(slot) = self.state.lock().slots.get_mut(key).filter(|slot| slot.value.is_none()) {
            slot.expires = Instant::now();
        }
    }

    /// Asks for `key` on this thread, unless its answer is recent.
    pub(super) fn refresh_in_place<Q: Hash + Eq + ToOwned<Owned = K> + ?Sized>(&self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let is_recent = self
            .state
            .lock()
            .slots
            .get(key)
            .is_some_and(|slot| Instant::now() < slot.expires);
        if !is_recent {
            self.ask_for(key.to_owned());
        }
    }

    /// Asks for those of `keys` whose answers are not recent, and waits until they have new ones or are overdue.
    pub(super) async fn refresh<Q: Hash + Eq + ToOwned<Owned = K> + ?Sized>(self: &Arc<Self>, keys: &[&Q])
    where
        K: Borrow<Q>,
    {
        keys.iter().for_each(|key| self.enqueue(*key));
        for key in keys {
            loop {
                let answered = self.answered.notified();
                let deadline = self.state.lock().slots.get(*key).and_then(|slot| slot.awaited_until);
                let Some(deadline) = deadline.filter(|deadline| Instant::now() < *deadline) else {
                    break;
                };
                drop(tokio::time::timeout_at(deadline.into(), answered).await);
            }
        }
    }

    fn enqueue<Q: Hash + Eq + ToOwned<Owned = K> + ?Sized>(self: &Arc<Self>, key: &Q)
    where
        K: Borrow<Q>,
    {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let is_settled = |slot: &Slot<V>| now < slot.expires || slot.awaited_until.is_some();
        if state.slots.get(key).is_some_and(is_settled) || state.queue.len() >= ANSWERS_MAX {
            return;
        }
        if state.slots.len() >= ANSWERS_MAX && state.slots.len() == state.slots.capacity() {
            state.slots.retain(|_, slot| is_settled(slot));
        }
        let is_stalled = state
            .unanswered
            .values()
            .take(THREADS_MAX)
            .any(|queued| now >= *queued + TIMEOUT);
        let slot = state.slots.entry(key.to_owned()).or_insert_with(|| Slot::expired(None));
        slot.awaited_until = Some(now + if is_stalled { STALLED_TIMEOUT } else { TIMEOUT });
        state.unanswered.insert(key.to_owned(), now);
        state.queue.push_back(key.to_owned());
        if state.threads < THREADS_MAX {
            let (this, thread) = (
                Arc::clone(self),
                std::thread::Builder::new().name("accounts".to_owned()),
            );
            // If no thread can start, the question stays in the queue for the next one.
            state.threads += usize::from(thread.spawn(move || this.work()).is_ok());
        }
    }

    fn work(&self) {
        loop {
            let mut state = self.state.lock();
            let Some(key) = state.queue.pop_front() else {
                state.threads -= 1;
                return;
            };
            drop(state);
            self.ask_for(key);
        }
    }

    fn ask_for(&self, key: K) {
        let answer = (self.ask)(&key);
        let mut state = self.state.lock();
        state.unanswered.remove(&key);
        let slot = state.slots.entry(key).or_insert_with(|| Slot::expired(None));
        slot.is_missing = matches!(answer, Answer::Missing);
        let lifetime = match answer {
            Answer::Found(value) => {
                (slot.value, slot.found) = (Some(value), Some(Instant::now()));
                FOUND_LIFETIME
            }
            Answer::Missing => {
                slot.value
                    .take_if(|_| slot.found.is_none_or(|found| found.elapsed() > GRACE));
                MISSING_LIFETIME
            }
            Answer::Failed => MISSING_LIFETIME,
        };
        (slot.expires, slot.awaited_until) = (Instant::now() + lifetime, None);
        self.answered.notify_waiters();
    }
}

impl<V> Slot<V> {
    fn expired(value: Option<V>) -> Self {
        Self {
            value,
            expires: Instant::now(),
            awaited_until: None,
            found: None,
            is_missing: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A service that needs a minute for even numbers, and knows the numbers below ten.
    fn service(number: &u32) -> Answer<u32> {
        if number.is_multiple_of(2) {
            std::thread::sleep(Duration::from_secs(60));
        }
        if *number < 10 {
            Answer::Found(number + 100)
        } else {
            Answer::Missing
        }
    }

    #[gabion_simulated_kernel::test]
    async fn a_slow_service_delays_only_the_first_caller() {
        let (lookups, start) = (Lookups::new(service, [(2, 7), (11, 7)]), Instant::now());
        lookups.refresh(&[&1, &2, &4, &11]).await;
        assert_eq!(start.elapsed().as_secs(), 2);
        assert_eq!(
            [1, 2, 4, 11].map(|key| lookups.known(&key)),
            [Some(101), Some(7), None, None]
        );

        for key in [2, 3, 4, 6] {
            lookups.refresh(&[&key]).await;
        }
        assert_eq!(start.elapsed().as_secs(), 2);
        assert_eq!(lookups.known(&3), Some(103));

        tokio::time::sleep(Duration::from_secs(61)).await;
        assert_eq!(
            [2, 4, 6].map(|key| lookups.known(&key)),
            [Some(102), Some(104), Some(106)]
        );
    }
}
