//! Predicts the versions of files that are closed, of symlinks, and of a directory whose old versions expire.

use gabion_protocol::messages::master::{DRAFT_MS, SpecialFile};
use gabion_state::versions::expiry::Scan;

use super::*;
use crate::random::Random;

const KEEP_MS: u64 = 5 * DRAFT_MS;

#[derive(Debug, Clone, Default)]
struct Version {
    /// The content or the target; `None` for a delete marker.
    text: Option<String>,
    is_symlink: bool,
    /// Until when a write may supersede it.
    open_until: u64,
    /// When it became old.
    archived: Option<u64>,
}

/// The versions of one path, the oldest first.
#[derive(Debug, Default)]
struct History(Vec<Version>);

impl History {
    fn current(&self) -> Option<Version> {
        self.0.last().filter(|version| version.archived.is_none()).cloned()
    }

    fn archive(&mut self, now: u64) {
        self.0
            .iter_mut()
            .for_each(|version| _ = version.archived.get_or_insert(now));
    }

    fn mark(&mut self, now: u64, is_symlink: bool) {
        self.archive(now);
        self.0.push(Version {
            is_symlink,
            archived: Some(now),
            ..Version::default()
        });
    }

    /// Adds a delete marker unless the newest version is one.
    fn cover(&mut self, now: u64) {
        if let Some(newest) = self.0.last().filter(|newest| newest.text.is_some()) {
            self.mark(now, newest.is_symlink);
        }
    }

    fn add(&mut self, now: u64, text: Option<String>, is_symlink: bool) {
        if is_symlink && self.0.last().is_some_and(|newest| !newest.is_symlink) {
            self.cover(now);
        }
        self.archive(now);
        self.0.push(Version {
            text,
            is_symlink,
            ..Version::default()
        });
    }
}

impl World {
    pub(super) fn upgraded() -> Self {
        let mut world = Self::ordinary();
        world.reach(6);
        world
    }

    fn symlink(&mut self, at: &str, target: &str) {
        let link = EditAction::Link {
            target: target.to_owned(),
            replace: true,
            parents: true,
            modified_ms: None,
        };
        self.act(at, link).unwrap();
    }

    /// Does what the leader does in one scan for expired versions.
    fn expire(&mut self) {
        let (mut scan, wall_ms) = (Scan::default(), self.wall_ms);
        while let Some(versions) = scan.advance(&self.machine.rows, wall_ms).unwrap() {
            self.machine
                .apply(&Command::ExpireVersions { versions, wall_ms })
                .0
                .unwrap();
        }
    }

    /// Lists the key, the content or target, and the kind of each version that a query with these `attributes` sees.
    fn described(&self, attributes: AttributeFilter, limit: u32) -> Vec<(String, Option<String>, bool)> {
        let query = KeyQuery {
            attributes,
            limit,
            ..KeyQuery::default()
        };
        let describe = |ListedVersion { key, metadata, .. }| {
            let found = metadata.unwrap();
            let (version, target) = (found.version_info().unwrap(), found.entry.target());
            let content = || String::from_utf8(self.read(&self.stored_at(&format!("/v/{key}"), version.id()))).unwrap();
            let text = (!version.is_marker).then(|| target.map_or_else(content, str::to_owned));
            (key, text, target.is_some())
        };
        self.list(query, UNLIMITED).into_iter().map(describe).collect()
    }
}

fn step(world: &mut World, keys: &mut BTreeMap<String, History>, random: &mut Random, text: String) {
    let [key, other] = [(); 2].map(|()| keys.keys().nth(random.below(keys.len())).unwrap().clone());
    let (at, now, history) = (&format!("/v/{key}"), world.machine.now().0, keys.get_mut(&key).unwrap());
    let current = history.current();
    match (random.below(12), current) {
        (0 | 1, current) if current.as_ref().is_none_or(|version| !version.is_symlink) => {
            world.put(at, text.as_bytes()).unwrap();
            history.add(now, Some(text), false);
        }
        (2, _) => {
            world.symlink(at, &text);
            history.add(now, Some(text), true);
        }
        (3..=5, Some(version)) if !version.is_symlink => {
            world.write(at, text.as_bytes(), None).unwrap();
            history.0.pop_if(|_| now < version.open_until);
            history.add(now, Some(text), false);
            history.0.last_mut().unwrap().open_until = now + DRAFT_MS;
        }
        (6, Some(_)) => {
            world.change(at, VersionChange::EndDraft).unwrap();
            history.0.last_mut().unwrap().open_until = 0;
        }
        (7, Some(version)) => {
            world.act(at, EditAction::MoveToTrash).unwrap();
            history.mark(now, version.is_symlink);
        }
        (8, Some(version)) if other != key => {
            let to = path(&format!("/v/{other}"));
            let (above, _) = to.parent_and_name().unwrap();
            let _ = world.run(mkdir(above.as_str()));
            world.run(rename(at, to.as_str(), true)).unwrap();
            history.mark(now, version.is_symlink);
            keys.get_mut(&other).unwrap().add(now, version.text, version.is_symlink);
        }
        // S3 deletes no symlink.
        (9, current) => {
            world.act(at, EditAction::Version(VersionAction::AddMarker)).unwrap();
            let symlink = history.0.pop_if(|_| current.is_some_and(|version| version.is_symlink));
            history.mark(now, false);
            history.0.extend(symlink);
        }
        (10, _) => {
            // The wall clock does not count.
            world.wall_ms += [0, DAY_MS as i64][random.below(2)];
            world.expire();
            for History(versions) in keys.values_mut() {
                versions.retain(|version| version.archived.is_none_or(|since| now < since + KEEP_MS));
            }
        }
        _ => world.wait([1, DRAFT_MS, KEEP_MS / 2][random.below(3)]),
    }
}

