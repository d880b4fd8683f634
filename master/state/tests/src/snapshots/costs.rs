//! Costs follow the work, and not the number of snapshots, the size of a tree or the size of history.

use std::cell::Cell;

use gabion_protocol::limits::SNAPSHOTS_MAX;
use gabion_state::key::Kind;
use gabion_state::prune::{PruneStep, Scan};
use gabion_state::rows::Row;

use super::*;
use crate::diffs::{reported, walked};
use crate::random::Random;

/// Rows that count how many of them are read, and how many bytes.
struct Counted<'a>(&'a MemoryRows, Cell<(usize, usize)>);

impl Counted<'_> {
    fn add(&self, bytes: usize) {
        self.1.update(|(rows, sum)| (rows + 1, sum + bytes));
    }
}

impl Rows for Counted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        self.0
            .get(key)
            .inspect(|value| self.add(value.as_ref().map_or(0, Vec::len)))
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        self.0
            .scan(from, to, limit)
            .inspect(|rows| rows.iter().for_each(|(_, value)| self.add(value.len())))
    }
}

fn create(at: &str) -> ClientCommand {
    ClientCommand::CreateFile {
        path: path(at),
        options: options(),
    }
}

impl World {
    fn fill(&mut self, directory: &str, files: usize) {
        for number in 0..files {
            self.run(create(&format!("{directory}/{number}"))).unwrap();
        }
    }

    fn touch(&self, at: &str) -> ClientCommand {
        ClientCommand::SetAttributes {
            path: path(at),
            mode: None,
            modified_ms: Some(self.machine.index as i64),
        }
    }

    /// Returns the rows and the bytes that `op` would read.
    fn cost(&self, op: ClientCommand) -> (usize, usize) {
        let counted = Counted(&self.machine.rows, Cell::default());
        let at = LogAt {
            index: self.machine.index + 1,
            term: 1,
            leader: MasterId(1),
        };
        apply(&mut Batch::new(&counted), at, &self.command(Role::Client, op))
            .unwrap()
            .0
            .unwrap();
        counted.1.get()
    }
}

#[test]
fn commands_read_the_same_rows_with_one_snapshot_as_at_the_limit() {
    let mut world = World::new();
    world.fill("/d/0", 1);
    world.fill("/other", 1);
    world.run(mkdir("/d/0/empty")).unwrap();
    world.run(snapshot("/d/0", "first")).unwrap();
    let costs = |world: &World| {
        [
            create("/d/0/new"),
            world.touch("/other/0"),
            rename("/d/0/0", "/other/1", false),
            remove("/d/0/empty", false),
        ]
        .map(|op| world.cost(op))
    };
    let with_one = costs(&world);
    for number in 1..SNAPSHOTS_MAX {
        let directory = format!("/d/{}", number % 100);
        if number < 100 {
            world.run(mkdir(&directory)).unwrap();
        }
        world.run(snapshot(&directory, &number.to_string())).unwrap();
    }
    for ((rows, bytes), (rows_before, bytes_before)) in costs(&world).into_iter().zip(with_one) {
        assert!(
            rows <= rows_before && bytes < bytes_before + 500,
            "{rows} rows and {bytes} bytes, after {with_one:?}"
        );
    }
    assert_eq!(
        world.run(snapshot("/d", "more")),
        Err(Refusal::Snapshot(SnapshotRefusal::TooMany))
    );
    // Manual snapshots cannot crowd out scheduled ones.
    world.schedule(&[schedules::HOURLY]).unwrap();
    world.work();
    assert_eq!(world.names().len(), 1);
}

#[test]
fn a_diff_reads_only_around_the_changes() {
    let mut world = World::new();
    world.fill("/d/flat", 3000);
    (0..100).for_each(|number| world.fill(&format!("/d/deep/{}/{}", number / 10, number % 10), 10));
    world.run(snapshot("/d", "s")).unwrap();
    for op in [
        world.touch("/d/flat/7"),
        rename("/d/flat/8", "/d/flat/new", false),
        world.touch("/d/deep/1/2/3"),
    ] {
        world.run(op).unwrap();
    }
    let counted = Counted(&world.machine.rows, Cell::default());
    let found = Vec::from_iter(reported(&counted, "/d/.snapshot/s", "/d"));
    assert_eq!(
        found,
        [
            "/deep",
            "/deep/1",
            "/deep/1/2",
            "/deep/1/2/3",
            "/flat",
            "/flat/7",
            "/flat/8",
            "/flat/new"
        ]
    );
    assert!(counted.1.get().0 < 400, "{:?}", counted.1);
}

