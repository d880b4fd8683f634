//! The rows that were read or changed last, in memory, over the rows of a database.
//!
//! Applying a command reads the same few rows again and again: the session's, its stored answers, the directories above a name,
//! the upload that an earlier command created. Absent rows are cached, too. The changes of a write that is being put together are
//! *staged* in the same table, so that one lookup finds a row wherever it is, and a row that is changed often is written once.
//!
//! Invariants: a cached row that is not staged equals the row in the database, which has no other writer; staged rows are in the
//! young generation, which is not replaced while there are any.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::{Bound, Range};

use foldhash::fast::RandomState;

use crate::state::rows::RowKey;

/// Bytes of keys and values from which on a generation is full, with [`OVERHEAD`] for each row: enough for thousands of commands.
const GENERATION_BYTES: usize = 2 << 20;
/// Approximate bytes that a row takes besides its key and value.
const OVERHEAD: usize = 96;

/// The value of a row; `None` if the row does not exist.
type Value<'a> = Option<&'a [u8]>;
/// Where a [`Value`] is in the buffer of its generation.
type Span = Option<Range<usize>>;

/// The rows used since the last change of generations, and those of the generation before. Keeping a row costs no more than a
/// hash table's entry: a cache that orders its rows by use costs three times as much.
#[derive(Default)]
pub(super) struct RowCache {
    young: Generation,
    old: Generation,
    /// The staged rows, each once, in the order of their first change.
    staged: Vec<Staged>,
    /// The positions of the first staged rows by their keys. Most writes have no scan, so only a scan adds the rest.
    ordered: BTreeMap<RowKey, usize>,
}

/// Rows whose values lie in one buffer, which is used again. To free each value by itself would touch memory that has long left
/// the processor's cache.
#[derive(Default)]
struct Generation {
    rows: HashMap<RowKey, Slot, RandomState>,
    values: Vec<u8>,
    /// Bytes of the keys, with their overhead.
    key_bytes: usize,
}

enum Slot {
    /// The row is as in the database.
    Stored(Span),
    /// The row is at this position among the staged ones.
    Staged(usize),
}

struct Staged {
    key: RowKey,
    value: Span,
    /// The value in the database, if the young generation had it.
    stored: Option<Span>,
}

impl Generation {
    fn value(&self, span: &Span) -> Value<'_> {
        span.clone().map(|range| &self.values[range])
    }

    fn is_full(&self) -> bool {
        self.key_bytes + self.values.len() >= GENERATION_BYTES
    }

    fn clear(&mut self) {
        self.rows.clear();
        self.values.clear();
        // One huge write must not hold its memory for ever.
        self.rows.shrink_to(2 * GENERATION_BYTES / OVERHEAD);
        self.values.shrink_to(2 * GENERATION_BYTES);
        self.key_bytes = 0;
    }
}

/// Appends `value` to the buffer `values`, and returns where it is.
fn append(values: &mut Vec<u8>, value: Value<'_>) -> Span {
    let begin = values.len();
    values.extend_from_slice(value?);
    Some(begin..values.len())
}

impl std::fmt::Debug for RowCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let rows = self.young.rows.len() + self.old.rows.len();
        f.debug_tuple("RowCache").field(&rows).finish()
    }
}

