//! Clients that change the same few names over one another, and the account of what each asked and was told.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use gabion_client::{Client, ErrorCode, snapshot_path};
use gabion_linearizability::{Dice, Op, Record, Shape, Told, Tree, ask, bits, everything, must_be_serial};
use gabion_tests::binaries::binary;
use gabion_tests::cluster::{Access, Cluster, fs_path};
use gabion_tests::command::{Outcome, Tool};
use gabion_tests::load::connect;
use gabion_tests::{DEADLINE, until, until_more};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

/// Clients with a session and connections of their own that do everything.
const REGULARS: usize = 5;
/// Clients that connect anew for each question: they do not know who leads.
const NEWCOMERS: usize = 2;
/// The number of the client whose commands are processes of their own, now and then killed.
const COMMANDS: usize = REGULARS + NEWCOMERS;
/// The number of the client that makes snapshots.
const PHOTOGRAPHER: usize = COMMANDS + 1;
/// The number of the client that looks at everything in the end.
const LAST: usize = PHOTOGRAPHER + 1;
/// Longest pause of a client between two operations: a history stays short enough to be explained.
const PAUSE_MS: u64 = 15;

/// What all clients were told.
#[derive(Debug, Default)]
struct History {
    /// Counts beginnings and ends: what ended before another began has the smaller number.
    clock: AtomicU64,
    tags: AtomicU64,
    answered: AtomicU64,
    stop: AtomicBool,
    records: Mutex<Vec<Record>>,
}

impl History {
    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    fn tag(&self) -> u64 {
        1 + self.tags.fetch_add(1, Ordering::SeqCst)
    }

    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn note(&self, client: usize, op: Op, begin: u64, told: Option<Told>) {
        let told = told.map(|told| (self.tick(), told));
        self.note_told(client, op, begin, told);
    }

    fn note_told(&self, client: usize, op: Op, begin: u64, told: Option<(u64, Told)>) {
        self.answered.fetch_add(u64::from(told.is_some()), Ordering::Relaxed);
        self.records.lock().push(Record {
            client,
            op,
            begin,
            told,
        });
    }

    /// # Panics
    /// If it is not answered: no fault of these tests lasts as long as a client waits.
    async fn run(&self, number: usize, client: &Client, op: Op) -> Told {
        let begin = self.tick();
        let told = match ask(client, &op).await {
            Ok(told) => told,
            Err(error) => panic!("{op:?} was not answered: {}", error.report()),
        };
        self.note(number, op, begin, Some(told.clone()));
        told
    }
}

async fn pause(dice: &mut Dice) {
    tokio::time::sleep(Duration::from_millis(dice.roll(PAUSE_MS))).await;
}

async fn regular(history: Arc<History>, access: Access, number: usize) {
    let client = connect(&access).await;
    let mut dice = Dice::new(number);
    while !history.stopped() {
        let op = dice.op(history.tag());
        history.run(number, &client, op).await;
        pause(&mut dice).await;
    }
}

async fn newcomer(history: Arc<History>, access: Access, number: usize) {
    let mut dice = Dice::new(number);
    while !history.stopped() {
        let client = connect(&access).await;
        for _ in 0..3 {
            history.run(number, &client, dice.question()).await;
        }
        pause(&mut dice).await;
    }
}

/// Makes snapshots of everything. What one shows is read when others have gone on, and counts as what its maker was told.
async fn photographer(history: Arc<History>, access: Access) {
    let client = connect(&access).await;
    let (root, mut dice) = (fs_path("/"), Dice::new(PHOTOGRAPHER));
    for number in 0_u64.. {
        if history.stopped() {
            return;
        }
        let (name, begin) = (format!("s{number}"), history.tick());
        let made = client.create_snapshot(&root, &name).await;
        let end = history.tick();
        made.unwrap_or_else(|error| panic!("{}", error.report()));
        pause(&mut dice).await;
        let shown = everything(&client, snapshot_path(&root, &name).expect("it is short").as_str()).await;
        let shown = shown.unwrap_or_else(|error| panic!("{}", error.report()));
        history.note_told(PHOTOGRAPHER, Op::Snapshot, begin, Some((end, Told::All(shown))));
        let removed = client.remove_snapshot(&root, &name).await;
        removed.unwrap_or_else(|error| panic!("{}", error.report()));
    }
}

/// Runs commands as processes, and kills some of them: nobody knows what became of those.
fn commands(history: &History, access: &Access) {
    let mut dice = Dice::new(COMMANDS);
    while !history.stopped() {
        let (path, tag) = (dice.path(), history.tag());
        let tool = Tool::new(&binary("gabion"))
            .env("GABION_MASTERS", access.masters.join(","))
            .env("GABION_KEY_FILE", &access.key_file)
            .args(["mkdir", "-m", &format!("{:o}", bits(tag)), &path]);
        let op = Op::Mkdir { path, tag };
        let begin = history.tick();
        let mut running = tool.start();
        let told = match dice.roll(12) {
            0 => {
                std::thread::sleep(Duration::from_millis(dice.roll(30)));
                let was_running = running.is_running();
                (!was_running).then(|| told(&running.wait()))
            }
            _ => Some(told(&running.wait())),
        };
        history.note(COMMANDS, op, begin, told);
    }
}

