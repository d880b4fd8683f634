//! The rules that the model does not reach.

use gabion_protocol::limits::COPY_EXTENTS_MAX;
use gabion_protocol::messages::master::{
    AttributeChange, AuditQuery, Change, DefaultRetention, FileChange, LinkChange, QuotaChange, QuotaLimits,
    RetentionPeriod, TreeCopy, version_position,
};

use super::*;

fn versioned() -> World {
    let mut world = World::new();
    world.change("/v", VersionChange::Enable).unwrap();
    world
}

fn with_compliance() -> World {
    let mut world = versioned();
    let default = DefaultRetention {
        mode: RetentionMode::Compliance,
        period: RetentionPeriod::Days(2),
    };
    world.change("/v", VersionChange::ObjectLock(Some(default))).unwrap();
    world
}

impl World {
    /// Returns the path and the id of each version.
    pub(super) fn ids(&self) -> Vec<(String, VersionId)> {
        let all = self.list(KeyQuery::default(), UNLIMITED).into_iter();
        all.map(|listed| (format!("/v/{}", listed.key), VersionId::Number(listed.number())))
            .collect()
    }

    /// Creates `/one` with a single byte, and a file with as many extents as one command can copy.
    pub(super) fn compose_largest_copy(&mut self, at: &str) {
        self.put("/one", b"x").unwrap();
        for (to, source, count) in [("/many", "/one", 100), (at, "/many", COPY_EXTENTS_MAX / 100)] {
            let sources = vec![path(source); count];
            self.act(to, EditAction::Compose { sources }).unwrap();
        }
    }

    /// Checks the rows, and returns the content of each version. That of a delete marker is empty.
    fn contents(&self) -> Vec<String> {
        self.machine.check();
        let read = |(at, id): (String, _)| String::from_utf8(self.read(&self.stored_at(&at, id))).unwrap();
        self.ids().into_iter().map(read).collect()
    }
}

#[test]
fn not_even_an_operator_gets_around_a_lock() {
    use ErrorCode::{NotFound, ReadOnly, Retained, Versioned};
    let mut world = with_compliance();
    for (at, bytes) in [
        ("/v/d/f", "old"),
        ("/v/d/f", "new"),
        ("/tree/f", "x"),
        ("/trashed/f", "x"),
    ] {
        world.put(at, bytes.as_bytes()).unwrap();
    }
    world.run(discard("/trashed")).unwrap();
    world
        .act(
            "/link",
            EditAction::Symlink {
                target: "/v/.versions".to_owned(),
            },
        )
        .unwrap();
    let old = &world.stored_at("/v/d/f", world.ids()[1].1).to_string();
    let (file, current) = (world.ino(old), world.ino("/v/d/f"));
    let change = |what| {
        ClientCommand::ChangeFile(FileChange {
            file,
            lease: None,
            what,
        })
    };
    let mutate = |base, at, action| ClientCommand::Mutate(vec![posix::mutation(base, at, action)]);
    let exchange = |other| EditAction::Exchange {
        other_base: Ino::ROOT,
        other: path(other),
    };
    let copy = TreeCopy::Begin {
        source: path("/tree"),
        to: path("/v/t"),
        parents: false,
        keep_times: false,
    };
    for (op, code) in [
        (remove("/v", true), Versioned),
        (discard("/v"), Versioned),
        (remove("/v/d", true), Versioned),
        (discard("/v/d"), Versioned),
        (rename("/v/d", "/d", false), Versioned),
        (rename("/tree", "/v/t", false), Versioned),
        (restore("/trashed", Some("/v/t")), Versioned),
        (ClientCommand::CopyTree(copy), Versioned),
        (mutate(Ino::ROOT, "/v/d", exchange("/tree")), Versioned),
        (mutate(Ino::ROOT, "/h", EditAction::HardLink { file }), Versioned),
        (
            mutate(Ino::ROOT, "/h", EditAction::HardLink { file: current }),
            Versioned,
        ),
        (remove("/v/.versions", true), ReadOnly),
        (discard("/link/d"), ReadOnly),
        (remove(old, false), ReadOnly),
        (rename(old, "/f", false), ReadOnly),
        (rename("/tree/f", old, true), ReadOnly),
        (open(old, 1), ReadOnly),
        (mkdir("/v/.versions/x"), ReadOnly),
        (mutate(Ino::ROOT, "/tree/f", exchange(old)), ReadOnly),
        (mutate(file, "/", EditAction::Remove), NotFound),
        (change(Change::Truncate { length: 0 }), NotFound),
        (change(Change::SetReplicas { replicas: 1, from: 0 }), Retained),
    ] {
        assert_eq!(world.run(op.clone()), Err(code), "{op:?}");
    }
    world.run(rename("/v", "/tree/v", false)).unwrap();
    world.machine.check();
    assert_eq!(world.run(discard("/tree")), Err(Versioned));
    assert!(
        gabion_state::versions::compliance_until(&world.machine.rows, world.ino("/tree"))
            .unwrap()
            .is_some()
    );
    world.run(rename("/tree/v", "/v", false)).unwrap();
    assert_eq!(world.contents(), ["new", "old"]);
}