impl RowCache {
    /// Returns the value under `key`, staged or stored, if the young generation has it.
    pub(super) fn recent(&self, key: &RowKey) -> Option<Value<'_>> {
        Some(self.young.value(match self.young.rows.get(key)? {
            Slot::Stored(span) => span,
            Slot::Staged(at) => &self.staged[*at].value,
        }))
    }

    /// Returns the value that the database has under `key`, if either generation knows it.
    pub(super) fn stored(&self, key: &RowKey) -> Option<Value<'_>> {
        let young = self.young.rows.get(key).and_then(|slot| match slot {
            Slot::Stored(span) => Some(span),
            Slot::Staged(at) => self.staged[*at].stored.as_ref(),
        });
        match young {
            Some(span) => Some(self.young.value(span)),
            None => match self.old.rows.get(key)? {
                Slot::Stored(span) => Some(self.old.value(span)),
                Slot::Staged(_) => None,
            },
        }
    }

    /// Adds a row of the database that is not [`Self::recent`], unless the young generation is full.
    pub(super) fn remember(&mut self, key: &RowKey, value: Value<'_>) {
        let young = &mut self.young;
        if !young.is_full() {
            young.key_bytes += OVERHEAD + key.len();
            let span = append(&mut young.values, value);
            young.rows.insert(key.clone(), Slot::Stored(span));
        }
    }

    /// Stages `value` under `key`.
    pub(super) fn stage(&mut self, key: RowKey, value: Value<'_>) {
        let (young, next) = (&mut self.young, Slot::Staged(self.staged.len()));
        let stored = match young.rows.entry(key.clone()) {
            Entry::Vacant(vacant) => {
                young.key_bytes += OVERHEAD + key.len();
                vacant.insert(next);
                None
            }
            Entry::Occupied(mut slot) => match slot.get() {
                Slot::Staged(at) => return replace(&mut young.values, &mut self.staged[*at].value, value),
                Slot::Stored(span) => {
                    let span = span.clone();
                    slot.insert(next);
                    Some(span)
                }
            },
        };
        let value = append(&mut young.values, value);
        self.staged.push(Staged { key, value, stored });
    }

    /// Returns the staged rows that may differ from those in the database, in no particular order.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&RowKey, Value<'_>)> {
        let value = |span| self.young.value(span);
        let staged = self.staged.iter();
        let changed = staged.filter(move |row| row.stored.as_ref().map(value) != Some(value(&row.value)));
        changed.map(move |row| (&row.key, value(&row.value)))
    }

    /// Returns the staged rows with `from <= key < to`, in the order of their keys. `from` must not be above `to`.
    pub(super) fn staged_between(
        &mut self,
        from: &[u8],
        to: &[u8],
    ) -> impl Iterator<Item = (&[u8], Value<'_>)> + Clone {
        let missing = self.staged.iter().enumerate().skip(self.ordered.len());
        self.ordered.extend(missing.map(|(at, row)| (row.key.clone(), at)));
        let Self { young, staged, .. } = &*self;
        let between = self
            .ordered
            .range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        between.map(|(key, at)| (&key[..], young.value(&staged[*at].value)))
    }

    /// Records that the staged rows are in the database. A full young generation becomes the old one, and the old one is dropped.
    pub(super) fn mark_stored(&mut self) {
        self.ordered.clear();
        for Staged { key, value, .. } in self.staged.drain(..) {
            self.young.rows.insert(key, Slot::Stored(value));
        }
        if self.young.is_full() {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.staged.shrink_to(GENERATION_BYTES / OVERHEAD);
        }
    }

    /// Drops the staged rows, and with them all others if there are any.
    pub(super) fn discard_staged(&mut self) {
        if !self.staged.is_empty() {
            *self = Self::default();
        }
    }
}

/// Replaces the value at `span` of the buffer `values`, in its place if it fits.
fn replace(values: &mut Vec<u8>, span: &mut Span, value: Value<'_>) {
    match (span.as_mut(), value) {
        (Some(range), Some(value)) if value.len() <= range.len() => {
            range.end = range.start + value.len();
            values[range.clone()].copy_from_slice(value);
        }
        _ => *span = append(values, value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_bounded_however_much_is_read_and_written() {
        let (mut cache, value) = (RowCache::default(), vec![7; 100_000]);
        let held = |cache: &RowCache| cache.young.values.capacity() + cache.old.values.capacity();
        for number in 0..200 {
            cache.remember(&RowKey::new(&[1, number]), Some(&value));
        }
        assert!(held(&cache) <= 2 * GENERATION_BYTES, "within one write");
        (0..200).for_each(|number| cache.stage(RowKey::new(&[2, number]), Some(&value)));
        for number in 0..100 {
            cache.mark_stored();
            cache.stage(RowKey::new(&[3, number]), Some(&value));
        }
        assert!(held(&cache) <= 4 * GENERATION_BYTES, "after a huge write");
    }

    #[test]
    fn a_row_is_one_change_and_none_if_it_ends_as_it_began() {
        let mut cache = RowCache::default();
        let [absent, same, unknown] = [1, 2, 3].map(|key| RowKey::new(&[key]));
        cache.remember(&absent, None);
        cache.remember(&same, Some(b"same"));
        for (key, last) in [(&absent, None), (&same, Some(&b"same"[..])), (&unknown, None)] {
            cache.stage(key.clone(), Some(b"for a moment"));
            cache.stage(key.clone(), last);
        }
        assert_eq!(cache.changes().collect::<Vec<_>>(), [(&unknown, None)]);
    }
}
