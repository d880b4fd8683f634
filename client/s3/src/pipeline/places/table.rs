//! Decides which request runs next. This module uses no socket or clock.
//!
//! A free place goes to the sender that holds the fewest. A download can keep its place for hours, so a sender also leaves an eighth
//! of the places that it could take. A newcomer then finds one at once.

use std::collections::BTreeMap;

/// The name of an access key, or `None` for all requests whose sender is unknown.
pub(super) type Sender = Option<String>;
/// Identifies a request. Later requests have higher numbers.
pub(super) type Ticket = u64;

/// A sender gets another place only while it holds fewer than this many times the free ones.
const HELD_PER_FREE: u32 = 7;

#[derive(Debug, Default)]
struct Requests {
    held: u32,
    /// The number of places that each request holds, or waits for.
    running: BTreeMap<Ticket, u32>,
    waiting: BTreeMap<Ticket, u32>,
}

#[derive(Debug)]
pub(super) struct Table {
    places: u32,
    free: u32,
    senders: BTreeMap<Sender, Requests>,
}

impl Table {
    pub(super) fn new(places: u32) -> Self {
        Self {
            places,
            free: places,
            senders: BTreeMap::new(),
        }
    }

    /// Queues a request that needs `weight` places.
    pub(super) fn push(&mut self, sender: Sender, ticket: Ticket, weight: u32) {
        self.senders.entry(sender).or_default().waiting.insert(ticket, weight);
    }

    /// Removes a request, and returns the places that it has held.
    pub(super) fn remove(&mut self, sender: &Sender, ticket: Ticket) -> u32 {
        let Some(requests) = self.senders.get_mut(sender) else {
            return 0;
        };
        requests.waiting.remove(&ticket);
        let weight = requests.running.remove(&ticket).unwrap_or(0);
        requests.held -= weight;
        self.free += weight;
        if requests.running.is_empty() && requests.waiting.is_empty() {
            self.senders.remove(sender);
        }
        weight
    }

    /// Counts a running request for another sender, unless that one has enough places already.
    /// Returns the sender for which it counts now.
    pub(super) fn transfer(&mut self, from: Sender, to: Sender, ticket: Ticket) -> Sender {
        let weight = self.remove(&from, ticket);
        let held = self.senders.get(&to).map_or(0, |requests| requests.held);
        let sender = if self.may_grow(&to, held, weight, self.free) {
            to
        } else {
            from
        };
        self.run(sender.clone(), ticket, weight);
        sender
    }

    /// Starts the next request if there is room. Call this after every change, until it returns `None`.
    pub(super) fn start_next(&mut self) -> Option<Ticket> {
        let candidates = self.senders.iter().filter_map(|(sender, requests)| {
            let (held, (ticket, weight)) = (requests.held, requests.waiting.first_key_value()?);
            // It is of no use to hold others back for a request that only its sender's own requests are in the way of.
            let is_next =
                self.may_grow(sender, held, 1, self.free) && self.may_grow(sender, held, *weight, self.places - held);
            is_next.then_some((held, *ticket, *weight, sender))
        });
        let can_start = |(held, _, weight, sender): &(u32, Ticket, u32, &Sender)| {
            *weight <= self.free && self.may_grow(sender, *held, *weight, self.free)
        };
        // Only a newcomer overtakes a large request, which might otherwise never get its places.
        let newcomers = candidates
            .clone()
            .filter(|(held, _, weight, _)| *held == 0 && *weight == 1);
        let (_, ticket, weight, sender) = [candidates.min(), newcomers.min()]
            .into_iter()
            .flatten()
            .find(can_start)?;
        self.run(sender.clone(), ticket, weight);
        Some(ticket)
    }

    fn may_grow(&self, sender: &Sender, held: u32, weight: u32, free: u32) -> bool {
        let leaves_room = held + weight <= HELD_PER_FREE * (free + 1).saturating_sub(weight);
        // Anybody can send requests without a key, so together they get at most half.
        held == 0 || (leaves_room && (sender.is_some() || held + weight <= self.places / 2))
    }

