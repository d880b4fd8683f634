//! Answers what the operator's tool asks before it salvages files. The leader keeps no state for it.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::Response;

use crate::server::shared::{Master, read_many};
use gabion_state::salvage::lookup;

impl Master {
    /// Returns what the rows say about each chunk, and about the file that it was written for.
    ///
    /// # Errors
    /// [`ErrorCode::LimitExceeded`] if there are too many chunks; or a redirect to the leader.
    pub(in crate::server) async fn look_up_chunks(&self, chunks: Vec<(ChunkId, Ino)>) -> Result<Response, WireError> {
        if chunks.len() > BATCH_ROWS_MAX {
            let message = format!("cannot look up {} chunks: the limit is {BATCH_ROWS_MAX}", chunks.len());
            return Err(WireError::new(ErrorCode::LimitExceeded, message));
        }
        // Masters that were put back from an older copy may not have logged yet which ids they have forgotten.
        self.ensure_ids_unused().await?;
        read_many(self.view().await?, move |view| {
            let found = chunks.iter().map(|(chunk, owner)| lookup::chunk(view, *chunk, *owner));
            Ok(Response::ChunkLookups(found.collect::<Result<_, _>>()?))
        })
        .await
    }

    /// Returns the path of the inode `ino`, and its extents from the offset `from` on.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn look_up_inode(&self, ino: Ino, from: u64) -> Result<Response, WireError> {
        read_many(self.view().await?, move |view| {
            Ok(Response::KnownInode(lookup::inode(view, ino, from)?))
        })
        .await
    }
}
