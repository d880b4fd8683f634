//! Writers that depend on one another, and whether a snapshot shows one moment of the work of all of them.
//!
//! Each step of a writer leaves a trace that snapshots show. So a snapshot tells how many of each writer's steps are in it.
//! Some serial order allows that only if there is one moment, while the snapshot was made, before which all steps in it had
//! begun and after which all others ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use gabion_client::{Client, CreateOptions, EntryKind};
use gabion_tests::cluster::fs_path;
use gabion_tests::load::{get, put};
use gabion_tests::{DEADLINE, content, until};
use parking_lot::Mutex;

use super::{REPLACE, well};

pub(super) const WRITERS: u64 = 8;
/// Bytes of a record of a log.
const RECORD: usize = 64;
/// The log that all writers append to, and the file that all replace.
const SHARED: &str = "shared/log";
const TOP: &str = "shared/top";

/// One step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Deed {
    /// A file of its own is replaced.
    First,
    /// Another one is.
    Second,
    /// Its log grows.
    Own,
    /// The log of all grows.
    Shared,
    /// A file is new.
    New,
    /// An old one goes.
    Old,
    /// A file goes out of the tree, or comes back.
    Pass,
    /// A file is made that is to replace the one of all,
    Next,
    /// and does.
    Top,
}

/// What a writer does in a round. After no two steps are its files the same: so a file that comes and goes does so around others.
const ROUND: [Deed; 9] = [
    Deed::Next,
    Deed::First,
    Deed::Second,
    Deed::Own,
    Deed::Shared,
    Deed::New,
    Deed::Old,
    Deed::Pass,
    Deed::Top,
];

/// A step that was begun. Times count beginnings and ends: what ended before another began has the smaller number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    writer: u64,
    round: u64,
    deed: Deed,
    begin: u64,
    /// `u64::MAX` as long as it is not answered.
    end: u64,
}

/// What all writers did.
#[derive(Debug, Default)]
pub(super) struct Journal {
    clock: AtomicU64,
    /// Rounds that were ended.
    pub(super) rounds: AtomicU64,
    pub(super) stop: AtomicBool,
    steps: Mutex<BTreeMap<u64, Vec<Step>>>,
}

impl Journal {
    pub(super) fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    fn begin(&self, writer: u64, round: u64, deed: Deed) {
        let step = Step {
            writer,
            round,
            deed,
            begin: self.tick(),
            end: u64::MAX,
        };
        self.steps.lock().entry(writer).or_default().push(step);
    }

    fn end(&self, writer: u64) {
        let end = self.tick();
        let mut steps = self.steps.lock();
        steps.get_mut(&writer).and_then(|steps| steps.last_mut()).unwrap().end = end;
    }

    /// Waits until every writer has begun and ended a step.
    pub(super) fn await_step_of_each(&self) {
        let now = self.tick();
        until("every writer takes a step", DEADLINE, || {
            let is_new = |step: &Step| step.begin > now && step.end < u64::MAX;
            let steps = self.steps.lock();
            steps.values().all(|steps| steps.iter().rev().any(is_new)).then_some(())
        });
    }

    pub(super) fn steps(&self) -> BTreeMap<u64, Vec<Step>> {
        self.steps.lock().clone()
    }
}

/// Bytes that say whose they are, and of which round.
fn marked(writer: u64, round: u64, length: usize) -> Vec<u8> {
    let mark = (writer << 32) | round;
    let mut bytes = content::bytes(mark, length as u64);
    bytes[..8].copy_from_slice(&mark.to_le_bytes());
    bytes
}

/// What a writer writes in a round: some lies in the servers' indexes, some in files.
fn bytes(writer: u64, round: u64) -> Vec<u8> {
    marked(writer, round, if round.is_multiple_of(4) { 150_000 } else { 3000 })
}

/// Who wrote these bytes, all of them, and in which round.
fn author(found: &[u8], write: impl Fn(u64, u64) -> Vec<u8>) -> Option<(u64, u64)> {
    let mark = u64::from_le_bytes(*found.first_chunk()?);
    let (writer, round) = (mark >> 32, mark & u64::from(u32::MAX));
    (writer < WRITERS && write(writer, round) == found).then_some((writer, round))
}

/// Who wrote a file, and in which round.
pub(super) fn author_of(found: &[u8]) -> Option<(u64, u64)> {
    author(found, bytes)
}

