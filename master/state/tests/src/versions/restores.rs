//! What a restore needs from the masters: the permissions of removed directories, the entries inside a directory in the trash,
//! and the right to read the history of one's own directory.

use gabion_protocol::access::history_path;
use gabion_protocol::limits::VERSIONED_MOVE_ENTRIES_MAX;
use gabion_protocol::messages::master::{AttributeChange, KeptIn, KeyChange};

use super::*;

impl World {
    fn for_restores() -> Self {
        let (mut world, level) = (Self::new(), 5);
        let early = Command::ChangeKeys {
            by: identity("root"),
            change: grant_history("/v/d"),
            event: events::note("A", "b", 1),
        };
        assert!(world.machine.apply(&early).0.is_err(), "the level is too low");
        world.machine.apply(&Command::SetLevel { level }).0.unwrap();
        world
    }

    /// Creates a directory with the file `f`, a millisecond after everything before.
    fn home(&mut self, at: &str, mode: u32, owner: &str) -> i64 {
        self.wall_ms += 1;
        let mut options = ChangeOptions::default();
        let (owner, group) = (Some(owner.to_owned()), None);
        options.attributes.changes.push(AttributeChange::Owner { owner, group });
        self.edit(
            at,
            EditAction::Mkdir {
                parents: true,
                mode: mode.into(),
            },
            options,
        )
        .unwrap();
        self.put(&format!("{at}/f"), at.as_bytes()).unwrap();
        self.wall_ms
    }

    /// Removes such a directory as a program in a mount does.
    fn remove_home(&mut self, at: &str) {
        self.wall_ms += 1;
        self.act(&format!("{at}/f"), EditAction::MoveToTrash).unwrap();
        self.act(at, EditAction::Remove).unwrap();
    }

    fn former(&self, at: &str, kept_in: KeptIn, at_ms: i64) -> Option<(u32, String)> {
        let found = read::former_directories::find(&self.machine.rows, &path(at), kept_in, at_ms).ok()?;
        Some((found.entry.mode, found.attributes.owner))
    }

    fn restore_within(&mut self, at: &str, to: &str) -> Result<Outcome, ErrorCode> {
        let what = TrashRef::Within {
            path: path(at),
            at_ms: None,
        };
        self.run(ClientCommand::Restore {
            what,
            to: Some(path(to)),
        })
    }

    /// Restores the directory `source` in steps.
    fn restore_in_parts(&mut self, source: Ino, to: &str) -> Result<(), ErrorCode> {
        for _ in 0..40 {
            let outcome = self.act(to, EditAction::Version(VersionAction::RestorePart { source }))?;
            self.machine.check();
            if outcome != Outcome::Done {
                return Ok(());
            }
        }
        panic!("the restore does not end")
    }

    fn permissions(&self, at: &str) -> Option<(u32, String)> {
        let found = read::metadata::stat(&self.machine.rows, Ino::ROOT, &path(at), &AttributeFilter::All).ok()?;
        assert_eq!(found.attributes.extended, []);
        Some((found.entry.mode, found.attributes.owner))
    }

    pub(super) fn snapshot(&mut self, at: &str) {
        let (path, name) = (path(at), "s".to_owned());
        self.run(ClientCommand::CreateSnapshot { path, name }).unwrap();
    }

    /// Returns whether the key `guest` can open `at`, and find it again by its handle.
    fn guest_reads(&self, at: &FsPath) -> bool {
        self.machine.read_as("guest", |rows| {
            let opened = read::open(rows, None, at);
            assert_eq!(opened.is_ok(), read::stat(rows, at).is_ok(), "{at}");
            opened.is_ok_and(|opened| read::open(rows, Some(opened.handle.base), &opened.handle.path).is_ok())
        })
    }
}

fn grant_history(at: &str) -> KeyChange {
    grant("guest", history_path(&path(at)).unwrap().as_str(), Right::Read)
}

fn owned(mode: u32, owner: &str) -> Option<(u32, String)> {
    Some((mode, owner.to_owned()))
}

