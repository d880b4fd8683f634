//! The locks of S3 keys that end in a slash, the age of objects, and the metadata that a write ends.

use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{AttributeChange, Computed, DirectoryUse, Metadata};

use super::*;

const FOLDER: &str = "/v/d/folder";
const MARKER: &str = "s3.directory";
const ENCODING: &str = "s3.header.content-encoding";

fn setting(name: &str) -> AttributeChange {
    AttributeChange::Set {
        name: name.to_owned(),
        value: Vec::new(),
    }
}

fn unmarking() -> AttributeChange {
    AttributeChange::Remove {
        name: MARKER.to_owned(),
    }
}

impl World {
    fn with_folder() -> Self {
        let mut world = Self::new();
        world.change("/v", VersionChange::Enable).unwrap();
        world.change("/v", VersionChange::ObjectLock(None)).unwrap();
        world.run(mkdir("/v/d")).unwrap();
        world.run(mkdir(FOLDER)).unwrap();
        world.update(FOLDER, vec![setting(MARKER)]).unwrap();
        world
    }

    pub(super) fn reach(&mut self, level: u32) {
        self.machine.apply(&Command::SetLevel { level }).0.unwrap();
    }

    pub(super) fn update(&mut self, at: &str, changes: Vec<AttributeChange>) -> Result<Outcome, ErrorCode> {
        let mut options = ChangeOptions::default();
        options.attributes.changes = changes;
        self.edit(at, EditAction::Update, options)
    }

    /// Tries to remove the tree `at`, with and without the trash.
    fn remove_tree(&mut self, at: &str) -> [Option<ErrorCode>; 2] {
        let recursive = true;
        [
            ClientCommand::MoveToTrash {
                path: path(at),
                recursive,
            },
            ClientCommand::Remove {
                path: path(at),
                recursive,
            },
        ]
        .map(|command| self.run(command).err())
    }
}

#[test]
fn a_locked_folder_stays_until_its_retention_ends() {
    let mut world = World::with_folder();
    let lock = retain(Some((RetentionMode::Compliance, world.wall_ms + 1000)), false);
    assert_eq!(world.change(FOLDER, lock), Err(ErrorCode::InvalidArgument));
    world.reach(5);
    assert_eq!(world.change("/v/d", lock), Err(ErrorCode::InvalidArgument));
    world.change(FOLDER, lock).unwrap();

    for at in [FOLDER, "/v/d", "/v"] {
        assert_eq!(world.remove_tree(at), [Some(ErrorCode::Retained); 2], "{at}");
    }
    world.run(mkdir("/other")).unwrap();
    for (from, to) in [(FOLDER, "/other"), ("/v/d", "/other"), ("/other", FOLDER)] {
        let rename = EditAction::Rename {
            from_base: Ino::ROOT,
            from: path(from),
            replace: true,
        };
        let exchange = EditAction::Exchange {
            other_base: Ino::ROOT,
            other: path(from),
        };
        for action in [rename, exchange] {
            assert_eq!(world.act(to, action), Err(ErrorCode::Retained), "{from}");
        }
    }
    let shorter = retain(Some((RetentionMode::Compliance, world.wall_ms + 1)), true);
    for changes in [
        vec![unmarking(), retain(None, true).into()],
        vec![setting("s3.meta.a")],
        vec![shorter.into()],
    ] {
        assert_eq!(world.update(FOLDER, changes), Err(ErrorCode::Retained));
    }
    world.update(FOLDER, vec![setting("s3.tags")]).unwrap();
    world.machine.check();

    world.wall_ms += 1001;
    world.wait(1001 + LAG_MS);
    assert_eq!(world.remove_tree("/v"), [None, Some(ErrorCode::NotFound)]);
    world.machine.check();
}

#[test]
fn only_a_manager_ends_the_lock_of_a_folder_early() {
    let mut world = World::with_folder();
    world.reach(5);
    let lock = retain(Some((RetentionMode::Governance, world.wall_ms + 1000)), false);
    let delete = |world: &mut World| world.update(FOLDER, vec![unmarking(), retain(None, true).into()]);
    world.use_key("writer");
    world.change(FOLDER, lock).unwrap();
    assert_eq!(delete(&mut world), Err(ErrorCode::WrongRole));
    world.change(FOLDER, VersionChange::LegalHold(true)).unwrap();
    world.use_key("manager");
    assert_eq!(delete(&mut world), Err(ErrorCode::Retained));
    world.change(FOLDER, VersionChange::LegalHold(false)).unwrap();
    delete(&mut world).unwrap();
    world.act(FOLDER, EditAction::Remove).unwrap();
}

#[test]
fn a_tree_that_is_too_large_to_search_for_locks_is_not_removed_in_one_step() {
    let mut world = World::with_folder();
    world.reach(5);
    for number in 0..BATCH_ROWS_MAX {
        world.run(mkdir(&format!("/v/d/{number}"))).unwrap();
    }
    assert_eq!(world.remove_tree("/v"), [Some(ErrorCode::Versioned); 2]);
}

