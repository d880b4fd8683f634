//! Chooses the entries that the trash gives up, so that it never fills the cluster.
//!
//! | when | it gives up |
//! |---|---|
//! | too few chunkservers have room for new chunks | young entries, and last the oldest of any kind |
//! | less than a fifth of the space is free | disposable entries, as far as they take more space than is free |
//! | young entries hold more files than the live tree, and over a million | some of those |
//!
//! An entry is *young* unless its lifetime was long. It is *disposable* if it was fleeting, or if it was replaced and its path has a
//! later entry. The last state before an overwrite is therefore as safe as a removed file.
//!
//! The planner descends from the root into the directories that have put most into the trash. What they have given up counts too,
//! because a team that churns would otherwise look harmless after each purge.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use gabion_protocol::messages::master::TrashId;
use gabion_state::key::TrashTotal;
use gabion_state::trash_space::{Amount, Holding, Lifetime, Survey};

use super::room::ServerSpace;

/// Space is scarce if less than one of so many parts is free.
const SCARCE_PART: u64 = 5;
/// A server is full if less than one of so many parts is free, unless that is more than [`FULL_BYTES_MAX`].
const FULL_PART: u64 = 64;
const FULL_BYTES_MAX: u64 = 4 << 30;
/// The number of short-lived files that the trash may hold however small the live tree is.
pub const INODES_MIN: u64 = 1_000_000;
/// Giving up some entries helps only if they hold more than one of so many parts of an amount.
const HELPFUL_PART: u64 = 16;

/// How much room the cluster has for the trash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pressure {
    /// The bytes that must be freed so that new chunks fit.
    pub lacking: u64,
    /// The free bytes, if space is scarce.
    pub scarce: Option<u64>,
    /// The number of short-lived files and directories that the trash may hold.
    pub inodes_max: u64,
}

impl Pressure {
    /// Returns the pressure on `servers`, where chunks have `chunk_bytes` and `replicas`. An upload may wait to place a chunk of the
    /// `awaited` size.
    #[must_use]
    pub fn of(
        servers: &[ServerSpace],
        (chunk_bytes, replicas): (u64, u8),
        awaited: Option<u64>,
        inodes_max: u64,
    ) -> Self {
        let (mut total, mut free, mut have_room, mut lacking) = (0u64, 0u64, 0, 0u64);
        for server in servers.iter().filter(|server| server.takes_chunks()) {
            let (size, left) = (server.bytes_total, server.candidate.bytes_free);
            let for_chunks = |bytes: u64, part| bytes.saturating_mul(2).min(size / part);
            let least = (size / FULL_PART).min(FULL_BYTES_MAX).max(for_chunks(chunk_bytes, 8));
            let least = least.max(for_chunks(awaited.filter(|bytes| *bytes < size).unwrap_or(0), 2));
            (total, free) = (total.saturating_add(size), free.saturating_add(left));
            have_room += usize::from(left >= least);
            // Twice as much is freed, so that the next chunks fit too.
            lacking = lacking.saturating_add(if left < least { 2 * least - left } else { 0 });
        }
        Self {
            lacking: if have_room < usize::from(replicas) { lacking } else { 0 },
            scarce: (free < total / SCARCE_PART).then_some(free),
            inodes_max,
        }
    }

    /// Returns whether a trash with this `total` may have to give something up, so that a survey is worth its cost.
    #[must_use]
    pub fn concerns(self, total: &TrashTotal) -> bool {
        (self.lacking > 0 || self.scarce.is_some()) && total.bytes > 0
            || total.files + total.directories > self.inodes_max
    }
}

type Measure = fn(Amount) -> u64;
const BYTES: Measure = |amount| amount.bytes;
const INODES: Measure = |amount| amount.inodes;

