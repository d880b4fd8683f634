//! Counts the bytes of a tree by class.

use gabion_protocol::StorageClass::{Hdd, Ssd};
use gabion_protocol::StoragePolicy;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::StorageUsage;

use super::view::ClassView;
use super::wishes::for_each_part;
use gabion_state::key::{Chunk, Extent, ReplicaState};
use gabion_state::policies::walk::{FileFacts, Visitor};
use gabion_state::rows::{Rows, RowsError};

/// Returns a visitor that adds the files to `usage`, as of the time `wall_ms`.
pub fn survey<'a>(
    rows: &'a dyn Rows,
    classes: &'a ClassView,
    wall_ms: i64,
    usage: &'a mut StorageUsage,
) -> impl Visitor<StoragePolicy> + 'a {
    Survey {
        rows,
        classes,
        wall_ms,
        usage,
    }
}

struct Survey<'a> {
    rows: &'a dyn Rows,
    classes: &'a ClassView,
    wall_ms: i64,
    usage: &'a mut StorageUsage,
}

impl Visitor<StoragePolicy> for Survey<'_> {
    fn visit(&mut self, file: &FileFacts<StoragePolicy>, extent: &Extent, chunk: &Chunk) -> Result<bool, RowsError> {
        for_each_part(
            self.rows,
            (file, self.wall_ms),
            (extent.chunk, chunk),
            |id, part, wish| {
                let is_kept_for_another = chunk.references > 1 && self.classes.wanted(id) == Ssd;
                for replica in part.replicas_in(ReplicaState::Live) {
                    let count = match (self.classes.actual(replica.server, id), wish) {
                        _ if part.length <= SMALL_CHUNK_BYTES => &mut self.usage.small,
                        (None, _) => &mut self.usage.unknown,
                        (Some(Hdd), Some(Ssd)) => &mut self.usage.to_ssd,
                        (Some(Ssd), Some(Hdd)) if !is_kept_for_another => &mut self.usage.to_hdd,
                        (Some(Hdd), _) => &mut self.usage.hdd,
                        (Some(Ssd), _) => &mut self.usage.ssd,
                    };
                    *count += file.share(chunk, part.length);
                }
            },
        )?;
        Ok(true)
    }
}
