//! Faults that impair the links between one host and others, without cutting them.

use std::time::Duration;

use gabion_simulated_kernel::{Host, Link};

use crate::faults::network::set_links;

/// Adds 300 ms to each round trip.
pub(super) fn move_away(host: Host, others: &[Host]) {
    impair(host, others, |link| link.delay = Duration::from_millis(150));
}

pub(super) fn lose_packets(host: Host, others: &[Host]) {
    impair(host, others, |link| link.loss_percent = 5);
}

pub(super) fn lose_large_packets(host: Host, others: &[Host]) {
    impair(host, others, |link| link.segment_bytes_max = Some(1350));
}

fn impair(host: Host, others: &[Host], change: fn(&mut Link)) {
    let mut link = Link::default();
    change(&mut link);
    set_links(&[host], others, link);
    set_links(others, &[host], link);
}
