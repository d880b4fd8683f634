//! What every restore promises, whatever its source.
//!
//! One that succeeds gives the tree the entries, the content and the hard links of its source. It widens no permissions unless it is
//! asked for the old ones. A dry run ends in the same way. Neither that nor a refused restore changes anything.

use std::collections::{BTreeMap, BTreeSet};

use gabion_client::procedures::Control;
use gabion_client::procedures::restore::{self, Choice, Options, Removals, Source};
use gabion_client::{Client, Error, ErrorCode};

use super::model::exceptions;
use super::model::image::{Image, Node, SUPERUSER, is_within};
use super::model::lineage::Lineage;
use super::site::{at, insist, must, top};
use super::state::Tree;
use crate::faults::choose;
use crate::known::{self, Breach, Facts};
use crate::operators::upgrade;
use crate::workload::one_in;

type Lineages<'a> = BTreeMap<&'a String, Lineage<'a>>;

/// A restore in place.
pub(super) struct Restore<'a> {
    pub(super) source: Source,
    pub(super) options: Options,
    /// The entry that is restored.
    pub(super) path: &'a str,
    /// The whole tree as it should be afterwards, with the old permissions.
    pub(super) expected: Image,
    /// The tree as the source has it, and the position in [`Tree::past`] from which the later states follow.
    pub(super) old: (&'a Image, usize),
    /// The hard links that may leave the restored entry. `expected` has their ends as separate files.
    pub(super) outer_links: Vec<OuterLink>,
    pub(super) knows: Knows,
}

/// A restored name and one outside the restored entry, which were one file in the source, or are one before the restore.
pub(super) struct OuterLink {
    pub(super) inside: String,
    pub(super) outside: String,
    /// Whether the file has not changed, so that a restore with the old permissions must link them.
    pub(super) is_due: bool,
}

/// How much a source records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Knows {
    /// The entries, their content and their permissions.
    Permissions,
    /// Also which names belong to the same file, but it does not link those that get different permissions.
    LinksOfEqualPermissions,
    /// Also which names belong to the same file.
    Links,
}

/// Plans and applies a restore, and repeats it after outages.
pub(super) async fn run(client: &Client, source: &Source, options: &Options) -> Result<(), Error> {
    tracing::info!(?source, ?options, "tree: a restore begins");
    insist(async || {
        let plan = restore::plan(client, source, options, &Control::new()).await?;
        tracing::debug!(steps = ?Vec::from_iter(plan.steps().map(|step| (step.act, &step.path))), "tree: a restore is planned");
        plan.apply(&Control::new()).await?.outcome.into_result()
    })
    .await
}

/// Lists the trash and the versions. A fault may fill the disks and so change the trash, so that counts only afterwards.
async fn kept_states(tree: &Tree) -> BTreeSet<(String, u64)> {
    let mut kept = BTreeSet::new();
    if tree.is_calm {
        let trash = must(async || tree.site.admin.trash_below(&[&top()]).await).await;
        kept.extend(trash.iter().map(|entry| (entry.path.to_string(), entry.id.ino.0)));
    }
    if tree.settings.contains("versions") {
        let versions = tree.site.versions("").await;
        kept.extend(versions.into_iter().map(|(path, version)| (path, version.number)));
    }
    kept
}

/// Checks that the tree is as `before`, and that the trash and the versions still have what they have `kept`.
async fn check_unchanged(tree: &mut Tree, before: &Image, kept: &BTreeSet<(String, u64)>, facts: &Facts) {
    let found = tree.site.observe().await;
    found.check(before, facts);
    found.check_links(before, facts);
    if let Some(state) = kept_states(tree).await.symmetric_difference(kept).next() {
        let details = format!("a dry run or a refused restore has added or removed the earlier state {state:?}");
        known::report(Breach::WrongContent, facts, details);
    }
}

