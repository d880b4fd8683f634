//! Owner, group and extended attributes.

use gabion_protocol::limits::{ATTRIBUTES_BYTES_MAX, NAME_BYTES_MAX};
use gabion_protocol::messages::master::{
    AttributeChange, AttributeFilter, Attributes, ChangeOptions, ChangeOrRequirement, Edit, EditAction, Metadata,
    QuotaChange, QuotaLimits, Requirement, TreeCopy,
};

use crate::*;
use gabion_state::key::Kind;

fn change(at: &str, change: AttributeChange) -> ClientCommand {
    ClientCommand::ChangeAttributes {
        path: path(at),
        change: change.into(),
    }
}

pub(super) fn set(at: &str, name: &str, value: &[u8]) -> ClientCommand {
    let (name, value) = (name.to_owned(), value.to_vec());
    change(at, AttributeChange::Set { name, value })
}

fn unset(at: &str, name: &str) -> ClientCommand {
    change(at, AttributeChange::Remove { name: name.to_owned() })
}

fn own(at: &str, owner: Option<&str>, group: Option<&str>) -> ClientCommand {
    let (owner, group) = (owner.map(str::to_owned), group.map(str::to_owned));
    change(at, AttributeChange::Owner { owner, group })
}

fn shown(machine: &Machine, at: &str) -> Attributes {
    read_attributes(&machine.rows, &path(at)).unwrap()
}

fn rows(machine: &Machine) -> usize {
    let of = |key: &&Vec<u8>| Kind::of(key) == Some(Kind::Attributes);
    machine.rows.0.keys().filter(of).count()
}

#[test]
fn attributes_stay_with_the_file_and_go_with_it() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    client.put(&mut machine, "/d/f", 1);
    for command in [
        own("/d/f", Some("ann"), Some("1000")),
        own("/d/f", None, Some("staff")),
        set("/d/f", "user.b", b"\0\xff"),
        set("/d/f", "user.a", b"1"),
        set("/d/f", "user.a", b"2"),
        set("/d", "kept", b"by the directory"),
    ] {
        entry(client.run(&mut machine, command));
        machine.check();
    }
    let expected = Attributes {
        owner: "ann".to_owned(),
        group: "staff".to_owned(),
        extended: vec![
            ("user.a".to_owned(), b"2".to_vec()),
            ("user.b".to_owned(), vec![0, 0xff]),
        ],
    };
    assert_eq!(shown(&machine, "/d/f"), expected);
    entry(client.run(&mut machine, rename("/d", "/e", false)));
    assert_eq!(shown(&machine, "/e/f"), expected);
    client.run(&mut machine, discard("/e")).unwrap();
    machine.check();
    entry(client.run(&mut machine, restore("/e", Some("/g"))));
    assert_eq!(shown(&machine, "/g/f"), expected);
    // A file in its place is another one.
    client.put(&mut machine, "/g/f", 1);
    assert_eq!(shown(&machine, "/g/f"), Attributes::default());
    machine.settle();
    machine.check();
    assert_eq!(rows(&machine), 1, "only the directory has some");
    client.run(&mut machine, remove("/g", true)).unwrap();
    machine.settle();
    machine.check();
    assert_eq!(rows(&machine), 0);
}

#[test]
fn what_is_empty_is_no_row_and_limits_hold() {
    let mut machine = Machine::new();
    let mut client = Client::new(&machine, 1);
    client.put(&mut machine, "/f", 1);
    entry(client.run(&mut machine, own("/f", Some("ann"), None)));
    entry(client.run(&mut machine, own("/f", Some(""), None)));
    entry(client.run(&mut machine, set("/f", "a", b"")));
    assert_eq!(rows(&machine), 1, "an empty value is a value");
    entry(client.run(&mut machine, unset("/f", "a")));
    assert_eq!(rows(&machine), 0);
    assert_eq!(client.refused(&mut machine, unset("/f", "a")), ErrorCode::NotFound);
    assert_eq!(
        client.refused(&mut machine, set("/none", "a", b"")),
        ErrorCode::NotFound
    );
    let longest = "n".repeat(NAME_BYTES_MAX);
    let all = vec![7; ATTRIBUTES_BYTES_MAX - NAME_BYTES_MAX];
    entry(client.run(&mut machine, set("/f", &longest, &all)));
    machine.check();
    assert_eq!(
        client.refused(&mut machine, set("/f", "a", b"")),
        ErrorCode::LimitExceeded
    );
    entry(client.run(&mut machine, set("/f", &longest, &all[1..])));
    entry(client.run(&mut machine, set("/f", "a", b"")));
    for name in ["", "a\0", &"n".repeat(NAME_BYTES_MAX + 1)] {
        assert_eq!(
            client.refused(&mut machine, set("/f", name, b"")),
            ErrorCode::InvalidArgument
        );
    }
    let long = "n".repeat(NAME_BYTES_MAX + 1);
    assert_eq!(
        client.refused(&mut machine, own("/f", None, Some(&long))),
        ErrorCode::InvalidArgument
    );
    machine.check();
}

