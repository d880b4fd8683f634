//! Decides which chunk of a disk the scrub reads next, and when. It has no side effects: time is an argument, and chunks are
//! known only as they are read.
//!
//! A *regular* pass lasts nine tenths of a period; the rest is a reserve for delays. Its cursor goes through the chunks in the
//! order of ids at an even rate and reaches the end when eight tenths are over; then it waits there and reads new chunks until
//! the next pass begins. New chunks have the highest ids, so the pass meets them at its end; a replica that arrives below the
//! cursor is read by the next pass, at most a period later. So every replica is read at least once in a period, if the rate limit
//! allows that for the bytes there are.
//!
//! A pass that an operator has requested (*asked*) reads at the rate limit, up to the chunk that was the last when it began, and
//! a regular pass begins after it.
//!
//! Invariants: a chunk that exists from the beginning of a pass to its end is read once in it, and again only if the process
//! ended after reading and before saving; in any span of time no more is read than the rate limit allows for it, plus one chunk.

use gabion_protocol::messages::master::ScrubPass;
use gabion_protocol::{ChunkId, StateTime};

use super::mark::{Kind, ScrubCursor};

/// Duration of a regular pass, in tenths of the period.
const PASS_TENTHS: u64 = 9;
/// Time after which its cursor reaches the end, in tenths of the period.
const SPREAD_TENTHS: u64 = 8;
/// Time between two saves of the cursor, while it moves.
const SAVE_MS: u64 = 5_000;
/// Longest wait: the number of stored bytes, and with it the rate, may change meanwhile.
const WAIT_MS_MAX: u64 = 60_000;
/// Longest wait for foreground work before each [`STEP_BYTES`].
const PATIENCE_MS_MAX: u64 = 1_000;
/// Bytes read between two checks for foreground work.
pub(crate) const STEP_BYTES: u64 = 1 << 20;

/// The limits that determine the speed of the scrub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    /// The period in milliseconds within which every replica is read.
    pub(crate) period_ms: u64,
    /// Most bytes read per second.
    pub(crate) rate_max: u64,
}

/// The next step of the scrub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Store the cursor durably, then call [`Pass::next`] again.
    Save,
    /// Read the first sealed chunk after `after`, up to `until`; then call [`Pass::read`], or [`Pass::at_end`] if there is none.
    Read {
        after: Option<ChunkId>,
        until: Option<ChunkId>,
    },
    /// Call [`Pass::next`] again after `ms` milliseconds, or when an operator requests a pass.
    Wait { ms: u64 },
}

/// The state of a disk's scrub.
#[derive(Debug, Clone)]
pub(crate) struct Pass {
    limits: Limits,
    mark: ScrubCursor,
    /// Bytes read ahead of the rate of this pass, in thousandths of a byte.
    ahead: u64,
    /// Bytes read ahead of the rate limit in any pass, in thousandths of a byte.
    debt: u64,
    /// The time up to which both have been reduced.
    paid: Option<StateTime>,
    /// When the cursor was last saved in this run.
    saved: Option<StateTime>,
    /// The cursor has a change that must be durable before anything else happens.
    must_save: bool,
    dirty: bool,
    /// When to look for new chunks, after the end was reached.
    next_check: Option<StateTime>,
}

impl Pass {
    /// Continues at the cursor `mark`, or begins anew without one.
    pub(crate) fn new(mark: Option<ScrubCursor>, limits: Limits) -> Self {
        Self {
            limits,
            mark: mark.unwrap_or_default(),
            ahead: 0,
            debt: 0,
            paid: None,
            saved: None,
            must_save: false,
            dirty: false,
            next_check: None,
        }
    }

    /// Returns the cursor, which is to be stored and reported.
    pub(crate) fn mark(&self) -> &ScrubCursor {
        &self.mark
    }

    /// Records that the cursor was stored durably as [`Self::mark`] returned it.
    pub(crate) fn saved(&mut self, now: StateTime) {
        self.saved = Some(now);
        self.must_save = false;
        self.dirty = false;
    }

    /// Begins the pass that an operator has requested, unless `request` was accepted before. `last` is the last chunk on the
    /// disk.
    pub(crate) fn ask(&mut self, request: u64, last: Option<ChunkId>, now: StateTime) {
        if request == 0 || request == self.mark.asked {
            return;
        }
        self.mark.asked = request;
        self.begin(Kind::Asked, now);
        self.mark.until = last;
        // On a disk without chunks the pass is complete at once.
        if last.is_none() {
            self.complete(now);
        }
    }

