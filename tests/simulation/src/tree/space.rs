//! Invariant: the space that chunks take, and the bytes that chunkservers write, stay proportional to what programs have written.

use gabion_simulated_kernel::disk;

use super::state::Tree;
use crate::cluster;
use crate::data::replicas::Rows;
use crate::known::{self, Breach};

/// Three replicas, and up to three more generations of them from compaction, encoding and decoding.
const FACTOR: u64 = 12;
/// Indexes, and the padding of small chunks to whole blocks.
const WRITE_OVERHEAD: u64 = 2 << 20;

/// The fact that the operator has asked for replicas to change their class. That also moves old versions.
pub(super) const STORAGE_POLICY: &str = "a storage policy was set";

/// The counts at the time when the repairs had ended.
pub(super) struct Meter {
    /// The bytes that the chunkservers had written.
    written: u64,
    /// The bytes that programs had written, and that were no longer in the tree. They justify no further writes.
    obsolete: u64,
}

fn written() -> u64 {
    cluster::chunkservers()
        .into_iter()
        .map(|server| disk::written_bytes(&cluster::dir(server)))
        .sum()
}

impl Meter {
    pub(super) fn start(tree: &Tree) -> Self {
        Self {
            written: written(),
            obsolete: tree.written.saturating_sub(tree.image.bytes()),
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
        // After the faults, a replica may still move for the earlier policy, and then for the last one.
        let moved = if tree.settings.contains(STORAGE_POLICY) {
            2 * stored
        } else {
            0
        };
        if stored > FACTOR * changed || written > FACTOR * (changed - self.obsolete) + moved + WRITE_OVERHEAD {
            let details = format!(
                "the chunkservers store {stored} bytes and have written {written}, for {changed} bytes of changes"
            );
            known::report(Breach::Waste, &tree.settings, details);
        }
    }
}
