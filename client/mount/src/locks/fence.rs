//! Lets a change through only while its author has lost no lock.
//!
//! While the mount is a holder, all its changes go through clients that the masters fence when the holder ends. A change that
//! they refuse for that reason is sent again without the fence, unless its author has lost a lock.

use std::sync::Arc;

use gabion_client::{Error, ErrorCode, Ino, WireError};
use gabion_protocol::locks::{LockClass, LockTarget};
use tokio::time::{timeout, timeout_at};

use super::losses::Author;
use super::state::{Clients, Locks, RELEASE_TIMEOUT, Registration, State};
use crate::posix::errors::{Errno, Result};

impl Locks {
    /// Admits a change of names by `user`. Fails with `EIO` while the user has a handle that has lost an exclusive lock.
    pub(crate) async fn admit(&self, user: u32) -> Result<Author> {
        self.admit_change([user; 2], None).await
    }

    /// Admits a change of `file` for which two users answer. Fails as [`Self::admit`] does, and also for a shared lock on that file.
    pub(crate) async fn admit_to_file(&self, users: [u32; 2], file: Ino) -> Result<Author> {
        self.admit_change(users, Some(file)).await
    }

    async fn admit_change(&self, users: [u32; 2], file: Option<Ino>) -> Result<Author> {
        loop {
            let forgiven = self.forgiven.notified();
            let admitted = self.state.lock().losses.admit(users, file);
            match admitted {
                Ok(author) => return Ok(author),
                Err(None) => return Err(Errno::EIO),
                Err(Some(closed)) => {
                    let released = timeout_at((closed + RELEASE_TIMEOUT).into(), forgiven).await;
                    released.map_err(|_| Errno::EIO)?;
                }
            }
        }
    }

    /// Makes a change on behalf of `authors`. It is repeated if the holder ends before the masters have applied it, and fails
    /// with [`ErrorCode::HolderEnded`] if that has cost one of the authors a lock.
    pub(crate) async fn change<T, F: Future<Output = std::result::Result<T, Error>>>(
        &self,
        authors: &[Author],
        change: impl Fn(Clients) -> F,
    ) -> std::result::Result<T, Error> {
        loop {
            let clients = self.clients_for(authors)?;
            let holder = clients.holder;
            match (change(clients).await, holder) {
                (Err(error), Some(holder)) if error.code() == ErrorCode::HolderEnded => self.lose(holder),
                (changed, _) => return changed,
            }
        }
    }

    /// Fails as [`Self::change`] does if one of `authors` has lost a lock.
    pub(crate) fn check_authors(&self, authors: &[Author]) -> std::result::Result<(), Error> {
        self.clients_for(authors).map(drop)
    }

    fn clients_for(&self, authors: &[Author]) -> std::result::Result<Clients, Error> {
        let state = self.state.lock();
        if let Some(user) = authors.iter().find_map(|author| state.losses.barred(author)) {
            let message = format!("cannot apply a change by uid {user}, who has lost a file lock");
            return Err(WireError::new(ErrorCode::HolderEnded, message).into());
        }
        let registered = state.registration.as_ref().map(|registration| &registration.clients);
        Ok(registered.unwrap_or(&self.unfenced).clone())
    }

    /// Fails with `EIO` if `handle` has lost a lock.
    pub(crate) fn check_handle(&self, handle: u64) -> Result<()> {
        self.state.lock().check_handle(handle)
    }

    /// Checks that the locks on `file` which were taken through `handle` were valid during a read that has just ended. After a
    /// pause, this waits for the masters to confirm them.
    pub(crate) async fn check_read(&self, file: Ino, handle: u64) -> Result<()> {
        let doubted = {
            let state = self.state.lock();
            state.check_handle(handle)?;
            let doubted = state
                .registration
                .as_ref()
                .filter(|current| !current.holder.is_trusted());
            doubted.filter(|_| state.has_locks(file, handle)).map(Arc::clone)
        };
        let Some(registration) = doubted else {
            return Ok(());
        };
        self.await_confirmation(&registration).await?;
        self.check_handle(handle)
    }

    /// Waits until the masters have confirmed or ended `registration`. Fails with `EIO` if they cannot be reached.
    pub(super) async fn await_confirmation(&self, registration: &Registration) -> Result<()> {
        let confirming = registration
            .ended
            .run_until_cancelled(registration.holder.wait_until_trusted());
        timeout(self.wait, confirming).await.map(drop).map_err(|_| {
            tracing::warn!("cannot use the file locks, because the masters have not confirmed them");
            Errno::EIO
        })
    }
}

impl State {
    pub(super) fn check_handle(&self, handle: u64) -> Result<()> {
        if self.losses.has_handle(handle) {
            Err(Errno::EIO)
        } else {
            Ok(())
        }
    }

    /// Returns whether any lock on `file` was taken through `handle`.
    pub(super) fn has_locks(&self, file: Ino, handle: u64) -> bool {
        self.strongest_through(file, handle).is_some()
    }

    /// Returns whether an exclusive lock on `file` was taken through `handle`, or `None` if no lock was.
    pub(super) fn strongest_through(&self, file: Ino, handle: u64) -> Option<bool> {
        let targets = LockClass::ALL.map(|class| self.targets.get(&LockTarget { file, class }));
        let lockers = targets.into_iter().flatten().flat_map(|locks| locks.table.lockers());
        lockers
            .filter_map(|(locker, is_exclusive)| (locker.handle == handle).then_some(is_exclusive))
            .max()
    }
}
