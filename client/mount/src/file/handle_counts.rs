//! How many handles of each kind a file has.

use parking_lot::Mutex;

/// Numbers of handles.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) readers: usize,
    pub(super) writers: usize,
    /// Handles that may read and write. Only these allow a memory map that changes the file.
    pub(super) mappable: usize,
}

#[derive(Debug, Default)]
pub(crate) struct HandleCounts(Mutex<Counts>);

impl HandleCounts {
    pub(super) fn get(&self) -> Counts {
        *self.0.lock()
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut self.0.lock());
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
}