/// What a command was told, from what it says.
fn told(outcome: &Outcome) -> Told {
    let codes = [
        ErrorCode::Exists,
        ErrorCode::NotFound,
        ErrorCode::NotDirectory,
        ErrorCode::LimitExceeded,
    ];
    match outcome.code() {
        0 => Told::Done,
        _ => {
            let said = codes.iter().find(|code| outcome.stderr.contains(code.name()));
            Told::Refused(*said.unwrap_or_else(|| panic!("no answer of the masters: {outcome}")))
        }
    }
}

/// The clients at work.
pub(crate) struct Work {
    history: Arc<History>,
    tasks: Vec<JoinHandle<()>>,
    commands: std::thread::JoinHandle<()>,
}

impl Work {
    pub(crate) fn start(cluster: &Cluster) -> Self {
        let history = Arc::<History>::default();
        let runtime = cluster.runtime();
        let mut tasks = Vec::new();
        for number in 0..REGULARS {
            tasks.push(runtime.spawn(regular(Arc::clone(&history), cluster.access(), number)));
        }
        for number in REGULARS..COMMANDS {
            tasks.push(runtime.spawn(newcomer(Arc::clone(&history), cluster.access(), number)));
        }
        tasks.push(runtime.spawn(photographer(Arc::clone(&history), cluster.access())));
        let commands = {
            let (history, access) = (Arc::clone(&history), cluster.access());
            std::thread::spawn(move || commands(&history, &access))
        };
        Self {
            history,
            tasks,
            commands,
        }
    }

    /// Waits until so many more operations were answered: work goes on.
    ///
    /// # Panics
    /// If it does not, or a client has ended.
    #[track_caller]
    pub(crate) fn progress(&self, more: u64) {
        until_more("operations are answered", more, DEADLINE, || {
            let ended = self.tasks.iter().any(JoinHandle::is_finished) || self.commands.is_finished();
            assert!(!ended, "a client has ended");
            self.history.answered.load(Ordering::Relaxed)
        });
    }

    /// Ends the work, looks at everything that is there, and looks for a serial order of all of it.
    ///
    /// # Panics
    /// If there is none.
    pub(crate) fn judge(self, cluster: &Cluster) {
        until(
            "every kind of operation was both done and refused, and snapshots were made",
            DEADLINE,
            || is_varied(&self.history.records.lock()).then_some(()),
        );
        self.history.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            cluster.runtime().block_on(task).expect("no client fails");
        }
        self.commands.join().expect("no command fails");
        cluster.runtime().block_on(look(&self.history, cluster.access()));
        let mut records = std::mem::take(&mut *self.history.records.lock());
        records.sort_by_key(|record| record.begin);
        let unknown = records.iter().filter(|record| record.told.is_none()).count();
        eprintln!("{} operations, {unknown} never answered", records.len());
        must_be_serial(&records);
    }
}

/// Every name and every byte, as parts of the history.
async fn look(history: &History, access: Access) {
    let client = connect(&access).await;
    let mut directories = vec!["/".to_owned()];
    while let Some(path) = directories.pop() {
        let listed = history.run(LAST, &client, Op::List { path: path.clone() }).await;
        let Told::Names(names) = listed else {
            panic!("{path} was a directory: {listed:?}");
        };
        for (name, seen) in names {
            let path = format!("{}/{name}", path.trim_end_matches('/'));
            match seen.node {
                Shape::Directory { .. } => directories.push(path),
                Shape::File { .. } => drop(history.run(LAST, &client, Op::Read { path }).await),
                Shape::Link { .. } => drop(history.run(LAST, &client, Op::Resolve { path }).await),
            }
        }
    }
}

/// Returns whether a history has over ten snapshots, and every other kind of operation both done and refused.
fn is_varied(records: &[Record]) -> bool {
    let mut counts: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for record in records {
        let count = counts.entry(record.op.kind()).or_default();
        match &record.told {
            Some((_, Told::Refused(_))) => count.1 += 1,
            Some(_) => count.0 += 1,
            None => {}
        }
    }
    let has_snapshots = counts.remove("snapshot").is_some_and(|(done, _)| done > 10);
    has_snapshots && counts.len() == 11 && counts.values().all(|(done, refused)| *done > 0 && *refused > 0)
}

/// Operations of one client, none of which may be told anything but what the model says.
pub(crate) async fn alone(access: Access, count: usize) {
    let client = connect(&access).await;
    let (history, mut dice, mut tree) = (History::default(), Dice::new(77), Tree::default());
    for number in 0..count {
        let op = dice.op(history.tag());
        let (expected, after) = tree.run(&op);
        let told = history.run(0, &client, op.clone()).await;
        let is_done = told == Told::Done && !matches!(expected, Told::Refused(_));
        assert!(
            is_done || told == expected,
            "{number}: {op:?}: {told:?}, not {expected:?}: {tree:?}"
        );
        tree = after.unwrap_or(tree);
    }
}
