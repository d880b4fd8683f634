//! How many handles of each kind a file has.
//!
//! The kernel reports each `close` while the program waits, but it does not say whether that was the last descriptor of
//! the handle. It releases the handle in the background, so the program's next request may overtake the release.

use std::time::Duration;

use tokio::sync::watch;

/// How long a handle that was closed is given to be released. If it stays, another descriptor or a memory map holds it.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Numbers of handles.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) readers: usize,
    pub(super) writers: usize,
    /// Handles that may read and write. Only these allow a memory map that changes the file.
    pub(super) mappable: usize,
    /// Writers that were closed, and have not written since.
    pub(super) closed: usize,
}

#[derive(Debug, Default)]
pub(crate) struct HandleCounts(watch::Sender<Counts>);

impl HandleCounts {
    pub(super) fn get(&self) -> Counts {
        *self.0.borrow()
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut Counts)) {
        self.0.send_modify(change);
    }

    pub(crate) fn has_readers(&self) -> bool {
        self.get().readers > 0
    }

    pub(crate) fn has_writers(&self) -> bool {
        self.get().writers > 0
    }

    /// Returns whether a program may have a memory map through which it can change the file.
    pub(crate) fn may_be_mapped(&self) -> bool {
        self.get().mappable > 0
    }

    /// Returns whether a program can still write to the file. If all writers were closed, it waits for their release.
    pub(crate) async fn is_open_for_writing(&self) -> bool {
        let mut counts = self.0.subscribe();
        let is_decided = |counts: &Counts| counts.writers == 0 || counts.writers > counts.closed;
        drop(tokio::time::timeout(RELEASE_TIMEOUT, counts.wait_for(is_decided)).await);
        self.get().writers > 0
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_release_that_comes_after_the_question_counts() {
        let handles = HandleCounts::default();
        handles.change(|counts| counts.writers = 1);
        assert_eq!(handles.is_open_for_writing().now_or_never(), Some(true));
        handles.change(|counts| counts.closed = 1);
        let mut asked = Box::pin(handles.is_open_for_writing());
        assert_eq!((&mut asked).now_or_never(), None);
        handles.change(|counts| *counts = Counts::default());
        assert_eq!(asked.now_or_never(), Some(false));
    }
}
