//! What runs are like, how merging ends, and what it costs.

#![allow(clippy::single_range_in_vec_init, reason = "a run is a range, and there may be one")]

use std::ops::Range;

use proptest::prelude::*;

use super::budget::{DISK_BLOCK, RunExtent, RunLimits, next_run};
use super::*;

const CHUNK: u64 = 1 << 20;
const TERMS: RunLimits = RunLimits {
    least: 8,
    most: 256,
    bytes_max: CHUNK,
    allowance: DISK_BLOCK,
};

fn runs(parts: &[RunExtent], limits: &RunLimits) -> Vec<Range<usize>> {
    std::iter::successors(next_run(parts, 0, limits), |run| next_run(parts, run.end, limits)).collect()
}

/// Extents one after the other, each with whether a gap follows it.
fn parts(lengths: &[(u64, bool)]) -> Vec<RunExtent> {
    let mut offset = 0;
    let part = |(length, gap): &(u64, bool)| {
        let part = RunExtent {
            offset,
            length: *length,
            is_free: true,
            is_written: true,
        };
        offset += length + u64::from(*gap);
        part
    };
    lengths.iter().map(part).collect()
}

fn even(count: usize, length: u64) -> Vec<RunExtent> {
    parts(&vec![(length, false); count])
}

/// Makes one extent of each run; the bytes that were written for it.
fn merge(parts: &mut Vec<RunExtent>, runs: &[Range<usize>]) -> u64 {
    let mut written = 0;
    for run in runs.iter().rev() {
        let length = parts[run.clone()].iter().map(|part| part.length).sum();
        let first = parts[run.start];
        parts.splice(run.clone(), [RunExtent { length, ..first }]);
        written += length;
    }
    written
}

/// Merges until nothing is left to be merged; the bytes written.
fn merge_all(parts: &mut Vec<RunExtent>, terms: &RunLimits) -> u64 {
    let mut written = 0;
    loop {
        let runs = runs(parts, terms);
        if runs.is_empty() {
            return written;
        }
        written += merge(parts, &runs);
    }
}

#[test]
fn small_neighbours_become_one() {
    assert!(runs(&even(7, 10), &TERMS).is_empty());
    assert_eq!(runs(&even(8, 10), &TERMS), [0..8]);
    assert_eq!(runs(&even(600, 10), &TERMS), [0..256, 256..512, 512..600]);
    assert_eq!(runs(&even(40, CHUNK / 10), &TERMS), [0..10, 10..20, 20..30, 30..40]);
    assert!(runs(&even(40, CHUNK / 4), &TERMS).is_empty(), "too few fit one chunk");
}

#[test]
fn what_is_large_is_left_alone() {
    let mut extents = vec![(10, false); 8];
    extents.insert(0, (1000, false));
    assert_eq!(runs(&parts(&extents), &TERMS), [1..9]);
    extents.extend(vec![(100, false); 10]);
    assert_eq!(
        runs(&parts(&extents), &TERMS),
        [0..19],
        "as much as all others is not larger"
    );
}

#[test]
fn writes_pay_for_as_many_bytes_of_remnants() {
    let limits = RunLimits {
        bytes_max: 64 * CHUNK,
        ..TERMS
    };
    let overwritten = |remnant| {
        let mut extents = parts(&[(8192, false), (remnant, false)].repeat(128));
        extents
            .iter_mut()
            .skip(1)
            .step_by(2)
            .for_each(|part| part.is_written = false);
        extents
    };
    assert_eq!(runs(&overwritten(8192), &limits), [0..256]);
    assert!(runs(&overwritten(8193), &limits).is_empty());
    assert!(
        runs(&overwritten(8192)[1..], &limits).is_empty(),
        "the run can still grow"
    );
}

#[test]
fn gaps_and_what_may_not_be_merged_end_a_run() {
    let mut extents = vec![(10, false); 20];
    extents[9].1 = true;
    let mut extents = parts(&extents);
    assert_eq!(runs(&extents, &TERMS), [0..10, 10..20]);
    extents[11].is_free = false;
    assert_eq!(runs(&extents, &TERMS), [0..10, 12..20]);
}

/// Each append of some bytes is followed by what a leader would merge, or not, as it comes.
#[test]
fn a_file_that_grows_for_long_costs_its_bytes_some_times() {
    for every in [1, 10, 100, 1000] {
        let (mut file, mut written, mut offset) = (Vec::new(), 0, 0);
        for count in 0..20_000u64 {
            file.push(RunExtent {
                offset,
                length: 50,
                is_free: true,
                is_written: true,
            });
            offset += 50;
            if count % every == 0 {
                let found = runs(&file, &TERMS);
                written += merge(&mut file, &found);
            }
        }
        written += merge_all(&mut file, &TERMS);
        assert!(
            written <= offset * 15,
            "{offset} bytes cost {written}, looking at every {every}"
        );
        assert!(
            file.len() < 64,
            "{} extents are left, looking at every {every}",
            file.len()
        );
    }
}

mod judging {
    use gabion_protocol::ids::{Generation, Ino, Timeline, VolumeId};

    use super::*;
    use gabion_state::key::{InputExtent, Phase, Replica, ReplicaState};

