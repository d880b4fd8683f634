//! Passes a value from one request of a thread to its next.

use std::num::NonZeroUsize;

use lru::LruCache;
use parking_lot::Mutex;

const THREADS: NonZeroUsize = NonZeroUsize::new(256).expect("it is not zero");

/// A value for each of the threads that have called most recently.
#[derive(Debug)]
pub(crate) struct ThreadNotes<T>(Mutex<LruCache<u32, T>>);

impl<T> Default for ThreadNotes<T> {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(THREADS)))
    }
}

impl<T> ThreadNotes<T> {
    pub(crate) fn take(&self, thread: u32) -> Option<T> {
        self.0.lock().pop(&thread)
    }

    pub(crate) fn has(&self, thread: u32, note: &T) -> bool
    where
        T: PartialEq,
    {
        self.matches(thread, |kept| kept == note)
    }

    pub(crate) fn matches(&self, thread: u32, test: impl FnOnce(&T) -> bool) -> bool {
        self.0.lock().peek(&thread).is_some_and(test)
    }

    pub(crate) fn keep(&self, thread: u32, note: T) {
        self.0.lock().put(thread, note);
    }
}
