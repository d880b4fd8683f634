//! An estimate of state time: what a master sent last, plus what the local clock has measured since.

use std::time::Duration;

use gabion_protocol::StateTime;
use gabion_protocol::limits::TOKEN_MS;
use gabion_protocol::process::boottime;
use parking_lot::Mutex;
use tokio::sync::watch;

/// If the leader has not answered for this long, which is several heartbeats, it counts as gone.
const SILENCE: Duration = Duration::from_secs(2);

/// State time as this server estimates it. It goes on while the machine is suspended: a token must not live longer because of
/// that.
#[derive(Debug, Default)]
pub struct StateClock {
    last_state_time: watch::Sender<Option<(StateTime, Duration)>>,
    /// When the leader last sent the time.
    leader_heard: Mutex<Option<Duration>>,
}

impl StateClock {
    /// Returns the estimate; `None` before a master has sent the time.
    #[must_use]
    pub fn now(&self) -> Option<StateTime> {
        self.at(boottime())
    }

    fn at(&self, local: Duration) -> Option<StateTime> {
        let (said, at) = (*self.last_state_time.borrow())?;
        let elapsed = u64::try_from(local.saturating_sub(at).as_millis()).unwrap_or(u64::MAX);
        Some(said.plus(elapsed))
    }

    /// Returns the time for checking rights to read. It stands still while there is no leader, because those rights cannot be
    /// renewed then, but not for longer than the longest token lives.
    pub(super) fn now_for_readers(&self) -> Option<StateTime> {
        self.at_for_readers(boottime())
    }

    fn at_for_readers(&self, local: Duration) -> Option<StateTime> {
        let (said, at) = (*self.last_state_time.borrow())?;
        let silent = local.saturating_sub(at);
        let stood_still = silent.saturating_sub(SILENCE).min(Duration::from_millis(TOKEN_MS));
        let elapsed = u64::try_from((silent - stood_still).as_millis()).unwrap_or(u64::MAX);
        Some(said.plus(elapsed))
    }

    /// Takes the time `said` that a master has sent. The leader's always counts; a follower may lag, so its time counts only if
    /// it is later than the estimate, and only while the leader is silent: a master that a restore has replaced is far ahead.
    pub(super) fn update(&self, said: StateTime, from_leader: bool) {
        self.update_at(said, from_leader, boottime());
    }

    fn update_at(&self, said: StateTime, from_leader: bool, local: Duration) {
        let estimate = self.at(local);
        let mut leader_heard = self.leader_heard.lock();
        if from_leader {
            *leader_heard = Some(local);
        }
        let has_no_leader = leader_heard.is_none_or(|heard| local.saturating_sub(heard) > SILENCE);
        if from_leader || (has_no_leader && estimate.is_none_or(|estimate| said > estimate)) {
            self.last_state_time.send_replace(Some((said, local)));
        }
    }

    /// Returns whether a leader has sent the time within the last `period`.
    pub(super) fn has_heard_leader_within(&self, period: Duration) -> bool {
        self.leader_heard
            .lock()
            .is_some_and(|heard| boottime() < heard + period)
    }

    /// Waits until a master has sent the time.
    pub(super) async fn known(&self) {
        let _ = self.last_state_time.subscribe().wait_for(Option::is_some).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_counts_and_a_lagging_follower_does_not() {
        let clock = StateClock::default();
        let second = Duration::from_secs(1);
        assert_eq!(clock.at(second), None);
        clock.update_at(StateTime(500), false, second);
        assert_eq!(clock.at(second * 2), Some(StateTime(1500)));
        clock.update_at(StateTime(900), false, second * 2);
        assert_eq!(clock.at(second * 2), Some(StateTime(1500)), "a follower lags");
        clock.update_at(StateTime(1400), true, second * 2);
        assert_eq!(clock.at(second * 2), Some(StateTime(1400)), "the leader does not");
        clock.update_at(StateTime(90_000), false, second * 3);
        assert_eq!(clock.at(second * 3), Some(StateTime(2400)), "the leader was just heard");
        clock.update_at(StateTime(90_000), false, second * 5);
        assert_eq!(clock.at(second * 5), Some(StateTime(90_000)), "the leader is silent");
    }

    #[test]
    fn rights_to_read_outlive_a_time_without_leader_and_no_longer() {
        let clock = StateClock::default();
        let second = Duration::from_secs(1);
        clock.update_at(StateTime(500), true, second);
        let at = |seconds| clock.at_for_readers(second * seconds).unwrap().0;
        assert_eq!((at(2), at(3)), (1500, 2500));
        assert_eq!((at(4), at(600)), (2500, 2500), "nobody leads");
        assert_eq!((at(603), at(605)), (2500, 4500));
        clock.update_at(StateTime(900), true, second * 610);
        assert_eq!(at(611), 1900);
    }
}
