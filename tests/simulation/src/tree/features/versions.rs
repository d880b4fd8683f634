//! An operator enables and suspends versioning.
//!
//! While it is enabled, a file that is replaced or removed leaves a version, and each upload leaves exactly one. An id always returns
//! the same bytes. A paged listing returns each version once and in order, even while others are added.

use std::collections::BTreeMap;

use bytes::Bytes;
use gabion_client::procedures::restore::{Options, Source};
use gabion_client::versions::{Governance, VersionChange, VersionId};
use gabion_client::{ChangeOptions, Client, ErrorCode, Ino};

use crate::known::{self, Breach};
use crate::operators::upgrade;
use crate::tree::feature::Feature;
use crate::tree::model::call::{Action, new_content};
use crate::tree::model::image::Node;
use crate::tree::restores::{Knows, Restore};
use crate::tree::site::{at, insist, must, top};
use crate::tree::state::{Record, Tree};
use crate::workload::{is_accepted, one_in, put};

pub(super) const SUSPENDED: &str = "versioning is suspended";

#[derive(Default)]
pub(super) struct Versions {
    /// The paths and contents for which the next audit must find a version.
    promised: Vec<(String, Bytes)>,
    /// The permanent versions that have been read, by path and number.
    seen: BTreeMap<(String, u64), Bytes>,
}

pub(super) async fn change(tree: &Tree, change: VersionChange) {
    tracing::info!(?change, "changing the versioning");
    must(async || tree.site.admin.at(Ino::ROOT).update(&top(), change.into()).await).await;
}

pub(super) async fn enable(tree: &mut Tree) {
    change(tree, VersionChange::Enable).await;
    tree.settings.insert(Versions::NAME);
    tree.settings.remove(SUSPENDED);
}

impl Feature for Versions {
    const NAME: &'static str = "versions";

    async fn step(&mut self, tree: &mut Tree) {
        // The promises about versions are those of the newest feature level.
        if upgrade::is_pending() {
            return;
        }
        if !tree.settings.contains(Self::NAME) || tree.settings.contains(SUSPENDED) {
            enable(tree).await;
        } else if !tree.settings.contains("Object Lock") && one_in(2) {
            self.audit(tree).await;
            change(tree, VersionChange::Suspend).await;
            tree.settings.insert(SUSPENDED);
        } else if tree.is_calm && one_in(2) {
            go_back(tree).await;
        } else {
            self.compete(tree).await;
        }
    }

    fn notice(
        &mut self,
        tree: &mut Tree,
        Record {
            call,
            facts,
            before,
            after,
            has_succeeded,
            ..
        }: &Record,
    ) {
        if !has_succeeded || !facts.contains(Self::NAME) || facts.contains(SUSPENDED) {
            return;
        }
        if facts.contains("write") || facts.contains("upload") {
            tree.pairs.add_within(after, &call.path, Self::NAME);
        }
        let replaced = match &call.action {
            Action::Upload(_) | Action::Rewrite(_) | Action::Remove => &call.path,
            Action::Rename(to) => to,
            _ => return,
        };
        // Truncating an empty file changes nothing.
        let is_kept = |node: &Node| node.length() > 0 || !matches!(call.action, Action::Rewrite(_));
        for (path, node) in before.files(replaced).filter(|(_, node)| is_kept(node)) {
            self.promised
                .extend(node.content.clone().map(|content| (path.clone(), content)));
        }
        if let Action::Upload(content) = &call.action {
            self.promised.push((call.path.clone(), content.clone()));
        }
    }

    async fn check(&mut self, tree: &mut Tree) {
        for ((file, number), content) in self.seen.iter().filter(|(_, content)| !tree.purged.contains(content)) {
            let found = tree.site.read_version(file, VersionId::Number(*number)).await;
            assert!(found == content, "version {number} of {file} has changed");
        }
        if tree.settings.contains(Self::NAME) {
            self.audit(tree).await;
        }
    }
}

impl Versions {
    /// Checks that no version is missing, and returns the paths and contents of all.
    async fn audit(&mut self, tree: &Tree) -> Vec<(String, Bytes)> {
        let (mut found, mut earlier) = (Vec::new(), std::mem::take(&mut self.seen));
        for (file, version) in tree
            .site
            .versions("")
            .await
            .into_iter()
            .filter(|(_, version)| !version.is_marker)
        {
            let key = (file.clone(), version.number);
            let content = match earlier.remove(&key) {
                Some(content) => content,
                None => tree.site.read_version(&file, version.id()).await,
            };
            if version.id() != VersionId::Null && !version.is_draft {
                self.seen.insert(key, content.clone());
            }
            found.push((file, content));
        }
        let broken = self.promised.drain(..).filter(|promise| !found.contains(promise));
        for (file, content) in broken.chain(earlier.into_iter().map(|((file, _), content)| (file, content))) {
            if !tree.purged.contains(&content) {
                let details = format!("{file} lacks a version of {} bytes", content.len());
                known::report(Breach::Unrecoverable, &tree.facts(["list versions"]), details);
            }
        }
        found
    }