    fn run(&mut self, sender: Sender, ticket: Ticket, weight: u32) {
        let requests = self.senders.entry(sender).or_default();
        requests.waiting.remove(&ticket);
        requests.running.insert(ticket, weight);
        requests.held += weight;
        self.free -= weight;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::ops::Range;

    use super::*;

    /// The thousands of a ticket tell its sender.
    fn sender(ticket: Ticket) -> Sender {
        (ticket >= 1000).then(|| (ticket / 1000).to_string())
    }

    /// Queues these requests, and returns those that start.
    fn ask(table: &mut Table, tickets: Range<Ticket>, weight: u32) -> Vec<Ticket> {
        tickets.for_each(|ticket| table.push(sender(ticket), ticket, weight));
        Vec::from_iter(std::iter::from_fn(|| table.start_next()))
    }

    fn end(table: &mut Table, ticket: Ticket) -> Vec<Ticket> {
        table.remove(&sender(ticket), ticket);
        ask(table, 0..0, 1)
    }

    #[test]
    fn greedy_keys_leave_room_and_end_up_with_equal_parts() {
        let mut table = Table::new(256);
        let mut running = VecDeque::from(ask(&mut table, 1000..2000, 1));
        assert_eq!(running.len(), 224);
        running.extend(ask(&mut table, 2000..3000, 1));
        for _ in 0..500 {
            assert_eq!(ask(&mut table, 3000..3001, 1), [3000]);
            running.extend(end(&mut table, 3000));
            let ended = running.pop_front().unwrap();
            running.extend(end(&mut table, ended));
        }
        let held = Vec::from_iter(table.senders.values().map(|requests| requests.held));
        assert!(
            held.len() == 2 && held.iter().all(|held| held.abs_diff(119) <= 1),
            "{held:?}"
        );
        for ticket in 1000..3000 {
            table.remove(&sender(ticket), ticket);
        }
        assert_eq!((table.free, table.senders.len()), (256, 0));
    }

    #[test]
    fn a_large_request_is_not_starved() {
        let mut table = Table::new(16);
        assert_eq!(ask(&mut table, 1000..1100, 1).len(), 14);
        assert!(ask(&mut table, 2000..2001, 5).is_empty());
        assert_eq!(
            [1000, 1001, 1002].map(|ticket| end(&mut table, ticket)),
            [vec![], vec![], vec![2000]]
        );
    }

    #[test]
    fn a_large_request_is_not_starved_while_its_key_runs_another_one() {
        let mut table = Table::new(16);
        ask(&mut table, 2000..2001, 1);
        assert_eq!(ask(&mut table, 1000..1100, 1).len(), 14);
        assert!(ask(&mut table, 2001..2002, 5).is_empty());
        let started = Vec::from_iter((1000..1004).flat_map(|ticket| end(&mut table, ticket)));
        assert_eq!(started, [2001]);
    }

    #[test]
    fn a_newcomer_does_not_wait_for_a_large_request() {
        let mut table = Table::new(16);
        ask(&mut table, 1000..1100, 1);
        assert!(ask(&mut table, 2000..2001, 5).is_empty());
        assert_eq!(ask(&mut table, 3000..3002, 1), [3000]);
    }

    #[test]
    fn a_large_request_leaves_room_too() {
        let mut table = Table::new(16);
        ask(&mut table, 1000..1003, 1);
        assert!(ask(&mut table, 1003..1004, 13).is_empty());
    }

    #[test]
    fn busy_keys_do_not_shut_out_requests_without_a_key() {
        let mut table = Table::new(256);
        ask(&mut table, 1000..3000, 1);
        assert_eq!(ask(&mut table, 0..10, 1).len(), 10);
    }

    #[test]
    fn forms_cannot_give_a_key_more_than_its_part() {
        let mut table = Table::new(16);
        let mut forms = ask(&mut table, 0..100, 1);
        assert_eq!(forms.len(), 8);
        while let Some(ticket) = forms.pop() {
            table.transfer(None, sender(1000), ticket);
            forms.extend(ask(&mut table, 0..0, 1));
        }
        assert!(table.senders[&sender(1000)].held <= 14);
        table.push(sender(2000), 2000, 1);
        table.remove(&sender(1000), 7);
        assert_eq!(ask(&mut table, 0..0, 1), [2000]);
    }
}
