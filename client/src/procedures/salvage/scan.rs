//! Reads the records of all chunkservers side by side, and asks the masters about each chunk.

use std::collections::{BTreeMap, VecDeque};

use futures_util::future::join_all;
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::data::{ReplicaRecord, Stored};
use gabion_protocol::messages::master::AdminState;
use gabion_protocol::{ChunkId, Ino, ServerId, text};

use super::found::{ChunkSet, FoundFiles, Replicas, is_usable, majority};
use super::stripes::{ShardGroup, ShardGroups};
use crate::{Error, Health, Operator};

/// Records that wait to be merged, from all servers together.
const BUFFERED_RECORDS: usize = 100_000;

/// The chunkservers of a cluster, and what scans have learned about them.
#[derive(Debug)]
pub(super) struct Scanner<'a> {
    operator: &'a Operator,
    /// The servers that have answered so far, with their names.
    pub(super) servers: BTreeMap<ServerId, String>,
    /// The servers whose list of replicas is incomplete or missing, by name, each with the reason.
    pub(super) problems: BTreeMap<String, String>,
    /// The chunks that have usable replicas, or enough shards.
    pub(super) sealed: ChunkSet,
    /// The chunks that have a sealed replica.
    replicated: ChunkSet,
    shards: ShardGroups,
}

/// How far one server has been read.
#[derive(Debug)]
struct Cursor {
    server: ServerId,
    records: VecDeque<ReplicaRecord>,
    /// The chunk up to which the server has listed its replicas; `None` before the first page.
    listed_to: Option<ChunkId>,
    is_at_end: bool,
}

impl<'a> Scanner<'a> {
    /// Leaves out the lost chunkservers that are being removed, or whose names are in `without`.
    pub(super) async fn new(operator: &'a Operator, without: &[String]) -> Result<Self, Error> {
        let servers = operator.inventories().await?.into_iter();
        let mut servers: BTreeMap<_, _> = servers.map(|server| (server.server, server.name)).collect();
        for server in operator.servers().await?.1 {
            let is_gone = server.condition == AdminState::Removing || without.contains(&server.info.name);
            if is_gone && server.info.health == Health::Lost {
                servers.remove(&server.info.server);
            }
        }
        Ok(Self {
            operator,
            servers,
            problems: BTreeMap::new(),
            sealed: ChunkSet::default(),
            replicated: ChunkSet::default(),
            shards: ShardGroups::default(),
        })
    }

    /// Returns the files up to the inode `owner_max` that have chunks for salvage, as many as fit `memory_max` bytes.
    pub(super) async fn scan(&mut self, owner_max: Ino, memory_max: u64) -> Result<FoundFiles, Error> {
        let cursor = |server: &ServerId| Cursor {
            server: *server,
            records: VecDeque::new(),
            listed_to: None,
            is_at_end: false,
        };
        let mut cursors: Vec<_> = self.servers.keys().map(cursor).collect();
        let (mut found, mut waiting) = (FoundFiles::new(memory_max), Vec::new());
        loop {
            self.refill(&mut cursors, owner_max).await;
            // Every server has listed what it holds up to this chunk.
            let reading = cursors.iter().filter(|cursor| !cursor.is_at_end);
            let until = reading.filter_map(|cursor| cursor.listed_to).min();
            waiting.extend(take_until(&mut cursors, until).into_values());
            while waiting.len() >= BATCH_ROWS_MAX || (until.is_none() && !waiting.is_empty()) {
                let rest = waiting.split_off(waiting.len().min(BATCH_ROWS_MAX));
                self.look_up(std::mem::replace(&mut waiting, rest), &mut found).await?;
            }
            if until.is_none() {
                let last = self.shards.take(true);
                self.look_up_stripes(last, &mut found).await?;
                found.resolve_stripes(&self.replicated);
                return Ok(found);
            }
        }
    }

    /// Reads the next page of each server whose records are used up. A server that fails is not asked again.
    async fn refill(&mut self, cursors: &mut [Cursor], owner_max: Ino) {
        let (operator, limit) = (self.operator, BUFFERED_RECORDS.div_ceil(cursors.len().max(1)) as u32);
        let empty = cursors
            .iter_mut()
            .filter(|cursor| cursor.records.is_empty() && !cursor.is_at_end);
        let pages = join_all(empty.map(|cursor| async move {
            let page = operator
                .list_replicas(cursor.server, cursor.listed_to, owner_max, limit)
                .await;
            (cursor, page)
        }));
        for (cursor, page) in pages.await {
            let name = self
                .servers
                .get(&cursor.server)
                .map(|name| text::printable(name).into_owned());
            let problem = match page {
                Ok(page) => {
                    cursor.records = page.records.into();
                    (cursor.listed_to, cursor.is_at_end) = (page.next, page.next.is_none());
                    (!page.has_all_disks).then(|| "one of its disks is out of service".to_owned())
                }
                Err(error) => {
                    cursor.is_at_end = true;
                    self.servers.remove(&cursor.server);
                    Some(error.into_details().message)
                }
            };
            self.problems.extend(name.zip(problem));
        }
    }

    /// Asks the masters about `chunks`, and adds them to `found`.
    async fn look_up(&mut self, chunks: Vec<Replicas>, found: &mut FoundFiles) -> Result<(), Error> {
        let mut asked = Vec::with_capacity(chunks.len());
        for record in chunks.iter().filter_map(majority) {
            if is_usable(record) {
                self.sealed.insert(record.chunk);
            }
            if record.state == Stored::Sealed {
                self.replicated.insert(record.chunk);
            }
            asked.push((record.chunk, record.owner));
        }
        for (replicas, lookup) in chunks.iter().zip(self.operator.look_up_chunks(asked).await?) {
            if !majority(replicas).is_some_and(|record| self.shards.add(replicas, record, lookup.standing)) {
                found.add(replicas, lookup);
            }
        }
        let groups = self.shards.take(false);
        self.look_up_stripes(groups, found).await
    }

    /// Asks the masters about the chunks that `groups` encode, and adds the stripes to `found`.
    async fn look_up_stripes(&mut self, groups: Vec<ShardGroup>, found: &mut FoundFiles) -> Result<(), Error> {
        if groups.is_empty() {
            return Ok(());
        }
        let asked = groups.iter().map(|group| (group.hint.chunk, group.owner)).collect();
        for (group, lookup) in groups.into_iter().zip(self.operator.look_up_chunks(asked).await?) {
            if group.is_decodable() {
                self.sealed.insert(group.hint.chunk);
            }
            found.add_stripe(group, lookup);
        }
        Ok(())
    }
}

/// Takes the records up to the chunk `until` out of the cursors, or all of them, and groups them by chunk.
fn take_until(cursors: &mut [Cursor], until: Option<ChunkId>) -> BTreeMap<ChunkId, Replicas> {
    let mut chunks = BTreeMap::<_, Replicas>::new();
    for cursor in cursors {
        let count = cursor
            .records
            .partition_point(|record| until.is_none_or(|until| record.chunk <= until));
        for record in cursor.records.drain(..count) {
            chunks.entry(record.chunk).or_default().push((cursor.server, record));
        }
    }
    chunks
}