/// Returns the entries to give up now. That may not be enough, so ask again once their space is free.
#[must_use]
pub fn plan(survey: &Survey, pressure: Pressure) -> Vec<TrashId> {
    let young = Vec::from_iter(
        survey
            .holdings
            .iter()
            .filter(|holding| holding.lifetime != Lifetime::Long),
    );
    let young_bytes = sum(young.iter().copied(), BYTES);
    if pressure.lacking > 0 {
        if young_bytes > pressure.lacking.min(sum(&survey.holdings, BYTES)) / HELPFUL_PART {
            // The lightest directories are spared, because the rest may turn out to be enough.
            let amount = pressure.lacking.min(young_bytes - young_bytes / 4);
            return of_churners(survey, &young, BYTES, amount);
        }
        let oldest = first(&survey.holdings[..survey.oldest], BYTES, pressure.lacking);
        if !oldest.is_empty() {
            return oldest;
        }
    }
    let last_of_path = BTreeMap::from_iter(survey.holdings.iter().map(|holding| (&holding.path, holding.id)));
    let disposable = young.iter().copied().filter(|holding| match holding.lifetime {
        Lifetime::Fleeting => true,
        Lifetime::Replaced => last_of_path[&holding.path] != holding.id,
        Lifetime::Recent | Lifetime::Long => false,
    });
    // A few disposable entries are not the reason why space is scarce.
    let bytes_max = pressure.scarce.unwrap_or(u64::MAX).max(young_bytes / HELPFUL_PART);
    let limits = [
        (Vec::from_iter(disposable), BYTES, bytes_max),
        (young, INODES, pressure.inodes_max),
    ];
    for (holdings, measure, limit) in limits {
        let surveyed = sum(holdings.iter().copied(), measure);
        let held = match survey.oldest < survey.holdings.len() {
            true => surveyed.saturating_mul(survey.entries / survey.holdings.len() as u64),
            false => surveyed,
        };
        if held > limit {
            let excess = held - (limit - limit / 4);
            return of_churners(survey, &holdings, measure, excess.min(surveyed - surveyed / 4));
        }
    }
    Vec::new()
}

fn sum<'a>(holdings: impl IntoIterator<Item = &'a Holding>, measure: Measure) -> u64 {
    holdings
        .into_iter()
        .map(|holding| measure(holding.amount))
        .fold(0, u64::saturating_add)
}

/// Returns as many of the first `holdings` as are needed to reach `amount`. Those that hold nothing are skipped.
fn first<'a>(holdings: impl IntoIterator<Item = &'a Holding>, measure: Measure, mut amount: u64) -> Vec<TrashId> {
    let mut chosen = Vec::new();
    for holding in holdings.into_iter().filter(|holding| measure(holding.amount) > 0) {
        if amount == 0 {
            break;
        }
        amount = amount.saturating_sub(measure(holding.amount));
        chosen.push(holding.id);
    }
    chosen
}

/// Something that a directory has put into the trash. It has no `holding` if it has been given up.
struct Share<'a> {
    directory: &'a str,
    weight: u64,
    holding: Option<&'a Holding>,
}

/// Returns those of `holdings` that hold up to `amount`, from the heaviest directories. Lighter ones are spared if these help at all.
fn of_churners(survey: &Survey, holdings: &[&Holding], measure: Measure, amount: u64) -> Vec<TrashId> {
    let held = holdings.iter().map(|&holding| Share {
        directory: holding.path.as_str().rsplit_once('/').map_or("", |(above, _)| above),
        weight: measure(holding.amount),
        holding: Some(holding),
    });
    let lost = survey.losses.iter().map(|(directory, amount)| Share {
        directory: directory.as_str().trim_end_matches('/'),
        weight: measure(*amount),
        holding: None,
    });
    let (mut rest, mut ordered) = (Vec::from_iter(held.chain(lost)), Vec::new());
    while !rest.is_empty() && sum(ordered.iter().copied(), measure) <= amount / HELPFUL_PART {
        rest = descend(rest, measure, &mut ordered);
    }
    first(ordered, measure, amount)
}