#[test]
fn the_trash_knows_each_directory_of_a_path_until_its_files_expire() {
    let mut world = World::for_restores();
    let first = world.home("/h", 0o700, "ann");
    world.remove_home("/h");
    let second = world.home("/h", 0o750, "bob");
    world.run(discard("/h")).unwrap();
    let third = world.home("/h", 0o711, "eve");
    world.remove_home("/h");
    let found = [first, second, third].map(|at_ms| world.former("/h", KeptIn::Trash, at_ms));
    assert_eq!(found, [owned(0o700, "ann"), owned(0o750, "bob"), owned(0o711, "eve")]);
    world.machine.check();
    world.wait(TRASH_MS - 1);
    assert_eq!(world.former("/h", KeptIn::Trash, first), found[0]);
    world.wait(1);
    assert_eq!(world.former("/h", KeptIn::Trash, first), None);
    world.machine.check();
}

#[test]
fn old_versions_come_back_into_a_directory_as_private_as_before() {
    let mut world = World::for_restores();
    world.change("/v", VersionChange::Enable).unwrap();
    let first = world.home("/v/h", 0o700, "ann");
    world.home("/v/h/below", 0o750, "bob");
    for file in ["/v/h/f", "/v/h/below/f"] {
        world.run(discard(file)).unwrap();
    }
    world.run(remove("/v/h", true)).unwrap();
    world.wait(2 * TRASH_MS);
    assert_eq!(world.former("/v/h/below", KeptIn::Versions, first), owned(0o750, "bob"));

    let marker = world.list(KeyQuery::default(), UNLIMITED).remove(0);
    world
        .delete("/v/h/below/f", VersionId::Number(marker.number()), false)
        .unwrap();
    for (at, mode, owner) in [("/v/h", 0o700, "ann"), ("/v/h/below", 0o750, "bob")] {
        assert_eq!(world.permissions(at), owned(mode, owner));
    }

    // A later directory of the same name must not lend its permissions to the older files.
    world.remove_home("/v/h/below");
    let second = world.home("/v/h/below", 0o777, "eve");
    assert_eq!(world.former("/v/h/below", KeptIn::Versions, first), owned(0o750, "bob"));
    assert_eq!(
        world.former("/v/h/below", KeptIn::Versions, second),
        owned(0o777, "eve")
    );
    world.remove_home("/v/h/below");
    assert_eq!(world.former("/v/h/below", KeptIn::Versions, first), owned(0o750, "bob"));

    // Periods that are no longer told apart get only the access that all of them gave.
    let modes = (0..17).map(|number| 0o740 + number % 2);
    let periods = Vec::from_iter(modes.map(|mode| {
        let at_ms = world.home("/v/h/below", mode, "eve");
        world.remove_home("/v/h/below");
        (at_ms, mode)
    }));
    for (at_ms, mode) in &periods[1..] {
        assert_eq!(
            world.former("/v/h/below", KeptIn::Versions, *at_ms),
            owned(*mode, "eve")
        );
    }
    assert_eq!(world.former("/v/h/below", KeptIn::Versions, first), owned(0o700, ""));
    world.machine.check();
}

#[test]
fn a_large_tree_returns_from_the_trash_into_a_versioned_directory() {
    let mut world = World::for_restores();
    world.change("/v", VersionChange::Enable).unwrap();
    world.home("/t", 0o700, "ann");
    world.home("/t/flat", 0o750, "bob");
    let files = world.fill("/t/flat", VERSIONED_MOVE_ENTRIES_MAX);
    let (source, file) = (world.ino("/t"), world.ino("/t/f"));
    world.act("/t/flat/link", EditAction::HardLink { file }).unwrap();
    world.run(discard("/t")).unwrap();
    assert_eq!(world.run(restore("/t", Some("/v/t"))), Err(ErrorCode::Versioned));
    world.run(mkdir("/v/d")).unwrap();
    world.use_key("guest");
    assert_eq!(world.restore_in_parts(source, "/v/d/t"), Err(ErrorCode::NotFound));
    world.use_key("writer");
    world
        .act("/v/t", EditAction::Version(VersionAction::RestorePart { source }))
        .unwrap();
    for again in ["/v/t", "/v/t/t"] {
        assert_eq!(world.run(restore("/t", Some(again))), Err(ErrorCode::Versioned));
    }
    world.restore_in_parts(source, "/v/t/t").unwrap();
    assert!(files.iter().all(|file| world.exists(&format!("/v{file}"))));
    assert!(world.ids().iter().all(|(_, id)| *id != VersionId::Null));
    assert_eq!(["/v/t/f", "/v/t/flat/link"].map(|at| world.ino(at)), [file; 2]);
    assert_eq!(
        ["/v/t", "/v/t/flat"].map(|at| world.permissions(at)),
        [owned(0o700, "ann"), owned(0o750, "bob")]
    );
    assert_eq!(world.run(restore("/t", None)), Err(ErrorCode::NotFound));
    assert_eq!(
        world.restore_in_parts(world.ino("/v/t"), "/live"),
        Err(ErrorCode::NotFound)
    );
}