#[test]
fn a_directory_can_be_removed_once_its_last_version_has_expired() {
    let mut world = with_compliance();
    let shorter = retain(Some((RetentionMode::Compliance, world.wall_ms + 1000)), true);
    world.put("/staged", b"x").unwrap();
    let publish = EditAction::Rename {
        from_base: Ino::ROOT,
        from: path("/staged"),
        replace: true,
    };
    world.edit("/v/f", publish, shorter.into()).unwrap();
    world.run(remove("/v/f", false)).unwrap();
    assert!(
        read_entries(&world.machine.rows, &path("/v"), None, 1)
            .unwrap()
            .entries
            .is_empty()
    );
    assert_eq!(world.run(remove("/v", false)), Err(ErrorCode::NotEmpty));
    let ids = world.ids();
    world.wall_ms += 1000;
    for ms in [LAG_MS, 999, 1] {
        assert_eq!(world.delete("/v/f", ids[1].1, true), Err(ErrorCode::Retained));
        world.wait(ms);
    }
    for (at, id) in ids {
        world.delete(&at, id, false).unwrap();
    }
    for op in [discard("/v"), restore("/v", None), remove("/v", false)] {
        world.run(op).unwrap();
        world.machine.check();
    }
    world.wait(DAY_MS);
    assert!(
        world
            .machine
            .rows
            .0
            .keys()
            .all(|row| key::Kind::of(row) != Some(key::Kind::VersionedTree))
    );
}

#[test]
fn a_default_retention_protects_what_was_written_to_a_draft() {
    let mut world = with_compliance();
    world.put("/v/f", b"abc").unwrap();
    world.put("/source", b"123").unwrap();
    let source = world.ino("/source");
    for offset in 0..3 {
        world.act("/v/f", posix::share(source, offset, offset, 1)).unwrap();
    }
    assert_eq!(world.contents(), ["123", "abc"]);
    world.write("/v/f", b"x", None).unwrap();
    assert_eq!(world.contents(), ["x23", "123", "abc"]);

    let shorter = retain(Some((RetentionMode::Compliance, world.wall_ms + 1)), true);
    let append = posix::share(source, 0, 3, 1);
    assert_eq!(world.edit("/v/f", append, shorter.into()), Err(ErrorCode::Retained));
    world.run(rename("/v/f", "/v2", false)).unwrap();
    assert_eq!(world.contents(), ["", "x23", "123", "abc"]);
}

#[test]
fn a_version_keeps_its_s3_metadata() {
    const NAME: &str = "s3.meta.key";
    let set = |name: &str, value: u8| {
        let mut options = ChangeOptions::default();
        let (name, value) = (name.to_owned(), vec![value]);
        options.attributes.changes.push(AttributeChange::Set { name, value });
        options
    };
    let mut world = with_compliance();
    world.put("/staged", b"x").unwrap();
    world.edit("/staged", EditAction::Update, set(NAME, 0)).unwrap();
    let publish = EditAction::Rename {
        from_base: Ino::ROOT,
        from: path("/staged"),
        replace: true,
    };
    world.edit("/v/f", publish, set(NAME, 1)).unwrap();
    world.put("/v/g", b"y").unwrap();
    for (at, name) in [("/v/f", NAME), ("/v/f", "s3.tags"), ("/v/g", NAME)] {
        world.edit(at, EditAction::Update, set(name, 1)).unwrap();
    }
    assert_eq!(world.contents(), ["x", "y"]);

    let locked = world.ids()[0].1;
    world.edit("/v/f", EditAction::Update, set(NAME, 2)).unwrap();
    assert_eq!(world.contents(), ["x", "x", "y"]);
    let update = || EditAction::Version(VersionAction::Update(locked));
    assert_eq!(world.edit("/v/f", update(), set(NAME, 3)), Err(ErrorCode::ReadOnly));
    world.edit("/v/f", update(), set("s3.tags", 3)).unwrap();
    assert_eq!(world.delete("/v/f", locked, true), Err(ErrorCode::Retained));
    for (id, value) in [(Some(locked), 1_u8), (None, 2)] {
        let (_, found) = read::versions::find(&world.machine.rows, &path("/v/f"), id, &AttributeFilter::All).unwrap();
        assert_eq!(found.attribute(NAME).unwrap(), [value]);
    }
}

