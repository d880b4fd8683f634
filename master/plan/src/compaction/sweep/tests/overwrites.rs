//! Files that are overwritten in place. Every compaction races with further writes.

use gabion_protocol::messages::master::CopyFiles;

use super::image::{BLOCK, Image, ROUNDS};
use super::*;
use gabion_state_tests::path;

/// Without compaction, writes of 200 blocks each settle at six times the data.
#[test]
fn random_writes_keep_a_file_within_three_times_its_data() {
    const BLOCKS: u64 = 3000;
    // With a stride, no two blocks are adjacent.
    for stride in [1, 3] {
        let (mut image, mut random) = (Image::new(), fastrand::Rng::with_seed(stride));
        for first in (0..BLOCKS).step_by(250) {
            image.write((first..first + 250).map(|block| block * stride));
        }
        for round in 0..20 * ROUNDS {
            image.write((0..200).map(|_| random.u64(..BLOCKS) * stride));
            image.round();
            if round % ROUNDS == 0 {
                let ratio = image.ratio();
                assert!(ratio <= 3.0, "stride {stride}, round {round}: {ratio}");
            }
        }
        let seconds = image.rest();
        assert!(seconds < 20, "stride {stride}: {seconds} s");
        assert!(image.ratio() <= 1.5, "stride {stride}: {}", image.ratio());
    }
}

#[test]
fn a_sparse_file_does_not_keep_its_overwritten_bytes() {
    let mut image = Image::new();
    for number in 0..20 {
        image.write((0..256).chain([(2 + number) * 256]));
    }
    assert!(image.ratio() > 18.0);
    image.rest();
    assert!(image.ratio() <= 1.2, "{}", image.ratio());
    assert_eq!(image.copied, 19, "only the remnants are copied");
}

#[test]
fn a_truncated_file_gives_up_the_rest_of_its_chunk() {
    let mut image = Image::new();
    image.write(0..1000);
    image.rest();
    let (file, lease, what) = (image.file, None, Change::Truncate { length: 499 * BLOCK });
    let Sim { machine, client, .. } = &mut image.sim;
    client
        .run(machine, ClientCommand::ChangeFile(FileChange { file, lease, what }))
        .unwrap();
    image.expected.split_off(&499);
    image.rest();
    assert_eq!((image.ratio(), image.copied), (1.0, 499));
}

#[test]
fn an_idle_file_empties_only_its_cheapest_chunks() {
    let mut image = Image::new();
    for (first, overwritten) in [(0, 550), (1000, 600), (2000, 500)] {
        image.write(first..first + 1000);
        image.write(first..first + overwritten);
    }
    image.rest();
    assert_eq!((image.ratio(), image.copied), (1.35, 400));
}

#[test]
fn nothing_is_copied_if_that_frees_little_or_nothing() {
    let mut image = Image::new();
    image.write(0..1000);
    image.write(100..200);
    image.rest();
    assert_eq!(image.copied, 0, "the chunk is mostly in use");

    image.write(200..900);
    image.create_snapshot(0);
    image.rest();
    assert_eq!(image.copied, 0, "the snapshot shares the file's extents");
    image.write([0, 999]);
    image.rest();
    assert!(image.ratio() > 1.5);
    assert_eq!(image.copied, 0, "the snapshot keeps the chunk");
}

#[test]
fn a_compaction_keeps_what_a_racing_write_has_not_touched() {
    let mut image = Image::new();
    (0..100).for_each(|block| image.write([block]));
    while compaction::under_way(&image.sim.machine.rows).unwrap().is_empty() {
        image.round();
    }
    image.write([0, 50, 51]);
    image.round();
    image.sim.machine.check();
    // Each write and each part of the new chunk is one extent.
    assert_eq!((image.sim.extents(image.file), image.ratio()), (4, 1.03));
}

#[test]
fn a_few_overwrites_copy_nothing() {
    let mut image = Image::new();
    image.write(0..16_384);
    for round in 0..20 {
        (1..=4).for_each(|number| image.write([number * 3300 + 7 * round]));
        image.rest();
    }
    assert_eq!(image.copied, 0);
}

/// Copies the image by reference, as versions and the trash also do, and returns the copy.
fn copy(image: &mut Image) -> Ino {
    image.run(ClientCommand::Copy(CopyFiles {
        sources: vec![path("/d/image")],
        to: path("/copy"),
        replace: false,
        parents: false,
        keep_time: false,
    }));
    read::stat(&image.sim.machine.rows, &path("/copy")).unwrap().ino
}

#[test]
fn shared_remnants_are_neither_merged_nor_gathered() {
    for (has_snapshot, has_copy) in [(false, false), (true, false), (false, true)] {
        let mut image = Image::new();
        image.write(0..600);
        if has_snapshot {
            image.create_snapshot(0);
        }
        if has_copy {
            copy(&mut image);
        }
        image.write((0..600).filter(|block| block % 3 > 0));
        image.rest();
        assert_eq!(image.copied == 0, has_snapshot || has_copy);
    }
}

/// The writes remove references to the shared chunk after the census has counted them.
#[test]
fn writes_during_a_long_scan_do_not_hide_a_snapshot() {
    let mut image = Image::new();
    image.write(0..16_000);
    image.create_snapshot(0);
    for first in (0..16_000).step_by(1000) {
        image.write((first..first + 1000).filter(|block| block % 4 > 0));
    }
    for round in 0..10 {
        image.round();
        image.write([1000 * round]);
    }
    image.rest();
    assert_eq!(image.copied, 0);
}

#[test]
fn only_its_writer_leaves_a_shared_chunk_that_is_nearly_dead() {
    for writes_to_copy in [false, true] {
        let mut image = Image::new();
        image.write(0..1000);
        let copy = copy(&mut image);
        if writes_to_copy {
            image.file = copy;
        }
        image.write(0..900);
        image.rest();
        assert_eq!(image.copied, if writes_to_copy { 0 } else { 100 });
    }
}
