//! The messages of FUSE, as `linux/fuse.h` defines them.

#![allow(clippy::host_endian_bytes, reason = "FUSE uses the byte order of the machine")]

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use gabion_simulated_kernel::now;
use rustix::fs::FileType;

#[derive(Debug, Clone, Copy)]
pub(super) enum Opcode {
    Lookup = 1,
    Forget = 2,
    Getattr = 3,
    Setattr = 4,
    Mkdir = 9,
    Unlink = 10,
    Rmdir = 11,
    Link = 13,
    Open = 14,
    Read = 15,
    Write = 16,
    Statfs = 17,
    Release = 18,
    Fsync = 20,
    Setxattr = 21,
    Getxattr = 22,
    Removexattr = 24,
    Flush = 25,
    Init = 26,
    Opendir = 27,
    Releasedir = 29,
    Fsyncdir = 30,
    Setlk = 32,
    Setlkw = 33,
    Create = 35,
    Readdirplus = 44,
    Rename2 = 45,
}

/// The arguments of a request, which are added in the order of their fields.
#[derive(Default)]
pub(super) struct Body(pub(super) Vec<u8>);

pub(super) fn body() -> Body {
    Body::default()
}

impl Body {
    pub(super) fn u32s<const N: usize>(self, values: [u32; N]) -> Self {
        self.bytes(values.map(u32::to_ne_bytes).as_flattened())
    }

    pub(super) fn u64s<const N: usize>(self, values: [u64; N]) -> Self {
        self.bytes(values.map(u64::to_ne_bytes).as_flattened())
    }

    pub(super) fn name(self, name: &str) -> Self {
        self.bytes(name.as_bytes()).bytes(&[0])
    }

    pub(super) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }
}

/// The fields of an answer or a notice that have not been read yet.
pub(super) struct Answer(pub(super) Bytes);

impl Answer {
    pub(super) fn u32s<const N: usize>(&mut self) -> [u32; N] {
        std::array::from_fn(|_| self.0.get_u32_ne())
    }

    pub(super) fn u64s<const N: usize>(&mut self) -> [u64; N] {
        std::array::from_fn(|_| self.0.get_u64_ne())
    }

    pub(super) fn name(&mut self, length: u32) -> String {
        String::from_utf8(self.0.split_to(length as usize).into()).expect("the workloads use only UTF-8")
    }

    /// Reads a `fuse_attr`.
    fn stat(&mut self) -> Stat {
        let [ino, size, _blocks, _accessed, seconds, _changed] = self.u64s();
        let [_, nanoseconds, _, mode, links, uid, gid, _device, _block_size, _flags] = self.u32s();
        Stat {
            ino,
            size,
            mode,
            links,
            uid,
            gid,
            modified: (seconds as i64, nanoseconds),
        }
    }

    /// Reads a `fuse_attr_out`.
    pub(super) fn attributes(&mut self) -> Attributes {
        let ([seconds], [nanoseconds, _]) = (self.u64s(), self.u32s());
        Attributes {
            stat: self.stat(),
            until: now() + Duration::new(seconds, nanoseconds),
        }
    }

    /// Reads a `fuse_entry_out`.
    pub(super) fn entry(&mut self) -> Entry {
        let ([node, _generation, name_seconds, seconds], [name_nanoseconds, nanoseconds]) = (self.u64s(), self.u32s());
        Entry {
            node,
            until: now() + Duration::new(name_seconds, name_nanoseconds),
            attributes: Attributes {
                stat: self.stat(),
                until: now() + Duration::new(seconds, nanoseconds),
            },
        }
    }

    /// Reads a `fuse_direntplus`, and returns the position after it too.
    pub(super) fn listed(&mut self) -> (String, Entry, u64) {
        let (entry, [_ino, next], [length, _kind]) = (self.entry(), self.u64s(), self.u32s());
        let name = self.name(length);
        self.0.advance((length.next_multiple_of(8) - length) as usize);
        (name, entry, next)
    }
}

/// The result of `stat`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stat {
    pub(crate) ino: u64,
    pub(crate) size: u64,
    /// The type and the permissions.
    pub(crate) mode: u32,
    pub(crate) links: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// Seconds and nanoseconds.
    pub(crate) modified: (i64, u32),
}

impl Stat {
    pub(crate) fn is_directory(&self) -> bool {
        FileType::from_raw_mode(self.mode) == FileType::Directory
    }
}

/// Attributes, and the time until which the kernel may use them.
#[derive(Clone, Copy, Default)]
pub(super) struct Attributes {
    pub(super) stat: Stat,
    pub(super) until: Duration,
}

/// The node behind a name, and the time until which the kernel may use that name.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) node: u64,
    pub(super) until: Duration,
    pub(super) attributes: Attributes,
}

/// A `fuse_setattr_in`.
#[derive(Clone, Copy, Default)]
pub(super) struct Change {
    pub(super) mode: Option<u32>,
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
    pub(super) size: Option<u64>,
    pub(super) handle: Option<u64>,
}

impl Change {
    pub(super) fn encode(self, drops_privileges: bool) -> Body {
        let bits = [
            (0, self.mode.is_some()),
            (1, self.uid.is_some()),
            (2, self.gid.is_some()),
            (3, self.size.is_some()),
            (6, self.handle.is_some()),
            (11, drops_privileges),
        ];
        let valid = bits.into_iter().map(|(bit, is_set)| u32::from(is_set) << bit).sum();
        let [handle, size] = [self.handle, self.size].map(Option::unwrap_or_default);
        let [mode, uid, gid] = [self.mode, self.uid, self.gid].map(Option::unwrap_or_default);
        body()
            .u32s([valid, 0])
            .u64s([handle, size, 0, 0, 0, 0])
            .u32s([0, 0, 0, mode, 0, uid, gid, 0])
    }
}
