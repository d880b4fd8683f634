//! Every command, sent by every kind of key, with its target named in every way.

use gabion_protocol::messages::master::{HolderCommand, TreeCopy};

use super::sample_commands::{OtherEnd, Target, aimed_at};
use super::*;

/// Creates everything that the samples name while `ann` is not yet restricted. Returns each way to name the target.
#[rustfmt::skip]
fn targets(machine: &mut Machine, ann: &mut KeyClient) -> Vec<(&'static str, Target)> {
    let [file, trashed, kept_open, ..] =
        ["/t/a/d/f", "/t/a/d/gone", "/t/a/d/open", "/home/d/f", "/home/gone"].map(|at| ann.put(machine, at));
    ann.run_all(machine, [
        discard("/t/a/d/gone"), discard("/home/gone"), remove_but_keep_open("/t/a/d/open"), snapshot("/t/a/d"),
        symlink("/home/absolute", "/t/a/d"), symlink("/home/relative", "d/../../t/a/d"),
    ]);
    let opened = ann.run(machine, ClientCommand::Holder(HolderCommand::Open { description: String::new() }));
    let Ok(Outcome::Holder(holder)) = opened else { panic!("{opened:?}") };
    ann.run_all(machine, [ClientCommand::Holder(HolderCommand::Join(holder))]);
    let begin_copy = TreeCopy::Begin { source: path("/home/d"), to: path("/t/a/d/copy"), parents: false, keep_times: true };
    let [upload, copy, own_upload, pool] =
        [open("/t/a/d/upload", 1), ClientCommand::CopyTree(begin_copy), open("/home/upload", 0), open_pool()]
            .map(|op| ann.begin(machine, op));
    let removal = read::trashed(&machine.rows, &TrashRef::Ino(trashed)).unwrap().id;
    let by_path = |directory: &str| {
        let below = |name| path(directory).join(name).unwrap();
        Target {
            file: below("f"), free: below("new"), directory: path(directory),
            file_from: (Ino::ROOT, below("f")), free_from: (Ino::ROOT, below("new")),
            ino: file, trash: (removal, TrashRef::Path(below("gone"))), upload, copy,
            other: OtherEnd {
                file: path("/home/d/f"), free: path("/home/new"), directory: path("/home/d"),
                trash: TrashRef::Path(path("/home/gone")), upload: own_upload, pool,
            },
        }
    };
    let by_inode = |ino, base, below| Target {
        file_from: (base, path(below)), free_from: (machine.ino("/t/a/d"), path("/new")),
        ino, trash: (removal, TrashRef::Ino(trashed)), ..by_path("/t/a/d")
    };
    vec![
        ("path", by_path("/t/a/d")),
        ("absolute symlink", by_path("/home/absolute")),
        ("relative symlink", by_path("/home/relative")),
        ("snapshot", by_path("/t/a/d/.snapshot/s")),
        ("inode", by_inode(file, file, "/")),
        ("inode of an ancestor", by_inode(file, machine.ino("/t"), "/a/d/f")),
        ("entry of the trash", by_inode(trashed, trashed, "/")),
        ("file that is kept open", by_inode(kept_open, kept_open, "/")),
    ]
}

/// Returns whether `result` is one of the answers that a key gets for want of a right.
fn is_denial(holder: Holder, result: &Result<Outcome, Refusal>) -> bool {
    match result {
        Err(Refusal::KeyRevoked { .. }) => holder == Holder::Revoked,
        _ if holder == Holder::Revoked => false,
        Err(Refusal::Denied { .. } | Refusal::NoGrant { .. }) | Ok(Outcome::Removed { files: 0, .. }) => true,
        Err(Refusal::FileGone { .. } | Refusal::NotInTrash { .. }) => holder >= Holder::Foreign,
        Ok(_) | Err(_) => false,
    }
}

