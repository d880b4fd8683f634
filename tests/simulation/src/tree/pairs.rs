//! Counts the pairs of features that have acted on the same file.

use std::collections::{BTreeMap, BTreeSet};

use crate::trace;

/// Returns the name under which a pair is counted.
pub(super) fn counter(a: &str, b: &str) -> String {
    format!("one file had {} and {}", a.min(b), a.max(b))
}

/// The features that have acted on each inode.
#[derive(Default)]
pub(super) struct Pairs(BTreeMap<u64, BTreeSet<&'static str>>);

impl Pairs {
    pub(super) fn add(&mut self, file: u64, feature: &'static str) {
        let features = self.0.entry(file).or_default();
        if !features.contains(feature) {
            features.iter().for_each(|other| trace::count(&counter(feature, other)));
            features.insert(feature);
        }
    }
}
