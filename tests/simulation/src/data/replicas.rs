//! Compares the masters' rows of all chunks with what the chunkservers store.
//!
//! Repair would hide most mistakes before a reader noticed them, so the audit runs throughout a seed. It checks three rules, from
//! which only the server with a damaged disk is exempt:
//!
//! 1. A live replica is sealed on its server, also after a restart.
//! 2. No server finds one of its live replicas damaged or missing.
//! 3. A live replica or shard is dropped only if enough others remain.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::{ChunkId, ReplicaNumber, ServerId};
use gabion_simulated_kernel::Host;
use gabion_state::key::{Chunk, Damage, DamageKey, Phase, Replica, ReplicaState};
use gabion_state::read;
use tokio::time::{Instant, sleep, timeout};

use crate::faults::damage::damaged_server;
use crate::{cluster, trace};

const INTERVAL: Duration = Duration::from_millis(500);
/// A server may crash or hang while it is being asked.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(50);
/// This covers the longest time for which the leader waits for a copy or avoids a server.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(400);

/// The masters' rows about replicas at one revision.
#[derive(Default)]
pub(crate) struct Rows {
    revision: u64,
    /// The sealed chunks and shards.
    pub(crate) chunks: BTreeMap<ChunkId, Chunk>,
    pub(crate) hosts: BTreeMap<ServerId, Host>,
    damage: Vec<(DamageKey, Damage)>,
}

