//! What the leader remembers about the holders: when it last heard from each, what it has recalled, and who waits for which
//! range or directory. None of it is logged, so each term starts with an empty memory.
//!
//! Time is measured by a clock that runs only while this master leads and can be heard. Neither an election nor a pause of the
//! masters therefore makes a holder look silent.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use gabion_protocol::ids::{HolderId, Ino};
use gabion_protocol::limits::{BATCH_ROWS_MAX, LOCK_POLL_MS};
use gabion_protocol::locks::{LockRange, LockRanges, LockTarget};
use gabion_protocol::messages::master::{Delivery, Recall, Recalls, Receipt};
use tokio::sync::watch;

use crate::server::channel::outbox::{Outbox, Wakeup};
use gabion_state::locks::grants::{self, Grants};

/// How long a holder keeps its place in line without asking again. A holder that has stopped waiting delays others this long.
const PLACE_KEPT: Duration = Duration::from_millis(2 * LOCK_POLL_MS);
/// The most places in one line. Further holders still get the lock, but in no particular order.
const PLACES_MAX: usize = 1024;

/// The number of the last recall that each holder has confirmed for one target.
pub(crate) type Confirmations = BTreeMap<HolderId, u64>;

/// The leader's memory of one term.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    term: u64,
    clock: Duration,
    last_recall: u64,
    contacts: HashMap<HolderId, Contact>,
    contests: HashMap<LockTarget, Contest>,
    /// The directories whose delegations a request is waiting for, each with the time until which that counts.
    awaited: HashMap<Ino, Duration>,
    /// Wakes those requests whenever a delegation may have ended.
    ends: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Contact {
    heard: Duration,
    /// Whether the leader has decided to evict the holder. From then on, nothing may tell the holder that it still exists.
    is_condemned: bool,
    /// The recalls that the holder has not fetched yet.
    recalls: BTreeMap<LockTarget, Recall>,
    /// The same for its delegated directories.
    directories: BTreeSet<Ino>,
    outbox: Outbox<Recalls>,
}

/// A target that holders are asking about.
#[derive(Debug, Default)]
struct Contest {
    /// Also wakes the probes whenever a grant has changed.
    confirmations: watch::Sender<Confirmations>,
    /// The holders that wait, in the order of their arrival.
    line: Vec<Place>,
}

#[derive(Debug)]
struct Place {
    holder: HolderId,
    range: LockRange,
    until: Duration,
}

impl Holders {
    /// Returns the memory of `term`, or `None` if a later term has begun.
    pub(crate) fn of_term(&mut self, term: u64) -> Option<&mut Self> {
        if term > self.term {
            *self = Self {
                term,
                ..Self::default()
            };
        }
        (term == self.term).then_some(self)
    }

    /// Advances the clock, and forgets the holders that have stopped waiting.
    pub(crate) fn advance(&mut self, time: Duration) {
        self.clock += time;
        self.awaited.retain(|_, until| *until > self.clock);
        self.contests.retain(|_, contest| {
            contest.line.retain(|place| place.until > self.clock);
            !contest.line.is_empty() || contest.confirmations.receiver_count() > 0
        });
    }

    /// Returns the contact with `holder`. One that is not known yet counts as heard at this moment, which is always safe.
    fn contact(&mut self, holder: HolderId) -> &mut Contact {
        self.contacts.entry(holder).or_insert_with(|| Contact {
            heard: self.clock,
            ..Contact::default()
        })
    }

    /// Records a poll of `holder`, which proves that it is alive. Returns `None` if it is being evicted.
    pub(crate) fn hear(&mut self, holder: HolderId, receipt: Receipt) -> Option<Wakeup> {
        let (now, contact) = (self.clock, self.contact(holder));
        let has_recalls = !contact.recalls.is_empty() || !contact.directories.is_empty();
        contact.heard = now;
        (!contact.is_condemned).then(|| contact.outbox.begin_poll(receipt, has_recalls))
    }

