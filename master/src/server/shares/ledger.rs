//! Adds up the load of requests by key, machine and directory, in bounded memory. All times are arguments, and are monotonic.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{RequestLoad, TopRow};

use super::lane::Key;
use super::subject::Place;

/// Recent load is counted in periods of this length.
const PERIOD: Duration = Duration::from_secs(2);
/// The number of periods that a report covers, including the current one.
const PERIODS: u32 = 3;
/// The rows of one table.
const ROWS_MAX: usize = 1024;
/// The named rows of a report. With the longest paths, they fit a message.
const REPORTED_MAX: usize = 100;
/// The keys that have metrics of their own.
const TOTALS_MAX: usize = 100;
/// A key loses its own metrics after it has been idle for this long.
const TOTALS_IDLE: Duration = Duration::from_secs(15 * 60);

/// Where a request has come from, and what it is about.
#[derive(Debug, Clone)]
pub(super) struct Origin {
    pub(super) key: Key,
    pub(super) machine: Arc<str>,
    pub(super) place: Option<Arc<Place>>,
}

/// Load by `K`. When it is full, it gives up its lighter half, so a heavy row stays however many light ones come and go.
#[derive(Debug, Clone)]
pub(super) struct Table<K> {
    rows: BTreeMap<K, RequestLoad>,
    others: RequestLoad,
}

impl<K> Default for Table<K> {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            others: RequestLoad::default(),
        }
    }
}

impl<K: Ord + Clone> Table<K> {
    fn add(&mut self, name: Option<&K>, load: RequestLoad) {
        let Some(name) = name else {
            self.others += load;
            return;
        };
        if let Some(row) = self.rows.get_mut(name) {
            *row += load;
            return;
        }
        if self.rows.len() >= ROWS_MAX {
            self.rows = self.take_heaviest(ROWS_MAX / 2).into_iter().collect();
        }
        self.rows.insert(name.clone(), load);
    }

    fn merge(&mut self, other: &Self) {
        self.others += other.others;
        for (name, load) in &other.rows {
            *self.rows.entry(name.clone()).or_default() += *load;
        }
    }

    /// Removes and returns the `count` heaviest rows in order. The rest are added to the others.
    fn take_heaviest(&mut self, count: usize) -> Vec<(K, RequestLoad)> {
        let mut rows = Vec::from_iter(std::mem::take(&mut self.rows));
        rows.sort_by_key(|(_, load)| Reverse((load.work_us, load.requests)));
        for (_, load) in rows.drain(count.min(rows.len())..) {
            self.others += load;
        }
        rows
    }

    /// Returns the rows of a report. Rows to which `name` gives the same name are added up.
    pub(super) fn report(self, mut name: impl FnMut(&K) -> Option<String>) -> Vec<TopRow> {
        let mut named = Table {
            rows: BTreeMap::new(),
            others: self.others,
        };
        for (row, load) in self.rows {
            match name(&row) {
                Some(name) => *named.rows.entry(name).or_default() += load,
                None => named.others += load,
            }
        }
        let heaviest = named.take_heaviest(REPORTED_MAX).into_iter();
        let rows = heaviest.map(|(name, load)| (Some(name), load));
        let others = (named.others.requests > 0).then_some((None, named.others));
        rows.chain(others).map(|(name, load)| TopRow { name, load }).collect()
    }
}

/// The load of some time.
#[derive(Debug, Clone, Default)]
pub(super) struct Tables {
    pub(super) keys: Table<Key>,
    pub(super) machines: Table<Arc<str>>,
    pub(super) places: Table<Arc<Place>>,
}

/// The load of the last seconds, and the totals of the keys that are in use.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The latest periods that have had requests, each with the time at which it has begun.
    periods: VecDeque<(Duration, Tables)>,
    /// Each total comes with the time of its last request.
    totals: BTreeMap<Key, (RequestLoad, Duration)>,
    other_totals: RequestLoad,
}

/// Returns the beginning of the period that contains `now`.
fn period_of(now: Duration) -> Duration {
    Duration::from_secs(now.as_secs() - now.as_secs() % PERIOD.as_secs())
}

/// Returns the name under which operators see `key`.
pub(super) fn key_name(key: &Identity) -> String {
    match key.role {
        Role::Client => key.id.clone(),
        _ => key.to_string(),
    }
}