    /// Lets two clients replace the same file while the versions are listed.
    async fn compete(&mut self, tree: &mut Tree) {
        let file = "/f";
        let (first, second, _) = tokio::join!(
            upload(&tree.site.team, file),
            upload(&tree.site.admin, file),
            self.audit(tree)
        );
        let (versions, mut possible) = (self.audit(tree).await, Vec::new());
        let mut without_file = tree.image.clone();
        without_file.0.remove(file);
        for (own, other) in [(&first, &second), (&second, &first)] {
            let Some(Uploaded { content, .. }) = own.clone() else {
                continue;
            };
            let count = versions.iter().filter(|(_, other)| *other == content).count();
            assert_eq!(count, 1, "an upload must leave exactly one version");
            tree.written += content.len() as u64;
            let call = Action::Upload(content).at(file);
            possible.extend(call.states(&tree.image, 0));
            // An upload that finds the file removed creates a new one, which does not keep the owner.
            if other.as_ref().is_some_and(|other| other.was_removed) {
                possible.extend(call.states(&without_file, 0));
            }
        }
        if !possible.is_empty() {
            tree.image = tree.site.observe().await;
            tree.image.check_among(&possible, &tree.facts(["concurrent uploads"]));
            tracing::info!("tree: uploads have competed for a versioned file");
        }
    }
}

/// Makes some calls, and then restores the files to the time before them.
async fn go_back(tree: &mut Tree) {
    let mut expected = tree.image.clone();
    let (versions, first_record) = (tree.site.versions("").await, tree.records.len());
    let since = tree.past.len();
    let at_ms = tree.site.moment().await;
    tree.work(fastrand::usize(1..6)).await;
    // A draft that a write has continued was never closed in that state, so the file goes back to the version before it.
    let (later, mut earlier) = (tree.site.versions("").await, BTreeMap::new());
    for (file, draft) in versions.iter().filter(|(_, version)| version.is_draft) {
        let id = expected.0[file].id;
        let is_write = |record: &Record| {
            record.facts.contains("write") && record.before.names(id).any(|name| *name == record.call.path)
        };
        let is_kept = later
            .iter()
            .any(|(path, kept)| path == file && kept.number == draft.number);
        if !is_kept && tree.records[first_record..].iter().any(is_write) {
            let previous = versions.iter().find(|(path, version)| path == file && version.is_old);
            match previous.filter(|(_, version)| !version.is_marker) {
                Some((_, version)) => {
                    let content = tree.site.read_version(file, version.id()).await;
                    let node = earlier
                        .entry((id, version.number))
                        .or_insert_with(|| Node::new(Some(content), None));
                    expected.0.insert(file.clone(), node.clone());
                }
                None => drop(expected.0.remove(file)),
            }
        }
    }
    for (path, node) in expected.0.iter_mut().filter(|(_, node)| node.permissions.is_some()) {
        follow_permissions(path, node, &tree.records[first_record..]);
    }
    let restore = Restore {
        source: Source::Versions { path: top(), at_ms },
        options: Options::default().delete(true),
        path: "",
        expected: expected.clone(),
        old: (&expected, since),
        outer_links: Vec::new(),
        knows: Knows::LinksOfEqualPermissions,
    };
    restore.check(tree).await;
}

/// Gives `node` the permissions that its version at `path` had in the end, because a change of those leaves no version.
fn follow_permissions(path: &str, node: &mut Node, records: &[Record]) {
    for Record {
        call,
        facts,
        after,
        has_succeeded,
        ..
    } in records
    {
        // A write leaves a version even if the content stays the same.
        if *has_succeeded && facts.contains("write") && after.names(node.id).any(|name| *name == call.path) {
            return;
        }
        let last = match node.content {
            Some(_) => after
                .0
                .get(path)
                .filter(|last| last.id == node.id && last.content == node.content),
            None => after.0.values().find(|last| last.id == node.id),
        };
        let Some(last) = last else { return };
        node.clone_from(last);
    }
}

#[derive(Clone)]
struct Uploaded {
    content: Bytes,
    /// Whether the client then removed the file for a moment.
    was_removed: bool,
}

/// Returns what was uploaded, unless it exceeds the quota. Sometimes it also removes the file, and undoes that.
async fn upload(client: &Client, file: &str) -> Option<Uploaded> {
    let (content, path, names, options) = (new_content(), at(file), client.at(Ino::ROOT), ChangeOptions::default);
    let is_stored = must(async || is_accepted(put(client, &path, &content).await, ErrorCode::QuotaExceeded)).await;
    let was_removed = is_stored && one_in(3);
    if was_removed {
        match insist(async || names.add_delete_marker(&path, true, options()).await).await {
            Ok(marker) => {
                let id = marker.version_info().expect("a marker is a version").id();
                must(async || names.delete_version(&path, id, Governance::Respect, options()).await).await;
            }
            // The other client has removed the file already, so this marker needs room.
            Err(error) => assert_eq!(error.code(), ErrorCode::QuotaExceeded, "{error}"),
        }
    }
    is_stored.then_some(Uploaded { content, was_removed })
}