#[test]
fn closed_files_and_symlinks_keep_their_versions_until_they_expire() {
    for seed in 0..scaled(40) {
        println!("seed {seed}");
        let (mut world, mut random) = (World::upgraded(), Random(seed.into()));
        world.change("/v", VersionChange::Expiry(Some(KEEP_MS))).unwrap();
        let mut keys = BTreeMap::from(["a".repeat(250), "b".into(), "d/e".into()].map(|key| (key, History::default())));
        for number in 0..120 {
            step(&mut world, &mut keys, &mut random, format!("{number:03}"));
            world.machine.check();
            let all = keys.iter().flat_map(|(key, History(versions))| {
                let newest_first = versions.iter().rev();
                newest_first.map(|version| (key.clone(), version.text.clone(), version.is_symlink))
            });
            let (mut expected, limit) = (Vec::from_iter(all), 1 + random.below(9) as u32);
            assert_eq!(world.described(AttributeFilter::None.and_symlinks(), limit), expected);
            expected.retain(|(.., is_symlink)| !is_symlink);
            assert_eq!(world.described(AttributeFilter::None, limit), expected);
        }
    }
}

#[test]
fn a_draft_leaves_a_version_when_it_gains_or_loses_a_name() {
    let mut world = World::upgraded();
    world.put("/v/first", b"-").unwrap();
    world.write("/v/first", b"x", None).unwrap();
    let file = world.ino("/v/first");
    world.act("/v/second", EditAction::HardLink { file }).unwrap();
    assert_eq!(world.history("/v/first"), ["x", "x", "-"]);
    let unlink = posix::mutation(Ino::ROOT, "/v/second", EditAction::Remove);
    world.run(ClientCommand::Mutate(vec![unlink])).unwrap();
    assert_eq!(world.history("/v/second"), ["-", "x"]);
    world.machine.check();
}

#[test]
fn a_symlink_from_before_the_upgrade_is_kept_when_its_directory_moves() {
    let mut world = World::ordinary();
    world.run(mkdir("/v/d")).unwrap();
    let target = "old".to_owned();
    world.act("/v/d/link", EditAction::Symlink { target }).unwrap();
    world.reach(6);
    let version = |key: &str, text: Option<&str>| (key.to_owned(), text.map(str::to_owned), true);
    let all = |world: &World| world.described(AttributeFilter::None.and_symlinks(), 1);
    assert_eq!(all(&world), [version("d/link", Some("old"))]);
    world.run(rename("/v/d", "/v/e", false)).unwrap();
    let old = Some("old");
    assert_eq!(
        all(&world),
        [version("d/link", None), version("d/link", old), version("e/link", old)]
    );
    world.machine.check();
}

#[test]
fn a_symlink_without_a_version_leaves_one_after_the_old_versions_of_its_path() {
    let version =
        |key: &str, text: Option<&str>, is_symlink: bool| (key.to_owned(), text.map(str::to_owned), is_symlink);
    for change in ["rename", "link", "remove"] {
        let mut world = World::ordinary();
        world.put("/v/a", b"1").unwrap();
        world.run(remove("/v/a", false)).unwrap();
        let target = "old".to_owned();
        world.act("/v/a", EditAction::Symlink { target }).unwrap();
        world.reach(6);
        let file = world.ino("/v/a");
        let result = match change {
            "rename" => world.run(rename("/v/a", "/v/b", false)),
            "link" => world.act("/v/b", EditAction::HardLink { file }),
            _ => world.act("/v/a", EditAction::MoveToTrash),
        };
        result.unwrap();
        let mut expected = vec![
            version("a", (change == "link").then_some("old"), true),
            version("a", Some("old"), true),
            version("a", None, false),
            version("a", Some("1"), false),
        ];
        if change != "remove" {
            expected.push(version("b", Some("old"), true));
        }
        let found = world.described(AttributeFilter::None.and_symlinks(), 1);
        assert_eq!(found, expected, "{change}");
        world.machine.check();
    }
}

