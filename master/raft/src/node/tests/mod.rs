//! Tests of whole Raft groups in virtual time.

mod damaged_rows;
mod put_off_rows;
mod succession;
mod undecodable;
mod unsynced_entries;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use futures_util::FutureExt as _;
use gabion_protocol::ids::StateTime;
use gabion_protocol::keys::Key;
use gabion_simulated_kernel::{self as kernel, Host};
use tempfile::TempDir;

use super::*;
use crate::directory::offline;
use crate::fleet::LivenessTimeouts;
use crate::handle::membership::MembershipError;
use crate::root_keys::RootFiles;
use crate::store::staged_write::StagedWrite;
use crate::types::Membership;
use crate::{Failure, Machine, ProposeError};
use gabion_protocol::keys::RootKey;
use gabion_state::rows::{Batch, Rows, RowsError};
use gabion_state::{LEVEL_KNOWN, LogAt, Outcome, Reply};

/// A state machine for tests: `key=value` sets a row, `#` marks a hash, `?` cannot be applied. The reply says whether the row
/// existed, as `more`.
struct KeyValue;

impl Machine for KeyValue {
    fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
        if command == b"?" {
            return Err(RowsError::Read("a disk that failed".to_owned()));
        }
        let mut more = false;
        if let Some(at) = command.iter().position(|byte| *byte == b'=') {
            let mut key = vec![1];
            key.extend_from_slice(&command[..at]);
            more = batch.get(&key)?.is_some();
            batch.put(key, command[at + 1..].to_vec());
        }
        let (index, now) = (at.index, StateTime(0));
        Ok(Reply(Ok(match command {
            b"#" => Outcome::Marked { index },
            _ => Outcome::Ticked { now, more },
        })))
    }
}

/// Like [`KeyValue`], but writes no rows while a test holds the lock.
struct Held(Arc<tokio::sync::Mutex<()>>);

impl Machine for Held {
    fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
        KeyValue.apply(batch, at, command)
    }

    fn before_write(&self, _: &StagedWrite<'_>, _: u64) -> Result<(), RowsError> {
        drop(self.0.blocking_lock());
        Ok(())
    }
}

/// Like [`KeyValue`], but of a release that does not know the key `newer`.
struct Older;

impl Machine for Older {
    fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
        KeyValue.apply(batch, at, command)
    }

    fn check(&self, rows: &dyn Rows) -> Result<(), RowsError> {
        match rows.get(b"\x01newer")? {
            Some(_) => Err(RowsError::Newer { level: 2, known: 1 }),
            None => Ok(()),
        }
    }
}

struct Cluster {
    dir: TempDir,
    members: BTreeMap<u64, MasterNode>,
    running: BTreeMap<u64, RaftHandle>,
    tuning: Tuning,
}

/// The deadline for anything that must happen. It only ends a test that hangs, and says nothing about speed.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until `holds` returns true. `what` describes the condition.
async fn until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + HANG_TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

const CLUSTER: ClusterId = ClusterId([7; 16]);

fn address(host: Host, id: u64) -> MasterNode {
    MasterNode {
        raft_address: format!("{}:{}", host.ip(), 7300 + id),
        client_address: format!("client-of-{id}:1"),
    }
}

fn options(id: u64, dir: PathBuf, listener: TcpListener, members: BTreeMap<u64, MasterNode>) -> RaftOptions {
    let root = RootKey {
        cluster: CLUSTER,
        number: 1,
        key: Key::from_bytes([9; 32]),
    };
    RaftOptions {
        tls: TlsPolicy::default(),
        id,
        cluster: CLUSTER,
        keyring: Keyring::open(RootFiles::only(root), &dir).unwrap(),
        incarnation: Incarnation::random(),
        dir,
        marker_dir: None,
        listener,
        members,
        listed: BTreeMap::new(),
        profile: Profile::default(),
        machine: Arc::new(KeyValue),
        fleet: Arc::new(FleetMonitor::new(LivenessTimeouts {
            suspect: Duration::from_secs(2),
            lost: Duration::from_secs(15),
        })),
        tuning: Tuning::default(),
        reserve: Some(0),
    }
}

impl Cluster {
    async fn start(count: u64) -> Self {
        let mut cluster = Self::new(count);
        cluster.run_all().await;
        cluster
    }

    /// Starts all members, and waits until they follow one leader.
    async fn run_all(&mut self) {
        for id in 1..=self.members.len() as u64 {
            self.run(id).await.unwrap();
        }
        self.propose_to_all("").await;
    }