/// Round after round, until it is told to stop.
pub(super) async fn write(client: Client, writer: u64, journal: Arc<Journal>) {
    let dir = format!("/d/w{writer}");
    for file in ["first", "second", "pass"] {
        well(put(&client, &format!("{dir}/{file}"), &bytes(writer, 0), REPLACE).await);
    }
    let log = fs_path(&format!("{dir}/log"));
    well(client.create_empty(&log, CreateOptions::default()).await);
    let own = well(client.open_file(&log).await);
    let shared = well(client.open_file(&fs_path(&format!("/d/{SHARED}"))).await);
    let (inside, outside) = (fs_path(&format!("{dir}/pass")), fs_path(&format!("/out/pass{writer}")));
    for round in 1.. {
        for deed in ROUND.into_iter().filter(|deed| *deed != Deed::Old || round > 3) {
            if journal.stop.load(Ordering::Relaxed) {
                return;
            }
            journal.begin(writer, round, deed);
            let record = || marked(writer, round, RECORD);
            let file = |name: &str| format!("{dir}/{name}");
            let store = async |name: &str| well(put(&client, &file(name), &bytes(writer, round), REPLACE).await);
            match deed {
                Deed::First => store("first").await,
                Deed::Second => store("second").await,
                Deed::Own => drop(well(own.append(record()).await)),
                Deed::Shared => drop(well(shared.append(record()).await)),
                Deed::New => store(&format!("new/f{round}")).await,
                Deed::Old => {
                    let old = fs_path(&file(&format!("new/f{}", round - 3)));
                    well(client.delete(&old).await);
                }
                Deed::Pass if round.is_multiple_of(2) => drop(well(client.move_to(&outside, &inside).await)),
                Deed::Pass => drop(well(client.move_to(&inside, &outside).await)),
                Deed::Next => store("next").await,
                Deed::Top => {
                    let (next, top) = (fs_path(&file("next")), fs_path(&format!("/d/{TOP}")));
                    drop(well(client.move_over(&next, &top).await));
                }
            }
            journal.end(writer);
        }
        journal.rounds.fetch_add(1, Ordering::Relaxed);
    }
}

/// The traces of one writer.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Traces {
    /// Which round its files are of.
    files: BTreeMap<String, u64>,
    /// Records in its log, and in that of all.
    own: u64,
    shared: u64,
}

impl Traces {
    fn at_first() -> Self {
        let files = ["first", "second", "pass"].map(|file| (file.to_owned(), 0));
        Self {
            files: files.into(),
            own: 0,
            shared: 0,
        }
    }

    fn take(&mut self, Step { round, deed, .. }: Step) {
        let mut store = |name: &str, round| {
            self.files.insert(name.to_owned(), round);
        };
        match deed {
            Deed::First => store("first", round),
            Deed::Second => store("second", round),
            Deed::New => store(&format!("new/f{round}"), round),
            Deed::Next => store("next", round),
            Deed::Pass if round.is_multiple_of(2) => store("pass", 0),
            Deed::Pass => drop(self.files.remove("pass")),
            Deed::Old => drop(self.files.remove(&format!("new/f{}", round - 3))),
            Deed::Top => drop(self.files.remove("next")),
            Deed::Own => self.own = round,
            Deed::Shared => self.shared = round,
        }
    }
}

/// What a snapshot shows.
#[derive(Debug, Clone)]
pub(super) struct View {
    traces: BTreeMap<u64, Traces>,
    /// Whose records the log of all holds, of which rounds.
    log: Vec<(u64, u64)>,
    /// Who replaced the file of all last.
    top: Option<(u64, u64)>,
}

/// The records of a log, each whole.
fn records(log: &[u8]) -> Vec<(u64, u64)> {
    let of = |found: &[u8]| author(found, |writer, round| marked(writer, round, RECORD));
    let records = log
        .chunks(RECORD)
        .map(|found| of(found).expect("a record is not whole"));
    records.collect()
}