#[test]
fn emptying_a_file_with_many_extents_leaves_one_version() {
    let mut world = versioned();
    world.compose_largest_copy("/v/f");
    let (file, what) = (world.ino("/v/f"), Change::Truncate { length: 0 });
    let truncate = ClientCommand::ChangeFile(FileChange {
        file,
        lease: None,
        what,
    });
    assert_eq!(world.run(truncate), Ok(Outcome::Truncated { length: 0 }));
    assert_eq!(world.ids().len(), 2);
    world.machine.check();
}

#[test]
fn versioned_directories_do_not_nest() {
    let mut world = versioned();
    for at in ["/v/d", "/p", "/p/w", "/taken", "/taken/.versions"] {
        world.run(mkdir(at)).unwrap();
    }
    world.change("/p/w", VersionChange::Enable).unwrap();
    for at in ["/", "/v/d", "/p", "/taken"] {
        assert_eq!(
            world.change(at, VersionChange::Enable),
            Err(ErrorCode::Conflict),
            "{at}"
        );
    }
    assert_eq!(world.run(rename("/p", "/v/p", false)), Err(ErrorCode::Conflict));
}

#[test]
fn links_and_exchanges_lose_no_version() {
    let mut world = World::new();
    world.put("/v/a", b"linked").unwrap();
    world
        .act(
            "/other",
            EditAction::HardLink {
                file: world.ino("/v/a"),
            },
        )
        .unwrap();
    world.change("/v", VersionChange::Enable).unwrap();
    assert_eq!(world.write("/other", b"x", None), Err(ErrorCode::Versioned));
    world.put("/v/a", b"put").unwrap();
    world.write("/other", b"x", None).unwrap();
    world
        .act(
            "/v/a",
            EditAction::Exchange {
                other_base: Ino::ROOT,
                other: path("/other"),
            },
        )
        .unwrap();
    let symlink = LinkChange::Make {
        path: path("/v/a"),
        target: "t".to_owned(),
        replace: true,
        parents: false,
        modified_ms: None,
    };
    world.run(ClientCommand::Link(symlink)).unwrap();
    assert_eq!(world.contents(), ["", "xinked", "", "put", "linked"]);
}

#[test]
fn a_key_for_a_subdirectory_creates_versions_but_cannot_delete_them() {
    let mut world = versioned();
    world.put("/v/d/f", b"1").unwrap();
    world.use_key("guest");
    world.put("/v/d/f", b"2").unwrap();
    for (at, id) in world.ids() {
        assert_eq!(world.delete(&at, id, false), Err(ErrorCode::WrongRole));
    }
    assert_eq!(world.contents(), ["2", "1"]);
}

#[test]
fn a_write_that_a_quota_refuses_changes_no_version() {
    let mut world = versioned();
    world.put("/v/f", b"123").unwrap();
    let (before, change) = (
        world.ids(),
        QuotaChange::Set(QuotaLimits {
            bytes: Some(5),
            entries: None,
        }),
    );
    world
        .run(ClientCommand::SetQuota {
            path: path("/v"),
            change,
        })
        .unwrap();
    assert_eq!(world.write("/v/f", b"4", None), Err(ErrorCode::QuotaExceeded));
    assert_eq!(world.put("/v/f", b"456"), Err(ErrorCode::QuotaExceeded));
    assert_eq!(world.ids(), before);
    assert_eq!(world.contents(), ["123"]);
}

#[test]
fn a_full_quota_stops_no_removal() {
    let mut world = versioned();
    let marker = || EditAction::Version(VersionAction::AddMarker);
    let removals = [
        ("/v/a", EditAction::Remove),
        ("/v/b", EditAction::MoveToTrash),
        ("/v/c", marker()),
    ];
    for (at, _) in &removals {
        world.put(at, b"x").unwrap();
    }
    let change = QuotaChange::Set(QuotaLimits {
        bytes: Some(3),
        entries: Some(3),
    });
    world
        .run(ClientCommand::SetQuota {
            path: path("/v"),
            change,
        })
        .unwrap();
    for (at, action) in removals {
        world.act(at, action).unwrap();
        assert_eq!(world.act(at, marker()), Err(ErrorCode::QuotaExceeded));
    }
    assert_eq!(world.contents(), ["", "x", "", "x", "", "x"]);
}

