//! Asks the masters for the stripes of the shards that a simulated chunkserver is to decode. As on a real one, this does not delay
//! its heartbeats.

use std::collections::BTreeMap;

use gabion_protocol::messages::master::{Call, Freshness, Query, Response, StripeInfo};
use gabion_protocol::net::Connection;
use gabion_protocol::{ChunkId, WireError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::session::TIMEOUT;
use crate::fleet::caller::{ask_once, unexpected};

/// The stripe of a shard, if it still has one.
type Answer = Option<Box<StripeInfo>>;

/// The stripes of the shards that a server is to decode.
#[derive(Default)]
pub(super) struct Stripes {
    /// `None` for a shard that has not been asked for yet.
    of_shards: Mutex<BTreeMap<ChunkId, Option<Answer>>>,
    wanted: Notify,
}

impl Stripes {
    /// Returns the masters' answer about the stripe of `shard`, or has them asked for it.
    pub(super) fn take(&self, shard: ChunkId) -> Option<Answer> {
        let mut of_shards = self.of_shards.lock();
        let answer = of_shards.remove(&shard).flatten();
        if answer.is_none() {
            of_shards.insert(shard, None);
            self.wanted.notify_one();
        }
        answer
    }

    /// Asks for the stripes that are wanted. It never returns.
    pub(super) async fn fetch(&self, connection: &Connection) {
        loop {
            self.wanted.notified().await;
            let unknown = |(shard, answer): (&ChunkId, &Option<_>)| answer.is_none().then_some(*shard);
            let shards = Vec::from_iter(self.of_shards.lock().iter().filter_map(unknown));
            for shard in shards {
                // After a failure, the next order asks again.
                let answer = stripe_of(connection, shard).await.ok();
                self.of_shards.lock().insert(shard, answer);
            }
        }
    }
}

/// Asks a master for the stripe of `chunk`.
async fn stripe_of(connection: &Connection, chunk: ChunkId) -> Result<Answer, WireError> {
    let (query, freshness) = (Query::Stripe { chunk }, Freshness::Stale);
    match ask_once(connection, &Call::query(query, freshness), TIMEOUT).await? {
        Response::Stripe(stripe) => Ok(stripe),
        other => Err(unexpected(&other)),
    }
}
