//! Decides where the sources of an upload or download go. As with `cp`, a directory takes each of them under its own
//! name.

use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::permissions::ACCESS_BITS;

use super::Options;
use super::plan::{Plan, Policy, label};
use super::targets::Targets;
use crate::procedures::tree::listing::{Listing, Node};
use crate::procedures::tree::local;
use crate::procedures::tree::place::Place;
use crate::{EntryKind, Error, ErrorCode};

/// The sources of one command, and what has to be done for them.
#[derive(Debug)]
pub(crate) struct Sources {
    pub(crate) plan: Plan,
    pub(crate) options: Options,
    has_one_source: bool,
    pub(crate) target: Place,
    /// Whether the target is a directory that takes each source under its own name.
    pub(crate) into: bool,
    targets: Targets,
}

impl Sources {
    /// Prepares to transfer `count` sources to `target`. `is_directory` says what is there, and is `None` if there is nothing.
    /// Fails if a file is where a directory must be.
    pub(crate) fn new(
        target: Place,
        is_directory: Option<bool>,
        count: usize,
        options: Options,
    ) -> Result<Self, Error> {
        let must_be_directory = options.into_directory || count > 1;
        let mut sources = Self {
            plan: Plan::default(),
            options,
            has_one_source: count == 1,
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
            let directory = Some(Node {
                mode: ACCESS_BITS,
                ..Node::of(EntryKind::Directory)
            });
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
        if self.options.recursive {
            return Ok(());
        }
        let what = format!("cannot {} {source}: it is a directory", self.verb());
        let help = format!("use -r to {} the directory and its contents", self.verb());
        Err(Error::refused(ErrorCode::IsDirectory, what, help))
    }

    /// Adds `source` with all of its `listing`. `name` is its own name; `None` if what it holds goes directly into the
    /// target. As in rsync, the patterns also apply to the source itself: the shell may have named it.
    ///
    /// # Errors
    /// [`Error`] if nothing of that name can be in the target. What fails below the source is in the plan.
    pub(crate) fn add(&mut self, source: Place, name: Option<&str>, listing: Listing) -> Result<(), Error> {
        let is_file = !listing.nodes.get("").is_some_and(Node::is_directory);
        let filter = &self.options.selection.filter;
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
        // A new directory that takes the contents of a source must not be more open than that source.
        if let Some(root) = listing.nodes.get("").filter(|_| !is_file && target == self.target)
            && let Some(first) = self.plan.steps.first_mut().filter(|first| first.roots.source == target)
        {
            first.node.mode &= root.mode;
        }
        let policy = Policy::new(source, target);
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
        self.plan.losses.extend(listing.losses);
        self.plan.notes.extend(listing.notes);
        Ok(())
    }

    /// Skips the excluded directory `source`. Fails if it is the only source, because the command would do nothing.
    fn skip(&mut self, source: &Place) -> Result<(), Error> {
        if self.has_one_source {
            let (verb, contents) = (self.verb(), label(source, "."));
            let what = format!("cannot {verb} {source}: a pattern excludes the directory itself");
            let help = format!("change the pattern, or use the directory's contents as the source: {contents}");
            return Err(Error::refused(ErrorCode::InvalidArgument, what, help));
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
        let open = |is_directory, must: bool| {
            let sources = Sources::new(
                Place::Local("t".into()),
                is_directory,
                1,
                Options::default().into_directory(must),
            );
            sources.map(|sources| (sources.into, sources.plan.of(Act::Make).count()))
        };
        assert_eq!(open(Some(true), false).unwrap(), (true, 0));
        assert_eq!(open(Some(false), false).unwrap(), (false, 0));
        assert_eq!(open(None, false).unwrap(), (false, 0));
        assert_eq!(open(None, true).unwrap(), (true, 1));
        assert_eq!(open(Some(false), true).unwrap_err().exit_code(), 4);
    }
}
