//! The rows that were read or changed last, in memory, over the rows of a database.
//!
//! Applying a command reads the same few rows again and again: the session's, its stored answers, the directories above a name,
//! the upload that an earlier command created. Absent rows are cached, too. The changes of a write that is being put together are
//! *staged* in the same table, so that one lookup finds a row wherever it is, and a row that is changed often is written once.
//! Without the cache, `gabion-bench meta` changes names at 0.5 to 0.7 of the speed, and `small` writes files at 0.8.
//!
//! Invariants: a cached row that is not staged equals the row in the database, which has no other writer; staged rows are in the
//! young generation, which is not replaced while there are any.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use foldhash::fast::RandomState;
use indexmap::IndexMap;
use indexmap::map::Entry;

use gabion_state::rows::RowKey;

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
#[derive(Default, derive_more::Debug)]
#[debug("RowCache({} rows)", young.rows.len() + old.rows.len())]
pub(super) struct RowCache {
    young: Generation,
    old: Generation,
    /// The staged rows, each once, in the order of their first change.
    staged: Vec<Staged>,
    /// The positions of the first staged rows in the young generation, by their keys. Most writes have no scan, so only a scan adds
    /// the rest.
    ordered: BTreeMap<RowKey, usize>,
}

/// Rows whose values lie in one buffer, which is used again. To free each value by itself would touch memory that has long left
/// the processor's cache.
#[derive(Default)]
struct Generation {
    /// In the order of their first use: rows that are used together lie together, and a row is found again by its position.
    rows: IndexMap<RowKey, Slot, RandomState>,
    values: Vec<u8>,
    /// Bytes of the keys, with their overhead.
    key_bytes: usize,
}

struct Slot {
    value: Span,
    /// Its position among the staged rows; `None` if it is as in the database.
    staged: Option<u32>,
}

struct Staged {
    /// Its position in the young generation.
    row: usize,
    /// The value in the database, if the young generation had it.
    stored: Option<Span>,
}

impl Generation {
    fn value(&self, span: &Span) -> Value<'_> {
        span.clone().map(|range| &self.values[range])
    }

    /// Returns the row at `position`.
    fn row(&self, position: usize) -> (&RowKey, Value<'_>) {
        let (key, slot) = self
            .rows
            .get_index(position)
            .expect("rows are removed only all at once");
        (key, self.value(&slot.value))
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

impl RowCache {
    /// Returns the value under `key`, staged or stored, if the young generation has it.
    pub(super) fn recent(&self, key: &RowKey) -> Option<Value<'_>> {
        Some(self.young.value(&self.young.rows.get(key)?.value))
    }

    /// Returns the value that the database has under `key`, if either generation knows it.
    pub(super) fn stored(&self, key: &RowKey) -> Option<Value<'_>> {
        let young = self.young.rows.get(key).and_then(|slot| match slot.staged {
            None => Some(&slot.value),
            Some(at) => self.staged[at as usize].stored.as_ref(),
        });
        match young {
            Some(span) => Some(self.young.value(span)),
            None => Some(self.old.value(&self.old.rows.get(key)?.value)),
        }
    }

    /// Adds a row of the database that is not [`Self::recent`], unless the young generation is full.
    pub(super) fn remember(&mut self, key: &RowKey, value: Value<'_>) {
        let young = &mut self.young;
        if !young.is_full() {
            young.key_bytes += OVERHEAD + key.len();
            let value = append(&mut young.values, value);
            young.rows.insert(key.clone(), Slot { value, staged: None });
        }
    }

    /// Stages `value` under `key`.
    pub(super) fn stage(&mut self, key: RowKey, value: Value<'_>) {
        let (young, staged) = (&mut self.young, Some(self.staged.len() as u32));
        let entry = young.rows.entry(key);
        let row = entry.index();
        let stored = match entry {
            Entry::Vacant(vacant) => {
                young.key_bytes += OVERHEAD + vacant.key().len();
                let value = append(&mut young.values, value);
                vacant.insert(Slot { value, staged });
                None
            }
            Entry::Occupied(slot) if slot.get().staged.is_some() => {
                return replace(&mut young.values, &mut slot.into_mut().value, value);
            }
            Entry::Occupied(mut slot) => {
                let value = append(&mut young.values, value);
                Some(slot.insert(Slot { value, staged }).value)
            }
        };
        self.staged.push(Staged { row, stored });
    }

    /// Returns whether the young generation has outgrown its size, to which [`Self::mark_stored`] brings it back.
    pub(super) fn is_full(&self) -> bool {
        self.young.is_full()
    }

    /// Returns whether staged rows were put in order for a scan.
    pub(super) fn was_scanned(&self) -> bool {
        !self.ordered.is_empty()
    }

    /// Returns the staged rows that may differ from those in the database, in no particular order.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&RowKey, Value<'_>)> {
        self.staged.iter().filter_map(|staged| {
            let (key, value) = self.young.row(staged.row);
            let stored = staged.stored.as_ref().map(|span| self.young.value(span));
            (stored != Some(value)).then_some((key, value))
        })
    }

    /// Returns the staged rows with `from <= key < to`, in the order of their keys. `from` must not be above `to`.
    pub(super) fn staged_between(
        &mut self,
        from: &[u8],
        to: &[u8],
    ) -> impl Iterator<Item = (&[u8], Value<'_>)> + Clone {
        let young = &self.young;
        let missing = self.staged.iter().skip(self.ordered.len());
        self.ordered
            .extend(missing.map(|staged| (young.row(staged.row).0.clone(), staged.row)));
        let between = self
            .ordered
            .range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        between.map(|(key, row)| (&key[..], young.row(*row).1))
    }

    /// Records that the staged rows are in the database. A full young generation becomes the old one, and the old one is dropped.
    pub(super) fn mark_stored(&mut self) {
        self.ordered.clear();
        for Staged { row, .. } in self.staged.drain(..) {
            self.young.rows[row].staged = None;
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
