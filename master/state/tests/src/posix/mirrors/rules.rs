//! The cost of changes, fencing, snapshots, limits and Object Lock.

use gabion_protocol::access::Right;
use gabion_protocol::limits::{BATCH_ROWS_MAX, DEPTH_MAX};
use gabion_protocol::messages::master::{
    AttributeChange, Change, FileChange, Retention, RetentionMode, TreeCopy, VersionChange,
};

use super::*;

fn remove_snapshot(world: &mut World, name: &str) -> Result<Outcome, Refusal> {
    world.run(ClientCommand::RemoveSnapshot {
        path: path("/m"),
        name: name.to_owned(),
    })
}

#[test]
fn renames_and_links_send_no_data_and_an_overwrite_only_its_range() {
    let (mut source, mut target) = pair();
    source.run(mkdir("/m/a")).unwrap();
    (0..600).for_each(|number| put(&mut source, &format!("/m/a/{number}"), b"data"));
    assert_eq!(target.follow(&mut source), (602, 2400));
    assert_eq!(target.follow(&mut source), (0, 0));
    source.run(rename("/m/a", "/m/b", false)).unwrap();
    source
        .edit_at(
            "/m/link",
            EditAction::HardLink {
                file: source.inode_at("/m/b/7"),
            },
        )
        .unwrap();
    assert_eq!(target.follow(&mut source), (4, 0));
    source.write_at("/m/link", 1, b"o").unwrap();
    assert_eq!(target.follow(&mut source), (1, 1));
    source.run(remove("/m/b", true)).unwrap();
    assert_eq!(target.follow(&mut source), (2, 0));
    assert_eq!(target.posix("/m/link").links, 1);
}

#[test]
fn only_the_last_process_writes_and_none_after_a_promotion() {
    let (mut source, mut target) = pair();
    assert_eq!(
        target.act(MirrorAction::Promote).unwrap_err().code(),
        ErrorCode::Conflict
    );
    target.follow(&mut source);
    for fence in [MirrorAction::Attach, MirrorAction::Promote] {
        assert_eq!(target.run(mkdir("/m/new")).unwrap_err().code(), ErrorCode::ReadOnly);
        let late = MirrorAction::Round {
            writer: target.mirror().writer,
            action: RoundAction::Begin(source.mirror().base),
        };
        target.fork().act(late.clone()).unwrap();
        target.act(fence).unwrap();
        assert_eq!(target.act(late).unwrap_err().code(), ErrorCode::HolderEnded);
    }
    target.run(mkdir("/m/new")).unwrap();
}

#[test]
fn a_write_to_a_target_is_refused_when_it_begins() {
    let (mut source, mut target) = pair();
    put(&mut source, "/m/f", b"old");
    target.follow(&mut source);
    let beginnings = [
        open("/m/f", 1),
        open("/m/new/deep/f", 1),
        ClientCommand::ResumeUpload {
            path: path("/m/g"),
            options: options(),
            owner: access::identity("ann"),
            keep_ms: 1,
        },
        ClientCommand::CopyTree(TreeCopy::Begin {
            source: path("/out"),
            to: path("/m/copy"),
            parents: false,
            keep_times: false,
        }),
    ];
    let check_right = |world: &World, right| {
        read::rights::check_right(&world.machine.rows, world.inode_at("/m/f"), &FsPath::root(), right)
    };
    for op in beginnings.clone() {
        assert_eq!(target.run(op).unwrap_err().code(), ErrorCode::ReadOnly);
    }
    check_right(&target, Right::Write).unwrap_err();
    check_right(&target, Right::Read).unwrap();

    target.act(MirrorAction::Promote).unwrap();
    for op in beginnings {
        target.run(op).unwrap();
    }
    check_right(&target, Right::Write).unwrap();
}

#[test]
fn a_write_lease_at_the_target_does_not_stop_a_round() {
    let (mut source, mut target) = pair();
    put(&mut source, "/m/f", b"old");
    target.follow(&mut source);
    let what = Change::TakeLease {
        ms: 60_000,
        holder: "writer".to_owned(),
    };
    let (file, lease) = (target.inode_at("/m/f"), None);
    target
        .run(ClientCommand::ChangeFile(FileChange { file, lease, what }))
        .unwrap();
    source.write_at("/m/f", 0, b"new").unwrap();
    target.follow(&mut source);
}

#[test]
fn a_snapshot_during_a_round_shows_the_last_complete_one() {
    let (mut source, mut target) = pair();
    put(&mut source, "/m/f", b"old");
    target.follow(&mut source);
    source.write_at("/m/f", 0, b"new").unwrap();
    target.begin(&mut source);
    target.receive(&source, UNLIMITED, usize::MAX);
    target
        .run(ClientCommand::CreateSnapshot {
            path: path("/m"),
            name: "s".to_owned(),
        })
        .unwrap();
    for world in [&mut source, &mut target] {
        for needed in world.mirror().snapshots() {
            assert_eq!(
                remove_snapshot(world, &needed.name).unwrap_err().code(),
                ErrorCode::Conflict
            );
        }
    }
    target.complete(&source);
    assert_eq!(target.read(Ino::ROOT, "/m/.snapshot/s/f"), b"old");
}

