//! Cuts the changed ranges of a file into pieces that one chunk and one step can take.

use std::collections::VecDeque;

use gabion_protocol::limits::WRITE_RANGES_MAX;
use gabion_protocol::messages::master::mirrors::{ContentEnd, Span};

/// Some changed ranges of a file, and what follows them.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) spans: Vec<Span>,
    pub(super) end: ContentEnd,
}

impl Piece {
    /// Returns the ranges that are not holes.
    pub(super) fn data(&self) -> impl Iterator<Item = &Span> {
        self.spans.iter().filter(|span| !span.is_hole)
    }
}

/// Returns at least one piece, each with at most `bytes_max` of data. They are made on demand, because a range may be terabytes long.
pub(super) fn cut(spans: Vec<Span>, end: ContentEnd, bytes_max: u64) -> impl Iterator<Item = Piece> {
    let mut left = Some(VecDeque::from(spans));
    std::iter::from_fn(move || {
        let (mut rest, mut spans, mut room) = (left.take()?, Vec::new(), bytes_max);
        while room > 0
            && spans.len() < WRITE_RANGES_MAX
            && let Some(mut span) = rest.pop_front()
        {
            if !span.is_hole {
                if span.length > room {
                    rest.push_front(Span {
                        offset: span.offset.saturating_add(room),
                        length: span.length - room,
                        ..span
                    });
                    span.length = room;
                }
                room -= span.length;
            }
            spans.push(span);
        }
        let end = rest.front().map_or(end, |next| ContentEnd::Continues(next.offset));
        left = (!rest.is_empty()).then_some(rest);
        Some(Piece { spans, end })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_ends_at_either_limit_and_names_the_next_offset() {
        let span = |offset, length, is_hole| Span {
            offset,
            length,
            is_hole,
        };
        let ends = |spans| {
            Vec::from_iter(cut(spans, ContentEnd::Continues(9999), 1000).filter_map(|piece| piece.end.next_offset()))
        };
        assert_eq!(ends(Vec::new()), [9999]);
        assert_eq!(
            ends(vec![
                span(0, 400, false),
                span(400, 5000, true),
                span(6000, 1600, false)
            ]),
            [6600, 9999]
        );
        assert_eq!(ends((0..257).map(|n| span(2 * n, 1, false)).collect()), [512, 9999]);
    }
}
