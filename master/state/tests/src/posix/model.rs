//! Random mutations among snapshots, quotas, the trash and reclaiming. After each step the state must be consistent, and must
//! show what the naive [`Tree`] shows.

use gabion_protocol::limits::KEEP_OPEN_MS;
use gabion_protocol::messages::master::{QuotaChange, QuotaLimits};

use super::tree::{Kind, Listing, Node, Tree, create_symlink};
use super::*;
use crate::random::Random;

const STEPS: usize = 250;
const ROOT: Ino = Ino::ROOT;

/// The time that commands other than mutations get in these tests.
fn leaders_time() -> FileTime {
    FileTime::from_ms(5)
}

impl World {
    /// Returns everything below the directory `top`, with the link counts by path.
    fn list(&self, top: &str) -> (Listing, BTreeMap<String, u64>) {
        let (mut listing, mut links, mut unseen) = (Listing::new(), BTreeMap::new(), vec![String::new()]);
        while let Some(directory) = unseen.pop() {
            let (whole, filter) = (format!("/{top}{directory}"), AttributeFilter::for_stat());
            let above = self.stat(ROOT, &whole).unwrap().entry.ino;
            let page = read::metadata::list(&self.machine.rows, &path(&whole), None, (1000, usize::MAX), &filter);
            for found in page.unwrap().entries {
                let (at, posix) = (format!("{directory}/{}", found.entry.name), found.posix.unwrap());
                assert_eq!(found.parent, Some(above));
                assert_eq!(self.stat(ROOT, &format!("/{top}{at}")).as_ref(), Some(&found));
                let kind = match posix.special {
                    Some(_) => Kind::Fifo,
                    None if found.entry.is_file() => Kind::File(self.read(ROOT, &format!("/{top}{at}"))),
                    None if found.entry.is_directory() => Kind::Directory,
                    None => Kind::Symlink,
                };
                unseen.extend(found.entry.is_directory().then(|| at.clone()));
                links.insert(at.clone(), posix.links);
                let PosixStat { modified, accessed, .. } = posix;
                listing.insert(
                    at,
                    Node {
                        ino: found.entry.ino,
                        kind,
                        modified,
                        accessed,
                    },
                );
            }
        }
        (listing, links)
    }
}

struct Model {
    random: Random,
    world: World,
    tree: Tree,
    /// What can be restored, and until when.
    trash: BTreeMap<Ino, StateTime>,
    /// The directory and the content of each snapshot, by its name.
    snapshots: BTreeMap<String, (Ino, Listing)>,
    quotas: BTreeMap<Ino, u64>,
    /// How often each kind of step has succeeded.
    seen: BTreeMap<&'static str, usize>,
}

impl Model {
    /// Returns a path that probably exists.
    fn existing(&mut self) -> String {
        let found = self.random.pick(self.tree.list(ROOT).into_keys());
        found.filter(|_| !self.random.one_in(20)).unwrap_or_else(|| self.free())
    }

    /// Returns the path of a directory; the empty text for the root.
    fn directory(&mut self) -> String {
        let all = self
            .tree
            .list(ROOT)
            .into_iter()
            .filter(|(at, node)| node.kind == Kind::Directory && at.len() < 8);
        self.random.pick(all.map(|(at, _)| at).chain([String::new()])).unwrap()
    }

    /// Returns a path that may be free.
    fn free(&mut self) -> String {
        format!(
            "{}/{}",
            self.directory(),
            self.random.pick(["a", "b", "c", "d", "e"]).unwrap()
        )
    }

    /// Returns a file that has a path or is kept open; or the root if there is none.
    fn file(&mut self) -> Ino {
        let all = self
            .tree
            .list(ROOT)
            .into_values()
            .map(|node| node.ino)
            .chain(self.tree.kept.iter().copied());
        let files = all.filter(|ino| matches!(self.tree.nodes[ino].kind, Kind::File(_)));
        self.random.pick(files).unwrap_or(ROOT)
    }

    /// Returns any inode that has existed.
    fn any(&mut self) -> Ino {
        self.random.pick(self.tree.nodes.keys().copied()).unwrap()
    }

