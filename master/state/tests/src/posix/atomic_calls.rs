//! Changes whose effect depends on the state that the masters find.

use gabion_protocol::limits::KEEP_OPEN_MS;
use gabion_protocol::messages::master::{
    Allocation, AttributeChange, Change, CommandFields, FileChange, Requirement, TrashRef,
};

use super::*;

/// Returns a cluster at `level` with the file `/f`, which holds `abcdef`.
fn with_file(level: u32) -> (World, Ino) {
    let mut world = World::at_level(level);
    let made = world.mutate(vec![mutation(Ino::ROOT, "/f", create_file())]).unwrap();
    let (file, write) = (made.entry.unwrap().entry.ino, world.write(0, b"abcdef"));
    world.mutate(vec![mutation(file, "/", write)]).unwrap();
    (world, file)
}

fn changing(file: Ino, change: AttributeChange) -> Mutation {
    let mut update = mutation(file, "/", EditAction::Update);
    update.edit.options.attributes.changes.push(change);
    update
}

/// Returns the command by which `client` removes or replaces `/f`, and claims it.
fn claiming(client: &mut Client, action: EditAction) -> Command {
    let mut removal = mutation(Ino::ROOT, "/f", action);
    removal.edit.options.keep_open = true;
    let command = client.command(ClientCommand::Mutate(vec![removal]));
    let (key, user) = (access::identity("root"), None);
    Command::Client {
        sender: Sender { key, user },
        request: command.client_request().unwrap().clone(),
        fields: CommandFields::default().claims(true),
    }
}

fn create_and_replace() -> [AttributeChange; 2] {
    let (name, value) = (|| "user.a".to_owned(), Vec::new);
    [
        AttributeChange::Create {
            name: name(),
            value: value(),
        },
        AttributeChange::Replace {
            name: name(),
            value: value(),
        },
    ]
}

#[test]
fn an_allocation_changes_nothing_but_what_it_names() {
    for (allocation, expected) in [
        (Allocation::Extend { length: 3 }, &b"abcdef"[..]),
        (Allocation::Extend { length: 8 }, b"abcdef\0\0"),
        (Allocation::Punch { start: 1, end: 3 }, b"a\0\0def"),
        (
            Allocation::Punch {
                start: 4,
                end: u64::MAX,
            },
            b"abcd\0\0",
        ),
        (Allocation::Punch { start: 7, end: 9 }, b"abcdef"),
        (Allocation::Punch { start: 3, end: 1 }, b"abcdef"),
    ] {
        let (mut world, file) = with_file(4);
        world
            .mutate(vec![mutation(file, "/", EditAction::Allocate(allocation))])
            .unwrap();
        assert_eq!(world.read(file, "/"), expected, "{allocation:?}");
        world.machine.check();
    }
    let (mut world, file) = with_file(4);
    let endless = EditAction::Allocate(Allocation::Extend { length: u64::MAX });
    assert_eq!(
        world.mutate(vec![mutation(file, "/", endless)]),
        Err(Refusal::FileTooLong)
    );
}

#[test]
fn an_attribute_is_created_once_and_replaced_only_then() {
    let ((mut world, file), [create, replace]) = (with_file(4), create_and_replace());
    let mut run = |change: &AttributeChange| world.mutate(vec![changing(file, change.clone())]).map(drop);
    assert_eq!(run(&replace), Err(Refusal::NoAttribute { path: path("/f") }));
    assert_eq!(run(&create), Ok(()));
    assert_eq!(run(&create), Err(Refusal::AttributeExists { path: path("/f") }));
    assert_eq!(run(&replace), Ok(()));
}

#[test]
fn dropping_privileges_keeps_the_other_bits() {
    let (mut world, file) = with_file(4);
    for (before, after) in [(0o7750, 0o1750), (0o6640, 0o2640), (0o600, 0o600)] {
        let mut chmod = mutation(file, "/", EditAction::Update);
        chmod.edit.options.attributes.mode = Some(before);
        world
            .mutate(vec![chmod, changing(file, AttributeChange::DropPrivileges)])
            .unwrap();
        assert_eq!(world.stat(file, "/").unwrap().entry.mode, after);
    }
}

#[test]
fn dropping_setgid_keeps_the_other_bits() {
    let (mut world, file) = with_file(6);
    let mut chmod = mutation(file, "/", EditAction::Update);
    chmod.edit.options.attributes.mode = Some(0o3640);
    world
        .mutate(vec![chmod, changing(file, AttributeChange::DropSetgid)])
        .unwrap();
    assert_eq!(world.stat(file, "/").unwrap().entry.mode, 0o1640);
}

