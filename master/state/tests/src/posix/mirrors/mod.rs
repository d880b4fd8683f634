//! Mirrors between the directories `/m` of two state machines. These helpers play the mirror process.

use gabion_protocol::messages::master::Located;
use gabion_protocol::messages::master::mirrors::*;
use gabion_state::key::{AttributesKey, DentryKey, ExtentKey};
use gabion_state::mirrors::changes::{self, Budget};
use gabion_state::mirrors::ends;

use super::*;

mod links;
mod model;
mod people;
mod people_model;
mod privacy;
mod recovery;
mod replicas;
mod rules;
mod standby;
mod takeover;
mod trash;

const UNLIMITED: Budget = Budget {
    rows: usize::MAX,
    bytes: usize::MAX,
};

/// Describes everything that a mirror must copy, by path.
type Dump = BTreeMap<String, String>;

/// Returns a source and a target at the first level that has mirrors.
fn pair() -> (World, World) {
    pair_at(4)
}

fn pair_at(level: u32) -> (World, World) {
    let site = |role| {
        let mut world = World::at_level(level);
        // The inode numbers of the two sites must differ.
        if role == MirrorRole::Target {
            world.run(mkdir("/other")).unwrap();
        }
        world.run(mkdir("/m")).unwrap();
        world.run(mkdir("/out")).unwrap();
        let peer = MirrorPeer {
            cluster: CLUSTER,
            root: Ino(0),
        };
        world
            .act(MirrorAction::Create(NewMirror {
                name: "m".to_owned(),
                role,
                peer,
                max_lag_ms: 1,
                adopts: false,
            }))
            .unwrap();
        world
    };
    (site(MirrorRole::Source), site(MirrorRole::Target))
}

fn put(world: &mut World, at: &str, bytes: &[u8]) {
    world.edit_at(at, create_file()).unwrap();
    world.write_at(at, 0, bytes).unwrap();
}

impl World {
    fn inode_at(&self, at: &str) -> Ino {
        self.stat(Ino::ROOT, at).map_or(Ino(0), |found| found.entry.ino)
    }

    fn end(&self) -> MirrorEnd {
        MirrorEnd {
            root: self.inode_at("/m"),
            id: 7,
        }
    }

    fn mirror(&self) -> MirrorState {
        ends::show(&self.machine.rows, self.end()).unwrap().state
    }

    fn act(&mut self, action: MirrorAction) -> Result<Outcome, Refusal> {
        self.run(ClientCommand::Mirror(Box::new(MirrorCommand {
            end: self.end(),
            action,
        })))
    }

    fn advance(&mut self, action: RoundAction) -> Outcome {
        self.act(MirrorAction::Round {
            writer: self.mirror().writer,
            action,
        })
        .unwrap()
    }

    fn edit_at(&mut self, at: &str, action: EditAction) -> Result<Mutated, Refusal> {
        self.mutate(vec![mutation(Ino::ROOT, at, action)])
    }

    fn write_at(&mut self, at: &str, offset: u64, bytes: &[u8]) -> Result<Mutated, Refusal> {
        let action = self.write(offset, bytes);
        self.edit_at(at, action)
    }

    /// Returns the paths and inodes at and below `top`, including old versions.
    fn walk(&self, top: &str) -> Vec<(String, Ino)> {
        let (mut found, mut done) = (vec![(top.to_owned(), self.inode_at(top))], 0);
        while let Some((above, ino)) = found.get(done).cloned() {
            let entries =
                key::scan_prefix::<DentryKey>(&self.machine.rows, &DentryKey::prefix(ino), usize::MAX).unwrap();
            found.extend(
                entries
                    .into_iter()
                    .map(|(row, dentry)| (format!("{above}/{}", row.name), dentry.ino)),
            );
            done += 1;
        }
        found
    }

    fn dump(&self) -> Dump {
        self.dump_of("/m")
    }

    /// Describes the tree `top`. A file's version counts only if the file has a versioned name in that tree.
    fn dump_of(&self, top: &str) -> Dump {
        let (rows, mut first_names, all) = (&self.machine.rows, BTreeMap::new(), self.walk(top));
        let is_versioned = |at: &str| gabion_state::versions::Slot::of(rows, &path(at)).unwrap().is_some();
        let versioned = Vec::from_iter(all.iter().filter(|(at, _)| is_versioned(at)).map(|(_, ino)| *ino));
        let describe = |(at, ino): (String, Ino)| {
            let inode = key::require(rows, &InodeKey(ino)).unwrap();
            // Holes stay zero, and no test writes zeros.
            let mut bytes = vec![0; inode.file().map_or(0, |file| file.length as usize)];
            for (row, extent) in key::scan_prefix::<ExtentKey>(rows, &ExtentKey::prefix(ino), usize::MAX).unwrap() {
                let part = &self.chunks[&extent.chunk][extent.chunk_offset as usize..][..extent.length as usize];
                assert!(!part.contains(&0), "{at} stores a hole");
                bytes[row.offset as usize..][..part.len()].copy_from_slice(part);
            }
            let attributes = key::get(rows, &AttributesKey(ino))
                .unwrap()
                .unwrap_or_default()
                .without_hidden();
            let entries_modified = key::get(rows, &TotalKey(ino))
                .unwrap()
                .and_then(|total| total.modified());
            // This is the time that a mount shows.
            let accessed = inode
                .posix
                .accessed
                .or(entries_modified)
                .unwrap_or_else(|| inode.modified());
            let facts = (
                first_names.entry(ino).or_insert_with(|| at.clone()).clone(),
                (
                    inode.file().is_none().then_some(&inode.body),
                    inode.posix.special,
                    inode.mode,
                ),
                (inode.modified(), accessed, entries_modified),
                (attributes.owner, attributes.group, attributes.extended),
                gabion_state::versions::export(&inode, StateTime(u64::MAX))
                    .filter(|_| inode.is_directory() || versioned.contains(&ino)),
                bytes,
            );
            (at, format!("{facts:?}"))
        };
        all.into_iter().map(describe).collect()
    }

