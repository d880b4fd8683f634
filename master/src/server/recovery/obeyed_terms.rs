//! The highest Raft term that each chunkserver has obeyed. Masters whose own term is lower have lost their newest state.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gabion_protocol::ids::ServerId;
use parking_lot::Mutex;

/// A heartbeat counts for this long.
const RECENT: Duration = Duration::from_secs(10);

/// The terms that the chunkservers' heartbeats have named.
#[derive(Debug, Default)]
pub(crate) struct ObeyedTerms {
    heard: Mutex<BTreeMap<ServerId, (u64, Duration)>>,
    /// The highest term that more than half of the servers have obeyed. It is only kept current while it matters.
    majority: AtomicU64,
}

impl ObeyedTerms {
    /// Records that `server` has obeyed `term`. `own` is the term of this master, and `now` the monotonic time.
    pub(crate) fn record(&self, server: ServerId, term: u64, own: u64, now: Duration) {
        let mut heard = self.heard.lock();
        heard.insert(server, (term, now));
        if term > own || self.above(own).is_some() {
            heard.retain(|_, (_, at)| now.saturating_sub(*at) <= RECENT);
            let mut terms: Vec<u64> = heard.values().map(|(term, _)| *term).collect();
            let (_, majority, _) = terms.select_nth_unstable((heard.len() - 1) / 2);
            self.majority.store(*majority, Ordering::Relaxed);
        }
    }

    /// Returns the term that most chunkservers have obeyed, if it is above `own`. A single server cannot stop the masters.
    pub(crate) fn above(&self, own: u64) -> Option<u64> {
        Some(self.majority.load(Ordering::Relaxed)).filter(|term| *term > own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_the_servers_that_run_overrules_the_leader() {
        let terms = ObeyedTerms::default();
        let hear = |server, term, second| {
            terms.record(ServerId(server), term, 5, Duration::from_secs(second));
            terms.above(5)
        };
        assert_eq!([hear(1, 5, 0), hear(2, 9, 0), hear(3, 4, 0)], [None; 3]);
        assert_eq!(hear(3, 8, 1), Some(8));
        assert_eq!(terms.above(8), None, "the masters have caught up");
        assert_eq!(hear(4, 0, 1), None, "two of four are no majority");
        assert_eq!(hear(2, 9, 60), Some(9), "the others have fallen silent");
        assert_eq!(hear(1, 5, 60), None);
    }
}
