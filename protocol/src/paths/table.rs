//! Remembers the bad paths of one process, and decides when each is reported, tested and forgotten. All times are monotonic.
//!
//! Ordinary traffic can only make a path worse, because small requests pass where large packets do not. A test can also clear it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::observation::{Fault, OBSERVATION_LIFETIME, OBSERVATIONS_MAX, Observation, Remote};
use crate::ids::ServerId;

/// How often a fault that has not changed is reported again.
const REFRESH: Duration = Duration::from_secs(2);
/// The lifetime of a fault on the path to a master. Heartbeats use that path all the time, so it needs no tests.
const MASTER_LIFETIME: Duration = Duration::from_secs(5);
/// The pause between two tests is a quarter of the fault's age, within these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// A test that has no result counts as running for this long.
const TEST_MAX: Duration = Duration::from_secs(4);
/// The most tests that are running, or have ended within [`PAUSE_MIN`].
const TESTS_MAX: usize = 4;
/// Tests end after this time, because the server may be gone. Ordinary traffic then tries the path again.
const TESTED_FOR: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
struct Path {
    fault: Option<Fault>,
    /// Whether an established connection has broken. Attempts to connect also fail while a server starts or restarts.
    has_lost_connection: bool,
    /// When the path was last known to be good.
    since: Duration,
    observed: Duration,
    /// When the last test ended, or will have ended.
    tested: Option<Duration>,
    /// The last report that the leader has received, and its time.
    reported: (Option<Fault>, Duration),
}

/// The paths that are bad, or were recently.
#[derive(Debug, Default)]
pub(super) struct PeerTable(BTreeMap<Remote, Path>);

impl PeerTable {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn fault(&self, to: &Remote) -> Option<Fault> {
        self.0.get(to)?.fault
    }

    /// Records what ordinary traffic has shown. Without a fault, the path is only tested until there is a result.
    pub(super) fn note(&mut self, to: Remote, fault: Option<Fault>, now: Duration) {
        if !self.0.contains_key(&to) && self.0.len() >= OBSERVATIONS_MAX {
            let Some(milder) = self
                .0
                .iter()
                .find(|(_, path)| path.fault < fault)
                .map(|(to, _)| to.clone())
            else {
                return;
            };
            self.0.remove(&milder);
        }
        let path = self.0.entry(to).or_insert_with(|| Path {
            since: now,
            observed: now,
            ..Path::default()
        });
        if fault.is_some() && fault >= path.fault {
            if path.fault <= Some(Fault::Interrupted) {
                path.since = now;
            }
            (path.fault, path.observed) = (fault, now);
        }
    }

    /// Records that an established connection has ended because its path delivered nothing.
    pub(super) fn note_lost_connection(&mut self, to: &Remote, now: Duration) {
        let fault = match to {
            // A master is dialed again immediately, which shows whether the path is still broken.
            Remote::Master(_) => Fault::Interrupted,
            Remote::Chunkserver(_) => Fault::Broken,
        };
        self.note(to.clone(), Some(fault), now);
        if let Some(path) = self.0.get_mut(to) {
            path.has_lost_connection = true;
        }
    }

    /// Records the result of a test.
    pub(super) fn settle(&mut self, to: &Remote, fault: Option<Fault>, now: Duration) {
        if let Some(path) = self.0.get_mut(to) {
            path.has_lost_connection &= matches!(path.fault, Some(Fault::Broken | Fault::Interrupted));
            let healed = path.has_lost_connection.then_some(Fault::Interrupted);
            (path.fault, path.observed, path.tested) = (fault.or(healed), now, Some(now));
        }
    }

    /// Returns the chunkservers to test now, the longest waiting first. Faults that are milder than `least` are left to expire.
    pub(super) fn begin_tests(&mut self, least: Fault, now: Duration) -> Vec<ServerId> {
        let recent = self
            .0
            .values()
            .filter(|path| path.tested.is_some_and(|at| now < at + PAUSE_MIN));
        let (room, mut due) = (TESTS_MAX.saturating_sub(recent.count()), Vec::new());
        for (to, path) in &mut self.0 {
            let age = now.saturating_sub(path.since);
            // Under heavy loss, the handshake of a test may time out.
            let has_result = path.tested.is_some_and(|at| at <= path.observed);
            let is_suspected = path.fault <= Some(Fault::Interrupted) && !has_result;
            let is_wanted = path.fault >= Some(least) || (is_suspected && least < Fault::Broken);
            let pause = match path.fault {
                // Frequent tests from several servers would fill such a link.
                Some(Fault::Narrow) => PAUSE_MAX,
                _ => (age / 4).clamp(PAUSE_MIN, PAUSE_MAX),
            };
            let has_paused = path.tested.is_none_or(|at| now >= at + pause);
            if let Remote::Chunkserver(server) = to
                && is_wanted
                && has_paused
                && age < TESTED_FOR
            {
                due.push((*server, path));
            }
        }
        due.sort_by_key(|(_, path)| path.tested);
        due.truncate(room);
        due.iter_mut().for_each(|(_, path)| path.tested = Some(now + TEST_MAX));
        due.into_iter().map(|(server, _)| server).collect()
    }

