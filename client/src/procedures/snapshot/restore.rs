//! Returns a directory to the state of a snapshot, without copying data.

use futures_util::StreamExt as _;
use futures_util::future::try_join_all;

use super::states::{States, name_of};
use crate::base::options::options;
use crate::connections::masters::verbatim;
use crate::procedures::compare::Difference;
use crate::procedures::control::Meter;
use crate::procedures::permissions::{self, Run};
use crate::procedures::transfer::apply::change_remote;
use crate::procedures::transfer::conditional::{Current, attribute_changes};
use crate::procedures::transfer::plan::{Act, Plan, Policy, Step};
use crate::procedures::tree::lookup::{find, is_absent};
use crate::procedures::tree::place::{Place, remote_below};
use crate::procedures::tree::remote_root::RemoteRoot;
use crate::procedures::{Control, Outcome};
use crate::{
    AttributeUpdate, Attributes, ChangeOptions, Client, CopyOptions, DirOptions, Entry, Error, ErrorCode, FsPath, Ino,
    LinkOptions, snapshot_path,
};

/// Files that are processed at the same time: each takes a few round trips to the masters.
const AT_ONCE: usize = 64;

options! {
    /// Options for restoring a snapshot or a tree of versions.
    RestoreOptions {
        /// The directory to restore into. The default is the directory that is restored.
        to: Option<FsPath>,
        /// Move entries that the restored state does not have to the trash.
        delete: bool,
    }
}

/// A restore that is ready to start. It compares one directory at a time, so its memory does not grow with the tree.
#[derive(Debug)]
pub struct Restore {
    states: States,
    policy: Policy,
    /// The snapshot as `PATH@NAME`.
    label: String,
    files: u64,
    bytes: u64,
    target_exists: bool,
    is_in_place: bool,
}

/// The result of a restore.
#[derive(Debug, Default)]
#[non_exhaustive]
#[must_use = "single entries may have failed; check `outcome`"]
pub struct RestoreReport {
    /// Which entries succeeded.
    pub outcome: Outcome,
    /// The number of files and symlinks that were recovered.
    pub files: u64,
    /// The number of directories that were recovered.
    pub directories: u64,
    /// The number of entries that were moved to the trash.
    pub trashed: u64,
}

/// Prepares to restore `directory` from its snapshot `name`. If it has none of that name, the snapshot of the nearest directory above
/// it is used, and `directory` need not exist any more.
///
/// # Errors
/// [`ErrorCode::NotFound`] if there is no such snapshot, and any error of reaching the masters.
pub async fn plan_restore(
    client: &Client,
    directory: &FsPath,
    name: &str,
    options: &RestoreOptions,
) -> Result<Restore, Error> {
    let label = format!("{directory}@{name}");
    let own = resolve(client, directory).await?;
    let newer = resolve(client, options.to.as_ref().unwrap_or(directory)).await?;
    let Some((older, root)) = find_in_snapshot(client, &own, name).await? else {
        let (why, help) = match find(client, directory).await? {
            Some(_) => (
                format!("{directory} has no snapshot named {name}"),
                format!("list its snapshots with `gabion snapshot list {directory}`"),
            ),
            None => (
                format!("{directory} does not exist"),
                "list all snapshots with `gabion snapshot list`".to_owned(),
            ),
        };
        let message = format!("cannot restore {label}: {why}");
        return Err(Error::refused(ErrorCode::NotFound, message, help));
    };
    // The progress counts files. Only a snapshot of the directory itself has that number without the directories.
    let mut files = root.children;
    if older == snapshot_path(&own, name)? {
        let all = client.snapshots(Some(directory)).await?;
        files = all.iter().find(|info| info.name == name).map_or(0, |info| info.files);
    }
    let is_in_place = own == newer;
    let target_exists = find(client, &newer).await?.is_some();
    let policy = Policy {
        deletes: options.delete,
        clears: true,
        touches_all: true,
        ..Policy::new(Place::Cluster(older.clone()), Place::Cluster(newer.clone()))
    };
    let client = client.without_symlinks();
    Ok(Restore {
        states: States { client, older, newer },
        policy,
        label,
        files,
        is_in_place,
        bytes: root.length,
        target_exists,
    })
}

/// Returns the path and the entry of `directory` in the nearest snapshot `name` that has it, and that the key may read.
async fn find_in_snapshot(client: &Client, directory: &FsPath, name: &str) -> Result<Option<(FsPath, Entry)>, Error> {
    let mut next = Some(directory.clone());
    while let Some(owner) = next {
        let below = Vec::from_iter(directory.names().skip(owner.names().count())).join("/");
        let path = remote_below(&snapshot_path(&owner, name)?, &below)?;
        match client.resolve(&path).await {
            Ok((found, entry)) if found == path && entry.is_directory() => return Ok(Some((path, entry))),
            Err(error) if error.code() == ErrorCode::WrongRole && owner != *directory => break,
            Err(error) if !is_absent(&error) => return Err(error),
            Ok(_) | Err(_) => next = owner.parent_and_name().map(|(above, _)| above),
        }
    }
    Ok(None)
}