#[test]
fn a_command_works_as_for_a_full_key_or_is_denied_and_changes_nothing() {
    let mut machine = Machine::with_access_control();
    let mut ann = KeyClient::new(&machine, "ann", 1);
    let targets = targets(&mut machine, &mut ann);
    let restricted = Holder::ALL.map(|holder| {
        let mut machine = machine.fork();
        holder
            .changes("ann")
            .into_iter()
            .for_each(|change| machine.change_keys(change));
        // Answers contain revisions, which must not depend on the number of changes.
        machine.index = 1000;
        (holder, machine)
    });
    for (naming, target) in targets {
        for (needs, op) in aimed_at(&machine, &target, &ChangeOptions::default()) {
            let command = ann.command(op.clone());
            let full = restricted[0].1.fork().apply(&command).0;
            assert!(
                full.is_ok() || naming != "path",
                "the sample does not work: {op:?}: {full:?}"
            );
            for (holder, before) in &restricted {
                let mut after = before.fork();
                let result = after.apply(&command).0;
                let case = format!("{holder:?} key, by {naming}: {op:?}: {result:?}");
                if holder.has(needs) {
                    assert_eq!(result, full, "{case}");
                    continue;
                }
                assert!(
                    is_denial(*holder, &result) || (result.is_err() && full.is_err()),
                    "{case}"
                );
                assert!(after.changed_since(before).is_empty(), "{case}");
                let reveals_target = naming.ends_with("symlink") && format!("{result:?}").contains("/t/a/d/f");
                assert!(
                    *holder < Holder::Foreign || !reveals_target || format!("{op:?}").contains("/t/a"),
                    "{case}"
                );
            }
        }
    }
}

/// During an upgrade, clients send a plain command in place of an action that the previous release lacks.
#[test]
#[rustfmt::skip]
fn an_edit_changes_the_same_rows_as_its_plain_command() {
    use gabion_protocol::messages::master::{AttributeChange, AttributeUpdate};
    let mut machine = Machine::with_access_control();
    let mut ann = KeyClient::new(&machine, "ann", 1);
    ann.put(&mut machine, "/d/f");
    let setuid = ClientCommand::SetAttributes { path: path("/d/f"), mode: Some(0o4755), modified_ms: None };
    ann.run_all(&mut machine, [setuid, symlink("/link", "/d/f")]);
    let (none, sources) = (AttributeUpdate::default, vec![path("/d/f")]);
    let owner = AttributeChange::Owner { owner: Some("bob".to_owned()), group: None };
    let edits = [
        ("/d", EditAction::RemoveAll, none()),
        ("/d", EditAction::Trash { recursive: true }, none()),
        ("/new/copy", EditAction::Copy { sources, replace: false, parents: true, keep_time: true }, none()),
        ("/link", EditAction::Link { target: "d".to_owned(), replace: true, parents: false, modified_ms: Some(9) }, none()),
        ("/link", EditAction::UpdateTarget, AttributeUpdate { mode: Some(0o600), modified_ms: Some(9), ..none() }),
        ("/link", EditAction::UpdateTarget, AttributeUpdate { changes: vec![owner], ..none() }),
    ];
    for (at, action, attributes) in edits {
        let options = ChangeOptions { attributes, ..ChangeOptions::default() };
        let edit = Edit { base: Ino::ROOT, path: path(at), action, options };
        let plain = gabion_protocol::previous::commands::downgrade(edit.clone()).into_logged(&identity("ann"), Vec::new());
        assert_eq!(plain.edits().count(), 0, "{plain:?}");
        let (mut by_edit, mut by_plain) = (machine.fork(), machine.fork());
        ann.run(&mut by_edit, ClientCommand::Edit(Box::new(edit))).unwrap();
        ann.run(&mut by_plain, plain.clone()).unwrap();
        assert!(!by_edit.changed_since(&machine).is_empty(), "{plain:?}");
        assert!(by_edit.changed_since(&by_plain).is_empty(), "{plain:?}");
    }
}
