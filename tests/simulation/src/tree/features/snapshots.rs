//! An operator takes, restores and removes snapshots.
//!
//! A snapshot never changes. All of it, or any entry, can be [restored](crate::tree::restores).

use std::collections::BTreeMap;

use gabion_client::procedures::restore::{Choice, Options, Source};
use gabion_client::{AttributeFilter, Ino};

use crate::faults::choose;
use crate::tree::feature::Feature;
use crate::tree::model::image::{Image, Node, ancestors, is_within};
use crate::tree::restores::{self, Knows, OuterLink, Restore};
use crate::tree::site::{at, elsewhere, must, top};
use crate::tree::state::Tree;
use crate::workload::{next_number, one_in};

#[derive(Default)]
pub(super) struct Snapshots(Vec<Snapshot>);

pub(super) struct Snapshot {
    pub(super) name: String,
    pub(super) image: Image,
    /// The length of [`Tree::past`] when it was taken.
    pub(super) since: usize,
}

impl Feature for Snapshots {
    const NAME: &'static str = "snapshots";

    async fn step(&mut self, tree: &mut Tree) {
        if self.0.is_empty() || one_in(4) {
            self.0.push(Snapshot::take(tree).await);
            return tree.meet(Self::NAME, "");
        }
        let snapshot = self.0.swap_remove(fastrand::usize(..self.0.len()));
        match fastrand::u8(..5) {
            0 => snapshot.verify(tree).await,
            1 | 2 => snapshot.restore_elsewhere(tree).await,
            _ => snapshot.restore_in_place(tree).await,
        }
        if one_in(2) {
            must(async || tree.site.admin.remove_snapshot(&top(), &snapshot.name).await).await;
        } else {
            self.0.push(snapshot);
        }
    }

    async fn check(&mut self, tree: &mut Tree) {
        for snapshot in &self.0 {
            snapshot.verify(tree).await;
        }
    }
}

impl Snapshot {
    pub(super) async fn take(tree: &Tree) -> Self {
        let name = format!("manual-{}", next_number());
        must(async || tree.site.admin.create_snapshot(&top(), &name).await).await;
        Self {
            name,
            image: tree.image.clone(),
            since: tree.past.len(),
        }
    }

    pub(super) async fn verify(&self, tree: &Tree) {
        let directory = format!("/.snapshot/{}", self.name);
        tree.site
            .read(&at(&directory))
            .await
            .check(&self.image, &tree.facts(["read a snapshot"]));
        if let Some(file) = self.image.any_file("").filter(|_| tree.is_calm) {
            let mounted = &tree.doors.mounts[fastrand::usize(..2)];
            let found = mounted
                .superuser()
                .read_file(&mounted.path(&format!("{directory}{file}")))
                .await;
            let found = found.expect("a mount can read a snapshot");
            assert!(
                Some(&found.into()) == self.image.content(&file),
                "a mount shows the wrong {directory}{file}"
            );
        }
    }

    fn source(&self, path: &str) -> Source {
        let (path, name) = (at(path), self.name.clone());
        Source::Snapshot { path, name }
    }

    async fn restore_in_place(&self, tree: &mut Tree) {
        let has_parents = |path: &&String| ancestors(path).all(|directory| tree.image.is_directory(directory));
        let part = fastrand::choice(Vec::from_iter(self.image.0.keys().filter(has_parents)));
        let path = choose(&["", part.map_or("", String::as_str)]);
        let mut expected = tree.image.clone();
        expected.0.retain(|other, _| !is_within(other, path));
        // A name outside the restored part keeps its content, so the old names of its file become a file of their own.
        let (mut separate, mut restored) = (BTreeMap::new(), Vec::new());
        for (name, node) in self.image.within(path) {
            let own = || Node::new(node.content.clone(), node.permissions);
            restored.push(match expected.names(node.id).next() {
                Some(_) => (name.clone(), separate.entry(node.id).or_insert_with(own).clone()),
                None => (name.clone(), node.clone()),
            });
        }
        expected.0.extend(restored);
        let outer_links = self.outer_links(tree, path).await;
        let restore = Restore {
            source: self.source(path),
            options: Options::default().delete(true),
            path,
            expected,
            old: (&self.image, self.since),
            outer_links,
            knows: Knows::Links,
        };
        restore.check(tree).await;
    }

    /// Returns the hard links that may leave `top` once that is restored.
    async fn outer_links(&self, tree: &Tree, top: &str) -> Vec<OuterLink> {
        let (present, mut links) = (&tree.image, Vec::new());
        for (inside, old) in self.image.files(top) {
            let was_linked = self.image.names(old.id).count() > 1;
            // Another file with the old content may stay at one of the names, and then gets the other ones.
            let has_twin = self.image.names(old.id).any(|name| {
                let now = present.0.get(name).filter(|_| is_within(name, top));
                now.is_some_and(|now| now.id != old.id && now.content == old.content)
            });
            for (outside, node) in present.files("").filter(|(name, _)| !is_within(name, top)) {
                let is_original = was_linked && node.id == old.id;
                if is_original || present.0.get(inside).is_some_and(|now| now.id == node.id) {
                    let is_due = is_original && !has_twin && self.is_unchanged(tree, inside, outside).await;
                    let (inside, outside) = (inside.clone(), outside.clone());
                    links.push(OuterLink {
                        inside,
                        outside,
                        is_due,
                    });
                }
            }
        }
        links
    }

    /// Returns whether the file that has the name `present` is as it was under the name `old`. An image has no times or attributes.
    async fn is_unchanged(&self, tree: &Tree, old: &str, present: &str) -> bool {
        let mut states = Vec::new();
        for path in [at(&format!("/.snapshot/{}{old}", self.name)), at(present)] {
            let found = must(async || tree.site.admin.at(Ino::ROOT).stat(&path, AttributeFilter::All).await).await;
            states.push((
                found.version(),
                found.entry.mode,
                found.entry.modified_ms,
                found.attributes,
            ));
        }
        states[0] == states[1]
    }

    async fn restore_elsewhere(&self, tree: &Tree) {
        let (copy, facts) = (elsewhere(), tree.facts(["restore a snapshot elsewhere"]));
        let options = Options::default().to(copy.clone()).permissions(Choice::Old);
        let result = restores::run(&tree.site.admin, &self.source(""), &options).await;
        result.expect("a snapshot can be restored to a plain directory");
        let found = tree.site.read(&copy).await;
        found.check(&self.image, &facts);
        found.check_links(&self.image, &facts);
        must(async || tree.site.admin.delete_all(&copy).await).await;
    }
}
