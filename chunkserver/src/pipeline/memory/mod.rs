//! The memory for data that is being written, and the queue of the streams that wait for it. [`ledger`] decides the order.
//!
//! A waiting stream has sent no data yet. A small chunk arrives with its data, so it cannot wait here, and its writer retries.

mod ledger;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gabion_protocol::{ChunkId, ErrorCause, ErrorCode, WireError};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::ledger::{Claim, Ledger, Ticket};
use crate::account::Account;

/// The most streams of one key that wait here. Further ones wait in their clients.
const WAITING_MAX: usize = 1024;
/// Waiting for the memory of a stream is pointless once that stream has been inactive for this long.
const STUCK: Duration = Duration::from_secs(20);

/// The write memory of a server.
#[derive(Debug)]
pub(crate) struct WriteMemory {
    capacity: u64,
    /// The source of the numbers of connections and tickets.
    numbers: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    ledger: Ledger,
    waiting: BTreeMap<Ticket, Stream>,
    holding: BTreeMap<Ticket, Stream>,
}

#[derive(Debug)]
struct Stream {
    claim: Claim,
    active_at: Instant,
    admitted: CancellationToken,
    wanted: CancellationToken,
}

/// Identifies a connection, whose writes together may hold only a part of the memory.
#[derive(Debug, Clone)]
pub(crate) struct MemoryShare(u64);

/// The memory of a small chunk. Dropping it releases the memory.
#[derive(Debug)]
pub(crate) struct Reserved {
    memory: Arc<WriteMemory>,
    claim: Claim,
}

/// The memory of a stream. Dropping it releases the memory, or the place in the queue.
#[derive(Debug)]
pub(super) struct Window {
    memory: Arc<WriteMemory>,
    ticket: Ticket,
    pub(super) bytes: u64,
    /// Is cancelled when another stream waits for this memory.
    pub(super) wanted: CancellationToken,
}

impl WriteMemory {
    pub(super) fn new(capacity: u64) -> Arc<Self> {
        let state = State {
            ledger: Ledger::new(capacity),
            waiting: BTreeMap::new(),
            holding: BTreeMap::new(),
        };
        Arc::new(Self {
            capacity,
            numbers: AtomicU64::new(0),
            state: Mutex::new(state),
        })
    }

