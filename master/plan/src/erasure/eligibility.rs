//! Decides whether a chunk should be encoded, and counts the bytes of a tree by that decision.

use gabion_protocol::erasure::Layout;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::ErasureUsage;

use super::placement::Racks;
use gabion_state::key::{Chunk, ChunkRole, ErasurePolicy, Extent, StripeState};
use gabion_state::policies::walk::{FileFacts, Visitor};
use gabion_state::rows::RowsError;

/// A stripe must save at least one part in this many of the space that the replicas take. Less is not worth slower repairs.
const SAVING_SHARE: u64 = 5;

/// Why a chunk is not encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Skip {
    /// No policy applies to its file.
    NoPolicy,
    /// Its replicas survive more failures than the scheme would.
    ManyReplicas,
    /// It would have fewer data shards than parity shards.
    TooSmall,
    /// A stripe would save too little space.
    LittleSaving,
    /// Its file has changed too recently.
    Recent,
}

/// Returns whether `file` has been unchanged for as long as its policy demands. `wall_ms` is the present time.
#[must_use]
pub fn has_rested(file: &FileFacts<ErasurePolicy>, wall_ms: i64) -> bool {
    let age_ms = u64::try_from(wall_ms.saturating_sub(file.changed_ms)).unwrap_or(0);
    file.policy.is_some_and(|(_, policy)| age_ms >= policy.after_ms)
}

/// Returns the layout in which `chunk` of `file` should be encoded.
///
/// # Errors
/// The reason why it should keep its replicas. A lasting reason takes precedence over [`Skip::Recent`].
pub fn layout(file: &FileFacts<ErasurePolicy>, chunk: &Chunk, wall_ms: i64) -> Result<Layout, Skip> {
    let (_, policy) = file.policy.ok_or(Skip::NoPolicy)?;
    // A chunk that several files share wants the highest number of replicas that any of them has asked for.
    if chunk.wanted.max(file.content.replicas) > policy.scheme.equivalent_replicas() {
        return Err(Skip::ManyReplicas);
    }
    let layout = Layout::new(policy.scheme, chunk.length).ok_or(Skip::TooSmall)?;
    if layout.saved_bytes(chunk.wanted) * SAVING_SHARE < chunk.length * u64::from(chunk.wanted) {
        return Err(Skip::LittleSaving);
    }
    has_rested(file, wall_ms).then_some(layout).ok_or(Skip::Recent)
}

/// Counts the bytes of files by how they are stored.
#[derive(Debug)]
pub struct Survey {
    racks: Racks,
    wall_ms: i64,
    /// The counts so far.
    pub usage: ErasureUsage,
    /// If this is not `None`, the chunks that have a stripe and are not being decoded are collected here, as many as fit one command.
    pub to_decode: Option<Vec<ChunkId>>,
}

impl Survey {
    /// Returns an empty survey. `racks` are the chunkservers that can take shards at the time `wall_ms`.
    #[must_use]
    pub fn new(racks: Racks, wall_ms: i64) -> Self {
        Self {
            racks,
            wall_ms,
            usage: ErasureUsage::default(),
            to_decode: None,
        }
    }
}

impl Visitor<ErasurePolicy> for Survey {
    fn visit(&mut self, file: &FileFacts<ErasurePolicy>, extent: &Extent, chunk: &Chunk) -> Result<bool, RowsError> {
        if let Some(ids) = &mut self.to_decode
            && (chunk.is_encoded() || chunk.encoding().is_some())
        {
            if ids.len() == BATCH_ROWS_MAX {
                return Ok(false);
            }
            ids.push(extent.chunk);
        }
        let usage = &mut self.usage;
        let ignores_racks = file.policy.is_some_and(|(_, policy)| policy.ignores_racks);
        let count = match &chunk.role {
            ChunkRole::Striped(stripe) => match stripe.state {
                StripeState::Encoding => &mut usage.queued,
                StripeState::Decoding => &mut usage.decoding,
                StripeState::Encoded => {
                    usage.saved += file.share(chunk, stripe.layout.saved_bytes(chunk.wanted));
                    &mut usage.encoded
                }
            },
            ChunkRole::Plain | ChunkRole::Shard { .. } => match layout(file, chunk, self.wall_ms) {
                Ok(layout) if self.racks.fits(layout.scheme(), ignores_racks) => &mut usage.queued,
                Ok(_) => &mut usage.too_few_servers,
                Err(Skip::NoPolicy) => &mut usage.no_policy,
                Err(Skip::ManyReplicas) => &mut usage.many_replicas,
                Err(Skip::TooSmall) => &mut usage.too_small,
                Err(Skip::LittleSaving) => &mut usage.little_saving,
                Err(Skip::Recent) => &mut usage.recent,
            },
        };
        *count += extent.length;
        Ok(true)
    }
}
