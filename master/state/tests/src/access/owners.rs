//! An S3 key works only while its owner does, and never returns with a name.

use gabion_protocol::hello::LEVEL_MIN;
use gabion_protocol::keys::Secret;
use gabion_protocol::messages::master::{ProviderAccount, S3Key, S3KeyChange, S3Owner, S3Scope, StoredS3Key, Verdict};
use gabion_state::access::{owners, people};

use super::s3_keys::{add, change, key_file, names, stored, withdraw_key};
use super::*;

fn person(name: &str) -> S3Owner {
    S3Owner::Person(identity(name))
}

fn put(name: &str, owner: S3Owner, replaces: Option<u64>) -> ClientCommand {
    let key = S3Key {
        scope: S3Scope::AllBuckets,
        value: Secret(Vec::new()),
        owner: Some(owner),
    };
    let name = name.to_owned();
    change("/s3", S3KeyChange::Put { name, key, replaces })
}

fn find(machine: &Machine, name: &str) -> StoredS3Key {
    let mut all = stored(machine, "/s3").0.into_iter();
    all.find(|(found, _)| found == name).unwrap().1
}

fn parent(machine: &Machine, name: &str) -> S3Owner {
    let (name, number) = (name.to_owned(), find(machine, name).number);
    S3Owner::Key { name, number }
}

fn revoke(name: &str) -> KeyChange {
    KeyChange::RevokePerson(name.to_owned())
}

fn account(subject: &str) -> ProviderAccount {
    let (issuer, subject) = ("https://id.example.net".to_owned(), subject.to_owned());
    ProviderAccount { issuer, subject }
}

fn record(machine: &mut Machine, name: &str, verdict: Verdict) {
    let (person, account) = (identity(name), account("1"));
    let command = Command::RecordVerdict {
        person,
        account,
        verdict,
    };
    machine.apply(&command).0.unwrap();
}

fn start() -> (Machine, KeyClient) {
    let mut machine = Machine::with_access_control();
    let mut root = KeyClient::new(&machine, "root", 1);
    root.run_all(&mut machine, [mkdir("/s3")]);
    (machine, root)
}

#[test]
fn a_new_key_belongs_to_its_namesake_and_to_a_client_that_makes_the_name_up() {
    let (mut machine, mut root) = start();
    machine.change_keys(grant("ann", "/s3", Right::Read));
    machine.change_keys(grant("bob", "/s3", Right::Manage));
    let mut bob = KeyClient::new(&machine, "bob", 2);
    root.run_all(&mut machine, [add("/s3", "app"), add("/s3", "eve@example.org")]);
    bob.run_all(&mut machine, [add("/s3", "ann"), add("/s3", "spare")]);
    let revision = find(&machine, "app").revision;
    bob.run_all(&mut machine, [change("/s3", s3_keys::put("app", Some(revision)))]);
    for (name, owner) in [("ann", "ann"), ("app", "app"), ("eve@example.org", "eve@example.org")] {
        assert_eq!(find(&machine, name).key.owner, Some(person(owner)));
    }
    machine.change_keys(revoke("bob"));
    machine.change_keys(revoke("eve@example.org"));
    assert_eq!(names(&machine, "/s3"), "ann app");
    machine.check();
}

#[test]
fn a_person_loses_the_keys_that_they_have_never_used() {
    let (mut machine, _) = start();
    machine.change_keys(revoke("bob"));
    for role in [Role::Client, Role::Operator] {
        let id = "bob".to_owned();
        let standing = keys::standing(&machine.rows, &Identity { role, id });
        assert_eq!(standing.unwrap(), Standing::Revoked);
    }
}

#[test]
fn a_key_that_a_client_adds_before_its_person_joins_ends_with_either() {
    let (mut machine, mut root) = start();
    root.run_all(&mut machine, [mkdir("/other")]);
    machine.change_keys(grant("gateway", "/", Right::Manage));
    let mut gateway = KeyClient::new(&machine, "gateway", 2);
    gateway.run_all(&mut machine, ["app", "bob", "eve"].map(|name| add("/s3", name)));
    let job = put("job", parent(&machine, "bob"), None);
    let chosen = put("kim", person("gateway"), None);
    gateway.run_all(&mut machine, [job, chosen, add("/other", "app")]);
    machine.change_keys(grant("bob", "/s3", Right::Read));
    let mut shown = people::credentials(&machine.rows).unwrap();
    shown.retain(|credential| credential.owner == identity("bob"));
    let shown = Vec::from_iter(shown.into_iter().filter_map(|credential| credential.name));
    assert_eq!(shown, ["bob", "job"]);

    for name in ["bob", "eve", "kim"] {
        machine.change_keys(revoke(name));
    }
    assert_eq!(names(&machine, "/s3"), "app kim");
    machine.change_keys(revoke("gateway"));
    assert_eq!(people::credentials(&machine.rows).unwrap(), []);
    machine.check();
}