    /// Returns the next step, while `stored` bytes of sealed chunks are on the disk.
    pub(crate) fn next(&mut self, now: StateTime, stored: u64) -> Step {
        match self.mark.started {
            None => self.begin(Kind::Regular, now),
            // State time goes back only if the masters were restored from a backup.
            Some(started) if started > now => self.mark.started = Some(now),
            Some(started) => {
                let over = now.0 - started.0 >= self.limits.period_ms / 10 * PASS_TENTHS;
                if over && self.mark.kind == Kind::Regular && self.mark.ended {
                    self.begin(Kind::Regular, now);
                }
            }
        }
        let since_saved = self.saved.map_or(0, |saved| now.0.saturating_sub(saved.0));
        if self.must_save || self.dirty && since_saved >= SAVE_MS {
            return Step::Save;
        }
        self.saved.get_or_insert(now);
        let rate = self.rate(now, stored);
        self.pay(rate, now);
        if self.ahead > 0 || self.debt > 0 {
            let most = self.ahead.div_ceil(rate).max(self.debt.div_ceil(self.limits.rate_max));
            return self.wait(most);
        }
        if let Some(at) = self.next_check.filter(|at| *at > now) {
            return self.wait(at.0 - now.0);
        }
        Step::Read {
            after: self.mark.after,
            until: self.mark.until,
        }
    }

    /// Records that `chunk` was examined and `bytes` of it were read; 0 if there was nothing to read.
    pub(crate) fn read(&mut self, chunk: ChunkId, bytes: u64, damaged: bool) {
        self.mark.after = Some(chunk);
        self.mark.bytes = self.mark.bytes.saturating_add(bytes);
        self.mark.chunks += u64::from(bytes > 0 || damaged);
        self.mark.damaged += u64::from(damaged);
        let thousandths = bytes.saturating_mul(1000);
        self.ahead = self.ahead.saturating_add(thousandths);
        self.debt = self.debt.saturating_add(thousandths);
        self.dirty = true;
        self.next_check = None;
    }

    /// Records that there is no chunk after the cursor.
    pub(crate) fn at_end(&mut self, now: StateTime) {
        if self.mark.kind == Kind::Asked || !self.mark.ended {
            self.complete(now);
        }
        let pause = (self.limits.period_ms / 100).clamp(100, WAIT_MS_MAX);
        self.next_check = Some(now.plus(pause));
    }

    /// Returns how many milliseconds the scrub waits for foreground work before the next [`STEP_BYTES`]. In a regular pass that
    /// is no longer than its rate allows, so that a disk that is never idle is scrubbed, too.
    pub(crate) fn max_yield_ms(&self, now: StateTime, stored: u64) -> u64 {
        match self.mark.kind {
            Kind::Asked => PATIENCE_MS_MAX,
            Kind::Regular => (STEP_BYTES * 1000 / self.rate(now, stored)).min(PATIENCE_MS_MAX),
        }
    }

    /// Starts a pass at the first chunk. The new cursor must be saved before anything is read.
    fn begin(&mut self, kind: Kind, now: StateTime) {
        self.mark = ScrubCursor {
            kind,
            started: Some(now),
            asked: self.mark.asked,
            last: self.mark.last,
            ..ScrubCursor::default()
        };
        self.ahead = 0;
        self.next_check = None;
        self.must_save = true;
    }

    /// Records that the pass has read all of its chunks. A regular pass follows one that an operator has requested.
    fn complete(&mut self, now: StateTime) {
        self.mark.last = Some(ScrubPass {
            started: self.mark.started.unwrap_or(now),
            ended: now,
            bytes: self.mark.bytes,
            chunks: self.mark.chunks,
            damaged: self.mark.damaged,
        });
        self.mark.ended = true;
        self.must_save = true;
        if self.mark.kind == Kind::Asked {
            self.begin(Kind::Regular, now);
        }
    }

    /// Returns the rate of the pass in bytes per second, at least 1.
    fn rate(&self, now: StateTime, stored: u64) -> u64 {
        if self.mark.kind == Kind::Asked {
            return self.limits.rate_max;
        }
        let spread = self.limits.period_ms / 10 * SPREAD_TENTHS;
        let began = self.mark.started.unwrap_or(now);
        let left = (began.0.saturating_add(spread)).saturating_sub(now.0);
        if left == 0 {
            return self.limits.rate_max;
        }
        let over = |bytes: u64, ms: u64| u64::try_from(u128::from(bytes) * 1000 / u128::from(ms)).unwrap_or(u64::MAX);
        // The remaining bytes are not known exactly, because chunks that were read may have been dropped since. So the even rate
        // is the minimum.
        let even = over(stored, spread.max(1));
        let needed = over(stored.saturating_sub(self.mark.bytes), left);
        even.max(needed).clamp(1, self.limits.rate_max)
    }

    /// Reduces what was read ahead by what `rate` and the rate limit allow for the time since the last call.
    fn pay(&mut self, rate: u64, now: StateTime) {
        let since = self.paid.map_or(0, |paid| now.0.saturating_sub(paid.0));
        self.ahead = self.ahead.saturating_sub(rate.saturating_mul(since));
        self.debt = self.debt.saturating_sub(self.limits.rate_max.saturating_mul(since));
        self.paid = Some(now);
    }

    /// Returns a wait of `ms` milliseconds, but not beyond the next save.
    fn wait(&self, ms: u64) -> Step {
        let longest = if self.dirty { SAVE_MS } else { WAIT_MS_MAX };
        Step::Wait {
            ms: ms.clamp(1, longest),
        }
    }
}

#[cfg(test)]
mod tests;
