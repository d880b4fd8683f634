//! Decides where the sources of an upload or download go. As with `cp`, a directory takes each of them under its own
//! name.

use crate::Error;
use gabion_protocol::ErrorCode;
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::messages::master::EntryKind;

use super::plan::{Plan, Policy, label};
use super::targets::Targets;
use crate::procedures::tree::listing::{Listing, Node, Selection};
use crate::procedures::tree::local;
use crate::procedures::tree::place::Place;

/// What is taken of the sources.
#[derive(Debug, Clone, Default)]
pub(crate) struct Taking {
    /// Whether directories are taken, with what they hold.
    pub(crate) is_recursive: bool,
    /// Whether all metadata is transferred.
    pub(crate) preserves: bool,
    /// Whether the command has only one source.
    pub(crate) has_one_source: bool,
    /// Whether the source `-` is standard input.
    pub(crate) dash_is_stdin: bool,
    pub(crate) selection: Selection,
}

/// The sources of one command, and what has to be done for them.
#[derive(Debug)]
pub(crate) struct Sources {
    pub(crate) plan: Plan,
    pub(crate) taking: Taking,
    pub(crate) target: Place,
    /// Whether the target is a directory that takes each source under its own name.
    pub(crate) into: bool,
    targets: Targets,
}

impl Sources {
    /// Prepares to take sources to `target`. `is_directory` says what is there, `None` if there is nothing;
    /// `must_be_directory` that the user has written it with a slash at its end, or has named several sources.
    ///
    /// # Errors
    /// [`Error`] if a file is where a directory must be.
    pub(crate) fn new(
        target: Place,
        is_directory: Option<bool>,
        must_be_directory: bool,
        taking: Taking,
    ) -> Result<Self, Error> {
        let mut sources = Self {
            plan: Plan::default(),
            taking,
            target,
            into: must_be_directory || is_directory == Some(true),
            targets: Targets::default(),
        };
        let target = &sources.target;
        if is_directory == Some(false) && must_be_directory {
            return Err(Error::refused(
                ErrorCode::NotDirectory,
                format!("cannot {} into {target}: it is not a directory", sources.verb()),
                "specify a directory as the destination",
            ));
        }
        if is_directory.is_none() && must_be_directory {
            let policy = Policy::new(target.clone(), target.clone());
            let directory = Some(Node::of(EntryKind::Directory));
            sources.plan.add(&policy, String::new(), (directory, None), Ok(None));
        }
        Ok(sources)
    }

    fn verb(&self) -> &'static str {
        match self.target {
            Place::Local(_) => "download",
            Place::Cluster(_) => "upload",
        }
    }

    /// Returns an error if the directory `source` is not to be taken.
    pub(crate) fn require_recursive(&self, source: &Place) -> Result<(), Error> {
        let help = match self.target {
            _ if self.taking.is_recursive => return Ok(()),
            Place::Local(_) => "use -r to download the directory and its contents",
            Place::Cluster(_) => "use -r to upload the directory and its contents",
        };
        let what = format!("cannot {} {source}: it is a directory", self.verb());
        Err(Error::refused(ErrorCode::IsDirectory, what, help))
    }

    /// Adds `source` with all of its `listing`. `name` is its own name; `None` if what it holds goes directly into the
    /// target. As in rsync, the patterns also apply to the source itself: the shell may have named it.
    ///
    /// # Errors
    /// [`Error`] if nothing of that name can be in the target. What fails below the source is in the plan.
    pub(crate) fn add(&mut self, source: Place, name: Option<&str>, listing: Listing) -> Result<(), Error> {
        let is_file = !listing.nodes.get("").is_some_and(Node::is_directory);
        let filter = &self.taking.selection.filter;
        match name {
            Some(name) if is_file && filter.excludes(name, false) => return Ok(()),
            Some(name) if !is_file && self.into && filter.excludes_source(name) => return self.skip(&source),
            Some(name) => listing.require_same_start(filter, name, &source)?,
            None => {}
        }
        let target = match name {
            Some(SNAPSHOT_DIRECTORY) if self.into && matches!(source, Place::Local(_)) => {
                return Err(local::reserved(&source));
            }
            Some(name) if self.into => self.target.join(name)?,
            _ => self.target.clone(),
        };
        let policy = Policy {
            preserves: self.taking.preserves,
            ..Policy::new(source, target)
        };
        let (roots, verb) = (&policy.roots, self.verb());
        for (name, node) in listing.nodes {
            let placed = roots.join(&name).and_then(|to| match node.is_directory() {
                true => Ok(()),
                false => self.targets.take(verb, to.source, to.target.to_string()),
            });
            match placed {
                Ok(()) => self.plan.add(&policy, name, (Some(node), None), Ok(None)),
                Err(failure) => self.plan.failures.push((label(&roots.source, &name), failure)),
            }
        }
        let failures = listing.failures.into_iter();
        let failures = failures.map(|(name, failure)| (label(&roots.source, &name), failure));
        self.plan.failures.extend(failures);
        self.plan.notes.extend(listing.notes);
        Ok(())
    }

    /// Skips the excluded directory `source`. Fails if it is the only source, because the command would do nothing.
    fn skip(&mut self, source: &Place) -> Result<(), Error> {
        if self.taking.has_one_source {
            return Err(Error::refused(
                ErrorCode::InvalidArgument,
                format!(
                    "cannot {} {source}: a pattern excludes the directory itself",
                    self.verb()
                ),
                format!(
                    "change the pattern, or use the directory's contents as the source: {}",
                    label(source, ".")
                ),
            ));
        }
        self.plan.notes.push(format!("skipped {source}: excluded by a pattern"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::procedures::transfer::plan::Act;

    #[test]
    fn the_target_decides_whether_names_are_kept() {
        let open = |is_directory, must| {
            let sources = Sources::new(Place::Local("t".into()), is_directory, must, Taking::default());
            sources.map(|sources| (sources.into, sources.plan.of(Act::Make).count()))
        };
        assert_eq!(open(Some(true), false).unwrap(), (true, 0));
        assert_eq!(open(Some(false), false).unwrap(), (false, 0));
        assert_eq!(open(None, false).unwrap(), (false, 0));
        assert_eq!(open(None, true).unwrap(), (true, 1));
        assert_eq!(open(Some(false), true).unwrap_err().exit_code(), 4);
    }
}
