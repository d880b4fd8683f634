//! Reads many ranges of a file concurrently.

use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use gabion_protocol::limits::{BLOCK_BYTES, PACKET_BYTES};

use crate::{Error, FileReader};

/// Chunkservers send whole blocks, so a shorter gap between two ranges would be transferred anyway.
const GAP_BYTES_MAX: u64 = BLOCK_BYTES as u64;
/// Ranges are not merged beyond this length, which bounds the memory that the gaps take.
const SPAN_BYTES_MAX: u64 = PACKET_BYTES as u64;
const SPANS_IN_FLIGHT: usize = 32;

impl FileReader {
    /// Returns the bytes of each range, or fewer where the file ends. The ranges may overlap and have any order. Neighbours
    /// are fetched with one request.
    ///
    /// # Errors
    /// As [`Self::read_at`].
    pub async fn read_ranges(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, Error> {
        let read = |span: Span| async move {
            let bytes = self.read_at(span.range.start, span.range.end - span.range.start).await;
            (span, bytes)
        };
        let mut reads = stream::iter(spans(ranges))
            .map(read)
            .buffer_unordered(SPANS_IN_FLIGHT)
            .boxed();
        let mut results = vec![Bytes::new(); ranges.len()];
        while let Some((span, bytes)) = reads.next().await {
            let bytes = bytes?;
            let within = |offset: u64| (offset - span.range.start).min(bytes.len() as u64) as usize;
            for index in span.members {
                results[index] = compact(bytes.slice(within(ranges[index].start)..within(ranges[index].end)));
            }
        }
        Ok(results)
    }
}

/// Copies a short result, which would otherwise keep a whole network buffer alive.
pub(crate) fn compact(bytes: Bytes) -> Bytes {
    match bytes.len() < PACKET_BYTES {
        true => Bytes::copy_from_slice(&bytes),
        false => bytes,
    }
}

/// One read that serves several ranges.
struct Span {
    range: Range<u64>,
    /// The indices of the ranges.
    members: Vec<usize>,
}

/// Merges neighbouring ranges, and leaves out the empty ones.
fn spans(ranges: &[Range<u64>]) -> Vec<Span> {
    let mut sorted = Vec::from_iter(
        ranges
            .iter()
            .cloned()
            .enumerate()
            .filter(|(_, range)| !range.is_empty()),
    );
    sorted.sort_by_key(|(_, range)| range.start);
    let mut spans: Vec<Span> = Vec::new();
    for (index, range) in sorted {
        let fits = |span: &Range<u64>| {
            range.start.saturating_sub(span.end) <= GAP_BYTES_MAX && range.end - span.start <= SPAN_BYTES_MAX
        };
        match spans.last_mut() {
            Some(last) if fits(&last.range) => {
                last.range.end = last.range.end.max(range.end);
                last.members.push(index);
            }
            _ => spans.push(Span {
                range,
                members: vec![index],
            }),
        }
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_share_a_read_of_bounded_length() {
        let merged = spans(&[500_000..500_010, 0..100, 7..7, 10..20, 900..1000, 500_010..u64::MAX]);
        let merged = Vec::from_iter(merged.into_iter().map(|span| (span.range, span.members)));
        let expected = [
            (0..1000, vec![1, 3, 4]),
            (500_000..500_010, vec![0]),
            (500_010..u64::MAX, vec![5]),
        ];
        assert_eq!(merged, expected);
    }
}