#[test]
fn a_client_does_not_own_the_key_of_a_console_user_or_of_a_revoked_person() {
    let (mut machine, _) = start();
    machine.change_keys(grant("web/ann", "/s3", Right::Read));
    machine.change_keys(grant("gateway", "/s3", Right::Manage));
    let mut gateway = KeyClient::new(&machine, "gateway", 2);
    gateway.run_all(&mut machine, [add("/s3", "ann")]);
    machine.change_keys(revoke("ann"));
    assert_eq!(names(&machine, "/s3"), "");
    let refused = Err(Refusal::OwnerRevoked { owner: identity("ann") });
    assert_eq!(gateway.run(&mut machine, add("/s3", "ann")), refused);
    machine.check();
}

#[test]
fn revoking_a_person_ends_every_key_of_that_name_and_all_that_they_own() {
    let (mut machine, mut root) = start();
    for name in ["web/ann", "web/anna", "web/group:ann"] {
        machine.change_keys(grant(name, "/s3", Right::Read));
    }
    record(&mut machine, "portal/ann", Verdict::Confirmed);
    let keys = [("ann", "ann"), ("anna", "web/anna"), ("laptop", "web/ann")];
    root.run_all(&mut machine, keys.map(|(name, owner)| put(name, person(owner), None)));
    let job = put("job", parent(&machine, "laptop"), None);
    root.run_all(&mut machine, [job]);
    let holders = ["ann", "portal/ann", "web/ann"].map(identity);
    assert_eq!(people::holders(&machine.rows, "ann").unwrap(), holders.clone().into());

    machine.change_keys(revoke("ann"));
    assert_eq!(names(&machine, "/s3"), "anna");
    assert_eq!(people::credentials(&machine.rows).unwrap().len(), 1);
    for owner in holders {
        let again = put("again", S3Owner::Person(owner.clone()), None);
        assert_eq!(root.run(&mut machine, again), Err(Refusal::OwnerRevoked { owner }));
    }
    assert!(owners::is_valid(&machine.rows, &identity("web/group:ann")).unwrap());

    machine.change_keys(KeyChange::Revoke(identity("web")));
    assert_eq!(people::credentials(&machine.rows).unwrap(), []);
    machine.check();
}

#[test]
fn a_revoked_person_cannot_sign_in_for_the_first_time_through_a_group() {
    let (mut machine, _) = start();
    for name in ["ann", "web/group:lab"] {
        machine.change_keys(grant(name, "/s3", Right::Read));
    }
    machine.change_keys(revoke("ann"));
    let is_valid = |name| owners::is_valid(&machine.rows, &identity(name)).unwrap();
    assert_eq!(["web/ann", "web/bob"].map(is_valid), [false, true]);
    machine.check();
}

#[test]
fn a_revoked_person_stays_out_of_a_console_that_gets_its_first_group_later() {
    let (mut machine, _) = start();
    machine.change_keys(revoke("ann"));
    machine.change_keys(revoke("bob"));
    // She has only lost her client key.
    machine.change_keys(KeyChange::Revoke(identity("eve")));
    for name in ["web/bob", "web/group:lab"] {
        machine.change_keys(grant(name, "/s3", Right::Read));
    }
    let is_valid = |name| owners::is_valid(&machine.rows, &identity(name)).unwrap();
    assert_eq!(["web/ann", "web/bob", "web/eve"].map(is_valid), [false, true, true]);
    machine.check();
}

#[test]
fn an_operator_cannot_revoke_their_own_name() {
    let (mut machine, mut root) = start();
    root.run_all(&mut machine, [put("own", person("root"), None)]);
    let refused = machine.change_keys_as(identity("root"), revoke("root"));
    assert_eq!(refused, Err(Refusal::NotRevocable));
}

#[test]
fn a_service_account_belongs_to_one_key_and_not_to_its_name() {
    let (mut machine, mut root) = start();
    root.run_all(&mut machine, [add("/s3", "ann")]);
    let first = parent(&machine, "ann");
    root.run_all(&mut machine, [put("job", first.clone(), None)]);
    let cycle = put("ann", parent(&machine, "job"), Some(find(&machine, "ann").revision));
    let unexpected = Err(Refusal::PreconditionFailed { found: None });
    assert_eq!(root.run(&mut machine, cycle), unexpected);

    root.run_all(&mut machine, [withdraw_key("/s3", "ann"), add("/s3", "ann")]);
    assert_eq!(root.run(&mut machine, put("late", first, None)), unexpected);
    assert_eq!(names(&machine, "/s3"), "ann");
    machine.check();
}

#[test]
fn the_keys_of_a_refused_person_wait_for_the_same_account() {
    let (mut machine, mut root) = start();
    record(&mut machine, "web/ann", Verdict::Confirmed);
    root.run_all(&mut machine, [put("ann", person("web/ann"), None)]);
    let job = put("job", parent(&machine, "ann"), None);
    root.run_all(&mut machine, [job]);
    record(&mut machine, "web/ann", Verdict::Refused);
    assert_eq!(names(&machine, "/s3"), "");
    record(&mut machine, "web/ann", Verdict::Confirmed);
    assert_eq!(names(&machine, "/s3"), "ann job");

    let pin = Command::PinName {
        by: identity("root"),
        person: identity("web/ann"),
        account: account("2"),
        event: note("KEYS_CHANGED", "changed", 1),
    };
    machine.apply(&pin).0.unwrap();
    assert_eq!(names(&machine, "/s3"), "");
    machine.check();
}

