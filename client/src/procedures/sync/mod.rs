//! Makes one directory like another, and transfers only what differs.
//!
//! Files are compared by length and checksum, because a modification time can be wrong, and different files often have
//! the same length. The contents of the source go directly into the target, which is created if necessary.

mod empty_source;

use std::path::Path;

use super::Control;
use super::compare::{self, Depth};
use super::transfer::plan::{Plan, Policy};
use super::transfer::{Transfer, context};
use super::tree::jobs::Jobs;
use super::tree::listing::{Listing, Selection};
use super::tree::lookup::find;
use super::tree::place::Place;
use super::tree::remote_root::RemoteRoot;
use crate::options::options;
use crate::{Client, CreateOptions, Error, ErrorCode, FsPath};

options! {
    /// Options for a sync.
    Options {
        /// Remove entries that only the target has. On the cluster they go to the trash, but local entries are deleted
        /// permanently. If anything cannot be listed, compared or transferred, nothing is removed.
        delete: bool,
        /// Let `delete` empty the target, although a source without files usually is a disk that is not mounted.
        allow_empty_source: bool,
        /// Preserve mode, owner, group, times and `user.*` extended attributes.
        preserve: bool,
        /// How the content of files is compared.
        depth: Depth,
        /// Which entries take part. Symlinks in the target are never followed.
        selection: Selection,
        /// The number of files to compare or transfer concurrently. The default is 64 small files or 8 large ones.
        jobs: Option<u8>,
        /// The source and the target as the user wrote them, to be quoted in errors.
        ///
        /// Patterns are relative to the source. Unless it ends in a slash, rsync would read them differently, so a pattern
        /// that begins with the source's own name is refused.
        arguments: Option<(String, String)>,
    }
}

/// Plans to make the directory `target` on the cluster like the local directory `source`.
///
/// # Errors
/// [`ErrorCode::NotFound`] if the source does not exist, [`ErrorCode::NotDirectory`] if either side is a file,
/// [`ErrorCode::NotEmpty`] if an empty source would empty the target, and any error of reaching the masters. Errors of
/// single entries are part of the plan.
pub async fn plan_upload(
    client: &Client,
    source: &Path,
    target: &FsPath,
    options: &Options,
    control: &Control,
) -> Result<Transfer, Error> {
    let trees = Trees {
        local: source,
        remote: target,
        is_up: true,
    };
    trees.plan(client, options, control).await
}

/// Plans to make the local directory `target` like the directory `source` on the cluster.
///
/// # Errors
/// As [`plan_upload`].
pub async fn plan_download(
    client: &Client,
    source: &FsPath,
    target: &Path,
    options: &Options,
    control: &Control,
) -> Result<Transfer, Error> {
    let trees = Trees {
        local: target,
        remote: source,
        is_up: false,
    };
    trees.plan(client, options, control).await
}

/// The two trees.
struct Trees<'a> {
    local: &'a Path,
    remote: &'a FsPath,
    /// Whether the local tree is the source.
    is_up: bool,
}

impl Trees<'_> {
    async fn plan(&self, client: &Client, options: &Options, control: &Control) -> Result<Transfer, Error> {
        let jobs = Jobs::new(options.jobs);
        let remote_root = match self.is_up {
            true => RemoteRoot::resolve(client, self.remote).await?,
            false => RemoteRoot::default(),
        };
        let remote = remote_root.locate(self.remote)?;
        let deciding = Box::pin(decide(client, options, self, &remote, &jobs, control));
        let plan = control.until_cancelled(deciding).await?;
        plan.notes.iter().for_each(|note| control.note(note));
        let options = context::Options {
            remote_root,
            create: CreateOptions::default().replace(true),
            parents: true,
            ..context::Options::new(self.places().1, jobs)
        };
        let client = client.clone();
        Ok(Transfer { client, options, plan })
    }

    /// Returns what belongs to the source and what to the target.
    fn in_order<T>(&self, local: T, remote: T) -> (T, T) {
        if self.is_up { (local, remote) } else { (remote, local) }
    }

    /// Returns the name of the source directory, unless `written`, its argument, ends in `/` or `/.`. With these endings,
    /// rsync also starts its patterns inside the directory.
    fn source_name(&self, written: &str) -> Option<&str> {
        let local = self.local.file_name().and_then(|name| name.to_str());
        let (name, _) = self.in_order(local, self.remote.name());
        name.filter(|name| written.ends_with(name))
    }

    /// Returns the source and the target.
    fn places(&self) -> (Place, Place) {
        self.in_order(Place::Local(self.local.to_owned()), Place::Cluster(self.remote.clone()))
    }
}

/// Compares the trees and decides what has to be done. `remote` is where the named path on the cluster leads.
async fn decide(
    client: &Client,
    options: &Options,
    trees: &Trees<'_>,
    remote: &FsPath,
    jobs: &Jobs,
    control: &Control,
) -> Result<Plan, Error> {
    let local = trees.local;
    // In the target, symlinks are never followed.
    let of_target = options.selection.clone().dereference(false);
    let (of_local, of_remote) = trees.in_order(&options.selection, &of_target);
    // Only a target may be absent.
    let has_remote = !trees.is_up || find(client, remote).await?.is_some();
    let mut here = match trees.is_up || local.symlink_metadata().is_ok() {
        true => Listing::local_in_background(local, of_local, !trees.is_up).await?,
        false => Listing::default(),
    };
    let mut there = match has_remote {
        true => Listing::remote(client, remote, of_remote).await?,
        false => Listing::default(),
    };
    for (listing, what) in [(&here, local.display().to_string()), (&there, remote.to_string())] {
        if listing.nodes.get("").is_some_and(|root| !root.is_directory()) {
            return Err(Error::refused(
                ErrorCode::NotDirectory,
                format!("cannot sync {what}: it is not a directory"),
                "sync works only on directories; for a single file, use `gabion upload` or `gabion download`",
            ));
        }
    }
    let (in_source, in_target) = trees.in_order(&here, &there);
    let (source, target) = trees.places();
    let arguments = options.arguments.clone();
    let (shown_source, shown_target) = arguments.unwrap_or_else(|| (source.to_string(), target.to_string()));
    if let Some(name) = trees.source_name(&shown_source) {
        in_source.require_same_start(&of_local.filter, name, &shown_source)?;
    }
    if options.delete && !options.allow_empty_source && empty_source::would_empty(in_source, in_target) {
        return Err(Error::refused(
            ErrorCode::NotEmpty,
            format!(
                "cannot sync {shown_source}: it contains no files other than system files, so everything in \
                 {shown_target} would be removed"
            ),
            "check that the right disk is mounted; to remove everything anyway, add --force",
        ));
    }
    let mut pairs = compare::pair_up(here.nodes, there.nodes);
    compare::compare_files(client, (local, remote), &mut pairs, (options.depth, jobs), control).await;
    here.skipped.append(&mut there.skipped);
    let policy = Policy {
        deletes: options.delete,
        clears: options.delete,
        preserves: options.preserve,
        skipped: here.skipped,
        ..Policy::new(source, target)
    };
    let mut plan = Plan::default();
    for pair in pairs {
        plan.add(
            &policy,
            pair.name,
            trees.in_order(pair.local, pair.remote),
            pair.verdict,
        );
    }
    plan.notes.append(&mut here.notes);
    plan.failures.append(&mut here.failures);
    plan.failures.append(&mut there.failures);
    if !plan.failures.is_empty() && options.delete {
        plan.remove_nothing();
        plan.notes
            .push("skipping all deletions, because some entries could not be listed or compared".to_owned());
    }
    Ok(plan)
}