    fn path_of(&self, directory: Ino) -> String {
        let found = self.tree.list(ROOT).into_iter().find(|(_, node)| node.ino == directory);
        found.map(|(at, _)| at).unwrap_or_default()
    }

    fn time(&mut self) -> FileTime {
        FileTime::new(
            self.random.below(2000) as i64 - 1000,
            self.random.below(1_000_000) as u32,
        )
    }

    fn mutation(&mut self, may_write: bool) -> Mutation {
        let (existing, other, free, file) = (self.existing(), path(&self.existing()), self.free(), self.file());
        let (any, source) = (self.any(), self.file());
        let target = if self.random.one_in(6) { any } else { file };
        let [from, offset, length] = [20, 20, 30].map(|bound| self.random.below(bound) as u64);
        let rename = EditAction::Rename {
            from_base: ROOT,
            from: other.clone(),
            replace: true,
        };
        let mut new = match self.random.below(30) {
            0..=1 => mutation(ROOT, &free, create_file()),
            2..=5 => mutation(ROOT, &free, create_directory()),
            6 => mutation(
                ROOT,
                &free,
                self.random.pick([create_fifo(), create_symlink()]).unwrap(),
            ),
            7 => mutation(
                ROOT,
                &format!("/{}", self.directory()),
                EditAction::CreateUnnamed { mode: 0o600.into() },
            ),
            8..=13 => mutation(ROOT, &free, EditAction::HardLink { file: target }),
            14..=16 => mutation(ROOT, &existing, EditAction::Remove),
            17 => mutation(ROOT, &existing, EditAction::MoveToTrash),
            18 => mutation(ROOT, &existing, rename),
            19 => mutation(ROOT, &free, rename),
            20 => mutation(
                ROOT,
                &existing,
                EditAction::Exchange {
                    other_base: ROOT,
                    other,
                },
            ),
            21 => mutation(ROOT, &existing, EditAction::Update),
            22 => mutation(
                target,
                "/",
                self.random.pick([EditAction::KeepOpen, EditAction::Release]).unwrap(),
            ),
            23..=24 if source != ROOT => mutation(file, "/", share(source, from, offset, length)),
            25..=28 if may_write => {
                let bytes: Vec<u8> = (0..=length).map(|_| self.random.below(256) as u8).collect();
                mutation(target, "/", self.world.write(offset, &bytes))
            }
            _ => mutation(target, "/", truncate(length)),
        };
        new.times.now = self.time();
        match new.edit.action {
            EditAction::Remove | EditAction::Rename { .. } => new.edit.options.keep_open = self.random.one_in(2),
            EditAction::Update => {
                [new.times.modified, new.times.accessed] = [(); 2].map(|()| self.random.one_in(2).then(|| self.time()));
            }
            _ => {}
        }
        new
    }

    /// Checks that `result` is a success exactly if the naive step has given a tree `after` that keeps to the quotas.
    fn judge<T: std::fmt::Debug>(
        &mut self,
        after: Option<Tree>,
        result: &Result<T, Refusal>,
        what: &dyn std::fmt::Debug,
    ) {
        let once = self.is_upgraded();
        let after = after.filter(|after| {
            let exceeds = |(ino, limit): (&Ino, &u64)| {
                after.is_live(*ino) && after.bytes(*ino, once) > self.tree.bytes(*ino, once).max(*limit)
            };
            !self.quotas.iter().any(exceeds)
        });
        assert_eq!(result.is_ok(), after.is_some(), "{what:?}: {result:?}");
        if let Some(after) = after {
            self.tree = after;
        }
    }

