//! The position of each hop of a write stream, and when the upstream side gets an ack. This module uses no socket, disk or clock.

use gabion_protocol::limits::{BLOCK_BYTES, PACKET_BYTES};

/// An ack is due when some hop has moved this many bytes since the last one: about one per packet and hop, whatever the size of
/// the packets.
const ACK_BYTES: u64 = 1 << 20;

/// The positions of this server and of those after it in the chain, in bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Progress {
    window: u64,
    received: u64,
    /// Bytes stored by each hop, this server first.
    stored: Vec<u64>,
    /// The positions in the last ack.
    reported: Vec<u64>,
}

/// How a peer has broken the protocol.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Violation {
    #[error("{in_flight} bytes are in flight, which exceeds the window of {window} bytes")]
    Window { in_flight: u64, window: u64 },
    #[error("it sent an invalid acknowledgement")]
    Ack,
}

impl Progress {
    /// Returns the state of a new stream over `hops` servers, this one included, with a window of `window` bytes.
    pub(crate) fn new(window: u64, hops: usize) -> Self {
        Self {
            window,
            received: 0,
            stored: vec![0; hops],
            reported: vec![0; hops],
        }
    }

    /// Records that a packet of `len` bytes came.
    ///
    /// # Errors
    /// [`Violation::Window`] if the sender has more than a window in flight beyond the last ack of the slowest hop.
    pub(crate) fn receive(&mut self, len: u64) -> Result<(), Violation> {
        let acked = self.reported.iter().min().copied().unwrap_or(0);
        let in_flight = self.received + len - acked;
        if in_flight > self.window {
            let window = self.window;
            return Err(Violation::Window { in_flight, window });
        }
        self.received += len;
        self.check();
        Ok(())
    }

    /// Records that this server has stored all bytes before `end`.
    pub(crate) fn store(&mut self, end: u64) {
        self.stored[0] = end;
        self.check();
    }

    /// Records an ack of the next server, with the positions of that server and those after it.
    ///
    /// # Errors
    /// [`Violation::Ack`] if a position goes back or beyond what was received, or if their number is wrong.
    pub(crate) fn downstream(&mut self, positions: &[u64]) -> Result<(), Violation> {
        let known = &mut self.stored[1..];
        let moves_on = |(old, new): (&u64, &u64)| old <= new && *new <= self.received;
        if positions.len() != known.len() || !known.iter().zip(positions).all(moves_on) {
            return Err(Violation::Ack);
        }
        known.copy_from_slice(positions);
        self.check();
        Ok(())
    }

    /// Returns the number of bytes stored here.
    pub(crate) fn stored(&self) -> u64 {
        self.stored[0]
    }

    /// Returns the number of bytes received.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// Returns whether the writer can send no further packet until some server of the chain has stored more.
    pub(crate) fn is_window_full(&self) -> bool {
        self.received - self.stored.iter().min().copied().unwrap_or(0) + PACKET_BYTES as u64 > self.window
    }

    /// Returns the ack to send, if one is due: a hop has moved far enough, or has stored all that was received.
    pub(crate) fn ack(&mut self) -> Option<Vec<u64>> {
        let step = ACK_BYTES.min(self.window / 4).max(BLOCK_BYTES as u64);
        let due = |(now, reported): (&u64, &u64)| now - reported >= step || (now > reported && *now == self.received);
        if !self.stored.iter().zip(&self.reported).any(due) {
            return None;
        }
        self.reported.clone_from(&self.stored);
        Some(self.stored.clone())
    }

    fn check(&self) {
        debug_assert!(
            self.reported
                .iter()
                .zip(&self.stored)
                .all(|(reported, stored)| reported <= stored && *stored <= self.received)
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_window_bounds_what_is_in_flight() {
        let mut progress = Progress::new(4 * MIB, 2);
        for _ in 0..4 {
            progress.receive(MIB).unwrap();
        }
        let violation = Violation::Window {
            in_flight: 4 * MIB + 1,
            window: 4 * MIB,
        };
        assert_eq!(progress.receive(1), Err(violation.clone()));
        progress.store(4 * MIB);
        assert_eq!(progress.ack(), Some(vec![4 * MIB, 0]));
        assert_eq!(progress.receive(1), Err(violation), "the slowest hop counts");
        progress.downstream(&[MIB]).unwrap();
        assert_eq!(progress.ack(), Some(vec![4 * MIB, MIB]));
        progress.receive(MIB).unwrap();
    }

    #[test]
    fn acks_are_few_and_the_last_bytes_are_acknowledged() {
        let mut progress = Progress::new(4 * MIB, 1);
        progress.receive(MIB + 5).unwrap();
        progress.store(1000);
        assert_eq!(progress.ack(), None);
        progress.store(MIB);
        assert_eq!(progress.ack(), Some(vec![MIB]));
        progress.store(MIB + 5);
        assert_eq!(progress.ack(), Some(vec![MIB + 5]));
        assert_eq!(progress.ack(), None);
    }

    #[test]
    fn an_impossible_ack_is_refused() {
        let mut progress = Progress::new(4 * MIB, 3);
        progress.receive(MIB).unwrap();
        progress.downstream(&[MIB, 5]).unwrap();
        for wrong in [&[MIB + 1, 5][..], &[MIB, 4], &[MIB], &[MIB, 5, 0]] {
            assert_eq!(progress.downstream(wrong), Err(Violation::Ack), "{wrong:?}");
        }
    }

    proptest! {
        /// A sender that keeps to the window is never refused and never stuck.
        #[test]
        fn an_honest_sender_gets_through(lens in prop::collection::vec(1u64..=MIB, 1..60), window in MIB..6 * MIB) {
            let mut progress = Progress::new(window, 2);
            let (mut sent, mut acked) = (0, 0);
            for len in lens {
                while sent + len - acked > window {
                    progress.store(sent);
                    progress.downstream(&[sent]).unwrap();
                    let ack = progress.ack();
                    prop_assert!(ack.is_some(), "stuck at {} of {}", acked, sent);
                    acked = ack.unwrap()[1];
                }
                prop_assert!(progress.receive(len).is_ok());
                sent += len;
            }
        }
    }
}