/// Walks from the root into each branch that weighs at least half as much as its heaviest sibling, the heavier ones first. The
/// entries of a directory form one branch. Adds the entries that it finds to `ordered`, and returns the shares that it has passed by.
fn descend<'a>(shares: Vec<Share<'a>>, measure: Measure, ordered: &mut Vec<&'a Holding>) -> Vec<Share<'a>> {
    // The directories in a branch have their first `offset` bytes in common.
    let (mut passed, mut branches) = (Vec::new(), vec![(Some(0), shares)]);
    while let Some((offset, branch)) = branches.pop() {
        let Some(offset) = offset else {
            ordered.extend(in_one_directory(&branch, measure));
            continue;
        };
        let mut by_name = BTreeMap::<_, (u64, Vec<_>)>::new();
        for share in branch {
            let directory = share.directory;
            let (weight, below) = by_name.entry(directory[offset..].split('/').nth(1)).or_default();
            *weight = weight.saturating_add(share.weight);
            below.push(share);
        }
        let mut siblings = Vec::from_iter(by_name);
        siblings.sort_by_key(|(_, (weight, _))| *weight);
        let heaviest = siblings.last().map_or(0, |(_, (weight, _))| *weight);
        for (name, (weight, below)) in siblings {
            match weight < heaviest / 2 {
                true => passed.extend(below),
                false => branches.push((name.map(|name| offset + 1 + name.len()), below)),
            }
        }
    }
    passed
}

