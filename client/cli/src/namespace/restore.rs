//! `gabion snapshot restore`, `gabion trash restore` and `gabion versions restore`. Each chooses a source for the library's restore.

use gabion_client::procedures::history;
use gabion_client::procedures::restore::{self, Act, Choice, Options, Removals, Report, Source};
use gabion_client::terminal::{Failure, Output, Tally, text, time};
use gabion_client::{Error, FsPath, Ino, TrashRef};

use crate::args::history::versions;
use crate::args::{Restoring, SnapshotRestore, TrashRestore};
use crate::context::Context;
use crate::each::{each, finish};

pub(crate) async fn from_snapshot(context: &Context, restore: SnapshotRestore) -> Result<(), Failure> {
    let (path, name) = (restore.of.directory.clone(), restore.of.name.clone());
    let options = Options::default().to(restore.to).delete(restore.delete);
    let label = format!(" from {}", text::printable(&restore.of.to_string()));
    run(
        context,
        &Source::Snapshot { path, name },
        options,
        &restore.restoring,
        &label,
    )
    .await
}

pub(crate) async fn from_versions(context: &Context, restore: versions::Restore) -> Result<(), Failure> {
    let (path, id) = (restore.path, restore.version);
    let (source, label) = match (restore.at, id) {
        (Some(at_ms), _) => (
            Source::Versions { path, at_ms },
            format!(" as of {}", time::local(at_ms)),
        ),
        (None, Some(version)) => (Source::Version { path, id }, format!(" from version {version}")),
        (None, None) => (Source::Version { path, id }, " from its previous version".to_owned()),
    };
    let options = Options::default()
        .to(restore.to)
        .delete(restore.delete)
        .force(restore.force);
    run(context, &source, options, &restore.restoring, &label).await
}

pub(crate) async fn from_trash(context: &Context, restore: TrashRestore) -> Result<(), Failure> {
    if restore.to.is_some() && restore.what.len() > 1 {
        return Err(Failure::usage(
            "--to can only be used to restore a single entry",
            "restore the entries one at a time, each with its own --to",
        ));
    }
    let which = restore.at.map_or(
        if restore.all { Removals::All } else { Removals::Last },
        Removals::Since,
    );
    let mut tally = Tally::default();
    each(&restore.what, &mut tally, async |what| {
        let source = match what {
            TrashRef::Path(path) if restore.recursive => Source::Removals {
                path: path.clone(),
                which,
            },
            TrashRef::Ino(ino) if restore.recursive => {
                let path = path_of(context, *ino).await?;
                Source::Removals {
                    path,
                    which: Removals::With(*ino),
                }
            }
            TrashRef::Through { path, ino } if restore.recursive => Source::Removals {
                path: path.clone(),
                which: Removals::With(*ino),
            },
            _ => Source::Trash(what.clone()),
        };
        let options = Options::default()
            .force(restore.force)
            .parents(restore.parents || restore.recursive);
        let options = options.to(destination(context, what, &restore).await?);
        run(context, &source, options, &restore.restoring, "").await
    })
    .await;
    finish(tally, "path", "restored")
}

/// Returns the path of the entry `ino` of the trash. An interrupted restore may have brought back that directory already.
async fn path_of(context: &Context, ino: Ino) -> Result<FsPath, Error> {
    match context.client.trash_entry(&TrashRef::Ino(ino)).await {
        Err(error) if error.is_not_found() => {
            let report = context.client.at(ino).quota(&FsPath::root()).await;
            report.ok().map(|report| report.path).ok_or(error)
        }
        found => found.map(|entry| entry.path),
    }
}

/// Returns the path that `--to` means for `what`. An existing directory gets a single entry under its old name.
async fn destination(context: &Context, what: &TrashRef, restore: &TrashRestore) -> Result<Option<FsPath>, Failure> {
    let Some(to) = &restore.to else { return Ok(None) };
    if restore.recursive || !context.find(to).await?.is_some_and(|there| there.is_directory()) {
        return Ok(Some(to.clone()));
    }
    let path = match what {
        TrashRef::Path(path) => path.clone(),
        _ => context.client.trash_entry(what).await?.path,
    };
    Ok(Some(to.join(path.name().unwrap_or_default()).map_err(Error::from)?))
}

async fn run(
    context: &Context,
    source: &Source,
    options: Options,
    how: &Restoring,
    label: &str,
) -> Result<(), Failure> {
    let options = options.permissions(match (how.old_permissions, how.keep_owner) {
        (true, _) => Choice::Old,
        (false, true) => Choice::KeepOwner,
        (false, false) => Choice::Narrow,
    });
    let control = context.control();
    let plan = restore::plan(&context.client, source, &options, &control).await?;
    let target = plan.target().clone();
    if how.dry_run {
        let mut output = Output::stdout();
        for step in plan.steps() {
            let word = match step.act {
                Act::Move => "move",
                Act::Remove => "remove",
                Act::Make => "make",
                Act::Copy => "copy",
                _ => "change",
            };
            // The paths inside the target are relative to it.
            let inside = step
                .path
                .as_str()
                .strip_prefix(target.as_str())
                .filter(|rest| rest.starts_with('/'));
            output.line(&format!(
                "{word} {}",
                text::printable(inside.unwrap_or(step.path.as_str()))
            ))?;
        }
        output.flush()?;
        let mut outcome = gabion_client::procedures::Outcome::default();
        (outcome.succeeded, outcome.failures) = (plan.steps().count() as u64, plan.conflicts().to_vec());
        return finish(outcome.into(), "entry", "restored");
    }
    // The last operation in the trash may be somebody else's, so the command that undoes this one names its time.
    let began_ms = match plan.changes_present() && context.client.is_upgraded() {
        true => Some(context.client.leader_time_ms().await?),
        false => None,
    };
    let Report {
        outcome,
        files,
        directories,
        enclosed,
        trashed,
        ..
    } = Box::pin(plan.apply(&control)).await?;
    if outcome.succeeded > 0 || outcome.is_complete() {
        let fate = match Box::pin(super::versions::versioned_directory(context, &target)).await {
            Ok(Some((_, settings))) if settings.is_suspended => "moved to the trash or kept as old versions",
            Ok(Some(_)) => "replaced or removed (see `gabion versions list`)",
            Ok(None) | Err(_) => "moved to the trash",
        };
        context.say(&format!(
            "restored {}{label}: {} recovered, {} {fate}",
            text::printable(target.as_str()),
            text::count(files + directories + enclosed, "entry"),
            text::count(trashed, "entry"),
        ));
        if let Some(began) = began_ms.map(time::Moment) {
            context.say(&format!(
                "to bring back what this has replaced, run: gabion trash restore -r --force --old-permissions --at {began} {}",
                history::word(target.as_str())
            ));
        }
    }
    finish(outcome.into(), "entry", "restored")
}
