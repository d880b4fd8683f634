//! Decides what is done to make one tree like another, before anything is changed, so that a dry run shows the truth.
//!
//! Invariants:
//! * Nothing is removed that was not listed.
//! * What was skipped, such as a pipe or a name that is excluded, is left alone: neither it nor what lies above or below
//!   it is removed or replaced.
//! * Nothing is written below an entry of another kind that stays in the target, above all not through a symlink.
//! * If anything could not be listed or compared, nothing is removed.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::permissions::Cautions;
use crate::procedures::compare::Verdict;
use crate::procedures::tree::listing::Node;
use crate::procedures::tree::names::LocalNames;
use crate::procedures::tree::place::{Place, Route};
use crate::{EntryKind, Error, ErrorCode};

/// What a step does to an entry of the target. Unless a variant says otherwise, a plan is carried out in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Act {
    /// Removes an entry that has another kind than in the source.
    Clear,
    /// Creates a directory.
    Make,
    /// Writes a file.
    Copy,
    /// Creates a symlink. That comes after all files, so that none is written through it.
    Link,
    /// Sets time and mode of an entry whose content is right.
    Touch,
    /// Removes an entry that only the target has.
    Remove,
    /// Creates a FIFO, a socket or a device. That comes after the symlinks.
    Special,
    /// Gives a file another name. That comes after the special files.
    HardLink,
}

/// One change of the target.
#[derive(Debug, Clone)]
pub struct Step {
    /// What the step does.
    pub act: Act,
    /// The entry's path relative to the source and target trees; it is empty for the trees themselves.
    pub name: String,
    pub(crate) roots: Arc<Route>,
    /// What the source has; for what is removed, what the target has.
    pub(crate) node: Node,
    /// What the target has, if that is of the same kind.
    pub(crate) found: Option<Node>,
    /// The reason, for the user.
    pub why: Cow<'static, str>,
}

impl Step {
    /// Returns the places of the entry in both trees.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidPath`] if the name is too long for the target, or could lead out of it.
    pub fn places(&self) -> Result<Route, Error> {
        self.roots.join(&self.name)
    }

    /// Returns the length of the entry; `None` for a pipe.
    #[must_use]
    pub fn bytes(&self) -> Option<u64> {
        (!self.node.is_pipe).then_some(self.node.length)
    }

    /// Returns the symlink's target, if the entry is a symlink.
    #[must_use]
    pub fn link_target(&self) -> Option<&str> {
        self.node.target()
    }

    /// Returns the path by which a failure names the entry.
    pub(crate) fn label(&self) -> String {
        match self.act {
            Act::Clear | Act::Remove => label(&self.roots.target, &self.name),
            Act::Make | Act::Copy | Act::Link | Act::Special | Act::HardLink | Act::Touch => {
                label(&self.roots.source, &self.name)
            }
        }
    }
}

/// Whether `target` needs the time or mode of `source`. The mode of a local file does not count: bits that the umask has
/// removed would be set again with every sync.
fn differs_in_time_or_mode(roots: &Route, source: &Node, target: &Node) -> bool {
    source.modified_ms.is_some() && source.modified_ms != target.modified_ms
        || matches!(roots.target, Place::Cluster(_)) && source.mode != target.mode
}

/// Returns the path of `name` below `root`, for the user.
pub(crate) fn label(root: &Place, name: &str) -> String {
    match name {
        "" => root.to_string(),
        _ => format!("{}/{name}", root.to_string().trim_end_matches('/')),
    }
}

/// What a plan may do.
#[derive(Debug)]
pub(crate) struct Policy {
    pub(crate) roots: Arc<Route>,
    /// Whether entries that only the target has are removed.
    pub(crate) deletes: bool,
    /// Whether entries of the target that are of another kind than in the source are replaced.
    pub(crate) clears: bool,
    /// Names that were skipped on either side, with the reason.
    pub(crate) skipped: BTreeMap<String, &'static str>,
}

impl Policy {
    /// Returns the policy that only adds to the target.
    pub(crate) fn new(source: Place, target: Place) -> Self {
        Self {
            roots: Arc::new(Route {
                source,
                target,
                names: LocalNames::default(),
            }),
            deletes: false,
            clears: false,
            skipped: BTreeMap::new(),
        }
    }

