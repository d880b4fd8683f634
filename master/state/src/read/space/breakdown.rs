//! Divides the bytes of all replicas among files, versions, the trash, snapshots and garbage.
//!
//! One pass over the chunks adds up their bytes, and draws a sample in which large chunks are more likely to be. One pass over the
//! extents and their history then finds what keeps each chunk of the sample. Only those extents cause further reads.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::SpaceParts;

use super::holders::{Holder, Holders};
use crate::history::SnapshotScope;
use crate::store::key::{
    self, ChunkKey, ChunkRole, ExtentKey, HistoryKey, Key, Phase, ReplicaState, Revision, Value as _,
};
use crate::store::rows::{Rows, RowsError};

/// The size of the sample. The standard error of each part is then at most 0.4 % of the total.
pub const SAMPLE: usize = 1 << 16;

/// Gets the key and the value of a row.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), RowsError>;
/// Visits all rows whose keys begin with a prefix. A master does this without filling its cache.
pub type ForEach<'a> = &'a dyn Fn(&[u8], Visit<'_>) -> Result<(), RowsError>;

/// Returns the bytes of the replicas on the servers that `count`, and whether the parts are exact. They are if there are at most
/// `sample_size` chunks. Their sum is always exact.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn measure(
    rows: &dyn Rows,
    for_each: ForEach<'_>,
    counts: &dyn Fn(ServerId) -> bool,
    sample_size: usize,
) -> Result<(SpaceParts, bool), RowsError> {
    let (sample, garbage) = draw(for_each, counts, sample_size)?;
    let (total, is_exact) = (sample.total, sample.is_complete());
    let mut parts = SpaceParts {
        garbage,
        ..SpaceParts::default()
    };
    let mut chunks = sample.into_weights();
    find_holders(rows, for_each, &mut chunks)?;

    let all: u128 = chunks.values().map(|(weight, _)| u128::from(*weight)).sum();
    // Rounding the running sum, and not each part, makes the parts add up.
    let (mut weights, mut assigned) = (0, 0);
    for (holder, part) in [
        (Holder::Garbage, &mut parts.garbage),
        (Holder::Snapshots, &mut parts.snapshots),
        (Holder::Trash, &mut parts.trash),
        (Holder::Versions, &mut parts.versions),
        (Holder::Open, &mut parts.open),
        (Holder::Files, &mut parts.files),
    ] {
        let held = chunks.values().filter(|(_, of)| *of == holder);
        weights += held.map(|(weight, _)| u128::from(*weight)).sum::<u128>();
        let so_far = (weights * u128::from(total) / all.max(1)) as u64;
        *part += so_far - assigned;
        assigned = so_far;
    }
    Ok((parts, is_exact))
}

/// Returns a sample of the chunks that are still needed, and the bytes of the other replicas.
pub(super) fn draw(
    for_each: ForEach<'_>,
    counts: &dyn Fn(ServerId) -> bool,
    sample_size: usize,
) -> Result<(Sample, u64), RowsError> {
    let (mut sample, mut garbage) = (Sample::new(sample_size), 0);
    each(for_each, ChunkKey::ALL, |ChunkKey(id), chunk| {
        let bytes = |state| {
            let replicas = chunk.replicas_in(state).filter(|replica| counts(replica.server));
            chunk.length.saturating_mul(replicas.count() as u64)
        };
        garbage += bytes(ReplicaState::Dropping);
        match (chunk.phase, &chunk.role) {
            (Phase::Garbage { .. }, _) => garbage += bytes(ReplicaState::Live),
            (_, ChunkRole::Shard { of, .. }) => sample.offer(id, *of, bytes(ReplicaState::Live)),
            _ => sample.offer(id, id, bytes(ReplicaState::Live)),
        }
        Ok(())
    })?;
    Ok((sample, garbage))
}

/// The chunks of the sample, each with the bytes that it stands for and with what keeps it.
type Sampled = BTreeMap<ChunkId, (u64, Holder)>;

fn find_holders(rows: &dyn Rows, for_each: ForEach<'_>, chunks: &mut Sampled) -> Result<(), RowsError> {
    let (mut holders, mut scope) = (Holders::new(rows), SnapshotScope::new(rows)?);
    each(for_each, ExtentKey::ALL, |row: ExtentKey, extent| {
        let Some((_, holder)) = chunks.get_mut(&extent.chunk).filter(|(_, of)| *of != Holder::Files) else {
            return Ok(());
        };
        *holder = holders.of(row.ino)?.max(*holder);
        // The extents of a deleted file enter the history only when the file is reclaimed.
        if *holder == Holder::Garbage && scope.sees(&row.encode(), extent.since..Revision::MAX)? {
            *holder = Holder::Snapshots;
        }
        Ok(())
    })?;
    each(for_each, &HistoryKey::extents(), |row: HistoryKey, past| {
        if let Some((_, holder)) = past.chunk(&row.key)?.and_then(|chunk| chunks.get_mut(&chunk))
            && *holder == Holder::Garbage
            && scope.sees(&row.key, past.since..row.until)?
        {
            *holder = Holder::Snapshots;
        }
        Ok(())
    })
}

pub(super) fn each<K: Key>(
    for_each: ForEach<'_>,
    prefix: &[u8],
    mut visit: impl FnMut(K, K::Value) -> Result<(), RowsError>,
) -> Result<(), RowsError> {
    for_each(prefix, &mut |row, value| {
        let value = K::Value::decode(value).map_err(|why| key::corrupt(row, why))?;
        visit(key::decode(row)?, value)
    })
}

/// A priority sample (Duffield, Lund and Thorup, 2007). The priority of an item is its bytes divided by a uniform random number.
/// The items with the highest priorities are kept, and each stands for at least as many bytes as the highest priority that was not.
pub(super) struct Sample {
    size: usize,
    /// The bits of each priority, which sort as the positive numbers do, with the bytes and the chunk.
    kept: BinaryHeap<Reverse<(u64, u64, ChunkId)>>,
    threshold: f64,
    total: u64,
}

impl Sample {
    fn new(size: usize) -> Self {
        Self {
            size,
            kept: BinaryHeap::new(),
            threshold: 0.0,
            total: 0,
        }
    }

    /// Offers the `bytes` of the row `id`, which are needed as long as `chunk` is.
    fn offer(&mut self, id: ChunkId, chunk: ChunkId, bytes: u64) {
        self.total += bytes;
        let priority = bytes as f64 / uniform(id);
        if priority <= self.threshold {
            return;
        }
        self.kept.push(Reverse((priority.to_bits(), bytes, chunk)));
        if self.kept.len() > self.size
            && let Some(Reverse((lowest, ..))) = self.kept.pop()
        {
            self.threshold = f64::from_bits(lowest);
        }
    }

    /// Returns whether the sample has all chunks.
    pub(super) fn is_complete(&self) -> bool {
        self.threshold == 0.0
    }

    pub(super) fn into_weights(self) -> Sampled {
        let mut chunks = Sampled::new();
        for Reverse((_, bytes, chunk)) in self.kept {
            chunks.entry(chunk).or_insert((0, Holder::Garbage)).0 += bytes.max(self.threshold as u64);
        }
        chunks
    }
}

/// Maps a chunk to a number above 0 and up to 1, with SplitMix64. Successive counts thus use nearly the same sample, and do not jitter.
fn uniform(id: ChunkId) -> f64 {
    let seed = id.counter ^ u64::from(id.timeline.0).rotate_right(24);
    let mixed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (((mixed ^ (mixed >> 31)) >> 11) + 1) as f64 / (1_u64 << 53) as f64
}
