//! Reports this server's storage classes to the leader, and asks in which class its replicas belong.

use std::sync::atomic::Ordering;
use std::time::Duration;

use gabion_protocol::messages::master::{Call, ClassReport, Response, SsdPage, StorageAnswer, StorageCall};
use gabion_protocol::{ChunkId, ServerId, StorageClass};
use tokio::time::{Instant, sleep};

use super::handle::{ANSWER, Masters, ask};

/// The time between two reports if the cluster has both classes, or the last report has failed.
const PERIOD_MIXED: Duration = Duration::from_secs(1);
/// The time between two reports otherwise.
const PERIOD_UNIFORM: Duration = Duration::from_secs(5);
/// The time between two pages of a listing.
const PAGE_PAUSE: Duration = Duration::from_millis(50);
/// The records that one page examines. Their ids fit a message.
const PAGE_RECORDS: usize = 4096;
/// A listing is followed by a rest of this many times its duration.
const REST_TIMES: u32 = 20;
/// The longest wait for the class of a new replica. Without an answer, it goes to a hard disk, and is moved later if necessary.
const CLASS_ANSWER: Duration = Duration::from_millis(250);

/// The progress in listing the SSDs.
#[derive(Debug, Clone, Copy)]
enum Listing {
    /// The leader needs no listing.
    Off,
    Resting {
        until: Instant,
    },
    Running {
        after: Option<ChunkId>,
        /// The time that its pages have taken, without the reports that have failed.
        spent: Duration,
    },
}

impl Listing {
    fn begin() -> Self {
        Self::Running {
            after: None,
            spent: Duration::ZERO,
        }
    }

    /// Returns the state after a report that `took` this long. `last` is where its page has ended, unless that was the end of the
    /// listing.
    fn advance(self, last: Option<ChunkId>, took: Duration) -> Self {
        match self {
            Self::Running { spent, .. } if last.is_some() => Self::Running {
                after: last,
                spent: spent + took + PAGE_PAUSE,
            },
            Self::Running { spent, .. } => Self::Resting {
                until: Instant::now() + (spent + took) * REST_TIMES,
            },
            Self::Resting { until } if Instant::now() < until => self,
            Self::Resting { .. } | Self::Off => Self::begin(),
        }
    }
}

impl Masters {
    /// Returns the class for a new replica of a large chunk. The leader is asked only if this server has a choice.
    pub(crate) async fn class_for(&self, chunk: ChunkId) -> StorageClass {
        if self.0.store.is_mixed() && self.0.asks_for_classes.load(Ordering::Relaxed) {
            match self.ask_about_classes(StorageCall::ClassOf(chunk), CLASS_ANSWER).await {
                Some(StorageAnswer::Class(class)) => return class,
                // No other replica waits for the leader until it has answered a report.
                _ => self.0.asks_for_classes.store(false, Ordering::Relaxed),
            }
        }
        StorageClass::default()
    }

    /// Reports where some replicas have been `placed`, and returns the next ones that should change their class.
    pub(crate) async fn next_class_moves(&self, placed: Vec<(ChunkId, StorageClass)>) -> Vec<(ChunkId, StorageClass)> {
        let (server, incarnation) = (self.ready().await, self.0.store.identity().incarnation);
        match self
            .ask_about_classes(
                StorageCall::NextMoves {
                    server,
                    incarnation,
                    placed,
                },
                ANSWER,
            )
            .await
        {
            Some(StorageAnswer::Moves(moves)) => moves,
            _ => Vec::new(),
        }
    }

    /// Keeps the leader informed. It returns only if the class of no disk is known.
    pub(crate) async fn report_classes(self) {
        let (server, mut listing) = (self.ready().await, Listing::Off);
        while self.0.store.space_by_class().is_some() {
            sleep(self.report_once(server, &mut listing).await.unwrap_or(PERIOD_MIXED)).await;
        }
    }

    /// Sends a report, and returns the pause before the next one; `None` if it has failed.
    async fn report_once(&self, server: ServerId, listing: &mut Listing) -> Option<Duration> {
        let (store, began) = (&self.0.store, Instant::now());
        let page: Option<SsdPage> = match *listing {
            Listing::Running { after, .. } => Some(store.list_ssds(after, PAGE_RECORDS).await.ok()?),
            Listing::Off | Listing::Resting { .. } => None,
        };
        let last = page.as_ref().and_then(|page| page.last);
        let report = ClassReport {
            server,
            incarnation: store.identity().incarnation,
            space: store.space_by_class()?,
            page,
        };
        let answer = self
            .ask_about_classes(StorageCall::Report(Box::new(report)), ANSWER)
            .await?;
        let StorageAnswer::Reported {
            is_mixed,
            has_policies,
            needs_listing,
        } = answer
        else {
            return None;
        };
        self.0.asks_for_classes.store(has_policies, Ordering::Relaxed);
        *listing = match (is_mixed, needs_listing) {
            (false, _) => Listing::Off,
            (true, true) => Listing::begin(),
            (true, false) => listing.advance(last, began.elapsed()),
        };
        Some(match listing {
            Listing::Off => PERIOD_UNIFORM,
            Listing::Running { after: Some(_), .. } => PAGE_PAUSE,
            Listing::Running { .. } | Listing::Resting { .. } => PERIOD_MIXED,
        })
    }

    /// Returns the leader's answer to `call`; `None` if it gives none.
    async fn ask_about_classes(&self, call: StorageCall, timeout: Duration) -> Option<StorageAnswer> {
        let leader = self.0.leading.lock().clone()?;
        let connection = self.0.connections.lock().get(&leader).cloned()?;
        match ask(&connection, &Call::Storage(call), timeout).await {
            Ok(Response::Storage(answer)) => Some(answer),
            reply => {
                tracing::debug!(?reply, "cannot ask the leader about storage classes");
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::testing::chunk;

    #[gabion_simulated_kernel::test]
    async fn an_outage_of_the_masters_does_not_prolong_the_rest_after_a_listing() {
        let took = Duration::from_millis(40);
        let listing = Listing::begin().advance(Some(chunk(1)), took);
        sleep(Duration::from_secs(60)).await;
        let Listing::Resting { until } = listing.advance(None, took) else {
            panic!("the listing has not ended");
        };
        assert_eq!((until - Instant::now()).as_secs(), 2);
    }
}
