//! How far a program may write ahead of the chunkservers.
//!
//! A disk accepts little while it syncs a chunk. A program that needs time to produce its bytes should not stand still meanwhile. But
//! whatever it writes ahead must be stored before its memory is free and before a flush returns, so that must not take long.

use std::collections::VecDeque;
use std::time::Duration;

/// The cluster should be able to store what was written ahead within this time.
const AHEAD: Duration = Duration::from_millis(500);
/// The rate is averaged over this many chunks. Fewer would follow the bursts of the chunks in flight. More would hide that the
/// cluster has become slow.
const CHUNKS: usize = 4;

/// The recent rate of one writer.
#[derive(Debug, Default)]
pub(crate) struct WriteAhead {
    /// The offset and the time at which each of the latest chunks began, oldest first.
    beginnings: VecDeque<(u64, Duration)>,
}

impl WriteAhead {
    /// Records that a chunk begins at `offset`, and returns how many of its bytes may wait to be sent.
    pub(crate) fn begin_chunk(&mut self, offset: u64, now: Duration, chunk_bytes: u64) -> u64 {
        let (oldest_offset, oldest_time) = self.beginnings.front().copied().unwrap_or((offset, now));
        if self.beginnings.len() == CHUNKS {
            self.beginnings.pop_front();
        }
        self.beginnings.push_back((offset, now));
        let (written, elapsed) = (offset.saturating_sub(oldest_offset), now.saturating_sub(oldest_time));
        let bytes = u128::from(written) * AHEAD.as_millis() / elapsed.as_millis().max(1);
        u64::try_from(bytes).map_or(chunk_bytes, |bytes| bytes.min(chunk_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lead in MiB of each chunk of 64 MiB, for a writer that resumes at 1 TiB. `millis` has the time of each chunk.
    fn leads(millis: &[u64]) -> Vec<u64> {
        let (mut writer, mut now) = (WriteAhead::default(), Duration::ZERO);
        let lead = |(number, millis): (u64, &u64)| {
            let bytes = writer.begin_chunk((1 << 40) + (number << 26), now, 64 << 20);
            now += Duration::from_millis(*millis);
            bytes >> 20
        };
        (0..).zip(millis).map(lead).collect()
    }

    #[test]
    fn only_a_fast_cluster_lets_a_writer_get_far_ahead() {
        assert_eq!(leads(&[32_000; 3]), [0, 1, 1]);
        assert_eq!(leads(&[1000; 3]), [0, 32, 32]);
        assert_eq!(leads(&[0; 3]), [0, 64, 64]);
    }

    #[test]
    fn the_lead_follows_a_change_of_speed_within_four_chunks() {
        let change = |before, after| leads(&[&[before; 1000][..], &[after; 5]].concat()).split_off(1000);
        assert_eq!(change(0, 32_000), [64, 4, 2, 1, 1]);
        assert_eq!(change(32_000, 0), [1, 1, 2, 4, 64]);
    }
}
