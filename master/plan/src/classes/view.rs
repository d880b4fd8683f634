//! What the planners know about the classes of disks, replicas and chunks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gabion_protocol::StorageClass::{self, Hdd, Ssd};
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::{SpaceByClass, SsdPage};

use super::chunk_set::ChunkSet;

/// What one chunkserver has reported.
#[derive(Debug, Clone, Default)]
pub struct ServerClasses {
    /// Its space.
    pub space: SpaceByClass,
    /// The large replicas on its SSDs.
    pub(super) on_ssd: Arc<ChunkSet>,
    /// The chunk after which its listing continues.
    listed_to: Option<ChunkId>,
    /// Whether it has completed a listing.
    is_listed: bool,
}

impl ServerClasses {
    /// Records a page of the server's listing. A page that leaves a gap is ignored, and the listing must begin again.
    pub fn add_page(&mut self, page: SsdPage) {
        if page.after > self.listed_to.take() {
            return;
        }
        let is_in_range = |chunk: &ChunkId| page.last.is_none_or(|last| *chunk <= last);
        let known = Vec::from_iter(self.on_ssd.after(page.after).take_while(is_in_range));
        if known != page.chunks {
            known.into_iter().for_each(|chunk| self.record(chunk, Hdd));
            page.chunks.into_iter().for_each(|chunk| self.record(chunk, Ssd));
        }
        self.listed_to = page.last;
        self.is_listed |= page.last.is_none();
    }

    /// Returns whether no listing is complete or in progress.
    #[must_use]
    pub fn needs_listing(&self) -> bool {
        !self.is_listed && self.listed_to.is_none()
    }

    /// Records that the server's replica of `chunk` is in `class`.
    pub fn record(&mut self, chunk: ChunkId, class: StorageClass) {
        let on_ssd = Arc::make_mut(&mut self.on_ssd);
        match class {
            Ssd => on_ssd.insert(chunk),
            Hdd => on_ssd.remove(chunk),
        }
    }

    fn has_room(&self, class: StorageClass, length: u64) -> bool {
        let space = self.space.of(class);
        if length <= SMALL_CHUNK_BYTES {
            return space.bytes_free > length + class.margin(space.bytes_total, length);
        }
        space.bytes_room >= length
    }
}

/// Which servers have room for one kind of chunk.
#[derive(Debug, Clone, Default)]
struct Preference {
    suited: usize,
    unsuited: Arc<BTreeSet<ServerId>>,
}

/// The classes of a cluster at one moment. A server that has not reported its classes suits every chunk.
#[derive(Debug, Clone, Default)]
pub struct ClassView {
    pub(super) servers: BTreeMap<ServerId, ServerClasses>,
    wanted_on_ssd: Arc<ChunkSet>,
    space: SpaceByClass,
    for_small: Preference,
    for_ssd: Preference,
    for_hdd: Preference,
}

impl ClassView {
    /// Returns the view of a cluster whose chunks have `chunk_bytes`, and whose live files want the chunks `wanted_on_ssd` on SSDs.
    #[must_use]
    pub fn new(servers: BTreeMap<ServerId, ServerClasses>, wanted_on_ssd: Arc<ChunkSet>, chunk_bytes: u64) -> Self {
        let mut space = SpaceByClass::default();
        for server in servers.values() {
            space.hdd += server.space.hdd;
            space.ssd += server.space.ssd;
        }
        let preference = |class, length| {
            let unsuited = servers
                .iter()
                .filter(|(_, server)| space.is_mixed() && !server.has_room(class, length));
            let unsuited = Arc::new(BTreeSet::from_iter(unsuited.map(|(id, _)| *id)));
            let suited = servers.len() - unsuited.len();
            Preference { suited, unsuited }
        };
        Self {
            for_small: preference(Ssd, SMALL_CHUNK_BYTES),
            for_ssd: preference(Ssd, chunk_bytes),
            for_hdd: preference(Hdd, chunk_bytes),
            servers,
            wanted_on_ssd,
            space,
        }
    }

    /// Returns the space of all servers.
    #[must_use]
    pub fn space(&self) -> SpaceByClass {
        self.space
    }

    /// Returns the class that the last scan has found for a large chunk.
    #[must_use]
    pub fn wanted(&self, chunk: ChunkId) -> StorageClass {
        if self.wanted_on_ssd.contains(chunk) { Ssd } else { Hdd }
    }

    /// Returns the servers that are second choice for a chunk of `length` bytes whose file wants `class`.
    ///
    /// A class is preferred only if it can take all `replicas`. Otherwise every write would go through its few servers, and
    /// would still wait for the others.
    #[must_use]
    pub fn unsuited(&self, class: StorageClass, length: u64, replicas: u8) -> Arc<BTreeSet<ServerId>> {
        let choices: &[&Preference] = match class {
            _ if length <= SMALL_CHUNK_BYTES => &[&self.for_small],
            Ssd => &[&self.for_ssd, &self.for_hdd],
            Hdd => &[&self.for_hdd],
        };
        let choice = choices.iter().find(|choice| choice.suited >= usize::from(replicas));
        choice.map_or_else(Arc::default, |choice| Arc::clone(&choice.unsuited))
    }

    /// Returns whether `server` has only SSDs, although the cluster has hard disks.
    #[must_use]
    pub fn is_ssd_server(&self, server: ServerId) -> bool {
        self.lacks(server, Hdd)
    }

    /// Returns whether the cluster has both classes, but `server` has no disk of `class`.
    pub(crate) fn lacks(&self, server: ServerId, class: StorageClass) -> bool {
        let lacks = |server: &ServerClasses| server.space.of(class).bytes_total == 0;
        self.space.is_mixed() && self.servers.get(&server).is_some_and(lacks)
    }

    /// Returns whether `server` is known to have room for `length` bytes in `class`.
    pub(super) fn has_room(&self, server: ServerId, class: StorageClass, length: u64) -> bool {
        self.servers
            .get(&server)
            .is_some_and(|server| server.has_room(class, length))
    }

    /// Returns the class of the replica that `server` has of a large chunk, if that is known.
    pub(super) fn actual(&self, server: ServerId, chunk: ChunkId) -> Option<StorageClass> {
        let server = self.servers.get(&server)?;
        match (server.space.ssd.bytes_total, server.space.hdd.bytes_total) {
            (0, 0) => None,
            (0, _) => Some(Hdd),
            (_, 0) => Some(Ssd),
            _ if server.on_ssd.contains(chunk) => Some(Ssd),
            _ => server.is_listed.then_some(Hdd),
        }
    }

    /// Returns whether `server` is known to have its replica of a large chunk outside `class`.
    pub(super) fn is_outside(&self, server: ServerId, chunk: ChunkId, class: StorageClass) -> bool {
        self.actual(server, chunk).is_some_and(|actual| actual != class)
    }

    /// Returns whether rebalancing may move a replica. It must not take one out of its class, or the replica would be moved back.
    pub(crate) fn allows_move(&self, chunk: ChunkId, length: u64, (from, to): (ServerId, ServerId)) -> bool {
        let class = self.wanted(chunk).for_length(length);
        let is_in_class = match length {
            ..=SMALL_CHUNK_BYTES => self.has_room(from, class, length),
            _ => self.actual(from, chunk) == Some(class),
        };
        let suits = self.servers.get(&to).is_none_or(|to| to.has_room(class, length));
        !self.space.is_mixed() || !is_in_class || suits
    }
}
