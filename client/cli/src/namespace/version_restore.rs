//! `gabion versions restore`: brings back one version, or a tree as it was at a given time.

use gabion_client::procedures::parts::unknown_directory_warning;
use gabion_client::procedures::transfer::Act;
use gabion_client::procedures::versions::{RestoreOptions, plan_restore};
use gabion_client::terminal::{Failure, Output, text, time};
use gabion_client::versions::{VersionId, VersionInfo, existed_since_ms};
use gabion_client::{AttributeFilter, ChangeOptions, ErrorCode, FsPath, Ino, KeptIn, Metadata, Precondition};
use gabion_protocol::output::note;
use gabion_protocol::permissions::Permissions;

use super::versions::{newest_version, versioned_directory};
use crate::args::history::versions::Restore;
use crate::context::{Context, is_absent};
use crate::each::finish;

pub(super) async fn run(context: &Context, restore: Restore) -> Result<(), Failure> {
    let path = &restore.path;
    let id = match (restore.version, restore.at) {
        (Some(id), _) => id,
        (None, Some(at_ms)) => {
            let existed = |version: &VersionInfo| version.number == 0 || version.created_ms <= at_ms;
            match newest_version(context, path, existed)
                .await?
                .filter(|version| !version.is_marker)
            {
                Some(version) => version.id(),
                None => return Box::pin(restore_tree(context, &restore, at_ms)).await,
            }
        }
        (None, None) => {
            let previous = newest_version(context, path, |version| version.is_old && !version.is_marker).await?;
            let message = format!("cannot restore {path}: no file at this path has an old version");
            let help = "list the versions with `gabion versions list`; to restore a directory, add --at TIME";
            previous
                .ok_or_else(|| Failure::code(ErrorCode::NotFound, message, help))?
                .id()
        }
    };
    if restore.dry_run {
        let mut output = Output::stdout();
        output.line(&format!("copy {}", text::printable(path.as_str())))?;
        return output.flush();
    }
    restore_file(context, &restore, id).await
}

async fn restore_file(context: &Context, Restore { path, to, .. }: &Restore, id: VersionId) -> Result<(), Failure> {
    let client = &context.client;
    // The library would create these too, but could not warn.
    if let Some((above, _)) = path.parent_and_name().filter(|_| to.is_none()) {
        let (_, found) = client
            .at(Ino::ROOT)
            .find_version(path, Some(id), AttributeFilter::All)
            .await?;
        if !found.version_info().is_some_and(|version| version.is_marker) {
            for directory in client
                .recreate_directories(&above, KeptIn::Versions, existed_since_ms(&found))
                .await?
            {
                note(format_args!("warning: {}", unknown_directory_warning(&directory)));
            }
        }
    }
    let options = ChangeOptions {
        precondition: to.is_some().then_some(Precondition::Absent),
        ..ChangeOptions::default()
    };
    let to = to.as_ref().unwrap_or(path);
    let replaced = match options.precondition {
        None => Box::pin(make_room(context, path, id)).await?,
        Some(_) => None,
    };
    let restored = client.restore_version(path, id, to, options).await.map_err(|error| {
        Failure::from(error).advise(ErrorCode::PreconditionFailed, "choose a path that does not exist")
    })?;
    context.say(&format!(
        "restored version {id} to {} ({})",
        text::printable(to.as_str()),
        text::size(restored.entry.length)
    ));
    if let Some(replaced) = replaced {
        warn_of_access(context, to, &replaced).await?;
    }
    Ok(())
}

/// Returns the file that a restore of the version `id` replaces, and moves it to the trash if no version would keep it.
async fn make_room(context: &Context, path: &FsPath, id: VersionId) -> Result<Option<Metadata>, Failure> {
    let names = context.client.at(Ino::ROOT);
    // A restore that cannot begin must not remove anything.
    let (_, wanted) = names.find_version(path, Some(id), AttributeFilter::All).await?;
    let (_, newest) = names.find_version(path, None, AttributeFilter::All).await?;
    let version = newest.version_info().unwrap_or_default();
    if version.is_marker
        || wanted
            .version_info()
            .is_none_or(|wanted| wanted.is_marker || !wanted.is_old)
    {
        return Ok(None);
    }
    let directory = versioned_directory(context, path).await?;
    if version.id() == VersionId::Null && directory.is_some_and(|(_, settings)| settings.is_suspended) {
        let fate = match context.client.trash_summary().await?.keep_ms {
            0 => "is replaced permanently",
            _ => context
                .client
                .move_to_trash(path)
                .await
                .map(|_| "was moved to the trash")?,
        };
        context.say(&format!(
            "versioning is suspended, so the present content of {} {fate}",
            text::printable(path.as_str())
        ));
    }
    Ok(Some(newest))
}

/// Warns if the restored file at `path` may be open to somebody who could not use the `replaced` one.
async fn warn_of_access(context: &Context, path: &FsPath, replaced: &Metadata) -> Result<(), Failure> {
    let restored = context.client.at(Ino::ROOT).stat(path, AttributeFilter::All).await?;
    let [old, new] = [replaced, &restored].map(|file| (&file.attributes.owner, &file.attributes.group));
    if Permissions::of(&restored).may_widen(&Permissions::of(replaced)) || old != new {
        note(format_args!(
            "warning: restoring {} may reopen access to it: it has the version's owner, group, ACL and mode {:03o} again",
            text::printable(path.as_str()),
            restored.entry.mode
        ));
    }
    Ok(())
}

async fn restore_tree(context: &Context, restore: &Restore, at_ms: i64) -> Result<(), Failure> {
    let (path, time, control) = (&restore.path, time::local(at_ms), context.control());
    let options = RestoreOptions::default().to(restore.to.clone()).delete(restore.delete);
    let plan = match plan_restore(&context.client, path, at_ms, &options).await {
        Err(error) if is_absent(&error) => {
            let message = format!("cannot restore {path}: nothing was there at {time}");
            return Err(Failure::code(
                ErrorCode::NotFound,
                message,
                "list the versions with `gabion versions list`",
            ));
        }
        plan => plan?,
    };
    if restore.dry_run {
        let mut output = Output::stdout();
        let show = |act, name: &str| {
            let word = if act == Act::Remove { "remove" } else { "copy" };
            output.line(&format!("{word} /{}", text::printable(name)))
        };
        plan.preview(&control, show).await?;
        return output.flush();
    }
    let report = plan.apply(&control).await?;
    context.say(&format!(
        "restored {} as of {time}: {} and {} recovered, {} replaced or removed",
        text::printable(restore.to.as_ref().unwrap_or(path).as_str()),
        text::count(report.files, "file"),
        text::count(report.directories, "directory"),
        text::count(report.trashed, "entry"),
    ));
    finish(report.outcome.into(), "file", "restored")
}