impl Restore<'_> {
    /// Restores with a random choice of permissions, checks the result, and returns whether the restore has succeeded.
    pub(super) async fn check(&self, tree: &mut Tree) -> bool {
        let (before, mut choice) = (
            tree.image.clone(),
            choose(&[Choice::Narrow, Choice::Narrow, Choice::Old]),
        );
        let mut facts = tree.facts(["restore", "any change"]);
        let undoes = tree.is_calm && !upgrade::is_pending() && one_in(3);
        let began_ms = if undoes { Some(tree.site.moment().await) } else { None };
        tree.past.push(before.clone());
        let past = tree.past[self.old.1..].to_vec();
        let lineages = self.lineages(&past, &before, tree.settings.contains("versions"));
        loop {
            let (options, kept) = (self.options.clone().permissions(choice), kept_states(tree).await);
            let plan = async || restore::plan(&tree.site.team, &self.source, &options, &Control::new()).await;
            let refusal = insist(plan).await.err().map(|error| error.code());
            check_unchanged(tree, &before, &kept, &facts).await;
            let result = run(&tree.site.team, &self.source, &options).await;
            let code = result.as_ref().err().map(Error::code);
            if code != refusal {
                let details = format!("a dry run ends with {refusal:?}, but the restore with {result:?}");
                known::report(Breach::WrongReport, &facts, details);
            }
            tree.image = tree.site.observe().await;
            let Err(error) = result else {
                tree.past.push(tree.image.clone());
                let expected = self.with_outer_links(&tree.image, choice);
                self.check_entries(&tree.image, expected.clone(), choice, &facts);
                if choice != Choice::Old {
                    self.check_not_wider(&tree.image, &expected, &before, &facts);
                    self.check_not_narrower(&tree.image, &expected, &lineages, choice, &facts);
                }
                tracing::info!("tree: a restore has succeeded");
                if let Some(began_ms) = began_ms {
                    self.undo(tree, &before, began_ms).await;
                }
                return true;
            };
            tracing::info!(error = error.report(), "tree: a restore was refused");
            check_unchanged(tree, &before, &kept, &facts).await;
            if error.code() == ErrorCode::Conflict
                && choice == Choice::Narrow
                && lineages.values().any(Lineage::has_new_owner)
            {
                choice = choose(&[Choice::KeepOwner, Choice::Old]);
                continue;
            }
            facts.extend(tree.quota_facts(&before, &self.expected, &[self.path]).await);
            exceptions::check(&facts, exceptions::errno(&error), error.report());
            return false;
        }
    }

    /// Undoes the restore, and checks that all has come back that it has replaced, removed or changed. What it has added may stay.
    async fn undo(&self, tree: &mut Tree, before: &Image, began_ms: i64) {
        let within = |image: &Image| {
            let old = image.within(self.path).filter(|(path, _)| before.0.contains_key(*path));
            Image(old.map(|(path, node)| (path.clone(), node.clone())).collect())
        };
        let (path, which) = (at(self.path), Removals::Since(began_ms));
        let options = Options::default().force(true).permissions(Choice::Old);
        let result = run(&tree.site.team, &Source::Removals { path, which }, &options).await;
        let (mut facts, expected) = (tree.facts(["restore", "undo a restore", "any change"]), within(before));
        let restored = std::mem::replace(&mut tree.image, tree.site.observe().await);
        tree.past.push(tree.image.clone());
        match result {
            // A restore that has only added entries has left nothing to undo.
            Err(error) if error.code() != ErrorCode::NotFound => {
                tree.image.check(&restored, &facts);
                let mut both = restored.clone();
                both.0.extend(expected.0);
                facts.extend(tree.quota_facts(&restored, &both, &[self.path]).await);
                exceptions::check(&facts, exceptions::errno(&error), error.report());
            }
            _ => {
                let found = within(&tree.image);
                found.check(&expected, &facts);
                found.check_links(&expected, &facts);
            }
        }
    }

    /// Follows each entry that comes back through the `past`, which ends with the state `before` the restore.
    fn lineages<'b>(&'b self, past: &'b [Image], before: &Image, is_versioned: bool) -> Lineages<'b> {
        let states = Vec::from_iter([self.old.0].into_iter().chain(past));
        let has_versions = is_versioned && !matches!(self.source, Source::Snapshot { .. });
        let returns = |path: &&String| is_within(path, self.path) || !before.0.contains_key(*path);
        let follow = |path: &'b String| (path, Lineage::new(&self.old.0.0[path], &states, has_versions));
        self.expected.0.keys().filter(returns).map(follow).collect()
    }

    /// Returns the expected tree with the outer links that are due, and those that were `found`. Their ends share the old permissions.
    fn with_outer_links(&self, found: &Image, choice: Choice) -> Image {
        let (mut expected, mut joined) = (self.expected.clone(), BTreeSet::new());
        for link in &self.outer_links {
            let [inside, outside] = [&link.inside, &link.outside].map(|name| found.0.get(name).map(|node| node.id));
            let (old, outer) = (&self.expected.0[&link.inside], self.expected.0[&link.outside].id);
            if (inside == outside || link.is_due && choice == Choice::Old) && joined.insert(outer) {
                for node in expected
                    .0
                    .values_mut()
                    .filter(|node| node.id == old.id || node.id == outer)
                {
                    (node.id, node.permissions) = (outer, old.permissions);
                }
            }
        }
        expected
    }

    fn check_entries(&self, found: &Image, mut expected: Image, choice: Choice, facts: &Facts) {
        if choice != Choice::Old {
            expected.0.values_mut().for_each(|node| node.permissions = None);
        }
        found.check(&expected, facts);
        // Names that keep different owners cannot be one file.
        let keeps_owners = choice == Choice::KeepOwner;
        if self.knows == Knows::LinksOfEqualPermissions || keeps_owners {
            let mut files = Vec::new();
            for (path, node) in &mut expected.0 {
                let Node {
                    id,
                    permissions,
                    ref group,
                    ..
                } = found.0[path];
                // With the old permissions, only a difference between those separates two names.
                let permissions = if choice == Choice::Old {
                    node.permissions
                } else {
                    permissions
                };
                // An image shows the superuser both for that owner and for none, which are different owners.
                let may_differ = keeps_owners && permissions.is_some_and(|shown| shown.owner == SUPERUSER);
                let file = (node.id, permissions, group, may_differ.then_some(id));
                node.id = files.iter().position(|other| *other == file).unwrap_or(files.len()) as u64;
                files.push(file);
            }
        }
        if self.knows >= Knows::LinksOfEqualPermissions {
            found.check_links(&expected, facts);
        }
    }

    /// Checks that nobody has gained access.
    fn check_not_wider(&self, found: &Image, expected: &Image, before: &Image, facts: &Facts) {
        for (path, node) in &found.0 {
            let old = expected.0.get(path);
            let moved = old.and_then(|old| before.0.values().find(|now| now.id == old.id));
            let limits = [old, moved.filter(|_| is_within(path, self.path)), before.0.get(path)];
            let exceeds = |limit: &Node| node.mode() & !limit.mode() != 0;
            if found.is_wider(before, path) || limits.into_iter().flatten().any(exceeds) {
                let details = format!("{path:.30} is {node:?}, but its old, last and present states are {limits:?}");
                known::report(Breach::WiderAccess, facts, details);
            }
        }
    }

    /// Checks that each entry has its owner, and all that both its old and its last permissions allow.
    fn check_not_narrower(
        &self,
        found: &Image,
        expected: &Image,
        lineages: &Lineages<'_>,
        choice: Choice,
        facts: &Facts,
    ) {
        for (path, old) in expected.0.iter().filter(|(_, old)| old.permissions.is_some()) {
            // All names of a file share its permissions.
            let names = Vec::from_iter(expected.names(old.id).filter_map(|name| lineages.get_key_value(name)));
            let (node, last) = (
                &found.0[path],
                Vec::from_iter(names.iter().flat_map(|(_, lineage)| lineage.last())),
            );
            let states = || last.iter().copied().chain([old]);
            let is_private = names
                .iter()
                .any(|(name, lineage)| lineage.may_be_private(name, self.old.0, found));
            let least = states().fold(if is_private { 0o700 } else { 0o777 }, |mode, state| {
                mode & state.mode()
            });

            let has_acl = |node: &Node| node.permissions.is_some_and(|permissions| permissions.has_acl);
            // An ACL that allows nothing may go.
            let needs_acl =
                states().all(has_acl) && (least & 0o070 != 0 || states().all(|state| state.mode() == least));
            let acl_fits = if has_acl(node) { has_acl(old) } else { !needs_acl };

            let shown = |node: &Node| node.permissions.map(|permissions| permissions.owner);
            let keeps_owner =
                choice == Choice::KeepOwner || names.iter().any(|(_, lineage)| lineage.keeps_first_owner());
            let owner_fits = match keeps_owner && !last.is_empty() {
                true => last
                    .iter()
                    .any(|last| shown(last) == shown(node) || last.is_ownerless && shown(old) == shown(node)),
                false => shown(old) == shown(node),
            };
            if least & !node.mode() != 0 || !acl_fits || !owner_fits {
                let details = format!("{path:.30} is {node:?} after {choice:?}, but was {old:?}, and last {last:?}");
                known::report(Breach::WrongPermissions, facts, details);
            }
        }
    }
}
