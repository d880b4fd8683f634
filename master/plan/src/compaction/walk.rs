//! One scan of one file, which may take many rounds.
//!
//! A scan begins with a [`Census`] of the file's chunks, and then reads the extents page by page. It
//! merges runs of small extents, and gathers the extents of wasteful chunks into new ones.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, Ino, StateTime};
use gabion_protocol::limits::{CHUNK_BYTES_DEFAULT, COMPACTION_INPUTS_MAX};

use super::budget::{DISK_BLOCK, RunExtent, RunLimits, next_run, urgent_allowance};
use super::census::{CHUNKS_MAX, Census, Waste};
use super::round::{Obstacle, Round};
use super::sharing::{Sharing, is_scrap};
use super::{BUSY_RUN_MIN, QUIET_MS};
use gabion_state::compaction::{self, RUN_MIN};
use gabion_state::key::{Content, Extent, Fragmented};
use gabion_state::read;
use gabion_state::rows::RowsError;

/// The extents that are looked at together. A busy file is not merged while it has fewer.
pub(super) const PAGE: usize = 2048;
/// The runs that one scan merges in a file that is being overwritten. More would delay the work that frees its space.
const BUSY_RUNS_MAX: usize = 4;
/// The largest allowance of a busy file. More costly merges wait for a pause, because the next writes would undo them.
const BUSY_ALLOWANCE_MAX: u64 = 256 << 10;
/// The shortest rest between two scans of a file, unless compaction is behind.
const REST: Duration = Duration::from_secs(1);
/// The rest for each extent of the file, which limits the share of time that the leader spends on a large one.
const REST_PER_EXTENT: Duration = Duration::from_micros(50);
/// The rest after a compaction has been abandoned, or could not begin.
pub(super) const REST_HELD_UP: Duration = Duration::from_secs(10);

/// The file that is being scanned, as it is in this round.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) file: Ino,
    pub(super) mark: Fragmented,
    pub(super) content: &'a Content,
}

/// How far a scan has come in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// It continues in a later round.
    Paused,
    /// It has ended, and the next scan should follow after `rest` and merge runs from the offset `runs_from` on.
    Ended { rest: Duration, runs_from: u64 },
    /// Nothing is left to compact in the file.
    Settled,
}

/// A scan in progress.
#[derive(Debug)]
pub(super) struct Walk {
    /// State time of the file's last change before the scan began.
    changed: StateTime,
    stage: Stage,
    sharing: Sharing,
    /// The offset in the file at which the stage continues.
    next: u64,
    /// The offset before which no run is merged any more.
    runs_from: u64,
    /// The number of runs that have been planned.
    runs: usize,
    /// Whether the scan found something to compact, or something that is being compacted.
    found: bool,
    /// Whether it found something that cannot be compacted at the moment.
    held_up: bool,
    /// Whether it had to wait for other compactions.
    was_behind: bool,
    /// Whether the file was being changed meanwhile, so that short runs and some waste were passed over.
    was_busy: bool,
}

#[derive(Debug)]
enum Stage {
    Counting(Census),
    Judging(Census),
    Planning(Batch),
}

/// The extents of wasteful chunks that are being collected for the next new chunk.
#[derive(Debug, Default)]
struct Batch {
    wasteful: HashMap<ChunkId, Waste>,
    /// The chunk at which the next census of this scan begins.
    next_census: Option<ChunkId>,
    ranges: Vec<Range<u64>>,
    bytes: u64,
    /// The end of the last extent that has been collected.
    end: u64,
}

/// The result of a step that plans compactions.
type Planned = Result<(), Obstacle>;

impl Subject<'_> {
    fn is_busy(&self, round: &Round<'_>) -> bool {
        round.scene.state_now.0.saturating_sub(self.mark.changed.0) < QUIET_MS
    }

    /// Returns the length that a new chunk should not exceed.
    fn bytes_max(&self) -> u64 {
        self.content.chunk_bytes.min(CHUNK_BYTES_DEFAULT)
    }

    /// Returns the larger allowance of a file whose writers would soon fail at a limit of extents.
    fn urgent_allowance(&self, round: &Round<'_>) -> Result<Option<u64>, RowsError> {
        let most = if self.is_busy(round) {
            BUSY_ALLOWANCE_MAX
        } else {
            u64::MAX
        };
        Ok(match urgent_allowance(self.content, self.bytes_max()) {
            Some(allowance) if compaction::is_versioned(round.rows, self.file)? => Some(allowance.min(most)),
            Some(_) | None => None,
        })
    }

    /// Returns the page of extents that begins at the offset `from`.
    fn page(&self, round: &mut Round<'_>, from: u64) -> Result<Vec<(u64, Extent)>, RowsError> {
        let extents = compaction::extents(round.rows, self.file, from, PAGE)?;
        round.rows_left = round.rows_left.saturating_sub(extents.len());
        Ok(extents)
    }
}

