//! Compares the bytes of an adopted file with those of the source's. Checksums can prove a difference, but equal ones prove nothing.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use gabion_protocol::messages::master::mirrors::{ContentChange, ContentEnd};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::pages::Changes;
use super::window::{READ_BYTES, Window};
use crate::{Error, FsPath};

/// The most bytes of each site that are being compared.
const MEMORY_BYTES: usize = 32 << 20;

/// Tells whether two files are equal, once their last reads have ended.
pub(super) type Verdict = BoxFuture<'static, Result<bool, Error>>;

pub(super) fn decided(is_equal: bool) -> Verdict {
    std::future::ready(Ok(is_equal)).boxed()
}

pub(super) struct Comparer<'a> {
    source: Changes<'a>,
    adopted: Changes<'a>,
    window: Window,
    memory: Arc<Semaphore>,
}

impl<'a> Comparer<'a> {
    pub(super) fn new(source: Changes<'a>, adopted: Changes<'a>, window: Window) -> Self {
        Self {
            source,
            adopted,
            window,
            memory: Arc::new(Semaphore::new(MEMORY_BYTES)),
        }
    }

    /// Starts all reads of the files at `path` that begin with the changes `own` and `new`, or stops at the first difference.
    pub(super) async fn start(
        &self,
        path: &FsPath,
        own: &ContentChange,
        new: &ContentChange,
    ) -> Result<Verdict, Error> {
        let Some(ranges) = ranges_to_compare(own, new) else {
            return Ok(decided(false));
        };
        let (Some(own), Some(new)) = (own.located.as_deref(), new.located.as_deref()) else {
            return Ok(decided(ranges.is_empty()));
        };
        let (own, new) = (
            self.adopted.reader(path, own.clone())?,
            self.source.reader(path, new.clone())?,
        );
        let mut reads = JoinSet::<Result<bool, Error>>::new();
        for (mut offset, end) in ranges {
            while offset < end {
                let length = READ_BYTES.min(end - offset);
                let memory = Arc::clone(&self.memory).acquire_many_owned(length as u32).await;
                let memory = memory.map_err(Error::defect)?;
                let wanted = self
                    .window
                    .read(new.clone(), offset, length, self.source.end.blamer())
                    .await;
                let own = own.clone();
                reads.spawn(async move {
                    // An adopted file that cannot be read is replaced.
                    let found = own.read_at(offset, length).await.ok();
                    let is_equal = found == Some(wanted.await.map_err(Error::defect)??);
                    drop(memory);
                    Ok(is_equal)
                });
                while let Some(is_equal) = reads.try_join_next() {
                    if !is_equal.map_err(Error::defect)?? {
                        return Ok(decided(false));
                    }
                }
                offset += length;
            }
        }
        let rest = async move {
            while let Some(is_equal) = reads.join_next().await {
                if !is_equal.map_err(Error::defect)?? {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        Ok(rest.boxed())
    }
}

/// Returns the start and end of each range in which two files could differ, or `None` if they are known to differ.
fn ranges_to_compare(own: &ContentChange, new: &ContentChange) -> Option<Vec<(u64, u64)>> {
    let ((own_length, own_crc), (length, crc)) = (summary(own)?, summary(new)?);
    if own_length != length || own_crc.zip(crc).is_some_and(|(own, new)| own != new) {
        return None;
    }
    let has_same_holes = own.spans == new.spans && [own, new].iter().all(|first| first.end.next_offset().is_none());
    Some(match has_same_holes {
        true => Vec::from_iter(new.spans.iter().map(|span| (span.offset, span.offset + span.length))),
        false => vec![(0, length)],
    })
}

/// Returns the length of the file that begins with `first`, and its checksum if the masters know that.
fn summary(first: &ContentChange) -> Option<(u64, Option<u32>)> {
    if let ContentEnd::Complete { length, crc, .. } = first.end {
        return Some((length, crc));
    }
    let file = &first.located.as_ref()?.entry;
    Some((file.length, Some(file.crc).filter(|crc| *crc != 0)))
}
