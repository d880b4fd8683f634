//! Stripes and their shards.

use gabion_protocol::checksum;
use gabion_protocol::ids::ChunkId;

use super::{Loaded, Report};
use crate::store::key::{Chunk, ChunkRole, Phase, Stripe, StripeState};

impl Loaded {
    /// Checks that stripes and shards refer to each other.
    pub(super) fn check_erasure(&self, report: &mut Report) {
        for (id, chunk) in &self.chunks {
            let wrong = match &chunk.role {
                ChunkRole::Plain => None,
                ChunkRole::Striped(stripe) => self.stripe_defect(*id, chunk, stripe),
                ChunkRole::Shard { of, index } => {
                    let role = self.chunks.get(of).map(|whole| &whole.role);
                    let named = |stripe: &Stripe| stripe.shards.get(usize::from(*index)) == Some(&Some(*id));
                    let is_named = matches!(role, Some(ChunkRole::Striped(stripe)) if named(stripe));
                    (!is_named).then_some("is a shard, but belongs to no stripe")
                }
            };
            if let Some(what) = wrong {
                report.find(format!("chunk {id} {what}: {chunk:?}"));
            }
        }
    }

    /// Returns what is wrong with the stripe of the chunk `id`.
    fn stripe_defect(&self, id: ChunkId, chunk: &Chunk, stripe: &Stripe) -> Option<&'static str> {
        let (layout, scheme) = (stripe.layout, stripe.layout.scheme());
        let fits_state = match stripe.state {
            StripeState::Encoding => stripe.is_complete(),
            StripeState::Encoded => {
                stripe.is_complete() && chunk.kept().next().is_none() && chunk.wanted <= stripe.equivalent_replicas()
            }
            StripeState::Decoding => stripe.ids().count() >= scheme.data(),
        };
        if !fits_state || layout.length() != chunk.length || stripe.shards.len() != scheme.shards() {
            return Some("does not match its stripe");
        }
        let mut data = Vec::new();
        for (index, shard) in (0..).zip(&stripe.shards) {
            let (row, length) = (
                shard.and_then(|id| self.chunks.get(&id)),
                layout.shard_length(index.into()),
            );
            let is_right = |row: &Chunk| {
                let state = match stripe.state {
                    StripeState::Encoding => (Phase::Open, 0),
                    StripeState::Encoded | StripeState::Decoding => (Phase::Sealed, length),
                };
                row.role == ChunkRole::Shard { of: id, index } && row.wanted == 1 && (row.phase, row.length) == state
            };
            if shard.is_some() && !row.is_some_and(is_right) {
                return Some("has a shard that is missing or does not match the stripe");
            }
            let sealed = row.filter(|row| row.phase == Phase::Sealed);
            data.push((sealed.map(|row| row.crc), length));
        }
        let crc = checksum::joined(data.into_iter().take(scheme.data()));
        crc.is_some_and(|crc| crc != chunk.crc)
            .then_some("has a different CRC than its data shards")
    }
}
