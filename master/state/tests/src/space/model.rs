//! Random histories. The expected figures come from really deleting things in a copy of the state, and adding up what is left.

use gabion_protocol::messages::master::{
    Change, ChangeOptions, CopyFiles, Edit, EditAction, FileChange, FreedSpace, SpaceParts, TreeParts, TreeSpace,
    VersionChange,
};
use gabion_state::erasure::ErasureStep;
use gabion_state::key::{ChunkKey, ReplicaState};
use gabion_state::space::breakdown::{self, Visit};
use gabion_state::space::{removal, tree};

use crate::random::Random;
use crate::*;

type Snapshots = Vec<(FsPath, String)>;

fn run(machine: &mut Machine, op: ClientCommand) -> Result<Outcome, Refusal> {
    Client::new(machine, machine.index).run(machine, op)
}

fn edit(at: &str, action: EditAction, options: ChangeOptions) -> ClientCommand {
    ClientCommand::Edit(Box::new(Edit {
        base: Ino::ROOT,
        path: path(at),
        action,
        options,
    }))
}

fn put(machine: &mut Machine, at: &str, lengths: &[u64]) {
    let mut client = Client::new(machine, machine.index);
    let mut upload = client.open(machine, at, lengths.len());
    let seals = lengths.iter().map(|length| upload.seal(*length, 0)).collect();
    entry(client.run(machine, upload.commit(seals)));
}

fn forget((path, name): &(FsPath, String)) -> ClientCommand {
    let (path, name) = (path.clone(), name.clone());
    ClientCommand::RemoveSnapshot { path, name }
}

/// Returns a machine with the versioned directory `/v`, whose trash outlasts the test.
fn start(level: u32) -> Machine {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level }).0.unwrap();
    let keep = key::Value::encode(&key::TrashTerms { keep_ms: 1 << 40 });
    machine.rows.0.insert(key::TrashTermsKey.encode(), keep);
    for at in ["/a", "/b", "/v"] {
        run(&mut machine, mkdir(at)).unwrap();
    }
    if level >= 4 {
        run(
            &mut machine,
            edit("/v", EditAction::Update, VersionChange::Enable.into()),
        )
        .unwrap();
    }
    machine
}

/// Runs random commands, many of which are refused. Returns the snapshots that exist afterwards.
fn play(machine: &mut Machine, random: &mut Random, steps: usize) -> Snapshots {
    let mut snapshots = Snapshots::new();
    for step in 0..steps {
        let mut directory = || ["/a", "/a/d", "/b", "/b/d", "/v"][random.below(5)];
        let (tree, other_tree) = (directory(), directory());
        let (file, other) = (
            format!("{tree}/{}", random.below(3)),
            format!("{other_tree}/{}", random.below(3)),
        );
        let op = match random.below(20) {
            0..=6 => {
                let lengths = Vec::from_iter((0..=random.below(3)).map(|_| 1 + random.below(1000) as u64));
                put(machine, &file, &lengths);
                continue;
            }
            7 | 8 => ClientCommand::Copy(CopyFiles {
                sources: vec![path(&file); 1 + random.below(2)],
                to: path(&other),
                replace: true,
                parents: true,
                keep_time: false,
            }),
            9 => rename(&file, &other, true),
            10 => {
                let Ok(source) = read::stat(&machine.rows, &path(&file)) else {
                    continue;
                };
                let link = EditAction::HardLink { file: source.ino };
                edit(&other, link, ChangeOptions::default())
            }
            11 => {
                let Ok(found) = read::stat(&machine.rows, &path(&file)) else {
                    continue;
                };
                let length = found.length / 2;
                let (file, lease, what) = (found.ino, None, Change::Truncate { length });
                ClientCommand::ChangeFile(FileChange { file, lease, what })
            }
            12 => discard(&file),
            13 => remove(&file, false),
            14 if tree.ends_with("/d") => [discard(tree), remove(tree, true)][random.below(2)].clone(),
            15 => rename("/a/d", "/b/d", false),
            16 | 17 => {
                let (path, name) = (path(["/", "/a", "/b"][random.below(3)]), step.to_string());
                snapshots.push((path.clone(), name.clone()));
                ClientCommand::CreateSnapshot { path, name }
            }
            18 if snapshots.len() > 3 => forget(&snapshots.swap_remove(random.below(snapshots.len()))),
            _ => {
                machine.tick(random.below(1500) as u64);
                continue;
            }
        };
        let _ = run(machine, op);
    }
    machine.check();
    snapshots
}

