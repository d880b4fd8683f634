//! The mount's end of its channel to the leader. `docs/design/channel.md` explains the protocol.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use gabion_protocol::config::Span;
use gabion_protocol::limits::{LEASE_MS, NOTICE_CACHE_MS_MAX, NOTICE_POLL_MS};
use gabion_protocol::messages::Answer;
use gabion_protocol::messages::master::{
    Call, HolderNews, HolderPoll, LeasePoll, LeaseRenewal, LeaseRequest, NoticePoll, Notices, Poll, PollAnswer,
    Recalls, Receipt, Response, SubscriptionId,
};
use gabion_protocol::{ErrorCode, WireError};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::holder::HolderStatus;
use crate::base::clock::Timestamp;
use crate::base::error::unpack;
use crate::connections::masters::Masters;
use crate::{Client, Error, Holder};

/// How long a poll waits if it has nothing to keep alive.
const IDLE_WAIT: Duration = Duration::from_millis(NOTICE_POLL_MS);
/// The pause of a topic after an error. It is short, because a new leader waits for the next renewal.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The pause after the masters have refused to grant leases or to send notices.
const REFUSAL_DELAY: Duration = Duration::from_secs(60);
const SPARES_PERIOD: Duration = Duration::from_secs(15);

/// What a [`Channel`] asks for. The default is neither leases nor notices.
#[derive(Debug, Clone, Copy, Default)]
pub struct ChannelOptions {
    /// The memory for leased metadata. With 0, the process takes no leases.
    pub lease_bytes: usize,
    /// How long the process keeps answers without a lease. There are no notices if that is zero or very long.
    pub cache_time: Duration,
}

/// Renews the leases and the holder of a process, and receives its recalls and notices. A process needs only one.
#[derive(Debug)]
pub struct Channel {
    masters: Arc<Masters>,
    options: ChannelOptions,
    listener: watch::Sender<Option<Listener>>,
}

#[derive(Debug, Clone)]
struct Listener {
    status: Arc<HolderStatus>,
    recalls: mpsc::Sender<Result<Recalls, Error>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Topic {
    Leases,
    Notices,
    Holder,
}

static TOPICS: [Topic; 3] = [Topic::Leases, Topic::Notices, Topic::Holder];

impl Client {
    /// Creates the channel of this client and its siblings. Nothing is sent yet.
    #[doc(hidden)]
    #[must_use]
    pub fn channel(&self, options: ChannelOptions) -> Channel {
        self.state.masters.leases.set_limit(options.lease_bytes);
        Channel {
            masters: Arc::clone(&self.state.masters),
            options,
            listener: watch::Sender::default(),
        }
    }
}

impl Channel {
    /// Subscribes, so that even the first lookups get leases. If that fails, [`Self::run`] subscribes later.
    pub async fn subscribe(&self) {
        let mut poller = Poller::new(self, &[Topic::Leases], &drop);
        // The first answer names the subscription, and the second one confirms it.
        for _ in 0..2 {
            if poller.wants(Topic::Leases) {
                poller.poll_once().await;
            }
        }
    }

    /// Polls the leader until the future is dropped. `outdated` gets the notices, and also the inodes whose leases have ended, because
    /// the leader sends no notices about those.
    pub async fn run(&self, outdated: &(dyn Fn(Notices) + Sync)) -> Infallible {
        let polling = Poller::new(self, &TOPICS, outdated).run();
        let reporting = async {
            loop {
                outdated(self.masters.leases.ended().await);
            }
        };
        tokio::select! {
            never = Box::pin(polling) => never,
            never = reporting => never,
            never = self.keep_spare_connections() => never,
        }
    }

    /// Keeps `holder` alive in place of any earlier one, until the returned receiver is dropped. That receiver gets the recalls, and
    /// an error once the holder has ended.
    #[must_use]
    pub fn listen(&self, holder: &Holder) -> mpsc::Receiver<Result<Recalls, Error>> {
        let (status, (recalls, receiver)) = (Arc::clone(&holder.status), mpsc::channel(16));
        self.listener.send_replace(Some(Listener { status, recalls }));
        receiver
    }

