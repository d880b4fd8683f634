//! Sends appends to one peer on one stream, without waiting for each answer.
//!
//! Up to [`WINDOW`] appends are in flight, and answers come in order. A peer that outlasts the leader's [`Patience`] is
//! unreachable: openraft then waits before it tries again.
//!
//! Entries are sent at once; the news that they are committed can wait. A peer needs it only to apply them, which matters
//! only to stale reads and to a successor, and a successor first applies what is left. openraft makes an append of its own
//! for each such update, and a peer that learns of each entry separately applies each separately: that takes about a quarter
//! of the servers' CPU time while one client creates files. So a peer is told every [`COMMIT_UPDATE_INTERVAL`], and applies
//! what has come until then in one batch.
//!
//! Invariant: the commit index that a peer is told is never above the real one.

use std::time::Duration;

use futures_util::{Stream, StreamExt};
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::frame::{Frame, Kind};
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::net::Stream as Exchange;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::network::patience::Patience;
use crate::network::wire::{Append, AppendAnswer};
use crate::types::{LogId, TypeConfig, Vote};

/// Most appends in flight to one peer.
pub(crate) const WINDOW: usize = 64;
/// Time between two updates of the commit index while there are entries to send. Followers apply entries this much later, or,
/// if nothing follows, up to one heartbeat interval later, which is longer. Entries that are applied together wake the
/// apply thread once, and find its rows in the processor's cache.
const COMMIT_UPDATE_INTERVAL: Duration = Duration::from_millis(50);

/// Sends openraft's appends to a peer and returns the answers.
pub(crate) struct Pipeline<S> {
    /// The leader's vote in the last append sent.
    vote: Option<Vote>,
    exchange: Exchange,
    input: S,
    input_ended: bool,
    /// The number of appends that wait for their answer.
    in_flight: usize,
    /// Index of the last entry in the log, which could be sent.
    readable: watch::Receiver<u64>,
    /// Index of the last entry that was sent, or that the peer is known to have.
    sent: Option<u64>,
    news: CommitNotifier,
}

/// When the peer was last sent the committed log id, and which one.
#[derive(Default)]
struct CommitNotifier(Option<(Instant, Option<LogId>)>);

impl CommitNotifier {
    /// Returns the time until which an append without entries waits.
    fn due(&self) -> Option<Instant> {
        self.0.map(|(told, _)| told + COMMIT_UPDATE_INTERVAL)
    }

