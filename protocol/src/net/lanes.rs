//! Spreads transfers over several connections to one peer, which are called lanes.
//!
//! One connection is limited by the kernel's buffers, by the core that encrypts it, and often by the network, which sends it down a
//! single path. This module only chooses a lane. Its owner opens the connections.

use std::sync::Arc;

use parking_lot::Mutex;

/// The most lanes to one peer.
pub const LANES_MAX: usize = 8;

/// The lanes to one peer. A transfer holds a clone of its lane while it runs, so the number of clones is the lane's load.
#[derive(Debug, Default)]
pub struct Lanes<T>(Mutex<Vec<Lane<T>>>);

#[derive(Debug, Default)]
struct Lane<T> {
    link: Arc<T>,
    /// Whether it has been in use since the last call of [`Lanes::remove_idle`].
    was_used: bool,
}

impl<T> Lane<T> {
    fn load(&self) -> usize {
        Arc::strong_count(&self.link) - 1
    }
}

impl<T: Default> Lanes<T> {
    /// Returns the lane with the least load. If all are in use and there are fewer than `count`, it adds one.
    pub fn take(&self, count: usize) -> Arc<T> {
        let lanes = &mut *self.0.lock();
        if lanes.len() < count.clamp(1, LANES_MAX) && lanes.iter().all(|lane| lane.load() > 0) {
            lanes.push(Lane::default());
        }
        let lane = lanes.iter_mut().min_by_key(|lane| lane.load());
        let lane = lane.expect("there is at least one lane");
        lane.was_used = true;
        Arc::clone(&lane.link)
    }

    /// Returns the lane with the least load among those that are open.
    pub fn take_open(&self, is_open: impl Fn(&T) -> bool) -> Option<Arc<T>> {
        let lanes = &mut *self.0.lock();
        let lane = lanes
            .iter_mut()
            .filter(|lane| is_open(&lane.link))
            .min_by_key(|lane| lane.load())?;
        lane.was_used = true;
        Some(Arc::clone(&lane.link))
    }

    /// Returns the number of lanes.
    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Drops the lanes that are not in use at this moment.
    pub fn remove_unused(&self) {
        self.0.lock().retain(|lane| lane.load() > 0);
    }

    /// Returns the first lane, whatever its load is.
    pub fn first(&self) -> Arc<T> {
        let lanes = &mut *self.0.lock();
        if lanes.is_empty() {
            lanes.push(Lane::default());
        }
        Arc::clone(&lanes[0].link)
    }

    /// Calls `visit` with each lane, and with whether it is in use.
    pub fn for_each(&self, mut visit: impl FnMut(&T, bool)) {
        self.0.lock().iter().for_each(|lane| visit(&lane.link, lane.load() > 0));
    }

    /// Drops the lanes that have not been in use since the previous call, except for the first `kept` ones.
    pub fn remove_idle(&self, kept: usize) {
        let mut position = 0;
        self.0.lock().retain_mut(|lane| {
            position += 1;
            let is_in_use = lane.load() > 0;
            std::mem::replace(&mut lane.was_used, is_in_use) || is_in_use || position <= kept
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lanes_are_added_only_for_concurrent_transfers_and_share_them_evenly() {
        let lanes = Lanes::<u8>::default();
        (0..9).for_each(|_| drop(lanes.take(4)));
        assert_eq!(lanes.count(), 1);
        let running = [(); 12].map(|()| lanes.take(4));
        assert_eq!(lanes.count(), 4);
        assert!(running.iter().all(|lane| Arc::strong_count(lane) == 4));
        let _more = [(); 99].map(|()| lanes.take(usize::MAX));
        assert_eq!(lanes.count(), LANES_MAX);
    }

    #[test]
    fn a_lane_is_dropped_after_a_whole_interval_without_use() {
        let lanes = Lanes::<u8>::default();
        let [first, short, long] = [(); 3].map(|()| lanes.take(3));
        drop((first, short));
        let after_check = || {
            lanes.remove_idle(1);
            lanes.count()
        };
        assert_eq!([after_check(), after_check(), after_check()], [3, 2, 2]);
        drop(long);
        assert_eq!([after_check(), after_check(), after_check()], [2, 1, 1]);
    }
}