    /// Gives up all leases permanently, so that no writer waits for them to expire.
    pub async fn close_leases(&self) {
        self.masters.leases.close();
        // This abandons the waiting poll. If that were repeated, it would subscribe again.
        self.listener.send_modify(|_| {});
        if let Some(id) = self.masters.leases.give_up() {
            unsubscribe(Arc::clone(&self.masters), id).await;
        }
    }

    /// Polls use the connections of the holder. A new leader waits for the next poll, so that should need no handshake.
    async fn keep_spare_connections(&self) -> Infallible {
        loop {
            sleep(SPARES_PERIOD).await;
            if let Some(listener) = &*self.listener.borrow() {
                listener.status.masters.connect_spares();
            }
        }
    }
}

/// Ends the subscription `id`. If that fails, it expires instead.
async fn unsubscribe(masters: Arc<Masters>, id: SubscriptionId) {
    let leaving = masters.ask(Call::Leases(LeaseRequest::Leave(id)));
    let _ = timeout(Duration::from_millis(LEASE_MS), leaving).await;
}

/// Keeps one poll for some topics waiting at the leader.
struct Poller<'a> {
    channel: &'a Channel,
    topics: &'a [Topic],
    outdated: &'a (dyn Fn(Notices) + Sync),
    /// The topics that have failed, each with the time of its next attempt.
    paused: Vec<(Topic, Instant)>,
    notice_receipt: Receipt,
    recall_receipt: Receipt,
    /// Whether the leader has last said that the holder has neither a grant nor a delegation.
    holds_nothing: bool,
}

impl<'a> Poller<'a> {
    fn new(channel: &'a Channel, topics: &'a [Topic], outdated: &'a (dyn Fn(Notices) + Sync)) -> Self {
        Self {
            channel,
            topics,
            outdated,
            paused: Vec::new(),
            notice_receipt: Receipt::None,
            recall_receipt: Receipt::None,
            holds_nothing: false,
        }
    }

    async fn run(mut self) -> Infallible {
        loop {
            self.poll_once().await;
        }
    }

    fn wants(&self, topic: Topic) -> bool {
        let Channel { masters, options, .. } = self.channel;
        let is_enabled = match topic {
            Topic::Leases => options.lease_bytes > 0 && !masters.leases.is_closed(),
            Topic::Notices => (1..=NOTICE_CACHE_MS_MAX).contains(&Span(options.cache_time).millis()),
            Topic::Holder => true,
        };
        is_enabled && self.topics.contains(&topic) && self.paused.iter().all(|(paused, _)| *paused != topic)
    }

    /// Sends a poll and applies its answer. It abandons the poll if the process begins to need something that the poll lacks.
    async fn poll_once(&mut self) {
        let (channel, now) = (self.channel, Instant::now());
        self.paused.retain(|(_, until)| now < *until);
        let mut wait = self
            .paused
            .iter()
            .map(|(_, until)| *until - now)
            .fold(IDLE_WAIT, Duration::min);
        let mut listeners = channel.listener.subscribe();
        let listener = listeners.borrow_and_update().clone();
        let listener = listener.filter(|listener| self.wants(Topic::Holder) && !listener.recalls.is_closed());
        let (mut poll, mut leases_needed, mut holder_needed) = (Poll::default(), None, None);

        if self.wants(Topic::Leases) {
            let leases = &channel.masters.leases;
            if leases.lookups.is_busy() {
                poll.leases = Some(LeasePoll {
                    cursor: leases.cursor(),
                });
                wait = wait.min(leases.poll_wait());
            } else {
                leases_needed = Some(leases.lookups.wait_until_busy());
                if let Some(id) = leases.give_up() {
                    tracing::debug!("returning the leases of an idle mount");
                    tokio::spawn(unsubscribe(Arc::clone(&channel.masters), id));
                }
            }
        }
        poll.notices = self.wants(Topic::Notices).then(|| NoticePoll {
            cache_ms: Span(channel.options.cache_time).millis(),
            receipt: self.notice_receipt,
        });
        if let Some(Listener { status, .. }) = &listener {
            let (id, receipt) = (status.id, self.recall_receipt);
            poll.holder = Some(HolderPoll { id, receipt });
            match self.holds_nothing && !status.activity.is_busy() {
                true => holder_needed = Some(status.activity.wait_until_busy()),
                false => wait = wait.min(status.poll_wait()),
            }
        }

        let masters = listener
            .as_ref()
            .map_or(&channel.masters, |listener| &listener.status.masters);
        let sent = Timestamp::now();
        let answer = tokio::select! {
            biased;
            answer = self.ask(masters, poll, wait) => answer,
            Some(()) = OptionFuture::from(leases_needed) => return,
            Some(()) = OptionFuture::from(holder_needed) => return,
            _ = listeners.changed() => return,
        };
        self.apply(answer, listener.as_ref(), sent);
    }