    /// Returns how long `holder` has been silent.
    pub(crate) fn silence(&mut self, holder: HolderId) -> Duration {
        self.clock - self.contact(holder).heard
    }

    /// Decides to evict `holder` if it has been silent for `limit`. Returns whether it is being evicted.
    pub(crate) fn condemn(&mut self, holder: HolderId, limit: Duration) -> bool {
        let (is_silent, contact) = (self.silence(holder) >= limit, self.contact(holder));
        contact.is_condemned |= is_silent;
        contact.is_condemned
    }

    /// Forgets the holders for which `has_ended` is true, and wakes the requests that this concerns.
    pub(crate) fn forget(&mut self, has_ended: impl Fn(HolderId) -> bool) {
        let ended: BTreeSet<_> = self.contacts.keys().copied().filter(|id| has_ended(*id)).collect();
        if ended.is_empty() {
            return;
        }
        for contact in ended.iter().filter_map(|id| self.contacts.remove(id)) {
            contact.outbox.wake();
        }
        self.delegations_ended();
        for contest in self.contests.values_mut() {
            contest.line.retain(|place| !ended.contains(&place.holder));
            contest.confirmations.send_modify(|_| {});
        }
    }

    /// Recalls the grant of `holder` on `target`, which has `version`. Returns the number of the recall.
    pub(crate) fn recall(&mut self, holder: HolderId, target: LockTarget, version: u64) -> u64 {
        self.last_recall += 1;
        let recall = Recall {
            target,
            version,
            term: self.term,
            number: self.last_recall,
        };
        let contact = self.contact(holder);
        contact.recalls.insert(target, recall);
        contact.outbox.wake();
        recall.number
    }

    /// Recalls the delegation of `directory` from `holder`.
    pub(crate) fn recall_directory(&mut self, holder: HolderId, directory: Ino) {
        let contact = self.contact(holder);
        contact.directories.insert(directory);
        contact.outbox.wake();
    }

    /// Records that a request waits for the delegations at or below `directory`, and returns what announces their end.
    pub(crate) fn await_directory(&mut self, directory: Ino) -> watch::Receiver<()> {
        self.awaited.insert(directory, self.clock + PLACE_KEPT);
        self.ends.subscribe()
    }

    /// Returns whether a request has just waited for one of `directories`.
    pub(crate) fn is_awaited(&self, directories: &[Ino]) -> bool {
        directories.iter().any(|directory| self.awaited.contains_key(directory))
    }

    /// Wakes the requests that wait for delegations.
    pub(crate) fn delegations_ended(&self) {
        self.ends.send_replace(());
    }

    /// Returns as many recalls for `holder` as fit into one answer.
    pub(crate) fn deliver_recalls(&mut self, holder: HolderId, delivery_id: u64) -> Delivery<Recalls> {
        let contact = self.contact(holder);
        let locks = std::iter::from_fn(|| Some(contact.recalls.pop_first()?.1));
        let directories = std::iter::from_fn(|| contact.directories.pop_first());
        contact.outbox.deliver(delivery_id, || Recalls {
            locks: locks.take(BATCH_ROWS_MAX).collect(),
            directories: directories.take(BATCH_ROWS_MAX).collect(),
        })
    }

    /// Records that `holder` has carried out `recall`.
    pub(crate) fn confirm(&mut self, holder: HolderId, recall: &Recall) {
        if let Some(contest) = self.contests.get(&recall.target).filter(|_| recall.term == self.term) {
            contest.confirmations.send_modify(|confirmed| {
                let last = confirmed.entry(holder).or_default();
                *last = recall.number.max(*last);
            });
        }
    }

    /// Returns a receiver that is woken by every confirmation and every change of a grant on `target`.
    pub(crate) fn watch(&mut self, target: LockTarget) -> watch::Receiver<Confirmations> {
        self.contests.entry(target).or_default().confirmations.subscribe()
    }