/// Returns the bytes of all replicas that exist.
fn stored(machine: &Machine) -> u64 {
    let chunks = key::scan_prefix::<ChunkKey>(&machine.rows, ChunkKey::ALL, usize::MAX).unwrap();
    let copying = |chunk: &key::Chunk| chunk.replicas_in(ReplicaState::Copying).count();
    let bytes = |chunk: &key::Chunk| chunk.length * (chunk.replicas.len() - copying(chunk)) as u64;
    chunks.iter().map(|(_, chunk)| bytes(chunk)).sum()
}

/// Lets the cluster delete all that it will delete by itself, and returns how many bytes that has freed.
fn collect(machine: &mut Machine) -> u64 {
    let before = stored(machine);
    for _ in 0..4 {
        machine.tick(SETTINGS.session_ms);
        machine.settle();
        machine.obey();
    }
    before - stored(machine)
}

fn freed_by(machine: &mut Machine, snapshots: &[(FsPath, String)]) -> u64 {
    for snapshot in snapshots {
        run(machine, forget(snapshot)).unwrap();
    }
    collect(machine)
}

/// Returns the parts by deleting one after the other.
fn peeled(machine: &Machine, snapshots: &Snapshots) -> SpaceParts {
    let machine = &mut machine.fork();
    let (garbage, snapshots) = (collect(machine), freed_by(machine, snapshots));
    let trashed = read::trash(&machine.rows, None, 1000).unwrap().entries;
    let entries = trashed.iter().map(|entry| entry.id).collect();
    run(machine, ClientCommand::EmptyTrash { entries }).unwrap();
    let trash = collect(machine);
    // What is left and has no visible path belongs to old versions.
    let (mut directories, mut visible) = (vec![FsPath::root()], std::collections::BTreeMap::new());
    while let Some(directory) = directories.pop() {
        for found in read_entries(&machine.rows, &directory, None, 1000).unwrap().entries {
            directories.extend(found.is_directory().then(|| directory.join(&found.name).unwrap()));
            let (extents, _) = read::extents(&machine.rows, found.ino, None, 0, 1000).unwrap();
            visible.extend(extents.iter().map(|of| (of.extent.chunk, 3 * of.chunk.length)));
        }
    }
    let files = visible.values().sum();
    SpaceParts {
        files,
        versions: stored(machine) - files,
        trash,
        snapshots,
        garbage,
        ..SpaceParts::default()
    }
}

fn measured(machine: &Machine, counts: &dyn Fn(ServerId) -> bool, sample: usize) -> (SpaceParts, bool) {
    let for_each = |prefix: &[u8], visit: Visit<'_>| {
        let rows = machine.rows.scan(prefix, &key::prefix_end(prefix), usize::MAX)?;
        rows.iter().try_for_each(|(row, value)| visit(row, value))
    };
    breakdown::measure(&machine.rows, &for_each, counts, sample).unwrap()
}

fn measured_tree(machine: &Machine, top: &str) -> TreeSpace {
    let for_each = |prefix: &[u8], visit: Visit<'_>| {
        let rows = machine.rows.scan(prefix, &key::prefix_end(prefix), usize::MAX)?;
        rows.iter().try_for_each(|(row, value)| visit(row, value))
    };
    tree::measure(&machine.rows, &for_each, &|_| true, (&path(top), breakdown::SAMPLE)).unwrap()
}

