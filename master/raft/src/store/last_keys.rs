//! An upper bound for the stored keys of each kind of row.
//!
//! Inodes and chunks get ascending numbers, and many kinds have no rows at all. Most absent rows that a command looks for would
//! therefore come after the last one of their kind, and need no search of RocksDB.
//!
//! Invariant: the database has no key above the bound of its first byte. A bound never falls.

use gabion_state::rows::RowKey;

#[derive(Debug, Clone, Default)]
enum Bound {
    #[default]
    NotRead,
    /// The last key is too costly to find.
    None,
    /// The last key, which is empty if the kind has no rows.
    Last(RowKey),
}

/// The bounds, by the first byte of the keys.
#[derive(Debug)]
pub(super) struct LastKeys(Vec<Bound>);

impl Default for LastKeys {
    fn default() -> Self {
        Self(vec![Bound::NotRead; 256])
    }
}

impl LastKeys {
    /// Returns whether the database may have `key`, or a later key of its kind. `read_last` finds the last key of a kind, if it can.
    pub(super) fn may_reach(&mut self, key: &[u8], read_last: impl FnOnce(u8) -> Option<RowKey>) -> bool {
        let Some(&kind) = key.first() else { return true };
        let bound = &mut self.0[usize::from(kind)];
        if matches!(bound, Bound::NotRead) {
            *bound = read_last(kind).map_or(Bound::None, Bound::Last);
        }
        !matches!(bound, Bound::Last(last) if key > &last[..])
    }

    /// Raises the bound for `key`, which is about to be stored.
    pub(super) fn raise(&mut self, key: &RowKey) {
        if let Bound::Last(last) = &mut self.0[usize::from(key[0])]
            && key > last
        {
            last.clone_from(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_after_the_last_of_their_kind_are_ruled_out() {
        let mut bounds = LastKeys::default();
        let read = |kind| [None, Some(RowKey::new(&[])), Some(RowKey::new(&[2, 5]))][usize::from(kind)].clone();
        let keys: [&[u8]; 6] = [&[0, 9], &[1], &[1, 7], &[2, 4, 9], &[2, 5], &[2, 5, 0]];
        assert_eq!(
            keys.map(|key| bounds.may_reach(key, read)),
            [true, false, false, true, true, false]
        );
        for stored in [[0, 1], [1, 3], [2, 1]] {
            bounds.raise(&RowKey::new(&stored));
        }
        let again = keys.map(|key| bounds.may_reach(key, |_| unreachable!("each kind is read once")));
        assert_eq!(again, [true, true, false, true, true, false]);
    }
}