    /// Makes the master `id` the leader.
    async fn elect(&self, id: u64) {
        self.leader().await.transfer_leader(id).await.unwrap();
        assert_eq!(self.leader().await.id(), id);
    }

    fn new(count: u64) -> Self {
        let mut cluster = Self {
            dir: TempDir::new().unwrap(),
            members: BTreeMap::new(),
            running: BTreeMap::new(),
            tuning: Tuning {
                snapshot_every: 300,
                keep_entries: 50,
                keep_bytes: Some(0),
                purge_batch: 1,
                log_cache_bytes: 64 << 10,
                ..Tuning::default()
            },
        };
        for id in 1..=count {
            let node = address(Host::current(), id);
            cluster.members.insert(id, node);
        }
        cluster
    }

    fn path(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    async fn run(&mut self, id: u64) -> Result<(), StartError> {
        self.run_program(id, Arc::new(KeyValue)).await
    }

    async fn run_program(&mut self, id: u64, machine: Arc<dyn Machine>) -> Result<(), StartError> {
        let listener = TcpListener::bind(address(Host::current(), id).raft_address).unwrap();
        let mut options = options(id, self.path(id), listener, self.members.clone());
        options.tuning = self.tuning.clone();
        options.machine = machine;
        let handle = start(options).await?;
        self.running.insert(id, handle);
        Ok(())
    }

    async fn kill(&mut self, id: u64) {
        self.running.remove(&id).unwrap().abort().await;
    }

    /// Waits until the metrics of the master `id` are as `wanted`.
    async fn wait_metrics(&self, id: u64, wanted: impl Fn(&crate::Metrics) -> bool) {
        let deadline = Instant::now() + HANG_TIMEOUT;
        while !wanted(&self.running[&id].metrics()) {
            assert!(Instant::now() < deadline, "{:#?}", self.metrics());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits for an established leader and returns it.
    async fn leader(&self) -> &RaftHandle {
        let deadline = Instant::now() + HANG_TIMEOUT;
        loop {
            if let Some(leader) = self.running.values().find(|handle| handle.is_established_leader()) {
                return leader;
            }
            assert!(Instant::now() < deadline, "no leader: {:#?}", self.metrics());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns a linearizable view from whichever master leads.
    async fn view(&self) -> crate::store::state_db::View {
        let deadline = Instant::now() + HANG_TIMEOUT;
        loop {
            match self.leader().await.linearizable_view().await {
                Ok(view) => return view,
                Err(ProposeError::Fatal(why)) => panic!("{why}"),
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
        }
    }

    fn metrics(&self) -> Vec<crate::Metrics> {
        self.running.values().map(RaftHandle::metrics).collect()
    }

    /// Proposes a command to the leader, and repeats that until it is applied.
    async fn propose(&self, command: &str) -> (u64, Reply) {
        let deadline = Instant::now() + HANG_TIMEOUT;
        loop {
            let leader = self.leader().await;
            let command = Bytes::copy_from_slice(command.as_bytes());
            match leader.propose(command, None, HANG_TIMEOUT).await {
                Ok(done) => return done,
                Err(ProposeError::Fatal(why)) => panic!("{why}"),
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
        }
    }

    /// Proposes a command, and waits until all running masters have applied it.
    async fn propose_to_all(&self, command: &str) -> u64 {
        let (index, _) = self.propose(command).await;
        for id in self.running.keys() {
            self.wait_applied(*id, index).await;
        }
        index
    }

    /// Returns a master that does not lead.
    async fn follower(&self) -> u64 {
        let leader = self.leader().await.id();
        *self.running.keys().find(|id| **id != leader).unwrap()
    }

    async fn propose_many(&self, range: std::ops::Range<u64>) {
        futures_util::future::join_all(range.map(|i| async move { self.propose(&format!("k{i}=v{i}")).await })).await;
    }

    /// Writes until the first entries of the log are removed.
    async fn purge(&self) {
        for round in 0..4 {
            self.propose_many(round * 300..(round + 1) * 300).await;
        }
        let deadline = Instant::now() + HANG_TIMEOUT;
        while self.leader().await.metrics().purged < 300 {
            assert!(Instant::now() < deadline, "nothing purged: {:#?}", self.metrics());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn wait_applied(&self, id: u64, index: u64) {
        let deadline = Instant::now() + HANG_TIMEOUT;
        while self.running[&id].stale_view().await.applied_index().unwrap() < index {
            assert!(Instant::now() < deadline, "not applied: {:#?}", self.metrics());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    async fn stop(mut self) {
        for (_, handle) in std::mem::take(&mut self.running) {
            handle.shutdown().await;
        }
    }
}

fn row(view: &crate::store::state_db::View, key: &str) -> Option<String> {
    let key = [&[1], key.as_bytes()].concat();
    view.get(&key).unwrap().map(|value| String::from_utf8(value).unwrap())
}

/// Proposes `x=1` to a master that may refuse it.
async fn try_propose(master: &RaftHandle, term: Option<u64>, deadline: Duration) -> Result<(u64, Reply), ProposeError> {
    let command = Bytes::from_static(b"x=1");
    master.propose(command, term, deadline).await
}

/// Commands are answered before their rows are written, so readers have to wait for the rows.
#[gabion_simulated_kernel::test]
async fn whoever_has_an_answer_finds_what_it_speaks_of() {
    let (cluster, held) = held_cluster().await;
    let master = cluster.leader().await;
    for n in 0..20 {
        let writing = held.lock().await;
        let command = Bytes::from(format!("key{n}=value"));
        master.propose(command, None, HANG_TIMEOUT).await.unwrap();
        let (mut view, mut stale) = (pin!(master.linearizable_view()), pin!(master.stale_view()));
        assert!(view.as_mut().now_or_never().is_none() && stale.as_mut().now_or_never().is_none());
        drop(writing);
        for view in [view.await.unwrap(), stale.await] {
            assert_eq!(row(&view, &format!("key{n}")).as_deref(), Some("value"));
        }
    }
    cluster.stop().await;
}

/// Otherwise an overloaded leader would discard every read, and the repetitions would keep it overloaded.
#[gabion_simulated_kernel::test]
async fn a_read_that_outlasts_the_trusted_lease_does_not_start_again() {
    let (cluster, held) = held_cluster().await;
    let master = cluster.leader().await;
    drop(master.stale_view().await);
    {
        let writing = held.lock().await;
        cluster.propose("a=1").await;
        let mut view = pin!(master.linearizable_view());
        assert!(view.as_mut().now_or_never().is_none());
        tokio::time::sleep(Timings::TRUSTED).await;
        drop(writing);
        drop(master.stale_view().await);
        // A read that started again would wait for these rows.
        let _writing = held.lock().await;
        cluster.propose("a=2").await;
        view.await.unwrap();
    }
    cluster.stop().await;
}

/// Starts one master that writes no rows while the returned lock is held.
async fn held_cluster() -> (Cluster, Arc<tokio::sync::Mutex<()>>) {
    let (mut cluster, held) = (Cluster::new(1), Arc::default());
    cluster.run_program(1, Arc::new(Held(Arc::clone(&held)))).await.unwrap();
    (cluster, held)
}

/// The two together would be a deadlock: a thread waits for the writer, which waits for a reader that needs this thread.
#[gabion_simulated_kernel::test]
async fn applying_blocks_no_thread_and_waits_for_no_reader() {
    let (cluster, held) = held_cluster().await;
    let master = cluster.leader().await.clone();
    cluster.propose("a=0").await;
    drop(master.stale_view().await);
    let writing = held.lock().await;
    let (index, _) = master.propose("a=1".into(), None, HANG_TIMEOUT).await.unwrap();
    let machine = Arc::clone(&master.0.machine);
    let asking = tokio::task::spawn_blocking(move || machine.applied().last);
    let applied = timeout(HANG_TIMEOUT, asking).await.expect("its thread is blocked");
    assert_eq!(applied.unwrap().map(|id| id.index), Some(index));

    let mut neglected = Box::pin(master.stale_view());
    assert!(neglected.as_mut().now_or_never().is_none());
    drop(writing);
    master.propose("b=2".into(), None, HANG_TIMEOUT).await.unwrap();
    assert_eq!(row(&neglected.await, "a").as_deref(), Some("1"));
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_killed_leader_loses_nothing_and_comes_back() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose_many(0..1000).await;
    let buckets = cluster.leader().await.sync_durations().counts();
    let syncs: u64 = buckets.iter().map(|(_, count)| count).sum();
    assert!(
        syncs < 500,
        "{syncs} syncs for 1000 concurrent entries: nothing was grouped"
    );
    let killed = cluster.leader().await.id();
    cluster.kill(killed).await;
    let (_, reply) = cluster.propose("k0=again").await;
    assert!(matches!(reply.0, Ok(Outcome::Ticked { more: true, .. })), "{reply:?}");
    let view = cluster.view().await;
    for i in 1..1000 {
        assert_eq!(row(&view, &format!("k{i}")), Some(format!("v{i}")));
    }
    cluster.run(killed).await.unwrap();
    let (index, _) = cluster.propose("#").await;
    for id in 1..=3 {
        cluster.wait_applied(id, index).await;
        until("the state is hashed", || {
            cluster.running[&id].state_hashes().contains_key(&index)
        })
        .await;
    }
    let hashes: BTreeSet<String> = cluster
        .running
        .values()
        .map(|handle| handle.state_hashes()[&index].clone())
        .collect();
    assert_eq!(hashes.len(), 1, "masters differ at {index}");
    // The directory of a stopped master verifies, and its rows have the same hash.
    let path = cluster.path(killed);
    cluster.running.remove(&killed).unwrap().shutdown().await;
    let report = offline::verify(&path, |_, _| Ok(()), |_| Ok(())).unwrap();
    assert_eq!(report.rows, 1000);
    assert_eq!(report.applied, index);
    assert_eq!(Some(&report.state_hash), hashes.first());
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_master_that_cannot_apply_an_entry_says_so_and_ends() {
    let cluster = Cluster::start(3).await;
    cluster.propose("k=v").await;
    let leader = cluster.leader().await;
    for handle in cluster.running.values() {
        assert!(handle.failed().now_or_never().is_none());
    }
    let proposed = leader.propose(Bytes::from_static(b"?"), None, HANG_TIMEOUT).await;
    assert!(proposed.is_err(), "{proposed:?}");
    // The followers apply the entry when they learn that it is committed, which a leader that stops first does not tell them.
    let why = timeout(HANG_TIMEOUT, leader.failed()).await;
    let why = why.expect("the leader has ended and says why");
    assert!(
        matches!(&why, Failure::Other(why) if why.contains("a disk that failed")),
        "{why}"
    );
    assert!(!leader.is_established_leader());
    for handle in cluster.running.into_values() {
        handle.abort().await;
    }
}

#[gabion_simulated_kernel::test]
async fn a_master_behind_the_log_catches_up_by_snapshot_while_writes_go_on() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose_many(0..50).await;
    let behind = cluster.follower().await;
    cluster.kill(behind).await;
    cluster.purge().await;
    cluster.run(behind).await.unwrap();
    cluster.propose_many(2000..2500).await;
    let (index, _) = cluster.propose("last=1").await;
    cluster.wait_applied(behind, index).await;
    let view = cluster.running[&behind].stale_view().await;
    for i in (0..1200).chain(2000..2500) {
        assert_eq!(row(&view, &format!("k{i}")), Some(format!("v{i}")));
    }
    assert!(cluster.running[&behind].metrics().snapshot > 50);
    cluster.stop().await;
}

/// The log is small, so it keeps all entries, and a master that was away needs no snapshot.
#[gabion_simulated_kernel::test]
async fn entries_stay_behind_a_snapshot_while_they_are_small() {
    let mut cluster = Cluster::new(1);
    cluster.tuning.keep_bytes = None;
    cluster.run(1).await.unwrap();
    cluster.propose_many(0..1000).await;
    let master = cluster.leader().await.clone();
    cluster.wait_metrics(1, |metrics| metrics.snapshot >= 600).await;
    tokio::time::sleep(2 * retention::LOOK).await;
    assert_eq!(master.metrics().purged, 0);
    cluster.stop().await;
}

/// Returns a stopped master whose snapshot covers hundreds of entries, of which its log has all.
async fn stopped_with_old_entries() -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.tuning.keep_bytes = None;
    cluster.run(1).await.unwrap();
    // Large, so that they are several pages.
    let propose_large = async |number| cluster.propose(&format!("{number}={}", "x".repeat(20_000))).await;
    futures_util::future::join_all((0..300).map(propose_large)).await;
    // The snapshot must not cover the remaining entries.
    cluster.wait_metrics(1, |metrics| metrics.snapshot >= 299).await;
    futures_util::future::join_all((300..400).map(propose_large)).await;
    cluster.kill(1).await;
    cluster
}

#[gabion_simulated_kernel::test]
async fn old_entries_stay_after_a_start_as_far_as_they_fit() {
    let mut cluster = stopped_with_old_entries().await;
    cluster.tuning.keep_bytes = Some(300 * 20_000);
    cluster.run(1).await.unwrap();
    cluster.wait_metrics(1, |metrics| metrics.purged > 0).await;
    let purged = cluster.running[&1].metrics().purged;
    assert!((100..120).contains(&purged), "{purged}");
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn damage_anywhere_in_the_log_ends_the_master() {
    let mut cluster = stopped_with_old_entries().await;
    let log_dir = cluster.path(1).join(LOG_DIR);
    let flip_bit = |index| {
        // These writes have no stamps.
        let _ = std::fs::remove_file(log_dir.join(crate::log::wal::FILLED));
        let log = rocksdb::DB::open(&Memory::new(MemoryLimits::default()).log_options(), &log_dir).unwrap();
        let key = crate::log::keys::entry(index);
        let mut entry = log.get(key).unwrap().unwrap();
        entry[20] ^= 1;
        log.put(key, entry).unwrap();
    };
    // openraft reads the first entry when it starts, and no snapshot covers the other one.
    for index in [0, 390] {
        flip_bit(index);
        let refused = cluster.run(1).await;
        assert!(refused.as_ref().is_err_and(StartError::is_damage), "{refused:?}");
        flip_bit(index);
    }
    flip_bit(157);
    cluster.run(1).await.unwrap();
    let master = &cluster.running[&1];
    let why = timeout(HANG_TIMEOUT, master.failed()).await.unwrap();
    assert!(
        matches!(&why, Failure::Damaged(why) if why.contains("entry 157")),
        "{why}"
    );
    cluster.kill(1).await;
}

#[gabion_simulated_kernel::test]
async fn an_older_program_stops_at_a_newer_snapshot_and_a_newer_one_goes_on() {
    let mut cluster = Cluster::start(3).await;
    let (index, _) = cluster.propose("before=1").await;
    let behind = cluster.follower().await;
    cluster.wait_applied(behind, index).await;
    cluster.kill(behind).await;
    cluster.propose("newer=1").await;
    cluster.purge().await;

    cluster.run_program(behind, Arc::new(Older)).await.unwrap();
    let older = cluster.running[&behind].clone();
    let why = timeout(HANG_TIMEOUT, older.failed()).await.unwrap();
    assert!(matches!(why, Failure::Newer(_)), "{why}");
    let view = older.stale_view().await;
    assert_eq!(
        (row(&view, "before").as_deref(), row(&view, "newer")),
        (Some("1"), None)
    );
    drop((older, view));
    cluster.kill(behind).await;

    cluster.run(behind).await.unwrap();
    let (index, _) = cluster.propose("after=1").await;
    cluster.wait_applied(behind, index).await;
    cluster.kill(behind).await;
    let refused = cluster.run_program(behind, Arc::new(Older)).await;
    assert!(
        matches!(refused, Err(StartError::Rows(RowsError::Newer { .. }))),
        "{refused:?}"
    );
    cluster.run(behind).await.unwrap();
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn an_emptied_directory_is_refused_and_a_new_id_takes_its_place() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose_to_all("a=1").await;
    let lost = cluster.follower().await;
    cluster.kill(lost).await;
    std::fs::rename(cluster.path(lost), cluster.dir.path().join("gone")).unwrap();
    cluster.run(lost).await.unwrap();
    let (index, _) = cluster.propose("b=2").await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let emptied = cluster.running[&lost].metrics();
    assert_eq!((emptied.last_log, emptied.term), (0, 0), "it takes no part");
    assert!(index > 0);
    cluster.kill(lost).await;

    let node = address(Host::current(), 4);
    cluster.run(4).await.unwrap();
    let leader = cluster.leader().await.clone();
    leader
        .replace_member(lost, 4, node.clone(), LEVEL_KNOWN, HANG_TIMEOUT)
        .await
        .unwrap();
    let (index, _) = cluster.propose("c=3").await;
    cluster.wait_applied(4, index).await;
    let voters: Vec<u64> = leader.metrics().voters.into_keys().collect();
    assert!(voters.contains(&4) && !voters.contains(&lost), "{voters:?}");
    let burnt = leader.add_member(lost, node, LEVEL_KNOWN, HANG_TIMEOUT).await;
    assert!(
        matches!(burnt, Err(MembershipError::IdReused(id)) if id == lost),
        "{burnt:?}"
    );
    cluster.stop().await;
}

fn copy_tree(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_tree(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// The copy's start counter is the one that the peers remember, so only what it had acknowledged of its log reveals it.
#[gabion_simulated_kernel::test]
async fn a_copy_made_since_the_last_start_is_refused_when_it_comes_back() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose_many(0..20).await;
    cluster.propose_to_all("a=1").await;
    let leader = cluster.leader().await.id();
    let victim = cluster.follower().await;
    // Nothing is written while the directory is copied.
    let copy = cluster.dir.path().join("copy");
    copy_tree(&cluster.path(victim), &copy);
    let (index, _) = cluster.propose("b=2").await;
    // The victim may apply the entry before the leader has its acknowledgement.
    cluster
        .wait_metrics(leader, |metrics| metrics.matched.get(&victim) >= Some(&index))
        .await;
    cluster.kill(victim).await;
    let newest = cluster.dir.path().join("newest");
    std::fs::rename(cluster.path(victim), &newest).unwrap();
    std::fs::rename(&copy, cluster.path(victim)).unwrap();
    let refused = cluster.run(victim).await.unwrap_err();
    assert!(
        matches!(&refused, StartError::Forgotten { peer, .. } if *peer == leader),
        "{refused}"
    );
    // The refused master left nothing running, and the others continue.
    cluster.propose("c=3").await;
    assert_eq!(cluster.leader().await.id(), leader);
    // The newest directory is accepted, although it was started as often as the copy.
    std::fs::remove_dir_all(cluster.path(victim)).unwrap();
    std::fs::rename(&newest, cluster.path(victim)).unwrap();
    cluster.run(victim).await.unwrap();
    cluster.kill(victim).await;
    cluster.run(victim).await.unwrap();
    let (index, _) = cluster.propose("d=4").await;
    cluster.wait_applied(victim, index).await;
    cluster.stop().await;
}

/// A peer that does not lead can reveal the copy, too, by a vote that was given since.
#[gabion_simulated_kernel::test]
async fn a_copy_that_forgot_a_vote_is_refused() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose_to_all("a=1").await;
    let first = cluster.leader().await.id();
    let copy = cluster.dir.path().join("copy");
    copy_tree(&cluster.path(first), &copy);
    let heir = cluster.follower().await;
    cluster.elect(heir).await;
    cluster.elect(first).await;
    cluster.propose_to_all("b=2").await;
    // The others have followed this master, and know only the log position that it named when it asked for their votes.
    cluster.kill(first).await;
    std::fs::remove_dir_all(cluster.path(first)).unwrap();
    std::fs::rename(&copy, cluster.path(first)).unwrap();
    let refused = cluster.run(first).await.unwrap_err();
    assert!(
        matches!(&refused, StartError::Forgotten { what, .. } if what.contains("vote")),
        "{refused}"
    );
    cluster.propose("c=3").await;
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn without_a_majority_nothing_is_answered_and_leadership_moves_on_request() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose("a=1").await;
    let leader = cluster.leader().await.clone();
    let heir = cluster.follower().await;
    leader.transfer_leader(heir).await.unwrap();
    for id in 1..=3 {
        cluster.wait_metrics(id, |metrics| metrics.leader == Some(heir)).await;
    }
    assert_eq!(cluster.leader().await.id(), heir);
    let heir = cluster.running[&heir].clone();
    let follower = &cluster.running[&cluster.follower().await];
    let refused = try_propose(follower, None, HANG_TIMEOUT).await;
    assert!(
        matches!(&refused, Err(ProposeError::NotLeader { leader: Some((id, node)), .. })
            if *id == heir.id() && node.client_address == format!("client-of-{id}:1")),
        "{refused:?}"
    );
    assert!(follower.linearizable_view().await.is_err());
    let old_term = heir.leader_watch().borrow().term;
    let stale = try_propose(&heir, Some(old_term - 1), HANG_TIMEOUT).await;
    assert!(matches!(stale, Err(ProposeError::NotLeader { .. })), "{stale:?}");
    for id in (1..=3).filter(|id| *id != heir.id()) {
        cluster.kill(id).await;
    }
    let lease = heir.0.timings.lease();
    tokio::time::sleep(lease + Duration::from_millis(75)).await;
    assert!(!heir.is_established_leader());
    until("the lost lease is published", || {
        !heir.leader_watch().borrow().established
    })
    .await;
    let (by_lease, by_majority, proposed) = tokio::join!(
        heir.linearizable_view(),
        heir.read_index_view(),
        try_propose(&heir, None, Duration::from_millis(300)),
    );
    assert!(by_lease.is_err() && by_majority.is_err() && proposed.is_err());
    assert_eq!(row(&heir.stale_view().await, "a"), Some("1".into()));
    cluster.stop().await;
}

/// Leases depend on clocks, and a hypervisor's pause may show in none. With lease reads a leader answers at once, without
/// them only after it has asked the others.
#[gabion_simulated_kernel::test]
async fn reads_trust_no_lease_if_told_so() {
    for lease_reads in [true, false] {
        let mut cluster = Cluster::new(3);
        cluster.tuning.lease_reads = lease_reads;
        cluster.run_all().await;
        cluster.propose("a=1").await;
        let leader = cluster.leader().await.clone();
        let view = cluster.view().await;
        assert_eq!(row(&view, "a").as_deref(), Some("1"));
        drop(view);
        if lease_reads {
            assert!(matches!(leader.linearizable_view().now_or_never(), Some(Ok(_))));
        } else {
            for id in (1..=3).filter(|id| *id != leader.id()) {
                cluster.kill(id).await;
            }
            let alone = timeout(Duration::from_millis(500), leader.linearizable_view()).await;
            assert!(!matches!(alone, Ok(Ok(_))), "a read was answered with nobody to ask");
        }
        drop(leader);
        cluster.stop().await;
    }
}

/// The clock of a suspended machine stands still, so its lease may have ended although it looks fresh.
#[gabion_simulated_kernel::test]
async fn a_leader_whose_machine_slept_does_not_lead_until_a_majority_confirms_it() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let term = leader.metrics().term;
    Host::current().suspend_for(Duration::from_secs(1));
    assert_eq!(leader.established_term(), None);
    leader.prove_after_sleep().await.unwrap();
    assert_eq!(leader.established_term(), Some(term));
    cluster.stop().await;
}

/// The leader's lease is fresh, but its successor may be elected at any moment, without waiting for the lease to end.
#[gabion_simulated_kernel::test]
async fn a_leader_that_hands_over_reads_by_its_lease_no_more() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose("a=1").await;
    let leader = cluster.leader().await.clone();
    let lease = leader.0.timings.lease();
    assert!(leader.leads_by_lease(lease));
    // The chosen successor is dead, so that the leader remains what it is for a moment.
    let heir = leader.id() % 3 + 1;
    cluster.kill(heir).await;
    let giving = leader.clone();
    let handing = tokio::spawn(async move { giving.transfer_leader(heir).await });
    let told = || leader.0.handing_over.load(Ordering::SeqCst) != 0;
    while !told() {
        tokio::task::yield_now().await;
    }
    assert!(leader.is_established_leader(), "the test came too late");
    assert!(!leader.leads_by_lease(lease));
    assert!(handing.await.unwrap().is_err());
    cluster.stop().await;
}

#[gabion_simulated_kernel::test]
async fn one_master_alone_works_and_refuses_a_damaged_log() {
    let mut cluster = Cluster::start(1).await;
    cluster.propose_many(0..20).await;
    cluster.kill(1).await;
    cluster.run(1).await.unwrap();
    assert_eq!(row(&cluster.view().await, "k7"), Some("v7".into()));
    cluster.kill(1).await;
    std::fs::rename(cluster.path(1).join("raft"), cluster.path(1).join("elsewhere")).unwrap();
    let refused = cluster.run(1).await.unwrap_err();
    assert!(
        matches!(refused, StartError::Directory(DirectoryError::Incomplete { .. })),
        "{refused}"
    );
}

#[gabion_simulated_kernel::test]
async fn a_master_whose_log_files_were_deleted_or_emptied_does_not_start() {
    for left in [None, Some(""), Some("\n")] {
        let mut cluster = Cluster::start(1).await;
        cluster.propose_many(0..20).await;
        cluster.kill(1).await;
        for entry in std::fs::read_dir(cluster.path(1).join(LOG_DIR)).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "log") {
                left.map_or_else(|| std::fs::remove_file(&path), |left| std::fs::write(&path, left))
                    .unwrap();
            }
        }
        let refused = cluster.run(1).await.unwrap_err();
        assert!(refused.to_string().contains("raft/*.log is missing"), "{refused}");
        // The refused start has left the evidence in place.
        let defect = offline::verify(&cluster.path(1), |_, _| Ok(()), |_| Ok(())).unwrap_err();
        assert!(defect.to_string().contains("*.log"), "{defect}");
    }
}

#[gabion_simulated_kernel::test]
async fn a_master_that_was_stopped_never_answers_as_the_leader_it_was() {
    /// When each read began that master 3 answered as the leader.
    static ANSWERS: Mutex<Vec<Duration>> = Mutex::new(Vec::new());
    let (mut cluster, host) = (Cluster::new(3), Host::new("m3"));
    cluster.members.insert(3, address(host, 3));
    let (dir, members) = (cluster.path(3), cluster.members.clone());
    let reading = async move || {
        let listener = TcpListener::bind(&members[&3].raft_address).unwrap();
        let master = start(options(3, dir, listener, members)).await.unwrap();
        // If it won an election after the stop, it would be right to answer as the leader.
        master.0.raft.runtime_config().elect(false);
        loop {
            let began = kernel::now();
            if master.linearizable_view().await.is_ok() || master.is_established_leader() {
                ANSWERS.lock().push(began);
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    cluster.run(1).await.unwrap();
    cluster.run(2).await.unwrap();
    host.spawn(move || kernel::block_on(Box::pin(reading())));
    let until_replicated = async |index| {
        let has_entry = |metrics: &crate::Metrics| metrics.matched.get(&3) >= Some(&index);
        until("master 3 has the entry", || cluster.metrics().iter().any(has_entry)).await;
    };
    until_replicated(cluster.propose("x=1").await.0).await;
    cluster.leader().await.transfer_leader(3).await.unwrap();
    until("master 3 answers", || !ANSWERS.lock().is_empty()).await;

    host.hang();
    let (index, _) = cluster.propose("x=2").await;
    let acknowledged = kernel::now();
    // The master must notice by itself that its lease has ended, before the others can tell it.
    let set_cut = |is_cut| {
        kernel::set_link(
            Host::current(),
            host,
            kernel::Link {
                is_cut,
                ..Default::default()
            },
        )
    };
    set_cut(true);
    kernel::reset_connections(Host::current(), host);
    host.resume();
    tokio::time::sleep(Duration::from_secs(1)).await;
    set_cut(false);
    until_replicated(index).await;
    let latest = ANSWERS.lock().pop().unwrap();
    assert!(
        latest < acknowledged,
        "a read began at {latest:?}, after {acknowledged:?}"
    );
    cluster.stop().await;
}

/// The remaining members could commit nothing, not even a change that adds a member again.
#[gabion_simulated_kernel::test]
async fn no_member_is_removed_if_a_majority_of_the_others_is_silent() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose("a=1").await;
    let leader = cluster.leader().await.clone();
    let [dead, alive] = [1, 2].map(|step| (leader.id() + step - 1) % 3 + 1);
    cluster.kill(dead).await;
    for kept in [alive, leader.id()] {
        let refused = leader.remove_member(kept, HANG_TIMEOUT).await;
        assert!(
            matches!(&refused, Err(MembershipError::Minority(silent)) if *silent == [dead]),
            "{refused:?}"
        );
    }
    cluster.propose("b=2").await;
    leader.remove_member(dead, HANG_TIMEOUT).await.unwrap();
    cluster.propose("c=3").await;
    cluster.stop().await;
}

/// The successor may be elected without this leader's vote, and acknowledge writes that it does not know.
#[gabion_simulated_kernel::test]
async fn a_leader_that_is_removed_reads_by_its_lease_no_more() {
    let cluster = Cluster::start(3).await;
    cluster.propose("a=1").await;
    let leader = cluster.leader().await.clone();
    leader.remove_member(leader.id(), HANG_TIMEOUT).await.unwrap();
    assert!(!leader.leads_by_lease(leader.0.timings.lease()));
    cluster.stop().await;
}

/// As if the leader had died after the first step, in which both the old and the new majority are needed.
#[gabion_simulated_kernel::test]
async fn a_half_done_change_of_members_is_finished() {
    let cluster = Cluster::start(3).await;
    cluster.propose("a=1").await;
    let leader = cluster.leader().await.clone();
    let configs = || {
        let metrics = leader.watched();
        metrics.membership_config.membership().get_joint_config().clone()
    };
    let all = configs()[0].clone();
    let lost = leader.id() % 3 + 1;
    let left: BTreeSet<u64> = all.iter().copied().filter(|id| *id != lost).collect();
    let half = Membership::new(vec![all, left.clone()], cluster.members.clone()).unwrap();
    leader
        .0
        .raft
        .append_membership(half, openraft::EntryPayload::Blank, [])
        .await
        .unwrap();
    until("the change is half done", || configs().len() == 2).await;
    leader.finish_change().await;
    until("the change is finished", || configs() == [left.clone()]).await;
    cluster.stop().await;
}
