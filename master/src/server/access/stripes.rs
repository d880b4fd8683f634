//! Signs the tokens for reading erasure-coded chunks.
//!
//! Clients know nothing about stripes. An extent of an encoded chunk is returned as extents of its data shards, so a healthy read is
//! an ordinary read from one chunkserver. Each such extent also lists *proxies*: other servers of the stripe, which compute the bytes
//! on request. They are marked as unhealthy while a real replica is healthy, so a client turns to them only when it has to.

use gabion_protocol::erasure::PROXY;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::messages::master::{Extent, Replica, ShardInfo, StripeInfo};

use super::Signer;
use gabion_state::erasure::stripes::StripeRows;
use gabion_state::key::Chunk;
use gabion_state::read::FileExtent;
use gabion_state::rows::RowsError;

impl Signer<'_> {
    /// Returns an extent of a file as clients get it, in several parts if it spans shards. Parts that end before the file offset
    /// `from` are left out.
    pub(super) fn extents(&mut self, found: &FileExtent, from: u64) -> Result<Vec<Extent>, RowsError> {
        let FileExtent { offset, extent, .. } = *found;
        let part = |id, chunk: &Chunk, replicas| Extent {
            offset,
            length: extent.length,
            chunk: id,
            chunk_offset: extent.chunk_offset,
            chunk_length: chunk.length,
            chunk_crc: chunk.crc,
            generation: chunk.generation,
            replicas,
        };
        let rows = StripeRows::committed(self.rows, extent.chunk, &found.chunk)?;
        // Once a chunk has replicas again they are read, because after a restore its shards may be long gone.
        let Some(rows) = rows
            .as_ref()
            .filter(|rows| rows.stripe.is_complete() && found.chunk.live() == 0)
        else {
            let mut replicas = self.replicas_of(extent.chunk, &found.chunk, &found.damaged)?;
            if let Some(rows) = &rows {
                self.add_proxies(&mut replicas, (extent.chunk, &found.chunk), rows)?;
            }
            return Ok(vec![part(extent.chunk, &found.chunk, replicas)]);
        };
        let (mut parts, mut next) = (Vec::new(), offset);
        for (index, range) in rows
            .stripe
            .layout
            .parts(extent.chunk_offset..extent.chunk_offset + extent.length)
        {
            let (shard, offset, length) = (&rows.shards[index], next, range.end - range.start);
            next += length;
            if next <= from {
                continue;
            }
            let mut replicas = self.replicas_of(shard.id, &shard.chunk, &shard.reported)?;
            self.add_proxies(&mut replicas, (shard.id, &shard.chunk), rows)?;
            parts.push(Extent {
                offset,
                length,
                chunk_offset: range.start,
                ..part(shard.id, &shard.chunk, replicas)
            });
        }
        Ok(parts)
    }

    /// Adds proxies to the `replicas` of an encoded chunk or of one of its shards. There are enough for one server to be left after
    /// as many failures as the stripe survives.
    pub(super) fn add_proxies(
        &mut self,
        replicas: &mut Vec<Replica>,
        (id, chunk): (ChunkId, &Chunk),
        rows: &StripeRows,
    ) -> Result<(), RowsError> {
        let has_healthy = replicas.iter().any(|replica| replica.healthy);
        let wanted = rows.scheme().parity() + usize::from(replicas.is_empty());
        // Each shard begins with the server of the next one, which spreads the work.
        let first = rows.shards.iter().position(|shard| shard.id == id).unwrap_or(0);
        let shards = rows.shards.iter().cycle().skip(first).take(rows.shards.len());
        let mut proxies: Vec<Replica> = Vec::new();
        // The server of a damaged shard can decode too, but its disk may be failing.
        let intact = shards
            .clone()
            .flat_map(|shard| shard.intact())
            .map(|replica| replica.server);
        for server in intact.chain(shards.flat_map(|shard| shard.damaged.iter().copied())) {
            if proxies.iter().filter(|proxy| proxy.healthy).count() == wanted {
                break;
            }
            if replicas.iter().chain(&proxies).all(|listed| listed.server != server) {
                proxies.extend(self.readable(id, chunk, (server, PROXY))?);
            }
        }
        proxies.sort_by_key(|proxy| !proxy.healthy);
        replicas.extend(proxies.into_iter().take(wanted).map(|proxy| Replica {
            healthy: proxy.healthy && !has_healthy,
            ..proxy
        }));
        replicas.sort_by_key(|replica| !replica.healthy);
        Ok(())
    }

    /// Returns a stripe with the tokens to read its shards.
    pub(in crate::server) fn stripe(&mut self, rows: &StripeRows) -> Result<StripeInfo, RowsError> {
        let mut shards = vec![None; rows.scheme().shards()];
        for shard in &rows.shards {
            shards[shard.index] = Some(ShardInfo {
                chunk: shard.id,
                crc: shard.chunk.crc,
                replicas: self.replicas_of(shard.id, &shard.chunk, &shard.reported)?,
            });
        }
        let mut servers = self.accesses();
        let replicas = || shards.iter().flatten().flat_map(|shard| &shard.replicas);
        servers.retain(|access| replicas().any(|replica| replica.server == access.server));
        Ok(StripeInfo {
            chunk: rows.id,
            crc: rows.chunk.crc,
            layout: rows.stripe.layout,
            state: rows.stripe.state,
            shards,
            servers,
        })
    }
}
