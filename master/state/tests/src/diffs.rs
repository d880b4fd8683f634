//! Compares the masters' diff with a full walk. The models do this after each step.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::messages::master::{AttributeFilter, Metadata};

use super::*;

/// Returns the paths that the diff reports below two directories.
pub(crate) fn reported(rows: &dyn Rows, older: &str, newer: &str) -> BTreeSet<String> {
    let (mut found, mut todo) = (BTreeSet::new(), vec![(String::new(), None::<String>)]);
    while let Some((below, after)) = todo.pop() {
        let [older, newer] = [older, newer].map(|root| path(&format!("{root}{below}")));
        let page = read::about_snapshots::diff(rows, &older, &newer, after.as_deref(), 20_000).unwrap();
        for (old, new) in page.entries {
            let at = format!("{below}/{}", old.as_ref().or(new.as_ref()).unwrap().name);
            assert!(found.insert(at.clone()), "{at} is reported twice");
            if old
                .zip(new)
                .is_some_and(|(old, new)| old.is_directory() && new.is_directory())
            {
                todo.push((at, None));
            }
        }
        todo.extend(page.next.map(|after| (below, Some(after))));
    }
    found
}

/// Returns the paths whose metadata differs below two directories.
pub(crate) fn walked(rows: &dyn Rows, older: &str, newer: &str) -> BTreeSet<String> {
    let (mut found, mut todo) = (BTreeSet::new(), vec![String::new()]);
    while let Some(below) = todo.pop() {
        let [olds, news] = [older, newer].map(|root| list(rows, &path(&format!("{root}{below}"))));
        for name in BTreeSet::from_iter(olds.keys().chain(news.keys())) {
            let (old, new, at) = (olds.get(name), news.get(name), format!("{below}/{name}"));
            if old != new {
                found.insert(at.clone());
            }
            if old
                .zip(new)
                .is_some_and(|(old, new)| old.entry.is_directory() && new.entry.is_directory())
            {
                todo.push(at);
            }
        }
    }
    found
}

fn list(rows: &dyn Rows, directory: &FsPath) -> BTreeMap<String, Metadata> {
    let (mut all, mut more) = (BTreeMap::new(), true);
    while more {
        let after = all.keys().next_back().map(String::as_str);
        let page = read::metadata::list(rows, directory, after, (1000, usize::MAX), &AttributeFilter::All).unwrap();
        more = page.more;
        for found in page.entries {
            all.insert(found.entry.name.clone(), Metadata { parent: None, ..found });
        }
    }
    all
}

impl Machine {
    /// Checks that the diff misses nothing between any snapshot and its live directory, or the next snapshot of that directory.
    pub(crate) fn check_diffs(&self) {
        let all = read::snapshots(&self.rows, None, None, 1000).unwrap().snapshots;
        for of_one in all.chunk_by(|one, next| one.root == next.root) {
            let live = of_one[0].directory.to_string();
            let snapshots = Vec::from_iter(of_one.iter().map(|info| format!("{live}/.snapshot/{}", info.name)));
            let with_live = snapshots.iter().map(|snapshot| (snapshot, &live));
            for (older, newer) in with_live.chain(snapshots.iter().zip(&snapshots[1..])) {
                let missed = &walked(&self.rows, older, newer) - &reported(&self.rows, older, newer);
                assert!(missed.is_empty(), "the diff of {older} and {newer} misses {missed:?}");
            }
        }
    }
}
