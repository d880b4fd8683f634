//! Plain commands: the forms in which releases up to 0.4.0 change the namespace without an [`Edit`].
//!
//! They are the hidden variants of [`Op`]. The masters log them as they arrive, and answer them with `Response::Entry` in place of
//! `Response::Metadata`. This release sends one only during an upgrade, in place of an action that the previous release lacks.

use crate::ids::Ino;
use crate::messages::master::{ChangeOptions, CopyFiles, Edit, EditAction, LinkChange, Op};

/// Returns `edit` as a command that masters of the previous release understand. If there is no such command, the edit stays as it
/// is, and the masters refuse it.
#[must_use]
pub fn downgrade(mut edit: Edit) -> Op {
    if let EditAction::Copy {
        sources,
        replace: true,
        parents: true,
        keep_time: false,
    } = edit.action
    {
        edit.action = EditAction::Compose { sources };
    }
    plain(edit.clone()).unwrap_or_else(|| Op::Edit(Box::new(edit)))
}

/// Returns the plain command that does everything that an edit with a new action asks for.
fn plain(
    Edit {
        base,
        path,
        action,
        mut options,
    }: Edit,
) -> Option<Op> {
    let update = &mut options.attributes;
    let op = match action {
        EditAction::RemoveAll => Op::Remove { path, recursive: true },
        EditAction::Trash { recursive } => Op::MoveToTrash { path, recursive },
        EditAction::Copy {
            sources,
            replace,
            parents,
            keep_time,
        } => Op::Copy(CopyFiles {
            sources,
            to: path,
            replace,
            parents,
            keep_time,
        }),
        EditAction::Link {
            target,
            replace,
            parents,
            modified_ms,
        } => Op::Link(LinkChange::Make {
            path,
            target,
            replace,
            parents,
            modified_ms,
        }),
        EditAction::Restore {
            what, replace: false, ..
        } => Op::Restore { what, to: Some(path) },
        EditAction::UpdateTarget => match update.changes.pop() {
            Some(change) => Op::ChangeAttributes {
                path,
                change: change.into(),
            },
            None => Op::SetAttributes {
                path,
                mode: update.mode.take(),
                modified_ms: update.modified_ms.take(),
            },
        },
        _ => return None,
    };
    (base == Ino::ROOT && options == ChangeOptions::default()).then_some(op)
}

/// Returns whether `op` is a result of [`downgrade`] that may remove or replace something.
#[must_use]
pub fn may_be_audited(op: &Op) -> bool {
    matches!(
        op,
        Op::Remove { .. } | Op::MoveToTrash { .. } | Op::Copy(_) | Op::Link(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::master::{AttributeChange, Precondition};
    use crate::path::FsPath;

    fn edit(action: EditAction) -> Edit {
        let (base, path, options) = (Ino::ROOT, FsPath::parse("/a").unwrap(), ChangeOptions::default());
        Edit {
            base,
            path,
            action,
            options,
        }
    }

    #[test]
    fn a_new_action_becomes_a_plain_command() {
        let mut update = edit(EditAction::UpdateTarget);
        update.options.attributes.mode = Some(0o600);
        let (path, mode, modified_ms) = (update.path.clone(), Some(0o600), None);
        assert_eq!(
            downgrade(update),
            Op::SetAttributes {
                path: path.clone(),
                mode,
                modified_ms
            }
        );
        assert_eq!(
            downgrade(edit(EditAction::RemoveAll)),
            Op::Remove { path, recursive: true }
        );
    }

    #[test]
    fn a_downgrade_drops_nothing() {
        let mut both = edit(EditAction::UpdateTarget);
        both.options.attributes.mode = Some(0o600);
        both.options.attributes.changes.push(AttributeChange::DropPrivileges);
        let conditional = Edit {
            options: Precondition::Exists.into(),
            ..edit(EditAction::RemoveAll)
        };
        let relative = Edit {
            base: Ino(7),
            ..edit(EditAction::RemoveAll)
        };
        for kept in [both, conditional, relative, edit(EditAction::Remove)] {
            assert_eq!(downgrade(kept.clone()), Op::Edit(Box::new(kept)));
        }
    }

    #[test]
    fn a_copy_that_replaces_keeps_its_options() {
        let conditional = |action| Edit {
            options: Precondition::Absent.into(),
            ..edit(action)
        };
        let sources = vec![FsPath::root()];
        let compose = conditional(EditAction::Compose {
            sources: sources.clone(),
        });
        let copy = conditional(EditAction::Copy {
            sources,
            replace: true,
            parents: true,
            keep_time: false,
        });
        assert_eq!(downgrade(copy), Op::Edit(Box::new(compose)));
    }
}
