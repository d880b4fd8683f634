//! Makes one directory like another, and transfers only what differs.
//!
//! Files are compared by length and hash, because a modification time can be wrong, and different files often have
//! the same length. The contents of the source go directly into the target, which is created if necessary.

mod empty_source;
mod hard_links;
mod not_kept;

use std::path::Path;
use std::sync::Arc;

use super::Control;
use super::compare::hashes::Hashes;
use super::compare::{self, Depth};
use super::transfer::plan::{Plan, Policy};
use super::transfer::{self, Transfer};
use super::tree::details::Keep;
use super::tree::hidden;
use super::tree::jobs::Jobs;
use super::tree::list_local::NO_FILE;
use super::tree::listing::{Listing, Selection};
use super::tree::names::LocalNames;
use super::tree::place::Place;
use super::tree::remote_root::RemoteRoot;
use crate::base::options::options;
use crate::{Client, Error, ErrorCode, FsPath};
pub use not_kept::NotKept;

options! {
    /// Options for a sync.
    Options {
        /// Remove entries that only the target has. On the cluster they go to the trash, but local entries are deleted
        /// permanently. If anything cannot be listed, compared or transferred, nothing is removed.
        delete: bool,
        /// Let `delete` empty the target, although a source without files usually is a disk that is not mounted.
        allow_empty_source: bool,
        /// Preserve mode, owner, group, ACLs, times and `user.*` extended attributes.
        preserve: bool,
        /// Make an exact copy. It has all that `preserve` keeps, and also hard links, special files, names that the cluster cannot
        /// hold as they are, and as root all extended attributes. No symlink is followed.
        archive: bool,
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

/// Which way files are transferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From this machine to the cluster.
    Up,
    /// From the cluster to this machine.
    Down,
}

impl Direction {
    /// Returns the source's value, and then the target's.
    fn in_order<T>(self, local: T, remote: T) -> (T, T) {
        match self {
            Self::Up => (local, remote),
            Self::Down => (remote, local),
        }
    }
}

/// Plans to make the directory `remote` on the cluster like the directory `local`, or the reverse.
///
/// # Errors
/// [`ErrorCode::NotFound`] if the source does not exist, [`ErrorCode::NotDirectory`] if either side is a file,
/// [`ErrorCode::NotEmpty`] if an empty source would empty the target, and any error of reaching the masters. Errors of
/// single entries are part of the plan.
pub async fn plan(
    client: &Client,
    direction: Direction,
    local: &Path,
    remote: &FsPath,
    options: &Options,
    control: &Control,
) -> Result<Transfer, Error> {
    let planning = Box::pin(decide(client, direction, local, remote, options, control));
    control.until_cancelled(planning).await
}

/// Lists the local tree and the one on the cluster.
async fn list(
    client: &Client,
    direction: Direction,
    local: &Path,
    remote: &FsPath,
    options: &Options,
) -> Result<(Listing, Listing), Error> {
    let is_up = direction == Direction::Up;
    let keep = Keep::of(options.preserve, options.archive);
    // In the target and in an exact copy, symlinks are never followed.
    let of_target = options.selection.clone().dereference(false);
    let of_source = if options.archive {
        &of_target
    } else {
        &options.selection
    };
    let (of_local, of_remote) = direction.in_order(of_source, &of_target);
    // Only a target may be absent.
    let here = async {
        match is_up || local.symlink_metadata().is_ok() {
            true => Listing::local_in_background(local, (of_local, keep), !is_up).await,
            false => Ok(Listing::default()),
        }
    };
    let there = async {
        match Listing::remote(client, remote, (of_remote, keep), is_up).await {
            Err(error) if is_up && error.is_not_found() => Ok(Listing::default()),
            listed => listed,
        }
    };
    let (here, there) = tokio::join!(here, there);
    let (here, there) = (here?, there?);
    for (listing, what) in [(&here, local.display().to_string()), (&there, remote.to_string())] {
        if listing.nodes.get("").is_some_and(|root| !root.is_directory()) {
            return Err(Error::refused(
                ErrorCode::NotDirectory,
                format!("cannot sync {what}: it is not a directory"),
                "sync works only on directories; for a single file, use `gabion upload` or `gabion download`",
            ));
        }
    }
    Ok((here, there))
}

/// Compares the trees, and decides what has to be done. `named` is the path on the cluster as the user has given it.
async fn decide(
    client: &Client,
    direction: Direction,
    local: &Path,
    named: &FsPath,
    options: &Options,
    control: &Control,
) -> Result<Transfer, Error> {
    let remote_root = match direction {
        Direction::Up => RemoteRoot::resolve(client, named).await?,
        Direction::Down => RemoteRoot::default(),
    };
    let remote = &remote_root.locate(named)?;
    let rights = match direction == Direction::Down && options.delete {
        true => Some(client.rights().await?.rights),
        false => None,
    };
    let (mut here, mut there) = list(client, direction, local, remote, options).await?;
    here.local_names.extend(there.local_names.drain());
    let names = LocalNames(Arc::new(std::mem::take(&mut here.local_names)));
    if let Some(before) = rights {
        for name in hidden::take(client, (remote, &there), &mut here, before).await? {
            control.note(&format!(
                "not removing {name}: your key cannot see whether it exists in the source"
            ));
            here.skipped.insert(name, "hidden from your key");
        }
    }
    let (in_source, in_target) = direction.in_order(&here, &there);
    let (source, target) = direction.in_order(Place::Local(local.to_owned()), Place::Cluster(named.clone()));
    let arguments = options.arguments.clone();
    let (shown_source, shown_target) = arguments.unwrap_or_else(|| (source.to_string(), target.to_string()));
    let (source_name, _) = direction.in_order(local.file_name().and_then(|name| name.to_str()), named.name());
    // If the source ends in `/` or `/.`, rsync also starts its patterns inside the directory.
    if let Some(name) = source_name.filter(|name| shown_source.ends_with(name)) {
        in_source.require_same_start(&options.selection.filter, name, &shown_source)?;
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
    let (jobs, hashes) = (&Jobs::new(options.jobs), Hashes::load(client, local).await);
    let lost_links = hard_links::find(&mut pairs, direction);
    compare::compare_files(
        client,
        (local, &names, remote),
        &mut pairs,
        (options.depth, jobs, &hashes),
        control,
    )
    .await?;
    hard_links::settle(&mut pairs, direction);
    let (skipped, _) = direction.in_order(&here.skipped, &there.skipped);
    let special_files = skipped.values().filter(|why| **why == NO_FILE).count() as u64;
    here.skipped.append(&mut there.skipped);
    let mut policy = Policy {
        deletes: options.delete,
        clears: options.delete,
        skipped: here.skipped,
        ..Policy::new(source, target.clone())
    };
    Arc::make_mut(&mut policy.roots).names = names;
    let mut plan = Plan::default();
    (plan.losses, _) = direction.in_order(here.losses, there.losses);
    plan.losses.extend(lost_links);
    for pair in pairs {
        let nodes = direction.in_order(pair.local, pair.remote);
        plan.add(&policy, pair.name, nodes, pair.verdict);
    }
    plan.notes.append(&mut here.notes);
    plan.failures.append(&mut here.failures);
    plan.failures.append(&mut there.failures);
    if !plan.failures.is_empty() && options.delete {
        plan.remove_nothing();
        plan.notes
            .push("skipping all deletions, because some entries could not be listed or compared".to_owned());
    }
    plan.notes.iter().for_each(|note| control.note(note));
    let how = transfer::Options::default()
        .recursive(true)
        .replace(true)
        .preserve(options.preserve || options.archive);
    let mut not_kept = match options.archive {
        true => NotKept::default(),
        false => NotKept::of(client, &plan, options.preserve).await,
    };
    not_kept.special_files += special_files;
    let mut transfer = Transfer::new(client, how.jobs(options.jobs), target, remote_root, plan).with_hashes(hashes);
    transfer.not_kept = not_kept;
    Ok(transfer)
}
