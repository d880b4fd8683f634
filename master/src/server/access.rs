//! Signs what lets a client reach chunkservers: tokens for chunks, tickets for connections.
//!
//! Nothing here is stored: every key is derived from a root key when needed. A token expires no later than the
//! masters keep the chunk, so a chunk is removed under a valid token only if chunkservers lack space
//! ([`gabion_state::unlinked`]). A single replica may be removed at any time once the others make it superfluous. A
//! client that still reads it is then refused by the chunkserver and asks the masters again.
//!
//! Clients read with tokens that are valid for a short time: because they have to come back, the masters know which
//! files are still read. Chunkservers, which replicate chunks that stay, get tokens that are valid for longer.

mod stripes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::ids::{ChunkId, ClusterId, ReplicaNumber, ServerId, SessionId, StateTime, Timeline};
use gabion_protocol::keys::{Identity, Key, Role, Ticket, wrap_connection_key};
use gabion_protocol::limits::{REPLICATION_SOURCES_MAX, TICKET_MS};
use gabion_protocol::messages::master::{
    ChunkGrant, Entry, Extent, Located, Replica, ReplicaSource, ServerAccess, ServerInfo,
};
use gabion_protocol::token::{Grant, Mode, Token, crc_of_range};

use crate::heartbeat_rows::HeartbeatRowsCache;
use crate::server_rows::ServerRows;
use gabion_plan::cluster_view::ChunkView;
use gabion_plan::paths::Route;
use gabion_raft::fleet::FleetView;
use gabion_raft::root_keys::Keyring;
use gabion_state::key::Revision;
use gabion_state::key::Server;
use gabion_state::key::{Chunk, Phase, ReplicaState};
use gabion_state::read;
use gabion_state::reply::GrantedChunk;
use gabion_state::restored;
use gabion_state::roots;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::unlinked;

/// What keys are derived from: the cluster's id, its root keys, and the names of its chunkservers.
#[derive(Debug, Clone)]
pub(super) struct Keys {
    pub(super) cluster: ClusterId,
    pub(super) ring: Keyring,
    pub(super) heartbeat_rows: Arc<HeartbeatRowsCache>,
}

impl Keys {
    /// Derives the key that signs tokens and tickets for the chunkserver `id`, whose row is `server`.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub(super) fn of_server(&self, rows: &dyn Rows, id: ServerId, server: &Server) -> Result<Key, RowsError> {
        self.of_server_in(restored::token_timeline(rows)?, rows, id, server)
    }

    /// As [`Self::of_server`], but `rows` need to contain only the chunkservers.
    fn of_server_in(
        &self,
        timeline: Timeline,
        rows: &dyn Rows,
        id: ServerId,
        server: &Server,
    ) -> Result<Key, RowsError> {
        let holder = Identity {
            role: Role::Chunkserver,
            id: server.name.clone(),
        };
        let files = self.ring.files();
        let root = match files.previous {
            Some(_) => roots::of_server(rows, id)?,
            // There is no choice, so the row need not be read.
            None => files.current.number,
        };
        Ok(self.ring.signing_key(&holder, root).for_timeline(timeline))
    }

    /// Returns how `asker` reaches the chunkserver `id`, which has the key `server_key`: its address, a ticket that is valid
    /// for `TICKET_MS` from `now`, and the key of the connection, wrapped for `asker`.
    pub(super) fn access(
        &self,
        id: ServerId,
        server: &Server,
        server_key: &Key,
        asker: &Identity,
        now: StateTime,
    ) -> ServerAccess {
        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).expect("the operating system provides randomness");
        let ticket = Ticket {
            bearer: asker.clone(),
            server: id,
            expires: now.plus(TICKET_MS),
            nonce,
        };
        let guest_key = asker.is_guest().then(|| self.ring.key_of(asker).ok()).flatten();
        let asker_key = guest_key.unwrap_or_else(|| self.ring.signing_key(&asker.holder(), asker.name_and_root().1));
        let wrapped_key = wrap_connection_key(server_key, &asker_key, &ticket);
        ServerAccess {
            server: id,
            name: server.name.clone(),
            address: server.address.clone(),
            ticket,
            wrapped_key,
        }
    }
}

