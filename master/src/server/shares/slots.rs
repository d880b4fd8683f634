//! Limits the requests that are in progress, and with them a master's memory.
//!
//! A key gets another slot only while it holds fewer than are free. One key can thus take half of the slots, and two can take a
//! third each. Some slots are always left for a key that holds none, and nothing has to be configured.

use std::collections::BTreeMap;

/// The slots of one pool.
#[derive(Debug)]
pub(super) struct Slots<K> {
    free: usize,
    held: BTreeMap<K, usize>,
}

impl<K: Ord + Clone> Slots<K> {
    pub(super) fn new(count: usize) -> Self {
        Self {
            free: count,
            held: BTreeMap::new(),
        }
    }

    /// Takes a slot for `key`, and returns whether it has got one.
    pub(super) fn take(&mut self, key: &K) -> bool {
        if self.held.get(key).copied().unwrap_or(0) >= self.free {
            return false;
        }
        self.free -= 1;
        *self.held.entry(key.clone()).or_default() += 1;
        true
    }

    /// Frees a slot that `key` has taken.
    pub(super) fn release(&mut self, key: &K) {
        self.free += 1;
        match self.held.get_mut(key) {
            Some(held @ 2..) => *held -= 1,
            _ => drop(self.held.remove(key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_keys_leave_room_and_end_up_with_equal_parts() {
        let mut slots = Slots::new(900);
        let fill = |slots: &mut Slots<u8>, key| (0..).take_while(|_| slots.take(&key)).count();
        assert_eq!((fill(&mut slots, 1), fill(&mut slots, 2)), (450, 225));
        for _ in 0..450 {
            slots.release(&1);
            fill(&mut slots, 2);
            fill(&mut slots, 1);
        }
        assert!(slots.held.values().all(|held| held.abs_diff(300) <= 1), "{slots:?}");
        let free = slots.free;
        assert!(slots.take(&3));
        slots.release(&3);
        assert_eq!((slots.held.len(), slots.free), (2, free));
    }
}
