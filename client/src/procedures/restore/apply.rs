//! Takes the steps of a restore. Each edit names what the plan has seen, so an entry that has changed since is left alone.

use futures_util::{StreamExt as _, stream};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{EditAction, Op};

use super::comparison::{AT_ONCE, Origin, UNFINISHED, is_old, is_unfinished, known, links, special};
use super::order::turn;
use super::step::Link;
use super::{Act, Report, Restore, Step};
use crate::base::error::Context as _;
use crate::connections::masters::verbatim;
use crate::data::edit::entry;
use crate::procedures::Control;
use crate::procedures::transfer::conditional::attribute_changes;
use crate::versions::VersionChange;
use crate::{
    AttributeChange, AttributeUpdate, Attributes, ChangeOptions, Error, ErrorCode, FsPath, Ino, Metadata, Precondition,
    QuotaChange, QuotaLimits, Requirement,
};

/// Returns the conditions under which `present` is still as the plan has seen it.
fn unchanged(present: Option<&Metadata>) -> ChangeOptions {
    match present {
        None => Precondition::Absent.into(),
        Some(found) if !found.entry.is_file() => Precondition::Inode(found.entry.ino).into(),
        // The steps for its other names change the revision of a linked file.
        Some(found) if links(found) > 1 => Precondition::Version(found.version()).into(),
        Some(found) => ChangeOptions::from(Precondition::Inode(found.entry.ino)).if_unchanged(found),
    }
}

/// Returns the setting that a versioned `directory` gets only after its files, because those get their own versions and locks back.
fn last_setting(directory: &Metadata) -> Option<VersionChange> {
    let settings = directory.versioning()?;
    match settings.default_retention {
        Some(retention) => Some(VersionChange::ObjectLock(Some(retention))),
        None => settings.is_suspended.then_some(VersionChange::Suspend),
    }
}

fn own_quota(directory: &Metadata) -> Option<QuotaLimits> {
    directory.settings.as_ref()?.quota
}

/// Returns whether a new `directory` may get a setting only after its entries. That holds for a quota which they exceed, and
/// for the time of a directory whose entries leave the trash one by one.
fn needs_mark(origin: &Origin, directory: &Metadata) -> bool {
    match origin {
        Origin::Stored(_) => last_setting(directory).is_some() || own_quota(directory).is_some(),
        _ => matches!(origin, Origin::Opened(_)),
    }
}

impl Restore {
    /// Takes the steps. The trash or versions keep whatever they replace or remove. If a restore is interrupted, plan it again to do
    /// the rest.
    ///
    /// # Errors
    /// [`ErrorCode::Interrupted`], or a failure to mark the target as unfinished or finished. The errors of single entries are in
    /// the report.
    pub async fn apply(mut self, control: &Control) -> Result<Report, Error> {
        if !self.steps.is_empty() {
            Box::pin(self.mark_directories()).await?;
        }
        let mut report = Report::default();
        report.outcome.failures = std::mem::take(&mut self.conflicts);
        let mut steps = Vec::from_iter(std::mem::take(&mut self.steps).into_iter().enumerate());
        steps.sort_by_cached_key(|(index, step)| turn(*index, step));
        let length = |step: &Step| step.entry().filter(|_| step.act == Act::Copy).map(|entry| entry.length);
        let (files, bytes) = steps
            .iter()
            .filter_map(|(_, step)| length(step))
            .fold((0, 0), |sum, bytes| (sum.0 + 1, sum.1 + bytes));
        let phase = control.phase(files, bytes);
        let meter = phase.file(self.target.as_str(), bytes);
        for steps in steps.chunk_by(|one, other| turn(one.0, &one.1) == turn(other.0, &other.1)) {
            let (mut installed, mut running) = (Vec::new(), stream::FuturesUnordered::new());
            let mut waiting = steps.iter();
            loop {
                while running.len() < AT_ONCE
                    && !control.is_cancelled()
                    && !report.outcome.is_hopeless()
                    && let Some((_, step)) = waiting.next()
                {
                    running.push(self.take(step));
                }
                let Some((step, result)) = running.next().await else {
                    break;
                };
                meter.advance(length(step).unwrap_or(0));
                match result {
                    Ok(ino) => {
                        report.outcome.succeeded += u64::from(step.act != Act::Finish);
                        report.files += u64::from(step.act == Act::Copy);
                        report.directories += u64::from(matches!(step.act, Act::Make | Act::Move));
                        let tree = step.entry().filter(|_| step.brings_tree());
                        report.enclosed += tree.map_or(0, |tree| tree.children);
                        report.trashed +=
                            u64::from(matches!(step.act, Act::Remove | Act::Copy) && step.present.is_some());
                        installed.extend(ino.map(|ino| (step.path.clone(), ino)));
                    }
                    Err(error) => report.outcome.failures.push((step.path.to_string(), error)),
                }
            }
            drop(running);
            control.check()?;
            report.outcome.skipped += waiting.len() as u64;
            self.inodes.extend(installed);
        }
        if report.outcome.is_complete() {
            Box::pin(self.forget_choice()).await?;
        }
        Ok(report)
    }

