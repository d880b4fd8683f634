//! Users make mistakes, and undo them.
//!
//! Whatever any call removes, replaces or truncates to nothing is in the trash or has a version, whatever else is turned on.

use bytes::Bytes;
use gabion_client::procedures::restore::{Choice, Options, Removals, Source};
use gabion_client::versions::split_version_position;
use gabion_client::{TrashEntry, TrashRef};
use gabion_protocol::messages::master::TrashLoss;

use crate::known::{self, Breach};
use crate::operators::upgrade;
use crate::tree::doors::Door;
use crate::tree::feature::Feature;
use crate::tree::model::call::{Action, Call, new_content};
use crate::tree::model::image::{Image, Node, ancestors};
use crate::tree::restores::{self, Knows, Restore};
use crate::tree::site::{Site, at, elsewhere, must, top};
use crate::tree::state::{Record, Tree, UPGRADED};
use crate::workload::one_in;

#[derive(Default)]
pub(super) struct Trash {
    /// The files that the next audit must find.
    lost: Vec<Lost>,
    /// What the trash had given up at the last audit.
    given_up: Vec<TrashLoss>,
}

struct Lost {
    /// The call that has lost the file.
    call: Call,
    /// The file must be kept under one of these paths.
    names: Vec<String>,
    content: Bytes,
}

impl Feature for Trash {
    const NAME: &'static str = "the trash";

    async fn step(&mut self, tree: &mut Tree) {
        self.audit(tree).await;
        let Some((door, call)) = mistake(tree) else { return };
        let before = tree.image.clone();
        if !tree.call_through(door, &call).await {
            return;
        }
        let path = victim(&call).expect("a mistake loses something");
        tree.pairs.add_within(&before, path, Self::NAME);
        if one_in(4) {
            return;
        }
        // The undo takes the file out of the trash, so no audit can find it there.
        let record = tree.records.pop().expect("the call has a record");
        if undo(tree, &record, path).await {
            tree.records.push(Record {
                has_succeeded: false,
                ..record
            });
        } else {
            tree.records.push(record);
        }
    }

    fn notice(&mut self, _: &mut Tree, record: &Record) {
        let Record {
            call, before, after, ..
        } = record;
        let is_protected = record.facts.contains(UPGRADED) || record.door == Door::Library && is_removal(call);
        let Some(path) = victim(call).filter(|_| record.has_succeeded && is_protected) else {
            return;
        };
        // A file that lives on under another name has lost nothing, and neither has an empty one that is truncated.
        let is_lost = |node: &Node| match is_truncation(call) {
            true => node.length() > 0,
            false => after.names(node.id).next().is_none(),
        };
        for (_, node) in before.files(path).filter(|(_, node)| is_lost(node)) {
            self.lost.push(Lost {
                call: call.clone(),
                names: Vec::from_iter(before.names(node.id).cloned()),
                content: node.content.clone().unwrap_or_default(),
            });
        }
    }

    async fn check(&mut self, tree: &mut Tree) {
        self.audit(tree).await;
    }
}

impl Trash {
    /// Empties the tree's trash, and checks that no file was missing there that has no version.
    async fn audit(&mut self, tree: &Tree) {
        let admin = &tree.site.admin;
        for (path, content) in drain(&tree.site).await {
            self.lost
                .retain(|lost| !(lost.names.contains(&path) && content.as_ref() == Some(&lost.content)));
        }
        self.lost.retain(|lost| !tree.purged.contains(&lost.content));
        // A fault may have filled the disks since the last audit.
        let losses = must(async || admin.trash_losses(&top()).await).await;
        let earlier = std::mem::replace(&mut self.given_up, losses.clone());
        let bytes = |losses: &[TrashLoss]| losses.iter().map(|loss| loss.bytes).sum::<u64>();
        let mut bytes_left = bytes(&losses).saturating_sub(bytes(&earlier));
        for lost in std::mem::take(&mut self.lost) {
            if lost.has_version(tree).await {
                continue;
            }
            let is_reported = losses
                .iter()
                .any(|loss| !earlier.contains(loss) && lost.is_within(loss));
            if let Some(left) = bytes_left
                .checked_sub(lost.content.len() as u64)
                .filter(|_| is_reported)
            {
                bytes_left = left;
            } else {
                let details = format!("{} has lost {} bytes", lost.call, lost.content.len());
                known::report(Breach::Unrecoverable, &tree.facts(lost.call.facts()), details);
            }
        }
    }
}

impl Lost {
    /// Returns whether `loss` is about a directory that has held the file, or its null version.
    fn is_within(&self, loss: &TrashLoss) -> bool {
        at("/.versions").holds(&loss.directory) || self.names.iter().any(|name| loss.directory.holds(&at(name)))
    }

    async fn has_version(&self, tree: &Tree) -> bool {
        for name in self.names.iter().filter(|_| tree.settings.contains("versions")) {
            for (path, version) in tree.site.versions(name).await {
                let is_candidate = path == *name && version.is_old && !version.is_marker;
                if is_candidate && tree.site.read_version(name, version.id()).await == self.content {
                    return true;
                }
            }
        }
        false
    }
}

