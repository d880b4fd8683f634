//! Renames of directories within, into and out of a versioned one.

use gabion_protocol::limits::VERSIONED_MOVE_ENTRIES_MAX as ENTRIES_MAX;
use gabion_protocol::messages::master::{AttributeChange, CopyFiles};

use super::*;

impl World {
    /// Creates `count` files in `directory`, and returns their paths.
    pub(super) fn fill(&mut self, directory: &str, count: usize) -> Vec<String> {
        self.put("/template", b"x").unwrap();
        let files = Vec::from_iter((0..count).map(|number| format!("{directory}/{number}")));
        for file in &files {
            let copy = CopyFiles {
                sources: vec![path("/template")],
                to: path(file),
                replace: false,
                parents: true,
                keep_time: false,
            };
            self.run(ClientCommand::Copy(copy)).unwrap();
        }
        files
    }

    /// Takes one step of a move, and returns whether it was the last.
    fn move_part(&mut self, source: Ino, to: &str) -> Result<bool, ErrorCode> {
        let step = EditAction::Version(VersionAction::MovePart { source, replace: false });
        Ok(self.act(to, step)? != Outcome::Done)
    }

    fn finish_move(&mut self, source: Ino, to: &str) {
        assert!(
            (0..40).any(|_| self.move_part(source, to).unwrap()),
            "the move does not end"
        );
        self.machine.check();
    }

    pub(super) fn exists(&self, at: &str) -> bool {
        read::stat(&self.machine.rows, &path(at)).is_ok()
    }

    pub(super) fn attributes(&self, at: &str) -> gabion_protocol::messages::master::Attributes {
        let found = read::metadata::stat(&self.machine.rows, Ino::ROOT, &path(at), &AttributeFilter::All);
        found.unwrap().attributes
    }
}

#[test]
fn a_small_tree_moves_in_one_step_and_its_versions_stay_at_their_keys() {
    let mut world = World::ordinary();
    for bytes in [b"1", b"2"] {
        world.put("/v/d/e/f", bytes).unwrap();
    }
    let (ids, inodes) = (world.ids(), ["/v/d", "/v/d/e/f"].map(|at| world.ino(at)));
    for (from, to) in [("/v/d", "/v/g"), ("/v/g", "/out"), ("/out", "/v/h")] {
        world.run(rename(from, to, false)).unwrap();
        world.machine.check();
    }
    assert_eq!(["/v/h", "/v/h/e/f"].map(|at| world.ino(at)), inodes);
    assert_eq!(
        Vec::from_iter(ids.iter().map(|(at, id)| world.read(&world.stored_at(at, *id)))),
        [b"2", b"1"]
    );
    assert_eq!(world.history("/v/d/e/f"), ["-", "2", "1"]);
    assert_eq!(world.history("/v/g/e/f"), ["-", "2"]);
    assert_eq!(world.history("/v/h/e/f"), ["2"]);
}

#[test]
fn the_limit_of_one_step_is_exact() {
    let mut world = World::ordinary();
    world.fill("/v/d", ENTRIES_MAX - 1);
    world.run(rename("/v/d", "/v/e", false)).unwrap();
    world.put("/v/e/more", b"x").unwrap();
    assert_eq!(world.run(rename("/v/e", "/v/f", false)), Err(ErrorCode::Versioned));
}