impl Ledger {
    pub(super) fn record(&mut self, origin: &Origin, load: RequestLoad, now: Duration) {
        if self.periods.back().is_none_or(|(began, _)| *began < period_of(now)) {
            if self.periods.len() == PERIODS as usize {
                self.periods.pop_front();
            }
            self.periods.push_back((period_of(now), Tables::default()));
            self.totals.retain(|_, (_, last)| now < *last + TOTALS_IDLE);
        }
        if let Some((_, tables)) = self.periods.back_mut() {
            tables.keys.add(Some(&origin.key), load);
            tables.machines.add(Some(&origin.machine), load);
            tables.places.add(origin.place.as_ref(), load);
        }
        if let Some((total, last)) = self.totals.get_mut(&origin.key) {
            *total += load;
            *last = now;
        } else if self.totals.len() < TOTALS_MAX {
            self.totals.insert(Arc::clone(&origin.key), (load, now));
        } else {
            self.other_totals += load;
        }
    }

    /// Returns the load of the last seconds, and the time that it covers.
    pub(super) fn recent(&self, now: Duration) -> (Tables, Duration) {
        let since = period_of(now).saturating_sub(PERIOD * (PERIODS - 1));
        let mut sum = Tables::default();
        for (_, tables) in self.periods.iter().filter(|(began, _)| *began >= since) {
            sum.keys.merge(&tables.keys);
            sum.machines.merge(&tables.machines);
            sum.places.merge(&tables.places);
        }
        (sum, now - since)
    }

    /// Returns the totals by the name of the key. The last one is that of all other keys, and its name is no key's.
    pub(super) fn totals(&self) -> Vec<(String, RequestLoad)> {
        let named = self.totals.iter().map(|(key, (total, _))| (key_name(key), *total));
        named.chain([("(others)".to_owned(), self.other_totals)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(ledger: &mut Ledger, key: &str, work_us: u64, second: u64) {
        let (role, id) = (Role::Client, key.to_owned());
        let origin = Origin {
            key: Arc::new(Identity { role, id }),
            machine: key.into(),
            place: None,
        };
        let load = RequestLoad {
            requests: 1,
            work_us,
            ..RequestLoad::default()
        };
        ledger.record(&origin, load, Duration::from_secs(second));
    }

    fn keys(ledger: &Ledger, second: u64) -> Vec<TopRow> {
        let (tables, _) = ledger.recent(Duration::from_secs(second));
        tables.keys.report(|key| Some(key_name(key)))
    }

    #[test]
    fn a_heavy_key_is_found_among_any_number_of_light_ones_and_no_request_is_lost() {
        let mut ledger = Ledger::default();
        for number in 0..10_000 {
            record(&mut ledger, &format!("light{number}"), 10, 100);
            if number >= 5000 && number % 100 == 0 {
                record(&mut ledger, "zealous", 50, 100);
            }
        }
        assert!(ledger.periods[0].1.keys.rows.len() <= ROWS_MAX);
        let rows = keys(&ledger, 101);
        assert_eq!((rows[0].name.as_deref(), rows[0].load.requests), (Some("zealous"), 50));
        assert_eq!(rows.len(), REPORTED_MAX + 1);
        assert_eq!(rows.iter().map(|row| row.load.requests).sum::<u64>(), 10_050);
        let totals = ledger.totals();
        assert_eq!(totals.len(), TOTALS_MAX + 1);
        assert_eq!(totals.iter().map(|(_, total)| total.requests).sum::<u64>(), 10_050);
    }

    #[test]
    fn old_load_leaves_the_report_and_an_idle_key_the_totals() {
        let mut ledger = Ledger::default();
        (100..120).for_each(|second| record(&mut ledger, "ann", 1, second));
        assert_eq!(ledger.recent(Duration::from_secs(120)).1, Duration::from_secs(4));
        assert_eq!(keys(&ledger, 120)[0].load.requests, 4);
        assert_eq!(keys(&ledger, 124), []);
        record(&mut ledger, "bob", 1, 120 + TOTALS_IDLE.as_secs());
        let names = Vec::from_iter(ledger.totals().into_iter().map(|(name, _)| name));
        assert_eq!(names, ["bob", "(others)"]);
    }
}