#[test]
fn a_special_file_has_a_history_under_each_name_that_s3_does_not_see() {
    let mut world = World::ordinary();
    let (kind, mode) = (SpecialFile::Fifo, 0o644.into());
    let create = posix::mutation(Ino::ROOT, "/v/p", EditAction::CreateSpecial { kind, mode });
    world.run(ClientCommand::Mutate(vec![create])).unwrap();
    world.reach(6);
    let keys = |world: &World, attributes| {
        let query = KeyQuery {
            attributes,
            limit: 1,
            ..KeyQuery::default()
        };
        let describe = |ListedVersion { key, metadata, .. }| {
            let is_marker = metadata.unwrap().version_info().unwrap().is_marker;
            if is_marker { format!("-{key}") } else { key }
        };
        Vec::from_iter(world.list(query, UNLIMITED).into_iter().map(describe))
    };
    assert_eq!(keys(&world, AttributeFilter::None.and_symlinks()), ["p"]);
    let file = world.ino("/v/p");
    world.act("/v/q", EditAction::HardLink { file }).unwrap();
    let unlink = posix::mutation(Ino::ROOT, "/v/q", EditAction::Remove);
    world.run(ClientCommand::Mutate(vec![unlink])).unwrap();
    world.run(rename("/v/p", "/v/r", false)).unwrap();
    let all = keys(&world, AttributeFilter::None.and_symlinks());
    assert_eq!(all, ["-p", "p", "p", "-q", "q", "r"]);
    assert_eq!(keys(&world, AttributeFilter::None), [""; 0]);
    world.machine.check();
}

#[test]
fn deleting_the_versions_of_a_file_brings_back_no_symlink() {
    for is_suspended in [false, true] {
        let mut world = World::upgraded();
        world.symlink("/v/a", "old");
        // An upload to the path would follow the symlink.
        world.put("/file", b"1").unwrap();
        world.run(rename("/file", "/v/a", true)).unwrap();
        world
            .act("/v/a", EditAction::Version(VersionAction::AddMarker))
            .unwrap();
        if is_suspended {
            world.change("/v", VersionChange::Suspend).unwrap();
        }
        for (at, id) in world.ids() {
            world.delete(&at, id, false).unwrap();
            world.machine.check();
        }
        assert!(world.ids().is_empty());
        let version = |text: Option<&str>| ("a".to_owned(), text.map(str::to_owned), true);
        let found = world.described(AttributeFilter::None.and_symlinks(), 9);
        assert_eq!(found, [version(None), version(Some("old"))]);
    }
}

#[test]
fn deleting_a_marker_brings_back_a_file_from_below_the_versions_of_a_symlink() {
    for is_null in [false, true] {
        let mut world = World::upgraded();
        if is_null {
            world.change("/v", VersionChange::Suspend).unwrap();
        }
        world.put("/v/a", b"1").unwrap();
        world.change("/v", VersionChange::Enable).unwrap();
        world.symlink("/v/a", "old");
        let [(_, marker), (_, file)] = <[_; 2]>::try_from(world.ids()).unwrap();
        assert_eq!(world.delete("/v/a", marker, false).unwrap_err(), ErrorCode::Conflict);
        world.act("/v/a", EditAction::MoveToTrash).unwrap();
        world.delete("/v/a", marker, false).unwrap();
        world.machine.check();
        let id = if is_null { VersionId::Null } else { file };
        assert_eq!(world.stored_at("/v/a", id), path("/v/a"));
        let version = |text: Option<&str>, is_symlink| ("a".to_owned(), text.map(str::to_owned), is_symlink);
        let expected = [
            version(Some("1"), false),
            version(None, true),
            version(Some("old"), true),
        ];
        assert_eq!(world.described(AttributeFilter::None.and_symlinks(), 9), expected);
    }
}

#[test]
fn a_marker_stays_while_its_file_is_below_too_many_versions_of_a_symlink() {
    for at in ["/v/a".to_owned(), format!("/v/d/{}", "n".repeat(250))] {
        let mut world = World::upgraded();
        world.put(&at, b"1").unwrap();
        for _ in 0..2 {
            world.act(&at, EditAction::Version(VersionAction::AddMarker)).unwrap();
        }
        for _ in 0..300 {
            world.symlink(&at, "old");
        }
        world.act(&at, EditAction::MoveToTrash).unwrap();
        let [upper, lower, file] = <[_; 3]>::try_from(world.ids()).unwrap().map(|(_, id)| id);
        world.delete(&at, upper, false).unwrap();
        assert_eq!(world.delete(&at, lower, false).unwrap_err(), ErrorCode::Conflict);
        for id in [file, lower] {
            world.delete(&at, id, false).unwrap();
        }
        world.machine.check();
        assert!(world.ids().is_empty());
    }
}

