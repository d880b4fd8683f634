//! Counts the pairs of features that have acted on the same file.

use std::collections::{BTreeMap, BTreeSet};

use super::model::image::Image;
use crate::trace;

/// Returns the name under which a pair is counted.
pub(super) fn counter(a: &str, b: &str) -> String {
    format!("one file had {} and {}", a.min(b), a.max(b))
}

/// The features that have acted on each inode.
#[derive(Default)]
pub(super) struct Pairs(BTreeMap<u64, BTreeSet<&'static str>>);

impl Pairs {
    /// Records that `feature` has acted on the files that `image` has at and below `path`.
    pub(super) fn add_within(&mut self, image: &Image, path: &str, feature: &'static str) {
        image.files(path).for_each(|(_, node)| self.add(node.id, feature));
    }

    /// Records that `feature` no longer applies to `file`, so that later features do not meet it there.
    pub(super) fn remove(&mut self, file: u64, feature: &'static str) {
        self.0.entry(file).or_default().remove(feature);
    }

    fn add(&mut self, file: u64, feature: &'static str) {
        let features = self.0.entry(file).or_default();
        if !features.contains(feature) {
            features.iter().for_each(|other| trace::count(&counter(feature, other)));
            features.insert(feature);
        }
    }
}
