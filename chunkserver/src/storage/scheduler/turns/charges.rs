//! How much of a disk's time each key has had. This is the bookkeeping of start-time fair queueing.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::account::Account;

#[derive(Debug, Default)]
pub(super) struct Charges {
    /// Every key counts as having had at least this much, so an idle key saves nothing up.
    floor: Duration,
    /// The keys that have had more.
    ahead: BTreeMap<Account, Duration>,
}

impl Charges {
    pub(super) fn of(&self, account: Account) -> Duration {
        self.ahead.get(&account).copied().unwrap_or(self.floor)
    }

    pub(super) fn add(&mut self, account: Account, time: Duration) {
        self.ahead.insert(account, self.of(account) + time);
    }

    /// Raises the floor to the lowest charge among the keys that are `waiting`.
    pub(super) fn catch_up(&mut self, waiting: impl Iterator<Item = Account>) {
        if let Some(floor) = waiting.map(|account| self.of(account)).min() {
            self.floor = floor;
            self.ahead.retain(|_, charge| *charge > floor);
        }
    }
}