#[test]
fn a_merge_from_the_trash_replaces_nothing_and_makes_directories_private_again() {
    let mut world = World::for_restores();
    for home in ["/t", "/t/.versions", "/t/both", "/t/old"] {
        world.home(home, 0o700, "ann");
    }
    world.put("/t/both/old", b"old").unwrap();
    let source = world.ino("/t");
    world.run(discard("/t")).unwrap();
    world.put("/t/both/f", b"new").unwrap();
    world.change("/t", VersionChange::Enable).unwrap();
    let (name, value) = ("s3.policy".to_owned(), Vec::new());
    world
        .update(
            "/t",
            vec![AttributeChange::Set {
                name: name.clone(),
                value,
            }],
        )
        .unwrap();
    assert_eq!(world.restore_in_parts(source, "/t"), Err(ErrorCode::Exists));
    world.update("/t", vec![AttributeChange::Remove { name }]).unwrap();
    world.restore_in_parts(source, "/t").unwrap();
    for (at, bytes) in [
        ("/t/f", "/t"),
        ("/t/both/f", "new"),
        ("/t/both/old", "old"),
        ("/t/old/f", "/t/old"),
    ] {
        assert_eq!(world.read(&path(at)), bytes.as_bytes());
    }
    assert_eq!(world.permissions("/t/both"), owned(0o700, "ann"));
    assert_eq!(entry(Ok(world.restore_within("/t", "/rest").unwrap())).children, 4);
    assert_eq!(world.read(&path("/rest/both/f")), b"/t/both");
    assert_eq!(world.read(&path("/rest/.versions/f")), b"/t/.versions");
    assert_eq!(world.permissions("/rest/both"), owned(0o700, "ann"));
}

#[test]
fn the_trash_lists_each_empty_directory_that_a_mount_has_removed() {
    let mut world = World::for_restores();
    let all = Vec::from_iter((100..250).map(|number| format!("/v/{number}")));
    for at in all.iter().chain(&all).map(String::as_str).chain(["/va"]) {
        world.run(mkdir(at)).unwrap();
        let removal = posix::mutation(Ino::ROOT, at, EditAction::Remove);
        world.run(ClientCommand::Mutate(vec![removal])).unwrap();
    }
    let (mut listed, mut more) = (Vec::<String>::new(), true);
    while more {
        let after = listed.last().map(|last| path(last));
        let (page, has_more) =
            read::former_directories::list(&world.machine.rows, &path("/v"), 0, after.as_ref()).unwrap();
        listed.extend(page.into_iter().map(|removed| removed.path.to_string()));
        more = has_more;
    }
    assert_eq!(listed, all);
    world.machine.read_as("guest", |rows| {
        assert!(read::former_directories::list(rows, &path("/v"), 0, None).is_err());
        let before_its_own = path("/a");
        let own = read::former_directories::list(rows, &path("/v/d"), 0, Some(&before_its_own));
        assert_eq!(own.unwrap().0, []);
    });
}

#[test]
fn after_the_upgrade_a_deleted_directory_is_remembered_only_for_its_files() {
    let mut world = World::new();
    world.reach(6);
    let at_ms = world.home("/h", 0o750, "ann");
    world.remove_home("/h");
    world.run(mkdir("/empty")).unwrap();
    let removal = posix::mutation(Ino::ROOT, "/empty", EditAction::Remove);
    world.run(ClientCommand::Mutate(vec![removal])).unwrap();
    let found = ["/h", "/empty"].map(|at| world.former(at, KeptIn::Trash, at_ms));
    assert_eq!(found, [owned(0o750, "ann"), None]);
}

