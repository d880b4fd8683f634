//! What a restore needs from the masters: the permissions of removed directories, the entries inside a directory in the trash,
//! and the right to read the history of one's own directory.

use gabion_protocol::access::history_path;
use gabion_protocol::messages::master::{AttributeChange, KeptIn, KeyChange};

use super::*;

impl World {
    fn for_restores() -> Self {
        let (mut world, level) = (Self::new(), Feature::TreeRestores.level());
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
        self.edit(at, EditAction::Mkdir { parents: true, mode }, options)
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

    fn snapshot(&mut self, at: &str) {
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
        let found = read::metadata::stat(&world.machine.rows, Ino::ROOT, &path(at), &AttributeFilter::All).unwrap();
        assert_eq!(Some((found.entry.mode, found.attributes.owner)), owned(mode, owner));
        assert_eq!(found.attributes.extended, []);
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
    assert_eq!(world.former("/v/h/below", KeptIn::Versions, first), None);
    world.machine.check();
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
    for (from, to) in [("/t/a/link", "/link"), ("/t/a/none", "/none"), ("/t/a/f", "/t/a/f")] {
        assert_eq!(world.restore_within(from, to), Err(ErrorCode::NotFound), "{from}");
    }
    for (from, to, read) in [("/t/a/f", "/f", "/f"), ("/t/a/b", "/b", "/b/f"), ("/t/c", "/c", "/c/f")] {
        world.restore_within(from, to).unwrap();
        assert_eq!(world.read(&path(read)), from.trim_end_matches("/f").as_bytes());
        world.machine.check();
    }
    assert_eq!(entry(Ok(world.restore_within("/t", "/t").unwrap())).children, 2);
    assert_eq!(world.read(&path("/.snapshot/s/t/a/b/f")), b"/t/a/b");
    let (older, newer) = (path("/.snapshot/s/t/a"), path("/t/a"));
    let changes = read::about_snapshots::diff(&world.machine.rows, &older, &newer, None, usize::MAX).unwrap();
    assert_eq!(changes.entries.iter().filter(|(_, now)| now.is_none()).count(), 2);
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
            assert!(snapshots.iter().all(|snapshot| snapshot.files + snapshot.bytes == 0));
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
                read::open(rows, None, &path(at)).is_err() && read::list(rows, &path(at), None, 9).is_err(),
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
                mode: 0o700,
            },
        )
        .unwrap();
    world.use_key("guest");
    assert_eq!(world.restore_within("/v/d/f", "/v/d/f"), Err(ErrorCode::NotFound));
    world.machine.change_keys(grant_history("/v/d"));
    assert_eq!(world.restore_within("/v/dd/f", "/v/d/f"), Err(ErrorCode::NotFound));
    world.restore_within("/v/d/f", "/v/d/f").unwrap();
}