/// Returns the parts in the order of their fields.
fn listed(parts: TreeParts) -> [u64; 4] {
    [parts.files, parts.versions, parts.trash, parts.snapshots]
}

/// Returns what the dry run says, and the number of its steps.
fn predicted(machine: &Machine, snapshots: &[(FsPath, String)], budget: usize) -> (u64, usize) {
    let (mut freed, mut cursor, mut steps) = (FreedSpace::default(), Vec::new(), 0);
    loop {
        let step = removal::step(&machine.rows, snapshots, 5, cursor, budget).unwrap();
        (cursor, steps) = (freed.add(step), steps + 1);
        if cursor.is_empty() {
            return (freed.bytes(), steps);
        }
    }
}

#[test]
fn the_parts_and_the_dry_runs_equal_what_deletions_free() {
    let (mut seen, mut freeing) = ([0; 7], 0);
    for seed in 0..u64::from(scaled(200)) {
        let (mut machine, mut random) = (start([3, LEVEL_KNOWN][usize::from(seed % 4 > 0)]), Random(seed));
        let snapshots = play(&mut machine, &mut random, 120);
        let expected = peeled(&machine, &snapshots);
        assert_eq!(
            measured(&machine, &|_| true, breakdown::SAMPLE),
            (expected, true),
            "seed {seed}"
        );
        let of_root = [expected.files, expected.versions, expected.trash, expected.snapshots];
        assert_eq!(listed(measured_tree(&machine, "/").total), of_root, "seed {seed}");
        for (seen, (_, bytes)) in seen.iter_mut().zip(expected.named()) {
            *seen += bytes;
        }
        for one_in in [1, 2, 3] {
            let chosen = Vec::from_iter(snapshots.iter().filter(|_| random.one_in(one_in)).cloned());
            let freed = freed_by(&mut machine.fork(), &chosen) - expected.garbage;
            let twice = [&chosen[..], &chosen].concat();
            assert_eq!(predicted(&machine, &chosen, 1).0, freed, "seed {seed}, {chosen:?}");
            assert_eq!(predicted(&machine, &twice, removal::BUDGET).0, freed, "seed {seed}");
            freeing += usize::from(freed > 0);
        }
    }
    assert!(
        seen[..5].iter().all(|bytes| *bytes > 0) && freeing > 20,
        "{seen:?}, {freeing}"
    );
}

#[test]
fn each_part_counts_at_the_path_that_it_has_or_had() {
    let machine = &mut start(LEVEL_KNOWN);
    for (at, length) in [
        ("/a/d/live", 1),
        ("/a/d/pinned", 10),
        ("/a/gone/f", 100),
        ("/ab/f", 7),
        ("/v/d/f", 1000),
    ] {
        put(machine, at, &[length]);
    }
    let (top, name) = (FsPath::root(), "s".to_owned());
    run(machine, ClientCommand::CreateSnapshot { path: top, name }).unwrap();
    run(machine, remove("/a/d/pinned", false)).unwrap();
    run(machine, discard("/a/gone")).unwrap();
    put(machine, "/v/d/f", &[2000]);
    let file = read::stat(&machine.rows, &path("/a/d/live")).unwrap().ino;
    for at in ["/a/d/link", "/b/link"] {
        run(
            machine,
            edit(at, EditAction::HardLink { file }, ChangeOptions::default()),
        )
        .unwrap();
    }
    for _ in ["before the deleted file is reclaimed", "afterwards"] {
        for (top, expected) in [
            ("/a", [3, 0, 300, 30]),
            ("/a/gone", [0, 0, 300, 0]),
            ("/b", [3, 0, 0, 0]),
            ("/v/d", [6000, 3000, 0, 0]),
            ("/v/d/f", [6000, 3000, 0, 0]),
        ] {
            assert_eq!(listed(measured_tree(machine, top).total), expected, "{top}");
        }
        let below = measured_tree(machine, "/a").directories;
        assert_eq!(
            Vec::from_iter(below.iter().map(|(name, parts)| (name.as_str(), listed(*parts)))),
            [("gone", [0, 0, 300, 0]), ("d", [3, 0, 0, 30])]
        );
        collect(machine);
    }
}

