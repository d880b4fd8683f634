//! The cluster's feature level, as far as this client knows it. It decides whether writes carry hints, and whether
//! commands name a user.

use std::time::{Duration, Instant};

use gabion_protocol::hello::LEVEL_MAX;
use gabion_protocol::messages::master::{Call, Response};
use gabion_protocol::{Feature, WireError};
use parking_lot::Mutex;

use super::Masters;

/// How often a client that writes asks whether an upgrade was finished. Masters of earlier releases do not say so in their replies.
const RECHECK: Duration = Duration::from_secs(60);

/// The highest level that a master has reported, and when the masters were last asked.
#[derive(Debug)]
pub(super) struct ClusterLevel(Mutex<(u32, Instant)>);

impl Default for ClusterLevel {
    fn default() -> Self {
        Self(Mutex::new((0, Instant::now())))
    }
}

impl ClusterLevel {
    pub(super) fn learn(&self, level: u32) {
        let (known, _) = &mut *self.0.lock();
        *known = level.max(*known);
    }

    /// Returns the known level while it can still rise. Replies then report a higher one.
    pub(super) fn unless_highest(&self) -> Option<u32> {
        Some(self.0.lock().0).filter(|known| *known < LEVEL_MAX)
    }

    /// Returns whether it is time to ask again. Only one caller is told so.
    fn is_due(&self) -> bool {
        let (_, asked) = &mut *self.0.lock();
        let is_due = asked.elapsed() >= RECHECK;
        if is_due {
            *asked = Instant::now();
        }
        is_due
    }
}

impl Masters {
    /// Returns whether the cluster is known to store hints.
    pub(crate) fn stores_hints(&self) -> bool {
        self.has_reached(Feature::Hints.level())
    }

    /// Asks the masters for the level.
    pub(crate) async fn refresh_level(&self) -> Result<(), WireError> {
        if let Response::TimedSession { level, .. } = self.ask(Call::OpenSession).await? {
            self.level.learn(level);
        }
        Ok(())
    }

    /// Returns whether the cluster is known to have reached `level`. It never waits: if the answer may be outdated, the masters
    /// are asked in the background.
    pub(crate) fn has_reached(&self, level: u32) -> bool {
        if self.level.0.lock().0 >= level {
            return true;
        }
        if self.level.is_due()
            && let Some(masters) = self.me.upgrade()
        {
            tokio::spawn(async move {
                // The next check asks again.
                let _ = masters.refresh_level().await;
            });
        }
        false
    }
}
