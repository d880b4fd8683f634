//! Limits background work for the sake of clients: it runs at full speed while no client is served, and otherwise in small pieces
//! with pauses between them.
//!
//! A pause is a multiple of the time that the last piece took. So background work uses a fixed fraction of the server's time,
//! whatever its disks can do, and slows down by itself when clients' work makes each piece slower. Pieces are small, so that a
//! client's request waits for little when it meets one. There is a minimum speed, because a repair that never ends protects no
//! data. A hard disk would do little but seek for such pieces, so there a piece is a whole turn of the disk's scheduler.
//!
//! A server has one lane for each disk, so more disks repair more. A new replica uses the lane of the disk that receives it, because
//! an empty disk receives most of them. Replicas that are read lie on all disks, and their lanes follow from their ids.
//! Encoding has a second lane for each disk, so that its long pauses do not hold up the lane of repair.
//!
//! Invariant: while clients are served, one piece moves at a time in each lane.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ChunkId;
use gabion_protocol::limits::PACKET_BYTES;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, sleep_until};

use crate::foreground::Foreground;
use crate::storage::TURN_BYTES;

/// Size of a piece while clients are served: a fraction of a millisecond's work for a disk or a network.
const PIECE_BYTES: usize = 128 << 10;
/// Longest pause: at least 4 MiB a second move, which is enough for all replicas that a master has a server create at a time.
const REST_MAX: Duration = Duration::from_millis(30);
/// The pause after a piece of encoding. Each piece also makes other servers read several times as much.
const ENCODING_REST: Duration = Duration::from_millis(120);

/// The fraction of the server's time that background work may take while clients are served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// An eighth: the chunk has other replicas.
    Normal,
    /// Half: only one replica is left, and losing it is worse than slowing clients down.
    LastReplica,
    /// About eight pieces a second: encoding only saves space, and occupies many servers at the same time.
    Encoding,
}

impl Priority {
    /// Returns the pause after a piece that took `took`, which is at least `least`.
    fn rest(self, took: Duration, least: Duration) -> Duration {
        let times = match self {
            Self::Normal => 7,
            Self::LastReplica => 1,
            Self::Encoding => return ENCODING_REST,
        };
        (took * times).max(least).min(REST_MAX)
    }
}

/// The throttle of one kind of background work on a server. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Throttle {
    clients: Arc<Foreground>,
    lanes: Arc<[DiskLanes]>,
    /// The disk whose lanes this clone uses.
    lane: usize,
    /// Shortest pause.
    least: Duration,
}

/// The lanes of one disk, each with the earliest time for its next piece.
#[derive(Debug)]
struct DiskLanes {
    is_hard_disk: bool,
    usual: Arc<Mutex<Instant>>,
    encoding: Arc<Mutex<Instant>>,
}

impl DiskLanes {
    fn new(is_hard_disk: bool) -> Self {
        let [usual, encoding] = [(); 2].map(|()| Arc::new(Mutex::new(Instant::now())));
        Self {
            is_hard_disk,
            usual,
            encoding,
        }
    }

    fn of(&self, share: Priority) -> &Arc<Mutex<Instant>> {
        match share {
            Priority::Normal | Priority::LastReplica => &self.usual,
            Priority::Encoding => &self.encoding,
        }
    }
}

/// The permit to move a piece while clients are served. The piece ends when it is dropped.
#[derive(Debug)]
pub(crate) struct ThrottlePermit {
    next: OwnedMutexGuard<Instant>,
    began: Instant,
    share: Priority,
    least: Duration,
}

impl Drop for ThrottlePermit {
    fn drop(&mut self) {
        let now = Instant::now();
        *self.next = now + self.share.rest(now - self.began, self.least);
    }
}

impl Throttle {
    /// Returns a throttle for the sake of `clients`, with pauses of at least `least`, for pieces that cause more work than can be
    /// measured here.
    pub(crate) fn new(clients: &Arc<Foreground>, least: Duration) -> Self {
        Self {
            clients: Arc::clone(clients),
            lanes: Arc::new([DiskLanes::new(false)]),
            lane: 0,
            least,
        }
    }

