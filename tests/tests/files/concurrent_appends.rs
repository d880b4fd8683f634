//! Records of many writers at the end of one file: each there once, whole, where its writer was told, in one order for
//! all readers, whatever dies, hangs, is cut off or loses its power meanwhile.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use gabion_client::{Client, CreateOptions};
use gabion_protocol::ErrorCode;
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::disk::SmallDisk;
use gabion_tests::load::{connect_within, get};
use gabion_tests::proxy::{CARRIED, Loss, Proxies, Wire};
use gabion_tests::skip::skip;
use gabion_tests::{DEADLINE, Detect, KIB, MIB, content, scaled, seconds, until, until_more};
use tokio::task::JoinHandle;

/// Clients with sessions and connections of their own, each with several writers.
const CLIENTS: u64 = 4;
const WRITERS: u64 = 16;
/// Bytes of what a record begins with: whose it is, and how long.
const HEAD: usize = 24;
/// Records that must be acknowledged between two faults.
const PROGRESS: u64 = 300;
/// The longest record.
const LARGEST: u64 = 4 * MIB;
const LOG: &str = "/log";
/// How long clients wait if they must not fail. They have to outlast a power cut, which ends only when the test has remounted
/// six disks and started six servers. That can take more than a minute on a busy machine.
const PATIENCE: Duration = DEADLINE.saturating_mul(3);

/// How long records are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lengths {
    /// 4 KiB each.
    Equal,
    /// One writer's are as short and as long as they may be, another's of all lengths.
    Mixed,
}

impl Lengths {
    fn of(self, writer: u64, number: u64) -> u64 {
        match (self, writer, number % 8) {
            (Self::Mixed, 0, 3) => LARGEST,
            // Too long to go with others.
            (Self::Mixed, 0, 7) => 128 * KIB + 1,
            (Self::Mixed, 0, _) => HEAD as u64,
            (Self::Mixed, 1, _) => HEAD as u64 + number * 977 % (100 * KIB),
            _ => 4 * KIB,
        }
    }

    /// A writer's n-th record.
    fn record(self, writer: u64, number: u64) -> Vec<u8> {
        let len = self.of(writer, number);
        let mut bytes = content::bytes((writer << 32) | number, len);
        for (at, word) in [writer, number, len].into_iter().enumerate() {
            bytes[at * 8..at * 8 + 8].copy_from_slice(&word.to_le_bytes());
        }
        bytes
    }
}

/// Whose record these bytes begin with, which number it has and how long it says it is.
fn head(bytes: &[u8]) -> (u64, u64, usize) {
    let word = |at: usize| u64::from_le_bytes(bytes[at * 8..at * 8 + 8].try_into().unwrap());
    (word(0), word(1), word(2) as usize)
}

/// The end of the records that begin at `at`, each of which must be there to its last byte.
fn end_of_records(bytes: &[u8], mut at: usize) -> usize {
    while at < bytes.len() {
        assert!(bytes.len() - at >= HEAD, "half a head is seen at {at}");
        let (writer, number, len) = head(&bytes[at..]);
        assert!(
            len >= HEAD && len <= bytes.len() - at,
            "half of record {number} of writer {writer} is seen"
        );
        at += len;
    }
    at
}

/// What a writer was told of a record: where it is, or why not.
type Told = Result<u64, ErrorCode>;

/// Writers that count together.
#[derive(Debug, Clone, Default)]
struct Writers {
    stop: Arc<AtomicBool>,
    acked: Arc<AtomicU64>,
    /// The length of the longest record that was acknowledged.
    longest: Arc<AtomicU64>,
    /// The number of failed appends of each writer.
    failed: Arc<[AtomicU64; WRITERS as usize]>,
}

