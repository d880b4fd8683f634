//! What works in a versioned directory as it does in a plain one, from feature level 5 on.

use gabion_protocol::limits::{COPY_EXTENTS_MAX, VERSION_EXTENTS_MAX};
use gabion_protocol::messages::master::{DRAFT_MS, DefaultRetention, RetentionPeriod, TreeCopy};

use super::*;
use crate::random::Random;

impl World {
    fn link(&mut self, from: &str, to: &str) -> Result<Outcome, ErrorCode> {
        self.act(to, EditAction::HardLink { file: self.ino(from) })
    }

    fn growth_left(&self, at: &str, overwrites: bool) -> Option<u64> {
        read::growth_left(&self.machine.rows, &path(at), overwrites).unwrap()
    }

    /// Returns the id and the content of each version that must never change.
    fn permanent_versions(&self) -> BTreeMap<(String, VersionId), Vec<u8>> {
        let mut found = BTreeMap::new();
        for listed in self.list(KeyQuery::default(), UNLIMITED) {
            let info = listed.metadata.unwrap().version_info().unwrap_or_default();
            let at = format!("/v/{}", listed.key);
            let content = self.read(&self.stored_at(&at, info.id()));
            if !info.is_draft && info.id() != VersionId::Null {
                found.insert((at, info.id()), content);
            }
        }
        found
    }
}

#[test]
fn a_write_through_any_name_keeps_a_version_at_each_versioned_path() {
    let mut world = World::new();
    world.put("/v/a", b"1").unwrap();
    world.link("/v/a", "/outside").unwrap();
    world.change("/v", VersionChange::Enable).unwrap();
    assert_eq!(world.growth_left("/outside", false), None);
    world.reach(5);
    world.put("/v/b", b"earlier").unwrap();
    world.run(remove("/v/b", false)).unwrap();
    world.link("/v/a", "/v/b").unwrap();
    world.write("/outside", b"2", None).unwrap();
    assert_eq!(world.history("/v/a"), ["2", "1", "1"]);
    assert_eq!(world.history("/v/b"), ["2", "1", "-", "earlier"]);
    assert_eq!(world.read(&world.stored_at("/v/a", VersionId::Null)), b"1");

    let old = world.stored_at("/v/a", VersionId::Null).to_string();
    assert_eq!(world.link(&old, "/stolen"), Err(ErrorCode::Versioned));
}

#[test]
fn publishing_a_draft_by_a_link_leaves_one_version() {
    let mut world = World::ordinary();
    world.put("/v/tmp", b"-").unwrap();
    world.write("/v/tmp", b"x", None).unwrap();
    world.link("/v/tmp", "/v/object").unwrap();
    let unlink = posix::mutation(Ino::ROOT, "/v/tmp", EditAction::Remove);
    world.run(ClientCommand::Mutate(vec![unlink])).unwrap();
    assert!(!world.history("/v/tmp").contains(&"x".to_owned()));
    assert_eq!(world.history("/v/object"), ["x"]);
}

#[test]
fn a_link_into_another_versioned_directory_does_not_help_to_lift_a_lock() {
    let mut world = World::ordinary();
    world.run(mkdir("/w")).unwrap();
    world.change("/w", VersionChange::Enable).unwrap();
    let default = DefaultRetention {
        mode: RetentionMode::Governance,
        period: RetentionPeriod::Days(1),
    };
    world.change("/w", VersionChange::ObjectLock(Some(default))).unwrap();
    world.put("/w/f", b"x").unwrap();
    world.use_key("manager");
    world.link("/w/f", "/v/f").unwrap();
    assert_eq!(world.change("/v/f", retain(None, true)), Err(ErrorCode::WrongRole));
    let id = world.ids()[0].1;
    world.delete("/v/f", id, true).unwrap();
    assert_eq!(world.delete("/w/f", id, false), Err(ErrorCode::Retained));
    world.machine.check();
}

