//! Long workloads stay within the budget, and leave a bounded number of extents and amount of dead space. Run these tests with
//! `--nocapture` to see the figures.
//!
//! The writers pause often, which provokes the most compactions. A new leader takes over in each pause.

use std::ops::Range;

use fastrand::Rng;
use gabion_protocol::limits::COPY_EXTENTS_MAX;
use gabion_protocol::messages::master::{DRAFT_MS, EditAction, VersionChange};

use super::image::{BLOCK, Image};
use crate::compaction::budget::{DISK_BLOCK, LOGGED_BYTES};

const PAUSES: u64 = 96;
/// With a pause every quarter of an hour, the snapshots are hourly.
const PAUSES_PER_SNAPSHOT: u64 = 4;
const SNAPSHOTS_KEPT: u64 = 4;
/// The length of a file that is overwritten.
const BLOCKS: u64 = 4096;

/// The highest values after any pause.
#[derive(Debug, Default)]
struct Peaks {
    extents: usize,
    /// The length of the file's chunks divided by that of its data.
    space: f64,
}

/// Returns the most that the cleaning of a log can have copied: one byte for each byte of garbage. The garbage consists of the
/// chunks that the file no longer uses, and up to a block of padding for every chunk.
fn cleaning_bound(image: &Image) -> u64 {
    let used = image.used_chunks();
    let lengths = image
        .chunks
        .iter()
        .map(|(id, blocks)| (id, blocks.len() as u64 * image.block));
    let logged = lengths.filter(|(_, length)| *length < LOGGED_BYTES);
    logged
        .map(|(id, length)| DISK_BLOCK + if used.contains(id) { 0 } else { length })
        .sum()
}

/// Makes `writes` writes to `image`, each to the blocks that `next` returns, and checks the budget.
fn run(
    name: &str,
    mut image: Image,
    has_snapshots: bool,
    writes: u64,
    mut next: impl FnMut(&mut Rng) -> Vec<u64>,
) -> Peaks {
    let (mut random, mut peaks, mut written) = (Rng::with_seed(1), Peaks::default(), 0);
    for pause in 0..PAUSES {
        for _ in 0..writes / PAUSES {
            let before = image.written;
            image.write(next(&mut random));
            written += ((image.written - before) * image.block).max(DISK_BLOCK);
        }
        if has_snapshots && pause % PAUSES_PER_SNAPSHOT == 0 {
            let hour = pause / PAUSES_PER_SNAPSHOT;
            image.create_snapshot(hour);
            if let Some(expired) = hour.checked_sub(SNAPSHOTS_KEPT) {
                image.remove_snapshot(expired);
            }
        }
        image.pause(DRAFT_MS);
        peaks.extents = peaks.extents.max(image.extents());
        peaks.space = peaks.space.max(image.ratio());
    }
    image.sim.machine.check();
    let copied = (image.copied * image.block) as f64 / written as f64;
    let total = copied + cleaning_bound(&image) as f64 / written as f64;
    let report =
        format!("{name}, snapshots {has_snapshots}: copied {copied:.2}, with cleaning {total:.2}, {peaks:.2?}");
    eprintln!("{report}");
    let space_max = if has_snapshots { 8.0 } else { 1.5 };
    assert!(total <= 4.0 && peaks.space <= space_max, "{report}");
    peaks
}

/// Overwrites a file four times over. Each write has `pages` pages of `page` blocks, which begin near the blocks that `pick` returns.
fn overwrite(name: &str, (pages, page): (u64, u64), pick: fn(&mut Rng) -> u64) {
    for has_snapshots in [false, true] {
        let mut image = Image::new();
        image.write(0..BLOCKS);
        let peaks = run(name, image, has_snapshots, 4 * BLOCKS / (pages * page), |random| {
            let firsts = (0..pages).map(|_| pick(random) / page * page);
            firsts.flat_map(|first| first..first + page).collect()
        });
        // Without compaction, nearly every page would become an extent.
        assert!(
            has_snapshots || peaks.extents as u64 <= BLOCKS / page * 4 / 5,
            "{name}: {peaks:?}"
        );
    }
}

/// Appends records whose lengths are in `lengths`, in units of `block` bytes. Each also rewrites the last `overlap` blocks. Returns
/// the peak number of extents without and with snapshots.
fn append(name: &str, block: u64, lengths: Range<u64>, overlap: u64) -> [usize; 2] {
    [false, true].map(|has_snapshots| {
        let (image, mut end) = (Image { block, ..Image::new() }, overlap);
        let record = |random: &mut Rng| {
            let start = end - overlap;
            end += random.u64(lengths.clone());
            (start..end).collect()
        };
        run(name, image, has_snapshots, 25 * PAUSES, record).extents
    })
}

fn anywhere(random: &mut Rng) -> u64 {
    random.u64(..BLOCKS)
}

/// Nine of ten writes go to a tenth of the file.
fn hot_spot(random: &mut Rng) -> u64 {
    let end = if random.u8(..10) == 0 { BLOCKS } else { BLOCKS / 10 };
    random.u64(..end)
}

#[test]
fn a_disk_image_that_syncs_every_block() {
    overwrite("single blocks", (1, 1), anywhere);
}

#[test]
fn a_disk_image_with_random_writes() {
    overwrite("random", (32, 1), anywhere);
}

#[test]
fn a_disk_image_with_a_hot_spot() {
    overwrite("hot spot", (32, 1), hot_spot);
}

#[test]
fn a_database() {
    overwrite("pages of 16 KiB", (8, 4), anywhere);
    let [extents, _] = append("write-ahead log", BLOCK, 1..5, 1);
    assert!(extents < 400, "{extents}");
}

#[test]
fn small_appends() {
    for (name, block, lengths) in [
        ("appends of 100 bytes", 50, 1..4),
        ("appends of 4 KiB", BLOCK, 1..2),
        ("appends of 8 to 56 KiB", 2 * BLOCK, 1..8),
    ] {
        let peaks = append(name, block, lengths, 0);
        assert!(peaks.iter().all(|extents| *extents < 400), "{name}: {peaks:?}");
    }
}

/// The first write after each pause copies all extents to an old version, and fails if they are too many.
#[test]
fn a_versioned_file_stays_writable() {
    const LENGTH: u64 = 16_384;
    let (mut image, mut random) = (Image::new(), Rng::with_seed(1));
    image.write(0..LENGTH);
    image.edit("/d", EditAction::Update, VersionChange::Enable.into());
    for writes in [1; 24].into_iter().chain([20, 1]) {
        let (extents, copied) = (image.extents(), image.copied);
        for _ in 0..writes {
            image.write((0..200).map(|_| random.u64(..LENGTH)));
        }
        image.pause(DRAFT_MS);
        assert!(image.extents() < COPY_EXTENTS_MAX);
        assert!(
            image.copied == copied || extents + 400 * writes >= COPY_EXTENTS_MAX / 2,
            "shared data was copied without need"
        );
    }
    let copied = image.copied as f64 / (image.written - LENGTH) as f64;
    eprintln!("versioned: copied {copied:.2}, space {:.2}", image.ratio());
}