/// Restores everything in the trash of the tree at `site` to another place. Returns the former paths, and the content of each file.
pub(super) async fn drain(site: &Site) -> Vec<(String, Option<Bytes>)> {
    let mut found = Vec::<(String, _)>::new();
    for entry in entries(site).await {
        let (source, to) = (Source::Trash(TrashRef::Ino(entry.id.ino)), elsewhere());
        let options = Options::default().to(to.clone()).permissions(Choice::Old);
        // In a versioned tree, a directory brings back what the same operation has removed from it.
        let is_same = |(path, content): &(String, Option<Bytes>)| {
            let length = content.as_ref().map(|content| content.len() as u64);
            path == path_of(&entry) && length == entry.entry.is_file().then_some(entry.entry.length)
        };
        if found.iter().any(is_same) && entries(site).await.iter().all(|left| left.id != entry.id) {
            continue;
        }
        let result = restores::run(&site.admin, &source, &options).await;
        result.unwrap_or_else(|error| panic!("{} cannot leave the trash: {}", entry.path, error.report()));
        for (below, node) in site.read(&to).await.0 {
            found.push((format!("{}{below}", path_of(&entry)), node.content));
        }
        must(async || site.admin.delete_all(&to).await).await;
    }
    found
}

async fn entries(site: &Site) -> Vec<TrashEntry> {
    must(async || site.admin.trash_below(&[&top()]).await).await
}

/// Returns the path that `entry` had in the tree. A null version that another one has displaced is listed under its path in the archive.
fn path_of(entry: &TrashEntry) -> &str {
    let path = &entry.path.as_str()[top().as_str().len()..];
    let old = path.strip_prefix("/.versions").and_then(split_version_position);
    old.map_or(path, |(key, _)| key.trim_end_matches('/'))
}

fn is_removal(call: &Call) -> bool {
    matches!(call.action, Action::Remove)
}

fn is_truncation(call: &Call) -> bool {
    matches!(call.action, Action::Rewrite(_) | Action::Truncate(0))
}

/// Returns the path whose entry `call` removes, replaces or empties, if there is one.
fn victim(call: &Call) -> Option<&str> {
    match &call.action {
        Action::Remove | Action::Upload(_) | Action::Rewrite(_) | Action::Truncate(0) => Some(&call.path),
        Action::Rename(to) => Some(to),
        _ => None,
    }
}

/// Chooses a call that loses a file, and its door.
fn mistake(tree: &Tree) -> Option<(Door, Call)> {
    let (image, file) = (&tree.image, tree.image.any_file("")?);
    // A fault can stretch the removal of a tree so much that it counts as several operations.
    let directory = ancestors(&file).next().filter(|parent| !parent.is_empty());
    let directory = directory.filter(|_| tree.is_calm || !tree.settings.contains("versions"));
    let call = match fastrand::u8(..if upgrade::is_pending() { 3 } else { 7 }) {
        0 => Action::Remove.at(&file),
        1 | 2 => Action::Remove.at(directory.unwrap_or(&file)),
        3 => Action::Upload(new_content()).at(&file),
        4 if image.0[&file].length() > 0 => Action::Rewrite(new_content()).at(&file),
        5 if image.0[&file].length() > 0 => Action::Truncate(0).at(&file),
        _ => {
            let other = image
                .any_file("")
                .filter(|other| image.0[other].id != image.0[&file].id)?;
            Action::Rename(file).at(&other)
        }
    };
    let needs_library = upgrade::is_pending() || !tree.is_calm && image.is_directory(&call.path);
    Some((
        if needs_library {
            Door::Library
        } else {
            tree.choose_door(&call)?
        },
        call,
    ))
}

/// Brings back what the call of `record` has lost at `path`, and returns whether that has succeeded.
async fn undo(
    tree: &mut Tree,
    Record {
        call, before, facts, ..
    }: &Record,
    path: &str,
) -> bool {
    let (mut trashed, is_versioned) = (entries(&tree.site).await, tree.settings.contains("versions"));
    trashed.retain(|entry| split_version_position(entry.path.as_str()).is_none());
    let source = match trashed.as_slice() {
        _ if is_removal(call) && (is_versioned || trashed.len() > 1 || one_in(2)) => Source::Removals {
            path: at(path),
            which: Removals::Last,
        },
        [] if is_versioned => Source::Version {
            path: at(path),
            id: None,
        },
        _ => Source::Trash(TrashRef::Path(at(path))),
    };
    let mut expected = undone(&tree.image, before, path);
    // A truncated file gets its old content back under all its names.
    if is_truncation(call) {
        let names = before.names(before.0[path].id);
        expected
            .0
            .extend(names.map(|name| (name.clone(), before.0[name].clone())));
    }
    // A name gets no wider permissions than the file that has replaced it, whereas its other names keep theirs.
    let is_replaced = !is_removal(call) && !is_truncation(call);
    let restore = Restore {
        source,
        options: Options::default().parents(true),
        path,
        expected,
        old: (before, tree.past.len()),
        outer_links: Vec::new(),
        knows: match (facts.contains(UPGRADED), is_versioned || is_replaced) {
            // Each copy that went to the trash before the upgrade is a separate file.
            (false, _) => Knows::Permissions,
            (true, true) => Knows::LinksOfEqualPermissions,
            (true, false) => Knows::Links,
        },
    };
    restore.check(tree).await
}

/// Returns the `present` tree with the entry at `path` as it was `before`.
fn undone(present: &Image, before: &Image, path: &str) -> Image {
    let mut image = present.clone();
    let missing = ancestors(path).filter(|directory| !present.is_directory(directory));
    for path in missing.chain(before.within(path).map(|(path, _)| path.as_str())) {
        image.0.insert(path.to_owned(), before.0[path].clone());
    }
    image
}