/// The name is spelled out, because it is stored.
const HIDDEN: &str = "\0hidden:a";

fn raise_level(machine: &mut Machine, level: u32) {
    machine.apply(&Command::SetLevel { level }).0.unwrap();
}

fn stat(machine: &Machine, at: &str, filter: &AttributeFilter) -> Metadata {
    read::metadata::stat(&machine.rows, Ino::ROOT, &path(at), filter).unwrap()
}

fn inspect(machine: &Machine, at: &str) -> Metadata {
    stat(machine, at, &AttributeFilter::with_revision([HIDDEN]))
}

fn edit(at: &str, action: EditAction, options: ChangeOptions) -> ClientCommand {
    ClientCommand::Edit(Box::new(Edit {
        base: Ino::ROOT,
        path: path(at),
        action,
        options,
    }))
}

#[test]
fn a_stamp_is_older_than_any_name_that_has_changed_since() {
    const STAMP: &str = "\0hidden:stamp.a";
    let mut machine = Machine::new();
    raise_level(&mut machine, 4);
    let mut client = Client::new(&machine, 1);
    let file = client.put(&mut machine, "/d/f", 1).ino;
    let filter = AttributeFilter::computed(&[gabion_protocol::messages::master::Computed::PathRevisions], [STAMP]);
    let link = edit("/link", EditAction::HardLink { file }, ChangeOptions::default());
    for (commands, are_newer) in [
        (vec![set("/d/f", "a", b"1"), mkdir("/d/e")], [false, false]),
        (vec![discard("/d/f"), restore("/d/f", None)], [false, true]),
        (vec![discard("/d"), restore("/d", None)], [true, false]),
        (
            vec![rename("/d/f", "/f", false), rename("/f", "/d/f", false)],
            [false, true],
        ),
        (vec![link], [false, false]),
    ] {
        for command in [set("/d/f", STAMP, b"ignored")].into_iter().chain(commands) {
            client.run(&mut machine, command).unwrap();
        }
        let found = stat(&machine, "/d/f", &filter);
        let stamp = u64::from_be_bytes(found.attribute(STAMP).unwrap().try_into().unwrap());
        let revisions = found.path_revisions;
        assert_eq!(
            Vec::from_iter(revisions.iter().map(|revision| *revision > stamp)),
            are_newer
        );
        let page = read::metadata::list(&machine.rows, &path("/d"), Some("e"), (1, usize::MAX), &filter);
        assert_eq!(page.unwrap().entries[0].path_revisions, revisions);
    }
    machine.check();
}

#[test]
fn a_hidden_attribute_is_neither_listed_nor_copied() {
    let mut machine = Machine::new();
    raise_level(&mut machine, 3);
    let mut client = Client::new(&machine, 1);
    let file = client.put(&mut machine, "/d/f", 1).ino;
    let hide = set("/d/f", HIDDEN, &[1; ATTRIBUTES_BYTES_MAX - HIDDEN.len()]);
    assert_eq!(client.refused(&mut machine, hide.clone()), ErrorCode::InvalidArgument);

    raise_level(&mut machine, 4);
    entry(client.run(&mut machine, hide));
    let one_more = set("/d/f", "\0hidden:b", b"");
    assert_eq!(client.refused(&mut machine, one_more), ErrorCode::LimitExceeded);
    entry(client.run(&mut machine, set("/d/f", "a", b"1")));
    let ordinary = [("a".to_owned(), b"1".to_vec())];
    assert_eq!(shown(&machine, "/d/f").extended, ordinary);
    assert_eq!(
        stat(&machine, "/d/f", &AttributeFilter::All).attributes.extended,
        ordinary
    );

    let begin = TreeCopy::Begin {
        source: path("/d"),
        to: path("/copy"),
        parents: false,
        keep_times: true,
    };
    let Ok(Outcome::TreeCopied(progress)) = client.run(&mut machine, ClientCommand::CopyTree(begin)) else {
        panic!("the copy has not begun");
    };
    let rest = TreeCopy::GoOn {
        copy: progress.copy,
        generation: progress.generation,
        limit: 100,
    };
    // The trash gets a copy of a file that has another name.
    for command in [
        ClientCommand::CopyTree(rest),
        edit("/link", EditAction::HardLink { file }, ChangeOptions::default()),
        discard("/link"),
        restore("/link", None),
    ] {
        client.run(&mut machine, command).unwrap();
    }
    for (at, is_original) in [("/d/f", true), ("/copy/f", false), ("/link", false)] {
        assert_eq!(inspect(&machine, at).attribute(HIDDEN).is_some(), is_original, "{at}");
        assert_eq!(shown(&machine, at).extended, ordinary, "{at}");
    }
    machine.check();
}

