//! The key of a row while it is in memory.
//!
//! A command looks up some thirty rows, each among its own changes, among those of its batch, and in the cache. Nearly all keys
//! are short. They are kept inline and compared as numbers, so that a search follows no pointer and calls no function.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

/// The longest key that is kept inline. Only keys with long names or paths have more bytes.
const INLINE_BYTES: usize = 32;

/// The bytes of a key. It compares and hashes as they do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowKey(Stored);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Stored {
    /// The bytes followed by zeros, and their number.
    Inline([u8; INLINE_BYTES], u8),
    Long(Vec<u8>),
}

impl RowKey {
    /// Returns the key with these bytes.
    #[must_use]
    #[inline]
    pub fn new(bytes: &[u8]) -> Self {
        let mut key = Self(Stored::Inline([0; INLINE_BYTES], 0));
        key.extend_from_slice(bytes);
        key
    }

    /// Appends `bytes` to the key.
    #[inline]
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        if let Stored::Inline(padded, length) = &mut self.0
            && let Some(free) = padded[usize::from(*length)..].get_mut(..bytes.len())
        {
            free.copy_from_slice(bytes);
            *length += bytes.len() as u8;
        } else {
            self.extend_long(bytes);
        }
    }

    #[cold]
    fn extend_long(&mut self, bytes: &[u8]) {
        match &mut self.0 {
            Stored::Inline(..) => self.0 = Stored::Long([&self[..], bytes].concat()),
            Stored::Long(long) => long.extend_from_slice(bytes),
        }
    }
}

impl Deref for RowKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Stored::Inline(padded, length) => &padded[..usize::from(*length)],
            Stored::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for RowKey {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Hash for RowKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self[..].hash(state);
    }
}

impl Ord for RowKey {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Stored::Inline(own, own_length), Stored::Inline(theirs, their_length)) = (&self.0, &other.0) else {
            return self[..].cmp(&other[..]);
        };
        let word = |padded: &[u8; INLINE_BYTES], at: usize| u64::from_be_bytes(padded.as_chunks().0[at]);
        for at in 0..INLINE_BYTES / 8 {
            if word(own, at) != word(theirs, at) {
                return word(own, at).cmp(&word(theirs, at));
            }
        }
        own_length.cmp(their_length)
    }
}

impl PartialOrd for RowKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Zeros at the end of a key look like its padding.
    #[test]
    fn keys_are_ordered_as_their_bytes() {
        let ends: [&[u8]; 5] = [&[], &[1], &[255], &[1, 0], &[1, 255]];
        let keys = (0..INLINE_BYTES + 2).flat_map(|zeros| ends.map(|end| [&vec![0; zeros], end].concat()));
        for left in keys.clone() {
            assert_eq!(*RowKey::new(&left), *left);
            let mut in_parts = RowKey::new(&[]);
            left.chunks(3).for_each(|part| in_parts.extend_from_slice(part));
            assert_eq!(in_parts, RowKey::new(&left));
            for right in keys.clone() {
                let (own, theirs) = (RowKey::new(&left), RowKey::new(&right));
                assert_eq!((own.cmp(&theirs), own == theirs), (left.cmp(&right), left == right));
            }
        }
    }
}
