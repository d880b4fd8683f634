//! Predicts whether each random command succeeds, and which versions exist afterwards.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use gabion_protocol::messages::master::{
    Change, DRAFT_MS, DefaultRetention, FileChange, RetentionPeriod, SpliceAt, Versioning, version_position,
};

use super::*;
use crate::random::Random;

/// The first three sort differently by name and by key, and `a` and `a/b` cannot both be current.
const KEYS: [&str; 5] = ["a", "a b", "a/b", "d/e", "d/f/g"];
/// The same with a name that is too long for the suffix of a version.
static LONG_KEYS: LazyLock<[&str; 5]> = LazyLock::new(|| KEYS.map(|key| &*key.replace('a', &"a".repeat(250)).leak()));
const MODES: [RetentionMode; 2] = [RetentionMode::Governance, RetentionMode::Compliance];

#[derive(Debug, Clone, Default)]
struct Version {
    /// The masters choose the number. It is recorded when the version is first listed.
    number: Option<u64>,
    is_null: bool,
    /// `None` for a delete marker. The value of each byte identifies the step that wrote it.
    bytes: Option<Vec<u8>>,
    draft_until: u64,
    /// The mode, the date and the state time.
    retention: Option<(RetentionMode, i64, u64)>,
    is_held: bool,
}

impl Version {
    fn id(&self) -> VersionId {
        if self.is_null {
            VersionId::Null
        } else {
            VersionId::Number(self.number.unwrap())
        }
    }
}

