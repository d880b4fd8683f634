//! Invariant: the space that chunks take, and the bytes that chunkservers write, stay proportional to what programs have written.

use gabion_simulated_kernel::disk;

use super::state::Tree;
use crate::cluster;
use crate::data::replicas::Rows;
use crate::known::{self, Breach};

const REPLICAS: u64 = 3;
/// The replicas, and up to three more generations of them from compaction, encoding and decoding.
const FACTOR: u64 = 4 * REPLICAS;
/// Indexes, and the padding of small chunks to whole blocks.
const WRITE_OVERHEAD: u64 = 2 << 20;

/// The counts at the time when the repairs had ended.
pub(super) struct Meter {
    /// The bytes that the chunkservers had written, without zeros.
    written: u64,
    /// The bytes that programs had written, and that were no longer in the tree. They justify no further writes.
    obsolete: u64,
    /// The conversions that had ended. Each later one may write all data again, including old versions.
    conversions: u64,
}

/// Returns the bytes that the chunkservers have written, without the zeros that their logs write ahead. The log's own tests limit those.
fn written() -> u64 {
    let dirs = cluster::chunkservers().into_iter().map(cluster::dir);
    dirs.map(|dir| disk::written_bytes(&dir) - disk::written_zeros(&dir))
        .sum()
}

impl Meter {
    pub(super) fn start(tree: &Tree) -> Self {
        Self {
            written: written(),
            obsolete: tree.written.saturating_sub(tree.image.bytes()),
            // The last encoding and the last move between classes may still be in progress.
            conversions: tree.conversions.saturating_sub(2),
        }
    }

    pub(super) async fn check(self, tree: &Tree) {
        let stored: u64 = Rows::read()
            .await
            .chunks
            .values()
            .map(|chunk| chunk.length * chunk.live() as u64)
            .sum();
        let (written, changed) = (written() - self.written, tree.written);
        tracing::info!(changed, stored, written, "tree: the space was measured");
        let converted = (tree.conversions - self.conversions) * REPLICAS * changed;
        if stored > FACTOR * changed || written > FACTOR * (changed - self.obsolete) + converted + WRITE_OVERHEAD {
            let details = format!(
                "the chunkservers store {stored} bytes and have written {written}, for {changed} bytes of changes"
            );
            known::report(Breach::Waste, &tree.settings, details);
        }
    }
}