    /// Returns this throttle with one lane for each of so many `disks`.
    pub(crate) fn with_lanes(self, disks: usize) -> Self {
        self.with_disks(vec![false; disks.max(1)])
    }

    /// Returns this throttle with lanes for writing to disks. `hard_disks` says for each disk whether it is a hard disk.
    pub(crate) fn with_disks(self, hard_disks: impl IntoIterator<Item = bool>) -> Self {
        let lanes = hard_disks.into_iter().map(DiskLanes::new);
        Self {
            lanes: lanes.collect(),
            ..self
        }
    }

    /// Returns a clone that uses the lane for reading `chunk`.
    pub(crate) fn for_chunk(&self, chunk: ChunkId) -> Self {
        self.for_disk((chunk.counter % self.lanes.len() as u64) as usize)
    }

    /// Returns a clone that uses the lane of the disk at `position`.
    pub(crate) fn for_disk(&self, position: usize) -> Self {
        Self {
            lane: position % self.lanes.len(),
            ..self.clone()
        }
    }

    fn is_hard_disk(&self) -> bool {
        self.lanes[self.lane].is_hard_disk
    }

    /// Returns how many packets of a replica to collect, and then write with one permit.
    pub(crate) fn packets_per_write(&self) -> usize {
        if self.is_hard_disk() {
            TURN_BYTES as usize / PACKET_BYTES
        } else {
            1
        }
    }

    /// Returns how many bytes to read at a time.
    pub(crate) fn piece_bytes(&self) -> usize {
        if self.clients.is_busy() && !self.is_hard_disk() {
            PIECE_BYTES
        } else {
            PACKET_BYTES
        }
    }

