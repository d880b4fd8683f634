//! Tells `gabion top` where the time of programs goes.

use std::sync::Arc;

use fuser::Errno;
use fuser::asynchronous::{IoctlResponse, Result};
use gabion_client::TimeSplit;
use gabion_protocol::busy_time::{Busy, BusyTime};
use tokio::sync::Semaphore;

/// The measurements that run at once. Each needs a thread, and every user of the mount may ask for one.
const MEASUREMENTS_MAX: usize = 4;

#[derive(Clone)]
pub(super) struct Timing {
    /// Runs while a program waits for the mount. A wait for a lock does not count, because it depends on other programs.
    requests: BusyTime,
    measurements: Arc<Semaphore>,
}

impl Timing {
    pub(super) fn new() -> Self {
        Self {
            requests: BusyTime::default(),
            measurements: Arc::new(Semaphore::new(MEASUREMENTS_MAX)),
        }
    }

    /// Records that a program has begun to wait.
    pub(super) fn begin(&self) -> Busy {
        self.requests.begin()
    }

    /// Answers [`TimeSplit::IOCTL`].
    pub(super) async fn measure(&self) -> Result<IoctlResponse> {
        let _running = self.measurements.try_acquire().map_err(|_| Errno::EBUSY)?;
        let split = TimeSplit::measure(self.requests.clone()).await.ok_or(Errno::EIO)?;
        Ok(IoctlResponse::new(0, split.to_answer()))
    }
}
