//! How many files are transferred at the same time.
//!
//! A single large file keeps the network busy, and a few of them do so even with a slow peer. Of small files many must
//! be in flight, because each waits for round trips and syncs that it shares with others. All of them share few
//! connections.

use std::sync::Arc;

use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Number of small files at the same time, unless the user has chosen one: the commands that one session may have in
/// flight.
const SMALL: u32 = 64;
/// Number of large files at the same time, unless the user has chosen one.
const LARGE: u32 = 8;

/// Limits the files that are in flight.
#[derive(Debug, Clone)]
pub(crate) struct Jobs {
    places: Arc<Semaphore>,
    most: u32,
    /// Permits that a large file takes.
    large: u32,
}

impl Jobs {
    /// Allows `chosen` files of any size at the same time, or the defaults if that is `None`.
    pub(crate) fn new(chosen: Option<u8>) -> Self {
        let (most, large) = match chosen {
            Some(chosen) => (u32::from(chosen.max(1)), 1),
            None => (SMALL, SMALL / LARGE),
        };
        Self {
            places: Arc::new(Semaphore::new(most as usize)),
            most,
            large,
        }
    }

    /// Returns the largest number of files at the same time.
    pub(crate) fn most(&self) -> usize {
        self.most as usize
    }

    /// Waits for permits for a file of `length` bytes, in the order of the calls. An unknown length counts as large.
    pub(crate) async fn begin(&self, length: Option<u64>) -> Option<OwnedSemaphorePermit> {
        let is_small = length.is_some_and(|length| length <= SMALL_CHUNK_BYTES);
        let places = if is_small { 1 } else { self.large };
        // The semaphore is never closed.
        Arc::clone(&self.places).acquire_many_owned(places).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn large_files_take_the_place_of_several_small_ones() {
        let jobs = Jobs::new(None);
        let mut held = Vec::new();
        for _ in 0..LARGE {
            held.push(jobs.begin(None).now_or_never().flatten().expect("a place is free"));
        }
        assert!(jobs.begin(Some(1)).now_or_never().is_none(), "all places are taken");
        held.pop();
        for _ in 0..SMALL / LARGE {
            held.push(jobs.begin(Some(1)).now_or_never().flatten().expect("a place is free"));
        }
        assert!(jobs.begin(Some(1)).now_or_never().is_none(), "all places are taken");
    }

    #[tokio::test]
    async fn an_explicit_limit_applies_to_files_of_any_size() {
        let jobs = Jobs::new(Some(2));
        let (_a, _b) = (jobs.begin(None).await, jobs.begin(Some(1)).await);
        assert!(jobs.begin(Some(1)).now_or_never().is_none());
        assert_eq!(jobs.most(), 2);
    }
}
