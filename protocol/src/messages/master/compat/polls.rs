//! Translates between a [`Poll`] with one topic and the separate requests that releases up to 0.3.0 use for the three topics.

use crate::ids::HolderId;
use crate::limits::{LEASE_POLL_MS, LOCK_POLL_MS, NOTICE_POLL_MS};
use crate::messages::Answer;
use crate::messages::master::{
    Call, Delivery, HolderNews, HolderPoll, LeaseCursor, LeasePoll, LeaseRenewal, LeaseRequest, LockRequest,
    NoticePoll, Poll, PollAnswer, Receipt, Response,
};

/// Returns the poll that [`LeaseRequest::Renew`] stands for.
#[must_use]
pub fn from_renew(cursor: Option<LeaseCursor>, waits: bool) -> Poll {
    let wait_ms = if waits { LEASE_POLL_MS } else { 0 };
    Poll::default().wait_ms(wait_ms).leases(Some(LeasePoll { cursor }))
}

/// Returns the poll that [`Call::Watch`] stands for.
#[must_use]
pub fn from_watch(cache_ms: u64) -> Poll {
    let receipt = Receipt::Any;
    Poll::default()
        .wait_ms(NOTICE_POLL_MS)
        .notices(Some(NoticePoll { cache_ms, receipt }))
}

/// Returns the poll that [`LockRequest::Listen`] stands for.
#[must_use]
pub fn from_listen(id: HolderId, waits: bool) -> Poll {
    let (wait_ms, receipt) = (if waits { LOCK_POLL_MS } else { 0 }, Receipt::Any);
    Poll::default()
        .wait_ms(wait_ms)
        .holder(Some(HolderPoll { id, receipt }))
}

/// Returns the older request for `poll`. Only a poll with exactly one topic has one, so any other stays as it is.
#[must_use]
pub fn downgrade(poll: Poll) -> Call {
    let waits = poll.wait_ms > 0;
    match (poll.leases, poll.notices, poll.holder) {
        (Some(LeasePoll { cursor }), None, None) => Call::Leases(LeaseRequest::Renew { cursor, waits }),
        (None, Some(NoticePoll { cache_ms, .. }), None) => Call::Watch { cache_ms },
        (None, None, Some(HolderPoll { id, .. })) => Call::Locks(LockRequest::Listen { holder: id, waits }),
        _ => Call::Poll(poll),
    }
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

/// Returns the newest form of the `response` to any kind of poll, or `None` if it answers another request.
#[must_use]
pub fn upgrade_answer(response: Response) -> Option<PollAnswer> {
    let (answer, receipt) = (PollAnswer::default(), Receipt::None);
    Some(match response {
        Response::Polled(answer) => *answer,
        Response::LeaseRenewal { events, is_renewed } => answer.leases(Some(Ok(LeaseRenewal { events, is_renewed }))),
        Response::Notices(content) => answer.notices(Some(Ok(Delivery { content, receipt }))),
        Response::Recalls(content) => answer.holder(Some(Ok(HolderNews {
            recalls: Delivery { content, receipt },
            holds_nothing: false,
        }))),
        _ => return None,
    })
}