    /// Clears the faults for which there is no recent evidence, and forgets the paths that have been good for a while.
    pub(super) fn expire(&mut self, now: Duration) {
        self.0.retain(|to, path| {
            let age = now.saturating_sub(path.observed);
            if matches!(to, Remote::Master(_)) && path.fault > Some(Fault::Interrupted) && age >= MASTER_LIFETIME {
                path.fault = None;
            }
            age < OBSERVATION_LIFETIME
        });
    }

    /// Returns what the leader does not know yet, or needs to hear again.
    pub(super) fn news(&self, now: Duration) -> Vec<Observation> {
        let due = self.0.iter().filter(|(_, path)| {
            let (fault, at) = path.reported;
            path.fault != fault || (fault.is_some() && path.observed > at && now >= at + REFRESH)
        });
        let observations = due.map(|(to, path)| Observation {
            to: to.clone(),
            fault: path.fault,
            age_ms: u32::try_from(now.saturating_sub(path.observed).as_millis()).unwrap_or(u32::MAX),
        });
        observations.collect()
    }

    /// Records that the leader has received `news`.
    pub(super) fn delivered(&mut self, news: &[Observation], now: Duration) {
        for observation in news {
            if let Some(path) = self.0.get_mut(&observation.to) {
                path.reported = (observation.fault, now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Fault::*;
    use super::*;

    fn at(second: u64) -> Duration {
        Duration::from_secs(second)
    }

    fn server(number: u32) -> Remote {
        Remote::Chunkserver(ServerId(number))
    }

    #[test]
    fn a_broken_path_is_tested_ever_less_often_until_it_heals() {
        let (mut table, mut tests, mut reports) = (PeerTable::default(), Vec::new(), Vec::new());
        table.note_lost_connection(&server(1), at(0));
        table.note(server(1), Some(Lossy), at(0));
        assert_eq!(table.fault(&server(1)), Some(Broken));
        for second in 0..60 {
            table.expire(at(second));
            if !table.begin_tests(Distant, at(second)).is_empty() {
                tests.push(second);
                table.settle(&server(1), (second < 12).then_some(Broken), at(second));
            }
            let news = table.news(at(second));
            reports.extend(news.iter().map(|news| (second, news.fault.unwrap())));
            table.delivered(&news, at(second));
        }
        assert_eq!(tests, [0, 1, 2, 3, 4, 6, 8, 11, 15]);
        assert_eq!(
            reports,
            [
                (0, Broken),
                (2, Broken),
                (4, Broken),
                (6, Broken),
                (8, Broken),
                (11, Broken),
                (15, Interrupted)
            ]
        );
        assert!(table.is_empty());
    }

    #[test]
    fn news_is_repeated_until_it_is_delivered() {
        let (mut table, master) = (PeerTable::default(), Remote::Master("m:1".to_owned()));
        table.note(master, Some(Distant), at(0));
        assert_eq!(table.news(at(1)).len(), 1);
        let news = table.news(at(2));
        assert_eq!((news[0].fault, news[0].age_ms), (Some(Distant), 2000));
        table.delivered(&news, at(2));
        assert!(table.news(at(3)).is_empty() && table.begin_tests(Distant, at(3)).is_empty());
        table.expire(MASTER_LIFETIME);
        assert_eq!(table.news(MASTER_LIFETIME)[0].fault, None);
    }

    #[test]
    fn paths_and_tests_are_bounded_and_worse_faults_displace_milder_ones() {
        let mut table = PeerTable::default();
        (0..1000).for_each(|number| table.note(server(number), Some(Distant), at(0)));
        table.note(server(999), Some(Broken), at(0));
        assert_eq!(table.news(at(0)).len(), OBSERVATIONS_MAX);
        assert_eq!(table.begin_tests(Broken, at(0)), [ServerId(999)]);
        assert_eq!(table.begin_tests(Distant, at(0)), [1, 2, 3].map(ServerId));
        assert!(table.begin_tests(Distant, at(1)).is_empty(), "four are running");
        assert_eq!(table.begin_tests(Distant, at(5)), [4, 5, 6, 7].map(ServerId));
    }

    #[test]
    fn a_narrow_path_is_rarely_tested() {
        let (mut table, mut tests) = (PeerTable::default(), Vec::new());
        table.note(server(1), Some(Narrow), at(0));
        for second in 0..20 {
            if !table.begin_tests(Distant, at(second)).is_empty() {
                tests.push(second);
                table.settle(&server(1), Some(Narrow), at(second));
            }
        }
        assert_eq!(tests, [0, 8, 16]);
    }

    #[test]
    fn a_suspicion_is_tested_until_there_is_a_result_and_costs_no_report() {
        let (mut table, mut tests) = (PeerTable::default(), 0);
        for second in 0..15 {
            table.note(server(1), None, at(second));
            assert_eq!(table.begin_tests(Broken, at(second)), []);
            tests += table.begin_tests(Distant, at(second)).len();
            if second == 6 {
                table.settle(&server(1), None, at(second));
            }
        }
        assert_eq!((tests, table.news(at(15)).len()), (2, 0));
    }
}