#[test]
fn an_entry_can_leave_a_directory_in_the_trash() {
    let mut world = World::for_restores();
    for home in ["/t/a", "/t/a/b", "/t/c"] {
        world.home(home, 0o700, "ann");
    }
    let file = world.ino("/t/c/f");
    world.act("/t/a/link", EditAction::HardLink { file }).unwrap();
    world.snapshot("/");
    world.run(discard("/t")).unwrap();
    let refusal = read::trashed(&world.machine.rows, &TrashRef::Path(path("/t/a/f"))).unwrap_err();
    assert!(refusal.to_string().contains("the directory /t,"), "{refusal}");
    for (from, to) in [("/t/a/none", "/none"), ("/t/a/f", "/t/a/f")] {
        assert_eq!(world.restore_within(from, to), Err(ErrorCode::NotFound), "{from}");
    }
    for (from, to, read) in [("/t/a/f", "/f", "/f"), ("/t/a/b", "/b", "/b/f"), ("/t/c", "/c", "/c/f")] {
        world.restore_within(from, to).unwrap();
        assert_eq!(world.read(&path(read)), from.trim_end_matches("/f").as_bytes());
        world.machine.check();
    }
    assert_eq!(entry(Ok(world.restore_within("/t/a/link", "/link").unwrap())).ino, file);
    assert_eq!(entry(Ok(world.restore_within("/t", "/t").unwrap())).children, 1);
    assert_eq!(world.read(&path("/.snapshot/s/t/a/b/f")), b"/t/a/b");
    let (older, newer) = (path("/.snapshot/s/t/a"), path("/t/a"));
    let changes = read::about_snapshots::diff(&world.machine.rows, &older, &newer, None, usize::MAX).unwrap();
    assert_eq!(changes.entries.iter().filter(|(_, now)| now.is_none()).count(), 3);
    world.machine.check();
}

#[test]
fn a_history_grant_opens_the_past_of_one_directory_and_nothing_else() {
    let mut world = World::for_restores();
    world.change("/v", VersionChange::Enable).unwrap();
    for home in ["/v/d", "/v/dd", "/.versions/v/d"] {
        world.home(home, 0o700, "ann");
    }
    let target = "../dd/f".to_owned();
    world.act("/v/d/out", EditAction::Symlink { target }).unwrap();
    world.snapshot("/");
    world.snapshot("/v");
    let [own, foreign] = ["/v/d/f", "/v/dd/f"].map(|at| {
        world.put(at, b"new").unwrap();
        let versions = world.list(KeyQuery::default(), UNLIMITED);
        let old = versions
            .iter()
            .rfind(|version| at.ends_with(&format!("/{}", version.key)))
            .unwrap();
        world.stored_at(at, VersionId::Number(old.number()))
    });
    let past = [own.clone(), path("/v/.snapshot/s/d/f"), path("/.snapshot/s/v/d/f")];
    let sees = |world: &World| {
        world.machine.read_as("guest", |rows| {
            let versions = |at| read::versions::list(rows, &path(at), &KeyQuery::default(), UNLIMITED).is_ok();
            assert!(!versions("/v") && !versions("/v/dd"));
            let snapshots = read::snapshots(rows, None, None, 9).unwrap().snapshots;
            assert!(snapshots.iter().all(|snapshot| snapshot.files == 2), "{snapshots:?}");
            (
                past.each_ref().map(|at| world.guest_reads(at)),
                versions("/v/d"),
                snapshots.len(),
            )
        })
    };
    assert_eq!(sees(&world), ([false; 3], false, 0));

    world.machine.change_keys(grant_history("/v/d"));
    assert_eq!(sees(&world), ([true; 3], true, 2));
    assert!(!world.guest_reads(&foreign));
    for at in [
        "/v/.snapshot",
        "/v/.snapshot/s",
        "/v/.snapshot/s/dd/f",
        "/v/.snapshot/s/d/out",
        "/v/.versions",
        "/.snapshot/s/v",
        "/.versions/v/d/f",
        "/.snapshot/s/.versions/v/d/f",
    ] {
        world.machine.read_as("guest", |rows| {
            assert!(
                read::open(rows, None, &path(at)).is_err() && read_entries(rows, &path(at), None, 9).is_err(),
                "{at}"
            );
        });
    }
    world.use_key("guest");
    let sources = vec![own.clone()];
    world.act("/v/d/f", EditAction::Compose { sources }).unwrap();
    assert_eq!(world.read(&path("/v/d/f")), b"/v/d");
    assert!(world.run(remove(own.as_str(), false)).is_err());

    let names = vec!["guest".to_owned()];
    world.machine.change_keys(KeyChange::Withdraw {
        names,
        path: path("/v/d"),
    });
    world.machine.change_keys(grant("guest", "/v/d", Right::Write));
    assert_eq!(sees(&world), ([false; 3], false, 0));
}

