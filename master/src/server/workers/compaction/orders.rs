//! The orders to build the large chunks of compactions.

use std::collections::BTreeSet;
use std::ops::Range;

use gabion_protocol::hint::{FileName, Hint, Origin, Position, WrittenRange};
use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::limits::{COMPACTIONS_PER_SERVER_MAX, MERGE_SOURCES_MAX};
use gabion_protocol::messages::master::{CompactOrder, CompactionInput, Order};
use gabion_protocol::path::FsPath;
use gabion_protocol::process::write_time_us;

use crate::server::access::{OrderAccess, Signer};
use gabion_plan::search::chunk_view;
use gabion_state::key::{Compaction, InputExtent, ReplicaState};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{compaction, read};

/// Returns the orders to build large chunks on a chunkserver, each with the small chunks to read, the chunkservers that have
/// them, and the tokens for that. The replicas in `built` need no order: their result was reported already.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub(in crate::server) fn compact_orders(
    rows: &dyn Rows,
    access: &OrderAccess,
    built: &BTreeSet<(ChunkId, ReplicaNumber)>,
) -> Result<Vec<Order>, RowsError> {
    let mut orders = Vec::new();
    for (id, row) in compaction::under_way(rows)? {
        if orders.len() < COMPACTIONS_PER_SERVER_MAX
            && let Some(order) = compact_order(rows, access, built, id, &row)?
        {
            orders.push(Order::CompactWithHint(order, hint(rows, id, &row)?));
        }
    }
    Ok(orders)
}

/// Returns the hint for the large chunk `id` of the compaction `row`.
fn hint(rows: &dyn Rows, id: ChunkId, row: &Compaction) -> Result<Hint, RowsError> {
    let path = read::path_of(rows, row.file)?.and_then(|path| FsPath::parse(&path).ok());
    let written = |range: Range<u64>| WrittenRange {
        offset: range.start,
        length: range.end - range.start,
        is_hole: false,
    };
    let ranges: Vec<_> = row.ranges().into_iter().map(written).collect();
    let origin = Origin {
        written_us: row.gathered.as_ref().map_or_else(write_time_us, |row| row.begun_us),
        replicas: read::chunk(rows, id)?.map_or(0, |chunk| chunk.wanted),
        position: match ranges.len() {
            1 => Position::Compaction,
            _ => Position::Gathered(ranges),
        },
        name: path.map(FileName::absolute),
    };
    Ok(origin.to_hint())
}

/// Returns the order to build a chunkserver's replica of the large chunk `id`; `None` if there is nothing to build.
fn compact_order(
    rows: &dyn Rows,
    access: &OrderAccess,
    built: &BTreeSet<(ChunkId, ReplicaNumber)>,
    id: ChunkId,
    row: &Compaction,
) -> Result<Option<CompactOrder>, RowsError> {
    let Some(chunk) = read::chunk(rows, id)? else {
        return Ok(None);
    };
    let ours = chunk.replica_on(access.target, ReplicaState::Copying);
    let Some(replica) = ours.filter(|number| !built.contains(&(id, *number))) else {
        return Ok(None);
    };
    let mut signer = access.signer(rows)?;
    let mut pieces = Vec::with_capacity(row.pieces.len());
    for piece in &row.pieces {
        let Some(piece) = compaction_input(rows, access, piece, &mut signer)? else {
            // The file has changed: this compaction is about to be abandoned.
            return Ok(None);
        };
        pieces.push(piece);
    }
    // The signer has also seen the replicas that were not chosen as sources.
    let tokens = pieces.iter().flat_map(|piece| &piece.sources);
    let sources: BTreeSet<ServerId> = tokens.map(|token| token.grant.server).collect();
    let mut accesses = signer.accesses();
    accesses.retain(|access| sources.contains(&access.server));
    Ok(Some(CompactOrder {
        chunk: id,
        generation: chunk.generation,
        replica,
        owner: row.file,
        file_offset: row.offset,
        pieces,
        accesses,
        hint: Hint::default(),
    }))
}

/// Returns an input of a compaction with the chunkservers to read it from: the building server itself if it has a replica,
/// then those with the fewest open streams.
fn compaction_input(
    rows: &dyn Rows,
    access: &OrderAccess,
    piece: &InputExtent,
    signer: &mut Signer<'_>,
) -> Result<Option<CompactionInput>, RowsError> {
    let Some(view) = chunk_view(rows, piece.chunk)? else {
        return Ok(None);
    };
    let mut sources = access.sources(&view, signer)?;
    sources.sort_by_key(|source| {
        let streams = open_streams(rows, access, source.server);
        (!source.healthy, source.server != access.target, streams)
    });
    let tokens = sources.into_iter().take(MERGE_SOURCES_MAX).map(|source| source.token);
    Ok(Some(CompactionInput {
        chunk: piece.chunk,
        chunk_length: view.chunk.length,
        chunk_crc: view.chunk.crc,
        offset: piece.chunk_offset,
        length: piece.length,
        crc: piece.crc,
        sources: tokens.collect(),
    }))
}

/// Returns the number of streams that a server has open.
fn open_streams(rows: &dyn Rows, access: &OrderAccess, server: ServerId) -> u32 {
    let row = read::server(rows, server).ok().flatten();
    let seen = row.and_then(|row| access.issuer.fleet.fleet.seen(server, row.incarnation));
    seen.map_or(u32::MAX, |seen| seen.load.streams)
}
