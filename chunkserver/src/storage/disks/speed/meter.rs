//! Turns the running totals of a disk into samples of its service time. This module uses no disk or clock.

use std::time::Duration;

use gabion_protocol::messages::master::DiskSpeed;

use crate::storage::Usage;

/// The shortest period that a sample covers.
const PERIOD: Duration = Duration::from_secs(5);
/// A period that has too little work after this time is dropped. Otherwise the last slow requests before a disk was avoided would
/// spoil the sample that should show its recovery.
const PERIOD_MAX: Duration = Duration::from_secs(60);
/// A sample that is worse than a hard disk needs this much busy time, so that a few unlucky requests prove nothing.
const BUSY_MIN: Duration = Duration::from_secs(1);
/// Any other sample needs this much work.
const WORK_MIN: Duration = Duration::from_millis(50);
/// A timer can be this late on an idle machine.
const TIMER_SLACK: Duration = Duration::from_millis(2);
/// A request counts as at least about 8 ms of work, and waits twice for a processor. Each wait of this length can thus add 100 %.
const WAIT_PER_WORK: Duration = Duration::from_millis(4);

/// The recent samples of one disk, and the period that the next one covers.
#[derive(Debug, Default)]
pub(super) struct Meter {
    samples: Vec<u32>,
    sampled_at: Duration,
    period: Option<Period>,
}

#[derive(Debug)]
struct Period {
    began: Duration,
    usage: Usage,
    /// The number of readings before which the disk was busy, and their total lateness.
    readings: u32,
    lateness: Duration,
    last_busy: Duration,
}

impl Period {
    fn new(usage: Usage, began: Duration) -> Self {
        Self {
            began,
            usage,
            readings: 0,
            lateness: Duration::ZERO,
            last_busy: usage.busy,
        }
    }
}

impl Meter {
    /// Takes a reading of the disk's totals. `lateness` is the time by which the timer for this reading was late.
    pub(super) fn read(&mut self, usage: Usage, lateness: Duration, now: Duration) {
        let period = self.period.get_or_insert_with(|| Period::new(usage, now));
        if std::mem::replace(&mut period.last_busy, usage.busy) != usage.busy {
            period.readings += 1;
            period.lateness += lateness.saturating_sub(TIMER_SLACK);
        }
        let busy = usage.busy.saturating_sub(period.usage.busy);
        let work = usage.expected.saturating_sub(period.usage.expected);
        let is_fast = busy < work;
        let is_enough = if is_fast {
            work >= WORK_MIN
        } else {
            busy >= BUSY_MIN && !work.is_zero()
        };
        if now < period.began + PERIOD || !is_enough {
            if now >= period.began + PERIOD_MAX {
                *period = Period::new(usage, now);
            }
            return;
        }
        let service_time = busy.div_duration_f64(work);
        let starvation = (period.lateness / period.readings.max(1)).div_duration_f64(WAIT_PER_WORK);
        *period = Period::new(usage, now);
        // If waits for a processor can explain half of the time, the sample says nothing about the disk.
        if is_fast || starvation < service_time / 2.0 {
            if self.samples.len() == DiskSpeed::SAMPLES {
                self.samples.remove(0);
            }
            self.samples.push((service_time * 100.0).round() as u32);
            self.sampled_at = now;
        }
    }

    /// Returns the samples as in [`DiskSpeed::samples`], and the time of the last one.
    pub(super) fn samples(&self) -> (Vec<u32>, Duration) {
        (self.samples.clone(), self.sampled_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the samples after half a minute. The arguments are milliseconds for each second.
    fn samples(busy: u64, work: u64, lateness: u64) -> Vec<u32> {
        let (mut meter, ms) = (Meter::default(), Duration::from_millis);
        for second in 0..=30 {
            let usage = Usage {
                busy: ms(busy * second),
                expected: ms(work * second),
            };
            meter.read(usage, ms(lateness), ms(1000 * second));
        }
        meter.samples().0
    }

    #[test]
    fn samples_show_the_speed_and_not_the_load() {
        assert_eq!(samples(900, 1000, 0), [90; 4]);
        assert_eq!(samples(9, 10, 0), [90; 4]);
        assert_eq!(samples(1000, 100, 0), [1000; 4]);
    }

    #[test]
    fn a_disk_that_completes_little_or_nothing_has_no_samples() {
        for (busy, work) in [(0, 0), (30, 3), (1000, 0)] {
            assert!(samples(busy, work, 0).is_empty());
        }
    }

    #[test]
    fn slow_work_from_minutes_ago_is_not_part_of_a_sample() {
        let (mut meter, ms) = (Meter::default(), Duration::from_millis);
        for second in 0..=125_u64 {
            let (slow, fast) = (second.min(1), second.saturating_sub(120));
            let usage = Usage {
                busy: ms(900 * slow + 20 * fast),
                expected: ms(10 * slow + 200 * fast),
            };
            meter.read(usage, Duration::ZERO, ms(1000 * second));
        }
        assert_eq!(meter.samples().0, [10]);
    }

    #[test]
    fn a_starved_process_does_not_blame_its_disk() {
        assert!(samples(1000, 100, 40).is_empty());
        assert_eq!(samples(1000, 10, 40), [10_000; 4], "the waits cannot explain that");
        assert_eq!(samples(50, 100, 40), [50; 4]);
    }
}
