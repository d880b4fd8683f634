//! Limits, feature levels, and cases that the random model would rarely reach.

use gabion_protocol::limits::{BATCH_ROWS_MAX, COPY_EXTENTS_MAX, HARD_LINKS_MAX, KEEP_OPEN_MS, MUTATIONS_MAX};
use gabion_protocol::messages::master::{CopyFiles, KeyQuery, TreeCopy};

use super::*;
use gabion_state::unlinked::open_file;

const ROOT: Ino = Ino::ROOT;

impl World {
    /// Sends one mutation that must succeed, and returns the inode at its place.
    #[track_caller]
    fn make(&mut self, at: &str, action: EditAction) -> Ino {
        self.mutate(vec![mutation(ROOT, at, action)])
            .unwrap()
            .entry
            .unwrap()
            .entry
            .ino
    }

    fn change(&mut self, file: Ino, action: EditAction) -> Result<Mutated, Refusal> {
        self.mutate(vec![mutation(file, "/", action)])
    }

    /// Creates a file of `extents` extents of one byte, by doubling it.
    fn fragmented(&mut self, at: &str, extents: u64) -> Ino {
        let (file, write) = (self.make(at, create_file()), self.write(0, b"x"));
        self.change(file, write).unwrap();
        let mut length = 1;
        while length < extents {
            let shared = self
                .change(file, share(file, 0, length, extents - length))
                .unwrap()
                .shared_bytes;
            assert_eq!(shared, length.min(extents - length).min(BATCH_ROWS_MAX as u64));
            length += shared;
        }
        file
    }
}

fn link(file: Ino) -> EditAction {
    EditAction::HardLink { file }
}

#[test]
fn nothing_new_is_stored_below_level_3() {
    let mut world = World::at_level(2);
    world.client.put(&mut world.machine, "/d/e/f", 1);
    let newest = |kind| {
        let rows = world
            .machine
            .rows
            .0
            .iter()
            .filter(|(row, _)| key::Kind::of(row) == Some(kind));
        rows.map(|(_, value)| value[0]).max()
    };
    assert_eq!([key::Kind::Inode, key::Kind::Total].map(newest), [Some(2), Some(4)]);

    // The subdirectories of an older directory are counted once it has had none.
    world.machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
    let steps = [
        mkdir("/d/x"),
        remove("/d/e", true),
        remove("/d/x", false),
        mkdir("/d/y"),
    ];
    let links = steps.map(|op| world.run(op).map(|_| world.posix("/d").links).unwrap());
    assert_eq!(links, [1, 1, 2, 3]);
    world.machine.check();
}

#[test]
fn released_commands_clear_the_nanoseconds_and_keep_the_access_time() {
    let mut world = World::new();
    world.make("/d", create_directory());
    world.make("/d/f", create_file());
    for at in ["/d", "/d/f"] {
        let PosixStat {
            accessed,
            modified,
            changed,
            ..
        } = world.posix(at);
        assert_eq!([accessed, modified, changed], [some_time(); 3]);
        world
            .run(ClientCommand::SetAttributes {
                path: path(at),
                mode: None,
                modified_ms: Some(7),
            })
            .unwrap();
        let PosixStat {
            accessed,
            modified,
            changed,
            ..
        } = world.posix(at);
        assert_eq!(
            [accessed, modified, changed],
            [some_time(), FileTime::from_ms(7), FileTime::from_ms(5)]
        );
    }
    let uploaded = world.client.put(&mut world.machine, "/uploaded", 1);
    world.change(uploaded.ino, truncate(0)).unwrap();
    assert_eq!(
        world.posix("/uploaded").accessed,
        FileTime::from_ms(uploaded.modified_ms)
    );
}

