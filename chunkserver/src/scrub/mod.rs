//! Scrub: every replica is re-read from its disk within a period, and damage is found before a reader needs the replica.
//!
//! | file | what it is |
//! |---|---|
//! | `pass` | decides which chunk is read next, and when (without side effects) |
//! | `mark` | the scrub cursor of a disk, as its index stores it **[format]** |
//! | `tracker` | the progress that is reported to the masters, and the requests of operators |
//! | `mod` | one task per disk that reads the chunks |
//!
//! A replica is compared with its block CRCs and its whole CRC in the index, and the index's length and CRC with the masters': so
//! an old file with an equally old index is found, too. The masters are asked chunk by chunk, by a query that they answer anyway:
//! for a million chunks and a period of two weeks that is less than one query a second. It needs no state on either side, and the
//! answer is as recent as the check of the bytes.
//!
//! Invariants: a replica is set aside only because of its own bytes, its record or the reply of the leading master; exhausted
//! resources of this process, a master that does not answer, or a disk out of service is never taken for damage; nothing is
//! deleted. If the masters contradict many sound replicas, they are not believed.

mod mark;
mod pass;
mod tracker;

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::{ChunkId, StateTime};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::masters::Masters;
use crate::storage::{Disk, DiskError, Next, Record, Store};

pub(crate) use pass::Limits;
pub(crate) use tracker::ScrubTracker;

use mark::ScrubCursor;
use pass::{Pass, STEP_BYTES, Step};

/// How many sound replicas may differ from what the masters have before the masters are not believed: this number, or one in
/// [`DOUBT_PART`] of the replicas read in a pass if that is more.
const DOUBT_MIN: u64 = 16;
const DOUBT_PART: u64 = 100;
/// Time between two attempts after an error that may pass.
const AGAIN: Duration = Duration::from_secs(1);

/// Scrubs all disks of a server until `stop`, then saves the progress.
pub(crate) async fn run(store: Store, masters: Masters, limits: Limits, stop: CancellationToken) {
    masters.scrub().expect(store.disks().len());
    let disks = store.disks().iter().enumerate().map(|(number, disk)| {
        let scrub = Scrub {
            store: store.clone(),
            masters: masters.clone(),
            asked: masters.scrub().asked(),
            disk: Arc::clone(disk),
            number,
            owed: 0,
            differing: 0,
        };
        scrub.run(limits, &stop)
    });
    futures_util::future::join_all(disks).await;
}

/// The scrub of one disk.
struct Scrub {
    store: Store,
    masters: Masters,
    asked: watch::Receiver<u64>,
    disk: Arc<Disk>,
    number: usize,
    /// Bytes read since the scrub last waited for foreground work.
    owed: u64,
    /// Sound replicas of this pass that differ from what the masters have.
    differing: u64,
}

impl Scrub {
    async fn run(mut self, limits: Limits, stop: &CancellationToken) {
        let mut pass = None;
        // It ends by itself when the disk has failed.
        let ended = stop.run_until_cancelled(self.work(&mut pass, limits)).await;
        if ended.is_some() {
            self.masters.scrub().leave(self.number);
            return;
        }
        if let Some(pass) = pass
            && let Err(error) = self.disk.set_scrub_mark(pass.mark().encode()).await
        {
            tracing::warn!(
                %error,
                "cannot save scrub progress; after a restart, the scrub will resume from an earlier position"
            );
        }
    }

    /// Scrubs the disk until it has failed. `pass` keeps the progress for the caller, which may stop this at any time.
    async fn work(&mut self, pass: &mut Option<Pass>, limits: Limits) {
        self.masters.ready().await;
        let mark = self.load().await;
        let pass = pass.insert(Pass::new(mark, limits));
        self.show(pass);
        self.masters.scrub().durable(self.number, pass.mark().asked);
        let mut began = None;
        while self.disk.rebuild.is_pending() || !self.disk.has_failed() {
            let now = self.now().await;
            let asked = *self.asked.borrow_and_update();
            match self.turn(pass, asked, now).await {
                Ok(()) => {}
                Err(DiskError::Stopping) => return,
                Err(error) => {
                    tracing::debug!(%error, dir = %self.disk.dir.display(), "error while scrubbing the disk; retrying");
                    sleep(AGAIN).await;
                }
            }
            if began != pass.mark().started {
                began = pass.mark().started;
                self.differing = 0;
                // If this fails, the next turn finds the disk's error.
                let _ = self.disk.forget_cached_index().await;
            }
        }
        tracing::warn!(dir = %self.disk.dir.display(), "scrub stopped because the disk is out of service");
    }

    /// Reads the cursor of an earlier run. If it cannot be read, only a pass is begun anew.
    async fn load(&self) -> Option<ScrubCursor> {
        let bytes = self.disk.scrub_mark().await.ok().flatten()?;
        let mark = ScrubCursor::decode(&bytes);
        mark.inspect_err(|why| tracing::warn!(why, "cannot load scrub progress; starting a new pass"))
            .ok()
    }

    /// Waits for the state time and returns it.
    async fn now(&self) -> StateTime {
        loop {
            if let Ok((_, now)) = self.masters.standing() {
                return now;
            }
            sleep(AGAIN).await;
        }
    }