struct Model {
    world: World,
    random: Random,
    settings: Versioning,
    names: [&'static str; 5],
    /// Whether the cluster has reached feature level 5.
    is_ordinary: bool,
    /// The versions of each key, the oldest first.
    keys: BTreeMap<&'static str, Vec<Version>>,
    used_numbers: BTreeSet<(&'static str, u64)>,
    /// The files in the snapshot `/v@s`, with their content.
    snapshot: Vec<(FsPath, Vec<u8>)>,
}

impl Model {
    fn new(seed: u64) -> Self {
        let (is_ordinary, names) = (!seed.is_multiple_of(3), if seed % 3 == 2 { *LONG_KEYS } else { KEYS });
        let (mut world, mut keys) = (World::new(), BTreeMap::from(names.map(|key| (key, Vec::new()))));
        if is_ordinary {
            world.reach(5);
        }
        for (key, byte) in [(names[0], 254), ("d/e", 255)] {
            world.put(&format!("/v/{key}"), &[byte; 8]).unwrap();
            keys.insert(
                key,
                vec![Version {
                    is_null: true,
                    bytes: Some(vec![byte; 8]),
                    ..Version::default()
                }],
            );
        }
        world.change("/v", VersionChange::Enable).unwrap();
        Self {
            world,
            random: Random(seed),
            settings: Versioning::default(),
            names,
            is_ordinary,
            keys,
            used_numbers: BTreeSet::new(),
            snapshot: Vec::new(),
        }
    }

    fn now(&self) -> u64 {
        self.world.machine.now().0
    }

    fn versions(&mut self, key: &str) -> &mut Vec<Version> {
        self.keys.get_mut(key).unwrap()
    }

    fn current(&self, key: &str) -> Option<Vec<u8>> {
        self.keys[key].last()?.bytes.clone()
    }

    fn is_blocked(&self, key: &str) -> bool {
        let [file, _, below, ..] = self.names;
        key == file && self.current(below).is_some() || key == below && self.current(file).is_some()
    }

    fn may_manage(&self) -> bool {
        self.world.key != "writer"
    }

    fn is_retained(&self, version: &Version, bypass: bool) -> bool {
        version.retention.is_some_and(|(mode, date, state)| {
            let is_bypassed = bypass && self.may_manage() && mode == RetentionMode::Governance;
            (self.world.wall_ms < date || self.now() < state + LAG_MS) && !is_bypassed
        })
    }

    fn add(&mut self, key: &str, bytes: Option<Vec<u8>>, draft_until: u64) {
        let is_null = self.settings.is_suspended;
        let default = self.settings.default_retention.filter(|_| bytes.is_some());
        let retention = default.map(|default| (default.mode, self.world.wall_ms + DAY_MS as i64, self.now() + DAY_MS));
        let versions = self.versions(key);
        versions.retain(|version| !(is_null && version.is_null));
        versions.iter_mut().for_each(|version| version.draft_until = 0);
        versions.push(Version {
            is_null,
            bytes,
            draft_until,
            retention,
            ..Version::default()
        });
    }

    /// Forgets the current version if it is a draft whose retention allows that, and returns whether it has.
    fn drop_draft(&mut self, key: &str, bytes_survive: bool) -> bool {
        let (now, next_mode) = (self.now(), self.settings.default_retention.map(|default| default.mode));
        let is_dropped = |version: &mut Version| {
            now < version.draft_until
                && version
                    .retention
                    .is_none_or(|(mode, ..)| bytes_survive && next_mode == Some(mode))
        };
        self.versions(key).pop_if(is_dropped).is_some()
    }

    fn step(&mut self, step: u8, allows_lock: bool) {
        self.world.use_key(["root", "manager", "writer"][self.random.below(3)]);
        let key = self.names[self.random.below(KEYS.len())];
        let (at, new) = (&format!("/v/{key}"), vec![step; 1 + self.random.below(6)]);
        match self.random.below(20) {
            0..=2 => {
                if expect(self.world.put(at, &new), !self.is_blocked(key)) {
                    self.add(key, Some(new), 0);
                }
            }
            3..=6 => self.write(key, at, &new),
            7 | 8 => self.remove(key, at),
            10 if self.is_ordinary => self.move_tree(),
            9 | 10 => self.rename(key, at),
            11..=13 => self.delete(key, at),
            14..=16 => self.lock(key, at),
            17 => self.configure(allows_lock),
            18 => self.world.wall_ms += [1, 3, -2][self.random.below(3)] * DAY_MS as i64,
            _ => self.world.wait([1, DRAFT_MS, 2 * DAY_MS][self.random.below(3)]),
        }
        if self.current(self.names[0]).is_none() {
            // As a gateway does, remove the directory if it is empty.
            let _ = self.world.run(remove(&format!("/v/{}", self.names[0]), false));
        }
    }

    fn write(&mut self, key: &str, at: &str, new: &[u8]) {
        let Some(old) = self.current(key) else { return };
        let file = self.world.ino(at);
        let change = |what| {
            ClientCommand::ChangeFile(FileChange {
                file,
                lease: None,
                what,
            })
        };
        let overwritten = [new, old.get(new.len()..).unwrap_or_default()].concat();
        let (result, bytes, is_rewrite) = match self.random.below(5) {
            0 => (self.world.write(at, new, None), overwritten, false),
            1 => (self.world.write(at, new, Some(new.len() as u64)), new.to_vec(), true),
            2 => {
                let length = old.len() / 3;
                (
                    self.world.run(change(Change::Truncate { length: length as u64 })),
                    old[..length].to_vec(),
                    length == 0,
                )
            }
            3 => {
                let source = entry(Ok(self.world.put("/source", new).unwrap())).ino;
                (
                    self.world.act(at, posix::share(source, 0, 0, new.len() as u64)),
                    overwritten,
                    false,
                )
            }
            _ => {
                let SealedChunk {
                    upload,
                    generation,
                    seal,
                } = self.world.seal("/chunks", new).unwrap();
                let append = Change::Splice {
                    upload,
                    generation,
                    seals: vec![seal],
                    at: SpliceAt::End,
                };
                (self.world.run(change(append)), [&old[..], new].concat(), false)
            }
        };
        result.unwrap();
        if !is_rewrite || old.is_empty() {
            let previous = self.keys[key]
                .iter()
                .nth_back(1)
                .and_then(|version| version.bytes.clone())
                .unwrap_or_default();
            let survives = |offset: usize| [bytes.get(offset), previous.get(offset)].contains(&old.get(offset));
            self.drop_draft(key, (0..old.len()).all(survives));
        }
        self.add(key, Some(bytes), self.now() + DRAFT_MS);
    }

    fn remove(&mut self, key: &str, at: &str) {
        let keep_open = self.random.one_in(2);
        let (action, succeeds) = match self.random.below(3) {
            0 => (EditAction::Version(VersionAction::AddMarker), true),
            1 => (EditAction::Remove, self.current(key).is_some()),
            _ => (EditAction::MoveToTrash, self.current(key).is_some()),
        };
        let goes_to_trash = self.is_ordinary
            && self.settings.is_suspended
            && action == EditAction::MoveToTrash
            && self.keys[key].last().is_some_and(|version| version.is_null);
        if expect(
            self.world.edit(
                at,
                action,
                ChangeOptions {
                    keep_open,
                    ..ChangeOptions::default()
                },
            ),
            succeeds,
        ) && (!goes_to_trash || !self.drop_draft(key, false) || self.current(key).is_some())
        {
            self.add(key, None, 0);
        }
    }

    /// Moves the directory `d` out of the versioned one, and back.
    fn move_tree(&mut self) {
        self.world.run(rename("/v/d", "/d", false)).unwrap();
        self.world.machine.check();
        self.world.run(rename("/d", "/v/d", false)).unwrap();
        for key in ["d/e", "d/f/g"] {
            let Some(bytes) = self.current(key) else { continue };
            if !self.drop_draft(key, false) || self.current(key).is_some() {
                self.add(key, None, 0);
            }
            self.add(key, Some(bytes), 0);
        }
    }

    fn rename(&mut self, key: &str, at: &str) {
        let Some(bytes) = self.current(key) else { return };
        let other = self.random.pick(self.names).filter(|other| *other != key);
        let to = other.map_or_else(|| "/outside".to_owned(), |other| format!("/v/{other}"));
        let _ = self.world.run(ClientCommand::Mkdir {
            path: path(&to).parent_and_name().unwrap().0,
            parents: true,
            mode: 0o755,
        });
        if expect(
            self.world.run(rename(at, &to, true)),
            other.is_none_or(|other| !self.is_blocked(other)),
        ) {
            if !self.drop_draft(key, other.is_some()) || self.current(key).is_some() {
                self.add(key, None, 0);
            }
            if let Some(other) = other {
                self.add(other, Some(bytes), 0);
            }
        }
    }

    /// Returns the index of a random version of `key`, which often is the newest.
    fn choose(&mut self, key: &str) -> Option<usize> {
        let newest = self.keys[key].len().checked_sub(1)?;
        Some(self.random.below(2 * newest + 1).min(newest))
    }

    fn delete(&mut self, key: &str, at: &str) {
        let Some(index) = self.choose(key) else { return };
        let (mut rest, bypass) = (self.keys[key].clone(), self.random.one_in(2));
        let version = rest.remove(index);
        let is_blocked = self.is_blocked(key) && rest.last().is_some_and(|newest| newest.bytes.is_some());
        let succeeds = !(version.is_held || self.is_retained(&version, bypass) || is_blocked);
        if expect(self.world.delete(at, version.id(), bypass), succeeds) {
            *self.versions(key) = rest;
            assert_eq!(self.world.delete(at, version.id(), bypass), Err(ErrorCode::NotFound));
        }
    }

    fn lock(&mut self, key: &str, at: &str) {
        let Some(index) = self.choose(key) else { return };
        let (old, bypass) = (self.keys[key][index].clone(), self.random.one_in(2));
        let mut new = Version {
            draft_until: 0,
            ..old.clone()
        };
        let (change, is_allowed) = match self.random.below(4) as u64 {
            0 => {
                new.is_held = !old.is_held;
                (VersionChange::LegalHold(new.is_held), new.is_held || self.may_manage())
            }
            3 => {
                new.retention = None;
                (retain(None, bypass), !self.is_retained(&old, bypass))
            }
            days => {
                let (mode, date) = (MODES[self.random.below(2)], self.world.wall_ms + (days * DAY_MS) as i64);
                let extended = old.retention.filter(|old| old.0 == mode && old.1 <= date);
                new.retention = Some((
                    mode,
                    date,
                    (self.now() + days * DAY_MS).max(extended.map_or(0, |old| old.2)),
                ));
                (
                    retain(Some((mode, date)), bypass),
                    extended.is_some() || !self.is_retained(&old, bypass),
                )
            }
        };
        let result = self
            .world
            .edit(at, EditAction::Version(VersionAction::Update(old.id())), change.into());
        if expect(
            result,
            is_allowed && self.settings.has_object_lock && old.bytes.is_some(),
        ) {
            self.versions(key)[index] = new;
        }
    }

    fn configure(&mut self, allows_lock: bool) {
        let mut new = self.settings;
        let change = if allows_lock && !self.random.one_in(4) {
            let mode = MODES.get(self.random.below(3));
            new.default_retention = mode.map(|&mode| DefaultRetention {
                mode,
                period: RetentionPeriod::Days(1),
            });
            new.has_object_lock = true;
            VersionChange::ObjectLock(new.default_retention)
        } else {
            new.is_suspended ^= true;
            if new.is_suspended {
                VersionChange::Suspend
            } else {
                VersionChange::Enable
            }
        };
        if expect(
            self.world.change("/v", change),
            self.may_manage() && !(new.has_object_lock && new.is_suspended),
        ) {
            self.settings = new;
        }
    }

    fn take_snapshot(&mut self) {
        self.world.use_key("root");
        self.world
            .run(ClientCommand::CreateSnapshot {
                path: path("/v"),
                name: "s".to_owned(),
            })
            .unwrap();
        for (key, versions) in &self.keys {
            for version in versions {
                let stored = self.world.stored_at(&format!("/v/{key}"), version.id());
                let in_snapshot = path(&stored.as_str().replacen("/v", "/v/.snapshot/s", 1));
                self.snapshot
                    .push((in_snapshot, version.bytes.clone().unwrap_or_default()));
            }
        }
    }

    fn compare(&mut self) {
        let all = self.world.list(KeyQuery::default(), UNLIMITED);
        assert_eq!(
            all.len(),
            self.keys.values().flatten().count(),
            "{all:#?} {:#?}",
            self.keys
        );
        let (mut listed, now) = (all.iter(), self.now());
        for (&key, versions) in &mut self.keys {
            for ((age, version), listed) in versions.iter_mut().rev().enumerate().zip(&mut listed) {
                let info = listed.metadata.as_ref().unwrap().version_info().unwrap_or_default();
                let is_unused = self.used_numbers.insert((key, info.number));
                assert!(is_unused || version.number.is_some(), "a number was used twice");
                assert_eq!(*version.number.get_or_insert(info.number), info.number);
                assert_eq!(
                    (
                        &*listed.key,
                        listed.is_latest,
                        info.id(),
                        info.is_marker,
                        info.is_draft,
                        info.has_legal_hold
                    ),
                    (
                        key,
                        age == 0,
                        version.id(),
                        version.bytes.is_none(),
                        now < version.draft_until,
                        version.is_held
                    )
                );
                assert_eq!(
                    info.retention,
                    version
                        .retention
                        .map(|(mode, until_ms, _)| Retention { mode, until_ms })
                );
                let stored = self.world.stored_at(&format!("/v/{key}"), version.id());
                assert_eq!(self.world.read(&stored), version.bytes.clone().unwrap_or_default());
            }
        }
        let current =
            read::key_listing::list(&self.world.machine.rows, &path("/v"), &KeyQuery::default(), UNLIMITED).unwrap();
        assert!(
            current
                .keys
                .iter()
                .map(|listed| listed.key.as_str())
                .eq(self.names.into_iter().filter(|key| self.current(key).is_some()))
        );
        self.compare_pages(all);
    }

    /// Continues a listing after a version that may be gone. Positions never change, so no version can be missed or repeated.
    fn compare_pages(&mut self, mut expected: Vec<ListedVersion>) {
        let after = self.random.pick(&self.used_numbers).filter(|_| !self.random.one_in(4));
        let query = KeyQuery {
            prefix: ["", "", "a", "a/", "d/", ".versions/"][self.random.below(6)].replace('a', self.names[0]),
            after: after.map(|(key, number)| version_position(key, *number)),
            is_recursive: self.random.one_in(2),
            limit: 1 + self.random.below(5) as u32,
            ..KeyQuery::default()
        };
        expected.retain(|listed| listed.key.starts_with(&query.prefix));
        for listed in expected.iter_mut().filter(|_| !query.is_recursive) {
            if let Some(slash) = listed.key[query.prefix.len()..].find('/') {
                listed.key.truncate(query.prefix.len() + slash + 1);
                (listed.metadata, listed.is_latest) = (None, true);
            }
        }
        expected.dedup();
        expected.retain(|listed| Some(listed.position()) > query.after);
        let budget = Budget {
            names: 1 + self.random.below(20),
            bytes: self.random.below(2000),
        };
        assert_eq!(self.world.list(query.clone(), budget), expected, "{query:?} {budget:?}");
    }
}

#[track_caller]
fn expect(result: Result<Outcome, ErrorCode>, succeeds: bool) -> bool {
    assert_eq!(result.is_ok(), succeeds, "{result:?}");
    succeeds
}

#[test]
fn random_commands_leave_the_versions_that_the_model_predicts() {
    for seed in 0..scaled(160) {
        println!("seed {seed}");
        let mut model = Model::new(seed.into());
        for step in 0..150 {
            model.compare();
            if step == 70 {
                model.take_snapshot();
            }
            model.step(step, seed % 2 == 0);
            if step % 10 == 9 {
                model.world.machine.check();
            }
        }
        for (stored, bytes) in &model.snapshot {
            assert_eq!(model.world.read(stored), *bytes);
        }
    }
}
