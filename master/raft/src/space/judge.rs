//! Decides when a disk is low, when its reserve is released and created, and what a leader accepts meanwhile. Pure
//! functions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{DiskSpace, Level, SpaceOptions};

/// Default size of the reserve in bytes: what RocksDB needs to flush all its buffers, twice, and a log.
const RESERVE_BYTES: u64 = 256 << 20;
/// Default limit for old log entries in bytes. Each start reads and verifies them all.
const OLD_LOG_BYTES: u64 = 256 << 20;
/// The reserve, old log entries, and the free space below which a master is low are each at most this fraction of the
/// disk.
const PART_OF_DISK: u64 = 8;
/// How long a disk must be full before the reserve is released: a short burst of writes would otherwise use up the
/// reserve, too.
const PATIENCE: Duration = Duration::from_secs(2);

/// Limits in bytes, derived from the size of the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Watermarks {
    /// Size of the reserve.
    pub reserve: u64,
    /// With less free space the master is low.
    pub low: u64,
    /// With less free space the file system counts as full.
    pub full: u64,
    /// Most bytes of old log entries, which only a master that was away needs.
    pub old_log: u64,
}

impl Watermarks {
    /// Returns the watermarks for a disk of `disk` bytes. RocksDB may at any time flush all its buffers, and write as
    /// much log besides.
    #[must_use]
    pub fn of(disk: u64, options: SpaceOptions) -> Self {
        let part = disk / PART_OF_DISK;
        let low = options.write_buffers.saturating_mul(2).min(part);
        Self {
            reserve: options.reserve.unwrap_or_else(|| RESERVE_BYTES.min(part)),
            low,
            full: options.write_buffer.min(low / 4),
            old_log: OLD_LOG_BYTES.min(part),
        }
    }

    /// Returns the free space from which on a low master has enough again: a quarter more, so that its state does not
    /// alternate with every write.
    fn enough(&self) -> u64 {
        self.low + self.low / 4
    }

    /// Returns how many bytes must be free for the master to have enough space again; `held` says whether the reserve
    /// exists.
    #[must_use]
    pub fn needed(&self, held: bool) -> u64 {
        let reserve = if held { 0 } else { self.reserve };
        self.enough().saturating_add(reserve)
    }
}

/// One measurement of a disk.
#[derive(Debug, Clone, Copy)]
pub struct SpaceSample {
    /// Free bytes.
    pub free: u64,
    /// Whether the reserve exists.
    pub held: bool,
    /// Monotonic time of the measurement.
    pub now: Duration,
    /// A write has failed, or the process is about to start: a full disk needs the reserve at once.
    pub urgent: bool,
}

/// What to do with the reserve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Leave it as it is.
    Keep,
    /// Release it.
    Release,
    /// Create it.
    Make,
}

/// Decides from consecutive measurements of a disk, and remembers since when the disk is full or low.
#[derive(Debug)]
pub struct SpaceMonitor {
    marks: Watermarks,
    full_since: Option<Duration>,
    low: bool,
}

impl SpaceMonitor {
    /// Creates a monitor without measurements.
    #[must_use]
    pub fn new(marks: Watermarks) -> Self {
        Self {
            marks,
            full_since: None,
            low: false,
        }
    }

    /// Returns what to do with the reserve after the measurement `seen`.
    pub fn next_step(&mut self, seen: SpaceSample) -> Step {
        if seen.free >= self.marks.full {
            self.full_since = None;
        }
        match seen.held {
            true if seen.free < self.marks.full => {
                let since = *self.full_since.get_or_insert(seen.now);
                if seen.urgent || seen.now.saturating_sub(since) >= PATIENCE {
                    Step::Release
                } else {
                    Step::Keep
                }
            }
            false if seen.free >= self.marks.needed(false) => Step::Make,
            true | false => Step::Keep,
        }
    }

    /// Returns the level of free space, measured after the step: `free` bytes, and whether the reserve exists.
    pub fn level(&mut self, free: u64, held: bool) -> Level {
        let mark = if self.low { self.marks.enough() } else { self.marks.low };
        self.low = !held || free < mark;
        match (self.low, held) {
            (false, _) => Level::Enough,
            (true, true) => Level::Low,
            (true, false) => Level::Spent,
        }
    }
}