#[test]
fn an_edit_that_requires_a_revision_fails_after_any_change() {
    let mut machine = Machine::new();
    raise_level(&mut machine, 4);
    let mut client = Client::new(&machine, 1);
    let touch = ClientCommand::SetAttributes {
        path: path("/d"),
        mode: None,
        modified_ms: Some(5),
    };
    let limit = ClientCommand::SetQuota {
        path: path("/d"),
        change: QuotaChange::Set(QuotaLimits {
            bytes: Some(1),
            ..QuotaLimits::default()
        }),
    };
    let if_unchanged = |action, found: &Metadata| edit("/d", action, ChangeOptions::default().if_unchanged(found));
    for changes in [
        vec![set("/d", "a", b"")],
        vec![set("/d", "a", b""), unset("/d", "a")],
        vec![set("/d", HIDDEN, b"")],
        vec![touch],
        vec![limit],
        vec![remove("/d", false), mkdir("/d")],
    ] {
        entry(client.run(&mut machine, mkdir("/d")));
        let before = inspect(&machine, "/d");
        for change in changes {
            client.run(&mut machine, change).unwrap();
        }
        for action in [EditAction::Update, EditAction::Remove, EditAction::MoveToTrash] {
            let refusal = client.refused(&mut machine, if_unchanged(action, &before));
            assert_eq!(refusal, ErrorCode::PreconditionFailed);
        }
        let required = Requirement::Revision(before.revision.unwrap());
        let alone = ClientCommand::ChangeAttributes {
            path: path("/d"),
            change: ChangeOrRequirement::Requirement(required),
        };
        assert_eq!(client.refused(&mut machine, alone), ErrorCode::PreconditionFailed);
        let removal = if_unchanged(EditAction::Remove, &inspect(&machine, "/d"));
        client.run(&mut machine, removal).unwrap();
    }

    // New entries do not count, and the condition is not stored.
    entry(client.run(&mut machine, mkdir("/d")));
    let before = inspect(&machine, "/d");
    entry(client.run(&mut machine, mkdir("/d/e")));
    client
        .run(&mut machine, if_unchanged(EditAction::Update, &before))
        .unwrap();
    assert_eq!(shown(&machine, "/d"), Attributes::default());
    machine.check();
}

#[test]
fn an_edit_can_require_the_directory_above_it() {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: 4 }).0.unwrap();
    let mut client = Client::new(&machine, 1);
    let create = |depth, directory| {
        let mut options = ChangeOptions::default();
        options.requirements.push(Requirement::Ancestor { depth, directory });
        edit(
            "/d/e/f",
            EditAction::Mkdir {
                parents: true,
                mode: 0o755.into(),
            },
            options,
        )
    };
    let old = entry(client.run(&mut machine, mkdir("/d"))).ino;
    client.run(&mut machine, remove("/d", false)).unwrap();
    assert_eq!(client.refused(&mut machine, create(1, old)), ErrorCode::NotFound);
    let new = entry(client.run(&mut machine, mkdir("/d"))).ino;
    for (depth, directory) in [(1, old), (0, new), (2, new), (u32::MAX, new)] {
        assert_eq!(
            client.refused(&mut machine, create(depth, directory)),
            ErrorCode::NotFound
        );
    }
    client.run(&mut machine, create(1, new)).unwrap();
}
