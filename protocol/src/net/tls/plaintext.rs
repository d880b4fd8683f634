//! Turns frames into records. Each byte is copied once, from memory or from the page cache, and is encrypted there.

use std::fs::File;
use std::io::{self, IoSliceMut, Read as _};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use rustix::io::{ReadWriteFlags, preadv2};

use super::records::{Batch, Sealer};
use crate::buffer::Pool;

/// Bytes to be encrypted: `head`, and then `body`.
pub(in crate::net) struct Plaintext<'a> {
    pub(in crate::net) head: &'a [u8],
    pub(in crate::net) body: Body,
}

/// The payload of a frame.
pub(in crate::net) enum Body {
    Bytes(Bytes),
    File { file: Arc<File>, offset: u64, len: usize },
}

impl Plaintext<'_> {
    /// Returns the next records to send; `None` when all bytes are sealed.
    pub(in crate::net) async fn seal_next(&mut self, sealer: &mut Sealer, pool: &Pool) -> io::Result<Option<Bytes>> {
        let body_len = match &self.body {
            Body::Bytes(bytes) => bytes.len(),
            Body::File { len, .. } => *len,
        };
        if self.head.is_empty() && body_len == 0 {
            return Ok(None);
        }
        let mut batch = Batch::new(pool, self.head.len() + body_len);
        let mut slots = batch.slots();
        let mut unfilled = slots.as_mut_slice();
        let mut copied = self.head.read_vectored(unfilled)?;
        loop {
            IoSliceMut::advance_slices(&mut unfilled, copied);
            if unfilled.is_empty() {
                return sealer.seal(batch).map(Some);
            }
            copied = self.body.copy_to(unfilled, pool).await?;
        }
    }
}

impl Body {
    /// Moves bytes into `slots` and returns their number. It is 0 if a file had to be read from the disk first.
    async fn copy_to(&mut self, slots: &mut [IoSliceMut<'_>], pool: &Pool) -> io::Result<usize> {
        match self {
            Self::Bytes(bytes) => {
                let copied = bytes.as_ref().read_vectored(slots)?;
                bytes.advance(copied);
                Ok(copied)
            }
            Self::File { file, offset, len } => {
                if let Ok(copied @ 1..) = preadv2(&**file, slots, *offset, ReadWriteFlags::NOWAIT) {
                    *offset += copied as u64;
                    *len -= copied;
                    return Ok(copied);
                }
                // The bytes are not in the page cache, or the file system cannot tell. This read also reports any error.
                let (file, offset, mut rest) = (Arc::clone(file), *offset, pool.take(*len));
                let read = move || file.read_exact_at(rest.as_mut(), offset).map(|()| rest.freeze());
                *self = Self::Bytes(tokio::task::spawn_blocking(read).await??);
                Ok(0)
            }
        }
    }
}
