//! A file with names in the directories of two teams, and mutations that try to reach beyond a grant.

use gabion_protocol::messages::master::{
    AttributeFilter, Change, FileChange, FileTime, KeyQuery, Mutation, MutationTimes,
};

use super::*;
use gabion_state::unlinked::open_file;

/// Returns a cluster in which `/t/a/secret` and `/t/b/f` are one file, and `bob` has `right` on `/t/b`.
fn shared(right: Right) -> (Machine, [KeyClient; 2], Ino) {
    let mut machine = Machine::with_access_control();
    let (mut root, bob) = (KeyClient::new(&machine, "root", 1), KeyClient::new(&machine, "bob", 2));
    let file = root.put(&mut machine, "/t/a/secret");
    root.run_all(&mut machine, [mkdir("/t/b"), mkdir("/home"), link(file, "/t/b/f")]);
    machine.change_keys(grant("bob", "/t/b", right));
    machine.change_keys(grant("bob", "/home", Right::Write));
    (machine, [root, bob], file)
}

fn link(file: Ino, at: &str) -> ClientCommand {
    edit(
        (Ino::ROOT, path(at)),
        EditAction::HardLink { file },
        ChangeOptions::default(),
    )
}

fn truncate(file: Ino) -> ClientCommand {
    let what = Change::Truncate { length: 5 };
    ClientCommand::ChangeFile(FileChange {
        file,
        lease: None,
        what,
    })
}

#[test]
fn a_key_sees_a_linked_file_only_under_its_own_name() {
    let (machine, _, file) = shared(Right::Read);
    let (own, filter) = (machine.ino("/t/b"), &AttributeFilter::for_stat());
    machine.read_as("bob", |rows| {
        let budget = read::key_listing::Budget {
            names: 9,
            bytes: usize::MAX,
        };
        let mut keys = read::key_listing::list(rows, &path("/t/b"), &KeyQuery::default(), budget)
            .unwrap()
            .keys;
        for found in [
            read::metadata::stat(rows, file, &path("/"), filter).unwrap(),
            read::metadata::stat(rows, own, &path("/f"), filter).unwrap(),
            read::metadata::list(rows, &path("/t/b"), None, (9, usize::MAX), filter)
                .unwrap()
                .entries
                .remove(0),
            keys.remove(0).metadata.unwrap(),
        ] {
            assert_eq!((found.entry.name.as_str(), found.parent), ("f", Some(own)));
        }
        assert_eq!(read::absolute(rows, file, &path("/")).unwrap(), path("/t/b/f"));
        assert_eq!(open_file(rows, file).unwrap().unwrap().inode.parent.name, "f");
    });
}

#[test]
fn a_reader_cannot_link_its_way_to_writing() {
    let (mut machine, [mut root, mut bob], file) = shared(Right::Read);
    for op in [link(file, "/home/mine"), truncate(file)] {
        assert!(matches!(bob.run(&mut machine, op), Err(Refusal::Denied { .. })));
    }
    root.run_all(&mut machine, [link(file, "/home/mine")]);
    bob.run_all(&mut machine, [truncate(file)]);
}

#[test]
fn a_removed_name_gives_no_right_to_a_file_that_lives_on() {
    for removal in [
        discard("/t/b"),
        remove("/t/b", true),
        discard("/t/b/f"),
        remove_but_keep_open("/t/b/f"),
    ] {
        let (mut machine, [mut root, mut bob], file) = shared(Right::Write);
        root.run_all(&mut machine, [removal]);
        for op in [truncate(file), link(file, "/home/mine")] {
            assert_eq!(bob.run(&mut machine, op), Err(Refusal::FileGone { file }));
        }
        assert_eq!(machine.read_as("bob", |rows| open_file(rows, file).unwrap()), None);
    }
}

#[test]
fn a_file_that_is_kept_open_does_not_reveal_its_name_in_another_teams_trash() {
    let (mut machine, [mut root, mut bob], file) = shared(Right::Manage);
    root.run_all(&mut machine, [discard("/t/a")]);
    bob.run_all(&mut machine, [remove_but_keep_open("/t/b/f"), truncate(file)]);
    assert_eq!(
        machine.read_as("bob", |rows| read::stat_inode(rows, file).unwrap().name),
        "f"
    );
    root.run_all(&mut machine, [restore("/t/a", None)]);
    assert_eq!(bob.run(&mut machine, truncate(file)), Err(Refusal::FileGone { file }));
    machine.check();
}

#[test]
fn a_mutation_sets_neither_the_times_of_the_root_nor_those_of_the_audit_trail() {
    let (mut machine, [_, mut bob], _) = shared(Right::Write);
    let now = FileTime::from_ms(-77);
    let mutate = |at, action, accessed| {
        let edit = Edit {
            base: Ino::ROOT,
            path: path(at),
            action,
            options: ChangeOptions::default(),
        };
        ClientCommand::Mutate(vec![Mutation {
            edit,
            times: MutationTimes {
                now,
                modified: None,
                accessed,
            },
        }])
    };
    let touched = bob.run(&mut machine, mutate("/", EditAction::Update, Some(now)));
    assert!(matches!(touched, Err(Refusal::Denied { .. })), "{touched:?}");
    bob.run_all(&mut machine, [mutate("/t/b/f", EditAction::MoveToTrash, None)]);
    let record = machine.audit(&AuditQuery::default()).records.pop().unwrap().entry;
    assert_eq!(
        (record.action, record.path, record.time_ms),
        (AuditAction::Trash, path("/t/b/f"), 5)
    );
    assert_eq!(
        read::trashed(&machine.rows, &TrashRef::Path(path("/t/b/f")))
            .unwrap()
            .removed_ms,
        5
    );
}