#[test]
fn a_large_tree_moves_in_steps_that_any_client_can_finish() {
    let mut world = World::ordinary();
    let mut files = [
        world.fill("/v/d/flat", ENTRIES_MAX + 1),
        world.fill("/v/d/a", 3),
        world.fill("/v/d/z", 3),
    ]
    .concat();
    let owner = AttributeChange::Owner {
        owner: Some("ann".to_owned()),
        group: None,
    };
    for directory in ["/v/d", "/v/d/flat"] {
        world.update(directory, vec![owner.clone()]).unwrap();
        world.set_quota(directory, 5000);
    }
    let (source, ids) = (world.ino("/v/d"), world.ids());
    let mut inodes = Vec::from_iter(files.iter().map(|file| world.ino(file)));
    let attributes = world.attributes("/v/d");

    for _ in 0..2 {
        assert_eq!(world.move_part(source, "/v/e"), Ok(false));
    }
    world.machine.check();
    assert_eq!(world.attributes("/v/e/flat"), attributes);
    world.use_key("writer");
    world.put("/v/d/0", b"x").unwrap();
    world.put("/v/e/0", b"earlier").unwrap();
    files.push("/v/d/0".to_owned());
    inodes.push(world.ino("/v/d/0"));
    assert_eq!(world.run(rename("/v/d", "/v/e/d", false)), Err(ErrorCode::Conflict));
    assert_eq!(world.run(rename("/v/d", "/v/e", false)), Err(ErrorCode::Versioned));
    assert!((0..10).any(|_| world.move_part(source, "/v/e").unwrap()));
    world.machine.check();

    assert_eq!(world.ino("/v/e"), source);
    assert_eq!(world.history("/v/e/0"), ["x", "earlier"]);
    assert!(read::stat(&world.machine.rows, &path("/v/d")).is_err());
    assert!(
        files
            .iter()
            .map(|file| world.ino(&file.replacen("/d/", "/e/", 1)))
            .eq(inodes)
    );
    assert!(ids.iter().all(|(at, id)| world.read(&world.stored_at(at, *id)) == b"x"));
    for directory in ["/v/e", "/v/e/flat"] {
        assert_eq!(world.attributes(directory), attributes);
        assert_eq!(
            read::quota(&world.machine.rows, &path(directory))
                .unwrap()
                .own
                .limits
                .bytes,
            Some(5000)
        );
    }
}

#[test]
fn a_move_in_steps_that_cannot_succeed_does_not_begin() {
    let mut world = World::ordinary();
    world.fill("/v/d", 3);
    for _ in 0..2 {
        world.put("/v/taken/f", b"x").unwrap();
    }
    let (source, before) = (world.ino("/v/d"), world.ids());
    assert_eq!(world.move_part(source, "/v/taken"), Err(ErrorCode::Exists));
    assert_eq!(world.move_part(source, "/v/d/below"), Err(ErrorCode::InvalidArgument));
    assert_eq!(world.move_part(world.ino("/v"), "/w"), Err(ErrorCode::Conflict));
    assert_eq!(
        world.move_part(world.ino("/v/.versions"), "/w"),
        Err(ErrorCode::ReadOnly)
    );
    let (name, value) = ("\0hidden:move".to_owned(), source.0.to_be_bytes().to_vec());
    assert!(
        world
            .update("/v/taken", vec![AttributeChange::Set { name, value }])
            .is_err()
    );
    world.use_key("guest");
    assert_eq!(
        world.move_part(world.ino("/v/taken"), "/v/d/stolen"),
        Err(ErrorCode::NotFound)
    );
    world.use_key("root");
    world.set_quota("/v", 7);
    assert_eq!(world.move_part(source, "/v/e"), Err(ErrorCode::QuotaExceeded));
    assert_eq!(world.ids(), before);
}

#[test]
fn a_move_ends_although_programs_create_moved_entries_again() {
    for to in ["/v/e", "/plain"] {
        let mut world = World::ordinary();
        for file in ["/v/d/a/deep/f", "/v/d/b", "/v/d/c/f"] {
            world.put(file, b"first").unwrap();
        }
        let source = world.ino("/v/d");
        let moved = world.ino("/v/d/a");
        assert_eq!(world.move_part(source, to), Ok(false));
        for file in ["/v/d/a/deep/f", "/v/d/a/new", "/v/d/b/f", "/v/d/c"] {
            world.put(file, b"again").unwrap();
        }
        world.finish_move(source, to);
        assert!(!world.exists("/v/d"));
        assert_eq!(world.ino(&format!("{to}/a")), moved);
        assert_eq!(world.attributes(&format!("{to}/a")).extended, []);
        let read = |below| world.read(&path(&format!("{to}/{below}")));
        assert_eq!(["b", "c/f"].map(read), [b"first"; 2]);
        assert_eq!(["a/new", "b.~1~/f", "c.~1~"].map(read), [b"again"; 3]);
        match to {
            "/v/e" => assert_eq!(world.history("/v/e/a/deep/f"), ["again", "first"]),
            _ => assert_eq!(["a/deep/f", "a/deep/f.~1~"].map(read), [b"first", b"again"]),
        }
    }
}

