//! The seals of an upload's chunks, which finish in any order and are logged in file order.

use std::collections::BTreeMap;

use gabion_protocol::checksum::{RunningCrc, zeros};
use gabion_protocol::messages::master::Seal;

/// The seals of an upload, which finish in any order and are logged in file order.
#[derive(Debug, Default)]
pub(super) struct Seals {
    waiting: BTreeMap<u64, Seal>,
    /// Holes: the offset in the file and the length of each.
    holes: BTreeMap<u64, u64>,
    ready: Vec<Seal>,
    /// Whether there are holes between the ready seals, or after them.
    is_sparse: bool,
    whole: RunningCrc,
    /// Whether each seal is logged as soon as those before it are: what is not logged is sent again after a crash.
    at_once: bool,
}

/// Seals logged with one command: few commands for huge files, and little left for the commit.
const SEALS_PER_COMMAND: usize = 32;

impl Seals {
    /// Creates the seals of what follows a `beginning` that is logged already. Each of them is logged at once.
    pub(super) fn after(beginning: RunningCrc) -> Self {
        Self {
            whole: beginning,
            at_once: true,
            ..Self::default()
        }
    }

    /// Returns the number of seals that wait for one before them.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Adds the seal of a chunk.
    pub(super) fn add(&mut self, seal: Seal) {
        self.waiting.insert(seal.file_offset, seal);
        self.go_on();
    }

    /// Leaves a hole of `bytes` at `offset`: no chunk will hold these bytes.
    pub(super) fn leave_hole(&mut self, offset: u64, bytes: u64) {
        self.holes.insert(offset, bytes);
        self.go_on();
    }

    fn go_on(&mut self) {
        loop {
            let end = self.whole.len();
            if let Some(seal) = self.waiting.remove(&end) {
                self.whole.append(seal.crc, seal.length);
                self.ready.push(seal);
            } else if let Some(hole) = self.holes.remove(&end) {
                self.whole.append(zeros(hole), hole);
                self.is_sparse = true;
            } else {
                return;
            }
        }
    }

    /// Returns the seals that should be logged, if there are enough of them.
    pub(super) fn batch(&mut self) -> Option<Batch> {
        let least = if self.at_once { 1 } else { SEALS_PER_COMMAND };
        (self.ready.len() >= least).then(|| self.take())
    }

    /// Returns what has to be logged before the commit if there are holes, because a commit cannot describe these.
    pub(super) fn holes(&mut self) -> Option<Batch> {
        self.is_sparse.then(|| self.take())
    }

    /// Returns all that can be logged now.
    pub(super) fn take(&mut self) -> Batch {
        self.is_sparse = false;
        Batch {
            seals: std::mem::take(&mut self.ready),
            length: self.whole.len(),
        }
    }

    /// Returns the last seals, and length and CRC of the whole file.
    pub(super) fn rest(&mut self) -> (Vec<Seal>, u64, u32) {
        (std::mem::take(&mut self.ready), self.whole.len(), self.whole.crc())
    }
}

/// Seals that are logged with one command, in file order.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) seals: Vec<Seal>,
    /// The length of the file so far, including any hole after the last seal.
    pub(super) length: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::checksum::crc;
    use gabion_protocol::ids::{ChunkId, Generation, Timeline, VolumeId};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn seals_come_out_in_file_order_with_the_crc_of_the_whole(
            cuts in prop::collection::vec(1usize..300, 1..80),
            order: prop::sample::Index,
        ) {
            let whole: Vec<u8> = (0..cuts.iter().sum::<usize>()).map(|i| (i * 7) as u8).collect();
            let mut offset = 0;
            let mut all = Vec::new();
            for (i, len) in cuts.iter().enumerate() {
                all.push(Seal {
                    chunk: ChunkId { volume: VolumeId(0), timeline: Timeline(1), counter: i as u64 },
                    generation: Generation(1),
                    file_offset: offset as u64,
                    length: *len as u64,
                    crc: crc(&whole[offset..offset + len]),
                    members: Vec::new(),
                });
                offset += len;
            }
            let mut shuffled = all.clone();
            let pivot = order.index(shuffled.len());
            shuffled.rotate_left(pivot);
            let mut seals = Seals::default();
            let mut logged = Vec::new();
            for seal in shuffled {
                seals.add(seal);
                logged.extend(seals.batch().into_iter().flat_map(|batch| batch.seals));
            }
            let (rest, length, file_crc) = seals.rest();
            logged.extend(rest);
            prop_assert_eq!(logged, all);
            prop_assert_eq!((length, file_crc), (whole.len() as u64, crc(&whole)));
        }
    }
}
