//! Restores the chosen versions, a page of the listing at a time.

use std::collections::BTreeSet;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use gabion_protocol::messages::master::TrashEntry;
use gabion_protocol::text::printable;

use super::selection::{Choice, Selection};
use super::{RestoreOptions, RestoreReport, unversioned};
use crate::api::namespace::file_by_file::setting;
use crate::connections::masters::verbatim;
use crate::procedures::permissions::{self, Run, unknown_directory_warning};
use crate::procedures::snapshot::{holds_same, resolve};
use crate::procedures::transfer::Act;
use crate::procedures::tree::lookup::{find_or_nothing, is_absent};
use crate::procedures::tree::place::remote_below;
use crate::procedures::{Control, Event};
use crate::versions::{VersionId, Versioning};
use crate::{
    AttributeFilter, ChangeOptions, Client, Error, ErrorCode, FsPath, Ino, KeptIn, KeyQuery, Metadata, TrashRef,
};

/// Files that are processed at the same time: each takes a few round trips to the masters.
const AT_ONCE: usize = 64;

/// A restore that is ready to start.
#[derive(Debug)]
pub struct Restore {
    client: Client,
    source: FsPath,
    target: FsPath,
    at_ms: i64,
    deletes: bool,
    is_suspended: bool,
}

/// The change of one file in the target.
struct Step {
    key: String,
    path: FsPath,
    /// What to bring back; `None` if the file is to be removed.
    wanted: Option<Wanted>,
    /// What is at the path now.
    found: Option<Metadata>,
}

enum Wanted {
    /// A version, and the path at which it is stored.
    Version(FsPath, Box<Metadata>),
    Trashed(TrashRef),
}

/// How far a restore has come.
struct Progress {
    run: Run,
    selection: Selection,
    /// The query for the next page; `None` after the last one.
    query: Option<KeyQuery>,
    /// The directories above the last file that was restored. Keys are sorted, so no other one comes up again.
    directories: BTreeSet<String>,
    report: RestoreReport,
}

/// Prepares to restore the files below `directory`, which need not exist any more, as they were at `at_ms` milliseconds since 1970.
///
/// # Errors
/// [`ErrorCode::InvalidArgument`] if [`RestoreOptions::to`] lies inside `directory` or above it, or is combined with
/// [`RestoreOptions::delete`]; also if `directory` is not versioned, or if nothing would keep the files that the restore replaces; otherwise as [`Client::list_versions`].
pub async fn plan_restore(
    client: &Client,
    directory: &FsPath,
    at_ms: i64,
    options: &RestoreOptions,
) -> Result<Restore, Error> {
    let source = resolve(client, directory).await?;
    let target = resolve(client, options.to.as_ref().unwrap_or(directory)).await?;
    if source != target && (options.delete || source.holds(&target) || target.holds(&source)) {
        return Err(Error::refused(
            ErrorCode::InvalidArgument,
            format!("cannot restore {source} to {target}"),
            "choose a directory that is neither inside the tree nor above it, and omit --delete",
        ));
    }
    let Some(settings) = versioning(client, &source).await? else {
        return Err(Error::refused(
            ErrorCode::InvalidArgument,
            format!("cannot restore {source}: it is not in a versioned directory that this key can read"),
            "enable versioning with `gabion versions enable`",
        ));
    };
    if versioning(client, &target)
        .await?
        .is_some_and(|settings| settings.is_suspended)
    {
        let keep_ms = client.trash_summary().await?.keep_ms;
        if keep_ms == 0 {
            return Err(Error::refused(
                ErrorCode::InvalidArgument,
                format!(
                    "cannot restore {source}: neither versions nor the trash would keep the files that this replaces"
                ),
                "enable versioning with `gabion versions enable`",
            ));
        }
    }
    client
        .list_versions(
            &source,
            KeyQuery {
                limit: 1,
                ..KeyQuery::default()
            },
        )
        .await?;
    Ok(Restore {
        client: client.without_symlinks(),
        source,
        target,
        at_ms,
        deletes: options.delete,
        is_suspended: settings.is_suspended,
    })
}

