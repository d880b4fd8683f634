//! Decides whether a leader gives way, and to which master. All times are monotonic.
//!
//! Each master is ranked by its worst [`Handicap`]. A leader gives way only to a master with a lesser one, so a fault that affects
//! all of them changes nothing. Two more rules keep leadership from flapping because of the network:
//!
//! - A master that was asked to take over keeps leading with the handicap that it had then. An operator, or a leader with a full
//!   disk, had a reason to choose it.
//! - A master that has given way waits before it does so again for the same reason. The wait doubles each time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::survey::Reports;
use gabion_protocol::paths::Link;

/// This many machines must fail to reach a master before that counts against it. A single one may be at fault itself.
const SEVERAL: usize = 2;
/// The first and the longest time for which a master does not give way again.
const REST_MIN: Duration = Duration::from_secs(10);
const REST_MAX: Duration = Duration::from_secs(3600);
/// A handicap that a leader was chosen with is no longer tolerated once it has been gone for this long.
const RECOVERY: Duration = Duration::from_secs(10);

/// What makes a master a worse leader, from the least to the most serious.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Handicap {
    #[default]
    None,
    MissesMaster,
    Lossy,
    Slow,
    OutOfReach,
    Choked,
    DiskStalled,
}

impl Handicap {
    /// Returns the reason for the log.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Self::None => "this master is healthy",
            Self::MissesMaster => "this master cannot reach one of the other masters",
            Self::Lossy => "this master's network is losing packets",
            Self::Slow => "this master's network is slow",
            Self::OutOfReach => "several machines cannot connect to this master",
            Self::Choked => "this master's network is losing all large packets",
            Self::DiskStalled => "writes to the raft log have stalled on this master's disk",
        }
    }

    /// Returns for how long another master must be better. The masters notice a fault that they share at different times.
    fn patience(self) -> Duration {
        match self {
            Self::MissesMaster => Duration::from_secs(3),
            Self::Lossy | Self::OutOfReach => Duration::from_secs(1),
            _ => Duration::ZERO,
        }
    }
}

/// What a leader knows at one moment.
#[derive(Debug, Clone, Default)]
pub(super) struct Situation {
    pub(super) leader: u64,
    pub(super) term: u64,
    /// Whether the previous leader has asked this one to take over.
    pub(super) is_appointed: bool,
    /// Whether the leader's disk hangs while those of the others work.
    pub(super) is_disk_stalled: bool,
    /// All voters, each with the index up to which its log matches the leader's.
    pub(super) voters: BTreeMap<u64, u64>,
    /// A voter whose log ends before this index is lagging.
    pub(super) current_from: u64,
    /// The voters whose disks are nearly full. They would hand leadership back to one that has space.
    pub(super) nearly_full: BTreeSet<u64>,
    pub(super) reports: Reports,
}

impl Situation {
    fn link_from(&self, from: u64, to: u64) -> Option<Link> {
        self.reports.get(&from)?.1.links.get(&to).copied()
    }

    /// Returns the links of `master` to the other voters, each as the worse of its two directions.
    fn links(&self, master: u64) -> impl Iterator<Item = Option<Link>> {
        let others = self.voters.keys().filter(move |other| **other != master);
        others.map(move |other| self.link_from(master, *other).max(self.link_from(*other, master)))
    }

    /// Returns the worst handicap that the reports prove for `master`; `None` unless it is known to reach a majority.
    fn proven_handicap(&self, master: u64) -> Option<Handicap> {
        let mut links: Vec<Link> = self.links(master).flatten().collect();
        links.sort();
        // A command waits for the worst link of the best majority.
        let of_links = match links.get((self.voters.len() / 2).checked_sub(1)?)? {
            Link::Good | Link::Narrow if links.contains(&Link::Cut) => Handicap::MissesMaster,
            Link::Good | Link::Narrow => Handicap::None,
            Link::Lossy => Handicap::Lossy,
            Link::Slow => Handicap::Slow,
            Link::Choked => Handicap::Choked,
            Link::Cut => return None,
        };
        let relayed = self.reports.values().flat_map(|(_, report)| &report.relayed);
        let relayed = Vec::from_iter(relayed.filter(|relay| relay.leader == master));
        // A machine may have several addresses, and a client could invent tags, so both must differ.
        let addresses = BTreeSet::from_iter(relayed.iter().map(|relay| relay.machine));
        let tags = BTreeSet::from_iter(relayed.iter().map(|relay| relay.tag));
        // The follower is then the second machine that cannot reach the master.
        let has_failed = relayed.iter().any(|relay| relay.has_failed);
        Some(match has_failed || addresses.len().min(tags.len()) >= SEVERAL {
            true => of_links.max(Handicap::OutOfReach),
            false => of_links,
        })
    }

