//! Edits, and the rows that came with them. The bytes of each action are frozen with the messages.

use gabion_protocol::messages::master::{Edit, EditAction, Metadata, Precondition};

use super::*;

pub(super) fn refusals() -> [Refusal; 4] {
    let found = Some(FileVersion {
        ino: Ino(300),
        generation: 2,
    });
    [
        Refusal::PreconditionFailed { found },
        Refusal::Ranges,
        Refusal::Symlink { path: path("/a") },
        Refusal::RangeNotShared,
    ]
}

pub(super) fn all(golden: &mut Golden) {
    let changed = Inode {
        changed_ms: Some(300),
        ..inode(Body::File(CONTENT))
    };
    golden.row("inode.changed", &InodeKey(Ino(2)), &changed);
    let total = Total {
        files: 1,
        reserved_entries: 7,
        modified_ms: Some(300),
        ..Total::default()
    };
    golden.row("total.modified", &TotalKey(Ino(2)), &total);
    golden.row(
        "kept_open",
        &KeptOpenKey(Ino(2)),
        &KeptOpen {
            until: StateTime(300),
            claimed_by: None,
        },
    );
    golden.row(
        "kept_open.claimed",
        &KeptOpenKey(Ino(2)),
        &KeptOpen {
            until: StateTime(300),
            claimed_by: Some(7),
        },
    );
    let edit = Edit {
        base: Ino(300),
        path: path("/a"),
        action: EditAction::Remove,
        options: Precondition::Exists.into(),
    };
    golden.client("edit", ClientCommand::Edit(Box::new(edit)));
    let metadata = Metadata {
        generation: 3,
        changed_ms: 300,
        parent: Some(Ino::ROOT),
        ..Metadata::new(read::entry(&MemoryRows::default(), "f", Ino(2), &changed).unwrap())
    };
    golden.reply("metadata", Ok(Outcome::Metadata(Box::new(metadata))));
    for (name, refusal) in ["PreconditionFailed", "Ranges", "Symlink", "RangeNotShared"]
        .into_iter()
        .zip(refusals())
    {
        golden.reply(&format!("refused.{name}"), Err(refusal));
    }
}