#[test]
fn only_the_old_version_of_a_rewritten_object_keeps_the_encoding() {
    let mut world = World::with_folder();
    let rewrite = |world: &mut World| {
        world.write("/v/f", b"plain", Some(5)).unwrap();
        world.machine.check();
        let query = KeyQuery {
            attributes: AttributeFilter::Named(vec![ENCODING.to_owned()]),
            ..KeyQuery::default()
        };
        let versions = world.list(query, UNLIMITED).into_iter();
        Vec::from_iter(versions.map(|listed| listed.metadata.unwrap().attribute(ENCODING).is_some()))
    };
    world.put("/v/f", b"packed").unwrap();
    world.update("/v/f", vec![setting(ENCODING)]).unwrap();
    assert_eq!(
        rewrite(&mut world),
        [true, true],
        "older masters must compute the same rows"
    );
    world.reach(5);
    assert_eq!(rewrite(&mut world), [false, true, true]);
}

impl World {
    pub(super) fn stat(&self, at: &str, filter: &AttributeFilter) -> Metadata {
        read::metadata::stat(&self.machine.rows, Ino::ROOT, &path(at), filter).unwrap()
    }

    fn append(&mut self, at: &str, bytes: &[u8]) {
        let ranges = vec![ChangedRange {
            offset: self.stat(at, &AttributeFilter::None).entry.length,
            length: bytes.len() as u64,
            crc: Some(crc(bytes)),
        }];
        let write = RangeChanges {
            lease: None,
            chunk: Some(self.seal("/chunks", bytes).unwrap()),
            ranges,
            length: None,
        };
        self.act(at, EditAction::Write(write)).unwrap();
    }

    /// Returns the age of the entry `at` in days, as a client sees it whose clock agrees with the leader's.
    fn days_old(&self, at: &str) -> i64 {
        let found = self.stat(at, &AttributeFilter::computed::<&str>(&[Computed::Age], []));
        (self.wall_ms - found.arrived_ms(self.wall_ms)) / DAY_MS as i64
    }

    fn pass_days(&mut self, days: u64) {
        self.wall_ms += (days * DAY_MS) as i64;
        self.wait(days * DAY_MS);
    }

    fn rename(&mut self, from: &str, to: &str) {
        let (from, to, replace) = (path(from), path(to), false);
        self.run(ClientCommand::Rename { from, to, replace }).unwrap();
    }
}

fn holding(name: &str, value: &str) -> AttributeChange {
    AttributeChange::Set {
        name: name.to_owned(),
        value: value.into(),
    }
}

#[test]
fn an_append_ends_the_encoding_and_the_etag_unless_it_completes_a_copy() {
    let mut world = World::new();
    let is_encoded_after = |world: &mut World, bytes| {
        world.append("/f", bytes);
        world.stat("/f", &AttributeFilter::All).attribute(ENCODING).is_some()
    };
    world.reach(5);
    world.put("/f", b"pa").unwrap();
    world.update("/f", vec![setting(ENCODING)]).unwrap();
    assert!(is_encoded_after(&mut world, b"ck"), "older masters keep it");
    world.reach(6);
    world.update("/f", vec![holding("s3.etag", "ab 6 00000000")]).unwrap();
    assert!(is_encoded_after(&mut world, b"ed"));
    assert!(!is_encoded_after(&mut world, b"plain"));
    // A copy begins at generation 0 again, where a gateway would trust the ETag if the length and the CRC happened to match.
    assert_eq!(world.stat("/f", &AttributeFilter::All).attribute("s3.etag"), None);
}

#[test]
fn public_access_passes_to_no_other_content_or_owner() {
    const RECORD: &str = "\0hidden:s3.acl";
    fn give(world: &mut World, owner: &str) {
        let (owner, group) = (Some(owner.to_owned()), None);
        world
            .update("/f", vec![AttributeChange::Owner { owner, group }])
            .unwrap();
    }
    let stays_public = |level, change: fn(&mut World)| {
        let mut world = World::new();
        world.reach(level);
        world.put("/f", b"for everybody").unwrap();
        let (owner, group) = (Some("ann".to_owned()), None);
        let owned = AttributeChange::Owner { owner, group };
        let public = vec![holding("s3.acl", "public-read"), holding(RECORD, "1/f"), owned];
        world.update("/f", public).unwrap();
        change(&mut world);
        world.machine.check();
        let found = world.stat("/f", &AttributeFilter::computed(&[Computed::Ordinary], [RECORD]));
        assert_eq!(
            found.attribute("s3.acl").is_some(),
            found.attribute(RECORD) != Some(b"")
        );
        found.attribute("s3.acl").is_some()
    };
    let changes: [fn(&mut World); 4] = [
        |world| drop(world.write("/f", b"salaries", Some(8)).unwrap()),
        |world| drop(world.write("/f", b"x", None).unwrap()),
        |world| world.append("/f", b"salaries"),
        |world| give(world, "bob"),
    ];
    for change in changes {
        assert!(!stays_public(6, change));
        assert!(stays_public(5, change), "older masters keep it");
    }
    assert!(stays_public(6, |world| give(world, "ann")));
}