    /// Returns the handicap that `follower` might have as the leader; `None` if it cannot be relied on to take over. Unlike the
    /// leader, it does not get the benefit of the doubt.
    fn expected_handicap(&self, follower: u64) -> Option<Handicap> {
        if self.nearly_full.contains(&follower) && !self.nearly_full.contains(&self.leader) {
            return None;
        }
        self.link_from(self.leader, follower)
            .filter(|link| *link != Link::Cut)?;
        let chunkservers = |master: u64| self.reports.get(&master).map(|(_, report)| report.chunkservers);
        let suspected = if chunkservers(self.leader)?.saturating_sub(chunkservers(follower)?) >= SEVERAL as u64 {
            Handicap::OutOfReach
        } else if self.links(follower).any(|link| link.is_none()) {
            Handicap::MissesMaster
        } else {
            Handicap::None
        };
        let is_current = self.voters[&follower] >= self.current_from;
        Some(self.proven_handicap(follower).filter(|_| is_current)?.max(suspected))
    }

    /// Returns the other voter with the least handicap, and among equals the one with the longest log.
    pub(super) fn best_successor(&self) -> Option<u64> {
        let others = self.voters.iter().filter(|(id, _)| **id != self.leader);
        let best = others.max_by_key(|(id, matched)| (self.expected_handicap(**id).map(Reverse), **matched));
        best.map(|(id, _)| *id)
    }
}

/// What one master remembers of its own leadership.
#[derive(Debug, Default)]
pub(super) struct Judge {
    term: u64,
    /// The handicap that this leader was chosen with, and when it last had it.
    tolerated: (Handicap, Duration),
    /// The leader's handicap, and since when another master has had a lesser one.
    outranked: Option<(Handicap, Duration)>,
    /// For how long and until when this master does not give way again for each handicap.
    rests: BTreeMap<Handicap, (Duration, Duration)>,
}

impl Judge {
    /// Returns the master to give way to and the reason, if the leader is to give way now. Call it several times a second.
    pub(super) fn decide(&mut self, situation: &Situation, now: Duration) -> Option<(u64, Handicap)> {
        let successor = situation.best_successor()?;
        if situation.is_disk_stalled {
            // The others have proved that they work by committing entries, even if their release sends no reports.
            return Some((successor, Handicap::DiskStalled));
        }
        let own = situation.proven_handicap(situation.leader).unwrap_or_default();
        if self.term != situation.term {
            self.tolerated = (if situation.is_appointed { own } else { Handicap::None }, now);
            (self.term, self.outranked) = (situation.term, None);
        }
        if own >= self.tolerated.0 || now >= self.tolerated.1 + RECOVERY {
            self.tolerated = (own.min(self.tolerated.0), now);
        }
        let is_outranked = situation.expected_handicap(successor).is_some_and(|other| other < own);
        let before = self.outranked.take().filter(|(handicap, _)| *handicap == own);
        if !is_outranked || own <= self.tolerated.0 {
            return None;
        }
        let (_, since) = *self.outranked.insert(before.unwrap_or((own, now)));
        // An earlier report could be from before a fault that affects the successor too.
        if situation.reports[&successor].0 < since + own.patience() {
            return None;
        }
        let (rest, until) = self.rests.entry(own).or_default();
        let is_calm = now.checked_sub(*until)? > REST_MAX;
        *rest = if is_calm {
            REST_MIN
        } else {
            (*rest * 2).clamp(REST_MIN, REST_MAX)
        };
        *until = now + *rest;
        self.outranked = None;
        Some((successor, own))
    }
}

#[cfg(test)]
mod tests;
