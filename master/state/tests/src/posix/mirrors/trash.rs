//! The trash of a target.

use gabion_protocol::limits::{COPY_EXTENTS_MAX, WRITE_RANGES_MAX};
use gabion_protocol::messages::master::TrashCause::{Removed, Replaced};
use gabion_protocol::messages::master::{Change, FileChange, HistoryPart, Store, TrashRef};

use super::*;

#[test]
fn the_trash_of_a_target_gets_what_a_round_removes_under_its_former_path() {
    let (mut source, mut target) = pair_at(6);
    source.edit_at("/m/d", create_directory()).unwrap();
    for at in ["/m/d/f", "/m/d/moved", "/m/g"] {
        source.edit_at(at, create_file()).unwrap();
    }
    target.follow(&mut source);
    let directory = target.inode_at("/m/d");
    source.run(rename("/m/d/moved", "/m/g", true)).unwrap();
    source.run(remove("/m/d", true)).unwrap();
    target.follow(&mut source);
    let entries = read::trash_below(&target.machine.rows, &FsPath::root(), None, 9)
        .unwrap()
        .entries;
    let origin = |at: usize| entries[at].origin.clone().unwrap();
    let found = Vec::from_iter((0..entries.len()).map(|at| (entries[at].path.as_str(), origin(at).cause)));
    assert_eq!(found, [("/m/d", Removed), ("/m/d/f", Removed), ("/m/g", Replaced)]);
    assert_eq!((entries[0].id.ino, origin(1).directory), (directory, directory));
}

#[test]
fn the_trash_of_a_target_gets_each_hard_link_that_a_round_removes() {
    let (mut source, mut target) = pair_at(6);
    source.edit_at("/m/d", create_directory()).unwrap();
    for (first, others) in [
        ("/m/a", ["/m/b", "/m/d/a", "/m/d/b"]),
        ("/m/e", ["/m/f", "/m/g", "/m/h"]),
    ] {
        put(&mut source, first, b"content");
        let file = source.inode_at(first);
        for at in others {
            source.edit_at(at, EditAction::HardLink { file }).unwrap();
        }
    }
    target.follow(&mut source);
    let removed = ["/m/a", "/m/b", "/m/d/a", "/m/d/b", "/m/g"];
    for at in removed {
        source.run(remove(at, false)).unwrap();
    }
    source.run(rename("/m/e", "/m/z", false)).unwrap();
    target.follow(&mut source);
    let kept = read::trash_below(&target.machine.rows, &FsPath::root(), None, 9).unwrap();
    let found = Vec::from_iter(
        kept.entries
            .iter()
            .map(|entry| (entry.path.as_str(), entry.entry.length)),
    );
    assert_eq!(found, removed.map(|at| (at, 7)));
    target.machine.check();
}

#[test]
fn the_versions_of_a_target_record_what_a_round_removes_or_replaces() {
    use gabion_protocol::access::hidden::VERSION_LOSS;
    use gabion_protocol::messages::decode;
    use gabion_protocol::messages::master::{TrashOrigin, VersionChange, VersionId};

    // A round visits the directory before or after the archive.
    for top in ["/m/+d", "/m/d"] {
        let (mut source, mut target) = pair_at(6);
        source.change_versions("/m", VersionChange::Enable);
        source.edit_at(top, create_directory()).unwrap();
        let at = |name: &str| format!("{top}/{name}");
        let expected = [
            ("removed", Some(Removed)),
            ("replaced", Some(Replaced)),
            ("renamed", None),
            ("renamed-and-removed", Some(Removed)),
        ];
        let mut ids = Vec::new();
        for (name, _) in expected {
            put(&mut source, &at(name), b"content");
            let inode = key::require(&source.machine.rows, &InodeKey(source.inode_at(&at(name)))).unwrap();
            ids.push(VersionId::Number(inode.version().unwrap().number));
        }
        target.follow(&mut source);
        source.run(rename(&at("renamed"), &at("other"), false)).unwrap();
        source
            .run(rename(&at("renamed-and-removed"), &at("last"), false))
            .unwrap();
        for name in ["removed", "replaced", "last"] {
            source.run(remove(&at(name), false)).unwrap();
        }
        put(&mut source, &at("replaced"), b"new");
        target.follow(&mut source);
        let filter = AttributeFilter::Named(vec![VERSION_LOSS.to_owned()]);
        for ((name, cause), id) in expected.into_iter().zip(ids) {
            let (_, found) = read::versions::find(&target.machine.rows, &path(&at(name)), Some(id), &filter).unwrap();
            let loss: Option<(i64, TrashOrigin)> = decode(found.attribute(VERSION_LOSS).unwrap()).unwrap();
            assert_eq!(
                loss.map(|(_, origin)| (origin.directory, origin.cause)),
                cause.map(|cause| (target.inode_at(top), cause)),
                "{top}/{name}"
            );
        }
    }
}

/// Returns the paths and the lengths of the states that the trash has for `at`, under that path and its former ones.
fn trashed_history(world: &World, at: &str) -> Vec<(String, u64)> {
    let page = |lead: Option<&gabion_protocol::messages::master::Lead>, part| {
        read::earlier_states::page(&world.machine.rows, &path(at), lead, &part)
            .unwrap()
            .1
    };
    let (leads, mut found) = (page(None, HistoryPart::Snapshots(None)).former_names, Vec::new());
    for lead in leads.iter().map(Some).chain([None]) {
        for state in page(lead, HistoryPart::Trash(None)).states {
            if matches!(state.store, Store::Trash(_)) {
                found.push((state.path.to_string(), state.metadata.entry.length));
            }
        }
    }
    found.sort();
    found
}