#[test]
fn symlinks_and_their_versions_make_no_common_prefix() {
    let mut world = World::upgraded();
    for at in ["/v/gone/below/link", "/v/live/link", "/v/mixed/a/link"] {
        world.symlink(at, "target");
    }
    world.put("/v/mixed/z/file", b"1").unwrap();
    for at in ["/v/gone/below/link", "/v/mixed/a/link", "/v/mixed/z/file"] {
        world.act(at, EditAction::MoveToTrash).unwrap();
    }
    let prefixes = |attributes| {
        let query = KeyQuery {
            attributes,
            is_recursive: false,
            ..KeyQuery::default()
        };
        Vec::from_iter(world.list(query, UNLIMITED).into_iter().map(|listed| listed.key))
    };
    assert_eq!(prefixes(AttributeFilter::None), ["mixed/"]);
    assert_eq!(
        prefixes(AttributeFilter::None.and_symlinks()),
        ["gone/", "live/", "mixed/"]
    );
}

#[test]
fn an_expiry_needs_the_manage_right_and_spares_locked_versions() {
    let mut world = World::upgraded();
    world.change("/v", VersionChange::ObjectLock(None)).unwrap();
    let retained = retain(Some((RetentionMode::Governance, world.wall_ms + DAY_MS as i64)), false);
    for (at, lock) in [("/v/held", VersionChange::LegalHold(true)), ("/v/retained", retained)] {
        world.put(at, b"1").unwrap();
        world.put(at, b"2").unwrap();
        world.change(at, lock).unwrap();
        world.act(at, EditAction::MoveToTrash).unwrap();
    }
    for file in world.fill("/v/many", 600) {
        world.act(&file, EditAction::MoveToTrash).unwrap();
    }
    world.use_key("writer");
    assert_eq!(
        world.change("/v", VersionChange::Expiry(Some(1))),
        Err(ErrorCode::WrongRole)
    );
    world.use_key("manager");
    world.change("/v", VersionChange::Expiry(Some(1))).unwrap();
    world.wait(1);
    world.expire();
    assert_eq!(world.ids().len(), 4);
    assert_eq!(
        [world.history("/v/held"), world.history("/v/retained")],
        [["-", "2"]; 2]
    );
    world.wall_ms += 2 * DAY_MS as i64;
    world.wait(2 * DAY_MS);
    world.change("/v", VersionChange::Expiry(None)).unwrap();
    world.expire();
    assert_eq!(world.ids().len(), 4);
    world.change("/v", VersionChange::Expiry(Some(1))).unwrap();
    world.expire();
    assert_eq!((world.ids().len(), world.history("/v/held").len()), (2, 2));
}

#[test]
fn a_version_records_the_loss_that_the_trash_would() {
    use gabion_protocol::access::hidden::VERSION_LOSS;
    use gabion_protocol::messages::decode;
    use gabion_protocol::messages::master::{TrashCause, TrashOrigin};

    for (change, expected) in [
        ("remove", Some(TrashCause::Removed)),
        ("replace", Some(TrashCause::Replaced)),
        ("rewrite", Some(TrashCause::Truncated)),
        ("overwrite", None),
        ("link", None),
        ("rename", None),
    ] {
        let mut world = World::upgraded();
        world.put("/v/a", b"first").unwrap();
        let (file, (_, id)) = (world.ino("/v/a"), world.ids().remove(0));
        let rename = EditAction::Rename {
            from_base: Ino::ROOT,
            from: path("/v/a"),
            replace: false,
        };
        let outcome = match change {
            "remove" => world.act("/v/a", EditAction::MoveToTrash),
            "replace" => world.put("/v/a", b"second"),
            "rewrite" => world.write("/v/a", b"x", Some(1)),
            "overwrite" => world.write("/v/a", b"x", None),
            "link" => world.act("/v/b", EditAction::HardLink { file }),
            _ => world.act("/v/b", rename),
        };
        outcome.unwrap();
        let filter = AttributeFilter::Named(vec![VERSION_LOSS.to_owned()]);
        let (_, found) = read::versions::find(&world.machine.rows, &path("/v/a"), Some(id), &filter).unwrap();
        let loss: Option<(i64, TrashOrigin)> = decode(found.attribute(VERSION_LOSS).unwrap()).unwrap();
        assert_eq!(
            loss.map(|(ms, origin)| (ms, origin.directory, origin.cause)),
            expected.map(|cause| (world.wall_ms, world.ino("/v"), cause)),
            "{change}"
        );
    }
}