    /// Waits until a piece may move. While no client is served it returns `None` at once: no permit is needed.
    pub(crate) async fn turn(&self, share: Priority) -> Option<ThrottlePermit> {
        if !self.clients.is_busy() {
            return None;
        }
        // The lock is fair: callers are served in the order in which they came.
        let next = Arc::clone(self.lanes[self.lane].of(share)).lock_owned().await;
        tokio::select! {
            () = self.clients.until_idle() => None,
            () = sleep_until(*next) => Some(ThrottlePermit {
                next,
                began: Instant::now(),
                share,
                least: self.least,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::testing::{HANG_TIMEOUT, chunk};

    const NONE: Duration = Duration::ZERO;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn rests_grow_with_what_a_piece_took_and_have_an_end() {
        assert_eq!(Priority::Normal.rest(ms(1), NONE), ms(7));
        assert_eq!(
            Priority::Normal.rest(ms(2), NONE),
            ms(14),
            "slower clients, slower replicas"
        );
        assert_eq!(Priority::LastReplica.rest(ms(2), NONE), ms(2));
        assert_eq!(Priority::Normal.rest(ms(500), NONE), REST_MAX);
        assert_eq!(Priority::Normal.rest(NONE, ms(2)), ms(2));
        assert_eq!(Priority::Encoding.rest(NONE, NONE), ENCODING_REST);
    }

    /// Moves `count` pieces of some milliseconds in each of four replicas at once; when each began and ended.
    async fn move_pieces(pace: &Throttle, share: Priority, count: usize) -> Vec<(Instant, Instant)> {
        let pieces = parking_lot::Mutex::new(Vec::new());
        let replica = || async {
            for _ in 0..count {
                let turn = pace.turn(share).await;
                let began = Instant::now();
                tokio::time::sleep(ms(1)).await;
                pieces.lock().push((began, Instant::now()));
                drop(turn);
            }
        };
        tokio::join!(replica(), replica(), replica(), replica());
        let mut pieces = pieces.into_inner();
        pieces.sort();
        pieces
    }

    #[gabion_simulated_kernel::test]
    async fn replicas_keep_to_their_share_while_clients_are_served() {
        let clients = Arc::new(Foreground::default());
        let pace = Throttle::new(&clients, NONE);
        let _working = clients.begin();
        assert_eq!(pace.piece_bytes(), PIECE_BYTES);
        for (share, times) in [(Priority::Normal, 7), (Priority::LastReplica, 1)] {
            // The last pieces of another share may be resting.
            drop(pace.turn(share).await);
            let pieces = move_pieces(&pace, share, 5).await;
            assert_eq!(pieces.len(), 20);
            for two in pieces.windows(2) {
                let ((began, ended), (next, _)) = (two[0], two[1]);
                let rest = ((ended - began) * times).min(REST_MAX);
                assert!(
                    next >= ended + rest,
                    "{share:?}: {:?} after {:?}",
                    next - ended,
                    ended - began
                );
            }
        }
    }

    #[gabion_simulated_kernel::test]
    async fn one_piece_moves_for_each_disk() {
        let clients = Arc::new(Foreground::default());
        let (throttle, _working) = (Throttle::new(&clients, NONE).with_lanes(3), clients.begin());
        let turn = async |counter| throttle.for_chunk(chunk(counter)).turn(Priority::Normal).await;
        let moving = [turn(1).await, turn(2).await, turn(3).await];
        assert!(moving.iter().all(Option::is_some));
        assert!(tokio::time::timeout(ms(20), turn(4)).await.is_err());
        drop(moving);
        assert!(turn(4).await.is_some());
    }

    #[gabion_simulated_kernel::test]
    async fn repair_gets_a_third_to_a_half_of_a_busy_hard_disk() {
        let clients = Arc::new(Foreground::default());
        let throttle = Throttle::new(&clients, NONE).with_disks([false, true]).for_disk(1);
        let (_working, began, mut transferring) = (clients.begin(), Instant::now(), NONE);
        for _ in 0..50 {
            let _turn = throttle.turn(Priority::Normal).await;
            let transfer = ms((throttle.packets_per_write() * throttle.piece_bytes()) as u64 / 150_000);
            // The disk also seeks twice and flushes.
            tokio::time::sleep(transfer + ms(24)).await;
            transferring += transfer;
        }
        let share = transferring.div_duration_f64(began.elapsed());
        assert!((0.34..0.5).contains(&share), "{share}");
    }

    #[gabion_simulated_kernel::test]
    async fn repair_does_not_wait_for_encoding() {
        let clients = Arc::new(Foreground::default());
        let (throttle, _working) = (Throttle::new(&clients, NONE), clients.begin());
        let _encoding = throttle.turn(Priority::Encoding).await;
        let repairing = tokio::time::timeout(HANG_TIMEOUT, throttle.turn(Priority::Normal));
        assert!(repairing.await.unwrap().is_some());
        let second = tokio::time::timeout(ms(20), throttle.turn(Priority::Encoding));
        assert!(second.await.is_err());
    }

    #[gabion_simulated_kernel::test]
    async fn nothing_holds_replicas_back_while_no_client_is_served() {
        let clients = Arc::new(Foreground::default());
        let pace = Throttle::new(&clients, REST_MAX);
        assert_eq!(pace.piece_bytes(), PACKET_BYTES);
        let pieces = move_pieces(&pace, Priority::Normal, 5).await;
        let together = pieces.windows(2).filter(|two| two[1].0 < two[0].1).count();
        assert!(together > 0, "replicas move side by side");
        let working = clients.begin();
        let resting = pace.turn(Priority::Normal).await;
        assert!(resting.is_some());
        let waiting = pace.turn(Priority::Normal);
        let gone = async {
            drop(working);
            pace.clients.until_idle().await;
        };
        let (turn, ()) = tokio::join!(
            async {
                drop(resting);
                let first = waiting.await;
                drop(first);
                clients.until_idle().await;
                pace.turn(Priority::Normal).await
            },
            gone
        );
        assert!(turn.is_none(), "the last client has gone");
    }
}
