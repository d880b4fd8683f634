//! Re-reads replicas for the scrub and on request, piece by piece, so that foreground work can run in between. A damaged
//! replica is quarantined.
//!
//! Large chunks are read past the page cache, so that this neither trusts nor displaces it.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::{ChunkId, ReplicaNumber};

use super::reread::{Reread, check_blob};
use crate::storage::chunks::data_dirs::chunk_path;
use crate::storage::chunks::lookup::Found;
use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::record::{Place, Record, State};
use crate::storage::store::Store;

impl Store {
    /// Re-reads a replica, past the page cache where the file system allows it, and returns what it found. Damage sets the
    /// replica aside. One re-read runs at a time, so that foreground work is not delayed.
    ///
    /// # Errors
    /// [`DiskError`] if its record or, for want of resources, its file cannot be read.
    pub async fn verify(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<ReplicaCheck, DiskError> {
        let Ok(_turn) = self.0.verifying.acquire().await else {
            return Err(DiskError::Stopping);
        };
        match self.verify_once(chunk, replica).await? {
            // It may have moved to another disk while it was read.
            ReplicaCheck::Missing if self.disks().len() > 1 => Box::pin(self.verify_once(chunk, replica)).await,
            verdict => Ok(verdict),
        }
    }

    async fn verify_once(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<ReplicaCheck, DiskError> {
        let Some(found) = self.find(chunk, replica).await? else {
            return Ok(ReplicaCheck::Missing);
        };
        if found.record.state == State::Open {
            return Ok(ReplicaCheck::Unsealed {
                length: found.record.length,
            });
        }
        let verdict = match self.read_again(chunk, &found, Duration::ZERO).await?.0 {
            // The replica has failed before, so the masters must not count on it even if it reads correctly now.
            ReplicaCheck::Good { .. } if found.record.state == State::SetAside => ReplicaCheck::Unreadable {
                what: "the replica was quarantined earlier because it was damaged or unreadable".to_owned(),
            },
            other => other,
        };
        self.judged(chunk, &found, verdict).await
    }

    /// Sets a replica aside if `verdict`, the result of re-reading it, shows damage. If it was dropped or replaced meanwhile,
    /// there was none: the result is [`ReplicaCheck::Missing`].
    async fn judged(&self, chunk: ChunkId, read: &Found, verdict: ReplicaCheck) -> Result<ReplicaCheck, DiskError> {
        let (ReplicaCheck::Damaged { what, .. } | ReplicaCheck::Unreadable { what }) = &verdict else {
            return Ok(verdict);
        };
        let replica = read.record.replica;
        // The record is deleted before the file: if it is still there, the file should be too.
        let still = self.find(chunk, replica).await?;
        let same = still.is_some_and(|now| Arc::ptr_eq(&now.disk, &read.disk) && now.record == read.record);
        if !same {
            return Ok(ReplicaCheck::Missing);
        }
        self.set_aside(chunk, replica, what).await;
        Ok(verdict)
    }

    /// Re-reads one chunk of `disk`. Before each piece it waits for up to `patience` while the disk has foreground work. Returns
    /// the result and how often it had to wait. Damage sets the replica aside.
    pub(crate) async fn scrub(
        &self,
        disk: &Arc<Disk>,
        chunk: ChunkId,
        record: &Arc<Record>,
        patience: Duration,
    ) -> Result<(ReplicaCheck, u64), DiskError> {
        let found = Found {
            disk: Arc::clone(disk),
            record: Arc::clone(record),
        };
        let (verdict, waits) = self.read_again(chunk, &found, patience).await?;
        Ok((self.judged(chunk, &found, verdict).await?, waits))
    }

    /// Re-reads a chunk and compares it with its record. Returns the result and how often it had to wait for foreground work.
    async fn read_again(
        &self,
        chunk: ChunkId,
        found: &Found,
        patience: Duration,
    ) -> Result<(ReplicaCheck, u64), DiskError> {
        let Found { disk, record } = found;
        let mut waits = u64::from(disk.foreground.wait_until_idle(patience).await);
        let owned = Arc::clone(record);
        if record.place == Place::Blob {
            let check = move |index: &Index| check_blob(index, chunk, &owned);
            return Ok((disk.read_index(&disk.scrubs, check).await?, waits));
        }
        let mut reread = Reread::new(chunk_path(&disk.dir, chunk));
        loop {
            let found = found.clone();
            // With the last step the file is closed, on the thread that has read it.
            let step = move || {
                let verdict = reread.step(&found.record, &found.disk.pool)?;
                Ok(verdict.map_or(ControlFlow::Continue(reread), ControlFlow::Break))
            };
            match disk.scrubs.run(step).await? {
                ControlFlow::Break(verdict) => return Ok((verdict, waits)),
                ControlFlow::Continue(rest) => reread = rest,
            }
            waits += u64::from(disk.foreground.wait_until_idle(patience).await);
        }
    }
}
