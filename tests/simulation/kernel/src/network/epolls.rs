//! Edge-triggered epoll.

use std::collections::BTreeMap;
use std::ffi::c_int;

use libc::epoll_event;

use crate::scheduler::{Event, Scheduler};

#[derive(Default)]
pub(crate) struct Epolls {
    /// The epoll that watches each descriptor, and the token that it reports.
    watchers: BTreeMap<c_int, (c_int, u64)>,
    /// The events that each epoll has not reported yet.
    pending: BTreeMap<c_int, Vec<epoll_event>>,
}

impl Epolls {
    pub(super) fn add(&mut self, epoll: c_int, fd: c_int, token: u64) {
        self.watchers.insert(fd, (epoll, token));
    }

    pub(crate) fn remove(&mut self, fd: c_int) {
        if let Some((epoll, token)) = self.watchers.remove(&fd) {
            self.pending
                .entry(epoll)
                .or_default()
                .retain(|event| event.u64 != token);
        }
    }

    pub(crate) fn notify(&mut self, scheduler: &mut Scheduler, fd: c_int, events: c_int) {
        let Some(&(epoll, token)) = self.watchers.get(&fd).filter(|_| events != 0) else {
            return;
        };
        let (pending, events) = (self.pending.entry(epoll).or_default(), events as u32);
        match pending.iter_mut().find(|event| event.u64 == token) {
            Some(event) => event.events |= events,
            None => pending.push(epoll_event { events, u64: token }),
        }
        scheduler.wake(Event::Epoll(epoll), 1);
    }

    pub(crate) fn has_events(&self, epoll: c_int) -> bool {
        self.pending.get(&epoll).is_some_and(|pending| !pending.is_empty())
    }

    /// Returns up to `limit` events in a random order, so that a process which wakes from a hang may see the newest first.
    pub(crate) fn take(&mut self, scheduler: &mut Scheduler, epoll: c_int, limit: usize) -> Vec<epoll_event> {
        let pending = self.pending.entry(epoll).or_default();
        scheduler.random.shuffle(pending);
        pending.drain(..limit.min(pending.len())).collect()
    }
}
