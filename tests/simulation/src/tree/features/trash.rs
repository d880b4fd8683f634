//! A user removes a file or its directory, and wants the file back.
//!
//! The trash or a version has it, whatever else is turned on. It returns with its permissions, and nobody new can read it.

use std::collections::BTreeSet;

use bytes::Bytes;
use gabion_client::{ChangeOptions, Ino, TrashRef};

use super::versions::SUSPENDED;
use crate::known::{self, Breach};
use crate::operators::upgrade;
use crate::tree::doors::Door;
use crate::tree::feature::Feature;
use crate::tree::model::call::Action;
use crate::tree::model::exceptions;
use crate::tree::model::image::{Image, ancestors};
use crate::tree::site::{at, elsewhere, insist, must};
use crate::tree::state::{Record, Tree};
use crate::workload::one_in;

#[derive(Default)]
pub(super) struct Trash {
    /// The files that were uploaded, and not written through a mount since. A mount need not move other files to the trash.
    uploaded: BTreeSet<u64>,
    /// The files that stay in the trash until the end.
    left: Vec<(Ino, Bytes)>,
}

impl Feature for Trash {
    const NAME: &'static str = "the trash";

    async fn step(&mut self, tree: &mut Tree) {
        let Some(file) = tree.image.any_file("") else { return };
        let before = tree.image.clone();
        let removed = ancestors(&file)
            .next()
            .filter(|parent| !parent.is_empty() && one_in(2))
            .unwrap_or(&file);
        let call = Action::Remove.at(removed);
        let door = match tree.choose_door(&call) {
            Some(Door::Mount(_)) if !self.uploaded.contains(&before.0[&file].id) => Door::Library,
            door => door.unwrap_or(Door::Library),
        };
        let older = must(async || tree.site.team.trash_all().await).await.entries;
        if !tree.call_through(door, &call).await {
            return;
        }
        tree.pairs.add_within(&before, &file, Self::NAME);
        // While versioning is suspended, a removal may keep no version. An older one would pass for the file if both are empty.
        let prefers_trash = tree.settings.contains(SUSPENDED) && before.content(&file).is_some_and(Bytes::is_empty);
        if !prefers_trash && restore_version(tree, &file, &before).await {
            return;
        }
        let mut entries = must(async || tree.site.team.trash_all().await).await.entries;
        entries.retain(|entry| entry.path.holds(&at(&file)) && older.iter().all(|old| old.id != entry.id));
        let Some(entry) = entries.pop() else {
            if prefers_trash && restore_version(tree, &file, &before).await {
                return;
            }
            return known::report(
                Breach::Unrecoverable,
                &tree.facts(["remove", "the trash has nothing"]),
                call,
            );
        };
        if entry.entry.is_directory() {
            // The user asks for the file, and needs at least a hint at its directory. That needs the newest level.
            if !upgrade::is_pending()
                && let Err(error) = insist(async || tree.site.team.trash_entry(&TrashRef::Path(at(&file))).await).await
                && !error
                    .report()
                    .replace(at(&file).as_str(), "")
                    .contains(entry.path.as_str())
            {
                let facts = [
                    "remove",
                    "its directory is in the trash",
                    exceptions::name(exceptions::errno(&error)),
                ];
                known::report(Breach::Unrecoverable, &tree.facts(facts), error);
            }
        } else if one_in(3) || !ancestors(&file).all(|directory| tree.image.is_directory(directory)) {
            return self
                .left
                .extend(before.content(&file).map(|content| (entry.id.ino, content.clone())));
        }
        let result = insist(async || tree.site.team.restore(&TrashRef::Path(at(removed)), None).await).await;
        tree.conclude_restore(removed, before, result.map(drop)).await;
    }

    fn notice(&mut self, _: &mut Tree, record: &Record) {
        if let Some(node) = record.after.0.get(&record.call.path) {
            if record.has_succeeded && record.facts.contains("upload") {
                self.uploaded.insert(node.id);
            } else if matches!(record.door, Door::Mount(_)) && record.facts.contains("write") {
                self.uploaded.remove(&node.id);
            }
        }
    }

    async fn check(&mut self, tree: &mut Tree) {
        for (id, content) in &self.left {
            let (admin, to) = (&tree.site.admin, elsewhere());
            must(async || admin.restore(&TrashRef::Ino(*id), Some(&to)).await).await;
            assert!(
                must(async || admin.read(&to).await).await == content,
                "file {id} has changed in the trash"
            );
        }
    }
}

/// Restores the newest version of `file`. Returns false if that is not what the file was `before` its removal.
async fn restore_version(tree: &mut Tree, file: &str, before: &Image) -> bool {
    if !tree.settings.contains("versions") {
        return false;
    }
    let versions = tree.site.versions(file).await;
    let Some((_, newest)) = versions
        .iter()
        .find(|(path, version)| path == file && !version.is_marker)
    else {
        return false;
    };
    if Some(&tree.site.read_version(file, newest.id()).await) != before.content(file) {
        return false;
    }
    let (mut expected, mut facts) = (tree.image.clone(), tree.facts(["restore a version"]));
    expected.0.insert(file.to_owned(), before.0[file].clone());
    for directory in ancestors(file).filter(|directory| !tree.image.is_directory(directory)) {
        expected.0.insert(directory.to_owned(), before.0[directory].clone());
        facts.insert("its directory was removed");
    }
    let (team, path) = (&tree.site.team, at(file));
    let result = insist(async || {
        team.restore_version(&path, newest.id(), &path, ChangeOptions::default())
            .await
    })
    .await;
    if tree.conclude_restore(file, expected, result.map(drop)).await && tree.image.is_wider(before, file) {
        known::report(Breach::WiderAccess, &facts, file);
    }
    true
}
