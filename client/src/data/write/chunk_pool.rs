//! Chunks that are granted ahead for small files, so that such a file costs one round trip of data and one command.
//!
//! A client that writes one small file requests one chunk. Each time a chunk pool is used up, the next one is twice as
//! large, up to what one command grants: a client that writes thousands of files requests chunks rarely, and none gets
//! many in vain. The next pool is requested before the last chunk is taken, and several at once if many writers use them
//! up faster than the masters answer. Chunks that are not used within a while are given back.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::join_all;
use gabion_protocol::hint::{FileName, Origin, Position};
use gabion_protocol::ids::{Ino, UploadGeneration};
use gabion_protocol::limits::GRANT_CHUNKS_MAX;
use gabion_protocol::messages::master::{
    Change, ChangeOptions, EditAction, FileChange, Metadata, Op, PlacementRequest, RecordPosition, Replica, Response,
    Seal, SealedChunk, SharedChunk, UploadOptions,
};
use gabion_protocol::{ErrorCode, FsPath};

use super::attempts::Attempts;
use super::chain::Chain;
use super::chunk::{push_record, push_small};
use super::packet::Packet;
use super::upload::{self, Needs, appeared};
use crate::Error;
use crate::base::error::unexpected_from_master;
use crate::data::edit::{edit, metadata};
use crate::data::state::{ChunkPool, ClientState, PooledChunk, ReadyChunks};
use crate::policy::placement;

impl ReadyChunks {
    /// Returns a chunk to write a small file to.
    async fn take_or_fetch(self: &Arc<Self>, client: &Arc<ClientState>, replicas: u8) -> Result<PooledChunk, Error> {
        if let Some(item) = self.take(&client.servers) {
            if self.is_low() {
                self.fetch_ahead(client, replicas);
            }
            return Ok(item);
        }
        let _turn = self.fetching.lock().await;
        if let Some(item) = self.take(&client.servers) {
            return Ok(item);
        }
        let mut items = self.fetch(client, replicas).await?;
        let first = items.pop_front().ok_or_else(unexpected_from_master)?;
        self.add(items);
        Ok(first)
    }

    fn fetch_ahead(self: &Arc<Self>, client: &Arc<ClientState>, replicas: u8) {
        let (ready, client) = (Arc::clone(self), Arc::clone(client));
        tokio::spawn(async move {
            let Ok(_turn) = ready.fetching.try_lock() else {
                return;
            };
            if !ready.is_low() {
                return;
            }
            match ready.fetch(&client, replicas).await {
                Ok(items) => ready.add(items),
                // The task that needs a chunk requests it again, and reports the error.
                Err(error) => tracing::debug!(%error, "failed to refill the pool of preallocated chunks"),
            }
        });
    }

    /// Returns the chunks of one or several new pools. Fails if none is granted.
    async fn fetch(&self, client: &Arc<ClientState>, replicas: u8) -> Result<VecDeque<PooledChunk>, Error> {
        let (chunks, avoided) = (self.next_request(), client.servers.avoided_servers());
        let open = |_| Self::open_pool(client, replicas, chunks.min(GRANT_CHUNKS_MAX));
        let pools = join_all((0..chunks.div_ceil(GRANT_CHUNKS_MAX)).map(open)).await;
        if let Some(Err(error)) = pools.first().filter(|_| pools.iter().all(Result::is_err)) {
            return Err(error.clone());
        }
        self.granted(chunks);
        let mut items: VecDeque<_> = pools.into_iter().flatten().flatten().collect();
        items.iter_mut().for_each(|item| item.avoided.clone_from(&avoided));
        Ok(items)
    }

    async fn open_pool(client: &Arc<ClientState>, replicas: u8, chunks: usize) -> Result<VecDeque<PooledChunk>, Error> {
        let session = client.masters.session().await?;
        let needs = Needs {
            replicas,
            chunk_bytes: session.defaults().chunk_bytes,
        };
        let open = |avoid| Op::OpenChunkPool {
            replicas: Some(replicas),
            placements: PlacementRequest {
                chunks: chunks as u8,
                avoid,
            },
        };
        let Response::Upload {
            upload: ino,
            generation,
            chunk_bytes,
            chunks: mut grants,
            servers,
            ..
        } = upload::place(client, &session, needs, open).await?
        else {
            return Err(unexpected_from_master().into());
        };
        client.servers.learn(servers);
        // All pools on the same servers then have the same chain, whoever holds them, and their files travel together.
        for grant in &mut grants {
            let key = placement::key_of_servers(grant.replicas.iter().map(|replica| replica.server));
            let order = |replica: &Replica| placement::chain_order(key, replica.server);
            grant.replicas.sort_by_key(order);
        }
        let (masters, leases) = (&client.masters, &client.upload_leases);
        Ok(ChunkPool::open(
            masters,
            leases,
            (ino, generation),
            session,
            chunk_bytes,
            grants,
        ))
    }
}

