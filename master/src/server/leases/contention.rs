//! Tracks the directories whose leases keep being recalled. Leasing those would slow their writers down, and save no query.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::ids::Ino;

/// The number of recalls without a quiet period after which a directory is contended.
pub(super) const RECALLS_MAX: u32 = 3;
/// The most directories that are tracked.
const DIRECTORIES_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct Contention(BTreeMap<Ino, Changes>);

#[derive(Debug, Default)]
struct Changes {
    recalls: u32,
    /// The client that has made the last change, and when.
    last: (Option<u32>, Duration),
    /// When any other client last made a change.
    last_of_others: Option<Duration>,
}

impl Contention {
    /// Records that the client `author` has changed `directory`, and whether that `has_recalled` a lease.
    pub(super) fn changed(&mut self, directory: Ino, author: Option<u32>, has_recalled: bool, now: Duration) {
        if has_recalled && self.0.len() < DIRECTORIES_MAX {
            self.0.entry(directory).or_default().recalls += 1;
        }
        if let Some(changes) = self.0.get_mut(&directory) {
            let (previous, time) = std::mem::replace(&mut changes.last, (author, now));
            if previous != author && !time.is_zero() {
                changes.last_of_others = Some(time);
            }
        }
    }

    /// Returns whether `directory` is contended, and a client other than `client` has changed it after `since`.
    pub(super) fn forbids(&self, directory: Ino, client: u32, since: Duration) -> bool {
        self.0.get(&directory).is_some_and(|changes| {
            let (author, time) = changes.last;
            let foreign = if author == Some(client) {
                changes.last_of_others
            } else {
                Some(time)
            };
            changes.recalls >= RECALLS_MAX && foreign > Some(since)
        })
    }

    /// Forgets the directories that have not changed after `since`. A change lasts for as long as it `is_unsettled`. Otherwise
    /// the wait for an ignored recall would count as a quiet period.
    pub(super) fn sweep(&mut self, is_unsettled: impl Fn(Ino) -> bool, since: Duration, now: Duration) {
        self.0.retain(|directory, changes| {
            if is_unsettled(*directory) {
                changes.last.1 = now;
            }
            changes.last.1 > since
        });
    }
}