impl Walk {
    /// Begins a scan that merges runs from the offset `runs_from` on.
    pub(super) fn new(round: &Round<'_>, subject: Subject<'_>, runs_from: u64) -> Self {
        Self {
            changed: subject.mark.changed,
            stage: Stage::Counting(Census::new(None, CHUNKS_MAX)),
            sharing: Sharing::default(),
            next: 0,
            runs_from: if subject.is_busy(round) { runs_from } else { 0 },
            runs: 0,
            // These may end during the scan, and leave waste that its census has not seen.
            found: !round.taken(subject.file).is_empty(),
            held_up: false,
            was_behind: false,
            was_busy: false,
        }
    }

    /// Continues the scan for as long as the round allows.
    pub(super) fn advance(&mut self, round: &mut Round<'_>, subject: Subject<'_>) -> Result<Progress, RowsError> {
        self.was_busy |= subject.is_busy(round);
        self.sharing.begin_round(round, subject.file)?;
        while round.rows_left > 0 {
            match &mut self.stage {
                Stage::Counting(census) => {
                    let extents = subject.page(round, self.next)?;
                    extents.iter().for_each(|(_, extent)| census.count(extent));
                    match extents.get(PAGE - 1) {
                        Some((offset, _)) => self.next = offset + 1,
                        None => {
                            self.sharing.record(census.extents());
                            self.stage = Stage::Judging(std::mem::take(census));
                        }
                    }
                }
                Stage::Judging(census) => {
                    round.rows_left -= 1;
                    if compaction::may_have_waste(subject.content)
                        && let Some(used) = census.pop()
                    {
                        if let Some(chunk) = read::chunk(round.rows, used.0)? {
                            census.judge(used, &chunk);
                        }
                        continue;
                    }
                    let (wasteful, next_census) = census.finish(self.was_busy);
                    self.next = 0;
                    self.stage = Stage::Planning(Batch {
                        wasteful,
                        next_census,
                        ..Batch::default()
                    });
                }
                Stage::Planning(batch) => {
                    let mut batch = std::mem::take(batch);
                    match (self.plan_page(round, subject, &mut batch), batch.next_census) {
                        (Err(Obstacle::Rows(error)), _) => return Err(error),
                        (Ok(true), _) => self.stage = Stage::Planning(batch),
                        (Ok(false), None) => return Ok(self.end(subject)),
                        (Ok(false), from) => {
                            (self.stage, self.next) = (Stage::Counting(Census::new(from, CHUNKS_MAX)), 0)
                        }
                        (Err(Obstacle::Queue), _) => {
                            (self.stage, self.found, self.was_behind) = (Stage::Planning(batch), true, true);
                            break;
                        }
                        (Err(Obstacle::Servers), _) => {
                            (self.found, self.held_up) = (false, true);
                            return Ok(self.end(subject));
                        }
                    }
                }
            }
        }
        Ok(Progress::Paused)
    }

    /// Decides what follows a scan that has ended.
    fn end(&self, subject: Subject<'_>) -> Progress {
        let extents = u32::try_from(subject.content.extents).unwrap_or(u32::MAX);
        let usual = REST.max(REST_PER_EXTENT * extents);
        let rest = match (self.found, self.held_up) {
            (true, _) if self.was_behind || !self.was_busy => Duration::ZERO,
            (false, true) => usual.max(REST_HELD_UP),
            (false, false) if !self.was_busy && self.changed == subject.mark.changed => return Progress::Settled,
            _ => usual,
        };
        let runs_from = if self.runs == BUSY_RUNS_MAX { self.runs_from } else { 0 };
        Progress::Ended { rest, runs_from }
    }

    /// Plans the compactions of the next page of extents. Returns whether another page follows.
    fn plan_page(&mut self, round: &mut Round<'_>, subject: Subject<'_>, batch: &mut Batch) -> Result<bool, Obstacle> {
        let extents = subject.page(round, self.next)?;
        let taken = round.taken(subject.file);
        let part = |(offset, extent): &(u64, Extent)| {
            let before = taken.range(..offset + extent.length).next_back();
            let is_free = before.is_none_or(|(_, end)| end <= offset);
            RunExtent::new(*offset, extent, subject.content, is_free)
        };
        let mut parts: Vec<RunExtent> = extents.iter().map(part).collect();
        // Extents that are being compacted may be compacted further afterwards.
        self.found |= parts.iter().any(|part| !part.is_free);
        self.merge(round, subject, &extents, &mut parts)?;
        // A run may continue on the next page, so the pages overlap.
        let overlap = (extents.len() == PAGE).then_some(PAGE - COMPACTION_INPUTS_MAX);
        let own = &extents[..overlap.unwrap_or(extents.len())];
        for ((offset, extent), _) in own.iter().zip(&parts).filter(|(_, part)| part.is_free) {
            self.collect(round, subject, batch, (*offset, extent))
                .inspect_err(|_| self.next = *offset)?;
        }
        let Some(overlap) = overlap else {
            return self.flush(round, subject, batch).map(|()| false);
        };
        self.next = extents[overlap].0;
        Ok(true)
    }

