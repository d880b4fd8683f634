//! The files that a client has open for reading, and what it needs to ask the masters for them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use gabion_protocol::messages::master::FileHandle;
use gabion_protocol::{FsPath, Ino};
use parking_lot::Mutex;

/// A file that is open for reading, as the masters find it.
#[derive(Debug)]
pub(crate) struct OpenReader {
    /// Its number among the open files of the client.
    number: u64,
    /// The path by which it was opened. The file may have another one by now.
    pub(crate) path: FsPath,
    pub(crate) ino: Ino,
    /// The handle by which the masters find the file.
    pub(crate) handle: FileHandle,
    /// When the masters were last asked for the file.
    located: Mutex<Instant>,
}

impl OpenReader {
    /// Records that the masters have been asked for the file.
    pub(crate) fn located(&self) {
        *self.located.lock() = Instant::now();
    }

    /// Whether the masters have not been asked for the file for `time`.
    pub(crate) fn is_idle(&self, time: Duration) -> bool {
        self.located.lock().elapsed() >= time
    }
}

/// The files that a client has open for reading.
#[derive(Debug, Default)]
pub(crate) struct OpenReaders(Mutex<Numbered>);

#[derive(Debug, Default)]
struct Numbered {
    files: BTreeMap<u64, Weak<OpenReader>>,
    next: u64,
}

impl OpenReaders {
    /// Adds a file for which the masters were just asked, until [`Self::remove`] is called with it.
    pub(crate) fn add(&self, path: &FsPath, ino: Ino, handle: FileHandle) -> Arc<OpenReader> {
        let numbered = &mut *self.0.lock();
        numbered.next += 1;
        let file = Arc::new(OpenReader {
            number: numbered.next,
            path: path.clone(),
            ino,
            handle,
            located: Mutex::new(Instant::now()),
        });
        numbered.files.insert(file.number, Arc::downgrade(&file));
        file
    }

    /// Removes a file that is closed.
    pub(crate) fn remove(&self, file: &OpenReader) {
        self.0.lock().files.remove(&file.number);
    }

    /// Returns all files that are open.
    pub(crate) fn all(&self) -> Vec<Arc<OpenReader>> {
        self.0.lock().files.values().filter_map(Weak::upgrade).collect()
    }
}