pub(in crate::procedures) async fn resolve(client: &Client, path: &FsPath) -> Result<FsPath, Error> {
    RemoteRoot::resolve(client, path).await?.locate(path)
}

/// The directories that are still to be restored, each with whether it exists in the target.
type Pending = Vec<(String, bool)>;

impl Restore {
    /// Calls `each` for every step that [`Self::apply`] would take, and changes nothing. Changes of owners and extended
    /// attributes are not listed. It gives the same warnings as [`Self::apply`].
    ///
    /// # Errors
    /// The first error of `each`, of listing a directory, or of reading attributes.
    pub async fn preview<E: From<Error>>(
        &self,
        control: &Control,
        mut each: impl FnMut(&Step) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.target_exists {
            control.until_cancelled(self.restore_top(Run::Preview, control)).await?;
        }
        let mut pending = vec![(String::new(), self.target_exists)];
        while let Some(plan) = control.until_cancelled(self.plan_next(&mut pending)).await? {
            plan.steps
                .iter()
                .filter(|step| !step.only_checks())
                .try_for_each(&mut each)?;
            for steps in plan.steps.chunks(AT_ONCE) {
                let checks = try_join_all(steps.iter().map(|step| check_access(&self.states, step, control)));
                control.until_cancelled(checks).await?;
            }
        }
        Ok(())
    }

    /// Restores the files, each of them atomically. Entries that are in the way go to the trash, and so does the newer
    /// content of restored files. If a restore is interrupted, run it again to do the rest.
    ///
    /// A [warning](crate::procedures::Event::Warning) names each existing entry that gets more permissions, or another owner or group.
    ///
    /// # Errors
    /// [`ErrorCode::Interrupted`], or the error of listing a directory. Errors of single entries are in the report.
    pub async fn apply(self, control: &Control) -> Result<RestoreReport, Error> {
        match self.target_exists {
            true => self.restore_top(Run::Apply, control).await?,
            false => verbatim(self.create_top()).await?,
        }
        let states = &self.states;
        let phase = control.phase(self.files, self.bytes);
        let meter = phase.file(&self.label, self.bytes);
        let (mut pending, mut report) = (vec![(String::new(), self.target_exists)], RestoreReport::default());
        while let Some(plan) = control.until_cancelled(self.plan_next(&mut pending)).await? {
            // Removals come first, because they make room within quotas.
            for acts in [
                &[Act::Clear, Act::Remove][..],
                &[Act::Make],
                &[Act::Copy, Act::Link],
                &[Act::Touch],
            ] {
                let mut running = futures_util::stream::iter(plan.steps.iter().filter(|step| acts.contains(&step.act)))
                    .map(|step| async move { (step, verbatim(carry_out(states, step, control)).await) })
                    .buffer_unordered(AT_ONCE)
                    .boxed();
                while let Some((step, result)) = running.next().await {
                    report.count(step, result, &meter);
                    if report.outcome.is_hopeless() || control.is_cancelled() {
                        break;
                    }
                }
                control.check()?;
            }
        }
        Ok(report)
    }

    /// Gives the existing target the permissions that the directory has in the snapshot, unless it is another directory.
    async fn restore_top(&self, run: Run, control: &Control) -> Result<(), Error> {
        if !self.is_in_place {
            return Ok(());
        }
        let States { client, older, newer } = &self.states;
        let (entry, attributes) = tokio::try_join!(client.stat(older), client.attributes(older))?;
        permissions::restore_directory(client, newer, (entry.mode, &attributes), run, control).await
    }

    /// Creates the target as the snapshot has it. A restore in place also creates the missing directories above it.
    async fn create_top(&self) -> Result<(), Error> {
        let States { client, older, newer } = &self.states;
        let missing = match self.is_in_place {
            true => client.missing_directories(newer).await?,
            false => vec![newer.clone()],
        };
        let sources = std::iter::successors(Some(older.clone()), |path| Some(path.parent_and_name()?.0));
        let pairs = Vec::from_iter(missing.iter().rev().zip(sources));
        for (path, source) in pairs.into_iter().rev() {
            let (entry, mut wanted) = tokio::try_join!(client.stat(&source), client.attributes(&source))?;
            // A new bucket must not get the settings of another one.
            wanted.extended.retain(|(name, _)| !name.starts_with("s3."));
            let directory = DirOptions::default().mode(entry.mode);
            let mut options = ChangeOptions::default();
            options.attributes.changes = attribute_changes(wanted, &Attributes::default());
            client.at(Ino::ROOT).create_dir(path, directory, options).await?;
        }
        Ok(())
    }