    fn mutate(&mut self, mutation: &Mutation) -> Result<Mutated, Refusal> {
        let (mut after, found) = (self.tree.clone(), self.tree.find(&mutation.edit.path));
        let new = Ino(key::require(&self.world.machine.rows, &CountersKey).unwrap().ino);
        let applied = after.apply(mutation, new, &self.world.chunks);
        let result = self.world.mutate(vec![mutation.clone()]);
        let is_upgraded = read::is_upgraded(&self.world.machine.rows).unwrap();
        let written = self
            .tree
            .nodes
            .get(&mutation.edit.base)
            .cloned()
            .filter(|node| is_upgraded && self.tree.is_live(node.ino));
        self.judge(applied.map(|()| after), &result, mutation);
        let mutated = result?;
        match &mutation.edit.action {
            EditAction::Rename { .. }
                if is_upgraded && found.is_some() && found != self.tree.find(&mutation.edit.path) =>
            {
                self.trashed(&mutation.edit.path, found.unwrap());
            }
            EditAction::Write(write)
                if write.length == Some(0)
                    && written.as_ref().is_some_and(|node| node.kind != Kind::File(Vec::new())) =>
            {
                let entries = read::trash(&self.world.machine.rows, None, 1000).unwrap().entries;
                let entry = entries.iter().max_by_key(|entry| entry.id.ino).unwrap();
                assert_eq!(entry.origin.as_ref().unwrap().original.unwrap().ino, mutation.edit.base);
                self.tree.nodes.insert(
                    entry.id.ino,
                    Node {
                        ino: entry.id.ino,
                        ..written.unwrap()
                    },
                );
                self.trash.insert(entry.id.ino, entry.goes);
            }
            EditAction::MoveToTrash => self.trashed(&mutation.edit.path, found.unwrap()),
            EditAction::Write(_) if self.names_in_trash(mutation.edit.base) > 0 => self.count("write below the trash"),
            _ => {}
        }
        let is_kept = found.is_some_and(|file| self.tree.kept.contains(&file) && !self.tree.is_live(file));
        assert_eq!(
            mutated.is_kept_open,
            is_kept && mutation.edit.options.keep_open,
            "{mutation:?}"
        );
        let new_file = mutated.entry.as_ref();
        let new_file = new_file.filter(|_| matches!(mutation.edit.action, EditAction::CreateFile { .. }));
        let is_without_quota = new_file.is_some_and(|file| {
            let climb = |directory: &Ino| self.world.stat(*directory, "/").unwrap().parent;
            std::iter::successors(file.parent, climb).all(|directory| !self.quotas.contains_key(&directory))
        });
        assert_eq!(mutated.is_without_quota, is_without_quota, "{mutation:?}");
        if new_file.is_some() && !is_without_quota {
            self.count("file created under a quota");
        }
        if mutated.is_kept_open && self.names_in_trash(found.unwrap()) > 0 {
            self.count("kept open below the trash");
        }
        Ok(mutated)
    }

    /// Sends mutations one by one, and the same ones as a list to a copy of the state.
    fn mutate_list(&mut self) {
        let (mut twin, mut list, mut result) = (self.world.fork(), Vec::new(), Ok(Mutated::default()));
        let before = twin.list("");
        while result.is_ok() && list.len() < 6 && !self.random.one_in(6) {
            list.push(self.mutation(false));
            result = self.mutate(list.last().unwrap());
        }
        let together = twin.mutate(list.clone());
        twin.machine.check();
        match together {
            // A list is checked against quotas as a whole, and cannot move one path to the trash twice.
            _ if matches!(result, Err(Refusal::QuotaExceeded { .. })) => {}
            Err(Refusal::NotMutation | Refusal::QuotaExceeded { .. }) => assert_eq!(twin.list(""), before),
            together => {
                assert_eq!(together, result, "{list:?}");
                assert_eq!(twin.list(""), if result.is_ok() { self.world.list("") } else { before });
                self.count(if result.is_ok() && list.len() > 2 {
                    "long list"
                } else {
                    "other list"
                });
            }
        }
    }

    fn is_upgraded(&self) -> bool {
        key::require(&self.world.machine.rows, &key::LevelKey).unwrap().level == LEVEL_KNOWN
    }

    fn count(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }

    fn names_in_trash(&self, file: Ino) -> u64 {
        self.trash.keys().map(|top| self.tree.names(*top, file)).sum()
    }