    /// Returns the share of a new connection.
    pub(crate) fn share(&self) -> MemoryShare {
        MemoryShare(self.numbers.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the number of bytes that no write has reserved.
    pub(crate) fn free(&self) -> u64 {
        self.state.lock().ledger.free()
    }

    /// Returns the number of streams that wait.
    pub(crate) fn queue_length(&self) -> u64 {
        self.state.lock().waiting.len() as u64
    }

    fn waiting_of(&self, account: Option<Account>) -> usize {
        let state = self.state.lock();
        state
            .waiting
            .values()
            .filter(|stream| stream.claim.account == account)
            .count()
    }

    /// Reserves memory for a small chunk, or fails with [`ErrorCause::Deferred`].
    pub(super) fn reserve(self: &Arc<Self>, share: &MemoryShare, bytes: u64) -> Result<Reserved, WireError> {
        let claim = Claim::small_chunk(share.0, bytes).on_account(Account::current());
        if !self.state.lock().ledger.try_take(claim) {
            return Err(in_use());
        }
        let memory = Arc::clone(self);
        Ok(Reserved { memory, claim })
    }

    /// Waits at most `wait` for a window of up to `bytes` for `chunk`.
    ///
    /// # Errors
    /// [`ErrorCause::Deferred`] if the stream's turn will come, and otherwise [`ErrorCode::Busy`].
    pub(super) async fn window(
        self: &Arc<Self>,
        share: &MemoryShare,
        chunk: ChunkId,
        bytes: u64,
        wait: Duration,
    ) -> Result<Window, WireError> {
        // This is at least one packet, because the configuration requires memory for four.
        let claim = Claim::stream(share.0, bytes.min(self.capacity / 4)).on_account(Account::current());
        let (window, admitted) = self.enqueue(chunk, claim);
        if !wait.is_zero() && self.waiting_of(claim.account) <= WAITING_MAX {
            let _ = timeout(wait, admitted.cancelled()).await;
        }
        match admitted.is_cancelled() {
            true => Ok(window),
            false => Err(self.refusal(claim)),
        }
    }

    /// Queues a stream. Its window is valid once the returned token is cancelled.
    fn enqueue(self: &Arc<Self>, chunk: ChunkId, claim: Claim) -> (Window, CancellationToken) {
        let ticket = (chunk, self.numbers.fetch_add(1, Ordering::Relaxed));
        let (admitted, wanted) = (CancellationToken::new(), CancellationToken::new());
        let stream = Stream {
            claim,
            active_at: Instant::now(),
            admitted: admitted.clone(),
            wanted: wanted.clone(),
        };
        let mut state = self.state.lock();
        state.ledger.waiting.insert(ticket, claim);
        state.waiting.insert(ticket, stream);
        state.admit();
        let (memory, bytes) = (Arc::clone(self), claim.bytes);
        (
            Window {
                memory,
                ticket,
                bytes,
                wanted,
            },
            admitted,
        )
    }

    /// Returns a deferral, unless the streams that are stuck would alone leave no room for `claim`.
    fn refusal(&self, claim: Claim) -> WireError {
        let mut stuck = Ledger::new(self.capacity);
        for stream in self.state.lock().holding.values() {
            if stream.active_at.elapsed() >= STUCK {
                stuck.try_take(stream.claim);
            }
        }
        if stuck.try_take(claim) {
            return in_use();
        }
        WireError::new(
            ErrorCode::Busy,
            "the chunkserver's write memory is held by writes that make no progress",
        )
        .help("look for clients that were paused while they were writing, or raise `write_memory`")
    }
}

fn in_use() -> WireError {
    WireError::caused(ErrorCause::Deferred, "the chunkserver is busy with other writes")
        .help("try again when they have finished")
}

impl State {
    /// Wakes the streams whose turn has come, and tells those whose memory the others wait for.
    fn admit(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        let admission = self.ledger.admit();
        for ticket in &admission.admitted {
            if let Some(stream) = self.waiting.remove(ticket) {
                stream.admitted.cancel();
                self.holding.insert(*ticket, stream);
            }
        }
        let wanted = self.holding.values().filter(|stream| admission.wants(stream.claim));
        wanted.for_each(|stream| stream.wanted.cancel());
    }
}

impl Window {
    /// Records that the stream is not stuck.
    pub(super) fn mark_active(&self) {
        if let Some(stream) = self.memory.state.lock().holding.get_mut(&self.ticket) {
            stream.active_at = Instant::now();
        }
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        let mut state = self.memory.state.lock();
        state.waiting.remove(&self.ticket);
        state.ledger.waiting.remove(&self.ticket);
        if let Some(stream) = state.holding.remove(&self.ticket) {
            state.ledger.release(stream.claim);
        }
        state.admit();
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let mut state = self.memory.state.lock();
        state.ledger.release(self.claim);
        state.admit();
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::storage::testing::chunk;

    #[gabion_simulated_kernel::test]
    async fn a_writer_is_told_to_wait_only_for_streams_that_make_progress() {
        let memory = WriteMemory::new(16 << 20);
        let share = memory.share();
        let ask = |number| memory.window(&share, chunk(number), 4 << 20, Duration::from_secs(1));
        let (first, second) = (ask(1).await.unwrap(), ask(2).await.unwrap());
        assert!(!first.wanted.is_cancelled());
        assert!(ask(3).await.unwrap_err().is(ErrorCause::Deferred) && first.wanted.is_cancelled());
        tokio::time::sleep(STUCK).await;
        assert!(!ask(3).await.unwrap_err().is(ErrorCause::Deferred));
        second.mark_active();
        assert!(ask(3).await.unwrap_err().is(ErrorCause::Deferred));
        let (third, ()) = tokio::join!(ask(3), async { drop(first) });
        drop((second, third.unwrap()));
        assert_eq!((memory.free(), memory.queue_length()), (16 << 20, 0));
    }
}