    /// Plans the entries of the next pending directory, and adds its subdirectories to `pending`.
    async fn plan_next(&self, pending: &mut Pending) -> Result<Option<Plan>, Error> {
        let Some((below, exists)) = pending.pop() else {
            return Ok(None);
        };
        let mut plan = Plan::default();
        let each = |old: Option<Entry>, new: Option<Entry>, is_same: bool| {
            let Some(name) = old.as_ref().or(new.as_ref()).map(|entry| name_of(&below, entry)) else {
                return;
            };
            if old.as_ref().is_some_and(Entry::is_directory) {
                pending.push((name.clone(), new.as_ref().is_some_and(Entry::is_directory)));
            }
            let difference = (!is_same).then(|| (Difference::Content, "changed".to_owned()));
            let nodes = (old.map(Into::into), new.map(Into::into));
            plan.add(&self.policy, name, nodes, Ok(difference));
        };
        self.states.names(&below, exists, each).await?;
        Ok(Some(plan))
    }
}

impl RestoreReport {
    fn count(&mut self, step: &Step, result: Result<(), Error>, meter: &Meter) {
        if let Err(error) = result {
            return self.outcome.failures.push((step.name.clone(), error));
        }
        self.outcome.succeeded += 1;
        match step.act {
            Act::Clear | Act::Remove => self.trashed += 1,
            Act::Make => self.directories += 1,
            Act::Copy | Act::Link | Act::Special | Act::HardLink => {
                self.files += 1;
                self.trashed += u64::from(step.found.is_some());
            }
            Act::Touch => {}
        }
        if !step.node.is_directory() && !matches!(step.act, Act::Clear | Act::Remove) {
            meter.advance(step.node.length);
        }
    }
}

/// Reads both versions of an existing entry, and warns if `step` may give someone access to it.
async fn check_access(states: &States, step: &Step, control: &Control) -> Result<(), Error> {
    if step.found.is_none() || step.node.target().is_some() || !matches!(step.act, Act::Copy | Act::Touch) {
        return Ok(());
    }
    let from = remote_below(&states.older, &step.name)?;
    let to = remote_below(&states.newer, &step.name)?;
    match tokio::try_join!(states.client.attributes(&to), states.client.attributes(&from)) {
        Ok((present, wanted)) => warn_of_access(step, &to, &present, &wanted, control),
        Err(error) if error.is_not_found() => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Warns if `step` gives the existing entry at `path` more permissions, or another owner or group.
fn warn_of_access(step: &Step, path: &FsPath, present: &Attributes, wanted: &Attributes, control: &Control) {
    if let Some(found) = step.found.as_ref().filter(|found| found.target().is_none()) {
        permissions::warn_of_access(path, (found.mode, present), (step.node.mode, wanted), control);
    }
}

async fn carry_out(states: &States, step: &Step, control: &Control) -> Result<(), Error> {
    let client = &states.client;
    let from = remote_below(&states.older, &step.name)?;
    let to = remote_below(&states.newer, &step.name)?;
    let creates = matches!(step.act, Act::Copy | Act::Link);
    if creates && step.found.is_some() {
        check_access(states, step, control).await?;
        // The present content exists nowhere else. If the command is killed after this, the next run finds the file
        // missing.
        client.move_to_trash(&to).await?;
    }
    let expected = match step.act {
        Act::Clear | Act::Remove => return change_remote(client, &to, step, false, LinkOptions::default()).await,
        Act::Make | Act::Link | Act::Special | Act::HardLink => {
            change_remote(client, &to, step, false, LinkOptions::default()).await?;
            step.node.clone()
        }
        Act::Copy => {
            let options = CopyOptions::default().keep_time(true);
            client.copy(std::slice::from_ref(&from), &to, options).await?.into()
        }
        Act::Touch => step.found.as_ref().unwrap_or(&step.node).clone(),
    };
    let wanted = client.attributes(&from).await?;
    // A new file or symlink has its mode and its time already, and no other attributes.
    if creates && wanted == Attributes::default() {
        return Ok(());
    }
    let current = Current::read(client, &to, &expected).await?;
    if step.act == Act::Touch {
        warn_of_access(step, &to, &current.attributes, &wanted, control);
    }
    let is_touched = step.act == Act::Make || step.act == Act::Touch && !step.only_checks();
    let update = AttributeUpdate {
        mode: (is_touched && step.node.target().is_none()).then_some(step.node.mode),
        modified_ms: step.node.modified_ms.filter(|_| is_touched),
        changes: attribute_changes(wanted, &current.attributes),
    };
    current.update(update, None).await
}