#[test]
fn a_list_and_the_names_of_a_file_are_limited() {
    let mut world = World::new();
    let file = world.make("/0", create_file());
    let links: Vec<_> = (1..=HARD_LINKS_MAX)
        .map(|name| mutation(ROOT, &format!("/{name}"), link(file)))
        .collect();
    assert!(matches!(
        world.mutate(links[..=MUTATIONS_MAX].to_vec()),
        Err(Refusal::TooMany { .. })
    ));
    for list in links[..HARD_LINKS_MAX - 1].chunks(MUTATIONS_MAX) {
        world.mutate(list.to_vec()).unwrap();
    }
    assert_eq!(
        world.mutate(links[HARD_LINKS_MAX - 1..].to_vec()),
        Err(Refusal::TooManyNames)
    );
    assert_eq!(world.posix("/0").links, HARD_LINKS_MAX as u64);
    assert_eq!(world.change(file, truncate(1 << 60)), Err(Refusal::TooManyBytes));

    let twice = [
        create_file(),
        EditAction::MoveToTrash,
        create_file(),
        EditAction::MoveToTrash,
    ];
    assert_eq!(
        world.mutate(twice.map(|action| mutation(ROOT, "/f", action)).into()),
        Err(Refusal::NotMutation)
    );
    let large = world.fragmented("/large", BATCH_ROWS_MAX as u64);
    let copies = (0..30).map(|number| mutation(large, "/", share(large, 0, 1000 * (number + 1), 1000)));
    assert!(matches!(world.mutate(copies.collect()), Err(Refusal::TooMany { .. })));
    world.machine.check();
}

#[test]
fn a_name_bypasses_the_trash_if_its_copy_would_be_too_large() {
    let mut world = World::new();
    let file = world.fragmented("/f", COPY_EXTENTS_MAX as u64 + 1);
    world.make("/g", link(file));
    assert!(matches!(
        world.run(discard("/g")),
        Ok(Outcome::Removed { files: 1, .. })
    ));
    assert!(matches!(world.run(discard("/f")), Ok(Outcome::Trashed { ino, .. }) if ino == file));
    world.machine.check();
}

#[test]
fn the_last_name_with_a_path_never_bypasses_the_trash() {
    let mut world = World::new();
    let file = world.fragmented("/f", COPY_EXTENTS_MAX as u64 + 1);
    world.make("/old", create_directory());
    world.make("/old/g", link(file));
    world.run(remove("/old", true)).unwrap();
    assert!(matches!(world.run(discard("/f")), Err(Refusal::TooManyPieces { .. })));
    world.machine.check();
}

#[test]
fn removing_a_tree_and_taking_a_snapshot_do_not_touch_the_links_below() {
    let mut world = World::new();
    let file = world.make("/f", create_file());
    world.make("/d", create_directory());
    world
        .mutate(
            (0..50)
                .map(|name| mutation(ROOT, &format!("/d/{name}"), link(file)))
                .collect(),
        )
        .unwrap();
    let before = world.machine.rows.0.clone();
    world
        .run(ClientCommand::CreateSnapshot {
            path: path("/"),
            name: "s".to_owned(),
        })
        .unwrap();
    world.run(discard("/d")).unwrap();
    let changed = world
        .machine
        .rows
        .0
        .iter()
        .filter(|(row, value)| before.get(*row) != Some(value));
    assert!(changed.count() < 20);
    assert_eq!(world.posix("/f").links, 51);
    world.reclaim_all();
    assert_eq!(
        (world.posix("/f").links, world.posix("/.snapshot/s/d/7").links),
        (1, 51)
    );
}

#[test]
fn a_file_is_written_and_then_read_while_its_other_name_is_being_reclaimed() {
    let mut world = World::new();
    let file = world.make("/f", create_file());
    world.make("/d", create_directory());
    for list in Vec::from_iter(0..2 * TICK_ROWS_MAX).chunks(MUTATIONS_MAX) {
        world
            .mutate(
                list.iter()
                    .map(|name| mutation(ROOT, &format!("/d/{name}"), create_file()))
                    .collect(),
            )
            .unwrap();
    }
    world.make("/d/last", link(file));
    world.run(remove("/d", true)).unwrap();
    assert!(world.machine.tick(1));
    let write = world.write(0, b"late");
    world.change(file, write).unwrap();
    assert_eq!(world.posix("/f").links, 2);
    world.machine.check();

    // A reader has opened it as `/f`, and must be able to finish.
    world.run(remove("/f", false)).unwrap();
    world.machine.settle();
    world.machine.check();
    assert!(open_file(&world.machine.rows, file).unwrap().is_some());
    world.reclaim_all();
    assert_eq!(open_file(&world.machine.rows, file).unwrap(), None);
}

