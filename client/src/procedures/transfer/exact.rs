//! The steps that only an exact copy has: special files, hard links, and all metadata.
//!
//! A new directory is private until it gets its metadata, which is after its entries have got theirs. If the transfer is
//! interrupted before, the next one sees the difference.

use std::collections::{HashMap, HashSet};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::Path;

use futures_util::{StreamExt as _, stream};
use gabion_protocol::messages::master::{
    DeviceNumber, Edit, EditAction, FileTime, Mutation, MutationTimes, SpecialFile,
};
use gabion_protocol::permissions::ACL_ATTRIBUTES;
use gabion_protocol::process::wall_ms;
use rustix::fs::{CWD, FileType, Mode};

use super::context::Context;
use super::plan::{Act, Plan, Step, label};
use super::restore::restore;
use super::{Report, exact_time};
use crate::connections::masters::verbatim;
use crate::local::blocking::on_disk_thread;
use crate::local::permissions::PRIVATE_FILE;
use crate::local::pinned_path::PinnedPath;
use crate::local::user_names::UserNames;
use crate::procedures::Outcome;
use crate::procedures::tree::details::Details;
use crate::procedures::tree::local;
use crate::procedures::tree::metadata::Namespaces;
use crate::procedures::tree::place::Place;
use crate::{
    AttributeChange, AttributeFilter, ChangeOptions, Client, DirOptions, Error, ErrorCode, FsPath, Ino, Precondition,
};

/// The number of entries on the cluster whose metadata is set at the same time.
const AT_ONCE: usize = 64;
/// The mode of a directory that has yet to get its metadata.
const PRIVATE_DIRECTORY: u32 = 0o700;

/// Creates the directory, special file or hard link of `step` at `path` on the cluster, in place of any file.
pub(super) async fn create_remote(client: &Client, path: &FsPath, step: &Step) -> Result<(), Error> {
    let names = client.at(Ino::ROOT).no_symlinks();
    let action = match (step.node.first_name(), step.node.special()) {
        (Some(first), _) => {
            let root = path.as_str().strip_suffix(&step.name).unwrap_or_default();
            let first = FsPath::parse(&format!("{root}{first}"))?;
            let file = names.stat(&first, AttributeFilter::None).await?.entry.ino;
            return match replace_remote(client, path, step, EditAction::HardLink { file }).await {
                // The file still has names that the transfer is about to remove or to link elsewhere.
                Err(error) if error.code() == ErrorCode::LimitExceeded && step.node.is_file() => {
                    let (mut private, sources) = (ChangeOptions::default(), [first]);
                    (private.no_symlinks, private.attributes.mode) = (true, Some(PRIVATE_FILE));
                    client.compose(&sources, path, private).await.map(drop)
                }
                linked => linked,
            };
        }
        (None, Some(kind)) => EditAction::CreateSpecial {
            kind,
            mode: PRIVATE_FILE,
        },
        (None, None) => {
            // Directories are created concurrently, so a subdirectory may have created this one.
            let mut private = ChangeOptions::default();
            private.attributes.mode = Some(PRIVATE_DIRECTORY);
            return names
                .create_dir(path, DirOptions::default().parents(true), private)
                .await
                .map(drop);
        }
    };
    replace_remote(client, path, step, action).await
}

/// Carries out `action` at `path`, and removes the file that `step` has found there in the same command.
async fn replace_remote(client: &Client, path: &FsPath, step: &Step, action: EditAction) -> Result<(), Error> {
    let actions = step.found.iter().map(|_| EditAction::Remove).chain([action]);
    let mutations = actions.map(|action| mutation(path, action, ChangeOptions::default(), None));
    client.mutate_all(mutations.collect()).await.map(drop)
}

fn mutation(path: &FsPath, action: EditAction, mut options: ChangeOptions, modified: Option<FileTime>) -> Mutation {
    options.no_symlinks = true;
    let (base, path, now) = (Ino::ROOT, path.clone(), FileTime::from_ms(wall_ms()));
    Mutation {
        edit: Edit {
            base,
            path,
            action,
            options,
        },
        times: MutationTimes {
            now,
            modified,
            accessed: None,
        },
    }
}

