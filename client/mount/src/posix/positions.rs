//! Positions in a directory. The position after an entry is a hash of its name, so it stays valid while other entries come and go,
//! on another descriptor, and after a restart of the mount. An NFS server relies on all three.
//!
//! A listing continues after a name, so the mount remembers the names behind the positions that it has handed out last.

use std::num::NonZeroUsize;

use lru::LruCache;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use crate::kernel::callers::Caller;
use crate::posix::nodes::Node;

/// The position after `.` and `..`.
pub(crate) const FIRST: u64 = 2;

/// How many bits positions have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Width {
    /// For 32-bit programs, whose C library may refuse a larger position with `EOVERFLOW`.
    Narrow = 31,
    Wide = 62,
}

impl Width {
    /// Returns the width for a listing of `caller` that continues at `position`.
    pub(crate) fn of(position: u64, caller: Caller) -> Self {
        let is_narrow = match position {
            ..=FIRST => caller.thread.is_some_and(has_32_bits),
            _ => position >> Self::Narrow as u32 == 0,
        };
        if is_narrow { Self::Narrow } else { Self::Wide }
    }

    /// Returns the position after the entry `name` **[format]**. Its highest bit is set, and so tells its width.
    pub(crate) fn position_after(self, name: &str) -> u64 {
        let hash = u64::from_be_bytes(*Sha256::digest(name).first_chunk().expect("the hash has 32 bytes"));
        (hash | 1 << 63) >> (64 - self as u32)
    }
}

/// Returns whether `thread` is known to run a 32-bit program. Its auxiliary vector then begins with two words that are not
/// zero, instead of one small number of 64 bits.
fn has_32_bits(thread: u32) -> bool {
    let mut words = [0; 8];
    let read = std::fs::File::open(format!("/proc/{thread}/auxv"))
        .and_then(|mut vector| std::io::Read::read_exact(&mut vector, &mut words));
    read.is_ok() && words[..4] != [0; 4] && words[4..] != [0; 4]
}

/// The names behind recent positions, by directory.
#[derive(Debug)]
pub(crate) struct Positions(Mutex<Tables>);

type Table = LruCache<(Node, u64), String>;

#[derive(Debug)]
struct Tables {
    listed: Table,
    /// The last positions of listings that were closed before their end. A large listing by another program does not displace them.
    paused: Table,
}

impl Positions {
    pub(crate) fn new(capacity: NonZeroUsize) -> Self {
        // An unbounded table allocates nothing in advance.
        let table = || {
            let mut table = LruCache::unbounded();
            table.resize(capacity);
            table
        };
        Self(Mutex::new(Tables {
            listed: table(),
            paused: table(),
        }))
    }

    pub(crate) fn listed(&self, directory: Node, position: u64, name: &str) {
        self.0.lock().listed.put((directory, position), name.to_owned());
    }

    pub(crate) fn paused(&self, directory: Node, names: impl IntoIterator<Item = (u64, String)>) {
        let mut tables = self.0.lock();
        for (position, name) in names {
            tables.paused.put((directory, position), name);
        }
    }

    pub(crate) fn name(&self, directory: Node, position: u64) -> Option<String> {
        let (tables, key) = (self.0.lock(), (directory, position));
        tables.listed.peek(&key).or_else(|| tables.paused.peek(&key)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_frozen_and_tell_their_width() {
        let caller = Caller {
            thread: None,
            user: 0,
            group: None,
        };
        for (width, position) in [(Width::Wide, 0x2e9e_05af_e3c0_73fa), (Width::Narrow, 0x5d3c_0b5f)] {
            assert_eq!(width.position_after("abc"), position);
            assert_eq!(Width::of(position, caller), width);
        }
    }
}
