//! Edits: paths from an inode, preconditions, attributes in the same step, ranges, files that are kept open, and times.

use std::collections::BTreeMap;

use gabion_protocol::checksum::crc;
use gabion_protocol::limits::KEEP_OPEN_MS;
use gabion_protocol::messages::master::{
    AttributeChange, AttributeFilter, ChangeOptions, ChangedRange, Computed, Edit, EditAction, Metadata, MetadataQuery,
    MetadataRead, Precondition, QuotaChange, QuotaLimits, RangeChanges, SealedChunk, SourceRange,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::*;
use gabion_state::key::{Delegation, DelegationKey, Value as _};
use gabion_state::rows::{Row, RowsError};

const ROOT: Ino = Ino::ROOT;

/// A state machine at feature level 2, a client whose wall clock advances, and the bytes of the chunks that it wrote.
struct World {
    machine: Machine,
    client: Client,
    chunks: BTreeMap<ChunkId, Vec<u8>>,
}

/// A range to write: its offset, its bytes, and whether it is a hole of their length instead.
type Range = (u64, Vec<u8>, bool);

impl World {
    fn new() -> Self {
        let mut machine = Machine::new();
        machine.apply(&Command::SetLevel { level: 2 }).0.unwrap();
        let client = Client::new(&machine, 1);
        Self {
            machine,
            client,
            chunks: BTreeMap::new(),
        }
    }

    fn run(&mut self, op: ClientCommand) -> Result<Outcome, ErrorCode> {
        let mut command = self.client.command(op);
        if let Command::Client { request, .. } = &mut command {
            request.wall_ms = 1000 + self.machine.index as i64;
        }
        let reply = self.machine.apply(&command);
        assert_eq!(self.machine.apply(&command), reply, "a retry gets the first answer");
        self.machine.check();
        reply.0.map_err(|refusal| refusal.code())
    }

    fn edit(
        &mut self,
        base: Ino,
        at: &str,
        action: EditAction,
        options: impl Into<ChangeOptions>,
    ) -> Result<Outcome, ErrorCode> {
        let (path, options) = (path(at), options.into());
        self.run(ClientCommand::Edit(Box::new(Edit {
            base,
            path,
            action,
            options,
        })))
    }

    fn create(&mut self, at: &str) -> Ino {
        self.edit(ROOT, at, create(), plain()).unwrap();
        self.stat(ROOT, at).unwrap().entry.ino
    }

    fn stat(&self, base: Ino, at: &str) -> Option<Metadata> {
        read::metadata::stat(&self.machine.rows, base, &path(at), &AttributeFilter::All).ok()
    }

    /// Seals the bytes of `ranges` in a chunk, and returns the changes that put them into a file.
    fn changes(&mut self, ranges: &[Range], length: Option<u64>) -> RangeChanges {
        let data: Vec<u8> = ranges
            .iter()
            .filter(|range| !range.2)
            .flat_map(|range| range.1.clone())
            .collect();
        let chunk = (!data.is_empty()).then(|| {
            let mut upload = self.client.open(&mut self.machine, "/chunks", 1);
            let seal = upload.seal(data.len() as u64, crc(&data));
            self.chunks.insert(seal.chunk, data);
            SealedChunk {
                upload: upload.ino,
                generation: upload.generation,
                seal,
            }
        });
        let range = |(offset, bytes, is_hole): &Range| ChangedRange {
            offset: *offset,
            length: bytes.len() as u64,
            crc: (!is_hole).then(|| crc(bytes)),
        };
        RangeChanges {
            lease: None,
            chunk,
            ranges: ranges.iter().map(range).collect(),
            length,
        }
    }

    fn write(&mut self, file: Ino, offset: u64, bytes: &[u8]) -> Result<Outcome, ErrorCode> {
        let changes = self.changes(&[(offset, bytes.to_vec(), false)], None);
        self.edit(file, "/", EditAction::Write(changes), plain())
    }

    fn read(&self, base: Ino, at: &str) -> Vec<u8> {
        let place = read::open(&self.machine.rows, Some(base), &path(at)).unwrap().place;
        let entry = self.stat(base, at).unwrap().entry;
        let mut bytes = vec![0; entry.length as usize];
        let (extents, more) = read::extents(&self.machine.rows, place.ino, place.at, 0, u32::MAX).unwrap();
        assert!(!more);
        for read::FileExtent { offset, extent, .. } in extents {
            let part = &self.chunks[&extent.chunk][extent.chunk_offset as usize..][..extent.length as usize];
            bytes[offset as usize..][..part.len()].copy_from_slice(part);
        }
        assert!(entry.known_crc().is_none_or(|known| known == crc(&bytes)));
        bytes
    }

    /// Returns how many bytes of a file the masters count as holes, and how many are.
    fn holes(&self, at: &str) -> (u64, u64) {
        let filter = AttributeFilter::computed::<&str>(&[Computed::HoleBytes], []);
        let found = read::metadata::stat(&self.machine.rows, ROOT, &path(at), &filter).unwrap();
        // The tests write no zeros.
        let zeros = self.read(ROOT, at).into_iter().filter(|byte| *byte == 0).count();
        (found.hole_bytes, zeros as u64)
    }

    fn wait(&mut self, ms: u64) {
        self.machine.tick(ms);
        self.machine.settle();
        self.machine.check();
        self.client = Client::new(&self.machine, self.machine.index);
    }
}

fn plain() -> ChangeOptions {
    ChangeOptions::default()
}

fn kept() -> ChangeOptions {
    ChangeOptions {
        keep_open: true,
        ..plain()
    }
}

fn create() -> EditAction {
    EditAction::CreateFile {
        options: options(),
        chunk: None,
    }
}

fn move_from(from: &str) -> EditAction {
    EditAction::Rename {
        from_base: ROOT,
        from: path(from),
        replace: true,
    }
}

fn link_to(target: &str) -> EditAction {
    EditAction::Symlink {
        target: target.to_owned(),
    }
}

/// Returns one of each action that needs no chunk. Their source is `/other`.
fn actions() -> Vec<EditAction> {
    let truncate = RangeChanges {
        lease: None,
        chunk: None,
        ranges: Vec::new(),
        length: Some(7),
    };
    vec![
        EditAction::Update,
        EditAction::Mkdir {
            parents: true,
            mode: 0o700.into(),
        },
        link_to("other"),
        create(),
        EditAction::Compose {
            sources: vec![path("/other")],
        },
        move_from("/other"),
        EditAction::Remove,
        EditAction::MoveToTrash,
        EditAction::Write(truncate),
        EditAction::KeepOpen,
        EditAction::Release,
    ]
}

#[test]
fn no_action_runs_when_its_precondition_fails() {
    let mut world = World::new();
    let (file, other) = (world.create("/f"), world.create("/other"));
    let stale = world.stat(file, "/").unwrap().version();
    world.write(file, 0, b"new").unwrap();
    let current = world.stat(ROOT, "/f").unwrap();
    let upload = world.client.open(&mut world.machine, "/f", 0);
    let commit = EditAction::Commit {
        upload: upload.ino,
        generation: upload.generation,
        seals: Vec::new(),
        length: 0,
        crc: 0,
    };
    for action in actions().into_iter().chain([commit.clone()]) {
        for wrong in [
            Precondition::Absent,
            Precondition::Inode(other),
            Precondition::Version(stale),
        ] {
            assert_eq!(
                world.edit(ROOT, "/f", action.clone(), wrong),
                Err(ErrorCode::PreconditionFailed)
            );
            assert_eq!(world.stat(ROOT, "/f").as_ref(), Some(&current));
        }
    }
    assert_eq!(
        world.edit(ROOT, "/g", create(), Precondition::Exists),
        Err(ErrorCode::PreconditionFailed)
    );
    // A commit is compared where its file appears, whatever path the edit names.
    assert_eq!(
        world.edit(ROOT, "/g", commit.clone(), Precondition::Absent),
        Err(ErrorCode::PreconditionFailed)
    );
    world
        .edit(ROOT, "/f", commit, Precondition::Version(current.version()))
        .unwrap();
    assert_eq!(world.stat(ROOT, "/f").unwrap().entry.ino, upload.ino);
}

#[test]
fn a_file_appears_with_its_attributes_or_not_at_all() {
    let mut world = World::new();
    let with = |name: &str| {
        let mut options = plain();
        options.attributes.mode = Some(0o600);
        options.attributes.changes = vec![AttributeChange::Set {
            name: name.to_owned(),
            value: vec![1],
        }];
        options
    };
    assert_eq!(
        world.edit(ROOT, "/f", create(), with("")),
        Err(ErrorCode::InvalidArgument)
    );
    assert_eq!(world.stat(ROOT, "/f"), None);
    world.edit(ROOT, "/f", create(), with("tag")).unwrap();
    let file = world.stat(ROOT, "/f").unwrap();
    assert_eq!(
        (file.entry.mode, file.attribute("tag"), file.generation),
        (0o600, Some(&[1][..]), 0)
    );
}

#[test]
fn a_base_follows_renames_and_takes_nothing_once_it_is_removed() {
    for removal in [discard("/b"), remove("/b", true)] {
        let mut world = World::new();
        world.create("/other");
        let file = world.create("/a/d/f");
        let directory = world.stat(file, "/").unwrap().parent.unwrap();
        world.run(rename("/a", "/b", false)).unwrap();
        world.edit(directory, "/g", create(), plain()).unwrap();
        assert!(world.stat(ROOT, "/b/d/g").is_some());
        world.run(removal).unwrap();
        for action in actions() {
            assert_eq!(
                world.edit(directory, "/h", action.clone(), kept()),
                Err(ErrorCode::NotFound)
            );
            assert_eq!(world.edit(file, "/", action, kept()), Err(ErrorCode::NotFound));
        }
    }
}

#[test]
fn symlinks_lead_into_no_snapshot_and_nowhere_if_they_are_forbidden() {
    let mut world = World::new();
    world.create("/d/f");
    world.create("/other");
    world
        .run(ClientCommand::CreateSnapshot {
            path: path("/d"),
            name: "s".to_owned(),
        })
        .unwrap();
    world.edit(ROOT, "/past", link_to("d/.snapshot/s"), plain()).unwrap();
    world.edit(ROOT, "/live", link_to("d"), plain()).unwrap();
    let strict = || ChangeOptions {
        no_symlinks: true,
        ..plain()
    };
    for action in actions() {
        assert_eq!(
            world.edit(ROOT, "/past/f", action.clone(), plain()),
            Err(ErrorCode::ReadOnly)
        );
        assert_eq!(
            world.edit(ROOT, "/live/f", action, strict()),
            Err(ErrorCode::NotDirectory)
        );
    }
    for action in [
        move_from("/live/f"),
        EditAction::Compose {
            sources: vec![path("/live/f")],
        },
    ] {
        assert_eq!(world.edit(ROOT, "/g", action, strict()), Err(ErrorCode::NotDirectory));
    }
}

#[test]
fn a_file_that_is_kept_open_is_written_until_its_client_leaves() {
    for (removal, releases) in [(EditAction::Remove, true), (move_from("/other"), false)] {
        let mut world = World::new();
        let (file, _) = (world.create("/f"), world.create("/other"));
        world.edit(ROOT, "/f", removal, kept()).unwrap();
        for offset in 0..3 {
            world.write(file, offset, b"x").unwrap();
            world.machine.apply(&Command::ReclaimEarly {
                bytes: u64::MAX,
                with_readers: true,
            });
            world.wait(KEEP_OPEN_MS - 1);
            world.edit(file, "/", EditAction::KeepOpen, plain()).unwrap();
        }
        assert_eq!(world.read(file, "/"), b"xxx");
        assert_eq!(world.stat(ROOT, "/").unwrap().entry.length, 0);
        match releases {
            true => drop(world.edit(file, "/", EditAction::Release, plain()).unwrap()),
            false => world.wait(KEEP_OPEN_MS),
        }
        assert_eq!(world.write(file, 0, b"y"), Err(ErrorCode::NotFound));
        world.wait(2 * SETTINGS.token_ms);
        assert_eq!(key::get(&world.machine.rows, &InodeKey(file)).unwrap(), None);
    }
}

#[test]
fn directories_and_changes_have_their_times() {
    let mut world = World::new();
    let file = world.create("/d/f");
    let times = |world: &World, base, at| {
        world
            .stat(base, at)
            .map(|found| (found.entry.modified_ms, found.changed_ms))
            .unwrap()
    };
    let (root, made, listed) = (
        times(&world, ROOT, "/"),
        times(&world, file, "/"),
        read::stat(&world.machine.rows, &path("/d")).unwrap(),
    );
    for op in [mkdir("/d/e"), rename("/d/f", "/d/g", false), remove("/d/e", false)] {
        let before = times(&world, ROOT, "/d");
        world.run(op).unwrap();
        let after = times(&world, ROOT, "/d");
        assert!(after.0 > before.0 && after.1 > before.1);
    }
    assert_eq!(times(&world, ROOT, "/"), root);
    assert_eq!(
        read::stat(&world.machine.rows, &path("/d")).unwrap(),
        listed,
        "as the first release shows it"
    );
    let renamed = times(&world, file, "/");
    assert!(renamed.0 == made.0 && renamed.1 > made.1);
    let mut touch = plain();
    touch.attributes.modified_ms = Some(3);
    world.edit(ROOT, "/d", EditAction::Update, touch).unwrap();
    world.write(file, 0, b"x").unwrap();
    assert_eq!(times(&world, ROOT, "/d").0, 3);
}

#[test]
fn the_first_level_stores_no_times() {
    let mut world = World {
        machine: Machine::new(),
        ..World::new()
    };
    world.run(mkdir("/d")).unwrap();
    assert!(world.machine.rows.0.values().all(|value| value[0] == 1));
}

#[test]
fn ranges_that_break_a_rule_change_nothing() {
    let mut world = World::new();
    let file = world.create("/d/f");
    let change = QuotaChange::Set(QuotaLimits {
        bytes: Some(100),
        entries: None,
    });
    world
        .run(ClientCommand::SetQuota {
            path: path("/d"),
            change,
        })
        .unwrap();
    let right = world.changes(&[(0, b"ab".to_vec(), false), (4, b"c".to_vec(), false)], None);
    let mut refused = |code, spoil: fn(&mut RangeChanges)| {
        let mut wrong = right.clone();
        spoil(&mut wrong);
        assert_eq!(world.edit(file, "/", EditAction::Write(wrong), plain()), Err(code));
    };
    refused(ErrorCode::InvalidArgument, |write| write.ranges[1].offset = 1);
    refused(ErrorCode::InvalidArgument, |write| write.ranges[1].length = 2);
    refused(ErrorCode::InvalidArgument, |write| write.length = Some(4));
    refused(ErrorCode::InvalidArgument, |write| write.chunk = None);
    refused(ErrorCode::ChecksumMismatch, |write| write.ranges[0].crc = Some(1));
    refused(ErrorCode::LimitExceeded, |write| write.ranges[1].offset = u64::MAX);
    refused(ErrorCode::QuotaExceeded, |write| write.length = Some(101));
    refused(ErrorCode::Fenced, |write| write.lease = Some(1));
    world.edit(file, "/", EditAction::Write(right), plain()).unwrap();
    assert_eq!(world.read(file, "/"), b"ab\0\0c");
    assert_eq!(world.stat(file, "/").unwrap().entry.crc, crc(b"ab\0\0c"));
}

#[test]
fn the_generation_wraps_around_from_level_three_on() {
    use key::Value as _;

    let mut world = World::new();
    let file = world.create("/f");
    let row = world.machine.rows.0.get_mut(&InodeKey(file).encode()).unwrap();
    let mut inode = Inode::decode(row).unwrap();
    inode.generation = u32::MAX - 1;
    *row = inode.encode();
    for (level, generation) in [(2, u32::MAX), (2, u32::MAX), (3, 1), (3, 2)] {
        world.machine.apply(&Command::SetLevel { level }).0.unwrap();
        world.write(file, 0, b"x").unwrap();
        let version = world.stat(file, "/").unwrap().version();
        assert_eq!(version.generation, generation);
        let matched = world.edit(file, "/", EditAction::Update, Precondition::Version(version));
        assert_eq!(matched.is_ok(), level == 3);
    }
}

#[test]
fn holes_from_before_level_three_are_not_counted() {
    let mut world = World::new();
    let file = world.create("/f");
    world.write(file, 10, b"x").unwrap();
    assert_eq!(world.holes("/f"), (0, 10));
    assert_eq!(world.machine.rows.0[&InodeKey(file).encode()][0], 2);
    world.machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
    world.write(file, 0, b"abc").unwrap();
    world.write(file, 15, b"x").unwrap();
    assert_eq!(world.holes("/f"), (4, 11));
}

/// Ranges, each with the gap before it; and how far behind them the file is to end.
fn any_write() -> impl Strategy<Value = (Vec<Range>, Option<u64>)> {
    let range = (
        0..6u64,
        prop::collection::vec(1..=255u8, 1..9),
        prop::bool::weighted(0.25),
    );
    (prop::collection::vec(range, 0..5), prop::option::weighted(0.3, 0..9u64))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: scaled(800), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn ranges_change_a_file_as_they_change_an_array(writes in prop::collection::vec(any_write(), 3..10)) {
        let mut world = World::new();
        world.machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
        let (file, mut model, mut past) = (world.create("/d/f"), Vec::new(), Vec::new());
        for (number, (mut ranges, tail)) in writes.into_iter().enumerate() {
            if number == 2 {
                world.run(ClientCommand::CreateSnapshot { path: path("/d"), name: "s".to_owned() }).unwrap();
                past = model.clone();
            }
            let mut end = 0;
            for (offset, bytes, is_hole) in &mut ranges {
                *offset += end;
                end = *offset + bytes.len() as u64;
                model.resize(model.len().max(end as usize), 0);
                model.splice(*offset as usize..end as usize, bytes.iter().map(|byte| if *is_hole { 0 } else { *byte }));
            }
            let length = tail.map(|tail| end + tail);
            model.resize(length.map_or(model.len(), |length| length as usize), 0);
            let changes = world.changes(&ranges, length);
            world.edit(file, "/", EditAction::Write(changes), plain()).unwrap();
            prop_assert_eq!(&world.read(file, "/"), &model);
            let (counted, holes) = world.holes("/d/f");
            prop_assert_eq!(counted, holes);
        }
        let sources = vec![path("/d/f"), path("/d/.snapshot/s/f")];
        world.edit(ROOT, "/copy", EditAction::Compose { sources }, plain()).unwrap();
        let (counted, holes) = world.holes("/copy");
        prop_assert_eq!(counted, holes);
        prop_assert_eq!(world.read(ROOT, "/d/.snapshot/s/f"), past);
    }

    /// An error of the rows would stop every master, at each start again.
    #[test]
    fn any_edit_of_any_inode_leaves_the_state_sound(
        edits in prop::collection::vec(
            (0..9u64, prop::sample::select(vec!["/", "/f", "/d", "/other"]), prop::sample::select(actions()), any::<bool>(), 0..900u64),
            1..40,
        ),
    ) {
        let mut world = World::new();
        let (file, _) = (world.create("/d/f"), world.create("/other"));
        world.write(file, 0, b"bytes").unwrap();
        world.run(ClientCommand::CreateSnapshot { path: path("/"), name: "s".to_owned() }).unwrap();
        for (base, at, action, keep_open, ms) in edits {
            let mut options = ChangeOptions { keep_open, ..plain() };
            options.attributes.modified_ms = Some(7);
            options.attributes.changes = vec![AttributeChange::Owner { owner: Some("ann".to_owned()), group: None }];
            let _ = world.edit(Ino(base), at, action, options);
            world.wait(ms);
        }
        world.wait(KEEP_OPEN_MS);
        prop_assert_eq!(world.read(ROOT, "/.snapshot/s/d/f"), b"bytes");
    }
}

#[test]
fn a_copied_range_has_the_bytes_of_its_source_or_is_refused() {
    let mut world = World::new();
    let file = world.create("/source");
    for (offset, bytes) in [(0, b"abc"), (3, b"def"), (8, b"ghi")] {
        world.write(file, offset, bytes).unwrap();
    }
    let (bytes, version) = (world.read(file, "/"), world.stat(file, "/").unwrap().version());
    let copy = |world: &mut World, offset: usize, length: usize, crc| {
        let (path, offset, length) = (path("/source"), offset as u64, length as u64);
        let range = SourceRange {
            path,
            version,
            offset,
            length,
            crc,
        };
        world
            .edit(ROOT, "/copy", EditAction::CopyRange(range), plain())
            .map(drop)
    };
    for (from, to) in (0..13).flat_map(|from| (from..13).map(move |to| (from, to))) {
        let wanted = bytes.get(from..to).unwrap_or_default();
        let is_within_one = from < to && [0, 3, 8].iter().any(|begin| from >= *begin && to <= begin + 3);
        let copied = copy(&mut world, from, to - from, crc(wanted));
        assert_eq!(copied.is_ok(), is_within_one || (from, to) == (0, 6), "{from}..{to}");
        assert!(copied.is_err() || world.read(ROOT, "/copy") == wanted, "{from}..{to}");
    }
    for (offset, length) in [(0, 3), (0, 6), (usize::MAX, 2), (2, usize::MAX)] {
        assert_eq!(copy(&mut world, offset, length, 7), Err(ErrorCode::InvalidArgument));
    }
    world.write(file, 0, b"x").unwrap();
    assert_eq!(copy(&mut world, 3, 3, crc(b"def")), Err(ErrorCode::Conflict));
    world.edit(ROOT, "/source", EditAction::Remove, plain()).unwrap();
    world.wait(KEEP_OPEN_MS);
    assert_eq!(world.read(ROOT, "/copy"), b"i");
}

/// Checks that a walk along `path` finds what a `stat` of each name would, and returns its answer as text.
pub(crate) fn checked_walk(rows: &dyn Rows, base: Ino, path: &FsPath) -> String {
    let query = MetadataQuery {
        base,
        path: path.clone(),
        filter: AttributeFilter::All,
        no_symlinks: false,
        read: MetadataRead::Walk,
    };
    let stat =
        |directory, name| read::metadata::stat(rows, directory, &FsPath::root().join(name).unwrap(), &query.filter);
    let (walked, mut names, mut directory) = (read::metadata::walk(rows, &query, usize::MAX), path.names(), base);
    let Ok(page) = &walked else {
        let expected = stat(base, names.next().unwrap()).err();
        assert_eq!(format!("{:?}", walked.as_ref().err()), format!("{expected:?}"));
        return format!("{walked:?}");
    };
    for found in &page.entries {
        assert_eq!(*found, stat(directory, names.next().unwrap()).unwrap(), "{path}");
        directory = found.entry.ino;
    }
    if let Some(next) = names.next() {
        let last = &page.entries.last().unwrap().entry;
        let is_missing = matches!(
            stat(directory, next),
            Err(read::ReadError::Refused(Refusal::NotFound { .. }))
        );
        let is_complete = !last.is_directory() || last.name != ".snapshot" && is_missing;
        assert_eq!(page.more, !is_complete, "{path}");
        assert!(
            !page.more || last.name == ".snapshot" || stat(directory, next).is_err(),
            "{path}"
        );
    }
    format!("{walked:?}")
}

#[test]
fn a_walk_finds_what_a_stat_of_each_name_does() {
    let mut world = World::new();
    let mkdir = EditAction::Mkdir {
        parents: true,
        mode: 0o700.into(),
    };
    world.edit(ROOT, "/d/d/d", mkdir, plain()).unwrap();
    for at in ["", "/d", "/d/d"] {
        world.create(&format!("{at}/f"));
        world.edit(ROOT, &format!("{at}/l"), link_to("d"), plain()).unwrap();
    }
    let (at, name) = (path("/d"), "d".to_owned());
    world.run(ClientCommand::CreateSnapshot { path: at, name }).unwrap();
    let bases = ["/", "/d", "/f"].map(|at| world.stat(ROOT, at).unwrap().entry.ino);
    let mut paths = vec![String::new()];
    for _ in 0..4 {
        let names = ["d", "f", "l", "missing", ".snapshot"];
        paths = Vec::from_iter(
            paths
                .iter()
                .flat_map(|above| names.map(|name| format!("{above}/{name}"))),
        );
        for (at, base) in paths.iter().flat_map(|at| bases.map(|base| (at, base))) {
            checked_walk(&world.machine.rows, base, &path(at));
        }
    }
}

#[test]
fn a_walk_that_reaches_a_limit_says_that_there_is_more() {
    let mut world = World::new();
    let mkdir = EditAction::Mkdir {
        parents: true,
        mode: 0o700.into(),
    };
    world.edit(ROOT, &"/d".repeat(40), mkdir, plain()).unwrap();
    let walk = |depth, bytes_max| {
        let query = MetadataQuery {
            base: ROOT,
            path: path(&"/d".repeat(depth)),
            filter: AttributeFilter::All,
            no_symlinks: false,
            read: MetadataRead::Walk,
        };
        let page = read::metadata::walk(&world.machine.rows, &query, bytes_max).unwrap();
        (page.entries.len(), page.more)
    };
    assert_eq!([walk(32, usize::MAX), walk(33, usize::MAX)], [(32, false), (32, true)]);
    assert_eq!([walk(1, 0), walk(2, 0)], [(1, false), (1, true)]);
}

#[test]
fn a_delegated_directory_has_no_stamp() {
    struct Stamped<'a>(&'a dyn Rows);

    impl Rows for Stamped<'_> {
        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
            self.0.get(key)
        }

        fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
            self.0.scan(from, to, limit)
        }

        fn entries_stamp(&self, _: Ino) -> Option<u64> {
            Some(7)
        }
    }

    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: 3 }).0.unwrap();
    let here = Delegation::Here {
        holder: HolderId(1),
        process: Incarnation([0; 16]),
    };
    for (delegation, expected) in [(Delegation::Below(1), Some(7)), (here, None)] {
        let mut rows = Batch::new(&machine.rows);
        rows.put(DelegationKey(ROOT).encode(), delegation.encode());
        let found = read::metadata::stat(&Stamped(&rows), ROOT, &path("/"), &AttributeFilter::for_stat());
        assert_eq!(found.unwrap().entries_stamp, expected);
    }
}
