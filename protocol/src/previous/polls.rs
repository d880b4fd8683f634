//! Translates the separate polls for leases, notices and recalls. A mount of 0.4.0 sends them until it has learnt the cluster's level.

use crate::ids::HolderId;
use crate::limits::{LEASE_POLL_MS, LOCK_POLL_MS, NOTICE_POLL_MS};
use crate::messages::Answer;
use crate::messages::master::{
    HolderPoll, LeaseCursor, LeasePoll, LeaseRenewal, NoticePoll, Poll, PollAnswer, Receipt, Response,
};

/// Returns the poll that `LeaseRequest::Renew` stands for.
#[must_use]
pub fn from_renew(cursor: Option<LeaseCursor>, waits: bool) -> Poll {
    let wait_ms = if waits { LEASE_POLL_MS } else { 0 };
    Poll::default().wait_ms(wait_ms).leases(Some(LeasePoll { cursor }))
}

/// Returns the poll that `Call::Watch` stands for.
#[must_use]
pub fn from_watch(cache_ms: u64) -> Poll {
    let receipt = Receipt::Any;
    Poll::default()
        .wait_ms(NOTICE_POLL_MS)
        .notices(Some(NoticePoll { cache_ms, receipt }))
}

/// Returns the poll that `LockRequest::Listen` stands for.
#[must_use]
pub fn from_listen(id: HolderId, waits: bool) -> Poll {
    let (wait_ms, receipt) = (if waits { LOCK_POLL_MS } else { 0 }, Receipt::Any);
    Poll::default()
        .wait_ms(wait_ms)
        .holder(Some(HolderPoll { id, receipt }))
}

/// Returns the older form of an `answer` with one topic.
///
/// # Errors
/// The error of that topic.
pub fn downgrade_answer(answer: PollAnswer) -> Answer<Response> {
    match (answer.leases, answer.notices, answer.holder) {
        (Some(renewal), ..) => {
            renewal.map(|LeaseRenewal { events, is_renewed }| Response::LeaseRenewal { events, is_renewed })
        }
        (_, Some(notices), _) => Ok(Response::Notices(notices?.content)),
        (.., Some(news)) => Ok(Response::Recalls(news?.recalls.content)),
        (None, None, None) => Ok(Response::Done),
    }
}
