//! Decides whether an item should wait for others that it could be sent with.
//!
//! Such a wait is a turn of the runtime, which costs a system call and often wakes a second thread. A program that makes one request at a
//! time would pay that several times for each, and gain nothing.

/// How many items in a row must have been alone before the waiting stops.
const ALONE_MIN: u8 = 8;
/// How many items are then sent at once before one waits again. Without a wait, a sender may never find out that there are others.
const UNCHECKED_MAX: u8 = 15;

/// Counts the items in a row that were sent alone.
#[derive(Debug, Default)]
pub(crate) struct Solitude(u8);

impl Solitude {
    /// Returns whether the next item should be sent without waiting.
    pub(crate) fn is_alone(&self) -> bool {
        (ALONE_MIN..ALONE_MIN + UNCHECKED_MAX).contains(&self.0)
    }

    /// Records whether an item has turned out to be alone.
    pub(crate) fn record(&mut self, was_alone: bool) {
        self.0 = match was_alone {
            true if self.0 == ALONE_MIN + UNCHECKED_MAX => ALONE_MIN,
            true => self.0 + 1,
            false => 0,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lone_sender_rarely_waits_and_notices_others() {
        let mut solitude = Solitude::default();
        let mut waits = |was_alone| {
            let waits = !solitude.is_alone();
            solitude.record(was_alone);
            waits
        };
        let waiting = Vec::from_iter((0..50).filter(|_| waits(true)));
        assert_eq!(waiting, [0, 1, 2, 3, 4, 5, 6, 7, 23, 39]);
        assert!(!waits(false) && waits(true));
    }
}
