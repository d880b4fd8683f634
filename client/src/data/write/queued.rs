//! Stores changes that a mount has queued: their small chunks travel together, and one command applies all of them.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, OptionFuture, try_join_all};
use gabion_protocol::hint::Origin;
use gabion_protocol::messages::master::{Actor, EditAction, Op, QueuedMutation, SealedChunk, WriteBack};
use gabion_protocol::{ErrorCode, WireError};

use super::chunk_pool::write_small_chunk;
use super::target::packets_of;
use crate::Error;
use crate::connections::masters::for_actors;
use crate::data::state::ClientState;

/// A change in the queue of a mount.
#[derive(Debug, Clone)]
pub struct QueuedChange {
    /// The change. If it is a write, it has no chunk yet.
    pub mutation: QueuedMutation,
    /// The bytes of that chunk, at most [`gabion_protocol::limits::SMALL_CHUNK_BYTES`], and the hint to store with them.
    pub content: Option<(Bytes, Origin)>,
    /// The program that has made the change, if the change may put something into the trash.
    pub actor: Option<Actor>,
}

/// Returns the actor of each change, up to the last one that differs from its predecessor. A change without one repeats another.
fn actors_of(changes: &[QueuedChange]) -> Vec<Actor> {
    let Some(mut last) = changes.iter().find_map(|change| change.actor) else {
        return Vec::new();
    };
    let mut actors = Vec::from_iter(changes.iter().map(|change| {
        last = change.actor.unwrap_or(last);
        last
    }));
    actors.truncate(actors.iter().rposition(|actor| *actor != last).map_or(1, |at| at + 2));
    actors
}

/// Stores `changes`, which follow the `first` ones of the holder that `client` is fenced by.
pub(crate) fn store_queued<'a>(
    client: &'a Arc<ClientState>,
    first: u64,
    changes: &'a [QueuedChange],
) -> BoxFuture<'a, Result<(), Error>> {
    let push = move |change: &'a QueuedChange| async move {
        let content = change.content.as_ref();
        let packet = content.and_then(|(bytes, origin)| Some((packets_of(vec![bytes.clone()]).next()?, origin)));
        let pushing = packet.map(|(packet, origin)| async move {
            let (ready, file) = (
                client.chunk_pools.of(origin.replicas),
                change.mutation.mutation.edit.base,
            );
            write_small_chunk(client, &ready, origin, Some(file), &packet).await
        });
        OptionFuture::from(pushing).await.transpose()
    };
    // The next attempt needs new chunks, because these and the other ready ones may belong to a lease or session that has ended.
    let start_afresh = move |error: WireError| {
        let origins = changes.iter().filter_map(|change| change.content.as_ref());
        origins.for_each(|(_, origin)| client.chunk_pools.of(origin.replicas).clear());
        Error::from(error)
    };
    Box::pin(async move {
        let chunks = try_join_all(changes.iter().map(push)).await?;
        let session = client.masters.session().await?;
        let mut mutations: Vec<_> = changes.iter().map(|change| change.mutation.clone()).collect();
        for (queued, chunk) in mutations.iter_mut().zip(&chunks) {
            if let (EditAction::Write(write), Some((item, seal))) = (&mut queued.mutation.edit.action, chunk) {
                if !item.pool.belongs_to(&session) {
                    let message = "the session with the masters has changed during the write";
                    return Err(start_afresh(WireError::new(ErrorCode::Fenced, message)));
                }
                write.chunk = Some(SealedChunk {
                    upload: item.pool.ino,
                    generation: item.pool.generation,
                    seal: seal.clone(),
                });
            }
        }
        let store = Op::WriteBack(WriteBack::Store { first, mutations });
        let storing = for_actors(actors_of(changes), client.masters.command_in(&session, store));
        storing.await.map_err(start_afresh)?;
        chunks.iter().flatten().for_each(|(item, _)| item.pool.count_used());
        Ok(())
    })
}
