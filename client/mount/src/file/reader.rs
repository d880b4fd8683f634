//! The stored content of an open file, and where its holes are.

use std::ops::Range;

use gabion_client::{Error, FileReader};
use tokio::sync::OnceCell;

/// Reads one generation of a file.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(super) file: FileReader,
    /// The ranges that are no holes, once a program has asked for them.
    data: OnceCell<Vec<Range<u64>>>,
}

impl Reader {
    pub(super) fn new(file: FileReader) -> Self {
        Self {
            file,
            data: OnceCell::new(),
        }
    }

    /// Returns the first offset from `offset` on at which there is data, or else a hole. The end of the file counts as
    /// a hole, and behind it is nothing.
    pub(super) async fn seek(&self, offset: u64, wants_data: bool) -> Result<Option<u64>, Error> {
        let locate = || async {
            let extents = self.file.all_extents().await?.1;
            let runs = extents.chunk_by(|left, right| left.offset + left.length == right.offset);
            let runs = runs.map(|run| run[0].offset..run[0].offset + run.iter().map(|part| part.length).sum::<u64>());
            Ok::<_, Error>(runs.collect())
        };
        let data = self.data.get_or_try_init(locate).await?;
        let next = data.get(data.partition_point(|run| run.end <= offset));
        Ok(match next {
            _ if offset >= self.file.entry().length => None,
            _ if wants_data => next.map(|run| run.start.max(offset)),
            Some(run) if run.start <= offset => Some(run.end),
            _ => Some(offset),
        })
    }
}