    /// Does one step of a pass.
    async fn turn(&mut self, pass: &mut Pass, asked: u64, now: StateTime) -> Result<(), DiskError> {
        if asked != 0 && asked != pass.mark().asked {
            pass.ask(asked, self.disk.last_chunk().await?, now);
        }
        let step = pass.next(now, self.disk.holdings.bytes());
        self.show(pass);
        match step {
            Step::Save => {
                self.disk.set_scrub_mark(pass.mark().encode()).await?;
                pass.saved(now);
                self.masters.scrub().durable(self.number, pass.mark().asked);
            }
            Step::Wait { ms } => {
                tokio::select! {
                    () = sleep(Duration::from_millis(ms)) => {}
                    // The sender lives as long as this task.
                    _ = self.asked.changed() => self.asked.mark_changed(),
                }
            }
            Step::Read { after, until } => self.read(pass, after, until, now).await?,
        }
        Ok(())
    }

    /// Updates the progress that is reported to the masters.
    fn show(&self, pass: &Pass) {
        self.masters
            .scrub()
            .show(self.number, *pass.mark(), self.disk.holdings.bytes());
    }

    /// Examines the next chunk after `after`, up to `until`, and records the result in `pass`.
    async fn read(
        &mut self,
        pass: &mut Pass,
        after: Option<ChunkId>,
        until: Option<ChunkId>,
        now: StateTime,
    ) -> Result<(), DiskError> {
        match self.disk.next_to_scrub(after, until).await? {
            Next::End => pass.at_end(now),
            Next::Passed(chunk) => pass.read(chunk, 0, false),
            Next::SetAside(chunk, record) => {
                self.room_for_reports().await;
                let what = "the replica was quarantined earlier because it was damaged or unreadable";
                self.store.report(chunk, record.replica, what);
                pass.read(chunk, 0, false);
            }
            Next::Chunk(chunk, record) => {
                self.room_for_reports().await;
                let damaged = self.check(pass, chunk, &record, now).await?;
                pass.read(chunk, record.length, damaged);
            }
        }
        Ok(())
    }

    /// Re-reads a replica and compares it with what the masters have. Returns whether it is damaged.
    async fn check(
        &mut self,
        pass: &Pass,
        chunk: ChunkId,
        record: &Arc<Record>,
        now: StateTime,
    ) -> Result<bool, DiskError> {
        let patience = self.patience(pass, record.length, now);
        let (verdict, waits) = self.store.scrub(&self.disk, chunk, record, patience).await?;
        self.masters.scrub().gave_way(waits);
        match verdict {
            ReplicaCheck::Damaged { .. } | ReplicaCheck::Unreadable { .. } => Ok(true),
            // It was dropped meanwhile.
            ReplicaCheck::Missing | ReplicaCheck::Unsealed { .. } => Ok(false),
            ReplicaCheck::Good { .. } => {
                let Some(what) = self.differs(chunk, record).await else {
                    return Ok(false);
                };
                self.differing += 1;
                if !masters_are_credible(self.differing, pass.mark().chunks) {
                    tracing::error!(
                        %chunk, what, differing = self.differing,
                        "not quarantining replica: too many replicas pass their local checksums but do not match the \
                         masters' metadata, so the metadata may be outdated; check \
                         whether the masters were started from old copies of their directories"
                    );
                    return Ok(false);
                }
                self.store.set_aside(chunk, record.replica, &what).await;
                Ok(true)
            }
        }
    }

    /// Returns how long to wait for foreground work before the next `bytes`. Small chunks wait once for many of them, not one by
    /// one.
    fn patience(&mut self, pass: &Pass, bytes: u64, now: StateTime) -> Duration {
        self.owed += bytes;
        if self.owed < STEP_BYTES {
            return Duration::ZERO;
        }
        self.owed = 0;
        Duration::from_millis(pass.max_yield_ms(now, self.disk.holdings.bytes()))
    }

    /// Returns how a replica whose bytes fit its record differs from what the masters have, if it does. It waits for a leader: a
    /// replica that was not compared does not count as read.
    async fn differs(&self, chunk: ChunkId, record: &Record) -> Option<String> {
        let sum = (record.length, record.crc);
        loop {
            match self.masters.differs(chunk, record.replica, sum).await {
                Ok(difference) => return difference,
                Err(error) => {
                    tracing::debug!(
                        %chunk, %error,
                        "scrub cannot get the expected checksum from the masters; retrying"
                    );
                    sleep(AGAIN).await;
                }
            }
        }
    }

    /// Waits until a damage report can be accepted, so that no damage is found that could not be reported.
    async fn room_for_reports(&self) {
        while !self.store.takes_reports() {
            sleep(AGAIN).await;
        }
    }
}

/// Returns whether the masters can be believed when `differing` of `read` replicas differ from what they have, although the bytes
/// fit their records. A disk restores an old file now and then; a master that was restored from a backup differs in much.
fn masters_are_credible(differing: u64, read: u64) -> bool {
    differing <= DOUBT_MIN.max(read / DOUBT_PART)
}

#[cfg(test)]
mod tests;