#[test]
fn a_linked_draft_keeps_its_lock_and_leaves_no_needless_version() {
    let mut world = World::ordinary();
    world.run(mkdir("/w")).unwrap();
    world.change("/w", VersionChange::Enable).unwrap();
    let default = DefaultRetention {
        mode: RetentionMode::Compliance,
        period: RetentionPeriod::Days(1),
    };
    world.change("/w", VersionChange::ObjectLock(Some(default))).unwrap();
    world.put("/source", b"x").unwrap();
    world.put("/w/f", b"x").unwrap();
    world.link("/w/f", "/v/f").unwrap();
    let (source, file) = (world.ino("/source"), world.ino("/v/f"));
    for offset in 1..3 {
        world.act("/v/f", posix::share(source, 0, offset, 1)).unwrap();
    }
    assert_eq!(world.history("/v/f"), ["xxx", "x"]);

    let append = posix::mutation(Ino::ROOT, "/v/f", posix::share(source, 0, 3, 1));
    let mut unlock = posix::mutation(Ino::ROOT, "/w", EditAction::Update);
    unlock.edit.options = VersionChange::ObjectLock(None).into();
    let link = posix::mutation(Ino::ROOT, "/w/g", EditAction::HardLink { file });
    world.run(ClientCommand::Mutate(vec![append, unlock, link])).unwrap();
    assert_eq!(world.history("/v/f"), ["xxxx", "xxxx", "x"]);
    assert_eq!(world.delete("/w/f", world.ids()[1].1, true), Err(ErrorCode::Retained));
}

#[test]
fn random_commands_on_links_and_trees_change_no_permanent_version() {
    const FILES: [&str; 7] = ["/v/a", "/v/b", "/v/d/a", "/v/d/b", "/v/e/a", "/o/a", "/w/a"];
    const DIRECTORIES: [&str; 3] = ["/v/d", "/v/e", "/o"];
    let mut successes = [0; 9];
    for seed in 0..scaled(60) {
        println!("seed {seed}");
        let (mut world, mut random) = (World::ordinary(), Random(seed.into()));
        world.run(mkdir("/w")).unwrap();
        world.change("/w", VersionChange::Enable).unwrap();
        let mut known = BTreeMap::new();
        for step in 0..120_u8 {
            let [file, other] = [(); 2].map(|()| FILES[random.below(FILES.len())]);
            let [directory, to] = [(); 2].map(|()| DIRECTORIES[random.below(DIRECTORIES.len())]);
            let kind = random.below(successes.len());
            let found = read::stat(&world.machine.rows, &path(file))
                .ok()
                .filter(|entry| entry.is_file());
            let result = match (kind, found) {
                (0, _) | (1..=4, None) => world.put(file, &[step]),
                (1, _) => Ok(world.write(file, &[step], None).unwrap()),
                (2, _) => world.link(file, other),
                (3, _) => world.run(rename(file, other, true)),
                (4, _) => {
                    let action = if random.one_in(2) {
                        EditAction::Remove
                    } else {
                        EditAction::MoveToTrash
                    };
                    world.run(ClientCommand::Mutate(vec![posix::mutation(Ino::ROOT, file, action)]))
                }
                (5, _) => world.run(rename(directory, to, false)),
                (6, _) => {
                    let other = path(if random.one_in(4) { other } else { to });
                    world.act(
                        directory,
                        EditAction::Exchange {
                            other_base: Ino::ROOT,
                            other,
                        },
                    )
                }
                (7, _) if random.one_in(2) => world.run(discard(directory)),
                (7, _) => world.run(restore(directory, None)),
                _ => {
                    world.wait(DRAFT_MS * random.below(2) as u64);
                    let change = if random.one_in(2) {
                        VersionChange::Suspend
                    } else {
                        VersionChange::Enable
                    };
                    world.change(["/v", "/w"][random.below(2)], change)
                }
            };
            assert!(
                !matches!(result, Err(ErrorCode::Conflict)),
                "step {step} of kind {kind}"
            );
            successes[kind] += usize::from(result.is_ok());
            world.machine.check();
            let found = world.permanent_versions();
            assert!(
                known.iter().all(|(id, content)| found.get(id) == Some(content)),
                "step {step} of kind {kind}"
            );
            known = found;
        }
    }
    assert!(successes.iter().all(|count| *count > 0), "{successes:?}");
}