#[test]
fn a_diff_stays_exact_when_the_journal_wraps_or_overflows() {
    let (mut world, mut random) = (World::new(), Random(1));
    // The directory grows large enough for a journal during the second round.
    world.fill("/d", 1000);
    for (round, changes) in [5, 400, 5, 500, 500, 2000, 5].into_iter().enumerate() {
        world.run(snapshot("/d", &round.to_string())).unwrap();
        for _ in 0..changes {
            world.wall_ms += 1;
            let [one, other] = [(); 2].map(|()| format!("/d/{}", random.below(2500)));
            let op = [
                create(&one),
                create(&other),
                world.touch(&one),
                rename(&one, &other, false),
                remove(&one, false),
            ];
            let _ = world.run(random.pick(op).unwrap());
        }
        let (rows, older) = (&world.machine.rows, format!("/d/.snapshot/{round}"));
        assert_eq!(
            reported(rows, &older, "/d"),
            walked(rows, &older, "/d"),
            "round {round}"
        );
    }
    world.machine.check_diffs();
    let prefix = key::JournalKey::prefix(read::stat(&world.machine.rows, &path("/d")).unwrap().ino);
    let journal = |world: &World| {
        world
            .machine
            .rows
            .0
            .keys()
            .filter(|row| row.starts_with(&prefix))
            .count()
    };
    assert_eq!(journal(&world), 1024);
    (0..7).for_each(|round| drop(world.run(forget("/d", &round.to_string())).unwrap()));
    world.run(remove("/d", true)).unwrap();
    for _ in 0..6 {
        world.machine.tick(TRASH_MS);
        world.machine.settle();
    }
    assert_eq!(
        [
            journal(&world),
            world.count(Kind::History),
            world.count(Kind::DirectoryPins)
        ],
        [0; 3]
    );
    world.machine.check();
}

/// Returns a world in which `/a`, `/b` and `/c` each have a snapshot, and this many files that have changed since.
fn with_history(files: [usize; 3]) -> World {
    let mut world = World::new();
    for (directory, files) in ["/a", "/b", "/c"].into_iter().zip(files) {
        world.fill(directory, files);
        world.run(snapshot(directory, "s")).unwrap();
        (0..files).for_each(|number| drop(world.run(world.touch(&format!("{directory}/{number}"))).unwrap()));
    }
    world
}

#[test]
fn a_removal_logs_only_the_rows_that_it_frees() {
    let mut world = with_history([1000, 3, 1000]);
    let history = world.count(Kind::History);
    world.run(forget("/b", "s")).unwrap();
    let first = world.machine.index;
    world.machine.settle();
    // That is one step between two ticks. It deletes three inodes and the total of their directory.
    assert_eq!(
        (world.machine.index - first, history - world.count(Kind::History)),
        (3, 4)
    );
    world.machine.check();
}

#[test]
fn wrong_repeated_and_outdated_steps_of_pruning_do_no_harm() {
    let mut world = with_history([3; 3]);
    world.run(forget("/a", "s")).unwrap();
    let outdated = Scan::default().advance(&world.machine.rows).unwrap().unwrap();
    world.run(forget("/b", "s")).unwrap();
    for _ in 0..2 {
        world.machine.apply(&Command::Prune(outdated.clone())).0.unwrap();
    }
    assert!(world.machine.prune(), "the second removal still needs its scan");
    let before = world.machine.rows.clone();
    for row in before.0.keys() {
        let step = PruneStep {
            keys: vec![row.clone()],
            finishes: None,
        };
        world.machine.apply(&Command::Prune(step)).0.unwrap();
    }
    assert_eq!(world.machine.rows, before);
    world.machine.check();
}
