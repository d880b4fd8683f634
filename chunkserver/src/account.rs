//! Tells for which key a task works, so that the queues of memory and disks can be fair to all keys.
//!
//! The account belongs to the task, as an I/O priority belongs to a thread. It is set where a request arrives, and the
//! storage code in between does not have to pass it on. Background work has no account.

use gabion_protocol::keys::Identity;

/// Stands for the holder of a key. It is a hash of the name, so all servers of a chain agree on it. Two keys with the same hash
/// merely share their turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Account(pub(crate) u32);

tokio::task_local! {
    static CURRENT: Option<Account>;
}

impl Account {
    pub(crate) fn of(key: &Identity) -> Self {
        Self(crc32fast::hash(key.holder().to_string().as_bytes()))
    }

    /// Returns the account of the running task.
    pub(crate) fn current() -> Option<Self> {
        CURRENT.try_with(|account| *account).ok().flatten()
    }
}

/// Returns a future that does `work` on `account`.
pub(crate) fn charge<F: Future>(account: Option<Account>, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(account, work)
}
