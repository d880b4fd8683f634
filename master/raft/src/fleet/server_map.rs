//! A map by chunkserver that is copied in constant time. Requests take a copy of the fleet's state, and heartbeats change it
//! meanwhile.
//!
//! The entries are kept in pages, which copies share. A change to a shared map copies the list of pages and one page.

use std::collections::BTreeMap;
use std::sync::Arc;

use gabion_protocol::ids::ServerId;

/// Number of consecutive server ids in one page.
const PAGE_IDS: u32 = 32;

type Page<T> = BTreeMap<ServerId, T>;

/// A value for each of some chunkservers.
#[derive(Debug, Clone)]
pub(super) struct ServerMap<T>(Arc<BTreeMap<u32, Arc<Page<T>>>>);

impl<T: Clone> ServerMap<T> {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    pub(super) fn get(&self, server: ServerId) -> Option<&T> {
        self.0.get(&(server.0 / PAGE_IDS))?.get(&server)
    }

    pub(super) fn get_mut(&mut self, server: ServerId) -> Option<&mut T> {
        self.get(server)?;
        self.page_mut(server).get_mut(&server)
    }

    pub(super) fn insert(&mut self, server: ServerId, value: T) {
        self.page_mut(server).insert(server, value);
    }

    pub(super) fn remove(&mut self, server: ServerId) {
        if self.get(server).is_some() {
            self.page_mut(server).remove(&server);
        }
    }

    /// Returns the entries in the order of their servers.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&ServerId, &T)> {
        self.0.values().flat_map(|page| page.iter())
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        let pages = Arc::make_mut(&mut self.0).values_mut();
        pages.flat_map(|page| Arc::make_mut(page).values_mut())
    }

    fn page_mut(&mut self, server: ServerId) -> &mut Page<T> {
        Arc::make_mut(Arc::make_mut(&mut self.0).entry(server.0 / PAGE_IDS).or_default())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_copy_costs_no_entry_and_a_change_one_page() {
        // Each entry holds one reference, so their number is that of the entries in memory.
        let (entry, mut map) = (Arc::new(()), ServerMap::new());
        (0..1000).for_each(|id| map.insert(ServerId(id), Arc::clone(&entry)));
        let copies = vec![map.clone(); 100];
        assert_eq!(Arc::strong_count(&entry), 1001);
        map.get_mut(ServerId(500)).unwrap();
        map.remove(ServerId(5000));
        assert_eq!(Arc::strong_count(&entry), 1001 + PAGE_IDS as usize);
        drop(copies);
    }

    proptest! {
        #[test]
        fn every_copy_stays_what_a_plain_map_was(steps in proptest::collection::vec((0u32..100, 0u8..4), 0..100)) {
            let (mut map, mut plain, mut copies) = (ServerMap::new(), BTreeMap::new(), Vec::new());
            for (id, step) in steps {
                let server = ServerId(id);
                match step {
                    0 => {
                        map.insert(server, id);
                        plain.insert(server, id);
                    }
                    1 => {
                        map.remove(server);
                        plain.remove(&server);
                    }
                    2 => map.get_mut(server).into_iter().chain(plain.get_mut(&server)).for_each(|value| *value += 1),
                    _ => map.values_mut().chain(plain.values_mut()).for_each(|value| *value += 1),
                }
                copies.push((map.clone(), plain.clone()));
            }
            for (map, plain) in copies {
                prop_assert!(map.iter().eq(&plain));
            }
        }
    }
}