#[test]
fn a_snapshot_leads_only_to_the_inodes_that_it_contains() {
    let (mut source, _) = pair();
    for at in ["/m/leaves", "/out/enters", "/out/stays"] {
        put(&mut source, at, b"data");
    }
    source.act(MirrorAction::Offer).unwrap();
    source.run(rename("/m/leaves", "/out/left", false)).unwrap();
    source.run(rename("/out/enters", "/m/entered", false)).unwrap();
    let top = path(&format!("/m/.snapshot/{}", source.mirror().offered.unwrap().name));
    let is_found = |at: &str| {
        let (rows, ino) = (&source.machine.rows, source.inode_at(at));
        let opened = read::open(rows, None, &top).unwrap();
        opened.descend_to(rows, Some(ino)).unwrap().place.ino == ino
    };
    assert_eq!(
        ["/out/left", "/m/entered", "/out/stays"].map(is_found),
        [true, false, false]
    );
}

#[test]
fn the_deepest_tree_and_a_file_of_many_extents_can_be_rolled_back() {
    let (mut source, mut target) = pair();
    put(&mut source, "/m/f", b"old");
    target.follow(&mut source);
    let base = source.dump();
    let deepest = path(&format!("/m{}", "/d".repeat(DEPTH_MAX - 1)));
    source
        .run(ClientCommand::Mkdir {
            path: deepest,
            parents: true,
            mode: 0o755,
        })
        .unwrap();
    for offset in 0..BATCH_ROWS_MAX as u64 + 50 {
        source.write_at("/m/f", offset, b"x").unwrap();
    }
    target.fork().follow(&mut source.fork());
    target.act(MirrorAction::Promote).unwrap();
    source.reverse(&target);
    source.complete(&target);
    source.assert_shows(&base);
}

#[test]
fn versions_and_locks_arrive_and_no_rollback_destroys_a_retained_version() {
    let (mut source, mut target) = pair();
    let set = |world: &mut World, at, change: VersionChange| {
        world.run(ClientCommand::ChangeAttributes {
            path: path(at),
            change: change.into(),
        })
    };
    let retain = |until_ms| VersionChange::Retention {
        retention: Some(Retention {
            mode: RetentionMode::Compliance,
            until_ms,
        }),
        bypass_governance: true,
    };
    set(&mut source, "/m", VersionChange::Enable).unwrap();
    set(&mut source, "/m", VersionChange::ObjectLock(None)).unwrap();
    for name in ["/m/deleted", "/m/kept"] {
        put(&mut source, name, b"data");
        set(&mut source, name, retain(1 << 30)).unwrap();
    }
    target.follow(&mut source);
    source.run(remove("/m/deleted", false)).unwrap();
    let base = target.mirror().base.name;
    assert_eq!(target.follow(&mut source).1, 0);
    assert_eq!(
        remove_snapshot(&mut target, &base).unwrap_err().code(),
        ErrorCode::NotFound
    );

    put(&mut source, "/m/late", b"late");
    set(&mut source, "/m/late", retain(1 << 30)).unwrap();
    target.act(MirrorAction::Promote).unwrap();
    assert_eq!(
        set(&mut target, "/m/kept", retain(1 << 20)).unwrap_err().code(),
        ErrorCode::Retained
    );
    let kept = source.reverse(&target);
    source.complete(&target);
    remove_snapshot(&mut source, &kept).unwrap_err();
    assert_eq!(source.read(Ino::ROOT, &format!("/m/.snapshot/{kept}/late")), b"late");
}