#[test]
fn the_audit_trail_of_a_file_shows_its_deleted_versions() {
    let mut world = versioned();
    for bytes in [b"1", b"2"] {
        world.put("/v/d/f", bytes).unwrap();
    }
    for (at, id) in world.ids().into_iter().rev() {
        world.delete(&at, id, false).unwrap();
    }
    let query = AuditQuery {
        path: Some(path("/v/d/f")),
        ..AuditQuery::default()
    };
    let page = audit::page(&world.machine.rows, &query, world.wall_ms, usize::MAX).unwrap();
    let are_versions = page
        .records
        .iter()
        .map(|record| path("/v/.versions").holds(&record.entry.path));
    assert_eq!(Vec::from_iter(are_versions), [false, true, true]);
}

#[test]
fn a_name_that_cannot_be_versioned_can_be_renamed_but_not_lost() {
    let (mut world, long) = (World::new(), format!("/v/{}", "n".repeat(239)));
    world.put(&long, b"x").unwrap();
    world.change("/v", VersionChange::Enable).unwrap();
    for at in [long.as_str(), "/v/a\u{1}b", "/v/a\u{1}/b"] {
        assert_eq!(world.put(at, b"y"), Err(ErrorCode::InvalidPath));
    }
    assert_eq!(world.run(remove(&long, false)), Err(ErrorCode::InvalidPath));
    let longest = &long[..long.len() - 1];
    world.run(rename(&long, longest, false)).unwrap();
    world.put(longest, b"y").unwrap();
    assert_eq!(world.contents(), ["y", "x"]);
}

#[test]
fn a_file_that_is_too_large_to_copy_can_still_be_replaced() {
    let mut world = versioned();
    world.compose_largest_copy("/large");
    world
        .act("/large", posix::share(world.ino("/one"), 0, COPY_EXTENTS_MAX as u64, 1))
        .unwrap();
    world.run(rename("/large", "/v/f", false)).unwrap();
    assert_eq!(world.write("/v/f", b"y", None), Err(ErrorCode::LimitExceeded));
    assert_eq!(world.run(rename("/v/f", "/f", false)), Err(ErrorCode::LimitExceeded));
    world.put("/v/f", b"y").unwrap();
    assert_eq!(world.ids().len(), 2);
    world.machine.check();
}

#[test]
fn other_directories_keep_their_rows_and_replies() {
    let [plain, beside] = [ChangeOptions::default(), VersionChange::Enable.into()].map(|options| {
        let mut world = World::new();
        world.edit("/v", EditAction::Update, options).unwrap();
        let replies = [
            world.put("/u/f", b"1"),
            world.put("/u/f", b"2"),
            world.write("/u/f", b"3", None),
            world.run(discard("/u/f")),
        ];
        let own = InodeKey(world.ino("/v")).encode();
        world.machine.rows.0.retain(|row, _| {
            *row != own && !matches!(key::Kind::of(row), Some(key::Kind::VersionedTree | key::Kind::Reply))
        });
        (replies, world.machine.rows)
    });
    assert_eq!(plain, beside);
}

#[test]
fn a_page_reads_as_many_files_in_a_large_directory_as_in_a_small_one() {
    let [small, large] = [40, scaled(4000)].map(|keys| {
        let mut world = versioned();
        for number in 0..2 * keys {
            world
                .run(ClientCommand::CreateFile {
                    path: path(&format!("/v/{:06}", number / 2)),
                    options: options(),
                })
                .unwrap();
        }
        let after = Some(version_position(&format!("{:06}", keys / 2), 0));
        let (rows, query) = (
            Observed::new(&world.machine.rows),
            KeyQuery {
                after,
                limit: 10,
                ..KeyQuery::default()
            },
        );
        assert_eq!(
            read::versions::list(&rows, &path("/v"), &query, UNLIMITED)
                .unwrap()
                .versions
                .len(),
            10
        );
        let read = rows.take();
        (read.inodes.len(), read.entries.len())
    });
    assert_eq!(small, large);
}