/// Creates the directory, symlink, special file or hard link of `step` at `path`, in place of any file.
pub(super) fn create_local(root: &Path, path: &PinnedPath, step: &Step) -> Result<(), Error> {
    let created = match (step.node.first_name(), step.node.special()) {
        (Some(first), _) => {
            let first = PinnedPath::below(root, &step.roots.names.join(root, first)?)?;
            local::put_in_place(path, |beside| std::fs::hard_link(&first, beside))
        }
        (None, Some(kind)) => local::put_in_place(path, |beside| make_special(beside, kind)),
        (None, None) if step.act == Act::Link => {
            local::put_in_place(path, |beside| symlink(step.node.local_target(), beside))
        }
        (None, None) => match std::fs::DirBuilder::new().mode(PRIVATE_DIRECTORY).create(path) {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => return path.require_directory(),
            created => created,
        },
    };
    created.map_err(local::cannot("create", path.shown()))
}

fn make_special(path: &Path, kind: SpecialFile) -> std::io::Result<()> {
    let device = |number: DeviceNumber| rustix::fs::makedev(number.major, number.minor);
    let (kind, device) = match kind {
        SpecialFile::Fifo => (FileType::Fifo, 0),
        SpecialFile::Socket => (FileType::Socket, 0),
        SpecialFile::CharacterDevice(number) => (FileType::CharacterDevice, device(number)),
        SpecialFile::BlockDevice(number) => (FileType::BlockDevice, device(number)),
    };
    Ok(rustix::fs::mknodat(
        CWD,
        path,
        kind,
        Mode::from_raw_mode(PRIVATE_FILE),
        device,
    )?)
}

/// Skips the hard links whose first name may not have been written. They would get whatever was there before.
pub(super) fn drop_links_to_failures(plan: &mut Plan, outcome: &mut Outcome) {
    let failed = HashSet::<&str>::from_iter(outcome.failures.iter().map(|(label, _)| label.as_str()));
    let before = plan.steps.len();
    let is_written = |step: &Step, first: &str| {
        outcome.skipped == 0 && !failed.contains(first) && !failed.contains(label(&step.roots.source, first).as_str())
    };
    plan.steps.retain(|step| {
        step.act != Act::HardLink || step.node.first_name().is_some_and(|first| is_written(step, first))
    });
    outcome.skipped += (before - plan.steps.len()) as u64;
}

/// Gives the entries that `plan` has changed the metadata of their sources. Returns warnings about what could not be set.
///
/// # Errors
/// [`Error`] if the user has stopped the command, or if the cluster is not available.
pub(super) async fn set_metadata(context: &Context, plan: &Plan, report: &Report) -> Result<Vec<String>, Error> {
    let steps = needing_metadata(plan, report);
    if let Place::Cluster(_) = context.named {
        return set_remote(context, steps).await;
    }
    let (root, control) = (context.root().to_owned(), context.control.clone());
    let steps = Vec::from_iter(steps.into_iter().map(|(step, place, _)| (step.clone(), place)));
    let set_all = move || {
        let (people, mut losses) = (UserNames::here(), Vec::new());
        for (step, place) in steps {
            control.check()?;
            if let Place::Local(path) = place {
                set_local(&root, &path, &step, &people, &mut losses);
            }
        }
        Ok(losses)
    };
    on_disk_thread(set_all).await
}

/// Returns the steps whose targets need their metadata, each with that target and, if it is known, its inode on the cluster.
fn needing_metadata<'a>(plan: &'a Plan, report: &Report) -> Vec<(&'a Step, Place, Option<Ino>)> {
    let failed = HashSet::<&str>::from_iter(report.outcome.failures.iter().map(|(label, _)| label.as_str()));
    let changed = plan.steps.iter().filter(|step| step.act != Act::Touch);
    let parents =
        HashSet::<&str>::from_iter(changed.map(|step| step.name.rsplit_once('/').map_or("", |(parent, _)| parent)));
    let copied =
        HashMap::<&Path, Ino>::from_iter(report.files.iter().map(|file| (file.local.as_path(), file.entry.ino)));
    let mut steps = Vec::new();
    for step in plan
        .steps
        .iter()
        .chain(plan.directories.iter().filter(|step| parents.contains(&*step.name)))
    {
        let Ok(route) = step.places() else { continue };
        let inode = match (step.act, &route.source, &route.target) {
            (Act::Clear | Act::Remove, ..) => continue,
            // A file that was not copied must not look as if it had been.
            (Act::Copy, Place::Local(local), _) | (Act::Copy, _, Place::Local(local)) => {
                match copied.get(local.as_path()) {
                    Some(ino) => Some(*ino),
                    None => continue,
                }
            }
            _ if failed.contains(step.label().as_str()) => continue,
            (Act::Touch, ..) => step
                .found
                .as_ref()
                .and_then(|found| Some(Ino(found.details.as_ref()?.inode.1))),
            _ => None,
        };
        steps.push((step, route.target, inode));
    }
    // Each directory comes after its entries, because its own mode may forbid reaching them.
    steps.sort_by(|(one, ..), (other, ..)| {
        (one.node.is_directory(), &other.name).cmp(&(other.node.is_directory(), &one.name))
    });
    steps
}

