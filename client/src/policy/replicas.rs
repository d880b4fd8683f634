//! Which replica of a chunk to read first.

use std::time::Duration;

/// A replica, as its reader sees it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate {
    /// Whether the masters consider it healthy.
    pub(crate) healthy: bool,
    /// Whether its chunkserver has failed recently, or this replica was found damaged.
    pub(crate) troubled: bool,
    /// How long most reads of its chunkserver take, if that is known.
    pub(crate) latency: Option<Duration>,
    /// Whether the read would have to open new connections across a long link, which takes many round trips.
    pub(crate) is_cold: bool,
}

/// Latencies of less than four times this count as equal. A healthy chunkserver takes that long when it has to read
/// much from its disk; a reader that left it for that would make another one read the same from its disk.
const FAST: Duration = Duration::from_millis(25);

/// Returns the positions of the replicas in the order in which to ask for them: healthy ones before others, fast ones
/// before slow ones. Among those of about the same speed, or of unknown speed, `random` decides, so that readers spread
/// over them. The same `random` chooses the same chunkserver each time, so that what was read once is read from memory.
pub(crate) fn order(candidates: &[Candidate], random: u64) -> Vec<usize> {
    // A chunkserver that is not known yet may be as fast as any.
    let latencies = candidates.iter().map(|candidate| candidate.latency.unwrap_or_default());
    let fast = latencies.min().unwrap_or_default().max(FAST);
    let mut order: Vec<usize> = (0..candidates.len()).collect();
    order.sort_by_key(|position| {
        let candidate = &candidates[*position];
        // Within a factor of four of the fastest, none is preferred.
        let times = candidate
            .latency
            .map_or(1, |latency| latency.as_micros() / fast.as_micros());
        let class = times.max(1).ilog2() / 2;
        let lot = (*position as u64 + 1).wrapping_mul(random | 1).rotate_left(29);
        (candidate.troubled, !candidate.healthy, candidate.is_cold, class, lot)
    });
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOUND: Candidate = Candidate {
        healthy: true,
        troubled: false,
        latency: None,
        is_cold: false,
    };

    #[test]
    fn sound_and_fast_first() {
        let troubled = Candidate {
            troubled: true,
            ..SOUND
        };
        let doubted = Candidate {
            healthy: false,
            ..SOUND
        };
        let slow = Candidate {
            latency: Some(Duration::from_millis(900)),
            ..SOUND
        };
        let cold = Candidate { is_cold: true, ..SOUND };
        for random in 0..50 {
            assert_eq!(order(&[troubled, doubted, cold, slow, SOUND], random), [4, 3, 2, 1, 0]);
        }
    }

    #[test]
    fn a_server_that_reads_from_its_disk_is_not_left_for_one_that_would_have_to() {
        let of = |millis| Candidate {
            latency: Some(Duration::from_millis(millis)),
            ..SOUND
        };
        let first =
            |latencies: [u64; 3], lot: u64| order(&latencies.map(of), lot.wrapping_mul(0x9e37_79b9_7f4a_7c15))[0];
        for lot in 0..50 {
            let always = first([1, 1, 1], lot);
            for latencies in [[3, 4, 5], [90, 1, 20], [1, 99, 2], [300, 200, 700]] {
                assert_eq!(first(latencies, lot), always, "{latencies:?}");
            }
            assert_ne!(first([1, 100, 2], lot), 1, "four times 25 ms are slow");
            assert_ne!(first([200, 800, 300], lot), 1, "four times the fastest is slow");
        }
    }

    #[test]
    fn equals_share_the_load() {
        let firsts: std::collections::BTreeSet<usize> = (0..100)
            .map(|i| order(&[SOUND; 3], u64::wrapping_mul(i, 0x9e37_79b9_7f4a_7c15))[0])
            .collect();
        assert_eq!(firsts.len(), 3);
    }
}
