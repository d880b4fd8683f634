//! Compares an observed image with those that the model allows.

use std::collections::BTreeSet;

use super::image::{Image, Node};
use crate::known::{self, Breach, Facts};

impl Image {
    /// Checks that this image is the `expected` one.
    #[track_caller]
    pub(crate) fn check(&self, expected: &Self, facts: &Facts) {
        self.check_among(std::slice::from_ref(expected), facts);
    }

    /// Checks that each entry is as in one of the `possible` images, or is a file on its way from one to the next.
    #[track_caller]
    pub(crate) fn check_among(&self, possible: &[Self], facts: &Facts) {
        for (path, breach) in self.differences(possible) {
            let expected = Vec::from_iter(possible.iter().map(|image| image.0.get(path)));
            let details = format!("{path:.30} is {:?}, but should be among {expected:?}", self.0.get(path));
            known::report(breach, facts, details);
        }
    }

    /// Checks that the whole tree has stopped at one of the `stages`. Unless the steps `are_atomic`, it may also be between two.
    #[track_caller]
    pub(crate) fn check_stage(&self, stages: &[Self], are_atomic: bool, facts: &Facts) {
        let mut spans = stages.windows(if are_atomic { 1 } else { stages.len().min(2) });
        if !spans.any(|span| self.differences(span).next().is_none()) {
            self.check_among(stages, facts);
            known::report(
                Breach::WrongContent,
                facts,
                format!("the tree mixes several stages: {:?}", self.0),
            );
        }
    }

    /// Checks that the names which belong to one file in the `expected` image do so here, and that no others do.
    #[track_caller]
    pub(crate) fn check_links(&self, expected: &Self, facts: &Facts) {
        for (path, node) in expected.files("") {
            if !expected.names(node.id).eq(self.names(self.0[path].id)) {
                known::report(
                    Breach::WrongContent,
                    facts,
                    format!("{path:.30} has the wrong hard links"),
                );
            }
        }
    }

    fn differences<'a>(&'a self, possible: &'a [Self]) -> impl Iterator<Item = (&'a String, Breach)> {
        let paths = BTreeSet::from_iter(possible.iter().chain([self]).flat_map(|image| image.0.keys()));
        paths.into_iter().filter_map(|path| {
            let expected = Vec::from_iter(possible.iter().map(|image| image.0.get(path)));
            Some((path, judge(self.0.get(path), &expected)?))
        })
    }
}

fn judge(found: Option<&Node>, expected: &[Option<&Node>]) -> Option<Breach> {
    let Some(found) = found else {
        return expected.iter().all(Option::is_some).then_some(Breach::MissingEntry);
    };
    let nodes = Vec::from_iter(expected.iter().flatten());
    let is_partial = |pair: &[&&Node]| match (&found.content, &pair[0].content, &pair[1].content) {
        (Some(found), Some(old), Some(new)) => pair[0].id == pair[1].id && is_between(found, old, new),
        _ => false,
    };
    if nodes.is_empty() {
        Some(Breach::ExtraEntry)
    } else if !nodes.iter().any(|node| node.content == found.content) && !nodes.windows(2).any(is_partial) {
        Some(Breach::WrongContent)
    } else {
        let differs = |node: &&&Node| node.permissions.is_some() && node.permissions != found.permissions;
        nodes.iter().all(differs).then_some(Breach::WrongPermissions)
    }
}

/// Returns whether `found` can result from a part of the writes that turn `old` into `new`.
fn is_between(found: &[u8], old: &[u8], new: &[u8]) -> bool {
    let is_known = |(at, byte)| new.get(at) == Some(byte) || old.get(at) == Some(byte);
    (old.len()..=new.len()).contains(&found.len()) && found.iter().enumerate().all(is_known)
}
