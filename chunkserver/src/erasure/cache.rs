//! Remembers what the masters have said about stripes, so that a sequence of reads costs them one request.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::messages::master::StripeInfo;
use gabion_protocol::{ChunkId, ErrorCode, WireError};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::masters::Masters;

/// The most stripes that are remembered. Each takes up to 16 KiB for the CRCs of its blocks.
const STRIPES_MAX: usize = 512;
/// The age at which the masters are asked again, because shards move and tokens expire.
const AGE_MAX: Duration = Duration::from_secs(10);

/// A stripe as the masters described it at one time.
#[derive(Debug)]
pub(super) struct KnownStripe {
    pub(super) info: StripeInfo,
    /// The writer's CRC of each block of the chunk, once they have been read from a footer and verified.
    pub(super) block_crcs: OnceCell<Arc<[u32]>>,
}

/// The latest description of a stripe, and when the masters were last asked. It stays locked while they are asked.
type Slot = tokio::sync::Mutex<Option<(Arc<KnownStripe>, Instant)>>;

/// The stripes that were used recently, by the id of the chunk or shard that was read.
#[derive(Debug)]
pub(super) struct StripeCache {
    masters: Masters,
    slots: Mutex<HashMap<ChunkId, Arc<Slot>>>,
}

impl StripeCache {
    pub(super) fn new(masters: Masters) -> Self {
        let slots = Mutex::default();
        Self { masters, slots }
    }

    /// Returns the stripe that `chunk` has or belongs to. If the caller has `failed` with one description, it gets a newer one if a
    /// master answers.
    ///
    /// # Errors
    /// [`ErrorCode::BadToken`] if the stripe no longer exists or this server has left it; [`ErrorCode::Unreachable`] if it is unknown
    /// and no master answers.
    pub(super) async fn get(
        &self,
        chunk: ChunkId,
        failed: Option<&Arc<KnownStripe>>,
    ) -> Result<Arc<KnownStripe>, WireError> {
        let slot = self.slot(chunk);
        let mut slot = slot.lock().await;
        if let Some((known, asked)) = &*slot
            && asked.elapsed() < AGE_MAX
            && !failed.is_some_and(|failed| Arc::ptr_eq(failed, known))
        {
            return Ok(Arc::clone(known));
        }
        let answer = self.masters.stripe(chunk).await;
        let old = slot.take().map(|(known, _)| known);
        let known = match answer {
            Ok(Some(info)) => {
                let block_crcs = OnceCell::new_with(old.and_then(|old| old.block_crcs.get().cloned()));
                Arc::new(KnownStripe {
                    info: *info,
                    block_crcs,
                })
            }
            Ok(None) => return Err(outdated(chunk, "it is no longer erasure-coded")),
            Err(error) if error.code == ErrorCode::WrongRole => {
                return Err(outdated(
                    chunk,
                    "this chunkserver no longer holds a shard of its stripe",
                ));
            }
            Err(error) => old.ok_or_else(|| WireError::new(ErrorCode::Unreachable, error.message))?,
        };
        *slot = Some((Arc::clone(&known), Instant::now()));
        Ok(known)
    }

    fn slot(&self, chunk: ChunkId) -> Arc<Slot> {
        let mut slots = self.slots.lock();
        if slots.len() >= STRIPES_MAX && !slots.contains_key(&chunk) {
            slots.clear();
        }
        Arc::clone(slots.entry(chunk).or_default())
    }
}

/// Returns the error that makes a reader ask the masters again.
fn outdated(chunk: ChunkId, why: &str) -> WireError {
    WireError::new(ErrorCode::BadToken, format!("cannot decode chunk {chunk}: {why}"))
        .help("ask a master for the chunk's current location")
}
