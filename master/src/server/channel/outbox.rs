//! Repeats a message to a mount until the mount acknowledges it. A poll can therefore be repeated or abandoned without a loss.

use std::sync::Arc;

use gabion_protocol::messages::master::{Delivery, Receipt};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// Tells a poll when one of its topics has news.
#[derive(Debug)]
pub(crate) enum Wakeup {
    Now,
    Later(OwnedNotified),
}

#[derive(Debug, Default)]
pub(crate) struct Outbox<T> {
    unacknowledged: Option<Delivery<T>>,
    news: Arc<Notify>,
}

impl<T: Clone + Default + PartialEq> Outbox<T> {
    /// Begins a poll that carries `receipt`. `has_more` says whether a further message is ready.
    pub(crate) fn begin_poll(&mut self, receipt: Receipt, has_more: bool) -> Wakeup {
        self.unacknowledged
            .take_if(|sent| receipt == sent.receipt || receipt == Receipt::Any);
        match has_more || self.unacknowledged.is_some() {
            true => Wakeup::Now,
            false => Wakeup::Later(Arc::clone(&self.news).notified_owned()),
        }
    }

    /// Wakes all waiting polls, because the mount may have abandoned some of them.
    pub(crate) fn wake(&self) {
        self.news.notify_waiters();
    }

    /// Returns the unacknowledged message, or else the `next` one under the unused `id`.
    pub(crate) fn deliver(&mut self, id: u64, next: impl FnOnce() -> T) -> Delivery<T> {
        if self.unacknowledged.is_none() {
            let (content, receipt) = (next(), Receipt::Id(id));
            self.unacknowledged = (content != T::default()).then_some(Delivery { content, receipt });
        }
        self.unacknowledged.clone().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_receipt_ends_the_repetition_of_a_message() {
        let mut outbox = Outbox::default();
        let first = outbox.deliver(1, || "first");
        for other in [Receipt::None, Receipt::Id(2)] {
            assert!(matches!(outbox.begin_poll(other, false), Wakeup::Now));
            assert_eq!(outbox.deliver(2, || "second"), first);
        }
        assert!(matches!(outbox.begin_poll(first.receipt, false), Wakeup::Later(_)));
        assert_eq!(outbox.deliver(3, || ""), Delivery::default());
        assert_eq!(outbox.deliver(4, || "second").content, "second");
        assert!(matches!(outbox.begin_poll(first.receipt, false), Wakeup::Now));
    }
}
