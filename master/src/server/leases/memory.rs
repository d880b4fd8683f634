//! Holds the table of the current term, and passes every command to it before any answer can include that command.

use std::hash::RandomState;
use std::sync::Arc;

use gabion_protocol::ids::Incarnation;
use gabion_protocol::messages::master::{LeaseCursor, LeaseEvents, SubscriptionId};
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::table::Table;
use super::unsettled::{Subject, Waits};
use crate::server::channel::watchers::Watchers;
use gabion_state::key::Revision;
use gabion_state::leases::Effects;
use gabion_state::rows::{Batch, RowsError};
use gabion_state::write_back::footprint::Observed;
use gabion_state::{LogAt, Reply, apply_bytes};

/// The most bytes of events that travel with another answer.
const ATTACHED_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Default)]
pub(crate) struct Leases(Mutex<Current>);

#[derive(Debug, Default)]
struct Current {
    term: Option<Arc<Term>>,
    /// The log index of the last command that this master has begun to apply.
    index: u64,
}

/// What the leader of one term knows about the caches of mounts.
#[derive(Debug)]
pub(in crate::server) struct Term {
    pub(super) number: u64,
    pub(super) table: Mutex<Table>,
    pub(in crate::server) watchers: Watchers,
    /// Wakes the answers that wait for mounts.
    pub(super) acknowledged: Notify,
}

impl Term {
    /// Returns the events to attach to an answer for `process`, if there are any.
    pub(super) fn attachment(&self, process: Incarnation, id: SubscriptionId) -> Option<Box<LeaseEvents>> {
        let mut table = self.table.lock();
        let subscription = table
            .active(process, id)
            .filter(|subscription| subscription.backlog() > 0)?;
        Some(Box::new(subscription.events(ATTACHED_BYTES_MAX)))
    }

    /// Returns once all `waits` have ended.
    pub(super) async fn outlast(&self, waits: Waits) {
        for (id, wait) in waits.0 {
            loop {
                let (acknowledged, now) = (self.acknowledged.notified(), monotonic());
                if !self.table.lock().is_pending(id, wait, now) {
                    break;
                }
                let _ = timeout(wait.until - now, acknowledged).await;
            }
        }
    }
}

impl Leases {
    pub(in crate::server) fn term(&self) -> Option<Arc<Term>> {
        self.0.lock().term.clone()
    }

    /// Begins the term `number` with these `subscribers`, unless it or a later one has begun already.
    pub(super) fn begin(&self, number: u64, subscribers: Vec<(Incarnation, Revision)>) -> Arc<Term> {
        let Current { term, index } = &mut *self.0.lock();
        term.take_if(|term| term.number < number);
        Arc::clone(term.get_or_insert_with(|| {
            let table = Mutex::new(Table::new(subscribers, RandomState::new(), *index, monotonic()));
            Arc::new(Term {
                number,
                table,
                watchers: Watchers::default(),
                acknowledged: Notify::new(),
            })
        }))
    }

    /// Applies a logged command, recalls the leases that it outdates, and sends notices about it.
    pub(crate) fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
        let term = {
            let current = &mut *self.0.lock();
            current.index = at.index;
            current.term.take_if(|term| term.number < at.term);
            current.term.clone()
        };
        let Some(term) = term else {
            return apply_bytes(batch, at, command);
        };
        let (is_settled, subscribers) = {
            let table = term.table.lock();
            (table.is_settled(), table.subscribers())
        };
        let (reply, read) = match is_settled {
            true => (apply_bytes(batch, at, command)?, Vec::new()),
            false => apply_observed(batch, at, command)?,
        };
        let effects = match subscribers > 0 || term.watchers.is_active() {
            true => Effects::of(batch)?,
            false => Effects::on_subscribers(batch)?,
        };
        term.table
            .lock()
            .applied(&effects, &read, &*batch, at.index, monotonic())?;
        if term.watchers.is_active() {
            term.watchers.observe(effects, at.index, monotonic());
        }
        Ok(reply)
    }

    /// Records that `process` has applied the events before `cursor`.
    pub(crate) fn acknowledge(&self, process: Incarnation, cursor: LeaseCursor) {
        if let Some(term) = self.term() {
            term.table.lock().acknowledge(process, cursor);
            term.acknowledged.notify_waiters();
        }
    }
}

/// Applies a logged command, and also returns what it has read.
fn apply_observed(batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<(Reply, Vec<Subject>), RowsError> {
    let observed = Observed::new(batch.base());
    let mut inner = Batch::new(&observed);
    let reply = apply_bytes(&mut inner, at, command)?;
    batch.absorb(inner.into_changes());
    Ok((reply, Subject::read_in(observed.take())))
}