/// Writes a file that consists of one small packet, and returns it. Salvage gives it the name `hinted`.
pub(super) async fn put_file(
    client: &Arc<ClientState>,
    (path, hinted): (&FsPath, &FsPath),
    options: &UploadOptions,
    packet: &Packet,
    change: ChangeOptions,
) -> Result<Metadata, Error> {
    let session = client.masters.session().await?;
    let replicas = options.replicas.unwrap_or_else(|| session.defaults().replicas);
    let origin = Origin {
        written_us: client.masters.write_clock.next_us(),
        replicas,
        position: Position::Upload {
            length: Some(packet.bytes.len() as u64),
        },
        name: Some(FileName::absolute(hinted.clone())),
    };
    let ready = client.chunk_pools.of(replicas);
    let mut is_again = false;
    loop {
        let (item, seal) = write_small_chunk(client, &ready, &origin, None, packet).await?;
        let (upload, generation) = (item.pool.ino, item.pool.generation);
        let action = EditAction::CreateFile {
            options: options.clone(),
            chunk: Some(SealedChunk {
                upload,
                generation,
                seal,
            }),
        };
        let op = edit(Ino::ROOT, path, action, change.clone());
        match item.pool.used(&client.masters, op).await {
            // The lease of the pool has ended, as after a long sleep. Nothing has appeared, and the bytes are still
            // here.
            Err(error) if error.code == ErrorCode::Fenced && !is_again => {
                is_again = true;
                ready.clear();
            }
            Err(error) if error.code == ErrorCode::OutcomeUnknown => {
                return appeared(client, item.file).await.ok_or_else(|| error.into());
            }
            put => {
                let file = metadata(put?)?;
                if options.replicas.is_none() {
                    session.learn_replicas(file.entry.replicas);
                }
                return Ok(file);
            }
        }
    }
}

/// Writes a small packet to a chunk, and puts it into an existing file with the command that `op` creates.
pub(super) async fn put_into(
    client: &Arc<ClientState>,
    file: Ino,
    origin: &Origin,
    packet: &Packet,
    op: impl Fn(Ino, UploadGeneration, Seal) -> Op,
) -> Result<Response, Error> {
    let ready = client.chunk_pools.of(origin.replicas);
    let mut is_again = false;
    loop {
        let (item, seal) = write_small_chunk(client, &ready, origin, Some(file), packet).await?;
        let op = op(item.pool.ino, item.pool.generation, seal);
        match item.pool.used(&client.masters, op).await {
            // As in `put_file`. Other reasons for this error, such as a lost write lease, fail the second attempt as
            // well.
            Err(error) if error.code == ErrorCode::Fenced && !is_again => {
                is_again = true;
                ready.clear();
            }
            answer => return Ok(answer?),
        }
    }
}

/// Appends a small packet to a file to which others may append at the same time.
///
/// The first chunkserver puts records that arrive together into the chunk of one of their writers, and sends all of
/// them to the masters in one batch. So an append costs each writer one message, and all of them together one chunk and
/// one log entry. Writers of one file begin with the same chunkserver of a chain, to meet there. If that fails, the
/// same command is sent to the masters directly: it runs once.
pub(super) async fn append(
    client: &Arc<ClientState>,
    (file, lease): (Ino, Option<u64>),
    origin: &Origin,
    packet: &Packet,
) -> Result<Response, Error> {
    let ready = client.chunk_pools.of(origin.replicas);
    let (length, crc) = packet.sum();
    client.bandwidth.enqueue(length).wait().await;
    let turn = client.masters.record_turn().await?;
    let order = client.masters.sign(&turn, (file, lease), length, crc);
    let mut item = ready.take_or_fetch(client, origin.replicas).await?;
    item.grant
        .replicas
        .sort_by_key(|replica| placement::chain_order(file.0, replica.server));
    client.servers.arrange(&mut item.grant, origin.replicas);
    let chain = Chain::new(client, (file, origin), item.pool.chunk_bytes, &item.grant);
    let pool = (item.pool.ino, item.pool.generation);
    let failure = match push_record(&chain, pool, order, packet).await {
        Ok((chunk, RecordPosition { offset, length })) => {
            turn.ran();
            if chunk == item.grant.chunk {
                item.pool.count_used();
            } else {
                ready.give_back(item);
            }
            return Ok(Response::Spliced { offset, length });
        }
        Err(failure) => failure,
    };
    // The command may have run all the same. In that case only an answer of the masters can show that it did not; an
    // error while the bytes are written to another chunk cannot.
    if matches!(
        failure.error.code,
        ErrorCode::Fenced
            | ErrorCode::Timeout
            | ErrorCode::Unreachable
            | ErrorCode::Protocol
            | ErrorCode::OutcomeUnknown
    ) {
        turn.doubt();
    }
    let own = async {
        Attempts::new(client).failed(&chain, failure, 0).await?;
        write_small_chunk(client, &ready, origin, Some(file), packet).await
    };
    let stored: Result<_, Error> = own.await;
    let (item, seal) = stored.map_err(|error| turn.final_error(error.into_details()))?;
    let what = Change::AppendShared {
        chunk: SharedChunk {
            stock: item.pool.ino,
            generation: item.pool.generation,
            seal,
        },
        from: 0,
        length,
        crc,
    };
    let op = Op::ChangeFile(FileChange { file, lease, what });
    let answer = client.masters.command_as(&turn, op, client.config.wait).await?;
    item.pool.count_used();
    Ok(answer)
}

/// Writes a small packet to ready chunks until a whole chain has stored it. Chunkservers are told that the chunk
/// belongs to `file`, or to the file that the chunk can become.
pub(super) async fn write_small_chunk(
    client: &Arc<ClientState>,
    ready: &Arc<ReadyChunks>,
    origin: &Origin,
    file: Option<Ino>,
    packet: &Packet,
) -> Result<(PooledChunk, Seal), Error> {
    let mut attempts = Attempts::new(client);
    loop {
        client.bandwidth.enqueue(packet.bytes.len() as u64).wait().await;
        let mut item = ready.take_or_fetch(client, origin.replicas).await?;
        client.servers.arrange(&mut item.grant, origin.replicas);
        let owner = file.unwrap_or(item.file);
        let chain = Chain::new(client, (owner, origin), item.pool.chunk_bytes, &item.grant);
        let failure = match push_small(&chain, packet).await {
            Ok(seal) => return Ok((item, seal)),
            Err(failure) => failure,
        };
        let is_stale = failure.error.code == ErrorCode::BadToken;
        attempts.failed(&chain, failure, 0).await?;
        if is_stale {
            ready.clear();
        }
    }
}
