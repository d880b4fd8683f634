//! Hard links between a mirror and the rest of its cluster.

use gabion_protocol::messages::master::VersionChange;

use super::*;

/// Returns a pair whose source has one file as `/m/a/f` and as the retained version `/out/v/f`.
fn pair_with_link() -> (World, World) {
    let (mut source, mut target) = pair_at(5);
    for at in ["/m/a", "/out/v"] {
        source.run(mkdir(at)).unwrap();
    }
    source.change_versions("/out/v", VersionChange::Enable);
    source.change_versions("/out/v", VersionChange::ObjectLock(None));
    put(&mut source, "/out/v/f", b"record");
    let file = source.inode_at("/out/v/f");
    source.edit_at("/m/a/f", EditAction::HardLink { file }).unwrap();
    source.retain("/out/v/f", 1 << 30);
    target.follow(&mut source);
    (source, target)
}

fn is_version(world: &World, at: &str) -> bool {
    let inode = key::require(&world.machine.rows, &InodeKey(world.inode_at(at))).unwrap();
    inode.versions.is_some()
}

#[test]
fn a_link_is_a_version_at_the_target_only_while_the_mirror_has_a_versioned_name() {
    let (mut source, mut target) = pair_with_link();
    assert!(!is_version(&target, "/m/a/f"));
    for (from, to, expected) in [("/out/v", "/m/v", true), ("/m/v", "/out/v", false)] {
        source.run(rename(from, to, false)).unwrap();
        target.follow(&mut source);
        assert_eq!(is_version(&target, "/m/a/f"), expected, "{to}");
    }
    source.change_versions("/m", VersionChange::Enable);
    target.follow(&mut source);
    assert!(is_version(&target, "/m/a/f"));
}

#[test]
fn a_round_does_not_write_to_a_retained_file_outside_the_mirror() {
    let (mut former, mut promoted) = pair_with_link();
    former.fail_back(&mut promoted);
    let (outside, snapshot) = (former.dump_of("/out"), path("/out/.snapshot/s"));
    let (top, name) = (path("/out"), "s".to_owned());
    former.run(ClientCommand::CreateSnapshot { path: top, name }).unwrap();
    promoted.write_at("/m/a/f", 0, b"forged").unwrap();
    former.follow(&mut promoted);
    assert_eq!(former.dump_of("/out"), outside);
    assert_eq!(former.read(Ino::ROOT, "/m/a/f"), b"forged");
    let diff = read::about_snapshots::diff(&former.machine.rows, &snapshot, &path("/out"), None, usize::MAX);
    assert_eq!(diff.unwrap().entries.len(), 1, "the file has a new inode");

    former.write_at("/out/v/f", 0, b"writable").unwrap();
    assert_eq!(former.read(Ino::ROOT, "/m/a/f"), b"forged");
}