/// What is needed on another thread to sign tokens and tickets for `asker`.
#[derive(Debug, Clone)]
pub(super) struct Issuer {
    pub(super) keys: Keys,
    pub(super) asker: Identity,
    /// Decides which replicas are marked as healthy.
    pub(super) fleet: FleetAtTime,
}

/// Signs the tokens and tickets of one answer. The row and the key of each chunkserver are looked up once.
pub(super) struct Signer<'a> {
    issuer: &'a Issuer,
    pub(super) rows: &'a dyn Rows,
    pub(super) session: SessionId,
    pub(super) now: StateTime,
    /// How long a token to write is valid, in milliseconds.
    pub(super) token_ms: u64,
    /// How long a token to read is valid, in milliseconds.
    read_ms: u64,
    /// Whether a token for an extent is limited to the bytes that the file shows.
    limits_ranges: bool,
    timeline: Timeline,
    /// The shared table of chunkservers, unless it is outdated. It is at least as new as `rows`, and cheaper to search.
    table: Option<Arc<ServerRows>>,
    servers: BTreeMap<ServerId, (Server, Key)>,
}

impl<'a> Signer<'a> {
    /// Returns a signer for a `session` of the asker, with the settings and the state time of `rows`.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub(super) fn new(issuer: &'a Issuer, rows: &'a dyn Rows, session: SessionId) -> Result<Self, RowsError> {
        let settings = read::cluster(rows)?.map(|cluster| cluster.settings);
        let token_ms = settings.map_or(0, |settings| settings.token_ms);
        let read_ms = settings
            .filter(|_| issuer.asker.role != Role::Chunkserver)
            .map(|settings| unlinked::read_token_ms(&settings));
        Ok(Self {
            issuer,
            rows,
            session,
            now: read::now(rows)?,
            token_ms,
            read_ms: read_ms.unwrap_or(token_ms),
            limits_ranges: rows.rights().is_some() && read::is_upgraded(rows)?,
            timeline: restored::token_timeline(rows)?,
            table: issuer.keys.heartbeat_rows.current_servers(),
            servers: BTreeMap::new(),
        })
    }

    /// Returns the row and the key of the chunkserver `id`, or `None` if it is not registered.
    fn server(&mut self, id: ServerId) -> Result<Option<&(Server, Key)>, RowsError> {
        let rows = self.table.as_ref().map_or(self.rows, |table| &table.rows);
        if !self.servers.contains_key(&id)
            && let Some(server) = read::server(rows, id)?
        {
            let key = self.issuer.keys.of_server_in(self.timeline, rows, id, &server)?;
            self.servers.insert(id, (server, key));
        }
        Ok(self.servers.get(&id))
    }

    /// Returns `granted` with a signed write token for each replica.
    pub(super) fn grants(&mut self, granted: &[GrantedChunk]) -> Result<Vec<ChunkGrant>, RowsError> {
        let grant = |chunk: &GrantedChunk| {
            // A repeated command's chunk may have been abandoned since: its replicas are kept until `tokens_end`, so
            // no token lasts longer.
            let expires = match read::chunk(self.rows, chunk.chunk)?.map(|row| row.phase) {
                Some(Phase::Open | Phase::Sealed) => self.now.plus(self.token_ms),
                Some(Phase::Garbage { tokens_end }) => tokens_end.min(self.now.plus(self.token_ms)),
                None => self.now,
            };
            self.grant(chunk, expires)
        };
        granted.iter().map(grant).collect()
    }

    /// Returns `chunk` with a write token for each replica that is valid until `expires`.
    fn grant(&mut self, chunk: &GrantedChunk, expires: StateTime) -> Result<ChunkGrant, RowsError> {
        let mut replicas = Vec::with_capacity(chunk.replicas.len());
        for (server, replica) in chunk.replicas.iter().copied() {
            let grant = Grant {
                chunk: chunk.chunk,
                generation: chunk.generation,
                replica,
                server,
                mode: Mode::Write,
                session: self.session,
                expires,
            };
            if let Some((_, key)) = self.server(server)? {
                replicas.push(Replica {
                    server,
                    token: Token::sign(grant, key),
                    healthy: true,
                });
            }
        }
        Ok(ChunkGrant {
            chunk: chunk.chunk,
            generation: chunk.generation,
            replicas,
        })
    }

    /// Returns the live replicas of `chunk` with read tokens, healthy ones first. A replica on a server of `damaged`,
    /// where readers or the server itself reported damage, counts as unhealthy.
    pub(super) fn replicas_of(
        &mut self,
        id: ChunkId,
        chunk: &Chunk,
        damaged: &[ServerId],
    ) -> Result<Vec<Replica>, RowsError> {
        let mut readable = Vec::with_capacity(chunk.replicas.len());
        for replica in chunk.replicas_in(ReplicaState::Live) {
            if let Some(mut signed) = self.readable(id, chunk, (replica.server, replica.number))? {
                signed.healthy &= !damaged.contains(&replica.server);
                readable.push(signed);
            }
        }
        readable.sort_by_key(|replica| !replica.healthy);
        Ok(readable)
    }

    /// Returns one replica of the chunk `id` with a read token; `None` if its chunkserver is not registered. With the
    /// number [`gabion_protocol::erasure::PROXY`], the server computes the bytes from the stripe.
    pub(super) fn readable(
        &mut self,
        id: ChunkId,
        chunk: &Chunk,
        (server, replica): (ServerId, ReplicaNumber),
    ) -> Result<Option<Replica>, RowsError> {
        let grant = Grant {
            chunk: id,
            generation: chunk.generation,
            replica,
            server,
            mode: Mode::Read,
            session: self.session,
            expires: self.now.plus(self.read_ms),
        };
        let issuer = self.issuer;
        Ok(self.server(server)?.map(|(row, key)| Replica {
            server,
            token: Token::sign(grant, key),
            healthy: issuer.fleet.is_alive(server, row),
        }))
    }

    /// Returns the extents of the file `entry` from `offset` on, at most `limit`, as of revision `at` (as they are if
    /// `None`), with read tokens for their replicas and the chunkservers to connect to.
    pub(super) fn locate(
        &mut self,
        entry: Entry,
        at: Option<Revision>,
        range: (u64, u32),
    ) -> Result<Located, RowsError> {
        let mut located = self.locate_without_servers(entry, at, range)?;
        located.servers = self.accesses();
        Ok(located)
    }

    /// As [`Self::locate`], for an answer that lists the chunkservers once for many files.
    pub(super) fn locate_without_servers(
        &mut self,
        entry: Entry,
        at: Option<Revision>,
        (offset, limit): (u64, u32),
    ) -> Result<Located, RowsError> {
        let (found, mut more) = read::extents(self.rows, entry.ino, at, offset, limit)?;
        let (mut extents, limit) = (Vec::with_capacity(found.len()), read::extents_limit(limit));
        for extent in &found {
            if extents.len() > limit {
                break;
            }
            extents.extend(self.extents(extent, offset)?);
        }
        // An encoded chunk yields several extents. If the page is cut, the client must know, or it would read the rest as zeros.
        more |= extents.len() > limit;
        extents.truncate(limit);
        if self.limits_ranges {
            extents.iter_mut().for_each(|extent| self.limit_to_range(extent));
        }
        Ok(Located {
            entry,
            extents,
            servers: Vec::new(),
            more,
        })
    }

    /// Limits the tokens of `extent` to its own bytes. The rest of its chunk was truncated or overwritten, or belongs to another file.
    fn limit_to_range(&self, extent: &mut Extent) {
        let range = extent.chunk_offset..extent.chunk_offset + extent.length;
        if range == (0..extent.chunk_length) {
            return;
        }
        for replica in &mut extent.replicas {
            let (_, key) = &self.servers[&replica.server];
            replica.token = Token::sign(replica.token.grant.limited_to(&range, extent.chunk_crc, key), key);
        }
        extent.chunk_crc = crc_of_range(&range);
    }

    /// Returns how to reach every chunkserver for which this signer has made a token.
    pub(super) fn accesses(&self) -> Vec<ServerAccess> {
        let Issuer { keys, asker, .. } = self.issuer;
        let mut accesses = Vec::with_capacity(self.servers.len());
        for (id, (server, key)) in &self.servers {
            accesses.push(keys.access(*id, server, key, asker, self.now));
        }
        accesses
    }
}