#[test]
fn a_move_leaves_only_a_locked_folder_behind() {
    let mut world = World::ordinary();
    world.change("/v", VersionChange::ObjectLock(None)).unwrap();
    for file in ["/v/d/a", "/v/d/m/folder/f", "/v/d/z"] {
        world.put(file, b"x").unwrap();
    }
    let (name, value) = ("s3.directory".to_owned(), Vec::new());
    world
        .update("/v/d/m/folder", vec![AttributeChange::Set { name, value }])
        .unwrap();
    world.change("/v/d/m/folder", VersionChange::LegalHold(true)).unwrap();
    let source = world.ino("/v/d");
    while !world.exists("/v/e/z") {
        assert_eq!(world.move_part(source, "/v/e"), Ok(false));
    }
    world.put("/v/d/m/folder/late", b"x").unwrap();
    world.finish_move(source, "/v/e");
    for file in ["a", "m/folder/f", "m/folder/late", "z"] {
        assert!(
            world.exists(&format!("/v/e/{file}")) && !world.exists(&format!("/v/d/{file}")),
            "{file}"
        );
    }
    assert_eq!(world.run(remove("/v/d/m/folder", false)), Err(ErrorCode::Retained));
}

#[test]
fn a_large_tree_with_snapshots_moves_and_loses_none() {
    let mut world = World::ordinary();
    world.fill("/v/d/flat", ENTRIES_MAX + 1);
    world.fill("/v/d/small", 1);
    for at in ["/v/d", "/v/d/flat", "/v/d/small"] {
        world.snapshot(at);
    }
    world.finish_move(world.ino("/v/d"), "/v/e");
    for file in [
        "/v/e/flat/0",
        "/v/e/small/.snapshot/s/0",
        "/v/d/.snapshot/s/small/0",
        "/v/d/flat/.snapshot/s/0",
    ] {
        assert_eq!(world.read(&path(file)), b"x", "{file}");
    }
    assert!(!world.exists("/v/d/flat/0"));

    world.snapshot("/v/e");
    world.finish_move(world.ino("/v/e"), "/v/f");
    assert_eq!(world.read(&path("/v/f/.snapshot/s/flat/0")), b"x");
    assert!(!world.exists("/v/e"));
}

#[test]
fn a_move_does_not_merge_a_private_directory_into_an_open_one() {
    let mut world = World::ordinary();
    world.put("/v/d/a", b"x").unwrap();
    let source = world.ino("/v/d");
    assert_eq!(world.move_part(source, "/v/e"), Ok(false));
    let private = EditAction::Mkdir {
        parents: false,
        mode: 0o700.into(),
    };
    world.act("/v/d/z", private).unwrap();
    for file in ["/v/d/z/secret", "/v/e/z/f", "/v/e/z.~1~/f"] {
        world.put(file, b"x").unwrap();
    }
    world.finish_move(source, "/v/e");
    assert!(world.exists("/v/e/z.~2~/secret"));
}

#[test]
fn a_directory_with_many_entries_keeps_its_inode() {
    let mut world = World::upgraded();
    let files = world.fill("/v/old/flat", ENTRIES_MAX + 100).len();
    let (top, flat) = (world.ino("/v/old"), world.ino("/v/old/flat"));
    world.finish_move(top, "/v/new");
    assert_eq!((world.ino("/v/new"), world.ino("/v/new/flat")), (top, flat));
    assert_eq!(world.ids().len(), 3 * files);
    world.machine.check();
}