    /// Returns why `name`, or something above it, was skipped.
    fn skipped_at(&self, name: &str) -> Option<&'static str> {
        above(name)
            .chain([name])
            .find_map(|name| self.skipped.get(name).copied())
    }

    /// Returns something below `name` that was skipped, and why.
    fn skipped_below(&self, name: &str) -> Option<(&str, &'static str)> {
        let below = format!("{name}/");
        let (next, why) = self.skipped.range(below.clone()..).next()?;
        next.starts_with(&below).then_some((next, *why))
    }

    fn step(&self, act: Act, name: String, node: Node, found: Option<Node>, why: impl Into<Cow<'static, str>>) -> Step {
        Step {
            act,
            name,
            roots: Arc::clone(&self.roots),
            node,
            found,
            why: why.into(),
        }
    }

    fn is_for_cluster(&self) -> bool {
        matches!(self.roots.target, Place::Cluster(_))
    }
}

/// Returns the names of the directories above `name`, without that of the root.
fn above(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('/').map(|(at, _)| &name[..at])
}

/// What was decided about an entry of the target, and so about all below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    /// It stays, although the source has something else.
    Kept,
    /// It is removed first, to make room.
    Cleared,
    /// It is removed at the end.
    Removed,
}

/// Everything that is done to a target.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The steps in the order of their names, each directory before what it holds.
    pub(crate) steps: Vec<Step>,
    /// Number of files and symlinks that are equal.
    pub(crate) equal: u64,
    /// The directories whose metadata is right already. They need their time again if an entry in them changes.
    pub(crate) directories: Vec<Step>,
    pub(crate) failures: Vec<(String, Error)>,
    /// Describes the metadata that could not be read.
    pub(crate) losses: Vec<String>,
    /// Notes for the user.
    pub(crate) notes: Vec<String>,
    pub(super) cautions: Cautions,
    decided: BTreeMap<String, Decision>,
}

impl Plan {
    /// Returns the steps of one kind.
    pub(crate) fn of(&self, act: Act) -> impl DoubleEndedIterator<Item = &Step> {
        self.steps.iter().filter(move |step| step.act == act)
    }

    /// Adds what has to be done for one name, of which `source` and `target` are the entries and `verdict` the
    /// difference. Names come in their order, so that each directory comes before what it holds.
    pub(crate) fn add(
        &mut self,
        policy: &Policy,
        name: String,
        (source, target): (Option<Node>, Option<Node>),
        verdict: Verdict,
    ) {
        match (source, target) {
            (Some(source), None) => self.create(policy, name, source, None, "new".into()),
            (None, Some(target)) if policy.deletes => self.remove(policy, name, target),
            (None, _) => {}
            (Some(source), Some(target)) if !source.is_same_kind(&target) => {
                self.replace(policy, name, source, target);
            }
            (Some(source), Some(target)) => match verdict {
                Err(failure) => self.failures.push((name, failure)),
                Ok(Some((_, why))) => self.create(policy, name, source, Some(target), why.into()),
                Ok(None) => self.keep(policy, name, source, target),
            },
        }
    }

    fn create(&mut self, policy: &Policy, name: String, source: Node, found: Option<Node>, why: Cow<'static, str>) {
        // The failure of the entry above was reported. If that is a symlink, this one would be written through it.
        if self.decision_above(&name) == Some(Decision::Kept) {
            return;
        }
        if let Some(what) = policy.skipped_at(&name) {
            let failure = Error::refused(
                ErrorCode::Exists,
                format!("cannot write {name}: the existing entry cannot be replaced ({what})"),
                "move the existing entry out of the way",
            );
            self.failures.push((name, failure));
            return;
        }
        let act = match source.kind {
            EntryKind::Directory => Act::Make,
            _ if source.first_name().is_some() => Act::HardLink,
            EntryKind::File if source.special().is_some() => Act::Special,
            EntryKind::File => Act::Copy,
            EntryKind::Link { .. } => Act::Link,
        };
        self.steps.push(policy.step(act, name, source, found, why));
    }

    /// Adds an entry that is of one kind in the source and of another in the target.
    fn replace(&mut self, policy: &Policy, name: String, source: Node, target: Node) {
        let blocked = policy.skipped_below(&name).filter(|_| target.is_directory());
        let blocked = blocked
            .map(|(state, what)| format!("move {state} out of the way, because sync does not delete it ({what})"));
        if !policy.clears || blocked.is_some() {
            let failure = Error::refused(
                ErrorCode::Exists,
                format!(
                    "{name} is a {} in the source but a {} in the destination",
                    source.kind_name(),
                    target.kind_name()
                ),
                blocked
                    .unwrap_or_else(|| "remove it from the destination, or run `gabion sync` with --delete".to_owned()),
            );
            self.decided.insert(name.clone(), Decision::Kept);
            self.failures.push((name, failure));
            return;
        }
        self.decided.insert(name.clone(), Decision::Cleared);
        self.steps
            .push(policy.step(Act::Clear, name.clone(), target, None, "in the way"));
        self.create(policy, name, source, None, "new".into());
    }