/// What is needed on another thread to make the orders of a chunkserver that reads replicas of others.
#[derive(Debug, Clone)]
pub(super) struct OrderAccess {
    /// The chunkserver.
    pub(super) target: ServerId,
    pub(super) issuer: Issuer,
    pub(super) route: Route,
}

impl OrderAccess {
    /// Returns the signer of the tokens in the orders.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub(super) fn signer<'a>(&'a self, rows: &'a dyn Rows) -> Result<Signer<'a>, RowsError> {
        // The session in a token to read is not checked; it only has to differ from those of clients.
        let session = SessionId {
            opened: read::now(rows)?,
            random: u64::from(self.target.0),
        };
        Signer::new(&self.issuer, rows, session)
    }

    /// Returns the replicas of a chunk that can be read, healthy ones first. A replica that its own server calls damaged is
    /// left out. One that only a reader has reported is still better than none. A chunk that has a stripe also gets proxies.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub(super) fn sources(&self, view: &ChunkView, signer: &mut Signer<'_>) -> Result<Vec<Replica>, RowsError> {
        let reported: Vec<ServerId> = view.reported.iter().copied().collect();
        let mut sources = signer.replicas_of(view.id, &view.chunk, &reported)?;
        sources.retain(|replica| !view.damaged.contains(&replica.server));
        if let Some(stripe) = view.stripe.as_deref().filter(|_| !view.chunk.is_shard()) {
            signer.add_proxies(&mut sources, (view.id, &view.chunk), stripe)?;
        }
        self.route.steer(&mut sources, |_| false);
        Ok(sources)
    }
}

