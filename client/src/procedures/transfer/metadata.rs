//! Gives the targets of a transfer the mode, owner, group, ACLs, time and extended attributes of their sources.
//!
//! A new directory is private until it gets its metadata, which is after its entries have got theirs. If the transfer is
//! interrupted before that, the next one sees the difference.
//!
//! Invariants: whatever could not be preserved is reported by name. No metadata passes to a file that has taken another's place.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use futures_util::{StreamExt as _, stream};
use gabion_protocol::messages::master::FileTime;
use gabion_protocol::permissions::ACL_ATTRIBUTES;

use super::Report;
use super::conditional::{Current, attribute_changes};
use super::context::Context;
use super::destination::Destination;
use super::plan::{Act, Plan, Step};
use super::restore::restore;
use crate::connections::masters::verbatim;
use crate::local::blocking::on_disk_thread;
use crate::local::pinned_path::PinnedPath;
use crate::local::user_names::UserNames;
use crate::procedures::tree::details::{Details, EXACT_TIME, NANOS_PER_MILLI};
use crate::procedures::tree::listing::Node;
use crate::procedures::tree::metadata::Namespaces;
use crate::procedures::tree::place::Place;
use crate::{AttributeChange, AttributeUpdate, Entry, Error, ErrorCode, FsPath};

/// The number of entries on the cluster whose metadata is set concurrently.
const AT_ONCE: usize = 64;

/// An entry that needs its metadata.
struct Target<'a> {
    step: &'a Step,
    wanted: &'a Details,
    /// The file on the cluster, if the step has transferred it.
    copied: Option<&'a Entry>,
}

/// Sets the metadata of the entries that `plan` has changed. Returns warnings about what could not be set.
///
/// # Errors
/// [`Error`] if the user has stopped the command, or if the cluster is not available.
pub(super) async fn set_all(context: &Context, plan: &Plan, report: &Report) -> Result<Vec<String>, Error> {
    let (mut local, mut remote, mut losses) = (Vec::new(), Vec::new(), Vec::new());
    for (place, target) in targets(plan, report) {
        match place {
            Place::Cluster(path) => remote.push((path, target)),
            // This also holds for the other names of a changed file.
            Place::Local(_) if context.changed_sources.lock().contains_key(&target.wanted.inode) => {
                losses.push(format!(
                    "cannot preserve the attributes of {place}: its source has changed since it was listed"
                ));
            }
            Place::Local(path) => local.push((path, target.step.clone())),
        }
    }
    // The names of one inode must not be changed concurrently with its first name.
    let (later, first): (Vec<_>, _) = remote
        .into_iter()
        .partition(|(_, target)| target.step.node.first_name().is_some());
    for targets in [first, later] {
        let mut running = stream::iter(0..targets.len())
            .map(|at| {
                let (path, target) = &targets[at];
                async move { (path, verbatim(set_remote(context, path, target)).await) }
            })
            .buffer_unordered(AT_ONCE)
            .boxed();
        while let Some((path, result)) = running.next().await {
            match result {
                Err(failure) if failure.concerns_all() => return Err(failure),
                Err(failure) => losses.push(format!("cannot preserve the attributes of {path}: {}", failure.line())),
                Ok(()) => {}
            }
            context.control.check()?;
        }
    }
    // Each directory comes after its entries, because its own mode may forbid reaching them.
    local.sort_by(|(one, _), (other, _)| other.cmp(one));
    let (root, control) = (context.root().to_owned(), context.control.clone());
    let setting = on_disk_thread(move || {
        let people = UserNames::here();
        for (path, step) in local {
            control.check()?;
            match pin(&root, path, &step) {
                Ok(Some(path)) => set_local(&path, &step, &people, &mut losses),
                Ok(None) => {}
                Err(failure) => losses.push(failure.line()),
            }
        }
        Ok(losses)
    });
    setting.await
}

