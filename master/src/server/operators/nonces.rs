//! Keeps a delayed copy of an operator's request from undoing a later request.
//!
//! The operator fetches a nonce from the leader, and sends it with every copy. The first copy runs, and the others get its answer.
//! A nonce is valid only in the term that has issued it, so nothing needs to be logged.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::messages::Answer;
use gabion_protocol::messages::master::Response;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// Beyond this number, the oldest nonce expires.
const NONCES_MAX: usize = 4096;

/// The nonces that this master has issued, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Nonces(Mutex<VecDeque<Arc<Issued>>>);

#[derive(Debug)]
struct Issued {
    nonce: u64,
    term: u64,
    answer: OnceCell<Answer<Response>>,
}

impl Nonces {
    pub(in crate::server) fn issue(&self, term: u64) -> u64 {
        let nonce = getrandom::u64().expect("the operating system provides randomness");
        let (mut all, answer) = (self.0.lock(), OnceCell::new());
        if all.len() == NONCES_MAX {
            all.pop_front();
        }
        all.push_back(Arc::new(Issued { nonce, term, answer }));
        nonce
    }

    /// Runs `request`, unless a copy with the same nonce has had an outcome. This master must lead in `term`.
    ///
    /// # Errors
    /// [`ErrorCode::Fenced`] if the nonce has expired, or the error of the request.
    pub(in crate::server) async fn run_once(
        &self,
        nonce: u64,
        term: u64,
        request: BoxFuture<'_, Answer<Response>>,
    ) -> Answer<Response> {
        let issued = self.0.lock().iter().rfind(|issued| issued.nonce == nonce).cloned();
        let Some(issued) = issued.filter(|issued| issued.term == term) else {
            return Err(WireError::new(ErrorCode::Fenced, "the request has expired"));
        };
        let run = || async move {
            match request.await {
                Err(error) if has_no_outcome(&error) => Err(error),
                answer => Ok(answer),
            }
        };
        issued.answer.get_or_try_init(run).await?.clone()
    }
}

/// Returns whether `error` leaves a request undecided, so that the client sends it again.
pub(in crate::server) fn has_no_outcome(error: &WireError) -> bool {
    use ErrorCode::{Busy, NoLeader, NoQuorum, NotLeader, Timeout, Unreachable};
    matches!(
        error.code,
        NotLeader | NoLeader | NoQuorum | Busy | Timeout | Unreachable
    )
}
