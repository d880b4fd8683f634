//! Commands that may follow no symlink. None of them may change anything where a symlink leads.

use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{AttributeChange, CommandFields, CopyFiles};

use super::links::link;
use crate::*;
use gabion_state::{LEVEL_KNOWN, Sender};

/// `/a/directory` and `/a/file` are symlinks to `/b` and `/b/f`, and `/a/dangling` leads to the free name `/b/new`.
fn machine(level: u32) -> (Machine, Client) {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level }).0.unwrap();
    let mut client = Client::new(&machine, 1);
    for file in ["/b/f", "/a/own", "/a/removed"] {
        client.put(&mut machine, file, 1);
    }
    let links = [("/b", "/a/directory"), ("../b/f", "/a/file"), ("/b/new", "/a/dangling")];
    for op in links.map(|(target, at)| link(target, at)) {
        client.run(&mut machine, op).unwrap();
    }
    client.run(&mut machine, discard("/a/removed")).unwrap();
    (machine, client)
}

fn run(machine: &mut Machine, client: &mut Client, op: ClientCommand) -> Result<Outcome, Refusal> {
    let request = client.command(op).client_request().unwrap().clone();
    let (role, id) = (Role::Operator, "root".to_owned());
    let sender = Sender {
        key: Identity { role, id },
        user: None,
    };
    let fields = CommandFields::default().no_symlinks(true);
    machine
        .apply(&Command::Client {
            sender,
            request,
            fields,
        })
        .0
}

#[test]
fn a_logged_command_with_an_unknown_field_is_never_decoded() {
    let machine = Machine::new();
    let command = Client::new(&machine, 1).command(mkdir("/a"));
    let (role, id) = (Role::Operator, "root".to_owned());
    let command = Command::Client {
        sender: Sender {
            key: Identity { role, id },
            user: None,
        },
        request: command.client_request().unwrap().clone(),
        fields: CommandFields::default().no_symlinks(true),
    };
    let mut bytes = command.encode();
    assert_eq!(Command::decode(&bytes), Ok(command));
    // The tag is followed by the length of the value, and the value.
    let tag = bytes.len() - 3;
    for unknown in [101, 102] {
        bytes[tag] = unknown;
        assert!(Command::decode(&bytes).is_err(), "tag {unknown}");
    }
}

fn replacing() -> UploadOptions {
    UploadOptions {
        replace: true,
        ..options()
    }
}

#[rustfmt::skip]
fn changes(at: &str) -> Vec<ClientCommand> {
    let owner = AttributeChange::Owner { owner: Some("ann".to_owned()), group: None };
    let copy = CopyFiles { sources: vec![path("/a/own")], to: path(at), replace: true, parents: true, keep_time: false };
    vec![
        ClientCommand::Mkdir { path: path(at), parents: true, mode: 0o755 },
        ClientCommand::CreateFile { path: path(at), options: replacing() },
        ClientCommand::SetAttributes { path: path(at), mode: Some(0o777), modified_ms: Some(9) },
        ClientCommand::ChangeAttributes { path: path(at), change: owner.into() },
        ClientCommand::Copy(copy),
        link("x", at),
        remove(at, true),
        discard(at),
        restore("/a/removed", Some(at)),
        rename("/a/own", at, true),
    ]
}

/// Returns everything that can be seen of `/b`.
fn other_team(machine: &Machine) -> String {
    let seen = ["/b", "/b/f", "/b/new"].map(|at| {
        let entry = read::follow(&machine.rows, &path(at)).ok();
        (entry, read_attributes(&machine.rows, &path(at)).ok())
    });
    format!("{seen:?}")
}

#[test]
fn no_command_reaches_through_a_symlink() {
    let places = [
        "/a/directory/f",
        "/a/directory/new",
        "/a/directory/new/x",
        "/a/directory",
        "/a/file",
        "/a/dangling",
    ];
    for (number, at) in places.into_iter().enumerate() {
        let mut would_reach = 0;
        for op in changes(at) {
            let (mut machine, mut client) = machine(LEVEL_KNOWN);
            let before = other_team(&machine);
            let outcome = run(&mut machine, &mut client, op.clone());
            assert_eq!(other_team(&machine), before, "{op:?}");
            assert!(
                number > 2 || matches!(outcome, Err(Refusal::Symlink { .. })),
                "{op:?}: {outcome:?}"
            );
            machine.check();
            let (mut machine, mut client) = self::machine(LEVEL_KNOWN);
            let _ = client.run(&mut machine, op);
            would_reach += usize::from(other_team(&machine) != before);
        }
        assert!(would_reach > 0, "ordinary commands change /b through {at}");
    }
}

#[test]
fn a_file_replaces_the_symlink_in_its_place() {
    let (mut machine, mut client) = machine(LEVEL_KNOWN);
    let (at, options) = (path("/a/file"), replacing());
    let create = ClientCommand::CreateFile {
        path: at.clone(),
        options,
    };
    let created = entry(run(&mut machine, &mut client, create));
    assert_eq!(read::follow(&machine.rows, &at).unwrap(), (at, created));
}

#[test]
fn a_symlink_that_appears_during_an_upload_is_not_followed() {
    let (mut machine, mut client) = machine(LEVEL_KNOWN);
    let before = other_team(&machine);
    let upload = client.open(&mut machine, "/a/later/new", 0);
    client.run(&mut machine, link("/b", "/a/later")).unwrap();
    let outcome = run(&mut machine, &mut client, upload.commit(Vec::new()));
    assert!(matches!(outcome, Err(Refusal::Symlink { .. })), "{outcome:?}");
    assert_eq!(other_team(&machine), before);
}