    /// Plans to merge the runs among `extents`, and marks those in `parts`.
    fn merge(
        &mut self,
        round: &mut Round<'_>,
        subject: Subject<'_>,
        extents: &[(u64, Extent)],
        parts: &mut [RunExtent],
    ) -> Planned {
        let is_busy = subject.is_busy(round);
        let is_overwritten = is_busy && compaction::may_have_waste(subject.content);
        // A writer has the servers to itself until there is a page of extents. Compaction takes a fifth of the rate at which
        // one file can be appended to, and most files are quiet before that.
        let waiting = if is_overwritten {
            subject.content.extents
        } else {
            extents.len() as u64
        };
        if is_busy && waiting < PAGE as u64 {
            return Ok(());
        }
        let urgent = subject.urgent_allowance(round)?;
        let limits = RunLimits {
            least: if is_busy { BUSY_RUN_MIN } else { RUN_MIN },
            most: subject.content.extents.min(COMPACTION_INPUTS_MAX as u64) as usize,
            bytes_max: subject.bytes_max(),
            allowance: urgent.unwrap_or(DISK_BLOCK),
        };
        let mut candidates = parts.to_vec();
        let mut from = parts.partition_point(|part| part.offset < self.runs_from);
        while !(is_overwritten && self.runs >= BUSY_RUNS_MAX)
            && let Some(run) = next_run(&candidates, from, &limits)
        {
            from = run.start;
            // These checks read the chunks' rows, so they come last.
            for at in run.clone() {
                let (offset, extent) = &extents[at];
                let is_exempt = is_scrap(extent, subject.content);
                let may_copy = urgent.is_some()
                    || self
                        .sharing
                        .may_copy(round, subject.file, (*offset, extent), is_exempt)?;
                candidates[at].is_free = may_copy && self.is_readable(round, extent)?;
            }
            if candidates[run.clone()].iter().any(|part| !part.is_free) {
                continue;
            }
            let last = parts[run.end - 1];
            let range = parts[run.start].offset..last.offset + last.length;
            round.plan(subject.file, subject.content, std::slice::from_ref(&range))?;
            (self.found, self.runs, self.runs_from) = (true, self.runs + 1, range.end);
            for at in run {
                (parts[at].is_free, candidates[at].is_free) = (false, false);
            }
        }
        Ok(())
    }

    /// Returns whether the chunk of `extent` has enough replicas. If it has not, the file is scanned again later.
    fn is_readable(&mut self, round: &mut Round<'_>, extent: &Extent) -> Result<bool, RowsError> {
        let is_sound = round.is_sound(extent.chunk)?;
        self.held_up |= !is_sound;
        Ok(is_sound)
    }

    /// Adds an extent to `batch` if its chunk is wasteful.
    fn collect(
        &mut self,
        round: &mut Round<'_>,
        subject: Subject<'_>,
        batch: &mut Batch,
        (offset, extent): (u64, &Extent),
    ) -> Planned {
        let fits = extent.length <= compaction::bytes_max(subject.content);
        let Some(waste) = batch
            .wasteful
            .get(&extent.chunk)
            .filter(|_| fits && offset >= batch.end)
        else {
            return Ok(());
        };
        let is_exempt = *waste == Waste::NearlyAll;
        if !(self
            .sharing
            .may_copy(round, subject.file, (offset, extent), is_exempt)?
            && self.is_readable(round, extent)?)
        {
            return Ok(());
        }
        if batch.ranges.len() == COMPACTION_INPUTS_MAX || batch.bytes + extent.length > subject.bytes_max() {
            self.flush(round, subject, batch)?;
        }
        batch.end = offset + extent.length;
        batch.bytes += extent.length;
        batch.ranges.push(offset..batch.end);
        Ok(())
    }

    /// Plans a new chunk for the extents in `batch`, if there are any.
    fn flush(&mut self, round: &mut Round<'_>, subject: Subject<'_>, batch: &mut Batch) -> Result<(), Obstacle> {
        if !batch.ranges.is_empty() {
            round.plan(subject.file, subject.content, &batch.ranges)?;
            (self.found, batch.bytes) = (true, 0);
            batch.ranges.clear();
        }
        Ok(())
    }
}