    #[track_caller]
    fn assert_shows(&self, expected: &Dump) {
        let found = self.dump();
        for at in found.keys().chain(expected.keys()) {
            assert_eq!(found.get(at), expected.get(at), "{at}");
        }
    }

    fn begin(&mut self, source: &mut Self) {
        source.act(MirrorAction::Offer).unwrap();
        self.advance(RoundAction::Begin(source.mirror().offered.unwrap()));
    }

    /// Applies at most `limit` changes of the current round, as a new process would. Returns whether that was all of them.
    fn receive(&mut self, source: &Self, budget: Budget, mut limit: usize) -> bool {
        self.act(MirrorAction::Attach).unwrap();
        let (state, own) = (self.mirror(), self.fork());
        let round = state.round.as_ref().unwrap();
        let (source, snapshots) = match &round.kind {
            RoundKind::Receive(to) => (source, (state.received.as_ref(), to)),
            RoundKind::Undo(from) | RoundKind::Rejoin(from) => (&own, (Some(from), &state.base)),
        };
        let level = read::level(&self.machine.rows).unwrap();
        let is_shared = state.rolls_back_from().is_some() && level >= 5;
        let mut after = round.cursor.clone();
        loop {
            let mut locate = |entry, _| {
                Ok(Located {
                    entry,
                    extents: Vec::new(),
                    servers: Vec::new(),
                    more: true,
                })
            };
            let page = changes::page(
                &source.machine.rows,
                source.end(),
                snapshots,
                after.as_ref(),
                budget,
                &mut locate,
            )
            .unwrap();
            for change in page.changes {
                if limit == 0 {
                    return false;
                }
                limit -= 1;
                let action = match is_shared {
                    true => RoundAction::Revert(vec![change.into()]),
                    false => RoundAction::Apply(vec![self.step(source, snapshots.1, change)]),
                };
                while self.advance(action.clone()) != Outcome::Mirror(MirrorAnswer::Applied(1)) {}
            }
            if page.next.is_none() {
                return true;
            }
            assert_ne!(page.next, after, "the walk does not advance");
            after = page.next;
        }
    }

    fn step(&mut self, source: &Self, to: &MirrorSnapshot, TreeChange { path, entry, content }: TreeChange) -> Step {
        // These sites have the same default, so an existing file gets the source's number of replicas.
        let is_old = entry
            .as_ref()
            .is_some_and(|entry| !matches!(entry.placement, Placement::New(_)));
        let located = content.as_ref().and_then(|content| content.located.as_ref());
        let can_change = read::level(&self.machine.rows).unwrap() >= 6;
        let new_file = located.filter(|_| is_old && can_change).map(|located| NewFile {
            ino: Ino(0),
            replicas: located.entry.replicas,
            chunk_bytes: located.entry.chunk_bytes,
        });
        let content = content.map(|content| {
            let (mut data, mut ranges) = (Vec::new(), Vec::new());
            for Span {
                offset,
                length,
                is_hole,
            } in content.spans
            {
                let start = data.len();
                for offset in (offset..offset + length).filter(|_| !is_hole) {
                    let (file, at) = (
                        content.located.as_ref().unwrap().entry.ino,
                        Some(key::Revision(to.revision)),
                    );
                    let found = read::extents(&source.machine.rows, file, at, offset, 1)
                        .unwrap()
                        .0
                        .remove(0);
                    data.push(
                        source.chunks[&found.extent.chunk]
                            [(found.extent.chunk_offset + offset - found.offset) as usize],
                    );
                }
                ranges.push(ChangedRange {
                    offset,
                    length,
                    crc: (!is_hole).then(|| crc(&data[start..])),
                });
            }
            let chunk = match (!data.is_empty()).then(|| self.write(0, &data)) {
                Some(EditAction::Write(write)) => write.chunk,
                _ => None,
            };
            let length = match content.end {
                ContentEnd::Complete { length, .. } => Some(length),
                ContentEnd::Continues(_) => None,
            };
            (
                RangeChanges {
                    lease: None,
                    chunk,
                    ranges,
                    length,
                },
                content.end,
            )
        });
        Step {
            path,
            entry,
            new_file,
            content,
        }
    }

    /// Completes the current round, and returns how many entries and bytes it has changed.
    fn complete(&mut self, source: &Self) -> (u64, u64) {
        assert!(self.receive(source, UNLIMITED, usize::MAX));
        let round = self.mirror().round.unwrap();
        while self.mirror().round.is_some() {
            self.advance(RoundAction::Finish);
        }
        self.machine.settle();
        self.machine.check();
        (round.entries, round.bytes)
    }

    /// Runs a whole round.
    #[track_caller]
    fn follow(&mut self, source: &mut Self) -> (u64, u64) {
        self.begin(source);
        let changed = self.complete(source);
        source
            .act(MirrorAction::Confirm(self.mirror().received.unwrap()))
            .unwrap();
        self.assert_shows(&source.dump());
        changed
    }

    /// Becomes the target of `promoted`, and returns the snapshot of the diverged state.
    fn reverse(&mut self, promoted: &Self) -> String {
        let MirrorState {
            received, base: copy, ..
        } = promoted.mirror();
        self.act(MirrorAction::Reverse {
            common: received.unwrap(),
            copy,
        })
        .unwrap();
        self.mirror().rolls_back_from().unwrap().name.clone()
    }
}