#[test]
fn only_a_history_grant_reaches_into_a_parent_in_the_trash() {
    let mut world = World::for_restores();
    world.home("/v/d", 0o700, "ann");
    world.home("/v/dd", 0o700, "bob");
    world.run(discard("/v")).unwrap();
    world
        .act(
            "/v/d",
            EditAction::Mkdir {
                parents: true,
                mode: 0o700.into(),
            },
        )
        .unwrap();
    world.use_key("guest");
    assert_eq!(world.restore_within("/v/d/f", "/v/d/f"), Err(ErrorCode::NotFound));
    world.machine.change_keys(grant_history("/v/d"));
    assert_eq!(world.restore_within("/v/dd/f", "/v/d/f"), Err(ErrorCode::NotFound));
    world.restore_within("/v/d/f", "/v/d/f").unwrap();
}

#[test]
fn directories_that_differ_only_in_an_attribute_are_remembered_apart() {
    let mut world = World::upgraded();
    let mut times = Vec::new();
    for value in [b"1", b"2", b"3"] {
        world.put("/v/d/f", value).unwrap();
        let (name, value) = ("security.NTACL".to_owned(), value.to_vec());
        let set = AttributeChange::Set {
            name,
            value: value.clone(),
        };
        world.update("/v/d", vec![set]).unwrap();
        times.push((world.wall_ms, value));
        world.wall_ms += 1000;
        for at in ["/v/d/f", "/v/d"] {
            world.act(at, EditAction::Remove).unwrap();
        }
        world.wall_ms += 1000;
    }
    for (at_ms, value) in times {
        let found =
            read::former_directories::find(&world.machine.rows, &path("/v/d"), KeptIn::Versions, at_ms).unwrap();
        assert_eq!(found.attributes.extended, [("security.NTACL".to_owned(), value)]);
    }
}

#[test]
fn an_inode_tells_the_removals_of_one_millisecond_apart() {
    let mut world = World::new();
    world.reach(6);
    world.run(mkdir("/v/d")).unwrap();
    let files = [b"1", b"2"].map(|content| {
        world.put("/v/d/f", content).unwrap();
        world.ino("/v/d/f")
    });
    let directory = world.ino("/v/d");
    world.act("/v/d", EditAction::Trash { recursive: true }).unwrap();
    let through = |ino| {
        let path = path("/v/d/f");
        let found = read::trashed(&world.machine.rows, &TrashRef::Through { path, ino });
        found.ok().map(|found| found.id.ino)
    };
    assert_eq!(
        [files[0], files[1], directory, world.ino("/v")].map(through),
        [Some(files[0]), Some(files[1]), Some(files[1]), None]
    );
}

