//! A cache whose limit is the total weight of its entries.

use lru::LruCache;

use crate::posix::nodes::Node;

/// Holds a value for each node. The values that were put first are evicted first.
#[derive(Debug)]
pub(crate) struct WeightedLru<V> {
    entries: LruCache<Node, (V, usize)>,
    weight: usize,
    weight_max: usize,
}

impl<V> WeightedLru<V> {
    pub(crate) fn new(weight_max: usize) -> Self {
        Self {
            entries: LruCache::unbounded(),
            weight: 0,
            weight_max,
        }
    }

    pub(crate) fn get(&self, node: Node) -> Option<&V> {
        self.entries.peek(&node).map(|(value, _)| value)
    }

    pub(crate) fn put(&mut self, node: Node, value: V, weight: usize) {
        self.remove(node);
        self.entries.put(node, (value, weight));
        self.weight += weight;
        while self.weight > self.weight_max
            && let Some((_, (_, evicted))) = self.entries.pop_lru()
        {
            self.weight -= evicted;
        }
    }

    pub(crate) fn remove(&mut self, node: Node) -> Option<V> {
        let (value, weight) = self.entries.pop(&node)?;
        self.weight -= weight;
        Some(value)
    }
}
