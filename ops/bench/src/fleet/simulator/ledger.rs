//! The truth about each chunk, against which the masters are judged: how many replicas exist, and how many of them can be read.

use gabion_protocol::{ChunkId, Timeline, VolumeId};

/// Replicas that every chunk wants.
const WANTED: u8 = 3;
/// The data shards of every stripe. With its two parity shards, a stripe is worth [`WANTED`] replicas.
const DATA_SHARDS: u8 = 4;
/// All shards of a stripe.
pub(in crate::fleet) const SHARDS: u64 = DATA_SHARDS as u64 + WANTED as u64 - 1;

/// Returns the id of the chunk with this counter. The benchmark's clusters are never restored, so they have one timeline.
pub(super) fn chunk_id(counter: u64) -> ChunkId {
    ChunkId {
        volume: VolumeId(0),
        timeline: Timeline::FIRST,
        counter,
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    /// Replicas on all servers, dead or not.
    stored: u8,
    /// Replicas on living servers.
    readable: u8,
    /// Whether it ever had a replica.
    is_known: bool,
    /// Whether it has gained or lost a replica since the cluster was started.
    has_changed: bool,
    /// Whether it is an input or a result of a compaction, so that the masters may delete it.
    is_disposable: bool,
    role: Role,
}

/// The part of a chunk in erasure coding. Counters are kept in four bytes, because there is one entry for each chunk.
#[derive(Debug, Clone, Copy, Default)]
enum Role {
    #[default]
    Plain,
    /// It has a stripe, whose shards have consecutive counters from this one on.
    Encoded(u32),
    /// It is a shard of the chunk with this counter.
    Shard(u32),
}

/// The replicas of all chunks.
#[derive(Debug, Default)]
pub(in crate::fleet) struct Ledger {
    /// By the counter of the chunk.
    entries: Vec<Entry>,
    /// Number of chunks that must be kept and whose readable data is worth no, one or two replicas.
    short: [u64; WANTED as usize],
    /// The first chunk that a drop order left with too few readable replicas.
    pub(in crate::fleet) wrongly_dropped: Option<ChunkId>,
}

impl Ledger {
    fn entry(&self, counter: u64) -> Entry {
        self.entries.get(counter as usize).copied().unwrap_or_default()
    }

    /// Returns how many replicas the readable data of a chunk is worth, if that is too little. A shard stands for its chunk.
    fn shortage(&self, counter: u64) -> Option<u8> {
        let entry = self.entry(counter);
        let worth = match entry.role {
            Role::Plain => entry.readable,
            Role::Shard(of) => return self.shortage(of.into()),
            Role::Encoded(first) => {
                let shards = (u64::from(first)..).take(SHARDS as usize);
                let readable = shards.filter(|shard| self.entry(*shard).readable > 0).count() as u8;
                entry.readable.max((readable + 1).saturating_sub(DATA_SHARDS))
            }
        };
        (entry.is_known && !entry.is_disposable && worth < WANTED).then_some(worth)
    }

    /// Returns whether a chunk that must be kept has too little readable data.
    pub(super) fn is_short(&self, counter: u64) -> bool {
        self.shortage(counter).is_some()
    }

    fn entry_mut(&mut self, counter: u64) -> &mut Entry {
        let at = counter as usize;
        self.entries.resize(self.entries.len().max(at + 1), Entry::default());
        &mut self.entries[at]
    }

    fn change(&mut self, counter: u64, change: impl FnOnce(&mut Entry)) {
        let before = self.shortage(counter);
        change(self.entry_mut(counter));
        for (shortage, by) in [(before, -1), (self.shortage(counter), 1)] {
            if let Some(worth) = shortage {
                let count = &mut self.short[usize::from(worth)];
                *count = count.wrapping_add_signed(by);
            }
        }
    }

    /// Records that a chunk gets a stripe whose shards begin at the counter `first`. No shard may have been added before.
    pub(super) fn add_stripe(&mut self, counter: u64, first: u64) {
        for shard in first..first + SHARDS {
            self.entry_mut(shard).role = Role::Shard(counter as u32);
        }
        self.change(counter, |entry| {
            // An order of an abandoned attempt may arrive late.
            let earlier = if let Role::Encoded(earlier) = entry.role {
                earlier
            } else {
                0
            };
            (entry.is_known, entry.role) = (true, Role::Encoded(earlier.max(first as u32)));
        });
    }

    /// Returns the counter of each chunk that has a stripe, and that of its first shard.
    pub(super) fn stripes(&self) -> Vec<[u64; 2]> {
        let stripe = |(counter, entry): (u64, &Entry)| match entry.role {
            Role::Encoded(first) => Some([counter, first.into()]),
            Role::Plain | Role::Shard(_) => None,
        };
        (0..).zip(&self.entries).filter_map(stripe).collect()
    }

    /// Records a new replica.
    pub(super) fn add(&mut self, counter: u64, is_readable: bool) {
        self.change(counter, |entry| {
            (entry.is_known, entry.has_changed) = (true, true);
            entry.stored += 1;
            entry.readable += u8::from(is_readable);
        });
    }

    /// Records that a living server has dropped a copy that the masters may have given up before they heard that it was finished.
    pub(super) fn abandoned(&mut self, counter: u64) {
        self.change(counter, |entry| {
            entry.has_changed = true;
            entry.stored -= 1;
            entry.readable -= 1;
        });
    }

    /// Records that a living server has dropped a replica that the masters had counted. If `is_death_recent`, the masters
    /// could not know better than to count the replicas of dead servers too.
    pub(super) fn dropped(&mut self, counter: u64, is_death_recent: bool) {
        self.abandoned(counter);
        let entry = self.entry(counter);
        let counted = if is_death_recent { entry.stored } else { entry.readable };
        let was_surplus = counted
            >= if matches!(entry.role, Role::Shard(_)) {
                1
            } else {
                WANTED
            };
        if self.is_short(counter) && !was_surplus {
            self.wrongly_dropped.get_or_insert_with(|| chunk_id(counter));
        }
    }

    /// Records that the server of a replica has died.
    pub(super) fn lost(&mut self, counter: u64) {
        self.change(counter, |entry| entry.readable -= 1);
    }

    pub(super) fn mark_disposable(&mut self, counter: u64) {
        self.change(counter, |entry| entry.is_disposable = true);
    }

    /// Takes all chunks as unchanged from here on.
    pub(super) fn forget_changes(&mut self) {
        self.entries.iter_mut().for_each(|entry| entry.has_changed = false);
    }

    /// Returns the number of chunks with fewer than `replicas` readable replicas, which is at most three.
    pub(in crate::fleet) fn with_fewer_than(&self, replicas: usize) -> u64 {
        self.short[..replicas].iter().sum()
    }

    /// Returns whether a chunk that must be kept has more readable replicas than it needs.
    pub(in crate::fleet) fn has_surplus(&self) -> bool {
        let needed = |entry: &Entry| match entry.role {
            Role::Plain => WANTED,
            Role::Encoded(_) => 0,
            Role::Shard(_) => 1,
        };
        let mut kept = self.entries.iter().filter(|entry| !entry.is_disposable);
        kept.any(|entry| entry.readable > needed(entry))
    }

    /// Returns the number of replicas of `chunk` on all servers.
    pub(in crate::fleet) fn stored(&self, chunk: ChunkId) -> u8 {
        self.entry(chunk.counter).stored
    }

    /// Returns all chunks that have changed, and `unchanged_max` evenly spaced ones of the others if there are so many.
    pub(in crate::fleet) fn chunks_to_audit(&self, unchanged_max: usize) -> Vec<ChunkId> {
        let known = (0..).zip(&self.entries).filter(|(_, entry)| entry.is_known);
        let changed = known.clone().filter(|(_, entry)| entry.has_changed);
        let unchanged = known.filter(|(_, entry)| !entry.has_changed);
        let count = unchanged.clone().count();
        let is_chosen = |position: usize| position * unchanged_max % count < unchanged_max;
        let sample = unchanged.enumerate().filter(|(position, _)| is_chosen(*position));
        let chosen = changed.chain(sample.map(|(_, chunk)| chunk));
        chosen.map(|(counter, _)| chunk_id(counter)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_replicas(replicas: usize) -> Ledger {
        let mut ledger = Ledger::default();
        (0..replicas).for_each(|_| ledger.add(7, true));
        ledger
    }

    #[test]
    fn only_a_surplus_or_disposable_replica_may_be_dropped() {
        let mut ledger = with_replicas(4);
        assert!(ledger.has_surplus());
        ledger.dropped(7, false);
        assert!(!ledger.has_surplus());
        assert_eq!((ledger.wrongly_dropped, ledger.with_fewer_than(3)), (None, 0));
        ledger.add(7, true);
        ledger.lost(7);
        ledger.dropped(7, false);
        assert_eq!(
            (ledger.wrongly_dropped, ledger.stored(chunk_id(7))),
            (Some(chunk_id(7)), 3)
        );
        assert_eq!((ledger.with_fewer_than(3), ledger.with_fewer_than(2)), (1, 0));
        let mut ledger = with_replicas(3);
        ledger.mark_disposable(7);
        ledger.dropped(7, false);
        assert_eq!((ledger.wrongly_dropped, ledger.with_fewer_than(3)), (None, 0));
    }

    #[test]
    fn a_recent_death_excuses_only_the_drop_of_a_replica_that_was_surplus() {
        let mut ledger = with_replicas(4);
        ledger.lost(7);
        ledger.dropped(7, true);
        assert_eq!(ledger.wrongly_dropped, None);
        ledger.dropped(7, true);
        assert_eq!(ledger.wrongly_dropped, Some(chunk_id(7)));
    }

    #[test]
    fn only_a_complete_stripe_replaces_the_replicas() {
        let with_shards = |shards: u64| {
            let mut ledger = with_replicas(3);
            ledger.add_stripe(7, 10);
            (10..10 + shards).for_each(|shard| ledger.add(shard, true));
            (0..3).for_each(|_| ledger.dropped(7, false));
            ledger
        };
        assert_eq!(with_shards(5).wrongly_dropped, Some(chunk_id(7)));
        let mut ledger = with_shards(6);
        assert_eq!((ledger.wrongly_dropped, ledger.with_fewer_than(3)), (None, 0));
        ledger.lost(10);
        assert_eq!((ledger.with_fewer_than(3), ledger.with_fewer_than(2)), (1, 0));
        ledger.dropped(11, false);
        assert_eq!(
            (ledger.wrongly_dropped, ledger.with_fewer_than(2)),
            (Some(chunk_id(11)), 1)
        );
    }

    #[test]
    fn every_changed_chunk_is_audited() {
        let mut ledger = Ledger::default();
        (1..=9).for_each(|counter| ledger.add(counter, true));
        ledger.forget_changes();
        ledger.add(2, true);
        assert_eq!(ledger.chunks_to_audit(2), [2, 1, 6].map(chunk_id));
        for unchanged_max in 0..=10 {
            assert_eq!(ledger.chunks_to_audit(unchanged_max).len(), 1 + unchanged_max.min(8));
        }
    }
}
