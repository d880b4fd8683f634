//! The threads that send requests, and the values that pass from one request of a thread to its next.

use std::num::NonZeroUsize;
use std::sync::LazyLock;

use lru::LruCache;
use parking_lot::Mutex;

const THREADS: NonZeroUsize = NonZeroUsize::new(256).expect("it is not zero");

/// A thread that waits for the answer to its request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller {
    /// This is 0 for every thread outside the mount's PID namespace.
    pub(crate) thread: u32,
    pub(crate) user: Option<u32>,
}

/// Returns a `file` about `thread` from `/proc`, unless the mount cannot see that thread.
pub(crate) async fn read_proc(thread: u32, file: &str) -> Option<String> {
    // Requests number threads as our own PID namespace does. The `/proc` of an outer namespace lists several ids.
    static IS_OWN_PROC: LazyLock<bool> = LazyLock::new(|| {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
        ids.is_some_and(|ids| ids.split_whitespace().count() == 1)
    });
    let path = IS_OWN_PROC.then(|| format!("/proc/{thread}/{file}"))?;
    Some(String::from_utf8_lossy(&tokio::fs::read(path).await.ok()?).into_owned())
}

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