    /// Adds an entry with the same content on both sides.
    fn keep(&mut self, policy: &Policy, name: String, mut source: Node, target: Node) {
        self.equal += u64::from(!source.is_directory());
        if let Some((wanted, found)) = source.details.as_ref().zip(target.details.as_ref()) {
            let steps = match found.matches(wanted, !policy.is_for_cluster()) {
                false => &mut self.steps,
                true if source.is_directory() => &mut self.directories,
                true => return,
            };
            return steps.push(policy.step(Act::Touch, name, source, Some(target), "attributes"));
        }
        if source.target().is_none() {
            self.cautions
                .compare((source.mode, target.mode), || label(&policy.roots.target, &name));
        }
        source.mode = target.mode;
        if differs_in_time_or_mode(&policy.roots, &source, &target) && source.kind == EntryKind::File {
            self.steps
                .push(policy.step(Act::Touch, name, source, Some(target), "time or mode"));
        }
    }

    fn remove(&mut self, policy: &Policy, name: String, target: Node) {
        let in_source = policy.skipped_at(&name).map(|what| format!("{what} in the source"));
        let below = || {
            policy
                .skipped_below(&name)
                .map(|(state, what)| format!("it contains {state} ({what})"))
        };
        if let Some(why) = in_source.or_else(below) {
            self.notes.push(format!("not removing {name}: {why}"));
            return;
        }
        let (act, why) = match self.decision_above(&name) {
            // On the cluster, a directory is removed with all it holds.
            Some(decision) if decision == Decision::Kept || policy.is_for_cluster() => return,
            // Locally, its entries are removed before it.
            Some(Decision::Cleared) => (Act::Clear, "in the way"),
            _ => (Act::Remove, "only there"),
        };
        self.decided.insert(name.clone(), Decision::Removed);
        self.steps.push(policy.step(act, name, target, None, why));
    }

    /// Returns what was decided about a directory above `name`.
    fn decision_above(&self, name: &str) -> Option<Decision> {
        above(name).find_map(|name| self.decided.get(name).copied())
    }

