//! A copy in memory of the few rows that answering a heartbeat needs: settings, feature level, state time and chunkservers.
//!
//! A view waits for the thread that applies the log. With this copy, the leader of a large cluster can answer heartbeats
//! even while that thread is slow. The chunkservers ([`ServerRows`]) are copied again only if they have changed.
//!
//! Invariant: a copy includes every change to its rows that was applied before the request for it began.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::server_rows::{KINDS, ServerRows};
use gabion_state::key::{ClockKey, ClusterKey, Key as _, Kind, LevelKey, TokenTimelineKey, prefix_end};
use gabion_state::rows::{Changes, MemoryRows, Row, RowKey, Rows, RowsError};

/// Returns the keys of the single rows that are copied.
fn single_keys() -> [RowKey; 4] {
    [
        ClusterKey.row_key(),
        ClockKey.row_key(),
        LevelKey.row_key(),
        TokenTimelineKey.row_key(),
    ]
}

fn is_of_servers(key: &[u8]) -> bool {
    key.first().is_some_and(|kind| KINDS.contains(kind))
}

/// Returns whether the row at `key` is copied.
fn is_copied(key: &[u8]) -> bool {
    match key.first() == Some(&(Kind::Meta as u8)) {
        true => single_keys().iter().any(|single| **single == *key),
        false => is_of_servers(key),
    }
}

/// The copy. To read any other row of it is an error.
#[derive(Debug)]
pub(crate) struct HeartbeatRows {
    /// The single rows.
    rows: MemoryRows,
    pub(crate) servers: Arc<ServerRows>,
    /// The log index up to which the original was applied.
    index: u64,
}

impl HeartbeatRows {
    /// Copies from `original`, to which the log is applied up to `index`. `servers` are those of an earlier copy, if they were
    /// still current after `original` was taken. Fails if it cannot be read.
    pub(crate) fn copy(original: &dyn Rows, index: u64, servers: Option<Arc<ServerRows>>) -> Result<Self, RowsError> {
        let mut rows = MemoryRows::default();
        for key in single_keys() {
            rows.0.extend(original.get(&key)?.map(|value| (key.to_vec(), value)));
        }
        let servers = servers.map_or_else(|| ServerRows::copy(original, index).map(Arc::new), Ok)?;
        Ok(Self { rows, servers, index })
    }
}

impl Rows for HeartbeatRows {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        match is_copied(key) {
            true if is_of_servers(key) => self.servers.rows.get(key),
            true => self.rows.get(key),
            false => Err(RowsError::NotCached),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        match is_of_servers(from) && *to <= *prefix_end(&from[..1]) {
            true => self.servers.rows.scan(from, to, limit),
            false => Err(RowsError::NotCached),
        }
    }
}

/// The newest copy, and what tells whether it is current.
#[derive(Debug, Default)]
pub(crate) struct HeartbeatRowsCache {
    copy: Mutex<Option<Arc<HeartbeatRows>>>,
    /// Copies from before this log index are outdated.
    outdated_at: AtomicU64,
    /// The chunkservers of copies from before this log index are outdated.
    servers_outdated_at: AtomicU64,
    /// Held while a copy is made, so that the requests that wait for it share one.
    pub(crate) copying: tokio::sync::Mutex<()>,
}

impl HeartbeatRowsCache {
    /// Returns the copy, unless there is none or it is outdated.
    pub(crate) fn current(&self) -> Option<Arc<HeartbeatRows>> {
        self.including(self.last_change())
    }

    /// Returns the log index of the last entry that has changed a copied row.
    pub(crate) fn last_change(&self) -> u64 {
        self.outdated_at.load(Ordering::SeqCst)
    }

    /// Returns the copy if it includes the log entry `index`.
    pub(crate) fn including(&self, index: u64) -> Option<Arc<HeartbeatRows>> {
        self.copy.lock().clone().filter(|copy| copy.index >= index)
    }

    /// Returns the chunkservers of the copy, unless there is none or they are outdated.
    pub(crate) fn current_servers(&self) -> Option<Arc<ServerRows>> {
        let servers = Arc::clone(&self.copy.lock().as_ref()?.servers);
        (servers.index >= self.servers_outdated_at.load(Ordering::SeqCst)).then_some(servers)
    }

    /// Keeps `copy`, which may be outdated already, and returns it.
    pub(crate) fn keep(&self, copy: HeartbeatRows) -> Arc<HeartbeatRows> {
        Arc::clone(self.copy.lock().insert(Arc::new(copy)))
    }

