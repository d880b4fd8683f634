//! The locks of S3 keys that end in a slash, and the encoding of rewritten objects.

use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::AttributeChange;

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

    pub(super) fn reach(&mut self, feature: Feature) {
        self.machine
            .apply(&Command::SetLevel { level: feature.level() })
            .0
            .unwrap();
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
    world.reach(Feature::FolderLocks);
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
    world.reach(Feature::FolderLocks);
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
    world.reach(Feature::FolderLocks);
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
    world.reach(Feature::RewrittenObjects);
    assert_eq!(rewrite(&mut world), [false, true, true]);
}