#[test]
fn a_round_that_replaces_the_s3_metadata_of_a_retained_version_locks_its_base() {
    let (mut source, mut target) = pair();
    let set = |world: &mut World, at: &str, change: AttributeChange| {
        world
            .run(ClientCommand::ChangeAttributes {
                path: path(at),
                change: change.into(),
            })
            .unwrap();
    };
    let attribute = |name: &str, value: u8| AttributeChange::Set {
        name: name.to_owned(),
        value: vec![value],
    };
    let retain = VersionChange::Retention {
        retention: Some(Retention {
            mode: RetentionMode::Compliance,
            until_ms: 1 << 30,
        }),
        bypass_governance: false,
    };
    set(&mut source, "/m", VersionChange::Enable.into());
    set(&mut source, "/m", VersionChange::ObjectLock(None).into());
    put(&mut source, "/m/f", b"data");
    set(&mut source, "/m/f", retain.into());
    target.follow(&mut source);

    // The first metadata of a file replaces nothing, and tags are not part of a version.
    for (name, value) in [("s3.meta.key", 1), ("s3.tags", 1)] {
        let base = target.mirror().base.name;
        set(&mut source, "/m/f", attribute(name, value));
        target.follow(&mut source);
        assert_eq!(
            remove_snapshot(&mut target, &base).unwrap_err().code(),
            ErrorCode::NotFound
        );
    }

    // A source that obeys its lock keeps the old version, and the target gets both.
    let (mut obedient, mut copy) = (source.fork(), target.fork());
    set(&mut obedient, "/m/f", attribute("s3.meta.key", 2));
    copy.follow(&mut obedient);

    // No command can break the lock, so the test edits the row that the new tags have just written.
    set(&mut source, "/m/f", attribute("s3.tags", 2));
    let row = AttributesKey(source.inode_at("/m/f"));
    let mut attributes = key::require(&source.machine.rows, &row).unwrap();
    attributes.extended.insert("s3.meta.key".to_owned(), vec![2]);
    source
        .machine
        .rows
        .0
        .insert(row.encode(), key::Value::encode(&attributes));
    let base = target.mirror().base.name;
    target.follow(&mut source);
    assert_eq!(
        remove_snapshot(&mut target, &base).unwrap_err().code(),
        ErrorCode::ReadOnly
    );
    let kept = path(&format!("/m/.snapshot/{base}/f"));
    let found = read::metadata::stat(&target.machine.rows, Ino::ROOT, &kept, &AttributeFilter::All).unwrap();
    assert_eq!(found.attribute("s3.meta.key").unwrap(), [1_u8]);
}

#[test]
fn the_lock_of_a_folder_and_the_loss_of_an_encoding_reach_the_target() {
    let (mut source, mut target) = pair();
    for world in [&mut source, &mut target] {
        let level = 5;
        world.machine.apply(&Command::SetLevel { level }).0.unwrap();
    }
    let attribute = |name: &str| AttributeChange::Set {
        name: name.to_owned(),
        value: Vec::new(),
    };
    source.run(mkdir("/m/folder")).unwrap();
    put(&mut source, "/m/f", b"packed");
    for (at, change) in [
        ("/m", VersionChange::Enable.into()),
        ("/m", VersionChange::ObjectLock(None).into()),
        ("/m/f", attribute("s3.header.content-encoding")),
        ("/m/folder", attribute("s3.directory")),
        ("/m/folder", VersionChange::LegalHold(true).into()),
    ] {
        source
            .run(ClientCommand::ChangeAttributes {
                path: path(at),
                change: change.into(),
            })
            .unwrap();
        target.follow(&mut source);
    }
    source.write_at("/m/f", 0, b"plain").unwrap();
    target.follow(&mut source);
    target.act(MirrorAction::Promote).unwrap();
    assert_eq!(
        target.run(remove("/m/folder", false)).unwrap_err().code(),
        ErrorCode::Retained
    );
    let found = read::metadata::stat(&target.machine.rows, Ino::ROOT, &path("/m/f"), &AttributeFilter::All).unwrap();
    assert_eq!(found.attribute("s3.header.content-encoding"), None);
}

#[test]
fn a_restore_of_the_masters_leaves_a_source_read_only() {
    let (mut source, mut target) = pair_at(6);
    target.follow(&mut source);
    for world in [&mut source, &mut target] {
        let restore = gabion_state::recovery::RecoveryStep::Restore {
            timeline: Timeline(40_000_000),
            restored_ms: 2,
            state_of_ms: Some(1),
        };
        world.machine.apply(&Command::Recovery(restore)).0.unwrap();
        world.machine.check();
    }
    assert_eq!(
        [source.mirror().role, target.mirror().role],
        [MirrorRole::Demoted, MirrorRole::Target]
    );
    read::rights::check_right(
        &source.machine.rows,
        source.inode_at("/m"),
        &FsPath::root(),
        Right::Write,
    )
    .unwrap_err();
}

#[test]
fn a_directory_is_implicit_at_the_target_only_if_it_is_at_the_source() {
    use gabion_protocol::messages::master::{AttributeFilter, Computed, DirectoryUse};

    let (mut source, mut target) = pair_at(6);
    let (path, parents, mode) = (path("/m/above/asked"), true, 0o755);
    source.run(ClientCommand::Mkdir { path, parents, mode }).unwrap();
    target.follow(&mut source);
    let filter = AttributeFilter::computed::<&str>(&[Computed::DirectoryUse], []);
    let found = ["/m/above", "/m/above/asked"].map(|at| {
        let found = read::metadata::of_inode(&target.machine.rows, target.inode_at(at), false, &filter);
        found.unwrap().directory_use
    });
    assert_eq!(found, [DirectoryUse::Implicit, DirectoryUse::Explicit]);
}
