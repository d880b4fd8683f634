//! Changes to keys, their limits, and commands that are in flight meanwhile.

use gabion_protocol::limits::{GRANT_PATH_BYTES_MAX, GRANTS_MAX, KEY_NAME_BYTES_MAX, KEYS_PER_CHANGE_MAX};
use gabion_protocol::messages::master::{ConnectionKind, KeyUse};

use super::*;

#[test]
fn the_default_applies_only_to_client_keys_that_never_had_a_grant() {
    let mut machine = Machine::with_access_control();
    let mut step = |change| {
        machine.change_keys(change);
        machine.check();
        ["ann", "bob", "root"].map(|name| match keys::standing(&machine.rows, &identity(name)).unwrap() {
            Standing::Full => "full".to_owned(),
            Standing::Confined(rights) => rights.grants.iter().map(|grant| grant.right.to_string()).collect(),
            Standing::Revoked => "revoked".to_owned(),
        })
    };
    for (change, expected) in [
        (withdraw("ann", "/a"), ["full", "full", "full"]),
        (grant("ann", "/a", Right::Manage), ["manage", "full", "full"]),
        (grant("ann", "/a", Right::Read), ["read", "full", "full"]),
        (withdraw("ann", "/a"), ["", "full", "full"]),
        (KeyChange::Default(DefaultAccess::None), ["", "", "full"]),
        (grant("root", "/a", Right::Read), ["", "", "full"]),
        (KeyChange::Default(DefaultAccess::Full), ["", "full", "full"]),
        (KeyChange::Revoke(identity("bob")), ["", "revoked", "full"]),
        (grant("bob", "/", Right::Manage), ["", "revoked", "full"]),
    ] {
        assert_eq!(step(change.clone()), expected, "{change:?}");
    }
}

#[test]
fn a_change_that_is_repeated_or_exceeds_a_limit_changes_nothing() {
    let mut machine = Machine::with_access_control();
    let long = |number: usize| format!("/{number:0>255}").repeat(8);
    (0..GRANTS_MAX).for_each(|number| machine.change_keys(grant("many", &format!("/{number}"), Right::Read)));
    (0..GRANT_PATH_BYTES_MAX / 2048).for_each(|number| machine.change_keys(grant("long", &long(number), Right::Read)));
    let other = Identity {
        id: "other".to_owned(),
        ..identity("root")
    };
    machine.change_keys(KeyChange::Revoke(other.clone()));
    let before = machine.fork();

    let to_all = |names| KeyChange::Grant {
        names,
        path: path("/a"),
        right: Right::Read,
    };
    let (asked, limit) = (KEYS_PER_CHANGE_MAX as u64 + 1, KEYS_PER_CHANGE_MAX as u64);
    let too_many = |key: &str| Some(Refusal::TooManyGrants { key: key.to_owned() });
    let master = Identity {
        role: Role::Master,
        id: "1".to_owned(),
    };
    for (change, refusal) in [
        (grant("many", "/0", Right::Read), None),
        (KeyChange::Revoke(other.clone()), None),
        (KeyChange::Default(DefaultAccess::Full), None),
        (to_all(vec!["ann".to_owned(), "many".to_owned()]), too_many("many")),
        (grant("long", "/a", Right::Read), too_many("long")),
        (
            to_all(vec!["ann".to_owned(); asked as usize]),
            Some(Refusal::TooMany { asked, limit }),
        ),
        (grant("", "/a", Right::Read), Some(Refusal::KeyName)),
        (grant("ann@2", "/a", Right::Read), Some(Refusal::KeyName)),
        (
            grant(&"n".repeat(KEY_NAME_BYTES_MAX + 1), "/a", Right::Read),
            Some(Refusal::KeyName),
        ),
        (
            grant("ann", "/a/.snapshot", Right::Write),
            Some(Refusal::InSnapshot {
                path: path("/a/.snapshot"),
            }),
        ),
        (KeyChange::Revoke(identity("root")), Some(Refusal::NotRevocable)),
        (KeyChange::Revoke(master), Some(Refusal::NotRevocable)),
    ] {
        assert_eq!(machine.change_keys_as(identity("root"), change).err(), refusal);
    }
    let revenge = machine.change_keys_as(other.clone(), KeyChange::Revoke(identity("root")));
    assert_eq!(revenge, Err(Refusal::KeyRevoked { key: other }));
    assert!(machine.changed_since(&before).is_empty());
}

#[test]
fn a_command_that_has_run_keeps_its_reply_after_its_key_is_revoked() {
    let mut machine = Machine::with_access_control();
    let mut ann = KeyClient::new(&machine, "ann", 1);
    let command = ann.command(mkdir("/a"));
    let reply = machine.apply(&command);
    machine.change_keys(KeyChange::Revoke(identity("ann")));
    assert_eq!(machine.apply(&command), reply);
    assert_eq!(
        ann.run(&mut machine, mkdir("/b")),
        Err(Refusal::KeyRevoked { key: identity("ann") })
    );
}

#[test]
fn a_command_without_a_sender_must_be_sent_again_once_a_key_is_restricted() {
    let mut machine = Machine::with_access_control();
    let mut ann = KeyClient::new(&machine, "ann", 1);
    let plain = |command: &Command| sent_by(Sender::unknown(), command.client_request().unwrap().clone());
    let (first, second) = (ann.command(mkdir("/a")), ann.command(mkdir("/b")));
    let reply = machine.apply(&plain(&first));
    machine.change_keys(grant("bob", "/a", Right::Read));
    let before = machine.fork();
    for command in [&first, &second] {
        let refusal = machine.apply(&plain(command)).0.unwrap_err();
        assert_eq!((refusal.code(), refusal), (ErrorCode::Busy, Refusal::SenderUnknown));
    }
    assert_eq!(machine.rows, before.rows);
    assert_eq!(machine.apply(&first), reply);
    assert_eq!(entry(machine.apply(&second).0).name, "b");
}

#[test]
fn pages_of_keys_merge_those_that_were_used_with_those_that_are_restricted() {
    let mut machine = Machine::with_access_control();
    let used = |name, time_ms, level| {
        let kind = ConnectionKind {
            level,
            root: 1,
            is_encrypted: false,
        };
        (
            identity(name),
            KeyUse {
                time_ms,
                address: "h".to_owned(),
                kind,
            },
        )
    };
    let uses = vec![
        used("root", 1, 3),
        used("b", 2, 2),
        used("b", 3, 3),
        used("b", 4, 2),
        used("c", 5, 3),
    ];
    machine.apply(&Command::KeysUsed(uses)).0.unwrap();
    ["a", "b", "z"]
        .into_iter()
        .for_each(|name| machine.change_keys(grant(name, "/a", Right::Read)));
    for limit in 1..4 {
        let (mut listed, mut after) = (Vec::new(), None);
        while let page = keys::page(&machine.rows, after.as_ref(), limit).unwrap()
            && let Some(last) = page.last()
        {
            after = Some(last.identity.clone());
            listed.extend(page.iter().map(|key| {
                let times: Vec<_> = key.uses.iter().map(|used| used.time_ms).collect();
                format!("{} {} {times:?}", key.identity.id, key.grants.is_some())
            }));
        }
        assert_eq!(
            listed,
            [
                "a true []",
                "b true [4, 3]",
                "c false [5]",
                "z true []",
                "root false [1]"
            ]
        );
    }
}