impl Rows {
    /// Waits for a leader, and returns its rows.
    pub(crate) async fn read() -> Self {
        loop {
            if let Some(rows) = Self::try_read().await {
                return rows;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn try_read() -> Option<Self> {
        let raft = cluster::raft(cluster::leader()?)?;
        let view = timeout(ANSWER_TIMEOUT, raft.stale_view()).await.ok()?;
        let (chunks, servers) = (read::chunks(&view, None, usize::MAX).ok()?, read::servers(&view).ok()?);
        Some(Self {
            revision: view.applied_index().ok()?,
            chunks: chunks
                .into_iter()
                .filter(|(_, chunk)| chunk.phase == Phase::Sealed)
                .collect(),
            hosts: servers
                .iter()
                .map(|(id, server)| (*id, cluster::host(&server.name)))
                .collect(),
            damage: read::damage_reports(&view, usize::MAX).ok()?,
        })
    }

    /// Returns the hosts on which `chunk` has a replica in `state`.
    pub(crate) fn holders(&self, chunk: ChunkId, state: ReplicaState) -> Vec<Host> {
        let replicas = self.chunks[&chunk].replicas_in(state);
        replicas.map(|replica| self.hosts[&replica.server]).collect()
    }

    fn live_replicas(&self) -> impl Iterator<Item = (ChunkId, Replica)> {
        let chunks = self.chunks.iter();
        chunks.flat_map(|(id, chunk)| chunk.replicas_in(ReplicaState::Live).map(|replica| (*id, *replica)))
    }

    fn is_exempt(&self, server: ServerId) -> bool {
        damaged_server().is_some_and(|host| self.hosts.get(&server) == Some(&host))
    }

    /// Describes a chunk that lacks replicas on running servers, or has a damaged one.
    fn shortfall(&self) -> Option<String> {
        let is_short = |(id, chunk): &(&ChunkId, &Chunk)| {
            let running = self
                .holders(**id, ReplicaState::Live)
                .into_iter()
                .filter(|host| host.is_up());
            !chunk.is_encoded() && running.count() < chunk.wanted.into()
        };
        let is_needed = |(key, _): &&(DamageKey, Damage)| self.chunks.contains_key(&key.chunk);
        let damaged = self.damage.iter().find(is_needed);
        let damaged = damaged.map(|report| format!("{report:?} of {:?}", self.chunks[&report.0.chunk]));
        damaged.or_else(|| self.chunks.iter().find(is_short).map(|chunk| format!("{chunk:?}")))
    }
}

const RECOUNTED: &str = "a change of the replica count succeeded";

/// Starts the audit, which runs until the seed ends or it is aborted.
pub(crate) fn audit() -> tokio::task::AbortHandle {
    tokio::spawn(async {
        let mut audit = Audit::default();
        loop {
            let recounts = trace::counted(RECOUNTED);
            let rows = Rows::read().await;
            if rows.revision > audit.previous.revision {
                check_damage(&rows);
                audit.check_drops(&rows);
                audit.check_disks(&rows).await;
                (audit.previous, audit.recounts) = (rows, recounts);
            }
            sleep(INTERVAL).await;
        }
    })
    .abort_handle()
}

#[derive(Default)]
struct Audit {
    previous: Rows,
    /// How many changes of a replica count had succeeded before those rows were read.
    recounts: u64,
    /// The replicas that were found in each directory. A server gets a new directory with each restart.
    found: BTreeMap<PathBuf, BTreeSet<ReplicaNumber>>,
    /// The most recent live replica of each chunk on each server.
    latest: BTreeMap<(ChunkId, ServerId), ReplicaNumber>,
}

fn check_damage(rows: &Rows) {
    for (key, damage) in rows
        .damage
        .iter()
        .filter(|(key, _)| rows.chunks.contains_key(&key.chunk))
    {
        assert!(
            !damage.confirmed || rows.is_exempt(key.server),
            "{} has lost its replica of chunk {}, although its disk is intact: {}",
            rows.hosts[&key.server],
            key.chunk,
            damage.what
        );
    }
}

impl Audit {
    fn check_drops(&self, rows: &Rows) {
        // A file may have gone down to two replicas and up again between two audits.
        let is_steady = trace::counted(RECOUNTED) == self.recounts;
        let wanted_max = if is_steady { u8::MAX } else { 2 };
        for (id, before) in &self.previous.chunks {
            // The shards of a stripe are checked as chunks of their own.
            let is_changed = |after: &&Chunk| after.replicas != before.replicas && after.stripe().is_none();
            let Some(after) = rows.chunks.get(id).filter(is_changed) else {
                continue;
            };
            let live = before.replicas_in(ReplicaState::Live);
            let intact = live.filter(|replica| !self.previous.is_exempt(replica.server)).count();
            let needed = intact.min(before.wanted.min(after.wanted).min(wanted_max).into());
            assert!(
                after.live() >= needed,
                "a needed replica of chunk {id} was dropped: {before:?} became {after:?}"
            );
        }
    }

    async fn check_disks(&mut self, rows: &Rows) {
        let mut by_server = BTreeMap::<_, Vec<_>>::new();
        for (chunk, replica) in rows.live_replicas() {
            by_server.entry(replica.server).or_default().push((chunk, replica));
        }
        for (server, replicas) in by_server {
            let host = rows.hosts[&server];
            let found = self.found.entry(cluster::dir(host)).or_default();
            for (chunk, replica) in replicas {
                if found.contains(&replica.number) {
                    continue;
                }
                let former = self.latest.insert((chunk, server), replica.number);
                let former = former.filter(|former| *former != replica.number);
                match timeout(ANSWER_TIMEOUT, is_sealed(host, chunk, replica.number, former)).await {
                    Ok(Some(true)) => drop(found.insert(replica.number)),
                    Ok(Some(false)) if !rows.is_exempt(server) => assert_dropped(host, chunk, replica).await,
                    _ => break,
                }
            }
        }
    }
}

/// Returns whether `host` has a sealed replica, if it can tell. If it had a `former` replica of the same chunk, it first receives the
/// instruction to drop that one again, as if a duplicate had been delayed.
async fn is_sealed(host: Host, chunk: ChunkId, number: ReplicaNumber, former: Option<ReplicaNumber>) -> Option<bool> {
    let store = cluster::store(host)?;
    if let Some(former) = former {
        trace::count("a drop instruction arrived late");
        store.drop_replicas(&[(chunk, former)]).await;
    }
    Some(store.sealed(chunk, number).await.ok()?.is_some())
}

/// Checks that a replica which is not intact on `host` has been dropped since the rows were read.
async fn assert_dropped(host: Host, chunk: ChunkId, replica: Replica) {
    if let Ok(row) = cluster::admin().operator().chunk(chunk).await {
        assert!(
            !row.replicas
                .contains(&(replica.server, replica.number, ReplicaState::Live)),
            "the masters count a replica of chunk {chunk} that {host} does not have: {row:?}"
        );
    }
}

/// Waits until every chunk has all its replicas or shards on running servers, and each of them has been read back intact.
pub(crate) async fn await_redundancy() {
    let deadline = Instant::now() + REPAIR_TIMEOUT;
    let mut verified = BTreeSet::new();
    loop {
        let rows = Rows::read().await;
        let problem = match rows.shortfall() {
            None => verify(&rows, &mut verified).await,
            problem => problem,
        };
        let Some(problem) = problem else { return };
        assert!(Instant::now() < deadline, "redundancy has not returned: {problem}");
        sleep(INTERVAL).await;
    }
}

/// Has the servers re-read the live replicas that are not `verified` yet, and describes a bad one. They report it to the masters.
async fn verify(rows: &Rows, verified: &mut BTreeSet<ReplicaNumber>) -> Option<String> {
    let mut problem = None;
    for (id, replica) in rows.live_replicas() {
        let (host, Chunk { length, crc, .. }) = (rows.hosts[&replica.server], &rows.chunks[&id]);
        if !host.is_up() || verified.contains(&replica.number) {
            continue;
        }
        let Some(store) = cluster::store(host) else {
            return Some(format!("{host} has not started"));
        };
        match store.verify(id, replica.number).await {
            Ok(check)
                if check
                    == (ReplicaCheck::Good {
                        length: *length,
                        crc: *crc,
                    }) =>
            {
                verified.insert(replica.number);
            }
            other => problem = Some(format!("the replica of chunk {id} on {host} is {other:?}")),
        }
    }
    problem
}