    /// Records that `ino` was moved from `at` to the trash, which has a copy if there are other names.
    fn trashed(&mut self, at: &FsPath, ino: Ino) {
        let entry = read::trashed(&self.world.machine.rows, &TrashRef::Path(at.clone())).unwrap();
        if entry.id.ino == ino {
            assert!(!self.tree.is_live(ino) && self.names_in_trash(ino) == 0);
            self.tree.kept.remove(&ino);
        } else {
            let copy = Node {
                ino: entry.id.ino,
                ..self.tree.nodes[&ino].clone()
            };
            self.tree.nodes.insert(copy.ino, copy);
            self.count("copy in the trash");
        }
        self.trash.insert(entry.id.ino, entry.goes);
    }

    fn remove_tree(&mut self) {
        let at = if self.random.one_in(4) {
            self.existing()
        } else {
            format!("/{}", self.directory())
        };
        let (mut after, uses_trash) = (self.tree.clone(), !self.random.one_in(3));
        let removed = after.remove(&path(&at), true, leaders_time());
        let result = self
            .world
            .run(if uses_trash { discard(&at) } else { remove(&at, true) });
        self.judge(removed.map(|_| after), &result, &at);
        if let Some(ino) = removed.filter(|_| uses_trash) {
            self.trashed(&path(&at), ino);
        }
    }

    fn restore(&mut self) {
        let Some(ino) = self.random.pick(self.trash.keys().copied()) else {
            return;
        };
        let (to, mut after) = (path(&self.free()), self.tree.clone());
        let added = after.add(&to, ino, leaders_time());
        let result = self.world.run(ClientCommand::Restore {
            what: TrashRef::Ino(ino),
            to: Some(to),
        });
        self.judge(added.map(|()| after), &result, &ino);
        if result.is_ok() {
            self.trash.remove(&ino);
            self.count("restore");
        }
    }

    fn remove_snapshot(&mut self, name: String) {
        let (root, _) = self.snapshots.remove(&name).unwrap();
        let path = path(&format!("/{}", self.path_of(root)));
        self.world.run(ClientCommand::RemoveSnapshot { path, name }).unwrap();
        self.tree.pinned = self.snapshots.values().map(|(root, _)| *root).collect();
    }

    fn step(&mut self) {
        let directory = path(&format!("/{}", self.directory()));
        let ino = self.tree.find(&directory).unwrap();
        match self.random.below(40) {
            0..=2 => self.remove_tree(),
            3..=4 => self.restore(),
            5..=6 => {
                let name = format!("s{}", self.random.below(3));
                if self.snapshots.contains_key(&name) {
                    return self.remove_snapshot(name);
                }
                self.snapshots.insert(name.clone(), (ino, self.tree.list(ino)));
                self.tree.pinned.push(ino);
                self.world
                    .run(ClientCommand::CreateSnapshot { path: directory, name })
                    .unwrap();
            }
            7 if ino != ROOT => {
                let bytes = self.tree.bytes(ino, self.is_upgraded()) + 1 + self.random.below(40) as u64;
                let change = QuotaChange::Set(QuotaLimits {
                    bytes: Some(bytes),
                    entries: None,
                });
                self.world
                    .run(ClientCommand::SetQuota {
                        path: directory,
                        change,
                    })
                    .unwrap();
                self.quotas.insert(ino, bytes);
            }
            8..=10 => {
                // One tick leaves a tree partly reclaimed.
                self.world.machine.tick(self.random.below(1500) as u64);
                let now = self.world.machine.now();
                self.trash.retain(|_, deadline| *deadline > now);
            }
            11..=14 => self.mutate_list(),
            _ => {
                let mutation = self.mutation(true);
                let _ = self.mutate(&mutation);
            }
        }
    }