    /// Cancels all removals, and the changes that need them, because something has failed.
    pub(crate) fn remove_nothing(&mut self) {
        let decided = &self.decided;
        let is_possible = |name: &str| {
            !above(name)
                .chain([name])
                .any(|name| decided.get(name) == Some(&Decision::Cleared))
        };
        self.steps
            .retain(|step| step.act != Act::Remove && is_possible(&step.name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::procedures::compare::{Difference, pair_up};
    use EntryKind::{Directory, File};

    fn node(kind: EntryKind) -> Node {
        Node {
            kind,
            length: 9,
            modified_ms: Some(0),
            mode: 0o644,
            ..Node::of(File)
        }
    }

    /// What may be done when the cluster or, if `is_down`, the local tree is made like the other one.
    fn policy(is_down: bool, deletes: bool, skipped: &[&str]) -> Policy {
        let (local, remote) = (Place::Local("t".into()), Place::Cluster("/t".parse().unwrap()));
        let (source, target) = if is_down { (remote, local) } else { (local, remote) };
        Policy {
            deletes,
            clears: deletes,
            skipped: skipped.iter().map(|name| ((*name).to_owned(), "a pipe")).collect(),
            ..Policy::new(source, target)
        }
    }

    /// Files named `=…` are equal, `x…` cannot be compared, others differ.
    fn plan(policy: &Policy, source: &[(&str, EntryKind)], target: &[(&str, EntryKind)]) -> Plan {
        let nodes = |all: &[(&str, EntryKind)]| {
            let nodes = all.iter().map(|(name, kind)| ((*name).to_owned(), node(kind.clone())));
            nodes.collect()
        };
        let mut plan = Plan::default();
        for pair in pair_up(nodes(source), nodes(target)) {
            let verdict = match pair.name.as_bytes().first() {
                None | Some(b'=') => Ok(None),
                Some(b'x') => Err(Error::cancelled()),
                _ => Ok(Some((Difference::Checksum, "other".to_owned()))),
            };
            plan.add(policy, pair.name, (pair.local, pair.remote), verdict);
        }
        plan
    }

    fn names(plan: &Plan, act: Act) -> Vec<&str> {
        plan.of(act).map(|step| step.name.as_str()).collect()
    }

    fn failed(plan: &Plan) -> Vec<&str> {
        plan.failures.iter().map(|(name, _)| name.as_str()).collect()
    }

    const ONE: &[(&str, EntryKind)] = &[
        ("", Directory),
        ("=same", File),
        ("changed", File),
        ("new", Directory),
        ("new/file", File),
        ("turned", File),
    ];
    const OTHER: &[(&str, EntryKind)] = &[
        ("", Directory),
        ("=same", File),
        ("changed", File),
        ("old", Directory),
        ("old/file", File),
        ("turned", Directory),
        ("turned/file", File),
    ];

    #[test]
    fn the_cluster_is_made_like_the_local_tree() {
        let made = plan(&policy(false, true, &[]), ONE, OTHER);
        assert_eq!(made.equal, 1);
        assert_eq!(names(&made, Act::Make), ["new"]);
        assert_eq!(names(&made, Act::Copy), ["changed", "new/file", "turned"]);
        // What lies in a directory goes with it.
        assert_eq!(names(&made, Act::Clear), ["turned"]);
        assert_eq!(names(&made, Act::Remove), ["old"]);
        let careful = plan(&policy(false, false, &[]), ONE, OTHER);
        assert!(names(&careful, Act::Remove).is_empty() && names(&careful, Act::Clear).is_empty());
        assert_eq!(careful.failures[0].0, "turned");
        assert_eq!(names(&careful, Act::Copy).len(), 2, "what is in the way stays");
    }

    #[test]
    fn a_local_tree_is_made_like_the_clusters() {
        let source: Vec<_> = ONE.iter().cloned().chain([("l", Directory), ("l/a", File)]).collect();
        let made = plan(&policy(true, true, &["old/link", "l"]), &source, OTHER);
        // Files and directories one by one, as nothing local goes that was not listed; a directory with a pipe stays.
        assert_eq!(names(&made, Act::Clear), ["turned", "turned/file"]);
        assert_eq!(names(&made, Act::Remove), ["old/file"]);
        assert_eq!(failed(&made), ["l", "l/a"], "nothing is written through a link");
    }

    #[test]
    fn what_the_source_passes_over_protects_the_target() {
        let made = plan(&policy(false, true, &["old"]), ONE, OTHER);
        assert!(names(&made, Act::Remove).is_empty());
    }

    #[test]
    fn after_a_failure_nothing_is_removed_nor_written_in_its_place() {
        let mut made = plan(&policy(false, true, &[]), ONE, OTHER);
        made.remove_nothing();
        assert!(names(&made, Act::Remove).is_empty() && names(&made, Act::Clear).is_empty());
        assert_eq!(names(&made, Act::Copy), ["changed", "new/file"]);
    }

    #[test]
    fn topmost_names_stand_for_what_is_below_them() {
        let there = ["a", "a/b", "a.c", "d/e/f", "d/e", "d/g"].map(|name| (name, File));
        let made = plan(&policy(false, true, &[]), &[], &there);
        assert_eq!(names(&made, Act::Remove), ["a", "a.c", "d/e", "d/g"]);
    }

    /// With a directory that is removed, all it holds would go.
    #[test]
    fn what_is_excluded_keeps_the_directories_above_it() {
        for is_down in [false, true] {
            let made = plan(&policy(is_down, true, &["old/sub/kept", "turned/kept"]), ONE, OTHER);
            assert_eq!(names(&made, Act::Remove), ["old/file"]);
            assert_eq!(failed(&made), ["turned"]);
        }
    }

    #[test]
    fn times_follow_the_source_and_modes_stay() {
        let touched = |is_down: bool, source: &Node, target: &Node| {
            let mut plan = Plan::default();
            let both = (Some(source.clone()), Some(target.clone()));
            plan.add(&policy(is_down, false, &[]), "a".to_owned(), both, Ok(None));
            let touch = plan.of(Act::Touch).next();
            touch.map(|step| (step.node.mode, step.node.modified_ms))
        };
        let (here, mut there) = (node(File), node(File));
        assert_eq!(touched(false, &here, &there), None);
        there.modified_ms = Some(5);
        assert_eq!(touched(false, &here, &there), Some((0o644, Some(0))));
        assert_eq!(touched(true, &there, &here), Some((0o644, Some(5))));
        there.modified_ms = Some(0);
        there.mode = 0o600;
        assert_eq!(touched(false, &here, &there), None);
        assert_eq!(touched(true, &there, &here), None);
        there.modified_ms = Some(5);
        assert_eq!(touched(false, &here, &there), Some((0o600, Some(0))));
    }
}
