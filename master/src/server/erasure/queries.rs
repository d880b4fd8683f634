//! Tells chunkservers and tools where the shards of a stripe are.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{ChunkId, SessionId};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::Response;

use crate::server::access::Signer;
use crate::server::shared::{Master, read_view};
use gabion_raft::store::state_db::View;
use gabion_state::erasure::stripes::StripeRows;
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

impl Master {
    /// Returns the committed stripe that `chunk` has or belongs to, with tokens for its shards.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] for a chunkserver that takes no part in the stripe. Otherwise one compromised server could read all
    /// encoded files.
    pub(in crate::server) async fn stripe(
        &self,
        asker: &Identity,
        view: View,
        chunk: ChunkId,
    ) -> Result<Response, WireError> {
        let issuer = self.issuer(asker);
        read_view(view, move |view| {
            let rows = match read::chunk(view, chunk)? {
                Some(row) => StripeRows::committed(view, chunk, &row)?,
                None => None,
            };
            let Some(rows) = rows else {
                return Ok(Response::Stripe(None));
            };
            let asker = &issuer.asker;
            if asker.role == Role::Chunkserver && !takes_part(view, &rows, asker.name_and_root().0)? {
                let message = format!("{asker} is not allowed to read the stripe of chunk {}", rows.id);
                return Err(WireError::new(ErrorCode::WrongRole, message).why("it holds no shard of that stripe"));
            }
            // The session in a token to read is not checked.
            let session = SessionId {
                opened: read::now(view)?,
                random: 0,
            };
            let info = Signer::new(&issuer, view, session)?.stripe(&rows)?;
            Ok(Response::Stripe(Some(Box::new(info))))
        })
        .await
    }
}

/// Returns whether the chunkserver `name` holds or makes a shard of `stripe`, or a replica of its chunk.
fn takes_part(rows: &dyn Rows, stripe: &StripeRows, name: &str) -> Result<bool, RowsError> {
    let chunks = stripe.shards.iter().map(|shard| &shard.chunk).chain([&stripe.chunk]);
    for replica in chunks.flat_map(|chunk| chunk.kept()) {
        if read::server(rows, replica.server)?.is_some_and(|row| row.name == name && !row.retired) {
            return Ok(true);
        }
    }
    Ok(false)
}