    /// Takes a step, and returns it with the inode that it has put at its path.
    async fn take<'a>(&self, step: &'a Step) -> (&'a Step, Result<Option<Ino>, Error>) {
        let result = verbatim(self.change(step)).await.map_err(|error| match error.code() {
            ErrorCode::PreconditionFailed if self.extra.precondition.is_none() => {
                let message = format!("cannot restore {}: another client has changed it meanwhile", step.path);
                Error::refused(
                    ErrorCode::Conflict,
                    message,
                    "run the same command again to restore it anyway",
                )
            }
            _ => error,
        });
        (step, result)
    }

    fn inode(&self, path: &FsPath) -> Result<Ino, Error> {
        let message = || format!("{path} has not been restored");
        self.inodes
            .get(path)
            .copied()
            .ok_or_else(|| Error::new(ErrorCode::NotFound, message()))
    }

    async fn edit(&self, path: &FsPath, action: EditAction, mut options: ChangeOptions) -> Result<Option<Ino>, Error> {
        let names = self.client.at(Ino::ROOT).no_symlinks();
        let (changes, room) = (
            &mut options.attributes.changes,
            BATCH_ROWS_MAX.saturating_sub(options.requirements.len()),
        );
        let rest = changes.split_off(changes.len().min(room));
        let answer = names.send(Ino::ROOT, path, action, options).await.and_then(entry);
        let ino = answer
            .map_err(|error| Error::from(error).context(format!("cannot restore {path}")))?
            .ino;
        for changes in rest.chunks(BATCH_ROWS_MAX) {
            let mut options = ChangeOptions::from(Precondition::Inode(ino));
            options.attributes.changes = changes.to_vec();
            names.update(path, options).await?;
        }
        Ok(Some(ino))
    }

    /// Adds the changes that give an entry the times of `wanted`.
    fn set_times(&self, update: &mut AttributeUpdate, wanted: &Metadata) {
        if let Some(posix) = wanted.posix {
            let (modified, accessed) = (posix.modified, posix.accessed);
            update.modified_ms = Some(modified.ms());
            update.changes.extend(
                self.client
                    .is_upgraded()
                    .then_some(AttributeChange::Times { modified, accessed }),
            );
        }
    }

    async fn change(&self, step: &Step) -> Result<Option<Ino>, Error> {
        let (client, path, present) = (&self.client, &step.path, step.present.as_deref());
        if let Origin::Version(source, _) = &step.origin {
            let (names, action) = (
                client.at(Ino::ROOT).no_symlinks(),
                EditAction::Revive { source: source.clone() },
            );
            let answer = names.send(Ino::ROOT, path, action, ChangeOptions::default()).await;
            return answer
                .map(|_| None)
                .context(|| format!("cannot restore the versions of {path}"));
        }
        let mut options = unchanged(present);
        if let Some((parent, _)) = path.parent_and_name() {
            let (depth, directory) = (parent.names().count() as u32, self.inode(&parent)?);
            options.requirements.push(Requirement::Ancestor { depth, directory });
        }
        options.no_symlinks = true;
        if matches!(step.act, Act::Move | Act::Change) && client.is_upgraded() {
            options.attributes.changes.push(AttributeChange::Undoable);
        }
        if matches!(step.act, Act::Make | Act::Move) && self.is_in_place && client.is_upgraded() {
            options.attributes.changes.push(AttributeChange::InPlace);
        }
        if let (Act::Make | Act::Copy, Some(marks)) = (step.act, self.marks.get(path)) {
            options.attributes.changes.extend_from_slice(marks);
        }
        let wanted = match (step.act, step.wanted.as_deref(), present, &step.origin) {
            (Act::Move, _, Some(moved), Origin::Stored(from)) => {
                options.precondition = Some(Precondition::Absent);
                options.requirements.push(Requirement::Inode(moved.entry.ino));
                let (from_base, from, replace) = (Ino::ROOT, from.clone(), false);
                let action = EditAction::Rename {
                    from_base,
                    from,
                    replace,
                };
                return self.edit(path, action, options).await;
            }
            (Act::Finish, Some(wanted), ..) => return self.finish(step, wanted).await.map(|()| None),
            (_, Some(wanted), ..) => wanted,
            (_, None, Some(tree), _) if tree.entry.is_directory() => {
                return client.move_all_to_trash(path).await.map(|_| None);
            }
            (_, None, ..) => return client.at(Ino::ROOT).move_to_trash(path, options).await.map(|()| None),
        };
        let hard_link = |file| self.edit(path, EditAction::HardLink { file }, options.clone());
        match &step.link {
            Some(Link::Restored(other)) => {
                let file = self.inode(other)?;
                // The masters link the original themselves, and take its copy out of the trash.
                if !matches!(step.origin, Origin::Trash(_, Some(original)) if self.is_in_place && original.ino == file)
                {
                    return hard_link(file).await;
                }
            }
            Some(Link::Live(file)) => match hard_link(*file).await {
                Err(error)
                    if matches!(
                        error.code(),
                        ErrorCode::NotFound | ErrorCode::WrongRole | ErrorCode::Versioned
                    ) => {}
                linked => return linked,
            },
            None => {}
        }
        self.describe(step, wanted, &mut options);
        self.install(step, wanted, options).await
    }

    /// Adds the changes that give the entry of `step` the permissions, the attributes and the times of `wanted`.
    fn describe(&self, step: &Step, wanted: &Metadata, options: &mut ChangeOptions) {
        let is_moved = matches!(step.origin, Origin::Trash(..));
        let (update, none) = (&mut options.attributes, Attributes::default());
        if !is_moved || step.original.is_some() {
            let before = if is_moved {
                step.original.as_deref()
            } else {
                step.present.as_deref().filter(|_| step.act == Act::Change)
            };
            update.mode = wanted.entry.target().is_none().then_some(wanted.entry.mode);
            update.changes.extend(attribute_changes(
                wanted.attributes.clone(),
                before.map_or(&none, |found| &found.attributes),
            ));
        }
        if !is_moved && !wanted.entry.is_directory() {
            self.set_times(update, wanted);
        }
        // A directory gets its time before its entries too. The masters keep that while they put those back.
        let takes_time =
            is_moved && wanted.entry.children == 0 || !is_moved && !matches!(step.origin, Origin::Stored(_));
        if step.act == Act::Make && takes_time && self.client.is_upgraded() {
            self.set_times(update, wanted);
            update.modified_ms = None;
        }
        if step.path == self.target {
            let extra = self.extra.clone();
            (update.mode, update.modified_ms) = (
                extra.attributes.mode.or(update.mode),
                extra.attributes.modified_ms.or(update.modified_ms),
            );
            update.changes.retain(|change| {
                extra.attributes.modified_ms.is_none() || !matches!(change, AttributeChange::Times { .. })
            });
            update.changes.extend(extra.attributes.changes);
            options.requirements.extend(extra.requirements);
            options.precondition = extra.precondition.or(options.precondition);
        }
    }

    /// Puts `wanted` at the path of `step`.
    async fn install(&self, step: &Step, wanted: &Metadata, mut options: ChangeOptions) -> Result<Option<Ino>, Error> {
        let (client, path, present) = (&self.client, &step.path, step.present.as_deref());
        let action = match (&step.origin, wanted.entry.target()) {
            _ if step.act == Act::Change => EditAction::Update,
            (Origin::Trash(what, _), _) => {
                // The masters of the previous release know only a restore without options, which replaces nothing either.
                if !client.is_upgraded() && step.original.is_none() {
                    let (what, to) = (what.clone(), Some(path.clone()));
                    let answer = client.state.masters.command(Op::Restore { what, to }).await;
                    return Ok(Some(answer.and_then(entry)?.ino));
                }
                EditAction::Restore {
                    what: what.clone(),
                    ino: wanted.entry.ino,
                    replace: present.is_some(),
                }
            }
            (_, Some(target)) if present.is_none() => EditAction::Symlink {
                target: target.to_owned(),
            },
            (_, Some(target)) => EditAction::Link {
                target: target.to_owned(),
                replace: true,
                parents: false,
                modified_ms: None,
            },
            (Origin::Stored(stored), None) if self.keeps_inode => {
                options.attributes.changes.push(AttributeChange::KeepInode);
                let sources = vec![stored.clone()];
                EditAction::Compose { sources }
            }
            (Origin::Stored(stored), None) if wanted.entry.is_file() => {
                // Only a snapshot and an old version are sure to stay as the plan has seen them.
                let is_fixed = stored.is_in_snapshot() || is_old(wanted) || wanted.entry.length == 0;
                let copy = match is_fixed {
                    true => client.compose(std::slice::from_ref(stored), path, options).await?,
                    false => client.copy_version(stored, wanted, path, options).await?,
                };
                return Ok(Some(copy.entry.ino));
            }
            (_, None) if let Some(kind) = special(wanted) => EditAction::CreateSpecial {
                kind,
                mode: wanted.entry.mode.into(),
            },
            (origin, None) => {
                let changes = &mut options.attributes.changes;
                if *origin != Origin::Unknown && client.is_upgraded() {
                    changes.push(AttributeChange::Restores(wanted.entry.ino));
                }
                if let (Origin::Stored(stored), Some(_)) = (origin, &wanted.settings) {
                    changes.extend(
                        client
                            .is_upgraded()
                            .then(|| AttributeChange::SettingsOf(stored.clone())),
                    );
                }
                if *origin == Origin::Described && wanted.settings.is_some() && self.is_in_place && client.is_upgraded()
                {
                    changes.push(AttributeChange::SettingsOfInode(wanted.entry.ino));
                }
                if let Some(settings) = wanted.versioning() {
                    changes.push(VersionChange::Enable.into());
                    changes.extend(settings.has_object_lock.then(|| VersionChange::ObjectLock(None).into()));
                }
                if needs_mark(origin, wanted) {
                    let (name, value) = (UNFINISHED.to_owned(), Vec::new());
                    changes.push(AttributeChange::Set { name, value });
                }
                EditAction::Mkdir {
                    parents: false,
                    mode: wanted.entry.mode.into(),
                }
            }
        };
        self.edit(path, action, options).await
    }

    /// Gives a directory the time of `old`, and those settings that would have hindered its entries.
    async fn finish(&self, step: &Step, old: &Metadata) -> Result<(), Error> {
        let (client, path) = (&self.client, &step.path);
        let is_new = step.present.is_none() && !matches!(step.origin, Origin::Trash(..));
        let mut options = ChangeOptions::from(Precondition::Inode(self.inode(path)?));
        let unfinished = step.present.as_deref().filter(|present| is_unfinished(present));
        let name = UNFINISHED.to_owned();
        if let Origin::Opened(what) = &step.origin {
            if is_new || unfinished.is_some() {
                self.set_times(&mut options.attributes, old);
                options.attributes.modified_ms = None;
                options.attributes.changes.push(AttributeChange::Remove { name });
            }
            let action = EditAction::Restore {
                what: what.clone(),
                ino: old.entry.ino,
                replace: true,
            };
            return match self.edit(path, action, options).await {
                // The directory stays in the trash with the entries whose paths are taken.
                Err(error) if error.code() == ErrorCode::Exists => Ok(()),
                emptied => emptied.map(drop),
            };
        }
        self.set_times(&mut options.attributes, old);
        // A plain entry shows when the directory was created or touched, and a diff compares that.
        match &step.origin {
            Origin::Stored(stored) => options.attributes.modified_ms = Some(client.stat(stored).await?.modified_ms),
            _ if client.is_upgraded() => options.attributes.modified_ms = None,
            _ => {}
        }
        let now = client.at(Ino::ROOT).no_symlinks().update(path, options).await?;
        let is_due = is_new || self.is_in_place && unfinished.is_some();
        // Somebody may have chosen another retention or quota since an interruption.
        if let (true, Some(change), Some(now)) = (is_due, last_setting(old), now.versioning())
            && now.default_retention.is_none()
        {
            client.at(Ino::ROOT).update(path, ChangeOptions::from(change)).await?;
        }
        let lacks_quota = is_new || unfinished.is_some_and(|present| own_quota(present).is_none());
        if let Some(quota) = own_quota(old).filter(|_| lacks_quota)
            && client.quota(path).await?.own.limits != quota
        {
            client.set_quota(path, QuotaChange::Set(quota)).await?;
        }
        if unfinished.is_some() || is_new && needs_mark(&step.origin, old) {
            let mut options = ChangeOptions::default();
            options.attributes.changes.push(AttributeChange::Remove { name });
            // A directory that could not be versioned has no mark.
            known(client.at(Ino::ROOT).update(path, options).await)?;
        }
        Ok(())
    }
}
