//! Decides which small files to fetch before they are opened. Programs such as `grep -r`, `tar` and `rsync` list a directory, and
//! then read its files in that order.
//!
//! Fetched content belongs to one generation of its file, and `open` checks that generation. So no read can be outdated.

use std::collections::HashMap;
use std::num::NonZeroUsize;

use gabion_client::Ino;
use lru::LruCache;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The most files that are fetched ahead of a program. More are fetched when half are left, so that their queries share a request.
const AHEAD_MAX: usize = 32;
/// The most files that are remembered of one listing.
const FILES_MAX: usize = 10_000;
const DIRECTORIES: NonZeroUsize = NonZeroUsize::new(64).expect("it is not zero");

#[derive(Debug)]
pub(crate) struct FilesAhead(Mutex<State>);

#[derive(Debug)]
struct State {
    directories: LruCache<Ino, Listed>,
    /// How many of the last reads, in any directory, were in the order of a listing.
    run: usize,
    /// The fetches in progress. Each token is cancelled when its fetch ends.
    fetches: HashMap<Ino, CancellationToken>,
}

#[derive(Debug, Default)]
struct Listed {
    files: Vec<Ino>,
    /// The position after the file that was read last.
    next: usize,
    /// The position after the file that was fetched last.
    fetched: usize,
}

impl Default for FilesAhead {
    fn default() -> Self {
        let directories = LruCache::new(DIRECTORIES);
        Self(Mutex::new(State {
            directories,
            run: 0,
            fetches: HashMap::new(),
        }))
    }
}

impl FilesAhead {
    /// Records the small `files` in a page of `directory` that a program has listed.
    pub(crate) fn listed(&self, directory: Ino, is_first_page: bool, files: impl Iterator<Item = Ino>) {
        let directories = &mut self.0.lock().directories;
        if is_first_page {
            directories.put(directory, Listed::default());
        }
        if let Some(listed) = directories.get_mut(&directory) {
            let room = FILES_MAX - listed.files.len();
            listed.files.extend(files.take(room));
        }
    }

    /// Records that a program has begun to read the small `file` in `directory`. Returns the files to fetch, for each of which
    /// you must call [`Self::fetched`].
    pub(crate) fn read(&self, directory: Ino, file: Ino) -> Vec<Ino> {
        let State {
            directories,
            run,
            fetches,
        } = &mut *self.0.lock();
        let Some(listed) = directories.get_mut(&directory) else {
            return Vec::new();
        };
        let mut coming = listed.files[listed.next..].iter().take(AHEAD_MAX);
        let skipped = coming.position(|listed| *listed == file);
        listed.next += skipped.map_or(0, |skipped| skipped + 1);
        *run = if skipped == Some(0) { *run + 1 } else { 0 };
        // The distance grows with the run, so that a program that stops early has caused little waste.
        let ahead = AHEAD_MAX.min(run.saturating_sub(1) * 2);
        let (start, end) = (
            listed.fetched.max(listed.next),
            listed.files.len().min(listed.next + ahead),
        );
        if start >= end || start - listed.next > ahead / 2 {
            return Vec::new();
        }
        listed.fetched = end;
        let new = Vec::from_iter(
            listed.files[start..end]
                .iter()
                .copied()
                .filter(|file| !fetches.contains_key(file)),
        );
        fetches.extend(new.iter().map(|file| (*file, CancellationToken::new())));
        new
    }

    /// Records that the fetch of `file` has ended.
    pub(crate) fn fetched(&self, file: Ino) {
        if let Some(ended) = self.0.lock().fetches.remove(&file) {
            ended.cancel();
        }
    }

    /// Returns the token for the end of the fetch of `file`, if one is in progress.
    pub(crate) fn fetch_of(&self, file: Ino) -> Option<CancellationToken> {
        self.0.lock().fetches.get(&file).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the files of a directory of 100 that are fetched for a program that reads `files`.
    fn fetched(files: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let ahead = FilesAhead::default();
        ahead.listed(Ino::ROOT, true, (0..60).map(Ino));
        ahead.listed(Ino::ROOT, false, (60..100).map(Ino));
        let fetched = files.into_iter().flat_map(|file| ahead.read(Ino::ROOT, Ino(file)));
        fetched.map(|file| file.0).collect()
    }

    #[test]
    fn only_reading_in_order_fetches_files_and_each_only_once() {
        assert_eq!(fetched(0..100), Vec::from_iter(2..100));
        assert_eq!(fetched(0..2), [2, 3]);
        assert_eq!(fetched((0..100).step_by(2)), [0; 0]);
        assert_eq!(fetched((0..100).rev()), [0; 0]);
    }
}
