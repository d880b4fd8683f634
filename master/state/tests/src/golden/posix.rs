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

#[test]
#[rustfmt::skip]
fn the_trail_of_an_inode_keeps_its_bytes() {
    use gabion_protocol::keys::{Identity, Role, hex};
    let guard = gabion_protocol::permissions::Guard { mode: 0o700, owner: "u".into(), group: "g".into(), acl: Some(vec![9]) };
    let author = Author { key: Identity { role: Role::Operator, id: "r".into() }, user: Some("a".into()) };
    let last = LastPlace {
        directory: Ino(3), name: "f".into(), original: Some(Ino(9)), closed: Some(vec![(Ino(3), guard.clone())]),
        archived: Some((300, Some(author.clone()))), loss: None, linked: Vec::new(),
    };
    let former_names = vec![FormerPlace { path: path("/a"), until: 7, until_ms: 4, directory: Ino(5) }];
    let absences = vec![Absence { removed_ms: 1, returned_ms: 3, is_merged: true }];
    let (departed, copied) = (vec![(Ino(8), 5)], Some((Ino(9), 2)));
    let inode = Inode { trail: Some(Box::new(Trail { former_links: former_names.clone(), former_names, last_place: Some(last), created_ms: Some(2), absences, departed, copied })), ..inode(Body::Directory) };
    assert!(hex(&inode.encode()).contains("0101022f61070805010301660109010103c0030175016701010901d80401030172010161000001040102060101080a01090201022f61070805"));
    assert_eq!(Inode::decode(&inode.encode()), Ok(inode));
    let state = LastState { guard, place: Some((Ino(3), "f".into())) };
    assert_eq!(hex(&LastStateKey(Ino(2)).encode()), "780000000000000002");
    assert_eq!(hex(&state.encode()), "01c0030175016701010901030166");
    assert_eq!(hex(&SnapshotAuthorKey { root: Ino(2), name: "s".into() }.encode()), "79000000000000000273");
    assert_eq!(hex(&LastHolderKey { parent: Ino(2), name: "f".into() }.encode()), "7a000000000000000266");
    assert_eq!(hex(&SuccessorKey { path: path("/f"), removed: Revision(2), namesake: 1 }.encode()), "7b012f66000000000000000002");
    assert_eq!(hex(&RenamedKey { directory: Ino(2), name: path("/f"), ino: Ino(3) }.encode()), "7e00000000000000022f66000000000000000003");
    assert_eq!(hex(&TrashedNameKey::of(&path("/d/f~")).encode()), "7d66");
    assert_eq!(hex(&TrashedName { entries: 2, newest: Revision(3) }.encode()), "010203");
    let departures = vec![Departure { at: Revision(4), holder: LastHolder { ino: Ino(3), removed: None }, is_directory: true, seen: state }];
    assert_eq!(hex(&Holders { departures, dropped: Some(Revision(5)) }.encode()), "010104030001c00301750167010109010301660105");
    assert_eq!(hex(&author.encode()), "01030172010161");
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