    /// Returns the answer to `poll`. If the request fails, each topic gets its error.
    async fn ask(&self, masters: &Masters, poll: Poll, wait: Duration) -> PollAnswer {
        if poll == Poll::default() {
            match self.paused.is_empty() {
                true => pending().await,
                false => sleep(wait).await,
            }
            return PollAnswer::default();
        }
        let request = poll.clone().wait_ms(wait.as_micros().div_ceil(1000) as u64);
        tracing::debug!(wait_ms = request.wait_ms, "polling the leader");
        let answer = masters.ask_patiently(Call::Poll(request), wait).await;
        let answer = unpack!(answer, Response::Polled(answer) => *answer);
        answer.unwrap_or_else(|error| {
            PollAnswer::default()
                .leases(poll.leases.map(|_| Err(error.clone())))
                .notices(poll.notices.map(|_| Err(error.clone())))
                .holder(poll.holder.map(|_| Err(error.clone())))
        })
    }

    /// Applies the `answer` to a poll that was `sent` at that time. This never waits, so no topic can delay another.
    fn apply(&mut self, answer: PollAnswer, listener: Option<&Listener>, sent: Timestamp) {
        if let Some(Err(error)) = answer.leases.map(|renewal| self.apply_renewal(renewal?, sent)) {
            self.pause(Topic::Leases, &error);
        }
        match answer.notices {
            Some(Ok(notices)) => {
                self.notice_receipt = notices.receipt;
                (self.outdated)(notices.content);
            }
            Some(Err(error)) => self.pause(Topic::Notices, &error),
            None => {}
        }
        if let Some((news, listener)) = answer.holder.zip(listener)
            && let Err(error) = news.and_then(|news| self.apply_holder_news(news, listener, sent))
        {
            self.pause(Topic::Holder, &error);
            match error.code {
                // Revoking a key ends its holders. If the queue is full, the next poll gets the same error.
                ErrorCode::HolderEnded | ErrorCode::WrongKey => drop(listener.recalls.try_send(Err(error.into()))),
                _ => tracing::warn!(%error, "cannot renew the registration as a holder; retrying"),
            }
        }
    }

    fn apply_renewal(&self, LeaseRenewal { events, is_renewed }: LeaseRenewal, sent: Timestamp) -> Answer<()> {
        let (masters, id) = (&self.channel.masters, events.start.subscription);
        if masters.leases.was_returned(id) {
            tokio::spawn(unsubscribe(Arc::clone(masters), id));
            return Err(WireError::new(
                ErrorCode::Busy,
                "the returned leases have not ended yet",
            ));
        }
        masters.leases.renewed(events, is_renewed.then_some(sent));
        Ok(())
    }

    fn apply_holder_news(&mut self, news: HolderNews, listener: &Listener, sent: Timestamp) -> Answer<()> {
        self.holds_nothing = news.holds_nothing;
        listener.status.confirmed.send_replace(Some(sent));
        if news.recalls.content != Recalls::default() && listener.recalls.try_send(Ok(news.recalls.content)).is_err() {
            // Without a receipt, the leader sends these recalls again.
            return Err(WireError::new(ErrorCode::Busy, "earlier recalls are still queued"));
        }
        self.recall_receipt = news.recalls.receipt;
        Ok(())
    }

    fn pause(&mut self, topic: Topic, error: &WireError) {
        use ErrorCode::{LimitExceeded, Protocol, WrongCluster, WrongKey, WrongRole, WrongVersion};
        tracing::debug!(?topic, %error, "a poll has failed");
        let is_refused = matches!(
            error.code,
            LimitExceeded | Protocol | WrongCluster | WrongKey | WrongRole | WrongVersion
        );
        // A holder would be evicted during a long pause.
        let delay = if is_refused && topic != Topic::Holder {
            REFUSAL_DELAY
        } else {
            RETRY_DELAY
        };
        self.paused.push((topic, Instant::now() + delay));
    }
}