/// Orders the entries of one directory by their lifetimes, and then by the weight of their paths. If that is similar, the older goes first.
fn in_one_directory<'a>(shares: &[Share<'a>], measure: Measure) -> Vec<&'a Holding> {
    let (mut holdings, mut weights) = (
        Vec::from_iter(shares.iter().filter_map(|share| share.holding)),
        BTreeMap::new(),
    );
    for &holding in &holdings {
        let weight: &mut u64 = weights.entry(&holding.path).or_default();
        *weight = weight.saturating_add(measure(holding.amount));
    }
    holdings.sort_by_cached_key(|holding| (holding.lifetime, Reverse(weights[&holding.path].checked_ilog2())));
    holdings
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::Ino;
    use gabion_protocol::path::FsPath;

    use super::*;
    use Lifetime::{Fleeting, Long, Recent, Replaced};

    const AMPLE: Pressure = Pressure {
        lacking: 0,
        scarce: None,
        inodes_max: INODES_MIN,
    };

    /// Returns the positions of the `entries` that are given up. The oldest entry comes first.
    fn given_up(entries: &[(&str, Lifetime, u64)], pressure: Pressure) -> Vec<u64> {
        given_up_after(&[], entries, pressure)
    }

    /// As [`given_up`], when some directories have lost these bytes already.
    fn given_up_after(losses: &[(&str, u64)], entries: &[(&str, Lifetime, u64)], pressure: Pressure) -> Vec<u64> {
        let losses = losses
            .iter()
            .map(|&(path, bytes)| (FsPath::parse(path).unwrap(), Amount { bytes, inodes: 1 }));
        let holdings = entries
            .iter()
            .zip(0..)
            .map(|(&(path, lifetime, bytes), removed)| Holding {
                id: TrashId {
                    ino: Ino(removed),
                    removed,
                },
                path: FsPath::parse(path).unwrap(),
                lifetime,
                amount: Amount { bytes, inodes: 1 },
            });
        let survey = Survey {
            holdings: holdings.collect(),
            losses: losses.collect(),
            oldest: entries.len(),
            entries: entries.len() as u64,
        };
        plan(&survey, pressure).iter().map(|id| id.removed).collect()
    }

    #[test]
    fn scarce_space_costs_only_the_heaviest_churn() {
        let mut entries = vec![
            ("/t/a/old", Long, 900),
            ("/t/a/x", Fleeting, 30),
            ("/t/b/y", Fleeting, 1),
        ];
        entries.extend([("/t/b/checkpoint", Fleeting, 20); 5]);
        let scarce = |free| Pressure {
            scarce: Some(free),
            ..AMPLE
        };
        assert_eq!(given_up(&entries, AMPLE), [0u64; 0]);
        assert_eq!(given_up(&entries, scarce(131)), [0u64; 0]);
        assert_eq!(given_up(&entries, scarce(130)), [3, 4]);
        assert_eq!(given_up(&entries, scarce(0)), [3, 4, 5, 6, 7]);
    }

    #[test]
    fn a_full_cluster_loses_the_oldest_entries_last() {
        let full = Pressure { lacking: 100, ..AMPLE };
        let mut entries = vec![
            ("/a/d", Long, 0),
            ("/a/1", Long, 60),
            ("/c/2", Long, 60),
            ("/c/3", Long, 999),
        ];
        entries.push(("/a/small", Fleeting, 2));
        assert_eq!(given_up(&entries, full), [1, 2]);
        entries.extend([
            ("/b/step-1", Recent, 70),
            ("/b/step-2", Recent, 71),
            ("/b/step-3", Recent, 72),
        ]);
        assert_eq!(given_up(&entries, full), [5, 6]);
        entries.push(("/b/temporary", Fleeting, 50));
        assert_eq!(given_up(&entries, full), [8, 5]);
    }

    #[test]
    fn a_full_cluster_spares_the_replaced_file_of_a_bystander() {
        let entries = [
            ("/ann/thesis", Replaced, 3),
            ("/job/step-1", Recent, 8),
            ("/job/step-2", Recent, 8),
        ];
        assert_eq!(given_up(&entries, Pressure { lacking: 16, ..AMPLE }), [1, 2]);
    }

    #[test]
    fn scarce_space_spares_the_replaced_files_of_a_bystander() {
        let scarce = Pressure {
            scarce: Some(1),
            ..AMPLE
        };
        let mut entries = vec![("/ann/thesis", Replaced, 30), ("/job/step-1", Recent, 80)];
        assert_eq!(given_up(&entries, scarce), [0u64; 0]);
        entries.extend([("/ann/notes", Replaced, 2); 3]);
        assert_eq!(given_up(&entries, scarce), [0u64; 0]);
        entries.extend([("/job/checkpoint", Replaced, 10); 3]);
        assert_eq!(given_up(&entries, scarce), [5, 6]);
    }

    #[test]
    fn a_team_that_churns_still_goes_first_after_a_purge() {
        let entries = [("/t/ann/thesis", Replaced, 30), ("/t/job/checkpoint", Replaced, 8)];
        let (losses, full) = ([("/t/job", 800)], Pressure { lacking: 16, ..AMPLE });
        assert_eq!(given_up_after(&losses, &entries, full), [1]);
        assert_eq!(given_up_after(&losses, &entries[..1], full), [0]);
    }

    #[test]
    fn a_neighbour_of_one_churner_goes_after_another_churner() {
        let mut entries = [
            ("/teams/ann/thesis", Replaced, 10),
            ("/teams/job/checkpoint", Replaced, 4),
            ("/scratch/build/a.o", Fleeting, 20),
            ("/scratch/build/b.o", Fleeting, 20),
        ];
        let full = Pressure { lacking: 30, ..AMPLE };
        assert_eq!(given_up_after(&[("/teams/job", 900)], &entries, full), [1]);
        entries[1].2 = 1;
        assert_eq!(given_up_after(&[("/teams/job", 900)], &entries, full), [1, 2, 3]);
    }

    #[test]
    fn too_many_files_cost_the_directory_that_has_most() {
        let mut entries = vec![("/a/old", Long, 1); 20];
        entries.push(("/a/new", Recent, 999));
        entries.extend([("/b/lock", Fleeting, 0); 8]);
        let limit = |inodes_max| Pressure { inodes_max, ..AMPLE };
        assert_eq!(given_up(&entries, limit(9)), [0u64; 0]);
        assert_eq!(given_up(&entries, limit(8)), [21, 22, 23]);
    }
}
