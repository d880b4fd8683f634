//! An operator takes, restores and removes snapshots.
//!
//! A snapshot never changes. A restore brings back exactly its files and permissions, and lets nobody read more than before unless it warns.

use std::sync::Arc;

use gabion_client::procedures::restore::{self, Choice, Options, Source};
use gabion_client::procedures::{Control, Event};
use gabion_client::{Error, FsPath};
use parking_lot::Mutex;

use crate::known::{self, Breach};
use crate::tree::feature::Feature;
use crate::tree::model::image::{Image, ancestors};
use crate::tree::site::{at, elsewhere, insist, must, top};
use crate::tree::state::Tree;
use crate::workload::{next_number, one_in};

#[derive(Default)]
pub(super) struct Snapshots(Vec<Snapshot>);

pub(super) struct Snapshot {
    pub(super) name: String,
    pub(super) image: Image,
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

    /// Returns the result of the restore, and its warnings.
    async fn restore(&self, tree: &Tree, to: FsPath) -> (Result<(), Error>, String) {
        tracing::info!(name = self.name, %to, "tree: restoring a snapshot");
        let warnings = Arc::new(Mutex::new(String::new()));
        let sink = Arc::clone(&warnings);
        let control = Control::new().on_event(move |event| {
            if let Event::Warning(warning) = event {
                sink.lock().push_str(warning);
            }
        });
        let options = Options::default().delete(true).to(to).permissions(Choice::Old);
        let source = Source::Snapshot {
            path: top(),
            name: self.name.clone(),
        };
        let result = insist(async || {
            let plan = restore::plan(&tree.site.admin, &source, &options, &control).await?;
            plan.apply(&control).await?.outcome.into_result()
        });
        (result.await, warnings.lock().clone())
    }

    async fn restore_in_place(&self, tree: &mut Tree) {
        let before = tree.image.clone();
        let (result, warnings) = self.restore(tree, top()).await;
        tree.conclude_restore("", self.image.clone(), result).await;
        for file in before.0.keys().filter(|file| tree.image.is_wider(&before, file)) {
            // A warning about one name of a file covers the others.
            let mut causes = ancestors(file).chain(before.names(before.0[file].id).map(String::as_str));
            if !causes.any(|path| warnings.contains(&format!("{} ", at(path)))) {
                known::report(Breach::WiderAccess, &tree.facts(["restore a snapshot"]), file);
            }
        }
    }

    async fn restore_elsewhere(&self, tree: &Tree) {
        let (copy, facts) = (elsewhere(), tree.facts(["restore a snapshot elsewhere"]));
        let (result, _) = self.restore(tree, copy.clone()).await;
        result.expect("a snapshot can be restored to a plain directory");
        tree.site.read(&copy).await.check(&self.image, &facts);
        must(async || tree.site.admin.delete_all(&copy).await).await;
    }
}