    /// Compares everything that can be read. A name in a tree that cannot be restored counts as a link until it `is_reclaimed`.
    fn compare(&self, is_reclaimed: bool) {
        self.world.machine.check();
        self.world.machine.check_diffs();
        let (listing, links) = self.world.list("");
        assert_eq!(listing, self.tree.list(ROOT));
        for (at, node) in &listing {
            if node.kind == Kind::Directory {
                let below = self.tree.list(node.ino).into_iter();
                let direct = below.filter(|(at, node)| node.kind == Kind::Directory && at.rfind('/') == Some(0));
                assert_eq!(links[at], 2 + direct.count() as u64, "{at}");
                assert_eq!(
                    self.world.stat(node.ino, "/").unwrap().entry.length,
                    self.tree.bytes(node.ino, false),
                    "{at}"
                );
                if self.quotas.contains_key(&node.ino) {
                    let used = read::quota(&self.world.machine.rows, &path(at)).unwrap().own.bytes;
                    assert_eq!(used, self.tree.bytes(node.ino, self.is_upgraded()), "{at}");
                }
                continue;
            }
            let known = self.tree.names(ROOT, node.ino) + self.names_in_trash(node.ino);
            assert!(
                links[at] == known || (links[at] > known && !is_reclaimed),
                "{at} has {} links",
                links[at]
            );
            // Released mounts find the directory of an open file like this.
            let found = self.world.stat(node.ino, "/").unwrap();
            let again = self
                .world
                .stat(found.parent.unwrap(), &format!("/{}", found.entry.name));
            assert_eq!(again, Some(found));
        }
        for file in self.tree.kept.iter().filter(|file| !self.tree.is_live(**file)) {
            assert_eq!(self.world.stat(*file, "/").unwrap().posix.unwrap().links, 0);
            if let Kind::File(bytes) = &self.tree.nodes[file].kind {
                assert_eq!(self.world.read(*file, "/"), *bytes);
            }
        }
        for (name, (root, listing)) in &self.snapshots {
            assert_eq!(
                self.world.list(&format!("{}/.snapshot/{name}", self.path_of(*root))).0,
                *listing
            );
        }
    }

    /// Removes everything, and checks that nothing is left.
    fn finish(&mut self) {
        self.world.reclaim_all();
        self.trash.clear();
        self.compare(true);
        Vec::from_iter(self.snapshots.keys().cloned())
            .into_iter()
            .for_each(|name| self.remove_snapshot(name));
        for at in self.tree.list(ROOT).into_keys().filter(|at| at.rfind('/') == Some(0)) {
            self.world.run(remove(&at, true)).unwrap();
        }
        for file in &self.tree.kept {
            self.world
                .mutate(vec![mutation(*file, "/", EditAction::Release)])
                .unwrap();
        }
        let expired = self.world.machine.now().plus(KEEP_OPEN_MS);
        while !self.tree.kept.is_disjoint(&self.tree.linked) && self.world.machine.now() < expired {
            self.world.reclaim_all();
        }
        self.world.reclaim_all();
        self.world.machine.obey();
        self.world.machine.check();
        let count = |kind| {
            self.world
                .machine
                .rows
                .0
                .keys()
                .filter(|row| key::Kind::of(row) == Some(kind))
                .count()
        };
        assert_eq!(
            [key::Kind::Inode, key::Kind::Chunk, key::Kind::History].map(count),
            [1, 0, 0]
        );
    }
}

#[test]
fn random_mutations_agree_with_a_naive_file_system() {
    let mut seen = BTreeMap::new();
    for seed in 0..u64::from(scaled(160)) {
        eprintln!("seed {seed}");
        let mut model = Model {
            random: Random(seed),
            world: World::new(),
            tree: Tree::new(),
            trash: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            quotas: BTreeMap::new(),
            seen,
        };
        // Some runs stay at level 3, and some take their snapshots through an upgrade.
        let upgrade = [0, STEPS / 3, 0, STEPS][seed as usize % 4];
        for step in 0..STEPS {
            if step == upgrade {
                model
                    .world
                    .machine
                    .apply(&Command::SetLevel { level: LEVEL_KNOWN })
                    .0
                    .unwrap();
                // This counts the hard links that exist already.
                model.world.machine.settle();
            }
            model.step();
            model.compare(false);
        }
        model.finish();
        seen = model.seen;
    }
    assert_eq!(seen.len(), 7, "some cases never came up: {seen:?}");
}