    /// Returns the committed log id that an append is to carry when `committed` is the real one: the one sent last, if the
    /// append has entries and the interval has not passed yet.
    fn commit_to_send(&mut self, committed: Option<LogId>, brings_entries: bool, now: Instant) -> Option<LogId> {
        match self.0 {
            Some((told, before)) if brings_entries && now < told + COMMIT_UPDATE_INTERVAL => before,
            _ => {
                self.0 = Some((now, committed));
                committed
            }
        }
    }
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Pipeline<S> {
    /// Creates a pipeline that has sent nothing yet. `readable` holds the index of the last entry that `input` could contain.
    pub(crate) fn new(exchange: Exchange, input: S, readable: watch::Receiver<u64>) -> Self {
        Self {
            vote: None,
            exchange,
            input,
            input_ended: false,
            in_flight: 0,
            readable,
            sent: None,
            news: CommitNotifier::default(),
        }
    }

    /// Returns the leader's vote in the last append sent.
    pub(crate) fn vote(&self) -> Option<&Vote> {
        self.vote.as_ref()
    }

    /// Closes the connection, which has stopped answering.
    pub(crate) fn close(&self) {
        self.exchange.connection().close();
    }

    /// Returns the next answer, and sends new appends of openraft while it waits. `None` when everything is sent and
    /// answered.
    ///
    /// # Errors
    /// `Unreachable` if the connection has ended or the peer makes no progress; `Protocol` if an answer does not decode; the
    /// peer's own error.
    pub(crate) async fn next(&mut self, patience: &mut Patience) -> Option<Result<AppendAnswer, WireError>> {
        let mut waiting_since = Instant::now();
        let give_up = sleep(patience.timeout());
        tokio::pin!(give_up);
        loop {
            let in_flight = self.in_flight;
            if self.input_ended && in_flight == 0 {
                return None;
            }
            let is_retired = self.exchange.connection().is_retired();
            if is_retired && in_flight == 0 {
                // openraft continues on a new connection.
                return Some(read_answer(&self.exchange, None));
            }
            tokio::select! {
                biased;
                frame = self.exchange.receive(), if in_flight > 0 => {
                    self.in_flight -= 1;
                    patience.record_answer(waiting_since.elapsed());
                    return Some(read_answer(&self.exchange, frame));
                }
                () = &mut give_up, if in_flight > 0 => return Some(Err(no_progress(&self.exchange, patience))),
                request = next_append(&mut self.input, &mut self.readable, self.sent, self.news.due()),
                    if !self.input_ended && !is_retired && in_flight < WINDOW => match request {
                    Some(mut request) => {
                        let sent = Instant::now();
                        if in_flight == 0 {
                            waiting_since = sent;
                            give_up.as_mut().reset(sent + patience.timeout());
                        }
                        self.vote = Some(request.vote);
                        let brings_entries = !request.entries.is_empty();
                        request.leader_commit = self.news.commit_to_send(request.leader_commit, brings_entries, sent);
                        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
                        self.sent = last.map(|last| last.index);
                        if let Err(error) = send(&self.exchange, request, patience).await {
                            return Some(Err(error));
                        }
                        self.in_flight += 1;
                    }
                    None => self.input_ended = true,
                },
            }
        }
    }
}

/// Returns openraft's next append. openraft is only asked when there is an entry to send or an update is `due`, because it
/// makes an append for each update. The future may be dropped and created again.
async fn next_append<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin>(
    input: &mut S,
    readable: &mut watch::Receiver<u64>,
    sent: Option<u64>,
    due: Option<Instant>,
) -> Option<AppendEntriesRequest<TypeConfig>> {
    // A timer that has expired already would still take until the next millisecond.
    if let Some(due) = due.filter(|due| *due > Instant::now()) {
        // The result does not matter: the log exists for as long as Raft does.
        let _ = timeout_at(due, readable.wait_for(|last| Some(*last) > sent)).await;
    }
    input.next().await
}

/// Records that the timeout has expired, and returns the error for that.
fn no_progress(exchange: &Exchange, patience: &mut Patience) -> WireError {
    let peer = exchange.connection().peer();
    let millis = patience.timeout().as_millis();
    patience.record_timeout();
    WireError::new(
        ErrorCode::Unreachable,
        format!("{peer} has not responded to an append request for {millis} ms"),
    )
}

async fn send(
    exchange: &Exchange,
    request: AppendEntriesRequest<TypeConfig>,
    patience: &mut Patience,
) -> Result<(), WireError> {
    let (message, payload) =
        Append::encode(request).map_err(|error| WireError::new(ErrorCode::Internal, error.to_string()))?;
    let sending = exchange.send(Kind::RaftDown, &message, payload);
    let sent = timeout(patience.timeout(), sending).await;
    sent.unwrap_or_else(|_| Err(no_progress(exchange, patience)))
}

fn read_answer(exchange: &Exchange, frame: Option<Frame>) -> Result<AppendAnswer, WireError> {
    let peer = exchange.connection().peer();
    let Some(frame) = frame else {
        return Err(WireError::new(
            ErrorCode::Unreachable,
            format!("the connection to {peer} was closed"),
        ));
    };
    let answer: Answer<AppendAnswer> = decode(&frame.message).map_err(|error| {
        WireError::new(
            ErrorCode::Protocol,
            format!("cannot decode the response from {peer}: {error}"),
        )
    })?;
    answer
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::types::log_id;

    #[test]
    fn a_peer_hears_of_many_commits_at_once() {
        let began = Instant::now();
        let at = |millis| began + Duration::from_millis(millis);
        let entry = |index| Some(log_id(3, 1, index));
        let mut news = CommitNotifier::default();
        assert_eq!(news.due(), None, "the first append of a stream waits for nothing");
        assert_eq!(news.commit_to_send(entry(7), true, at(0)), entry(7));
        assert_eq!(news.due(), Some(at(50)));
        assert_eq!(news.commit_to_send(entry(8), true, at(3)), entry(7));
        assert_eq!(news.commit_to_send(entry(9), true, at(49)), entry(7));
        assert_eq!(news.commit_to_send(entry(9), true, at(50)), entry(9));
        assert_eq!(
            news.commit_to_send(entry(10), false, at(51)),
            entry(10),
            "it brings nothing else"
        );
        assert_eq!(news.due(), Some(at(101)));
    }

    #[tokio::test]
    async fn openraft_is_asked_when_there_are_entries_or_news_is_due() {
        let request = || AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new_committed(3, 1),
            prev_log_id: None,
            leader_commit: None,
            entries: vec![],
        };
        let (log, mut readable) = watch::channel(7);
        let mut input = futures_util::stream::repeat_with(request);
        let now = Instant::now();
        let later = Some(now + Duration::from_secs(3600));
        let mut is_asked = |sent, due| {
            let asked = next_append(&mut input, &mut readable, sent, due).now_or_never();
            asked.flatten().is_some()
        };
        assert!(!is_asked(Some(7), later));
        assert!(is_asked(Some(7), Some(now)));
        assert!(is_asked(Some(7), None));
        assert!(is_asked(None, later));
        log.send_replace(8);
        assert!(is_asked(Some(7), later));
        assert!(!is_asked(Some(8), later));
    }
}
