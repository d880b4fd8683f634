//! `gabion sync`: makes one tree like another, and transfers only what differs.
//!
//! Files are compared by size and checksum, as `gabion check` does: a modification time can be wrong, and different
//! files often have the same size. `--quick` trusts both together, as rsync and rclone do by default.

use std::path::Path;

use gabion_client::CreateOptions;
use gabion_client::terminal::{Columns, Failure, Table, text};
use gabion_protocol::{ErrorCode, FsPath};
use serde::Serialize;

use crate::args::{self, Sync};
use crate::context::Context;
use crate::tree::compare::{self, Depth};
use crate::tree::empty_source;
use crate::tree::jobs::Jobs;
use crate::tree::listing::{Listing, Selection};
use crate::tree::place::Place;
use crate::tree::plan::{Act, Plan, Policy};
use crate::tree::remote_root::RemoteRoot;
use crate::tree::report;
use crate::tree::run::{self, Options};

/// One change, as JSON.
#[derive(Debug, Serialize)]
struct Action<'a> {
    action: &'static str,
    path: &'a str,
    bytes: u64,
    why: &'a str,
}

#[derive(Serialize)]
struct Actions<'a> {
    dry_run: bool,
    equal: u64,
    actions: &'a [Action<'a>],
}

/// The two trees.
struct Trees<'a> {
    local: &'a Path,
    remote: FsPath,
    /// Whether the cluster is made like the local tree, and not the other way round.
    is_up: bool,
}

pub(crate) async fn run(context: &Context, sync: Sync) -> Result<(), Failure> {
    let trees = Trees::of(&sync)?;
    let jobs = Jobs::new(sync.parallel.jobs);
    let remote_root = match trees.is_up {
        true => RemoteRoot::resolve(context, &trees.remote).await?,
        false => RemoteRoot::default(),
    };
    let plan = plan(context, &sync, &trees, &remote_root.locate(&trees.remote)?, &jobs).await?;
    plan.notes.iter().for_each(|note| context.say(&text::printable(note)));
    // The changes are made even if the reader of their list is gone.
    let printed = show(&plan, &sync);
    if sync.dry_run {
        printed?;
        return report::end_dry_run(plan, "synced");
    }
    let options = Options {
        named: trees.places().1,
        remote_root,
        create: CreateOptions::default().replace(true),
        parents: true,
        sync: false,
        precondition: None,
        is_resumed: false,
        jobs,
        quiet: context.quiet,
    };
    let equal = text::count(plan.equal, "file");
    let mut done = run::run(context, &options, plan).await?;
    let moved = match trees.is_up {
        true => done.totals.uploaded(done.took),
        false => done.totals.fetched("downloaded", done.took),
    };
    context.say(&format!("{moved}; {equal} unchanged, {} removed", done.removed));
    if trees.is_up {
        // For the exit code, directories of the cluster are part of what was done.
        done.tally.done += done.totals.directories;
    }
    done.finish("synced", printed)
}

impl<'a> Trees<'a> {
    /// Finds out which side is on the cluster: both are paths, and only a prefix distinguishes them.
    fn of(sync: &'a Sync) -> Result<Self, Failure> {
        let remote = |path: &Path| {
            let text = path.to_str().filter(|text| text.starts_with("gabion:"))?;
            let parsed = args::remote_path(text);
            Some(parsed.map_err(|why| {
                Failure::usage(
                    format!("{text}: {why}"),
                    "write the remote path like this: gabion:/photos",
                )
            }))
        };
        let (local, remote, is_up) = match (remote(&sync.source), remote(&sync.target)) {
            (None, Some(remote)) => (&sync.source, remote?, true),
            (Some(remote), None) => (&sync.target, remote?, false),
            (None, None) => {
                return Err(Failure::usage(
                    "neither SRC nor DST is on the cluster",
                    "prefix the remote path with `gabion:`, as in `gabion sync photos gabion:/photos`",
                ));
            }
            (Some(_), Some(_)) => {
                return Err(Failure::usage(
                    "SRC and DST are both on the cluster, but sync only copies between the cluster and this machine",
                    "download SRC to a local directory, then sync that directory to DST",
                ));
            }
        };
        Ok(Self { local, remote, is_up })
    }

    /// Returns what belongs to the source and what to the target.
    fn in_order<T>(&self, local: T, remote: T) -> (T, T) {
        if self.is_up { (local, remote) } else { (remote, local) }
    }

