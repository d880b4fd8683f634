//! Hard links, special files, exact times and mutations. The bytes of each action are frozen with the messages.

use gabion_protocol::messages::master::{
    ChangeOptions, Edit, EditAction, FileTime, Mutated, Mutation, MutationTimes, SpecialFile,
};

use super::*;

pub(super) fn refusals() -> [Refusal; 3] {
    [
        Refusal::TooManyNames,
        Refusal::SpecialFile { file: Ino(300) },
        Refusal::NotMutation,
    ]
}

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    let now = FileTime::new(300, 7);
    let posix = PosixFields {
        other_names: vec![Parent { ino: Ino(9), name: "g".to_owned(), since: Revision(3) }],
        was_linked: true, special: Some(SpecialFile::Socket), accessed: Some(now), modified_nanos: 1, changed_nanos: 2,
    };
    let linked = Inode { changed_ms: Some(300), posix, ..inode(Body::File(Content { holes: 9, ..CONTENT })) };
    golden.row("inode.posix", &InodeKey(Ino(2)), &linked);
    let placed = Inode { placed: Some(StateTime(300)), born: Some(StateTime(2)), ..inode(Body::Directory) };
    golden.line("value.inode.placed", &placed.encode());
    assert_eq!(Inode::decode(&placed.encode()), Ok(placed));
    let total = Total { directories: 3, modified_ms: Some(300), modified_nanos: 7, counted_subdirectories: Some(2), ..Total::default() };
    golden.row("total.posix", &TotalKey(Ino(2)), &total);
    let edit = Edit { base: Ino(300), path: path("/a"), action: EditAction::Remove, options: ChangeOptions::default() };
    golden.client("mutate", ClientCommand::Mutate(vec![Mutation { edit, times: MutationTimes { now, modified: None, accessed: Some(now) } }]));
    golden.reply("mutated", Ok(Outcome::Mutated(Box::new(Mutated { is_kept_open: true, shared_bytes: 6, ..Mutated::default() }))));
    for (name, refusal) in ["TooManyNames", "SpecialFile", "NotMutation"].into_iter().zip(refusals()) {
        golden.reply(&format!("refused.{name}"), Err(refusal));
    }
    golden.reply("refused.AttributeExists", Err(Refusal::AttributeExists { path: path("/a") }));
}