#[test]
fn a_release_leaves_a_linked_file_to_the_other_client_that_keeps_it() {
    let mut world = World::new();
    let (file, directory) = (world.make("/f", create_file()), world.make("/d", create_directory()));
    world.make("/d/g", link(file));
    let remove_open = |world: &mut World, at: &str| {
        let mut removal = mutation(ROOT, at, EditAction::Remove);
        removal.edit.options.keep_open = true;
        assert!(world.mutate(vec![removal]).unwrap().is_kept_open);
    };
    world.run(discard("/d")).unwrap();
    remove_open(&mut world, "/f");
    let (what, to) = (TrashRef::Ino(directory), Some(path("/d")));
    world.run(ClientCommand::Restore { what, to }).unwrap();
    remove_open(&mut world, "/d/g");
    world.change(file, EditAction::Release).unwrap();
    world.change(file, truncate(1)).unwrap();
    world.machine.check();
}

#[test]
fn an_unnamed_file_can_be_linked_for_as_long_as_it_is_renewed() {
    let mut world = World::new();
    let [renewed, forgotten] = [(); 2].map(|()| world.make("/", EditAction::CreateUnnamed { mode: 0o600.into() }));
    for _ in 0..KEEP_OPEN_MS / 10_000 + 2 {
        world.machine.tick(10_000);
        world.change(renewed, EditAction::KeepOpen).unwrap();
    }
    assert_eq!(
        world.mutate(vec![mutation(ROOT, "/g", link(forgotten))]),
        Err(Refusal::FileGone { file: forgotten })
    );
    world.make("/f", link(renewed));
    world.machine.check();
}

#[test]
fn copies_keep_special_files_and_separate_hard_links() {
    let mut world = World::new();
    world.make("/d", create_directory());
    let (file, fifo) = (world.fragmented("/d/f", 1), world.make("/d/fifo", create_fifo()));
    world.make("/d/g", link(file));
    assert_eq!(
        world.change(fifo, truncate(1)),
        Err(Refusal::SpecialFile { file: fifo })
    );
    let budget = read::key_listing::Budget {
        names: 9,
        bytes: usize::MAX,
    };
    let keys = read::key_listing::list(&world.machine.rows, &path("/d"), &KeyQuery::default(), budget)
        .unwrap()
        .keys;
    assert_eq!(Vec::from_iter(keys.into_iter().map(|listed| listed.key)), ["f", "g"]);

    let begin = TreeCopy::Begin {
        source: path("/d"),
        to: path("/e"),
        parents: false,
        keep_times: true,
    };
    let Ok(Outcome::TreeCopied(progress)) = world.run(ClientCommand::CopyTree(begin)) else {
        panic!()
    };
    let step = TreeCopy::GoOn {
        copy: progress.copy,
        generation: progress.generation,
        limit: 9,
    };
    world.run(ClientCommand::CopyTree(step)).unwrap();
    assert_eq!(world.posix("/e/fifo").special, Some(SpecialFile::Fifo));
    let single = CopyFiles {
        sources: vec![path("/e/fifo")],
        to: path("/single"),
        replace: false,
        parents: false,
        keep_time: false,
    };
    world.run(ClientCommand::Copy(single)).unwrap();
    assert_eq!(world.posix("/single").special, Some(SpecialFile::Fifo));
    assert_eq!(
        (world.posix("/e/g").links, world.posix("/e/g").modified),
        (1, some_time())
    );

    // As with S3's `CopyObject`, a copy replaces only the one name.
    let copy = |to| {
        let sources = vec![path("/d/f")];
        ClientCommand::Copy(CopyFiles {
            sources,
            to: path(to),
            replace: true,
            parents: false,
            keep_time: false,
        })
    };
    assert!(matches!(world.run(copy("/d/f")), Err(Refusal::Exists { .. })));
    assert_ne!(entry(world.run(copy("/d/g"))).ino, file);
    assert_eq!(world.posix("/d/f").links, 1);
    world.machine.check();
}

#[test]
fn an_exchange_keeps_to_the_limits_of_paths_in_both_directions() {
    let mut world = World::new();
    let deep = "/d".repeat(127);
    world.client.put(&mut world.machine, &format!("{deep}/f"), 0);
    world.client.put(&mut world.machine, "/x/y/z", 0);
    for (one, other) in [(deep.as_str(), "/x"), ("/x", deep.as_str())] {
        let exchange = EditAction::Exchange {
            other_base: ROOT,
            other: path(other),
        };
        assert_eq!(
            world.mutate(vec![mutation(ROOT, one, exchange)]),
            Err(Refusal::PathsTooLong)
        );
    }
}
