//! Gives an election the time that its syncs need.
//!
//! openraft starts the election timeout before it syncs a vote. On a slow disk, the timeout has thus expired when the vote is sent,
//! and each election would be overtaken by the next one. A master therefore neither requests nor grants a pre-vote until an election
//! timeout after its vote has become *durable*. During the sync, openraft answers nothing anyway.
//!
//! A new election needs pre-votes from a majority. By then, that majority has synced and sent its votes in the previous election. This
//! holds at any speed of the disks, and needs no estimate of it.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::leadership::timings::Timings;
use crate::log::store::LogReader;

/// The time after its vote in which a master does not help to start another election.
#[derive(Clone)]
pub(crate) struct Truce {
    log: LogReader,
    length: Duration,
}

impl Truce {
    pub(crate) fn new(log: LogReader, timings: Timings) -> Self {
        let length = timings.election().start;
        Self { log, length }
    }

    pub(crate) fn holds(&self) -> bool {
        self.end().is_some()
    }

    /// Waits until the truce is over.
    pub(crate) async fn ended(&self) {
        while let Some(end) = self.end() {
            sleep_until(end).await;
        }
    }

    fn end(&self) -> Option<Instant> {
        Some(self.log.voted_at()? + self.length).filter(|end| *end > Instant::now())
    }
}
