//! Delegations and queued changes, as the mount needs them. `docs/design/write-back.md` explains the protocol.

use std::ops::Range;
use std::sync::Arc;

use gabion_protocol::messages::master::{Delegated, Op, Response, WriteBack};
use gabion_protocol::{Ino, WireError};
use parking_lot::Mutex;

use crate::api::mount::holder::{HolderStatus, WriteBackCounters};
use crate::base::error::{unexpected_from_master, unpack};
use crate::data::write::{QueuedChange, store_queued};
use crate::{Client, Error, Holder};

/// Sends the steps of one holder's write-back, one after the other.
///
/// Every call fails with [`crate::ErrorCode::HolderEnded`] once the masters have evicted the holder, and otherwise with any error
/// of reaching the masters. After an error, the step may still take effect until a later one succeeds.
#[derive(Debug)]
pub struct WriteBackSession {
    /// Has sessions of its own, so that the queue never waits behind a command that waits for another mount.
    client: Client,
    status: Arc<HolderStatus>,
    counters: Arc<Mutex<WriteBackCounters>>,
}

impl Client {
    /// Begins the write-back of `holder`. A holder can have only one.
    #[doc(hidden)]
    #[must_use]
    pub fn write_back(&self, holder: &Holder) -> WriteBackSession {
        WriteBackSession {
            client: self.fenced_by(holder),
            status: Arc::clone(&holder.status),
            counters: Arc::clone(&holder.write_back),
        }
    }
}

#[allow(clippy::missing_errors_doc, reason = "the type's documentation covers all calls")]
impl WriteBackSession {
    /// Asks for the delegation of `directory`, and also returns whether a subdirectory has snapshots. Fails with
    /// [`crate::ErrorCode::Conflict`] if the masters refuse.
    pub async fn delegate(&mut self, directory: Ino) -> Result<(Delegated, bool), Error> {
        let process = self.client.state.masters.dialer().incarnation;
        let step = |version| WriteBack::DelegateWithSnapshots {
            version,
            directory,
            process,
        };
        match self.step(step).await? {
            Response::Delegated(delegated) => Ok((*delegated, false)),
            Response::DelegatedAboveSnapshots(delegated) => Ok((*delegated, true)),
            _ => Err(unexpected_from_master().into()),
        }
    }

    /// Returns the delegations of `directories`.
    pub async fn give_back(&mut self, directories: Vec<Ino>) -> Result<(), Error> {
        let step = |version| WriteBack::Return { version, directories };
        Ok(self.step(step).await.map(drop)?)
    }

    /// Reserves inode numbers. The earlier ones can no longer be used, not even by changes that are still queued.
    pub async fn reserve(&mut self) -> Result<Range<u64>, Error> {
        let answer = self.step(|version| WriteBack::Reserve { version }).await;
        Ok(unpack!(answer, Response::Inodes(inodes) => inodes)?)
    }

    /// Stores the next changes of the queue, all or none. After an error, the next call must begin with the same change.
    pub async fn store(&mut self, changes: &[QueuedChange]) -> Result<(), Error> {
        let stored = self.counters.lock().stored;
        store_queued(&self.client.state, stored, changes).await?;
        self.counters.lock().stored += changes.len() as u64;
        Ok(())
    }

    /// Reports that the queue waits for free space, and will change only `inodes` and the entries of `directories`.
    pub async fn stall(&mut self, inodes: Vec<Ino>, directories: Vec<Ino>) -> Result<(), Error> {
        let step = |version| WriteBack::Stall {
            version,
            inodes,
            directories,
        };
        Ok(self.step(step).await.map(drop)?)
    }

    async fn step(&mut self, step: impl FnOnce(u64) -> WriteBack) -> Result<Response, WireError> {
        self.status.activity.record_use();
        self.counters.lock().version += 1;
        let version = self.counters.lock().version;
        self.client.state.masters.command(Op::WriteBack(step(version))).await
    }
}