    /// Returns the name of the source directory, unless `written`, its argument, ends in `/` or `/.`. With these endings,
    /// rsync also starts its patterns inside the directory.
    fn source_name(&self, written: &Path) -> Option<&str> {
        let written = written.as_os_str().as_encoded_bytes();
        let local = self.local.file_name().and_then(|name| name.to_str());
        let (name, _) = self.in_order(local, self.remote.name());
        name.filter(|name| written.ends_with(name.as_bytes()))
    }

    /// Returns the source and the target.
    fn places(&self) -> (Place, Place) {
        self.in_order(Place::Local(self.local.to_owned()), Place::Cluster(self.remote.clone()))
    }
}

/// Compares the trees and decides what has to be done. `remote` is where the named path on the cluster leads.
async fn plan(
    context: &Context,
    sync: &Sync,
    trees: &Trees<'_>,
    remote: &FsPath,
    jobs: &Jobs,
) -> Result<Plan, Failure> {
    let local = trees.local;
    // In the target, symlinks are never followed.
    let selection = |is_source: bool| Selection {
        is_target: !is_source,
        ..sync.patterns.selection(sync.moving.dereference && is_source)
    };
    let (of_local, of_remote) = (selection(trees.is_up), selection(!trees.is_up));
    // Only a target may be absent.
    let has_remote = !trees.is_up || context.find(remote).await?.is_some();
    let mut here = match trees.is_up || local.symlink_metadata().is_ok() {
        true => Listing::local(local, &of_local)?,
        false => Listing::default(),
    };
    let mut there = match has_remote {
        true => {
            context
                .until_stopped(Listing::remote(&context.client, remote, &of_remote))
                .await?
        }
        false => Listing::default(),
    };
    for (listing, what) in [(&here, local.display().to_string()), (&there, remote.to_string())] {
        if listing.nodes.get("").is_some_and(|root| !root.is_directory()) {
            return Err(Failure::code(
                ErrorCode::NotDirectory,
                format!("cannot sync {what}: it is not a directory"),
                "sync works only on directories; for a single file, use `gabion upload` or `gabion download`",
            ));
        }
    }
    let (in_source, in_target) = trees.in_order(&here, &there);
    if let Some(name) = trees.source_name(&sync.source) {
        in_source.require_same_start(&of_local.filter, name, &sync.source.display())?;
    }
    if sync.delete && !sync.force && empty_source::would_empty(in_source, in_target) {
        return Err(Failure::code(
            ErrorCode::NotEmpty,
            format!(
                "cannot sync {}: it contains no files other than system files, so everything in {} would be removed",
                sync.source.display(),
                sync.target.display()
            ),
            "check that the right disk is mounted; to remove everything anyway, add --force",
        ));
    }
    let mut pairs = compare::pair_up(here.nodes, there.nodes);
    let depth = if sync.quick { Depth::Times } else { Depth::Checksums };
    let compared = async {
        let how = (depth, jobs, context.quiet);
        compare::compare_files(&context.client, (local, remote), &mut pairs, how).await;
        Ok(())
    };
    context.until_stopped(compared).await?;
    let (source, target) = trees.places();
    here.skipped.append(&mut there.skipped);
    let policy = Policy {
        deletes: sync.delete,
        clears: sync.delete,
        preserves: sync.moving.preserve,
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
    if !plan.failures.is_empty() && sync.delete {
        plan.remove_nothing();
        plan.notes
            .push("skipping all deletions, because some entries could not be listed or compared".to_owned());
    }
    Ok(plan)
}

fn show(plan: &Plan, sync: &Sync) -> Result<(), Failure> {
    let mut actions = Vec::new();
    for (act, action) in [
        (Act::Clear, "remove"),
        (Act::Make, "make"),
        (Act::Copy, "copy"),
        (Act::Link, "link"),
        (Act::Touch, "touch"),
        (Act::Remove, "remove"),
    ] {
        // The two trees themselves go without saying.
        actions.extend(plan.of(act).filter(|step| !step.name.is_empty()).map(|step| Action {
            action,
            path: &step.name,
            bytes: match act {
                Act::Clear | Act::Copy | Act::Remove => step.node.length,
                Act::Make | Act::Link | Act::Touch => 0,
            },
            why: &step.why,
        }));
    }
    let all = Actions {
        dry_run: sync.dry_run,
        equal: plan.equal,
        actions: &actions,
    };
    // After a sync, the summary says what was done. With `--dry-run`, the user has asked for this list.
    report::print(sync.printing.output, &all, &actions, || match sync.dry_run {
        true => table(&actions),
        false => Table::new(&[]),
    })
}

fn table(actions: &[Action<'_>]) -> Table {
    Columns::of(actions)
        .words("action", |action| action.action)
        .numbers("size", |action| text::size(action.bytes))
        .names("path", |action| action.path)
        .names("why", |action| action.why)
        .table()
}