#[test]
fn a_history_waits_for_an_operator_once_its_directory_has_left_the_path() {
    let mut world = World::new();
    world.reach(6);
    world.change("/v", VersionChange::Enable).unwrap();
    world.run(mkdir("/p")).unwrap();
    // Each team leaves a snapshot and a version in `/v`, and a tree in the trash from `/p`.
    let work = |world: &mut World, team: &str| {
        for top in ["/v/d", "/p/d"] {
            world.home(top, 0o755, team);
            (0..2).for_each(|_| drop(world.put(&format!("{top}/{team}"), b"x").unwrap()));
        }
        let below = format!("/v/d/{team}-below");
        world.home(&below, 0o750, team);
        for at in [format!("{below}/f"), below] {
            world.run(remove(&at, false)).unwrap();
        }
        let (path, name) = (path("/v"), team.to_owned());
        world.run(ClientCommand::CreateSnapshot { path, name }).unwrap();
    };
    let leave = |world: &mut World, team: &str| {
        for at in [format!("/v/d/{team}").as_str(), "/v/d/f", "/v/d"] {
            world.run(remove(at, false)).unwrap();
        }
        world.act("/p", EditAction::Trash { recursive: true }).unwrap();
    };
    let swap = |world: &mut World, moves: [(&str, &str); 2]| {
        for (from, to) in moves {
            world.run(rename(from, to, false)).unwrap();
        }
    };
    work(&mut world, "earlier");
    leave(&mut world, "earlier");
    work(&mut world, "own");
    for at in ["/v/d", "/p/d"] {
        for change in [grant("guest", at, Right::Write), grant_history(at)] {
            world.machine.change_keys(change);
        }
    }
    swap(&mut world, [("/v/d", "/v/away"), ("/p", "/away")]);
    work(&mut world, "stranger");
    leave(&mut world, "stranger");
    swap(&mut world, [("/v/away", "/v/d"), ("/away", "/p")]);
    work(&mut world, "later");

    let traces = |world: &World, team: &str| {
        let (file, trashed) = (format!("/v/d/{team}"), path(&format!("/p/d/{team}")));
        let (_, oldest) = world.ids().into_iter().rfind(|(at, _)| *at == file).unwrap();
        let (listed, below) = (path("/v/d"), path(&format!("/v/d/{team}-below")));
        let within = TrashRef::Within {
            path: trashed,
            at_ms: None,
        };
        let ino = read::trashed(&world.machine.rows, &within).unwrap().id.ino;
        world.machine.read_as("guest", |rows| {
            [
                world.guest_reads(&path(&format!("/v/.snapshot/{team}/d/{team}"))),
                world.guest_reads(&path(&format!("/v/d/.snapshot/{team}/{team}"))),
                world.guest_reads(&world.stored_at(&file, oldest)),
                read::versions::list(rows, &listed, &KeyQuery::default(), UNLIMITED).is_ok(),
                read::former_directories::find(rows, &below, KeptIn::Versions, 0).is_ok(),
                read::inode(rows, ino).is_ok(),
            ]
        })
    };
    assert!(world.guest_reads(&path("/v/d/own")));
    assert_eq!(traces(&world, "stranger"), [false; 6]);
    for at in ["/v/d", "/p/d"] {
        world.machine.change_keys(grant_history(at));
    }
    for team in ["earlier", "own", "stranger", "later"] {
        assert_eq!(traces(&world, team), [true; 6], "{team}");
    }
    world.machine.check();
}

#[test]
fn a_grant_shows_nothing_that_an_earlier_directory_has_left() {
    for is_granted_first in [false, true] {
        let mut world = World::new();
        world.reach(6);
        // Each team leaves a deleted file, the permissions of a directory, and a file in the trash.
        let work = |world: &mut World, team: &str| {
            let [deleted, below] = ["deleted", team].map(|name| format!("/p/d/{name}"));
            world.put(&deleted, b"x").unwrap();
            world.home(&below, 0o750, team);
            let files = [world.ino(&deleted), world.ino(&format!("{below}/f"))];
            world.run(discard(&format!("{below}/f"))).unwrap();
            for at in [deleted, below] {
                world.run(remove(&at, true)).unwrap();
            }
            files
        };
        let shows = |world: &World, team: &str, files: [Ino; 2]| {
            world.machine.read_as("guest", |rows| {
                let below = path(&format!("/p/d/{team}"));
                let (removed, _) = read::former_directories::list(rows, &path("/p/d"), 0, None).unwrap();
                let [deleted, trashed] =
                    files.map(|ino| read::rights::check_right(rows, ino, &path("/"), Right::Read).is_ok());
                let is_remembered = read::former_directories::find(rows, &below, KeptIn::Trash, 0).is_ok();
                [
                    deleted,
                    trashed,
                    is_remembered,
                    removed.iter().any(|found| found.path == below),
                ]
            })
        };
        world.home("/p/d", 0o755, "earlier");
        let (earlier, inside) = (work(&mut world, "earlier"), world.ino("/p/d/f"));
        world.act("/p", EditAction::Trash { recursive: true }).unwrap();
        if is_granted_first {
            world.machine.change_keys(grant("guest", "/p/d", Right::Write));
            assert_eq!(shows(&world, "earlier", earlier), [false; 4]);
        }
        world.home("/p/d", 0o755, "own");
        world.machine.change_keys(grant("guest", "/p/d", Right::Write));
        let own = work(&mut world, "own");
        let reads_inside = world.machine.read_as("guest", |rows| read::inode(rows, inside).is_ok());
        assert_eq!(
            (
                reads_inside,
                shows(&world, "earlier", earlier),
                shows(&world, "own", own)
            ),
            (false, [false; 4], [true; 4]),
            "{is_granted_first}"
        );
        world.machine.check();
    }
}
