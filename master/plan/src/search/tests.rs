//! The search in rows that the tests write themselves, with a count of the rows that the scans read.

use std::cell::Cell;

use gabion_protocol::ids::{Timeline, VolumeId};

use super::*;
use crate::repair::tests::{POLICY, silent, view};
use gabion_state::key::{ChunkKey, KeyOnly, Kind, ReplicaEntry, ReplicaKey, ReplicaState, ReplicationKey, Value as _};
use gabion_state::rows::{MemoryRows, Row};

pub(super) fn id(counter: u64) -> ChunkId {
    ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter,
    }
}

#[derive(Default)]
struct Store {
    rows: MemoryRows,
    scanned: Cell<usize>,
}

impl Rows for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        self.rows.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        let rows = self.rows.scan(from, to, limit)?;
        let replicas = rows.iter().filter(|(key, _)| key[0] == Kind::Replica as u8);
        self.scanned.set(self.scanned.get() + replicas.count());
        Ok(rows)
    }
}

impl Store {
    /// Writes a chunk that wants three replicas, and has them on `servers`. Another one may be in progress on `target`.
    fn put(&mut self, counter: u64, servers: &[u32], target: Option<u32>) {
        let live = servers.iter().map(|server| (*server, ReplicaState::Live));
        let replicas = Vec::from_iter(live.chain(target.map(|server| (server, ReplicaState::Copying))));
        let (chunk, row) = (id(counter), view(3, &replicas).chunk);
        self.rows.0.insert(ChunkKey(chunk).row_key().to_vec(), row.encode());
        for replica in &row.replicas {
            let (server, number, live) = (replica.server, replica.number, replica.state == ReplicaState::Live);
            let entry = ReplicaEntry { number, live }.encode();
            self.rows
                .0
                .insert(ReplicaKey { server, chunk }.row_key().to_vec(), entry);
            if !live {
                let key = ReplicationKey { server, chunk, number }.row_key();
                self.rows.0.insert(key.to_vec(), KeyOnly.encode());
            }
        }
    }

    /// Runs a round in which the first of six servers have been silent for so many `seconds`. The time does not advance, so no
    /// scan is repeated because its rest is over.
    fn round(&self, search: &mut Search, seconds: &[u64]) -> Vec<u64> {
        let seconds = seconds.iter().copied().chain(std::iter::repeat(0));
        let servers = (1..=6).zip(seconds).map(|(number, seconds)| silent(number, seconds));
        let fleet = ClusterView::new(servers.collect(), POLICY);
        let chunks = search.round(self, &fleet, &Hints::default(), Duration::ZERO).unwrap();
        chunks.iter().map(|view| view.id.counter).collect()
    }
}

#[test]
fn lost_replicas_are_scanned_once_and_last_replicas_come_first() {
    let (mut store, mut search) = (Store::default(), Search::default());
    let (chunks, urgent) = (6000, 5500..6000);
    for counter in 0..chunks {
        store.put(counter, &[1, if urgent.contains(&counter) { 2 } else { 3 }, 4], None);
    }
    store.round(&mut search, &[60]);
    // The second server dies while the first is scanned.
    let turn = store.round(&mut search, &[60, 60]);
    assert_eq!((turn.len(), search.is_walking()), (TURN_MAX, false));
    assert!(urgent.into_iter().all(|counter| turn.contains(&counter)));
    let mut repaired = BTreeSet::new();
    for _ in 0..2 * (chunks as usize).div_ceil(TURN_MAX) + 2 {
        for counter in store.round(&mut search, &[60, 60]) {
            store.put(counter, &[1, 4, 5, 6], None);
            repaired.insert(counter);
        }
    }
    assert_eq!((repaired.len(), search.backlog.len()), (6000, 0));
    assert_eq!(store.scanned.get(), 6500);
}

#[test]
fn a_round_looks_at_more_chunks_in_a_large_cluster() {
    let mut store = Store::default();
    (0..4000).for_each(|counter| store.put(counter, &[1, 2, 3], None));
    let servers = (1..=1001).map(|number| silent(number, if number == 1 { 60 } else { 0 }));
    let fleet = ClusterView::new(servers.collect(), POLICY);
    let turn = Search::default().round(&store, &fleet, &Hints::default(), Duration::ZERO);
    assert_eq!(turn.unwrap().len(), 3000);
}

#[test]
fn a_chunk_whose_copy_fails_is_found_again_without_a_scan() {
    let (mut store, mut search) = (Store::default(), Search::default());
    store.put(7, &[1, 2, 3], Some(4));
    assert_eq!(store.round(&mut search, &[60]), [7]);
    store.rows.0.clear();
    store.put(7, &[1, 2, 3], None);
    for _ in 0..3 {
        assert_eq!(store.round(&mut search, &[60]), [7]);
    }
    assert_eq!(store.scanned.get(), 1);
}

#[test]
fn a_server_that_returns_starts_a_scan_only_if_a_chunk_was_unreadable() {
    let (mut store, mut search) = (Store::default(), Search::default());
    store.put(7, &[1, 2, 3], None);
    store.round(&mut search, &[60, 60, 0, 3]);
    assert_eq!((store.round(&mut search, &[60, 60]), store.scanned.get()), (vec![7], 2));
    store.round(&mut search, &[60, 60, 3]);
    assert!(
        store.round(&mut search, &[60, 60, 3]).is_empty(),
        "its last server is silent"
    );
    assert_eq!((store.round(&mut search, &[60, 60]), store.scanned.get()), (vec![7], 4));
}

#[test]
fn the_backlog_is_forgotten_when_all_servers_are_back() {
    let (mut store, mut search) = (Store::default(), Search::default());
    (0..3000).for_each(|counter| store.put(counter, &[1, 2, 3], None));
    store.round(&mut search, &[60]);
    assert!(search.is_backlogged());
    assert!(store.round(&mut search, &[]).is_empty());
}
