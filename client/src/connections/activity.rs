//! Tells whether programs use something often enough to justify frequent polls for it.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The period in which uses are counted. A burst of uses also keeps its subject busy for this long.
const PERIOD: Duration = Duration::from_secs(60);

/// The recent uses of something, which is busy at first and after every `BURST` uses within a [`PERIOD`].
#[derive(Debug)]
pub(crate) struct Activity<const BURST: u32> {
    uses: Mutex<Uses>,
    resumed: Notify,
}

#[derive(Debug)]
struct Uses {
    count: u32,
    counted_since: Instant,
    last_burst: Instant,
}

impl Uses {
    fn after_burst(now: Instant) -> Self {
        Self {
            count: 0,
            counted_since: now,
            last_burst: now,
        }
    }
}

impl<const BURST: u32> Default for Activity<BURST> {
    fn default() -> Self {
        Self {
            uses: Mutex::new(Uses::after_burst(Instant::now())),
            resumed: Notify::new(),
        }
    }
}

impl<const BURST: u32> Activity<BURST> {
    pub(crate) fn record_use(&self) {
        let (mut uses, now) = (self.uses.lock(), Instant::now());
        if now >= uses.counted_since + PERIOD {
            (uses.count, uses.counted_since) = (0, now);
        }
        uses.count += 1;
        if uses.count >= BURST {
            *uses = Uses::after_burst(now);
            self.resumed.notify_waiters();
        }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.uses.lock().last_burst.elapsed() < PERIOD
    }

    pub(crate) async fn wait_until_busy(&self) {
        let resumed = self.resumed.notified();
        if !self.is_busy() {
            resumed.await;
        }
    }
}