/// Returns as many of `replicas` as an order may name, each with the way to reach its server.
pub(super) fn with_accesses(replicas: Vec<Replica>, accesses: &[ServerAccess]) -> Vec<ReplicaSource> {
    let sources = replicas.into_iter().filter_map(|Replica { server, token, .. }| {
        let access = accesses.iter().find(|access| access.server == server)?.clone();
        Some(ReplicaSource { access, token })
    });
    sources.take(REPLICATION_SOURCES_MAX).collect()
}

/// The heartbeats of all chunkservers, and the monotonic time at which they are judged.
#[derive(Debug, Clone)]
pub(super) struct FleetAtTime {
    pub(super) fleet: FleetView,
    pub(super) now: Duration,
    /// The cluster's chunk size, which decides how much of the free space can be used.
    pub(super) chunk_bytes: u64,
}

impl FleetAtTime {
    /// Returns whether the chunkserver `id` can be expected to serve reads.
    fn is_alive(&self, id: ServerId, server: &Server) -> bool {
        !server.retired && self.fleet.is_reachable(id, server.incarnation, self.now)
    }

    /// Returns a chunkserver's state from its `row` and its heartbeats.
    pub(super) fn server_info(&self, server: ServerId, row: Server) -> ServerInfo {
        let seen = self.fleet.seen(server, row.incarnation);
        ServerInfo {
            server,
            health: self.fleet.health(server, row.incarnation, self.now),
            beat_age_ms: seen.map(|seen| Span(self.now.saturating_sub(seen.last)).millis()),
            load: seen
                .map(|seen| seen.load.usable_for(self.chunk_bytes))
                .unwrap_or_default(),
            name: row.name,
            address: row.address,
            rack: row.rack,
        }
    }
}
