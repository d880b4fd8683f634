//! Scans the marked files in turn and in bounded steps, to find what can be compacted.
//!
//! A round reads a bounded number of rows. A file is done when a scan of all of it, begun after its last change, has found
//! nothing to compact and nothing that only has to wait.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::ids::Ino;

use super::round::Round;
use super::walk::{Progress, REST_HELD_UP, Subject, Walk};
use gabion_state::compaction;
use gabion_state::key::{self, Fragmented, FragmentedKey};
use gabion_state::rows::{Rows, RowsError};

pub use super::round::{Found, SweepInput, load};

/// The files that one round looks at.
const FILES: usize = 64;
/// The most scans in progress. Each can hold a census, so this limits the memory.
const WALKS_MAX: usize = 8;
/// The most files whose rest is remembered.
const RESTS_MAX: usize = 4096;

/// The positions of the scans.
#[derive(Debug, Default)]
pub struct Sweep {
    walks: BTreeMap<Ino, Walk>,
    rests: BTreeMap<Ino, Rest>,
    /// The file after which the next round begins.
    after: Option<Ino>,
}

/// A file between two scans.
#[derive(Debug, Clone, Copy, Default)]
struct Rest {
    /// The monotonic time at which the next scan may begin.
    until: Duration,
    /// The offset from which on that scan merges runs.
    runs_from: u64,
}

impl Sweep {
    /// Scans the next files, as many as one round allows.
    ///
    /// # Errors
    /// [`RowsError`] if the rows cannot be read.
    pub fn round(&mut self, rows: &dyn Rows, scene: &SweepInput<'_>) -> Result<Found, RowsError> {
        if self.rests.len() > RESTS_MAX {
            self.rests.clear();
        }
        let files = self.next_files(rows)?;
        let mut round = Round::new(rows, scene);
        let mut last_visited = None;
        for &(file, mark) in &files {
            if round.rows_left == 0 {
                break;
            }
            round.rows_left -= 1;
            self.visit(&mut round, file, mark)?;
            last_visited = Some(file);
        }
        let mut found = round.found;
        // The file that has just had the servers' time comes last, so that a busy file cannot starve the others.
        self.after = found.plans.last().map(|plan| plan.file).or(last_visited);
        found.is_unfinished = round.rows_left == 0 || (files.len() >= FILES && !found.settled.is_empty());
        Ok(found)
    }

    /// Returns the marked files for a round: the next ones in turn, and those whose scans are in progress.
    fn next_files(&mut self, rows: &dyn Rows) -> Result<Vec<(Ino, Fragmented)>, RowsError> {
        let mut files = compaction::fragmented(rows, self.after, FILES)?;
        if files.len() < FILES {
            let first = compaction::fragmented(rows, None, FILES - files.len())?;
            files.extend(first.into_iter().filter(|(file, _)| Some(*file) <= self.after));
        }
        let others = self
            .walks
            .keys()
            .filter(|file| files.iter().all(|(next, _)| next != *file));
        let mut continued = Vec::new();
        for file in others.copied().collect::<Vec<_>>() {
            match key::get(rows, &FragmentedKey(file))? {
                Some(mark) => continued.push((file, mark)),
                None => drop(self.walks.remove(&file)),
            }
        }
        continued.extend(files);
        Ok(continued)
    }

    /// Begins or continues the scan of `file`, unless the file is resting.
    fn visit(&mut self, round: &mut Round<'_>, file: Ino, mark: Fragmented) -> Result<(), RowsError> {
        let (now, walk) = (round.scene.now, self.walks.remove(&file));
        let progress = match compaction::content(round.rows, file)? {
            Some(content) => {
                let (content, rest) = (&content, self.rests.get(&file).copied().unwrap_or_default());
                if walk.is_none() && (now < rest.until || self.walks.len() == WALKS_MAX) {
                    return Ok(());
                }
                let subject = Subject { file, mark, content };
                let mut walk = walk.unwrap_or_else(|| Walk::new(round, subject, rest.runs_from));
                let progress = walk.advance(round, subject)?;
                self.walks
                    .extend((progress == Progress::Paused).then_some((file, walk)));
                progress
            }
            None => Progress::Settled,
        };
        match progress {
            Progress::Paused => {}
            Progress::Ended { rest, runs_from } => {
                let until = now + rest;
                self.rests.insert(file, Rest { until, runs_from });
            }
            Progress::Settled => {
                self.rests.remove(&file);
                round.found.settled.push((file, mark.changed));
            }
        }
        Ok(())
    }

    /// Leaves `file` alone for a while, because a compaction of it has failed or could not begin.
    pub fn avoid(&mut self, file: Ino, now: Duration) {
        self.walks.remove(&file);
        let until = now + REST_HELD_UP;
        self.rests.insert(file, Rest { until, runs_from: 0 });
    }
}

#[cfg(test)]
mod tests;