#[test]
fn the_history_at_a_target_follows_renames() {
    // A round visits the new name before or after the old one, which it then has parked.
    for new in ["/m/a", "/m/z"] {
        let (mut source, mut target) = pair_at(6);
        source.edit_at("/m/d", create_directory()).unwrap();
        put(&mut source, "/m/d/f", b"1");
        put(&mut source, "/m/d/gone", b"gone");
        target.follow(&mut source);
        source.run(remove("/m/d/f", false)).unwrap();
        put(&mut source, "/m/d/f", b"22");
        target.follow(&mut source);

        source.write_at("/m/d/f", 0, b"333").unwrap();
        source.run(remove("/m/d/gone", false)).unwrap();
        source.run(rename("/m/d/f", "/m/d/g", false)).unwrap();
        source.run(rename("/m/d", new, false)).unwrap();
        source.edit_at("/m/d", create_directory()).unwrap();
        put(&mut source, "/m/d/f", b"another file");
        target.follow(&mut source);
        source.run(remove("/m/d/f", false)).unwrap();
        target.follow(&mut source);

        let history = |name: &str| trashed_history(&target, &format!("{new}/{name}"));
        assert_eq!(history("g"), [1, 2].map(|length| ("/m/d/f".to_owned(), length)));
        assert_eq!(history("gone"), [("/m/d/gone".to_owned(), 4)]);
    }
}

/// Rewrites the file `/m/f` that `fills` have written in one round each, and checks that the target's trash has exactly its old state.
#[track_caller]
fn assert_kept(fills: impl IntoIterator<Item = impl FnOnce(&mut World)>, rewrite: impl FnOnce(&mut World)) {
    let (mut source, mut target) = pair_at(6);
    source.edit_at("/m/f", create_file()).unwrap();
    for fill in fills {
        fill(&mut source);
        target.follow(&mut source);
    }
    let old = target.dump_of("/m/f").remove("/m/f").unwrap();
    while source.stat(Ino::ROOT, "/m/f").unwrap().entry.length > 0 {
        let (file, lease, what) = (source.inode_at("/m/f"), None, Change::Truncate { length: 0 });
        source
            .run(ClientCommand::ChangeFile(FileChange { file, lease, what }))
            .unwrap();
    }
    rewrite(&mut source);
    target.follow(&mut source);
    let kept = read::trash_below(&target.machine.rows, &FsPath::root(), None, 9).unwrap();
    assert_eq!(
        Vec::from_iter(kept.entries.iter().map(|entry| entry.path.as_str())),
        ["/m/f"]
    );
    let file = target.inode_at("/m/f");
    assert_eq!(key::get(&target.machine.rows, &key::TruncationKey(file)).unwrap(), None);
    target.act(MirrorAction::Promote).unwrap();
    let (what, to) = (TrashRef::Ino(kept.entries[0].id.ino), Some(path("/out/f")));
    target.run(ClientCommand::Restore { what, to }).unwrap();
    assert_eq!(target.dump_of("/out/f")["/out/f"].replace("/out/", "/m/"), old);
    target.machine.check();
}

fn write(offset: u64, bytes: &[u8]) -> impl FnOnce(&mut World) {
    move |world| drop(world.write_at("/m/f", offset, bytes).unwrap())
}

/// Writes a byte with an extent of its own at each of `offsets`.
fn scatter(offsets: impl Iterator<Item = usize>) -> impl FnOnce(&mut World) {
    move |world| {
        for offsets in Vec::from_iter(offsets).chunks(WRITE_RANGES_MAX) {
            let EditAction::Write(mut write) = world.write(0, &vec![b'x'; offsets.len()]) else {
                unreachable!()
            };
            let range = |offset: &usize| ChangedRange {
                offset: *offset as u64,
                length: 1,
                crc: Some(crc(b"x")),
            };
            write.ranges = offsets.iter().map(range).collect();
            world.edit_at("/m/f", EditAction::Write(write)).unwrap();
        }
    }
}

#[test]
fn the_trash_of_a_target_gets_the_old_state_of_a_rewritten_file() {
    assert_kept([write(0, b"old content")], |_| ());
    assert_kept([write(0, b"old content")], write(0, b"new"));
    assert_kept([write(0, b"old")], write(20, b"after a hole"));
    assert_kept([write(20, b"after a hole")], write(0, b"new"));
    assert_kept([write(0, b"old")], |world| {
        write(0, b"new")(world);
        let mut update = mutation(Ino::ROOT, "/m/f", EditAction::Update);
        (update.edit.options.attributes.mode, update.times.modified) = (Some(0o600), Some(FileTime::new(2000, 2)));
        world.mutate(vec![update]).unwrap();
        world.run(rename("/m/f", "/m/g", false)).unwrap();
    });
}

#[test]
fn the_trash_of_a_target_gets_a_file_of_many_extents_once() {
    // The new content takes several steps.
    assert_kept([scatter(0..600)], scatter(0..600));
    // The copy does.
    let part = |first: usize| scatter((first..first + WRITE_RANGES_MAX).map(|number| 2 * number));
    assert_kept(
        (0..=COPY_EXTENTS_MAX).step_by(WRITE_RANGES_MAX).map(part),
        write(0, b"new"),
    );
}

#[test]
fn the_trash_of_a_target_gets_no_file_that_keeps_some_of_its_bytes() {
    let (mut source, mut target) = pair_at(6);
    put(&mut source, "/m/f", b"old content");
    target.follow(&mut source);
    for (offset, bytes) in [(0, &b"O"[..]), (11, b" and more"), (1, b"ld content and less")] {
        source.write_at("/m/f", offset, bytes).unwrap();
        target.follow(&mut source);
    }
    let kept = read::trash_below(&target.machine.rows, &FsPath::root(), None, 9).unwrap();
    assert!(kept.entries.is_empty());
}