/// Returns the settings of the versioned directory at or above `path`, which has no symlinks and need not exist.
async fn versioning(client: &Client, path: &FsPath) -> Result<Option<Versioning>, Error> {
    let mut next = Some(path.clone());
    while let Some(path) = next {
        match client
            .at(Ino::ROOT)
            .stat(&path, AttributeFilter::None.and_versions())
            .await
        {
            Ok(found) if found.versioning().is_some() => return Ok(found.versioning()),
            Err(error) if !is_absent(&error) => return Err(error),
            Ok(_) | Err(_) => next = path.parent_and_name().map(|(above, _)| above),
        }
    }
    Ok(None)
}

impl Restore {
    /// Calls `each` with [`Act::Copy`] or [`Act::Remove`] and the relative path of every file that [`Self::apply`] would change. It
    /// gives the same warnings about existing entries, and changes nothing.
    ///
    /// # Errors
    /// The first error of `each`, or of reading the versions.
    pub async fn preview<E: From<Error>>(
        &self,
        control: &Control,
        mut each: impl FnMut(Act, &str) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut progress = self.start(Run::Preview, control);
        while let Some(steps) = control.until_cancelled(self.plan_page(&mut progress, control)).await? {
            for step in &steps {
                if step.wanted.is_some() {
                    self.restore_directories(&step.key, &mut progress, control).await?;
                }
                each(if step.wanted.is_some() { Act::Copy } else { Act::Remove }, &step.key)?;
            }
        }
        for (key, found) in control.until_cancelled(self.missing_unversioned()).await? {
            if !found.entry.is_directory() {
                each(Act::Copy, &key)?;
            }
        }
        Ok(progress.report.outcome.into_result()?)
    }

    /// Restores the files with their owners and permissions, and the directories above them. What a file replaces becomes an old
    /// version, or goes to the trash. If a restore is interrupted, run it again to do the rest.
    ///
    /// An [`Event::Warning`] names each existing entry that gets more permissions or another owner or group, and each directory whose
    /// former permissions are not known.
    ///
    /// # Errors
    /// [`ErrorCode::Interrupted`], or the error of listing the versions. Errors of single files are in the report.
    pub async fn apply(self, control: &Control) -> Result<RestoreReport, Error> {
        let mut progress = self.start(Run::Apply, control);
        while let Some(steps) = control.until_cancelled(self.plan_page(&mut progress, control)).await? {
            // Removals come first, because a newer file may have the name of a directory.
            let (removals, copies): (Vec<_>, Vec<_>) = steps.into_iter().partition(|step| step.wanted.is_none());
            self.carry_out(removals, &mut progress.report, control).await?;
            let mut ready = Vec::new();
            for step in copies {
                match control
                    .until_cancelled(self.restore_directories(&step.key, &mut progress, control))
                    .await
                {
                    Ok(()) => ready.push(step),
                    Err(error) if error.concerns_all() || control.is_cancelled() => return Err(error),
                    Err(error) => progress.report.outcome.failures.push((step.key, error)),
                }
            }
            self.carry_out(ready, &mut progress.report, control).await?;
        }
        if !progress.report.outcome.is_hopeless() {
            control
                .until_cancelled(self.restore_unversioned(&mut progress.report))
                .await?;
        }
        Ok(progress.report)
    }

    /// Brings back the empty directories and the symlinks, which have no versions. Only a restore in place takes entries out of the trash.
    async fn restore_unversioned(&self, report: &mut RestoreReport) -> Result<(), Error> {
        let (client, paths) = (&self.client, (&self.source, &self.target));
        match client.recreate_empty_directories(paths, self.at_ms, self.at_ms).await {
            Ok(count) => report.directories += count,
            Err(error) => report.outcome.failures.push((String::new(), error)),
        }
        for (key, found) in self.missing_unversioned().await? {
            match client.restore(&TrashRef::Ino(found.id.ino), None).await {
                Ok(entry) if entry.is_directory() => report.directories += 1,
                Ok(_) => report.files += 1,
                Err(error) if is_absent(&error) || error.code() == ErrorCode::Exists => {}
                Err(error) => report.outcome.failures.push((key, error)),
            }
        }
        Ok(())
    }

    /// Returns the entries of the trash that [`Self::restore_unversioned`] needs, each with its relative path.
    async fn missing_unversioned(&self) -> Result<Vec<(String, TrashEntry)>, Error> {
        let mut missing = Vec::new();
        if self.source == self.target {
            for found in unversioned::entries(&self.client, &self.source, self.at_ms).await? {
                if find_or_nothing(&self.client, &found.path).await?.is_none() {
                    let key = Vec::from_iter(found.path.names().skip(self.source.names().count())).join("/");
                    missing.push((key, found));
                }
            }
        }
        Ok(missing)
    }

