//! Asks the masters where the shards of a stripe are.

use futures_util::future::select_ok;
use gabion_protocol::messages::master::{Call, Freshness, Query, Response, StripeInfo};
use gabion_protocol::{ChunkId, ErrorCode, WireError};

use super::handle::{ANSWER, Masters, ask, unexpected};

impl Masters {
    /// Returns the stripe that `chunk` has or belongs to, if there is one. Without a leader any master may answer, because files
    /// stay readable then. An outdated answer is harmless, since everything that is read is checked against its CRCs.
    ///
    /// # Errors
    /// [`WireError`] if no master answers, or if this server takes no part in the stripe.
    pub(crate) async fn stripe(&self, chunk: ChunkId) -> Result<Option<Box<StripeInfo>>, WireError> {
        match self.ask_for_stripe(chunk, Freshness::Linearizable).await {
            Ok(stripe) => Ok(stripe),
            Err(_) => self.ask_for_stripe(chunk, Freshness::Stale).await,
        }
    }

    /// Asks all masters at once, so that one that hangs does not delay a client.
    async fn ask_for_stripe(&self, chunk: ChunkId, freshness: Freshness) -> Result<Option<Box<StripeInfo>>, WireError> {
        let connections: Vec<_> = self.0.connections.lock().values().cloned().collect();
        if connections.is_empty() {
            let message = format!("cannot look up the stripe of chunk {chunk}: no master is responding");
            return Err(WireError::new(ErrorCode::NoLeader, message));
        }
        let query = Query::Stripe { chunk };
        let request = &Call::query(query, freshness);
        let answers = connections.iter().map(|connection| {
            Box::pin(async move {
                match ask(connection, request, ANSWER).await? {
                    Response::Stripe(stripe) => Ok(stripe),
                    _ => Err(unexpected(connection)),
                }
            })
        });
        let first = select_ok(answers);
        first.await.map(|(stripe, _)| stripe)
    }
}