#[test]
fn a_file_with_many_extents_can_be_written_up_to_the_limit() {
    let mut world = World::ordinary();
    world.compose_largest_copy("/large");
    let (large, length) = (world.ino("/large"), COPY_EXTENTS_MAX as u64);
    world.put("/f", b"x").unwrap();
    let grow = |world: &mut World, at: &str, range: std::ops::Range<u64>| {
        for offset in range.step_by(1000) {
            world.act(at, posix::share(large, 0, offset, 1000)).unwrap();
        }
    };
    grow(&mut world, "/f", 0..2 * length);
    world.run(rename("/f", "/v/f", false)).unwrap();
    world.write("/v/f", b"y", None).unwrap();
    assert!(
        world
            .history("/v/f")
            .iter()
            .map(|content| &content[..2])
            .eq(["yx", "xx"])
    );
    let old = read::open(&world.machine.rows, None, &world.stored_at("/v/f", world.ids()[1].1));
    assert_eq!(old.unwrap().place.inode.file().unwrap().extents, 2 * length);

    grow(&mut world, "/v/f", 2 * length..VERSION_EXTENTS_MAX as u64 + 1);
    world.wait(DRAFT_MS);
    assert_eq!(world.growth_left("/v/f", false), None);
    assert_eq!(world.write("/v/f", b"z", None), Err(ErrorCode::LimitExceeded));
}

#[test]
fn the_forecast_for_a_write_includes_its_old_version() {
    let mut world = World::ordinary();
    world.put("/v/f", b"123").unwrap();
    world.set_quota("/v", 5);
    assert_eq!(
        [false, true].map(|overwrites| world.growth_left("/v/f", overwrites)),
        [None; 2]
    );
    assert_eq!(world.write("/v/f", b"4", None), Err(ErrorCode::QuotaExceeded));
    world.set_quota("/v", 8);
    assert_eq!(
        [false, true].map(|overwrites| world.growth_left("/v/f", overwrites)),
        [Some(2); 2]
    );
    world.write("/v/f", b"4", None).unwrap();
    assert_eq!(
        [false, true].map(|overwrites| world.growth_left("/v/f", overwrites)),
        [Some(2), Some(u64::MAX)]
    );
    // A buffered write would arrive after the draft has ended.
    world.wait(DRAFT_MS - 5000);
    assert_eq!(world.growth_left("/v/f", true), None);
}

#[test]
fn the_trash_keeps_what_suspended_versioning_does_not() {
    let mut world = World::ordinary();
    world.change("/v", VersionChange::Suspend).unwrap();
    for removal in [EditAction::MoveToTrash, EditAction::Version(VersionAction::AddMarker)] {
        world.put("/v/d/f", b"only").unwrap();
        world.act("/v/d/f", removal).unwrap();
        assert_eq!(world.history("/v/d/f"), ["-"]);
        world.run(restore("/v/d/f", None)).unwrap();
        assert_eq!(world.history("/v/d/f"), ["only"]);
    }
    let directory = world.ino("/v/d");
    world.run(discard("/v/d")).unwrap();
    world.run(restore("/v/d", None)).unwrap();
    assert_eq!(
        (world.ino("/v/d"), world.history("/v/d/f")),
        (directory, vec!["only".to_owned()])
    );

    world.change("/v", VersionChange::Enable).unwrap();
    world.put("/v/d/f", b"numbered").unwrap();
    let archived = world.stored_at("/v/d/f", VersionId::Null).to_string();
    world.change("/v", VersionChange::Suspend).unwrap();
    world.put("/v/d/f", b"null").unwrap();
    assert_eq!(world.history("/v/d/f"), ["null", "numbered"]);
    world.use_key("guest");
    assert_eq!(world.run(restore(&archived, Some("/v/d/g"))), Err(ErrorCode::NotFound));
    world.use_key("writer");
    world.run(restore(&archived, Some("/v/d/g"))).unwrap();
    assert_eq!(world.history("/v/d/g"), ["only"]);
}