    fn start(&self, run: Run, control: &Control) -> Progress {
        if self.is_suspended {
            let warning =
                "versioning is suspended, so a file that has been overwritten may have no version of that time";
            control.emit(Event::Warning(warning));
        }
        Progress {
            run,
            selection: Selection::new(self.at_ms, self.is_suspended),
            query: Some(KeyQuery::default()),
            directories: BTreeSet::new(),
            report: RestoreReport::default(),
        }
    }

    /// Returns the steps for the next page of the listing, or `None` at its end.
    async fn plan_page(&self, progress: &mut Progress, control: &Control) -> Result<Option<Vec<Step>>, Error> {
        let Some(query) = progress.query.take().filter(|_| !progress.report.outcome.is_hopeless()) else {
            return Ok(None);
        };
        let page = self.client.list_versions(&self.source, query.clone()).await?;
        let choices = progress.selection.add(page.versions, page.next.is_none());
        progress.query = page.next.map(|after| KeyQuery {
            after: Some(after),
            ..query
        });
        let plan = |choice: Choice| -> BoxFuture<'_, _> {
            Box::pin(async move { (self.plan_file(&choice, control).await, choice.key) })
        };
        let mut planned = futures_util::stream::iter(choices).map(plan).buffered(AT_ONCE).boxed();
        let mut steps = Vec::new();
        while let Some((step, key)) = planned.next().await {
            match step {
                Ok(step) => steps.extend(step),
                Err(error) if error.concerns_all() => return Err(error),
                Err(error) => progress.report.outcome.failures.push((key, error)),
            }
        }
        Ok(Some(steps))
    }

    /// Returns the step for one key, unless the target is right already.
    async fn plan_file(&self, choice: &Choice, control: &Control) -> Result<Option<Step>, Error> {
        let Choice { key, then, now, .. } = choice;
        let (source, path) = (remote_below(&self.source, key)?, remote_below(&self.target, key)?);
        let mut trashed = match choice.was_suspended {
            true => unversioned::file(&self.client, &source, self.at_ms, choice.modified_ms).await?,
            false => None,
        };
        if trashed.take_if(|_| source != path).is_some() {
            let warning =
                format!("only the trash has {source} as it was at that time; use `gabion trash restore --to`");
            control.emit(Event::Warning(&printable(&warning)));
        }
        if trashed.is_none() && choice.is_guess {
            let warning =
                format!("{source} was stored after that time, but counts as older because of its modification time");
            control.emit(Event::Warning(&printable(&warning)));
        }
        if trashed.is_none() && (then == now && source == path || then.is_none() && !self.deletes) {
            return Ok(None);
        }
        let names = self.client.at(Ino::ROOT).no_symlinks();
        let found = match names.stat(&path, AttributeFilter::All.and_versions()).await {
            Err(error) if is_absent(&error) => None,
            found => Some(found?),
        };
        if !self.deletes
            && found
                .as_ref()
                .is_some_and(|found| found.entry.is_directory() && found.entry.children > 0)
        {
            let message = format!("cannot restore {path}: a newer directory is in the way");
            return Err(Error::refused(
                ErrorCode::IsDirectory,
                message,
                "rename that directory, or use --delete",
            ));
        }
        let wanted = match then.filter(|_| trashed.is_none()) {
            Some(id) => Some(names.find_version(&source, Some(id), AttributeFilter::All).await?),
            None => None,
        };
        if let (Some((stored, wanted)), Some(found)) = (&wanted, found.as_ref().filter(|found| found.entry.is_file())) {
            let described = |file: &Metadata| {
                (
                    file.entry.mode,
                    file.entry.modified_ms,
                    setting(file.attributes.clone()),
                )
            };
            if described(wanted) == described(found)
                && holds_same(&self.client, (stored, &path), "", (&wanted.entry, &found.entry)).await?
            {
                return Ok(None);
            }
            let [present, former] = [found, wanted].map(|file| (file.entry.mode, &file.attributes));
            permissions::warn_of_access(&path, present, former, control);
        }
        let version = wanted.map(|(stored, version)| Wanted::Version(stored, Box::new(version)));
        Ok(Some(Step {
            key: key.clone(),
            path,
            wanted: trashed.map(Wanted::Trashed).or(version),
            found,
        }))
    }

    /// Restores the directories above `key`, from the top of the tree down, unless that has been done.
    async fn restore_directories(&self, key: &str, progress: &mut Progress, control: &Control) -> Result<(), Error> {
        let above = Vec::from_iter([""].into_iter().chain(key.match_indices('/').map(|(at, _)| &key[..at])));
        progress.directories.retain(|done| above.contains(&done.as_str()));
        for below in above {
            if !progress.directories.contains(below) {
                self.restore_directory(below, progress, control).await?;
                progress.directories.insert(below.to_owned());
            }
        }
        Ok(())
    }

    async fn restore_directory(&self, below: &str, progress: &mut Progress, control: &Control) -> Result<(), Error> {
        let (client, path) = (&self.client, remote_below(&self.target, below)?);
        let warn = |path: &FsPath| control.emit(Event::Warning(&unknown_directory_warning(path)));
        let source = remote_below(&self.source, below)?;
        let former = client.former_directory(&source, KeptIn::Versions, self.at_ms).await?;
        match (find_or_nothing(client, &path).await?, &former) {
            // Another directory that the user has chosen as the target keeps its permissions.
            (Some(found), _) if found.is_directory() && path == self.target && path != self.source => return Ok(()),
            (Some(found), Some(former)) if found.is_directory() => {
                let wanted = (former.entry.mode, &former.attributes);
                return permissions::restore_directory(client, &path, wanted, progress.run, control).await;
            }
            (Some(found), None) if found.is_directory() => return Ok(()),
            _ if progress.run == Run::Preview => return Ok(()),
            (Some(_), _) => {
                client.move_to_trash(&path).await?;
                progress.report.trashed += 1;
            }
            (None, _) => {}
        }
        if let Some((above, _)) = path.parent_and_name().filter(|_| path == self.source) {
            client
                .recreate_directories(&above, KeptIn::Versions, self.at_ms)
                .await?
                .iter()
                .for_each(warn);
        }
        if client.create_dir_like(&path, former.as_ref()).await? {
            progress.report.directories += 1;
            if former.is_none() {
                warn(&path);
            }
        }
        Ok(())
    }

    async fn carry_out(&self, steps: Vec<Step>, report: &mut RestoreReport, control: &Control) -> Result<(), Error> {
        let change = |step: Step| -> BoxFuture<'_, _> {
            Box::pin(async move { (verbatim(self.change_file(&step)).await, step) })
        };
        let mut running = futures_util::stream::iter(steps)
            .map(change)
            .buffer_unordered(AT_ONCE)
            .boxed();
        while let Some((result, step)) = running.next().await {
            match result {
                Ok(()) => {
                    report.outcome.succeeded += 1;
                    report.files += u64::from(step.wanted.is_some());
                    report.trashed += u64::from(step.found.is_some());
                }
                Err(error) => report.outcome.failures.push((step.key, error)),
            }
            if report.outcome.is_hopeless() || control.is_cancelled() {
                break;
            }
        }
        control.check()
    }

    async fn change_file(
        &self,
        Step {
            path, wanted, found, ..
        }: &Step,
    ) -> Result<(), Error> {
        // Only a version with an id of its own is sure to survive its replacement.
        let survives = |found: &Metadata| found.version_info().is_some_and(|info| info.id() != VersionId::Null);
        let is_replaced = matches!(wanted, Some(Wanted::Version(..)));
        if found.as_ref().is_some_and(|found| !is_replaced || !survives(found)) {
            self.client.move_all_to_trash(path).await?;
        }
        let (stored, version) = match wanted {
            Some(Wanted::Version(stored, version)) => (stored, version),
            Some(Wanted::Trashed(file)) => return self.client.restore(file, None).await.map(drop),
            None => return Ok(()),
        };
        let mut options = ChangeOptions::default();
        options.attributes.changes = setting(version.attributes.clone());
        options.attributes.modified_ms = Some(version.entry.modified_ms);
        // An old version never changes, so its copy needs no check.
        match version.version_info().is_some_and(|info| info.is_old) {
            true => self.client.compose(std::slice::from_ref(stored), path, options).await,
            false => self.client.copy_version(stored, version, path, options).await,
        }
        .map(drop)
    }
}
