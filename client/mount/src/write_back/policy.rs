//! Decides which directory to ask for.
//!
//! After a few direct changes in quick succession, the mount asks for the deepest directory that contains all of them. While the
//! burst lasts, later requests include the earlier changes, so a program that walks a tree soon has all of it.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use gabion_client::Ino;
use gabion_protocol::limits::LOCK_POLL_MS;

/// The number of direct changes that lead to a request.
const CHANGES: usize = 4;
/// A pause that ends a burst of changes.
const PAUSE: Duration = Duration::from_secs(1);
/// How long the mount leaves a directory alone after a refusal, or after it has returned a recalled delegation. This outlasts the time
/// for which the leader keeps the directory free for the request that has waited.
const SHORT_BAR: Duration = Duration::from_millis(3 * LOCK_POLL_MS);
/// A directory counts as shared if the next refusal or recall comes within this time after a bar has ended. Snapshots and the rounds of
/// a mirror are usually further apart.
const PROBATION: Duration = Duration::from_secs(30);
/// How long the mount leaves a shared directory alone. Such a directory thus works as it does without write-back.
const LONG_BAR: Duration = Duration::from_secs(30);

/// A path is given as its directories, from the top down.
#[derive(Debug, Default)]
pub(super) struct Policy {
    /// When the last change was made.
    last: Option<Instant>,
    /// The deepest directory that contains the whole burst.
    common: Vec<Ino>,
    /// The directories of the last direct changes.
    recent: VecDeque<Vec<Ino>>,
    barred: HashMap<Ino, Instant>,
}

fn keep_common(common: &mut Vec<Ino>, other: &[Ino]) {
    common.truncate(common.iter().zip(other).take_while(|(one, other)| one == other).count());
}

impl Policy {
    /// Records a change that was queued. It keeps the burst going.
    pub(super) fn queued(&mut self, now: Instant) {
        self.last = Some(now);
    }

    /// Records a change in the directory `path`, which is not delegated. Returns the directory to ask for, if it is time to.
    pub(super) fn direct(&mut self, path: Vec<Ino>, now: Instant) -> Option<Vec<Ino>> {
        let is_allowed = |path: &[Ino]| {
            let is_free = |last: &Ino| *last != Ino::ROOT && self.barred.get(last).is_none_or(|until| *until <= now);
            path.last().is_some_and(is_free)
        };
        if !is_allowed(&path) {
            return None;
        }
        if self.last.replace(now).is_none_or(|last| now > last + PAUSE) {
            self.recent.clear();
            self.common.clone_from(&path);
        }
        keep_common(&mut self.common, &path);
        self.recent.push_back(path.clone());
        if self.recent.len() < CHANGES {
            return None;
        }
        let mut nearby = path.clone();
        self.recent.drain(..).for_each(|other| keep_common(&mut nearby, &other));
        if !is_allowed(&self.common) {
            self.common = if is_allowed(&nearby) { nearby } else { path };
        }
        Some(self.common.clone())
    }

    /// Records that others use the directory `path`, and therefore those above it too.
    pub(super) fn bar(&mut self, path: impl IntoIterator<Item = Ino>, now: Instant) {
        self.barred.retain(|_, until| now < *until + PROBATION);
        for directory in path {
            let until = match self.barred.get(&directory) {
                Some(until) if *until <= now => now + LONG_BAR,
                Some(until) => (now + SHORT_BAR).max(*until),
                None => now + SHORT_BAR,
            };
            self.barred.insert(directory, until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes a change in each of `paths`, whose digits are directories below the root. Returns the directories that were asked for.
    fn asked(policy: &mut Policy, paths: &str, now: Instant) -> Vec<u64> {
        let path = |text: &str| {
            format!("1{text}")
                .bytes()
                .map(|digit| Ino((digit - b'0').into()))
                .collect()
        };
        let wanted = paths.split(' ').filter_map(|text| policy.direct(path(text), now));
        wanted.map(|path| path[path.len() - 1].0).collect()
    }

    #[test]
    fn a_burst_widens_to_its_common_directory_but_never_to_the_root() {
        let (mut policy, now) = (Policy::default(), Instant::now());
        assert_eq!(
            asked(&mut policy, "234 234 234 234 235 235 235 235 6 67 67 67", now),
            [4, 3, 6]
        );
        assert_eq!(asked(&mut policy, "2 6 2 6    ", now), [6]);
    }

    #[test]
    fn occasional_changes_and_shared_directories_get_no_delegation() {
        let (mut policy, now) = (Policy::default(), Instant::now());
        assert!((0..9).all(|step| asked(&mut policy, "2 2 2", now + PAUSE * 2 * step).is_empty()));
        policy = Policy::default();
        policy.bar([Ino(2), Ino(3)], now);
        assert_eq!(asked(&mut policy, "23 23 23 23 234 235 234 235", now), [5]);
        assert_eq!(asked(&mut policy, "23 23 23 23", now + SHORT_BAR), [3]);
    }

    #[test]
    fn only_a_directory_that_is_recalled_again_soon_is_left_alone_for_long() {
        for (gap, bar) in [
            (SHORT_BAR / 2, SHORT_BAR),
            (SHORT_BAR + PROBATION / 2, LONG_BAR),
            (SHORT_BAR + PROBATION, SHORT_BAR),
        ] {
            let (mut policy, first) = (Policy::default(), Instant::now());
            policy.bar([Ino(2)], first);
            policy.bar([Ino(2)], first + gap);
            assert!(asked(&mut policy, "2 2 2 2", first + gap + bar - PAUSE / 10).is_empty());
            assert_eq!(asked(&mut policy, "2 2 2 2", first + gap + bar), [2]);
        }
    }
}
