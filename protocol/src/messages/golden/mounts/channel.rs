//! The polls of mounts.

use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn channel() -> Vec<String> {
    use master::{
        Call, Delivery, HolderNews, HolderPoll, LeaseCursor, LeaseEvents, LeasePoll, LeaseRenewal, NoticePoll, Notices, Poll,
        PollAnswer, Recalls, Receipt, Response, SubscriptionId,
    };
    let start = LeaseCursor { subscription: SubscriptionId(300), position: 7 };
    let poll = Poll::default()
        .wait_ms(400)
        .leases(Some(LeasePoll { cursor: Some(start) }))
        .notices(Some(NoticePoll { cache_ms: 1000, receipt: Receipt::Id(8) }))
        .holder(Some(HolderPoll { id: HolderId(3), receipt: Receipt::Any }));
    let notices = Delivery { content: Notices { inodes: vec![Ino(4)], is_incomplete: false }, receipt: Receipt::Id(9) };
    let recalls = Delivery { content: Recalls { locks: Vec::new(), directories: vec![Ino(5)] }, receipt: Receipt::None };
    let answer = PollAnswer::default()
        .leases(Some(Ok(LeaseRenewal { events: LeaseEvents { start, events: Vec::new(), end: 7 }, is_renewed: true })))
        .notices(Some(Ok(notices)))
        .holder(Some(Ok(HolderNews { recalls, holds_nothing: true })));
    [lines("poll", &[Call::Poll(poll)]), lines("poll answer", &[Response::Polled(Box::new(answer))])].concat()
}