#[test]
fn a_new_entry_inherits_the_group_only_from_a_setgid_directory() {
    let group = |name: &str| AttributeChange::Owner {
        owner: None,
        group: Some(name.to_owned()),
    };
    let mkdir = |mode: u32| EditAction::Mkdir {
        parents: false,
        mode: mode.into(),
    };
    for (above, expected, setgid) in [(0o755, "own", 0), (0o2755, "team", 0o2000)] {
        let mut world = World::at_level(4);
        let mut create = |at, action, changes: &[AttributeChange]| {
            let mut new = mutation(Ino::ROOT, at, action);
            new.edit.options.attributes.changes = changes.to_vec();
            let made = world.mutate(vec![new]).unwrap().entry.unwrap();
            (made.attributes.group, made.entry.mode & 0o2000)
        };
        create("/d", mkdir(above), &[group("team")]);
        for (at, action, bit) in [
            ("/d/f", create_file(), 0),
            ("/d", EditAction::CreateUnnamed { mode: 0o600.into() }, 0),
            ("/d/d", mkdir(0o700), setgid),
        ] {
            let made = create(at, action, &[group("own"), AttributeChange::InheritGroup]);
            assert_eq!(made, (expected.to_owned(), bit), "{at}");
        }
        world.machine.check();
    }
}

#[test]
fn the_trash_restores_an_open_file_as_it_was_when_it_was_removed() {
    for (level, stays_open) in [(3, false), (4, true)] {
        let (mut world, file) = with_file(level);
        let mut removal = mutation(Ino::ROOT, "/f", EditAction::MoveToTrash);
        removal.edit.options.keep_open = true;
        assert_eq!(world.mutate(vec![removal]).unwrap().is_kept_open, stays_open);
        assert_eq!(world.mutate(vec![mutation(file, "/", truncate(2))]).is_ok(), stays_open);
        world.machine.check();
        let (what, to) = (TrashRef::Path(path("/f")), None);
        world.run(ClientCommand::Restore { what, to }).unwrap();
        world.machine.tick(KEEP_OPEN_MS);
        world.machine.settle();
        assert_eq!(world.stat(file, "/").is_none(), stays_open);
        assert_eq!(world.read(Ino::ROOT, "/f"), b"abcdef");
        world.machine.check();
    }
}

#[test]
fn only_the_client_that_has_claimed_a_removed_file_can_change_it() {
    let replacement = EditAction::Rename {
        from_base: Ino::ROOT,
        from: path("/new"),
        replace: true,
    };
    for action in [EditAction::Remove, EditAction::MoveToTrash, replacement] {
        let (mut world, file) = with_file(4);
        world.mutate(vec![mutation(Ino::ROOT, "/new", create_file())]).unwrap();
        let [mut keeper, mut sibling, mut other] = [(1, 1), (1, 2), (2, 3)].map(|(process, random)| {
            let mut client = Client::new(&world.machine, 0);
            client.session = SessionId::of_client(Incarnation([process; 16]), client.session.opened, random << 60);
            client
        });
        world.machine.apply(&claiming(&mut keeper, action)).0.unwrap();
        let (lease, what) = (None, Change::Truncate { length: 1 });
        for op in [
            ClientCommand::Mutate(vec![mutation(file, "/", truncate(2))]),
            ClientCommand::Mutate(vec![mutation(file, "/", EditAction::KeepOpen)]),
            ClientCommand::Mutate(vec![changing(file, AttributeChange::DropPrivileges)]),
            ClientCommand::ChangeFile(FileChange { file, lease, what }),
        ] {
            let refused = other.run(&mut world.machine, op.clone());
            assert_eq!(refused, Err(Refusal::FileGone { file }));
            sibling.run(&mut world.machine, op).unwrap();
        }
        world.machine.check();
    }
}

#[test]
fn a_rename_or_an_exchange_can_require_the_inode_that_it_moves() {
    for action in [
        EditAction::Rename {
            from_base: Ino::ROOT,
            from: path("/f"),
            replace: true,
        },
        EditAction::Exchange {
            other_base: Ino::ROOT,
            other: path("/f"),
        },
    ] {
        let (mut world, file) = with_file(4);
        world.mutate(vec![mutation(Ino::ROOT, "/g", create_file())]).unwrap();
        let other = world.stat(Ino::ROOT, "/g").unwrap().entry.ino;
        for (required, result) in [
            (other, Err(Refusal::PreconditionFailed { found: None })),
            (file, Ok(())),
        ] {
            let mut moving = mutation(Ino::ROOT, "/g", action.clone());
            moving.edit.options.requirements.push(Requirement::Inode(required));
            assert_eq!(world.mutate(vec![moving]).map(drop), result);
            assert_eq!(world.stat(Ino::ROOT, "/g").unwrap().entry.ino, required);
        }
    }
}