/// What a leader knows about the space on a voter's disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Voter {
    /// The voter was not asked yet, so it counts as having space.
    Unknown,
    /// The voter does not answer, so it stores no entries.
    Silent,
    /// The voter's answer.
    Said(DiskSpace),
}

impl Voter {
    /// Returns whether the voter is assumed to store further entries.
    fn takes(&self) -> bool {
        match self {
            Self::Unknown => true,
            Self::Silent => false,
            Self::Said(room) => room.level == Level::Enough,
        }
    }

    /// Returns whether the voter has reported too little space.
    fn is_low(&self) -> bool {
        matches!(self, Self::Said(room) if room.level != Level::Enough)
    }
}

/// What a leader does about commands that need space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum WritePolicy {
    /// It accepts all commands.
    #[default]
    Open,
    /// It still accepts all commands, but hands leadership over to this voter, which has space.
    HandOver(u64),
    /// Its own reserve is used up while others have space: this voter must lead before any command that needs space is
    /// accepted.
    HandOverFirst(u64),
    /// It accepts no command that needs space: fewer than a majority have any.
    Closed,
}

/// Decides from the space on the disks of all `voters`, the `leader` included. A minority of low voters changes nothing
/// for clients, even if the leader is one of them.
#[must_use]
pub fn verdict(leader: u64, voters: &BTreeMap<u64, Voter>) -> WritePolicy {
    let majority = voters.len() / 2 + 1;
    let takers = voters.values().filter(|voter| voter.takes()).count();
    if !voters.values().any(Voter::is_low) {
        // Voters that do not answer are no matter of space.
        return WritePolicy::Open;
    }
    if takers < majority {
        return WritePolicy::Closed;
    }
    let own = voters.get(&leader);
    let with_room = |(_, voter): &(&u64, &Voter)| matches!(voter, Voter::Said(room) if room.level == Level::Enough);
    let heir = voters.iter().find(with_room).map(|(id, _)| *id);
    match (own, heir) {
        (Some(Voter::Said(room)), Some(heir)) => match room.level {
            Level::Enough => WritePolicy::Open,
            Level::Low => WritePolicy::HandOver(heir),
            Level::Spent => WritePolicy::HandOverFirst(heir),
        },
        (_, _) => WritePolicy::Open,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const MARKS: Watermarks = Watermarks {
        reserve: 256 * MIB,
        low: 128 * MIB,
        full: 16 * MIB,
        old_log: 256 * MIB,
    };

    fn seen(free_mib: u64, held: bool, at: u64) -> SpaceSample {
        SpaceSample {
            free: free_mib * MIB,
            held,
            now: Duration::from_millis(at),
            urgent: false,
        }
    }

    #[test]
    fn marks_fit_the_disk() {
        let options = SpaceOptions {
            reserve: None,
            write_buffer: 16 * MIB,
            write_buffers: 64 * MIB,
        };
        assert_eq!(Watermarks::of(1 << 40, options), MARKS);
        let small = Watermarks::of(512 * MIB, options);
        assert_eq!((small.reserve, small.low, small.full), (64 * MIB, 64 * MIB, 16 * MIB));
        assert_eq!(small.old_log, 64 * MIB);
        let tiny = Watermarks::of(64 * MIB, options);
        assert_eq!((tiny.reserve, tiny.low, tiny.full), (8 * MIB, 8 * MIB, 2 * MIB));
        let asked = SpaceOptions {
            reserve: Some(7),
            ..options
        };
        assert_eq!(Watermarks::of(1 << 40, asked).reserve, 7);
    }

    #[test]
    fn the_reserve_goes_when_the_disk_stays_full_and_comes_back_with_room() {
        let mut judge = SpaceMonitor::new(MARKS);
        assert_eq!(judge.next_step(seen(1000, false, 0)), Step::Make);
        assert_eq!(judge.next_step(seen(744, true, 0)), Step::Keep);
        assert_eq!(judge.level(744 * MIB, true), Level::Enough);
        assert_eq!(judge.next_step(seen(100, true, 100)), Step::Keep);
        assert_eq!(judge.level(100 * MIB, true), Level::Low);
        // A short burst, after which the usage falls again.
        assert_eq!(judge.next_step(seen(1, true, 200)), Step::Keep);
        assert_eq!(judge.next_step(seen(20, true, 1900)), Step::Keep);
        assert_eq!(judge.next_step(seen(1, true, 2300)), Step::Keep);
        assert_eq!(judge.next_step(seen(0, true, 4300)), Step::Release);
        assert_eq!(judge.level(256 * MIB, false), Level::Spent);
        // Space for the reserve alone is not enough.
        assert_eq!(judge.next_step(seen(256, false, 4400)), Step::Keep);
        assert_eq!(judge.next_step(seen(415, false, 4500)), Step::Keep);
        assert_eq!(judge.next_step(seen(416, false, 4600)), Step::Make);
        assert_eq!(judge.level(160 * MIB, true), Level::Enough);
    }

    #[test]
    fn a_failed_write_has_no_patience() {
        let mut judge = SpaceMonitor::new(MARKS);
        let urgent = SpaceSample {
            urgent: true,
            ..seen(0, true, 0)
        };
        assert_eq!(judge.next_step(urgent), Step::Release);
        let roomy = SpaceSample {
            urgent: true,
            ..seen(17, true, 0)
        };
        assert_eq!(judge.next_step(roomy), Step::Keep);
    }

    #[test]
    fn it_is_well_again_only_with_more_room_than_it_was_low_with() {
        let mut judge = SpaceMonitor::new(MARKS);
        assert_eq!(judge.level(128 * MIB, true), Level::Enough);
        assert_eq!(judge.level(127 * MIB, true), Level::Low);
        assert_eq!(judge.level(159 * MIB, true), Level::Low);
        assert_eq!(judge.level(160 * MIB, true), Level::Enough);
        assert_eq!(judge.level(130 * MIB, true), Level::Enough);
        assert_eq!((MARKS.needed(true), MARKS.needed(false)), (160 * MIB, 416 * MIB));
    }

    fn said(level: Level) -> Voter {
        Voter::Said(DiskSpace {
            level,
            free: 1,
            needed: 2,
            dir: "/m".into(),
        })
    }

    fn voters(all: [Voter; 3]) -> BTreeMap<u64, Voter> {
        (1..).zip(all).collect()
    }

    #[test]
    fn a_low_minority_changes_nothing_and_a_low_majority_closes() {
        use Level::{Enough, Low, Spent};
        let is = |all: [Voter; 3], expected| {
            assert_eq!(verdict(1, &voters(all.clone())), expected, "{all:?}");
        };
        is([said(Enough), said(Enough), said(Enough)], WritePolicy::Open);
        is([said(Enough), said(Low), said(Enough)], WritePolicy::Open);
        is([said(Enough), Voter::Silent, Voter::Silent], WritePolicy::Open);
        is([said(Enough), said(Spent), Voter::Unknown], WritePolicy::Open);
        is([said(Low), said(Enough), said(Enough)], WritePolicy::HandOver(2));
        is([said(Low), Voter::Unknown, said(Enough)], WritePolicy::HandOver(3));
        is([said(Spent), said(Enough), said(Enough)], WritePolicy::HandOverFirst(2));
        is([said(Low), Voter::Unknown, Voter::Unknown], WritePolicy::Open);
        is([said(Enough), said(Low), said(Low)], WritePolicy::Closed);
        is([said(Low), said(Low), said(Enough)], WritePolicy::Closed);
        is([said(Low), Voter::Silent, said(Enough)], WritePolicy::Closed);
        is([said(Enough), said(Low), Voter::Silent], WritePolicy::Closed);
        let alone = BTreeMap::from([(1, said(Low))]);
        assert_eq!(verdict(1, &alone), WritePolicy::Closed);
    }
}