/// Returns the details that `step` transfers, and those of the inode that stays at its target.
fn details_of(step: &Step) -> Option<(&Details, Option<&Details>)> {
    let staying = step.found.as_ref().filter(|_| step.act == Act::Touch);
    Some((
        step.node.details.as_deref()?,
        staying.and_then(|found| found.details.as_deref()),
    ))
}

fn set_local(root: &Path, path: &Path, step: &Step, people: &UserNames, losses: &mut Vec<String>) {
    let path = match path == root {
        // The user may have named the root through a symlink.
        true => Ok(PinnedPath::named(&root.join("."))),
        false => PinnedPath::below(root, path),
    };
    let (path, (wanted, found)) = match (path, details_of(step)) {
        (Ok(path), Some(details)) => (path, details),
        (path, _) => return losses.extend(path.err().map(|failure| failure.line())),
    };
    for name in found
        .iter()
        .flat_map(|found| found.surplus(wanted))
        .filter(|name| !ACL_ATTRIBUTES.contains(name))
    {
        // Another name of the same file may have come first.
        if let Err(error) = rustix::fs::lremovexattr(&*path, name)
            && error != rustix::io::Errno::NODATA
        {
            losses.push(format!(
                "cannot remove the attribute {name} of {}: {error}",
                path.display()
            ));
        }
    }
    restore(&path, &wanted.metadata, (people, Namespaces::All), losses);
}

async fn set_remote(context: &Context, steps: Vec<(&Step, Place, Option<Ino>)>) -> Result<Vec<String>, Error> {
    let mut running = stream::iter(0..steps.len())
        .map(|at| {
            let (step, place, inode) = &steps[at];
            async move { (place, set_one_remote(context, step, place, *inode).await) }
        })
        .buffer_unordered(AT_ONCE)
        .boxed();
    let mut losses = Vec::new();
    while let Some((place, result)) = running.next().await {
        match result {
            Err(failure) if failure.concerns_all() => return Err(failure),
            Err(failure) => losses.push(format!("cannot preserve the attributes of {place}: {}", failure.line())),
            Ok(()) => {}
        }
        context.control.check()?;
    }
    Ok(losses)
}

/// Sets all metadata of an entry in one command, unless another `inode` has taken its place.
async fn set_one_remote(context: &Context, step: &Step, place: &Place, inode: Option<Ino>) -> Result<(), Error> {
    let (Place::Cluster(path), Some((wanted, found))) = (place, details_of(step)) else {
        return Ok(());
    };
    let (metadata, attributes) = (&wanted.metadata, &wanted.metadata.attributes);
    let mut options = ChangeOptions {
        precondition: inode.map(Precondition::Inode),
        ..ChangeOptions::default()
    };
    options.attributes.mode = (!metadata.is_link).then_some(metadata.mode);
    let changes = &mut options.attributes.changes;
    let (owner, group) = (Some(attributes.owner.clone()), Some(attributes.group.clone()));
    changes.push(AttributeChange::Owner { owner, group });
    // A new entry may have inherited ACLs. Only an attribute that exists can be removed, so each is set first.
    let is_unwanted = |name: &&str| attributes.extended.iter().all(|(kept, _)| kept != name);
    let stale = found
        .iter()
        .flat_map(|found| found.surplus(wanted))
        .chain(ACL_ATTRIBUTES)
        .chain([exact_time::ATTRIBUTE]);
    for name in stale.filter(is_unwanted).map(str::to_owned) {
        let value = Vec::new();
        changes.extend([
            AttributeChange::Set {
                name: name.clone(),
                value,
            },
            AttributeChange::Remove { name },
        ]);
    }
    changes.extend(
        attributes
            .extended
            .iter()
            .cloned()
            .map(|(name, value)| AttributeChange::Set { name, value }),
    );
    let (path, modified) = (
        context.remote_root.locate(path)?,
        exact_time::file_time(metadata.modified),
    );
    let update = mutation(&path, EditAction::Update, options, Some(modified));
    verbatim(context.client.mutate_all(vec![update])).await.map(drop)
}
