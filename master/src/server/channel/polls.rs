//! Keeps the poll of a mount waiting until one of its topics has news, and then answers all of them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::limits::{NOTICE_CACHE_MS_MAX, NOTICE_POLL_MS};
use gabion_protocol::messages::Answer;
use gabion_protocol::messages::master::{NoticePoll, Poll, PollAnswer, Receipt, Response};
use gabion_protocol::previous::polls;
use gabion_protocol::process::monotonic;
use tokio::time::{sleep, timeout};

use super::outbox::Wakeup;
use crate::server::leases::memory::Term;
use crate::server::operators::nonces::has_no_outcome;
use crate::server::shared::Master;

/// The shortest time between two answers with notices. It lets the changes in a busy directory share an answer.
const NOTICE_PAUSE: Duration = Duration::from_millis(2);
/// The first renewal writes to the log. It may delay the answer to a holder only this long, even if the disks are slow.
const RENEWAL_MAX: Duration = Duration::from_millis(500);

impl Master {
    /// Answers a poll of `peer`.
    pub(in crate::server) async fn poll(&self, peer: &PeerInfo, poll: Poll) -> Answer<Response> {
        Ok(Response::Polled(Box::new(self.await_news(peer, poll).await?)))
    }

    /// Answers a poll that `peer` has sent in the form of 0.4.0.
    pub(in crate::server) async fn older_poll(&self, peer: &PeerInfo, poll: Poll) -> Answer<Response> {
        polls::downgrade_answer(Box::pin(self.await_news(peer, poll)).await?)
    }

    async fn await_news(&self, peer: &PeerInfo, poll: Poll) -> Answer<PollAnswer> {
        let (term, key) = (self.leading()?.term, &peer.identity.holder());
        let holder = poll.holder.map(|part| self.hear_holder(term, key, part));
        let (holder, recalls_ready) = split(OptionFuture::from(holder).await);
        let leases = poll.leases.map(|part| async move {
            let renewing = self.renew_leases(peer, part.cursor);
            if poll.holder.is_none() {
                return renewing.await;
            }
            let renewed = timeout(RENEWAL_MAX, renewing).await;
            renewed.map_err(|_| WireError::new(ErrorCode::Busy, "the subscription has not been logged yet"))?
        });
        let (leases, events_ready) = split(OptionFuture::from(leases).await);
        let notices = poll.notices.map(|part| self.watch(peer, part));
        let (notices, notices_ready) = split(OptionFuture::from(notices).await);

        let notices_ready = async {
            if poll.notices.is_some_and(|part| matches!(part.receipt, Receipt::Id(_))) {
                sleep(NOTICE_PAUSE).await;
            }
            notices_ready.await;
        };
        if poll.wait_ms > 0 {
            tokio::select! {
                biased;
                () = recalls_ready => {}
                () = events_ready => {}
                () = notices_ready => {}
                () = self.wait_until_not_leader() => return Err(self.not_leader()),
                () = sleep(Duration::from_millis(poll.wait_ms.min(NOTICE_POLL_MS))) => {}
            }
        }

        // The id is random, so that a receipt for another leader cannot match it.
        let delivery_id = getrandom::u64().expect("the operating system provides randomness");
        let holder = holder.map(|heard| async move { self.holder_news(term, key, heard?, delivery_id).await });
        let holder = fail_if_leader_is_lost(OptionFuture::from(holder).await)?;
        let leases = fail_if_leader_is_lost(leases.map(|renewal| renewal?.answer()))?;
        let notices =
            fail_if_leader_is_lost(notices.map(|term| Ok(term?.watchers.deliver(peer.incarnation, delivery_id))))?;
        Ok(PollAnswer::default().holder(holder).leases(leases).notices(notices))
    }

    async fn watch(&self, peer: &PeerInfo, part: NoticePoll) -> Answer<(Arc<Term>, Wakeup)> {
        let term = self.lease_term().await?;
        let cache_time = Duration::from_millis(part.cache_ms.min(NOTICE_CACHE_MS_MAX));
        let confined = match term.watchers.expect(peer.incarnation, None) {
            true => None,
            false => self.key_with_half_share(&peer.identity).await?,
        };
        match term
            .watchers
            .begin_poll(peer.incarnation, confined, cache_time, part.receipt, monotonic())
        {
            Some(wakeup) => Ok((term, wakeup)),
            None => Err(WireError::new(
                ErrorCode::LimitExceeded,
                "too many mounts ask for notices",
            )),
        }
    }
}

/// Separates a topic from the wait for its news. An error is news too, and a topic that the poll does not name never has any.
fn split<T>(topic: Option<Answer<(T, Wakeup)>>) -> (Option<Answer<T>>, impl Future<Output = ()>) {
    let topic = topic.map(|topic| match topic {
        Ok((topic, wakeup)) => (Ok(topic), wakeup),
        Err(error) => (Err(error), Wakeup::Now),
    });
    let (topic, wakeup) = topic.unzip();
    let ready = async move {
        match wakeup {
            Some(Wakeup::Now) => {}
            Some(Wakeup::Later(notified)) => notified.await,
            None => std::future::pending().await,
        }
    };
    (topic, ready)
}

/// Makes the whole poll fail if the error of `topic` means that the mount should ask another master.
fn fail_if_leader_is_lost<T>(topic: Option<Answer<T>>) -> Answer<Option<Answer<T>>> {
    match topic {
        Some(Err(error)) if has_no_outcome(&error) && error.code != ErrorCode::Busy => Err(error),
        topic => Ok(topic),
    }
}
