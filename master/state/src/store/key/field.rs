//! The encoding of key fields **[format]**: the bytes of each sort as its values do.

use std::cmp::Reverse;

use gabion_protocol::ids::{ChunkId, HolderId, Ino, ReplicaNumber, ServerId, SessionId, StateTime};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::locks::{LockClass, LockTarget};
use gabion_protocol::path::FsPath;

use super::{Held, Revision};
use crate::store::rows::RowKey;

/// A field of a key.
pub trait Field: Sized {
    /// Appends the field to `key`.
    fn write(&self, key: &mut RowKey);

    /// Takes the field from the beginning of `rest`; `None` if it is malformed.
    fn read(rest: &mut &[u8]) -> Option<Self>;
}

/// Takes the next `N` bytes; `None` if there are fewer.
fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, tail) = rest.split_first_chunk()?;
    *rest = tail;
    Some(*head)
}

macro_rules! numbers {
    ($($type:ty),*) => {
        $(impl Field for $type {
            fn write(&self, key: &mut RowKey) {
                key.extend_from_slice(&self.to_be_bytes());
            }

            fn read(rest: &mut &[u8]) -> Option<Self> {
                take(rest).map(Self::from_be_bytes)
            }
        })*
    };
}

numbers!(u8, u32, u64);

macro_rules! wrapped_numbers {
    ($($type:ident),*) => {
        $(impl Field for $type {
            fn write(&self, key: &mut RowKey) {
                self.0.write(key);
            }

            fn read(rest: &mut &[u8]) -> Option<Self> {
                Field::read(rest).map(Self)
            }
        })*
    };
}

wrapped_numbers!(Ino, ServerId, ReplicaNumber, StateTime, Revision, HolderId);

impl Field for [u8; 16] {
    fn write(&self, key: &mut RowKey) {
        key.extend_from_slice(self);
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        take(rest)
    }
}

impl Field for ChunkId {
    fn write(&self, key: &mut RowKey) {
        key.extend_from_slice(&self.to_bytes());
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        take(rest).map(Self::from_bytes)
    }
}

impl Field for SessionId {
    fn write(&self, key: &mut RowKey) {
        key.extend_from_slice(&self.to_bytes());
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        Some(Self {
            opened: Field::read(rest)?,
            random: Field::read(rest)?,
        })
    }
}

/// The number of the variant, then its id.
impl Field for Held {
    fn write(&self, key: &mut RowKey) {
        match self {
            Self::Session(session) => {
                0_u8.write(key);
                session.write(key);
            }
            Self::Upload(upload) => {
                1_u8.write(key);
                upload.write(key);
            }
        }
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        match u8::read(rest)? {
            0 => Field::read(rest).map(Self::Session),
            1 => Field::read(rest).map(Self::Upload),
            _ => None,
        }
    }
}

/// The file, then the number of the class.
impl Field for LockTarget {
    fn write(&self, key: &mut RowKey) {
        self.file.write(key);
        (self.class as u8).write(key);
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        let (file, number) = (Ino::read(rest)?, u8::read(rest)?);
        let class = LockClass::ALL.into_iter().find(|class| *class as u8 == number)?;
        Some(Self { file, class })
    }
}

/// The complement, which puts the newest revision first.
impl Field for Reverse<Revision> {
    fn write(&self, key: &mut RowKey) {
        (!self.0.0).write(key);
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        u64::read(rest).map(|complement| Self(Revision(!complement)))
    }
}

/// A name, which is always the last field of its key and needs no end.
impl Field for String {
    fn write(&self, key: &mut RowKey) {
        key.extend_from_slice(self.as_bytes());
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(std::mem::take(rest).to_vec()).ok()
    }
}

/// The number of a role, then a name. It is always the last field of its key.
impl Field for Identity {
    fn write(&self, key: &mut RowKey) {
        (self.role as u8).write(key);
        self.id.write(key);
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        let number = u8::read(rest)?;
        let roles = [Role::Master, Role::Chunkserver, Role::Client, Role::Operator];
        let role = roles.into_iter().find(|role| *role as u8 == number)?;
        Some(Self {
            role,
            id: String::read(rest)?,
        })
    }
}

/// A path, then a zero byte, which no path holds. One field of eight bytes follows.
impl Field for FsPath {
    fn write(&self, key: &mut RowKey) {
        key.extend_from_slice(self.as_str().as_bytes());
        key.extend_from_slice(&[0]);
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(take_ended(rest)?).ok()?;
        Self::parse(text).ok().filter(|path| path.as_str() == text)
    }
}

/// The key of another row, then a zero byte. One field of eight bytes follows.
///
/// Byte order is the order of the other rows: names hold no zero byte, and other keys of a kind have one length.
impl Field for Vec<u8> {
    fn write(&self, key: &mut RowKey) {
        key.extend_from_slice(self);
        key.extend_from_slice(&[0]);
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        take_ended(rest).map(<[u8]>::to_vec)
    }
}

/// Takes all up to the zero byte before the last eight bytes.
fn take_ended<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (ended, last) = rest.split_at_checked(rest.len().checked_sub(8)?)?;
    let (end, field) = ended.split_last()?;
    *rest = last;
    (*end == 0).then_some(field)
}