#[test]
fn a_delete_marker_can_bypass_the_trash_but_keeps_numbered_versions() {
    let mut world = World::ordinary();
    world.change("/v", VersionChange::Suspend).unwrap();
    for file in ["/v/current", "/v/old"] {
        world.put(file, b"null").unwrap();
    }
    world.change("/v", VersionChange::Enable).unwrap();
    world.put("/v/old", b"numbered").unwrap();
    world.change("/v", VersionChange::Suspend).unwrap();
    for file in ["/v/current", "/v/old"] {
        world
            .act(file, EditAction::Version(VersionAction::AddMarkerWithoutTrash))
            .unwrap();
    }
    assert_eq!(world.history("/v/current"), ["-"]);
    assert_eq!(world.history("/v/old"), ["-", "numbered"]);
    assert_eq!(key::get(&world.machine.rows, &key::TrashTotalKey).unwrap(), None);
}

#[test]
fn a_copy_neither_has_nor_needs_room_for_old_versions() {
    let mut world = World::ordinary();
    for (at, bytes) in [
        ("/v/d/secret", "secret"),
        ("/v/f", "old"),
        ("/v/f", "new"),
        ("/p/.versions/plain", "x"),
    ] {
        world.put(at, bytes.as_bytes()).unwrap();
    }
    world.run(remove("/v/d/secret", false)).unwrap();
    world.run(rename("/v", "/p/v", false)).unwrap();
    world.run(mkdir("/shared")).unwrap();
    world.set_quota("/shared", 4);
    let mut step = TreeCopy::Begin {
        source: path("/p"),
        to: path("/shared/p"),
        parents: false,
        keep_times: false,
    };
    loop {
        let Ok(Outcome::TreeCopied(progress)) = world.run(ClientCommand::CopyTree(step)) else {
            panic!("the copy has failed")
        };
        world.machine.check();
        if progress.entry.is_some() {
            break;
        }
        step = TreeCopy::GoOn {
            copy: progress.copy,
            generation: progress.generation,
            limit: 1,
        };
    }
    let keys = read::key_listing::list(&world.machine.rows, &path("/shared/p"), &KeyQuery::default(), UNLIMITED);
    let keys = keys.unwrap().keys.into_iter().map(|listed| listed.key);
    assert_eq!(Vec::from_iter(keys), [".versions/plain", "v/f"]);
}

#[test]
fn a_file_beyond_that_limit_is_truncated_in_steps_and_the_trash_keeps_it() {
    use gabion_protocol::messages::master::{Change, FileChange};

    let mut world = World::new();
    world.reach(6);
    world.compose_largest_copy("/large");
    world.put("/f", b"first").unwrap();
    let (large, file) = (world.ino("/large"), world.ino("/f"));
    // There is a hole before each of these ranges.
    for number in 0..=VERSION_EXTENTS_MAX as u64 / 1000 {
        world
            .act("/f", posix::share(large, 0, 10 + 1001 * number, 1000))
            .unwrap();
    }
    let (content, mut lengths) = (world.read(&path("/f")), Vec::new());
    while lengths.last() != Some(&0) {
        let (lease, what) = (None, Change::Truncate { length: 0 });
        let outcome = world.run(ClientCommand::ChangeFile(FileChange { file, lease, what }));
        let Ok(Outcome::Truncated { length }) = outcome else {
            panic!("{outcome:?}")
        };
        lengths.push(length);
        if lengths.len() == 2 {
            assert!(
                world.read(&path("/f")) == content,
                "the file was cut before it was copied"
            );
            world.machine.check();
        }
    }
    world.machine.check();
    assert_eq!(key::get(&world.machine.rows, &key::TruncationKey(file)).unwrap(), None);
    let trash = read::trash_below(&world.machine.rows, &path("/f"), None, 9).unwrap();
    assert_eq!(trash.entries.len(), 1);
    let what = TrashRef::Ino(trash.entries[0].id.ino);
    let to = Some(path("/back"));
    world.run(ClientCommand::Restore { what, to }).unwrap();
    assert!(world.read(&path("/back")) == content, "the copy differs");
}