impl View {
    /// Reads all of a snapshot of `/d`; each file must be whole.
    pub(super) async fn read(client: &Client, snapshot: &str) -> Self {
        let root = format!("/d/.snapshot/{snapshot}");
        let read = async |path: &str| well(get(client, &format!("{root}/{path}")).await);
        let log = records(&read(SHARED).await);
        let names = well(client.list_all(&fs_path(&format!("{root}/shared"))).await);
        let top = match names.iter().any(|entry| TOP.ends_with(&format!("/{}", entry.name))) {
            true => Some(author_of(&read(TOP).await).expect("the file of all is not whole")),
            false => None,
        };
        let mut traces = BTreeMap::new();
        for writer in 0..WRITERS {
            let mut files = BTreeMap::new();
            let own = records(&read(&format!("w{writer}/log")).await);
            let expected: Vec<_> = (1..=own.len() as u64).map(|round| (writer, round)).collect();
            assert_eq!(own, expected, "the log of writer {writer}");
            let mut directories = vec![String::new()];
            while let Some(directory) = directories.pop() {
                let listed = client
                    .list_all(&fs_path(&format!("{root}/w{writer}/{directory}")))
                    .await;
                for entry in well(listed) {
                    let name = format!("{directory}{}", entry.name);
                    if entry.kind == EntryKind::Directory {
                        directories.push(format!("{name}/"));
                    } else if name != "log" {
                        let found = author_of(&read(&format!("w{writer}/{name}")).await);
                        let (author, round) = found.unwrap_or_else(|| panic!("{name} of {writer} is not whole"));
                        assert_eq!(author, writer, "{name} is another's");
                        files.insert(name, round);
                    }
                }
            }
            let shared = log.iter().filter(|(author, _)| *author == writer).count();
            let (own, shared) = (own.len() as u64, shared as u64);
            traces.insert(writer, Traces { files, own, shared });
        }
        Self { traces, log, top }
    }

    /// Some writers as this view shows them, and the others as another one does.
    pub(super) fn mixed_with(&self, other: &Self) -> Self {
        let mut mixed = other.clone();
        let ours = self.traces.iter().filter(|(writer, _)| **writer < WRITERS / 2);
        mixed
            .traces
            .extend(ours.map(|(writer, traces)| (*writer, traces.clone())));
        mixed
    }

    /// Whether some serial order of all steps allows what a snapshot shows that was asked for and answered at these times.
    ///
    /// # Errors
    /// Says what contradicts.
    pub(super) fn judge(&self, steps: &BTreeMap<u64, Vec<Step>>, (asked, answered): (u64, u64)) -> Result<(), String> {
        let (mut within, mut without) = (Vec::<Step>::new(), Vec::<Step>::new());
        for (writer, shown) in &self.traces {
            let mut traces = Traces::at_first();
            let steps = &steps[writer];
            let number = steps.iter().position(|step| {
                let is_here = traces == *shown;
                traces.take(*step);
                is_here
            });
            let number = match number {
                None if traces == *shown => steps.len(),
                found => found.ok_or_else(|| format!("writer {writer} never left this: {shown:?}"))?,
            };
            within.extend(&steps[..number]);
            without.extend(&steps[number..]);
        }
        let last = within.iter().max_by_key(|step| step.begin);
        let first = without.iter().min_by_key(|step| step.end);
        let begun = last.map_or(asked, |step| step.begin.max(asked));
        let ended = first.map_or(answered, |step| step.end.min(answered));
        if begun >= ended {
            return Err(format!(
                "{last:?} is in it, {first:?} is not; it was asked for at {asked} and answered at {answered}"
            ));
        }
        self.judge_shared(&within)
    }

    /// What all writers changed is as the steps in the snapshot left it, in an order that their times allow.
    fn judge_shared(&self, within: &[Step]) -> Result<(), String> {
        let step = |deed, (writer, round)| {
            let is_it = |step: &&Step| (step.writer, step.round, step.deed) == (writer, round, deed);
            let found = within.iter().find(is_it).copied();
            found.ok_or_else(|| format!("{deed:?} of writer {writer} in round {round} is there too early"))
        };
        let mut begun = 0;
        for record in &self.log {
            let step = step(Deed::Shared, *record)?;
            if step.end < begun {
                return Err(format!("{step:?} lies behind what began when it had ended"));
            }
            begun = begun.max(step.begin);
        }
        let mut moves = within.iter().filter(|step| step.deed == Deed::Top);
        let Some(top) = self.top else {
            return moves
                .next()
                .map_or(Ok(()), |step| Err(format!("{step:?} left nothing")));
        };
        let top = step(Deed::Top, top)?;
        match moves.find(|step| step.begin > top.end) {
            Some(later) => Err(format!("{top:?} is seen, though {later:?} came after it")),
            None => Ok(()),
        }
    }
}