    /// Takes note of the `changes` of the log entry `index`. Must be called before that entry is answered.
    pub(crate) fn observe(&self, changes: &Changes, index: u64) {
        let is_forgotten = self.servers_outdated_at.load(Ordering::SeqCst) == u64::MAX;
        if is_forgotten || changes.keys().any(|key| is_copied(key)) {
            let is_about_servers = |key: &RowKey| is_of_servers(key) || *key == LevelKey.row_key();
            if is_forgotten || changes.keys().any(is_about_servers) {
                self.servers_outdated_at.store(index, Ordering::SeqCst);
            }
            self.outdated_at.store(index, Ordering::SeqCst);
        }
    }

    /// Outdates all copies, because the rows were replaced as a whole. Copies count again from the next command on.
    pub(crate) fn forget(&self) {
        self.servers_outdated_at.store(u64::MAX, Ordering::SeqCst);
        self.outdated_at.store(u64::MAX, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::{MasterId, ServerId};
    use gabion_protocol::messages::master::AdminStateChange;

    use super::*;
    use gabion_state::command::ClientCommand;
    use gabion_state::key::{self, CountersKey};
    use gabion_state::rows::Batch;
    use gabion_state::{Command, LogAt, conditions, read};
    use gabion_state_tests::{Client, Machine, remove};

    /// Returns a log in which chunks are allocated before and after each way to outdate a copy.
    fn log() -> Vec<Command> {
        let steps: [fn(&mut Machine, &mut Client); 7] = [
            |machine, _| drop(machine.apply(&Command::SetLevel { level: 2 }).0.unwrap()),
            |machine, _| assert!(!machine.tick(10)),
            |machine, _| drop(machine.register("c5", None, 5, 1).unwrap()),
            |machine, client| {
                let (server, change, force) = (ServerId(5), AdminStateChange::Drain, ());
                let drain = ClientCommand::SetCondition { server, change, force };
                client.run(machine, drain).unwrap();
            },
            |machine, client| {
                let abort = client.open(machine, "/aborted", 1).abort();
                client.run(machine, abort).unwrap();
            },
            |machine, client| {
                client.run(machine, remove("/4", false)).unwrap();
                machine.tick(gabion_state_tests::SETTINGS.token_ms);
                machine.settle();
            },
            |_, _| {},
        ];
        let mut machine = Machine::new();
        let mut client = Client::new(&machine, 1);
        for (number, step) in steps.into_iter().enumerate() {
            client.put(&mut machine, &format!("/{number}"), 1);
            step(&mut machine, &mut client);
        }
        machine.log.into_iter().map(|(command, _)| command).collect()
    }

    #[test]
    fn a_current_copy_says_what_the_rows_say() {
        let facts = |rows: &dyn Rows| {
            let cluster = (read::cluster(rows), read::now(rows), read::level(rows));
            format!("{cluster:?} {:?} {:?}", read::servers(rows), conditions::all(rows))
        };
        let (cache, mut rows) = (HeartbeatRowsCache::default(), MemoryRows::default());
        let mut tables = std::collections::BTreeSet::new();
        for (index, command) in (1..).zip(log()) {
            let (mut batch, term, leader) = (Batch::new(&rows), 1, MasterId(1));
            gabion_state::apply(&mut batch, LogAt { index, term, leader }, &command).unwrap();
            cache.observe(batch.changes(), index);
            rows.store(batch.into_changes());
            let copy = cache.current();
            let copy =
                copy.unwrap_or_else(|| cache.keep(HeartbeatRows::copy(&rows, index, cache.current_servers()).unwrap()));
            let servers = cache.current_servers().unwrap();
            assert_eq!(servers.list, read::servers(&rows).unwrap(), "after {command:?}");
            assert_eq!(servers.conditions, conditions::all(&rows).unwrap(), "after {command:?}");
            assert_eq!(servers.level, read::level(&rows).unwrap(), "after {command:?}");
            tables.insert(servers.index);
            assert_eq!(facts(&*copy), facts(&rows), "after {command:?}");
        }
        assert_eq!(
            tables.len(),
            8,
            "the first, five registrations, the level and the drain"
        );
        let copy = cache.current().unwrap();
        assert!(key::get(&*copy, &CountersKey).is_err() && read::chunks(&*copy, None, 1).is_err());
        cache.forget();
        assert!(cache.current().is_none() && cache.current_servers().is_none());
    }
}