/// Returns the entries that `plan` has created or has to touch, and the directories in which it has changed names.
fn targets<'a>(plan: &'a Plan, report: &'a Report) -> Vec<(Place, Target<'a>)> {
    let failed = HashSet::<&str>::from_iter(report.outcome.failures.iter().map(|(label, _)| label.as_str()));
    let changed = plan.steps.iter().filter(|step| step.act != Act::Touch);
    let parents =
        HashSet::<&str>::from_iter(changed.map(|step| step.name.rsplit_once('/').map_or("", |(parent, _)| parent)));
    let files = report.files.iter();
    let files = HashMap::<_, _>::from_iter(files.map(|file| ((file.local.clone(), file.remote.clone()), &file.entry)));
    let directories = plan.directories.iter().filter(|step| parents.contains(&*step.name));
    let target = |step: &'a Step| {
        let (route, wanted) = (step.places().ok()?, step.node.details.as_deref()?);
        let copied = match (step.act, route.source, route.target.clone()) {
            (Act::Clear | Act::Remove, ..) => return None,
            // A file that was not copied must not look as if it had been.
            (Act::Copy, Place::Local(local), Place::Cluster(remote))
            | (Act::Copy, Place::Cluster(remote), Place::Local(local)) => Some(*files.get(&(local, remote))?),
            _ if failed.contains(step.label().as_str()) => return None,
            _ => None,
        };
        Some((route.target, Target { step, wanted, copied }))
    };
    plan.steps.iter().chain(directories).filter_map(target).collect()
}

/// Pins the local target of `step`. Symlinks are followed only at the `root`, which the user has named. Returns `None` for a device or
/// a pipe there, because `/dev/null` must not get the mode of a file.
fn pin(root: &Path, path: PathBuf, step: &Step) -> Result<Option<PinnedPath>, Error> {
    let named = match step.node.is_directory() {
        _ if path != root => return PinnedPath::below(root, &path).map(Some),
        true if root.is_symlink() => root.join("."),
        true => path,
        false => match Destination::of(root)? {
            Destination::File(path) => path,
            Destination::Stream(_) => return Ok(None),
        },
    };
    Ok(Some(PinnedPath::named(&named)))
}

fn set_local(path: &PinnedPath, step: &Step, people: &UserNames, losses: &mut Vec<String>) {
    let Some(wanted) = &step.node.details else { return };
    let staying = step.found.iter().filter(|_| step.act == Act::Touch);
    let present = staying.flat_map(|found| &found.details);
    for (name, _) in present.flat_map(|details| &details.metadata.attributes.extended) {
        // Another name of the same file may have come first.
        if wanted.removes(name, true)
            && !ACL_ATTRIBUTES.contains(&name.as_str())
            && let Err(error) = rustix::fs::lremovexattr(&**path, name)
            && error != rustix::io::Errno::NODATA
        {
            losses.push(format!(
                "cannot remove the attribute {name} of {}: {error}",
                path.display()
            ));
        }
    }
    restore(path, &wanted.metadata, (people, wanted.namespaces), losses);
}

/// Sets all metadata of an entry on the cluster in one command.
async fn set_remote(context: &Context, path: &FsPath, target: &Target<'_>) -> Result<(), Error> {
    let details = context.as_uploaded(target.wanted);
    let (client, step, metadata) = (&context.client, target.step, &details.metadata);
    let expected = match (target.copied, &step.found) {
        (Some(copied), _) => copied.clone().into(),
        (None, Some(found)) if step.act == Act::Touch && step.node.first_name().is_none() => found.clone(),
        (None, _) => Node::of(step.node.kind.clone()),
    };
    let (path, resolved) = (context.remote_root.locate(path)?, &mut None);
    let mut current = Current::read(client, &path, &expected).await?;
    // A single file may have been stored through a symlink.
    if expected.is_file() && current.entry.target().is_some() && context.remote_root.follows_symlinks() {
        current = Current::read(client, resolved.insert(client.resolve(&path).await?.0), &expected).await?;
    }
    let mut attributes = metadata.attributes.clone();
    let staying = current.attributes.extended.iter().filter(|(name, _)| {
        let is_replaced = metadata.attributes.extended.iter().any(|(wanted, _)| wanted == name);
        !is_replaced && !details.removes(name, false) && name != EXACT_TIME
    });
    attributes.extended.extend(staying.cloned());
    let mut update = AttributeUpdate {
        mode: (!metadata.is_link).then_some(metadata.mode),
        modified_ms: None,
        changes: attribute_changes(attributes, &current.attributes),
    };
    // No file system stores a time that is out of range.
    let millis = i64::try_from(metadata.modified.div_euclid(NANOS_PER_MILLI)).unwrap_or_default();
    let modified = Some(FileTime::new(
        millis,
        metadata.modified.rem_euclid(NANOS_PER_MILLI) as u32,
    ));
    let result = current.update(update.clone(), modified).await;
    // Attributes that are too large for the cluster must not keep the entry from getting its permissions.
    if result
        .as_ref()
        .is_err_and(|error| error.code() == ErrorCode::LimitExceeded)
    {
        let is_of_user =
            |change: &_| matches!(change, AttributeChange::Set { name, .. } if Namespaces::User.includes(name));
        update.changes.retain(|change| !is_of_user(change));
        current.update(update, modified).await?;
    }
    result
}
