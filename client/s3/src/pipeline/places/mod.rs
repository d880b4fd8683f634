//! Shares the places for running requests, and with them the memory, between access keys. [`table`] decides the order.

mod table;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::table::{Sender, Table, Ticket};
use crate::access::keys::AccessKey;

/// The places of one gateway.
#[derive(Debug)]
pub(crate) struct Places(Mutex<State>);

#[derive(Debug)]
struct State {
    table: Table,
    waiters: BTreeMap<Ticket, oneshot::Sender<()>>,
    last_ticket: Ticket,
}

/// A request's share of the gateway's memory. Dropping it lets the next request start.
#[derive(Debug)]
pub(crate) struct Place {
    places: Arc<Places>,
    sender: Sender,
    ticket: Ticket,
}

impl Places {
    pub(crate) fn new(count: u32) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State {
            table: Table::new(count),
            waiters: BTreeMap::new(),
            last_ticket: 0,
        })))
    }

    /// Waits until a request of `signer` may use `weight` places. Cancel-safe.
    pub(crate) async fn take(self: &Arc<Self>, signer: Option<&AccessKey>, weight: u32) -> Place {
        let (waiter, started) = oneshot::channel();
        let sender = signer.map(|key| key.name.clone());
        let ticket = self.change(|state| {
            state.last_ticket += 1;
            state.table.push(sender.clone(), state.last_ticket, weight);
            state.waiters.insert(state.last_ticket, waiter);
            state.last_ticket
        });
        let places = Arc::clone(self);
        let place = Place { places, sender, ticket };
        started.await.expect("a waiter is only removed together with its place");
        place
    }

    /// Applies `change`, and wakes the requests that may start afterwards.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.lock();
        let result = change(&mut state);
        while let Some(ticket) = state.table.start_next() {
            if let Some(waiter) = state.waiters.remove(&ticket) {
                // A request that has just given up is about to drop its place.
                let _ = waiter.send(());
            }
        }
        result
    }
}

impl Place {
    /// Counts the place for `key`, whose signature has arrived late, if that key may have another one.
    pub(crate) fn assign(&mut self, key: &AccessKey) {
        let (former, signer) = (self.sender.take(), Some(key.name.clone()));
        self.sender = self
            .places
            .change(|state| state.table.transfer(former, signer, self.ticket));
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.places.change(|state| {
            state.waiters.remove(&self.ticket);
            state.table.remove(&self.sender, self.ticket);
        });
    }
}