impl Writers {
    /// Appends records until it is told to stop.
    async fn write(self, client: Client, (writer, lengths): (u64, Lengths), may_fail: bool) -> Vec<Told> {
        let file = loop {
            match client.open_file(&fs_path(LOG)).await {
                Ok(file) => break file,
                // The timeout of this writer is too short for a busy machine.
                Err(error) if may_fail && error.exit_code() == 5 => {}
                Err(error) => panic!("{}", error.report()),
            }
        };
        let mut told = Vec::new();
        while !self.stop.load(Ordering::Relaxed) {
            let record = lengths.record(writer, told.len() as u64);
            let length = record.len() as u64;
            let appended = file.append(record).await;
            let count = match &appended {
                Ok(_) => {
                    self.longest.fetch_max(length, Ordering::Relaxed);
                    &self.acked
                }
                Err(error) if !may_fail => panic!("{}", error.report()),
                Err(_) => &self.failed[writer as usize],
            };
            count.fetch_add(1, Ordering::Relaxed);
            told.push(appended.map_err(|error| error.code()));
        }
        told
    }
}

/// Reads what is new, again and again: what was seen once stays as it was.
async fn read_on(client: Client, stop: Arc<AtomicBool>) -> Vec<u8> {
    let mut seen: Vec<u8> = Vec::new();
    let mut at = 0;
    loop {
        let last = stop.load(Ordering::Relaxed);
        let reader = client.open(&fs_path(LOG)).await.unwrap();
        let length = reader.entry().length;
        assert!(length >= seen.len() as u64, "the file became shorter");
        let new = reader.read_at(seen.len() as u64, length - seen.len() as u64).await;
        seen.extend(new.unwrap_or_else(|error| panic!("{}", error.report())));
        at = end_of_records(&seen, at);
        if last {
            return seen;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Writers and readers of one file.
struct Load {
    client: Client,
    lengths: Lengths,
    writing: Writers,
    stop_reading: Arc<AtomicBool>,
    writers: Vec<JoinHandle<Vec<Told>>>,
    readers: Vec<JoinHandle<Vec<u8>>>,
}

impl Load {
    fn start(cluster: &Cluster, lengths: Lengths) -> Self {
        Self::start_within(cluster, lengths, None)
    }

    /// With writers that wait only so long for an answer, if a time is given, and may be told that there is none.
    fn start_within(cluster: &Cluster, lengths: Lengths, wait: Option<Duration>) -> Self {
        let (runtime, access) = (cluster.runtime(), cluster.access());
        let connect = |wait| runtime.block_on(connect_within(&access, wait));
        let patient: Vec<_> = (0..2).map(|_| connect(PATIENCE)).collect();
        let path = fs_path(LOG);
        let made = patient[0].create_empty(&path, CreateOptions::default());
        runtime.block_on(made).unwrap();
        let clients: Vec<_> = (0..CLIENTS).map(|_| connect(wait.unwrap_or(PATIENCE))).collect();
        let (writing, stop_reading) = (Writers::default(), Arc::default());
        let write = |writer: u64| {
            let client = clients[(writer % CLIENTS) as usize].clone();
            runtime.spawn(writing.clone().write(client, (writer, lengths), wait.is_some()))
        };
        let read = |reader: &Client| runtime.spawn(read_on(reader.clone(), Arc::clone(&stop_reading)));
        Self {
            writers: (0..WRITERS).map(write).collect(),
            readers: patient.iter().map(read).collect(),
            client: patient[0].clone(),
            lengths,
            writing,
            stop_reading,
        }
    }

    /// Waits until some more records are acknowledged: work goes on.
    fn progress(&self) {
        let records = match self.lengths {
            Lengths::Equal => scaled(PROGRESS, 10 * PROGRESS),
            // These are ten times as long on average, and the test keeps three copies of the file in memory.
            Lengths::Mixed => PROGRESS,
        };
        until_more("records are acknowledged", records, DEADLINE, || {
            let failed = self.writers.iter().find(|writer| writer.is_finished());
            assert!(failed.is_none(), "a writer has ended");
            self.writing.acked.load(Ordering::Relaxed)
        });
    }

    /// The first server of the chain that the newest record went down.
    fn head(&self, cluster: &Cluster) -> String {
        let located = cluster.runtime().block_on(self.client.locate(&fs_path(LOG)));
        let (_, extents) = located.unwrap();
        cluster.name_of(extents.last().unwrap().replicas[0].server)
    }

    /// Ends it and compares what was told with what is there. Gives the number of records that are there though their
    /// writers had no answer.
    fn judge(self, cluster: &Cluster) -> usize {
        let largest = if self.lengths == Lengths::Mixed {
            LARGEST
        } else {
            4 * KIB
        };
        until("a record of the largest size is acknowledged", DEADLINE, || {
            (self.writing.longest.load(Ordering::Relaxed) == largest).then_some(())
        });
        self.writing.stop.store(true, Ordering::Relaxed);
        let runtime = cluster.runtime();
        let told: Vec<_> = self
            .writers
            .into_iter()
            .map(|writer| runtime.block_on(writer).unwrap())
            .collect();
        self.stop_reading.store(true, Ordering::Relaxed);
        let whole = runtime.block_on(get(&self.client, LOG)).unwrap();
        for reader in self.readers {
            let seen = runtime.block_on(reader).unwrap();
            assert!(whole == seen, "a reader saw something else than what is there");
        }
        let mut found: BTreeMap<(u64, u64), u64> = BTreeMap::new();
        let mut at = 0;
        while at < whole.len() {
            let (writer, n, len) = head(&whole[at..]);
            let is_whole = writer < WRITERS && n < 1 << 32 && whole[at..].starts_with(&self.lengths.record(writer, n));
            assert!(is_whole, "the record at {at} is not whole");
            let offset = at as u64;
            at += len;
            let before = found.insert((writer, n), offset);
            assert_eq!(before, None, "record {n} of writer {writer} is there twice");
        }
        let mut unheard = 0;
        for (writer, told) in (0..).zip(&told) {
            for (n, told) in (0..).zip(told) {
                match (found.remove(&(writer, n)), told) {
                    (Some(_), Err(ErrorCode::OutcomeUnknown)) => unheard += 1,
                    (None, Err(_)) => {}
                    (there, told) => assert_eq!(there, told.ok(), "record {n} of writer {writer}, told {told:?}"),
                }
            }
        }
        assert!(found.is_empty(), "records nobody was told of: {found:?}");
        let (_, extents) = runtime.block_on(self.client.locate(&fs_path(LOG))).unwrap();
        let count: usize = told.iter().map(Vec::len).sum();
        eprintln!(
            "{count} records in {} pieces, {unheard} of unknown outcome",
            extents.len()
        );
        unheard
    }
}

/// The promise of an append: exactly once, whole, where the answer says, for good; while heads of chains are killed and
/// stopped, and leaders are killed. Records are of 24 bytes to 4 MiB. A retry that runs twice, an ack before the bytes
/// are on disks, an extent that is seen before its entry is agreed on, a group that is told apart wrongly would break it.
#[test]
fn every_record_is_there_once_while_servers_fail() {
    let plan = Cluster::plan().chunkservers(4).short_timeouts(Detect::Leader);
    let mut cluster = plan.short_timeouts(Detect::Stalls).start();
    let load = Load::start(&cluster, Lengths::Mixed);
    load.progress();
    for _ in 0..scaled(1, 3) {
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        load.progress();
        cluster.start(&leader);
        cluster.wait_ready();

        let head = load.head(&cluster);
        cluster.kill(&head);
        load.progress();
        cluster.start(&head);
        cluster.wait_ready();

        let head = load.head(&cluster);
        cluster.pause(&head);
        load.progress();
        cluster.resume(&head);
        cluster.wait_ready();
    }
    load.progress();
    load.judge(&cluster);
    cluster.assert_undamaged();
}

/// Proxies before all masters, and before all chunkservers, by name.
fn with_proxies() -> (Cluster, Proxies, BTreeMap<String, Arc<Wire>>) {
    let mut cluster = Cluster::plan().masters(1).plain().prepare();
    let (proxies, mut wires) = (Proxies::default(), BTreeMap::new());
    for (number, name) in (0..).zip([cluster.masters(), cluster.chunkservers()].concat()) {
        let listen = cluster.spare_address(number);
        cluster.advertise(&name, &listen);
        let address = cluster.node(&name).address.clone();
        if cluster.masters().contains(&name) {
            proxies.add(cluster.runtime(), &listen, &address);
        } else {
            wires.insert(name, Wire::new(cluster.runtime(), &listen, &address));
        }
    }
    cluster.start_all();
    cluster.wait_ready();
    (cluster, proxies, wires)
}

/// Connections of writers break, again and again: the one on which a master is about to say that records are in the file, the
/// one on which the head of a chain is about to say that they are on disks, and all to that head wherever they are. No writer
/// notices, and each record is there once. A command that runs again because its answer was lost, or bytes that are put again
/// under a new command, would break it.
#[test]
fn every_record_is_there_once_while_connections_break() {
    let (cluster, proxies, wires) = with_proxies();
    let load = Load::start(&cluster, Lengths::Mixed);
    load.progress();
    for round in 1..=scaled(2, 50) as usize {
        proxies.lose_next(CARRIED, Loss::Cut);
        until("an answer of a master is lost", DEADLINE, || {
            (proxies.lost().len() == round).then_some(())
        });
        let head = &wires[&load.head(&cluster)];
        for cut in [Wire::lose_answer as fn(&Wire), Wire::cut] {
            let before = head.broken();
            // The server may have no connection at this moment, because the previous fault broke its last one.
            until("a connection to a chunkserver breaks", DEADLINE, || {
                let is_broken = head.broken() > before;
                if !is_broken {
                    cut(head);
                }
                is_broken.then_some(())
            });
        }
        load.progress();
    }
    assert_eq!(load.judge(&cluster), 0);
    assert!(proxies.lost().iter().all(|(_, times)| *times >= 2), "not sent again");
    cluster.assert_undamaged();
}

/// The masters cannot be reached any more from the moment at which one of them would have said that records are in the file,
/// for longer than writers wait. They are told that nobody knows, and go on later: no record is there twice, and none is
/// there whose writer was told that it is not.
#[test]
fn a_record_of_unknown_outcome_is_there_once_at_most() {
    let (cluster, proxies, _) = with_proxies();
    let load = Load::start_within(&cluster, Lengths::Equal, Some(seconds(2)));
    load.progress();
    for round in 1..=scaled(2, 10) {
        proxies.lose_next(CARRIED, Loss::Outage);
        until("an answer is lost", DEADLINE, || {
            (proxies.lost().len() == round).then_some(())
        });
        let failed = || load.writing.failed.iter().map(|count| count.load(Ordering::Relaxed));
        let before = Vec::from_iter(failed());
        until("every writer has given up an append", DEADLINE, || {
            failed().zip(&before).all(|(now, before)| now > *before).then_some(())
        });
        proxies.heal();
        load.progress();
    }
    assert!(
        load.judge(&cluster) > 0,
        "the records whose answer was lost are not in the file"
    );
    cluster.assert_undamaged();
}

/// The power of every disk goes while records are written: what was not synced is gone, what was acknowledged is not. Who
/// still waited for an answer goes on when the servers are back.
#[test]
fn a_power_cut_takes_no_acknowledged_record() {
    let mut disks = BTreeMap::new();
    for name in ["m1", "m2", "m3", "c1", "c2", "c3"] {
        match SmallDisk::new(512 * MIB) {
            Ok(disk) => drop(disks.insert(name, disk)),
            Err(why) => return skip("a_power_cut_takes_no_acknowledged_record", &why),
        }
    }
    if let Some(why) = SmallDisk::cannot_cut_power() {
        return skip("a_power_cut_takes_no_acknowledged_record", &why);
    }
    let plan = disks.iter().fold(Cluster::plan(), |plan, (name, disk)| {
        plan.dir(name, &disk.path().join("data"))
    });
    let mut cluster = plan.start();
    let load = Load::start(&cluster, Lengths::Equal);
    load.progress();
    for _ in 0..scaled(1, 6) {
        // What processes had written without a sync is in the kernel's memory still, and goes with the power.
        cluster.kill_all();
        disks.values().for_each(SmallDisk::cut_power);
        disks.values().for_each(SmallDisk::remount);
        cluster.start_all();
        cluster.wait_ready();
        load.progress();
    }
    load.judge(&cluster);
    cluster.assert_undamaged();
}
