//! The user that commands name for the audit trail, the trash and versions, and the commands that need one.

use gabion_protocol::limits::AUDIT_USER_BYTES_MAX;
use gabion_protocol::messages::master::{Actor, Change, Edit, EditAction, Op, Precondition, WriteBack};
use gabion_protocol::previous;
use gabion_protocol::text::cut;

tokio::task_local! {
    static USER: String;
    static ACTORS: Vec<Actor>;
}

/// Runs `work`, and names `user` in the audit records of everything that it removes, renames, restores or replaces. A program
/// that serves several users with one key calls this for each of their requests.
///
/// The masters cannot verify the name, so it grants nothing, and the audit trail shows it as a claim. A name is cut to 128
/// bytes. It does not apply to tasks that `work` spawns.
///
/// ```no_run
/// # async fn example(client: gabion_client::Client, path: gabion_client::FsPath) -> Result<(), gabion_client::Error> {
/// gabion_client::on_behalf_of("ann", client.move_to_trash(&path)).await?;
/// # Ok(()) }
/// ```
pub fn on_behalf_of<F: Future>(user: &str, work: F) -> impl Future<Output = F::Output> + use<F> {
    USER.scope(cut(user, AUDIT_USER_BYTES_MAX).to_owned(), work)
}

/// Runs `work`, whose commands name the local program behind each of their mutations. The last one also stands for all further ones.
pub fn for_actors<F: Future>(actors: Vec<Actor>, work: F) -> impl Future<Output = F::Output> {
    ACTORS.scope(actors, work)
}

/// Returns the user that the current task acts for.
pub(super) fn user() -> Option<String> {
    USER.try_with(String::clone).ok()
}

/// Returns the programs that the current task acts for.
pub(super) fn actors() -> Vec<Actor> {
    ACTORS.try_with(Vec::clone).unwrap_or_default()
}

/// Returns whether `op` may remove, rename, restore, replace or truncate something.
pub(super) fn may_destroy(op: &Op) -> bool {
    match op {
        Op::Restore { .. }
        | Op::EmptyTrash { .. }
        | Op::RemoveSnapshot { .. }
        | Op::WriteBack(WriteBack::Store { .. }) => true,
        Op::ChangeFile(change) => matches!(change.what, Change::Truncate { length: 0 }),
        _ => op.edits().any(edit_may_be_audited) || previous::commands::may_be_audited(op),
    }
}

/// Returns whether `op` changes a file in place, or links it. The version that this may leave names its author.
pub(super) fn changes_content(op: &Op) -> bool {
    use EditAction::{Allocate, HardLink, Share, Write};
    match op {
        Op::ChangeFile(change) => matches!(
            change.what,
            Change::Splice { .. } | Change::Truncate { .. } | Change::AppendShared { .. }
        ),
        _ => op
            .edits()
            .any(|edit| matches!(edit.action, Allocate(_) | HardLink { .. } | Share(_) | Write(_))),
    }
}

fn edit_may_be_audited(edit: &Edit) -> bool {
    let may_exist = edit.options.precondition != Some(Precondition::Absent);
    match &edit.action {
        EditAction::Remove
        | EditAction::RemoveAll
        | EditAction::MoveToTrash
        | EditAction::Trash { .. }
        | EditAction::Rename { .. }
        | EditAction::Exchange { .. }
        | EditAction::Restore { .. }
        | EditAction::Version(_) => true,
        EditAction::CreateFile { options, .. } => options.replace && may_exist,
        EditAction::Copy { replace, .. } | EditAction::Link { replace, .. } => *replace && may_exist,
        EditAction::Write(write) => write.length.is_some(),
        // Only the upload knows whether its commit replaces a file.
        EditAction::Commit { .. } | EditAction::Compose { .. } | EditAction::CopyRange(_) => may_exist,
        EditAction::Update => edit
            .options
            .attributes
            .changes
            .contains(&crate::AttributeChange::Undoable),
        EditAction::UpdateTarget
        | EditAction::Revive { .. }
        | EditAction::Mkdir { .. }
        | EditAction::Symlink { .. }
        | EditAction::KeepOpen
        | EditAction::Release
        | EditAction::HardLink { .. }
        | EditAction::CreateSpecial { .. }
        | EditAction::CreateUnnamed { .. }
        | EditAction::Share(_)
        | EditAction::Allocate(_) => false,
    }
}