#[test]
fn an_acl_without_a_record_is_void_unless_it_predates_the_upgrade() {
    const RECORD: &str = "\0hidden:s3.acl";
    let is_void = |world: &World, at: &str| {
        let found = world.stat(at, &AttributeFilter::computed(&[Computed::Ordinary], [RECORD]));
        found.attribute(RECORD) == Some(b"")
    };
    let publish = |world: &mut World, at: &str| world.update(at, vec![holding("s3.acl", "public-read")]).unwrap();
    let mut world = World::new();
    world.reach(5);
    for at in ["/kept", "/written", "/restored"] {
        world.put(at, b"bytes").unwrap();
    }
    publish(&mut world, "/kept");
    publish(&mut world, "/written");
    world.reach(6);
    publish(&mut world, "/kept");
    publish(&mut world, "/restored");
    world.append("/written", b"salaries");
    world.machine.check();
    let found = ["/kept", "/written", "/restored"].map(|at| is_void(&world, at));
    assert_eq!(found, [false, true, true]);
}

#[test]
fn an_acl_without_a_record_is_void_once_its_object_has_moved() {
    const RECORD: &str = "\0hidden:s3.acl";
    let mut world = World::new();
    world.reach(5);
    world.run(mkdir("/d")).unwrap();
    for at in ["/kept", "/moved", "/d/below"] {
        world.put(at, b"bytes").unwrap();
        world.update(at, vec![holding("s3.acl", "public-read")]).unwrap();
    }
    world.reach(6);
    world.rename("/moved", "/elsewhere");
    world.rename("/d", "/e");
    let filter = AttributeFilter::computed(&[Computed::PathRevisions], ["s3.acl", RECORD]);
    let found = ["/kept", "/elsewhere", "/e/below"].map(|at| world.stat(at, &filter).attribute(RECORD).is_some());
    assert_eq!(found, [false, true, true]);
}

#[test]
fn the_age_of_a_file_counts_from_its_arrival_and_follows_no_wall_clock() {
    let mut world = World::new();
    world.reach(6);
    world.run(mkdir("/d")).unwrap();
    for at in ["/touched", "/written", "/moved", "/d/f"] {
        world.put(at, b"x").unwrap();
    }
    world.pass_days(5);
    world.write("/written", b"y", None).unwrap();
    for at in ["/touched", "/written"] {
        let mut long_ago = ChangeOptions::default();
        long_ago.attributes.modified_ms = Some(1);
        world.edit(at, EditAction::Update, long_ago).unwrap();
    }
    world.rename("/moved", "/d/moved");
    world.pass_days(2);
    world.rename("/d", "/e");
    world.pass_days(1);
    world.rename("/e/moved", "/moved");
    world.wall_ms += 400 * DAY_MS as i64;
    let ages = ["/touched", "/written", "/moved", "/e/f"].map(|at| world.days_old(at));
    assert_eq!(ages, [8, 3, 0, 1]);
}

#[test]
fn a_file_from_before_the_upgrade_keeps_its_age_until_it_is_moved() {
    let mut world = World::new();
    world.put("/v/f", b"x").unwrap();
    world.pass_days(3);
    world.reach(6);
    assert_eq!(world.days_old("/v/f"), 3);
    world.rename("/v", "/w");
    world.pass_days(1);
    assert_eq!(world.days_old("/w/f"), 1);
}

#[test]
fn an_old_version_ages_from_the_moment_at_which_it_was_superseded() {
    let mut world = World::ordinary();
    world.reach(6);
    world.put("/v/f", b"first").unwrap();
    world.pass_days(9);
    world.put("/v/f", b"second").unwrap();
    world.pass_days(2);
    let (_, oldest) = world.ids().pop().unwrap();
    assert_eq!(world.days_old(world.stored_at("/v/f", oldest).as_str()), 2);
}

#[test]
fn only_a_directory_that_nobody_has_asked_for_is_implicit() {
    let mut world = World::new();
    world.reach(6);
    let parents = EditAction::Mkdir {
        parents: true,
        mode: 0o755.into(),
    };
    world.act("/above/asked", parents.clone()).unwrap();
    for at in ["/prefix", "/moved", "/noted", "/windows", "/granted", "/above/asked"] {
        let mut implicit = ChangeOptions::default();
        implicit.attributes.changes.push(AttributeChange::Implicit);
        world.edit(at, parents.clone(), implicit).unwrap();
    }
    world.rename("/moved", "/renamed");
    world.machine.change_keys(grant("ann", "/granted", Right::Read));
    world.update("/noted", vec![setting("user.note")]).unwrap();
    world.update("/windows", vec![setting("security.NTACL")]).unwrap();
    let filter = AttributeFilter::computed::<&str>(&[Computed::DirectoryUse], []);
    for (at, expected) in [
        ("/above", DirectoryUse::Implicit),
        ("/prefix", DirectoryUse::Implicit),
        ("/above/asked", DirectoryUse::Explicit),
        ("/renamed", DirectoryUse::Explicit),
        ("/noted", DirectoryUse::Configured),
        ("/windows", DirectoryUse::Configured),
        ("/granted", DirectoryUse::Configured),
    ] {
        assert_eq!(world.stat(at, &filter).directory_use, expected, "{at}");
    }
}