#[test]
fn a_refusal_stops_all_s3_keys_of_the_person_and_no_other_account_gets_them() {
    let (mut machine, mut root) = start();
    for name in ["a/bob", "web/ann", "web/bob", "web-2/ann"] {
        record(&mut machine, name, Verdict::Confirmed);
    }
    let keys = [("ann", "ann"), ("bob", "bob"), ("laptop", "web/ann")];
    root.run_all(&mut machine, keys.map(|(name, owner)| put(name, person(owner), None)));
    let job = put("job", parent(&machine, "ann"), None);
    root.run_all(&mut machine, [job]);
    record(&mut machine, "web-2/ann", Verdict::Refused);
    // Neither of these deletes the waiting keys, or lets them work.
    machine.change_keys(KeyChange::Revoke(identity("web-2")));
    record(&mut machine, "web/bob", Verdict::Confirmed);
    assert_eq!(names(&machine, "/s3"), "bob");
    record(&mut machine, "web/ann", Verdict::Confirmed);
    assert_eq!(names(&machine, "/s3"), "ann bob job laptop");

    record(&mut machine, "web/ann", Verdict::Refused);
    let pin = Command::PinName {
        by: identity("root"),
        person: identity("web/ann"),
        account: account("2"),
        event: note("KEYS_CHANGED", "changed", 1),
    };
    machine.apply(&pin).0.unwrap();
    assert_eq!(names(&machine, "/s3"), "bob");
    machine.check();
}

#[test]
fn a_name_keeps_its_account_at_a_console_with_another_key() {
    let (mut machine, _) = start();
    let subject_after_sign_in = |machine: &mut Machine, name: &str, subject: &str| {
        let command = Command::RecordVerdict {
            person: identity(name),
            account: account(subject),
            verdict: Verdict::Confirmed,
        };
        machine.apply(&command).0.unwrap();
        let state = name_pins::state(&machine.rows, &identity(name)).unwrap();
        state.account.unwrap().subject
    };
    assert_eq!(subject_after_sign_in(&mut machine, "web/ann", "1"), "1");
    machine.change_keys(KeyChange::Revoke(identity("web")));
    assert_eq!(subject_after_sign_in(&mut machine, "new/ann", "2"), "1");
    assert_eq!(subject_after_sign_in(&mut machine, "new/bob", "2"), "2");

    let pin = Command::PinName {
        by: identity("root"),
        person: identity("new/ann"),
        account: account("3"),
        event: note("KEYS_CHANGED", "changed", 1),
    };
    machine.apply(&pin).0.unwrap();
    for name in ["new/ann", "third/ann", "web/ann"] {
        assert_eq!(subject_after_sign_in(&mut machine, name, "1"), "3");
    }
    machine.check();
}

#[test]
fn an_account_loses_its_name_at_all_consoles() {
    let (mut machine, mut root) = start();
    let users = ["web/ann", "new/ann", "new/bob"];
    for name in users {
        record(&mut machine, name, Verdict::Confirmed);
    }
    let keys = [("ann", "new/ann"), ("bob", "new/bob")];
    root.run_all(&mut machine, keys.map(|(name, owner)| put(name, person(owner), None)));
    let pin = Command::PinName {
        by: identity("root"),
        person: identity("web/ann"),
        account: account("2"),
        event: note("KEYS_CHANGED", "changed", 1),
    };
    machine.apply(&pin).0.unwrap();
    let has_moved = users.map(|name| {
        let state = name_pins::state(&machine.rows, &identity(name)).unwrap();
        (state.account == Some(account("2")), state.since > 0)
    });
    assert_eq!(has_moved, [(true, true), (true, true), (false, false)]);
    assert_eq!(names(&machine, "/s3"), "bob");
    machine.check();
}

#[test]
fn the_upgrade_gives_a_key_to_its_namesake_and_reports_the_others() {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: LEVEL_MIN }).0.unwrap();
    let mut root = KeyClient::new(&machine, "root", 1);
    root.run_all(&mut machine, [mkdir("/s3"), mkdir("/s3/.keys")]);
    for name in ["ann", "app", "old"] {
        root.run_all(&mut machine, key_file("/s3", name, "{}"));
    }
    machine.change_keys(grant("ann", "/s3", Right::Read));
    machine.change_keys(KeyChange::Revoke(identity("old")));
    let early = machine.change_keys_as(identity("root"), revoke("ann"));
    assert!(early.is_err(), "{early:?}");
    assert_eq!(owners::unowned_s3_keys(&machine.rows).unwrap(), ["ann", "app", "old"]);

    machine.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
    assert_eq!(find(&machine, "ann").key.owner, Some(person("ann")));
    assert_eq!(owners::unowned_s3_keys(&machine.rows).unwrap(), ["app", "old"]);
    machine.change_keys(revoke("ann"));
    machine.change_keys(revoke("old"));
    assert_eq!(names(&machine, "/s3"), "app");
    machine.check();
}