#[test]
fn a_sample_of_very_unequal_chunks_is_within_a_tenth_of_each_part_and_adds_up() {
    let (mut machine, mut random) = (start(LEVEL_KNOWN), Random(1));
    // The sizes differ by a factor of up to a million. Each part has its own range, so counting chunks would give wrong shares.
    let mut fill = |machine: &mut Machine, directory: &str, files: usize, bits: usize| {
        for number in 0..files {
            let lengths = [(); 16].map(|()| 1 << (26 - random.below(bits)));
            put(machine, &format!("{directory}/{number}"), &lengths);
        }
    };
    fill(&mut machine, "/a/old", 150, 20);
    let snapshots = vec![(path("/a"), "s".to_owned())];
    let (path, name) = snapshots[0].clone();
    run(&mut machine, ClientCommand::CreateSnapshot { path, name }).unwrap();
    run(&mut machine, remove("/a/old", true)).unwrap();
    fill(&mut machine, "/b/trashed", 50, 6);
    run(&mut machine, discard("/b/trashed")).unwrap();
    fill(&mut machine, "/v", 60, 6);
    fill(&mut machine, "/v", 60, 12);
    let (expected, (found, is_exact)) = (peeled(&machine, &snapshots), measured(&machine, &|_| true, 1200));
    assert!(!is_exact && found != expected);
    assert_eq!(found.sum(), stored(&machine));
    for ((name, found), (_, expected)) in found.named().into_iter().zip(expected.named()) {
        assert!(
            found.abs_diff(expected) <= expected / 10,
            "{name}: {found} instead of {expected}"
        );
    }
    for _ in ["before the deleted files are reclaimed", "afterwards"] {
        let (freed, steps) = predicted(&machine, &snapshots, removal::BUDGET);
        assert_eq!(freed, expected.snapshots);
        assert!(steps > 2, "one request must not examine 2,400 extents");
        collect(&mut machine);
    }
}

#[test]
fn shards_count_for_their_chunk_and_lost_servers_do_not_count() {
    let (mut machine, mut client) = erasure::start();
    let (_, chunk) = erasure::put(&mut machine, &mut client, "/f", 1);
    erasure::step(&mut machine, erasure::begin(chunk, &[1, 2, 3, 4, 5])).unwrap();
    let shards = erasure::built(&machine, chunk);
    let lengths = Vec::from_iter(shards.iter().map(|shard| shard.length));
    erasure::step(&mut machine, ErasureStep::Commit { chunk, shards }).unwrap();
    let snapshots = [(FsPath::root(), "s".to_owned())];
    let (path, name) = snapshots[0].clone();
    run(&mut machine, ClientCommand::CreateSnapshot { path, name }).unwrap();
    run(&mut machine, remove("/f", false)).unwrap();
    let mut client = Client::new(&machine, 2);
    let mut upload = client.open(&mut machine, "/unfinished", 1);
    let seals = vec![upload.seal(7, 0)];
    client.run(&mut machine, upload.seal_chunks(seals)).unwrap();

    let (parts, _) = measured(&machine, &|_| true, breakdown::SAMPLE);
    assert_eq!((parts.sum(), parts.open, parts.files), (stored(&machine), 3 * 7, 0));
    assert!(parts.snapshots >= lengths.iter().sum());
    assert_eq!(predicted(&machine, &snapshots, 1).0, parts.snapshots);
    let (without_one, _) = measured(&machine, &|server| server != ServerId(5), breakdown::SAMPLE);
    assert_eq!(without_one.snapshots, parts.snapshots - lengths[4]);
}
