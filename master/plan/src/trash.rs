//! Chooses the entries that the trash gives up, so that it never fills the cluster.
//!
//! | when | it gives up |
//! |---|---|
//! | too few chunkservers have room for new chunks | fleeting and recent entries, and last the oldest of any kind |
//! | less than a fifth of the space is free | fleeting entries, as far as they take more space than is free |
//! | fleeting and recent entries hold more files than the live tree, and over a million | some of those |
//!
//! Among fleeting or recent entries, the planner descends from the root into the directory that holds most of them. A team that
//! churns therefore loses its own past first. Only within a directory do fleeting entries go before recent ones.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use gabion_protocol::messages::master::TrashId;
use gabion_protocol::path::FsPath;
use gabion_state::key::TrashTotal;
use gabion_state::trash_space::{Holding, Lifetime, Survey};

use super::room::ServerSpace;

/// Space is scarce if less than one of so many parts is free.
const SCARCE_PART: u64 = 5;
/// A server is full if less than one of so many parts is free, unless that is more than [`FULL_BYTES_MAX`].
const FULL_PART: u64 = 64;
const FULL_BYTES_MAX: u64 = 4 << 30;
/// The number of short-lived files that the trash may hold however small the live tree is.
pub const INODES_MIN: u64 = 1_000_000;
/// Fleeting and recent entries are spared if together they would free less than one of so many parts of what is lacking.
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

type Measure = fn(&Holding) -> u64;
const BYTES: Measure = |holding| holding.bytes;
const INODES: Measure = |holding| holding.inodes;

/// Returns the entries to give up now. That may not be enough, so ask again once their space is free.
#[must_use]
pub fn plan(survey: &Survey, pressure: Pressure) -> Vec<TrashId> {
    let of = |lifetimes: &[Lifetime]| {
        Vec::from_iter(
            survey
                .holdings
                .iter()
                .filter(|holding| lifetimes.contains(&holding.lifetime)),
        )
    };
    if pressure.lacking > 0 {
        let helpful = pressure.lacking.min(sum(&survey.holdings, BYTES)) / HELPFUL_PART;
        let young = of(&[Lifetime::Fleeting, Lifetime::Recent]);
        let held = sum(young.iter().copied(), BYTES);
        if held > helpful {
            // The lightest directories are spared, because the rest may turn out to be enough.
            return first(
                heaviest_first(young, BYTES),
                BYTES,
                pressure.lacking.min(held - held / 4),
            );
        }
        let oldest = first(&survey.holdings[..survey.oldest], BYTES, pressure.lacking);
        if !oldest.is_empty() {
            return oldest;
        }
    }
    let limits = [
        (of(&[Lifetime::Fleeting]), BYTES, pressure.scarce.unwrap_or(u64::MAX)),
        (of(&[Lifetime::Fleeting, Lifetime::Recent]), INODES, pressure.inodes_max),
    ];
    for (holdings, measure, limit) in limits {
        let surveyed = sum(holdings.iter().copied(), measure);
        let held = match survey.oldest < survey.holdings.len() {
            true => surveyed.saturating_mul(survey.entries / survey.holdings.len() as u64),
            false => surveyed,
        };
        if held > limit {
            let excess = held - (limit - limit / 4);
            return first(
                heaviest_first(holdings, measure),
                measure,
                excess.min(surveyed - surveyed / 4),
            );
        }
    }
    Vec::new()
}

fn sum<'a>(holdings: impl IntoIterator<Item = &'a Holding>, measure: Measure) -> u64 {
    holdings.into_iter().map(measure).fold(0, u64::saturating_add)
}

/// Returns as many of the first `holdings` as are needed to reach `amount`. Those that hold nothing are skipped.
fn first<'a>(holdings: impl IntoIterator<Item = &'a Holding>, measure: Measure, mut amount: u64) -> Vec<TrashId> {
    let mut chosen = Vec::new();
    for holding in holdings.into_iter().filter(|holding| measure(holding) > 0) {
        if amount == 0 {
            break;
        }
        amount = amount.saturating_sub(measure(holding));
        chosen.push(holding.id);
    }
    chosen
}

/// Orders `holdings` as a walk of their paths finds them that always takes the heaviest name first. Among neighbours in a directory,
/// the fleeting ones come first. Otherwise, those of one path keep their order.
fn heaviest_first(holdings: Vec<&Holding>, measure: Measure) -> Vec<&Holding> {
    // The paths in a group have their first `offset` bytes in common.
    let (mut ordered, mut groups) = (Vec::<&Holding>::new(), vec![(Some(0), holdings)]);
    while let Some((offset, group)) = groups.pop() {
        let Some(offset) = offset.filter(|_| group.len() > 1) else {
            ordered.extend(group);
            continue;
        };
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for holding in group {
            let name = holding.path.as_str()[offset..].split('/').nth(1);
            by_name.entry(name).or_default().push(holding);
        }
        let mut below = Vec::from_iter(by_name);
        below.sort_by_cached_key(|(_, group)| {
            let weight = sum(group.iter().copied(), measure);
            // Single entries of a similar size count as equal, so that the older one goes first.
            let rounded = weight
                .checked_ilog2()
                .filter(|_| group.len() == 1)
                .map(|bits| 1 << bits);
            (rounded.unwrap_or(weight), Reverse(group[0].id.removed))
        });
        groups.extend(
            below
                .into_iter()
                .map(|(name, group)| (name.map(|name| offset + 1 + name.len()), group)),
        );
    }
    let directory = |path: &FsPath| path.parent_and_name().map(|(above, _)| above);
    for neighbours in ordered.chunk_by_mut(|one, other| directory(&one.path) == directory(&other.path)) {
        neighbours.sort_by_key(|holding| holding.lifetime);
    }
    ordered
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::Ino;

    use super::*;
    use Lifetime::{Fleeting, Long, Recent};

    const AMPLE: Pressure = Pressure {
        lacking: 0,
        scarce: None,
        inodes_max: INODES_MIN,
    };

    /// Returns the positions of the `entries` that are given up. The oldest entry comes first.
    fn given_up(entries: &[(&str, Lifetime, u64)], pressure: Pressure) -> Vec<u64> {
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
                bytes,
                inodes: 1,
            });
        let survey = Survey {
            holdings: holdings.collect(),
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
            ("/ann/thesis", Fleeting, 3),
            ("/job/step-1", Recent, 8),
            ("/job/step-2", Recent, 8),
        ];
        assert_eq!(given_up(&entries, Pressure { lacking: 16, ..AMPLE }), [1, 2]);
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