    /// Records that `holder` has been granted `ranges` on `target`.
    pub(crate) fn granted(&mut self, holder: HolderId, target: LockTarget, ranges: &LockRanges) {
        if let Some(contest) = self.contests.get_mut(&target) {
            contest
                .line
                .retain(|place| place.holder != holder || !ranges.covers(&place.range));
            contest.confirmations.send_modify(|_| {});
        }
    }

    /// Puts `holder` in line for `range`, or keeps its place there.
    pub(crate) fn enqueue(&mut self, holder: HolderId, target: LockTarget, range: LockRange) {
        let (until, line) = (
            self.clock + PLACE_KEPT,
            &mut self.contests.entry(target).or_default().line,
        );
        if let Some(place) = line
            .iter_mut()
            .find(|place| (place.holder, place.range) == (holder, range))
        {
            place.until = until;
        } else if line.len() < PLACES_MAX {
            line.push(Place { holder, range, until });
        }
    }

    /// Returns whether `holder` would take `range` away from a holder that has waited longer and could be granted its own range
    /// now. A holder that `grants` still block holds up nobody, so the line cannot cause a deadlock.
    pub(crate) fn overtakes(&self, holder: HolderId, target: LockTarget, range: &LockRange, grants: &Grants) -> bool {
        let line = self.contests.get(&target).into_iter().flat_map(|contest| &contest.line);
        line.take_while(|place| place.holder != holder)
            .any(|place| place.range.conflicts_with(range) && !grants::is_blocked(grants, place.holder, &place.range))
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::Ino;
    use gabion_protocol::locks::LockClass;

    use super::*;
    use gabion_state::key::LockGrant;

    const TARGET: LockTarget = LockTarget {
        file: Ino(9),
        class: LockClass::Flock,
    };
    const LIMIT: Duration = Duration::from_secs(10);

    #[test]
    fn a_condemned_holder_is_not_heard_and_a_new_term_counts_from_its_start() {
        let (mut memory, holder) = (Holders::default(), HolderId(1));
        memory.hear(holder, Receipt::None).unwrap();
        memory.advance(LIMIT / 2);
        assert!(!memory.condemn(holder, LIMIT));
        memory.advance(LIMIT / 2);
        assert!(memory.condemn(holder, LIMIT));
        assert!(memory.hear(holder, Receipt::None).is_none() && memory.condemn(holder, LIMIT));
        assert!(!memory.of_term(1).unwrap().condemn(holder, LIMIT));
        assert!(memory.of_term(0).is_none());
    }

    #[test]
    fn a_confirmation_counts_only_in_the_term_of_its_recall() {
        let (mut memory, holder) = (Holders::default(), HolderId(1));
        memory.recall(holder, TARGET, 1);
        let old = memory.deliver_recalls(holder, 1).content.locks[0];
        let confirmed = memory.of_term(1).unwrap().watch(TARGET);
        memory.confirm(holder, &old);
        assert!(confirmed.borrow().is_empty());
    }

    #[test]
    fn the_longest_waiter_is_next_unless_it_is_blocked_or_has_left() {
        let (mut memory, whole) = (Holders::default(), LockRange::whole(true));
        let ids = [1, 2, 3].map(HolderId);
        let overtaking = |memory: &Holders, grants| ids.map(|id| memory.overtakes(id, TARGET, &whole, &grants));
        for id in [ids[1], ids[2], ids[1]] {
            memory.enqueue(id, TARGET, whole);
        }
        assert_eq!(overtaking(&memory, Vec::new()), [true, false, true]);
        let ranges = [LockRange::whole(false)].into_iter().collect();
        let shared = vec![(ids[0], LockGrant { version: 1, ranges })];
        assert_eq!(overtaking(&memory, shared), [false; 3], "the first holder may upgrade");
        memory.granted(ids[1], TARGET, &[whole].into_iter().collect());
        assert_eq!(overtaking(&memory, Vec::new()), [true, true, false]);
        memory.advance(PLACE_KEPT);
        assert!(memory.contests.is_empty());
    }
}