    const ID: ChunkId = ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter: 9,
    };

    fn row(crcs: &[Option<u32>]) -> Compaction {
        let piece = |crc: &Option<u32>| InputExtent {
            chunk: ID,
            chunk_offset: 0,
            length: 10,
            crc: *crc,
        };
        Compaction {
            file: Ino(5),
            offset: 100,
            pieces: crcs.iter().map(piece).collect(),
            gathered: None,
        }
    }

    fn chunk() -> Chunk {
        let copy = |number: u32| Replica {
            server: ServerId(number),
            number: ReplicaNumber(u64::from(number)),
            state: ReplicaState::Copying,
        };
        Chunk {
            phase: Phase::Open,
            generation: Generation(1),
            length: 0,
            crc: 0,
            references: 0,
            wanted: 3,
            owner: Ino(5),
            replicas: (1..=3).map(copy).collect(),
            role: gabion_state::key::ChunkRole::Plain,
        }
    }

    /// The verdict when each of three servers has said this, and those are lost.
    fn verdict(row: &Compaction, heard: [Option<ReplicaResult>; 3], lost: &[u32]) -> CompactionDecision {
        let heard = |number: ReplicaNumber| heard[number.0 as usize - 1];
        decide((ID, row), &chunk(), heard, |server| lost.contains(&server.0))
    }

    fn made(length: u64, crc: u32) -> Option<ReplicaResult> {
        Some(ReplicaResult::Made { length, crc })
    }

    #[test]
    fn nothing_is_exchanged_before_all_copies_are_made_and_agree() {
        let row = row(&[None, Some(7)]);
        let right = made(20, 8);
        assert_eq!(verdict(&row, [right, right, None], &[]), CompactionDecision::Wait);
        assert_eq!(verdict(&row, [None; 3], &[]), CompactionDecision::Wait);
        let CompactionDecision::Exchange(seal) = verdict(&row, [right; 3], &[]) else {
            panic!("all are there")
        };
        assert_eq!((seal.file_offset, seal.length, seal.crc), (100, 20, 8));
        assert_eq!(seal.members, [1, 2, 3].map(ServerId));
        for (heard, lost) in [
            ([right, right, made(20, 9)], &[][..]),
            ([right, made(19, 8), right], &[]),
            ([made(19, 8); 3], &[]),
            ([right, right, Some(ReplicaResult::Failed)], &[]),
            ([None, None, Some(ReplicaResult::Failed)], &[]),
            ([right, right, None], &[3]),
            // It was made, and may never come back.
            ([right; 3], &[2]),
            ([None, right, right], &[1]),
        ] {
            let verdict = verdict(&row, heard, lost);
            assert!(
                matches!(verdict, CompactionDecision::GiveUp(_)),
                "{heard:?}, {lost:?} lost: {verdict:?}"
            );
        }
    }

    #[test]
    fn what_follows_from_the_pieces_must_be_what_was_made() {
        let row = row(&[Some(3), Some(7)]);
        let crc = row.crc().unwrap();
        assert!(matches!(
            verdict(&row, [made(20, crc); 3], &[]),
            CompactionDecision::Exchange(_)
        ));
        assert!(matches!(
            verdict(&row, [made(20, crc ^ 1); 3], &[]),
            CompactionDecision::GiveUp(_)
        ));
    }
}

proptest! {
    /// A run is what the rules say, and runs do not overlap.
    #[test]
    fn runs_keep_the_rules(
        lengths in proptest::collection::vec((1u64..CHUNK, prop::bool::weighted(0.05)), 0..400),
        small in 1u64..1000, least in 2usize..20, most in 20usize..100,
    ) {
        let lengths: Vec<_> = lengths.into_iter().map(|(length, gap)| (1 + length / small, gap)).collect();
        let parts = parts(&lengths);
        let terms = RunLimits { least, most, ..TERMS };
        let mut last = 0;
        for run in runs(&parts, &terms) {
            let of = &parts[run.clone()];
            let sum: u64 = of.iter().map(|part| part.length).sum();
            prop_assert!(run.start >= last && (least..=most).contains(&of.len()));
            prop_assert!(sum <= CHUNK && of.iter().all(|part| part.length * 2 <= sum));
            prop_assert!(of.windows(2).all(|two| two[0].offset + two[0].length == two[1].offset));
            last = run.end;
        }
    }

    /// Merging ends, keeps each byte at its place, and writes none more often than its extent can double.
    #[test]
    fn merging_ends_and_its_cost_is_bounded(
        lengths in proptest::collection::vec((1u64..5000, prop::bool::weighted(0.02)), 0..600),
    ) {
        let before = parts(&lengths);
        let mut after = before.clone();
        let written = merge_all(&mut after, &TERMS);
        let bytes = |parts: &[RunExtent]| parts.iter().map(|part| part.length).sum::<u64>();
        prop_assert_eq!(bytes(&before), bytes(&after));
        prop_assert!(written <= bytes(&before) * u64::from(CHUNK.ilog2()));
        for part in &before {
            let holds = |one: &RunExtent| one.offset <= part.offset && part.offset + part.length <= one.offset + one.length;
            prop_assert_eq!(after.iter().filter(|one| holds(one)).count(), 1);
        }
    }
}
