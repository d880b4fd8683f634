//! Decides who may be connected. This module uses no socket or clock.
//!
//! A key may take all seats while no other key wants one. When none is free, the key with the most gives up its newest seat to a key
//! that has less than half as many. The margin keeps busy keys from taking seats from each other all the time.

use std::collections::BTreeMap;

/// The seats of one role. A `C` stands for a connection.
#[derive(Debug)]
pub(super) struct Seats<C> {
    free: usize,
    /// The seats of each key by their numbers. One without a connection cannot be taken away.
    held: BTreeMap<String, BTreeMap<u64, Option<C>>>,
    last_number: u64,
}

impl<C> Seats<C> {
    pub(super) fn new(count: usize) -> Self {
        Self {
            free: count,
            held: BTreeMap::new(),
            last_number: 0,
        }
    }

    pub(super) fn free(&self) -> usize {
        self.free
    }

    /// Takes a seat for `key`. Returns its number, and the connection that has lost it.
    pub(super) fn take(&mut self, key: &str) -> Option<(u64, Option<C>)> {
        let displaced = match self.free {
            0 => Some(self.displace_for(key)?),
            _ => None,
        };
        self.free -= 1;
        self.last_number += 1;
        self.held
            .entry(key.to_owned())
            .or_default()
            .insert(self.last_number, None);
        Some((self.last_number, displaced))
    }

    fn displace_for(&mut self, key: &str) -> Option<C> {
        let own = self.held.get(key).map_or(0, BTreeMap::len);
        let may_lose = self
            .held
            .iter()
            .filter(|(_, seats)| seats.values().any(Option::is_some));
        let (greedy, seats) = may_lose.max_by_key(|(_, seats)| seats.len())?;
        if seats.len() <= 2 * own + 1 {
            return None;
        }
        let (number, _) = seats.iter().rfind(|(_, connection)| connection.is_some())?;
        let (greedy, number) = (greedy.clone(), *number);
        self.release(&greedy, number)
    }

    /// Records the connection of a seat whose handshake has finished.
    pub(super) fn occupy(&mut self, key: &str, number: u64, connection: C) {
        if let Some(seat) = self.held.get_mut(key).and_then(|seats| seats.get_mut(&number)) {
            *seat = Some(connection);
        }
    }

    /// Frees a seat unless it was taken away, and returns its connection.
    pub(super) fn release(&mut self, key: &str, number: u64) -> Option<C> {
        let seats = self.held.get_mut(key)?;
        let connection = seats.remove(&number)?;
        if seats.is_empty() {
            self.held.remove(key);
        }
        self.free += 1;
        connection
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connects until `key` is refused. Returns the number of new connections, and those that were displaced.
    fn fill(seats: &mut Seats<u64>, key: &str) -> (usize, Vec<u64>) {
        let taken = Vec::from_iter(std::iter::from_fn(|| {
            let (number, displaced) = seats.take(key)?;
            seats.occupy(key, number, number);
            Some(displaced)
        }));
        (taken.len(), taken.into_iter().flatten().collect())
    }

    #[test]
    fn a_key_may_use_all_seats_but_cannot_keep_others_out() {
        let mut seats = Seats::new(12);
        assert_eq!(fill(&mut seats, "greedy"), (12, vec![]));
        assert_eq!(fill(&mut seats, "ann"), (4, vec![12, 11, 10, 9]));
        assert_eq!(fill(&mut seats, "greedy"), (0, vec![]));
        assert_eq!((seats.release("greedy", 12), seats.free()), (None, 0));
        assert_eq!((seats.release("greedy", 1), seats.free()), (Some(1), 1));
    }

    #[test]
    fn seats_that_cannot_be_taken_away_protect_no_other_key() {
        let mut seats = Seats::new(12);
        assert!((0..7).all(|_| seats.take("relayed").is_some()));
        assert_eq!(fill(&mut seats, "greedy"), (5, vec![]));
        assert_eq!(fill(&mut seats, "ann"), (2, vec![12, 11]));
    }

    #[test]
    fn a_key_never_loses_its_only_seat() {
        let mut seats = Seats::new(1);
        assert_eq!(["ann", "bob"].map(|key| fill(&mut seats, key).0), [1, 0]);
    }
}
