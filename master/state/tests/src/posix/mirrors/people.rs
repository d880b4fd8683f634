//! A target takes over people and groups. Whoever has been revoked at either site loses all credentials at both.

use gabion_protocol::access::Right::{Read, Write};
use gabion_protocol::keys::{Identity, Role, Secret};
use gabion_protocol::messages::master::{
    ConnectionKind, KeyChange, KeyUse, ListedS3Key, ProviderAccount, S3Key, S3KeyChange, S3Owner, S3Scope, StoredS3Key,
    Verdict,
};
use gabion_state::events::note;
use gabion_state::reply::MirrorRefusal;

use super::takeover::{connect, guest, sites, sites_at, takeover};
use super::*;
use crate::access::{grant, identity};

impl World {
    fn join(&mut self, person: Identity, group: &str) {
        let groups = vec![group.to_owned()];
        self.machine.apply(&Command::SetGroups { person, groups }).0.unwrap();
    }

    fn revoke(&mut self, name: &str) {
        self.machine.change_keys(KeyChange::Revoke(identity(name)));
    }

    pub(super) fn change_s3_key(&mut self, change: S3KeyChange) {
        let (root, change) = (FsPath::root(), Box::new(change));
        self.run(ClientCommand::ChangeS3Keys { root, change }).unwrap();
    }

    pub(super) fn listed_s3_keys(&self) -> Vec<ListedS3Key> {
        let page = s3_keys::page(&self.machine.rows, &identity("root"), &FsPath::root(), "");
        let mut keys = page.unwrap().keys;
        keys.retain(|key| !matches!(key, ListedS3Key::Suspended(..)));
        keys
    }

    pub(super) fn s3_key_names(&self) -> Vec<String> {
        self.listed_s3_keys().iter().map(|key| key.name().to_owned()).collect()
    }

    pub(super) fn add_s3_key(&mut self, name: &str, owner: S3Owner) {
        let scope = match owner {
            S3Owner::Person(_) | S3Owner::Joint { .. } => S3Scope::Bucket("m".to_owned()),
            S3Owner::Key { .. } => S3Scope::OwnPolicy,
        };
        self.add_s3_key_for(name, owner, scope);
    }

    pub(super) fn add_s3_key_for(&mut self, name: &str, owner: S3Owner, scope: S3Scope) {
        let key = S3Key {
            scope,
            value: Secret(vec![1]),
            owner: Some(owner),
        };
        let (name, replaces) = (name.to_owned(), None);
        self.change_s3_key(S3KeyChange::Put { name, key, replaces });
    }

    fn change_s3_owner(&mut self, name: &str, person: &str) {
        let found = self.listed_s3_keys().into_iter().find(|key| key.name() == name);
        let Some(ListedS3Key::Own(name, StoredS3Key { mut key, revision, .. })) = found else {
            panic!("{name} is missing");
        };
        key.owner = Some(S3Owner::Person(identity(person)));
        let replaces = Some(revision);
        self.change_s3_key(S3KeyChange::Put { name, key, replaces });
    }

    /// Gives `person` an S3 key of that name, and a service account below it.
    fn add_s3_keys(&mut self, person: &str) {
        self.add_s3_key(person, S3Owner::Person(identity(person)));
        let parent = self.listed_s3_keys().into_iter().find_map(|key| match key {
            ListedS3Key::Own(name, StoredS3Key { number, .. }) if name == person => Some(S3Owner::Key { name, number }),
            _ => None,
        });
        self.add_s3_key(&format!("{person}-app"), parent.unwrap());
    }
}

fn account(subject: &str) -> ProviderAccount {
    let (issuer, subject) = ("https://id.example.org".to_owned(), subject.to_owned());
    ProviderAccount { issuer, subject }
}

pub(super) fn record(world: &mut World, person: Identity, subject: &str, verdict: Verdict) {
    let account = account(subject);
    let command = Command::RecordVerdict {
        person,
        account,
        verdict,
    };
    world.machine.apply(&command).0.unwrap();
}

pub(super) fn assign(world: &mut World, person: Identity, subject: &str) {
    let (by, account, event) = (identity("root"), account(subject), note("KEYS_CHANGED", "pinned", 1));
    let command = Command::PinName {
        by,
        person,
        account,
        event,
    };
    world.machine.apply(&command).0.unwrap();
}

fn pinned(world: &World, person: &Identity) -> Option<ProviderAccount> {
    name_pins::state(&world.machine.rows, person).unwrap().account
}

pub(super) fn pairing(accepts_keys: bool, s3: Option<S3Place>) -> TakeoverAction {
    TakeoverAction::Pair {
        secret: Secret([9; 32]),
        accepts_keys,
        s3,
        excluded: Vec::new(),
    }
}

/// Returns two sites whose mirror is a bucket.
pub(super) fn with_bucket() -> (World, World) {
    let (mut home, mut away) = sites();
    for world in [&mut home, &mut away] {
        let pair = pairing(false, Some(S3Place::Parent));
        world.act(takeover(pair)).unwrap();
    }
    (home, away)
}

/// Returns two sites after a round. The group `staff` of the console `web` may write `/m/a`, and `ann` may also read `/m/b`.
fn with_console() -> (World, World) {
    let (mut home, mut away) = sites();
    for (name, at, right) in [
        ("web", "/", Write),
        ("web/group:staff", "/m/a", Write),
        ("web/group:staff", "/out", Write),
        ("web/ann", "/m/b", Read),
    ] {
        home.machine.change_keys(grant(name, at, right));
    }
    for name in ["web/ann", "web/bob", "web/eve"] {
        home.join(identity(name), "staff");
        away.join(guest(name), "staff");
    }
    away.follow_with_items(&mut home, 1);
    (home, away)
}

#[test]
fn people_have_their_grants_and_those_of_their_groups_only_after_a_promotion() {
    let (mut home, mut away) = with_console();
    let rights = |world: &World, person: Identity| ["/m/a", "/m/b", "/out"].map(|at| world.right(&person, at));
    assert_eq!(away.gaps(), [""; 0]);
    assert_eq!(rights(&away, guest("web/ann")), [None; 3]);

    for directory in ["/r", "/r/m", "/r/m/a"] {
        away.run(mkdir(directory)).unwrap();
    }
    away.act(takeover(TakeoverAction::Rehearse(Some(path("/r"))))).unwrap();
    assert_eq!(away.right(&guest("web/bob"), "/r/m/a"), Some(Write));
    assert_eq!(rights(&away, guest("web/bob")), [None; 3]);
    away.act(takeover(TakeoverAction::Rehearse(None))).unwrap();

    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(rights(&away, guest("web/ann")), [Some(Write), Some(Read), None]);
    // The people of a local console with the same name get nothing.
    away.join(identity("web/ann"), "staff");
    assert_eq!(rights(&away, identity("web/ann")), [None; 3]);
    away.join(guest("web/bob"), "others");
    assert_eq!(rights(&away, guest("web/bob")), [None; 3]);

    let (names, place) = (vec!["web/group:staff".to_owned()], path("/m/a"));
    away.machine.change_keys(KeyChange::Withdraw { names, path: place });
    home.return_from(&mut away);
    assert_eq!(rights(&home, identity("web/ann")), [None, Some(Read), Some(Write)]);
    assert_eq!(rights(&away, guest("web/ann")), [None; 3]);
}

#[test]
fn a_withdrawal_at_the_target_outlasts_a_time_in_which_the_console_has_no_grant() {
    let (mut home, mut away) = with_console();
    let withdraw = |name: &str, at: &str| KeyChange::Withdraw {
        names: vec![name.to_owned()],
        path: path(at),
    };
    away.machine.change_keys(withdraw("web/ann", "/m/b"));
    for change in [withdraw("web", "/"), grant("web", "/", Write)] {
        home.machine.change_keys(change);
        away.follow_with_items(&mut home, 1);
    }
    away.act(MirrorAction::Promote).unwrap();
    let rights = ["/m/a", "/m/b"].map(|at| away.right(&guest("web/ann"), at));
    assert_eq!(rights, [Some(Write), None]);
}

#[test]
fn a_pin_and_a_withdrawal_at_the_target_outlast_a_pause_of_the_console_or_the_takeover() {
    let (mut home, mut away) = with_console();
    record(&mut home, identity("web/ann"), "first", Verdict::Confirmed);
    away.follow_with_items(&mut home, 1);
    assign(&mut away, guest("web/ann"), "second");
    let withdraw = |name: &str, at: &str| KeyChange::Withdraw {
        names: vec![name.to_owned()],
        path: path(at),
    };
    away.machine.change_keys(withdraw("web/ann", "/m/b"));
    for change in [withdraw("web", "/"), grant("web", "/", Write)] {
        home.machine.change_keys(change);
        away.follow_with_items(&mut home, 1);
    }
    assert_eq!(pinned(&away, &guest("web/ann")), Some(account("second")));

    let pair = pairing(true, None);
    for action in [TakeoverAction::Unpair, pair] {
        away.act(takeover(action)).unwrap();
        away.machine.check();
    }
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(pinned(&away, &guest("web/ann")), Some(account("second")));
    away.join(guest("web/ann"), "staff");
    let rights = ["/m/a", "/m/b"].map(|at| away.right(&guest("web/ann"), at));
    assert_eq!(rights, [Some(Write), None]);
}

#[test]
fn a_pin_at_the_target_outlasts_the_takeover_of_another_mirror() {
    let (mut home, mut away) = with_console();
    for name in ["ann", "bob"] {
        record(&mut home, identity(&format!("web/{name}")), name, Verdict::Confirmed);
    }
    away.follow_with_items(&mut home, 1);
    for name in ["web/ann", "web/bob"] {
        assign(&mut away, guest(name), "second");
    }
    assign(&mut home, identity("web/bob"), "third");
    // The helpers need the path `/m`, and a target cannot move.
    away.act(MirrorAction::Promote).unwrap();
    for world in [&mut home, &mut away] {
        world.run(rename("/m", "/first", false)).unwrap();
        world.run(mkdir("/m")).unwrap();
    }
    connect(&mut home, &mut away, "other");
    away.follow_with_items(&mut home, 1);
    assert_eq!(pinned(&away, &guest("web/ann")), Some(account("second")));
    assert_eq!(pinned(&away, &guest("web/bob")), Some(account("third")));

    away.act(MirrorAction::Promote).unwrap();
    home.return_from(&mut away);
    assert_eq!(pinned(&home, &identity("web/ann")), Some(account("")));
    assert_eq!(pinned(&home, &identity("web/bob")), Some(account("third")));
}

#[test]
fn a_member_of_a_group_who_is_revoked_at_either_site_stays_out_at_both() {
    let (mut home, mut away) = with_console();
    let rights = |world: &World, key: fn(&str) -> Identity| {
        ["web/ann", "web/bob", "web/eve"].map(|name| world.right(&key(name), "/m/a"))
    };
    home.revoke("web/eve");
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(rights(&away, guest), [Some(Write), Some(Write), None]);
    away.revoke("web/bob");
    assert_eq!(rights(&away, guest), [Some(Write), None, None]);
    home.return_from(&mut away);
    assert_eq!(rights(&home, identity), [Some(Write), None, None]);
}

#[test]
fn a_name_keeps_its_account_and_an_account_that_has_ended_at_either_site_does_not_return() {
    let pins = |world: &World, key: fn(&str) -> Identity| {
        ["web/ann", "web/bob", "web/eve", "web/joe", "web/kim"].map(|name| {
            let state = name_pins::state(&world.machine.rows, &key(name)).unwrap();
            state
                .account
                .filter(|_| !state.is_ended)
                .map(|account| account.subject)
                .unwrap_or_default()
        })
    };
    let (mut home, mut away) = with_console();
    for name in ["ann", "bob", "eve", "joe"] {
        record(&mut home, identity(&format!("web/{name}")), name, Verdict::Confirmed);
    }
    away.follow_with_items(&mut home, 1);
    assign(&mut home, identity("web/ann"), "second ann");
    record(&mut home, identity("web/joe"), "joe", Verdict::Refused);
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    record(&mut away, guest("web/bob"), "stranger", Verdict::Confirmed);
    record(&mut away, guest("web/kim"), "kim", Verdict::Confirmed);
    assert_eq!(pins(&away, guest), ["second ann", "bob", "eve", "", "kim"]);

    assign(&mut away, guest("web/bob"), "second bob");
    record(&mut away, guest("web/eve"), "eve", Verdict::Refused);
    home.return_from(&mut away);
    assert_eq!(pins(&away, guest), ["second ann", "second bob", "", "", "kim"]);
    record(&mut home, identity("web/bob"), "bob", Verdict::Confirmed);
    record(&mut home, identity("web/kim"), "stranger", Verdict::Confirmed);
    assert_eq!(pins(&home, identity), ["second ann", "", "", "", "kim"]);
}

#[test]
fn a_failback_takes_a_name_from_its_former_account_at_a_console_outside_the_mirror() {
    let (mut home, mut away) = with_console();
    home.machine.change_keys(grant("lab", "/out", Write));
    for name in ["lab/ann", "web/ann"] {
        record(&mut home, identity(name), "first", Verdict::Confirmed);
    }
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    assign(&mut away, guest("web/ann"), "second");
    home.return_from(&mut away);
    assert_eq!(pinned(&home, &identity("lab/ann")), Some(account("")));
    assign(&mut home, identity("web/ann"), "second");
    assert_eq!(pinned(&home, &identity("lab/ann")), Some(account("second")));
}

#[test]
fn s3_keys_and_service_accounts_end_with_their_owner_at_both_sites() {
    let (mut home, mut away) = with_bucket();
    // None of them has a grant.
    for person in ["ann", "bob@example.org", "eve", "joe", "kim"] {
        home.add_s3_keys(person);
    }
    away.follow_with_items(&mut home, 2);
    home.revoke("ann");
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    away.add_s3_key("made-here", S3Owner::Person(guest("joe")));
    away.revoke("bob@example.org");
    away.change_s3_key(S3KeyChange::Remove("eve".to_owned()));
    assert_eq!(away.s3_key_names(), ["joe", "joe-app", "kim", "kim-app", "made-here"]);

    // The promoted site is still the source when `joe` leaves.
    home.reverse(&away);
    home.complete(&away);
    home.revoke("joe");
    home.follow_with_items(&mut away, 2);
    assert_eq!(away.s3_key_names(), ["kim", "kim-app"]);
    assert_eq!(home.s3_key_names(), ["kim", "kim-app"]);
}

#[test]
fn an_s3_key_that_the_second_site_adds_ends_with_the_guest_of_that_name() {
    // The second takeover leaves the first site's S3 keys out.
    for (mut home, mut away) in [with_bucket(), sites()] {
        away.follow_with_items(&mut home, 2);
        away.act(MirrorAction::Promote).unwrap();
        away.machine.change_keys(grant("bob", "/m/a", Write));
        // This `eve` is another person.
        let used = KeyUse {
            time_ms: 1,
            address: "h".to_owned(),
            kind: ConnectionKind {
                level: 6,
                root: 1,
                is_encrypted: false,
            },
        };
        let command = Command::KeysUsed(vec![(identity("eve"), used)]);
        away.machine.apply(&command).0.unwrap();
        for name in ["ann", "bob", "eve", "kim"] {
            away.add_s3_key(name, S3Owner::Person(identity(name)));
        }
        record(&mut away, guest("web/ann"), "ann", Verdict::Refused);
        assert_eq!(away.s3_key_names(), ["bob", "eve", "kim"]);

        home.reverse(&away);
        home.complete(&away);
        home.revoke("bob");
        home.revoke("eve");
        home.follow_with_items(&mut away, 2);
        assert_eq!(away.s3_key_names(), ["eve", "kim"]);
    }
}

#[test]
fn an_s3_key_of_the_second_site_ends_with_the_guest_whenever_it_reaches_the_mirror() {
    let (mut home, mut away) = with_bucket();
    let add =
        |world: &mut World, name: &str, scope| world.add_s3_key_for(name, S3Owner::Person(identity("ann")), scope);
    away.act(takeover(TakeoverAction::Unpair)).unwrap();
    add(&mut away, "earlier", S3Scope::Bucket("m".to_owned()));
    away.act(takeover(pairing(true, Some(S3Place::Parent)))).unwrap();
    add(&mut away, "elsewhere", S3Scope::Bucket("out".to_owned()));
    add(&mut away, "wide", S3Scope::AllBuckets);
    home.revoke("ann");
    away.follow_with_items(&mut home, 2);
    assert_eq!(away.s3_key_names(), ["elsewhere"]);
}

#[test]
fn a_refusal_reaches_the_second_site_without_the_s3_keys_or_the_console() {
    let (mut home, mut away) = sites();
    home.machine.change_keys(grant("web", "/out", Write));
    for name in ["ann", "bob", "eve"] {
        away.add_s3_key(name, S3Owner::Person(identity(name)));
    }
    for name in ["web/ann", "web/bob"] {
        record(&mut home, identity(name), "first", Verdict::Refused);
    }
    home.revoke("web/bob");
    away.follow_with_items(&mut home, 2);
    assert_eq!(away.s3_key_names(), ["eve"]);
    record(&mut home, identity("web/ann"), "first", Verdict::Confirmed);
    away.follow_with_items(&mut home, 2);
    assert_eq!(away.s3_key_names(), ["ann", "eve"]);
}

#[test]
fn a_new_refusal_counts_although_the_second_site_has_lifted_the_former_one() {
    let (mut home, mut away) = with_console();
    away.add_s3_key("ann", S3Owner::Person(identity("ann")));
    record(&mut home, identity("web/ann"), "first", Verdict::Refused);
    away.follow_with_items(&mut home, 2);
    record(&mut away, guest("web/ann"), "first", Verdict::Confirmed);
    away.follow_with_items(&mut home, 2);
    assert_eq!(away.s3_key_names(), ["ann"]);
    for verdict in [Verdict::Confirmed, Verdict::Refused] {
        record(&mut home, identity("web/ann"), "first", verdict);
    }
    away.follow_with_items(&mut home, 2);
    assert_eq!(away.s3_key_names(), [""; 0]);
}

#[test]
fn a_refusal_and_a_new_pin_between_two_rounds_end_only_the_keys_of_the_former_account() {
    let (mut home, mut away) = with_bucket();
    home.machine.change_keys(grant("web", "/", Write));
    record(&mut home, identity("web/ann"), "first", Verdict::Confirmed);
    away.follow_with_items(&mut home, 2);
    away.add_s3_keys("ann");
    record(&mut home, identity("web/ann"), "first", Verdict::Refused);
    assign(&mut home, identity("web/ann"), "second");
    home.add_s3_key("new", S3Owner::Person(identity("ann")));
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(away.s3_key_names(), ["new"]);
}

#[test]
fn the_keys_of_an_account_that_was_pinned_at_both_sites_work_at_both() {
    let (mut home, mut away) = with_bucket();
    home.machine.change_keys(grant("web", "/", Write));
    record(&mut home, identity("web/ann"), "first", Verdict::Confirmed);
    away.follow_with_items(&mut home, 2);
    assign(&mut away, guest("web/ann"), "second");
    assign(&mut home, identity("web/ann"), "second");
    home.add_s3_key("new", S3Owner::Person(identity("web/ann")));
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(away.s3_key_names(), ["new"]);
    home.return_from(&mut away);
    assert_eq!(home.s3_key_names(), ["new"]);
}

#[test]
fn a_joint_s3_key_that_the_second_site_adds_also_ends_with_the_guest_of_that_name() {
    let (mut home, mut away) = with_bucket();
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    for (creator, name) in [("app", "ann"), ("app", "bob"), ("ci", "eve"), ("app", "kim")] {
        let (creator, namesake) = (identity(creator), identity(name));
        away.add_s3_key(name, S3Owner::Joint { creator, namesake });
    }
    away.revoke("ann");
    away.revoke("ci");
    assert_eq!(away.s3_key_names(), ["bob", "kim"]);

    home.reverse(&away);
    home.complete(&away);
    home.revoke("bob");
    home.follow_with_items(&mut away, 2);
    assert_eq!(away.s3_key_names(), ["kim"]);
}

#[test]
fn a_joint_s3_key_ends_at_both_sites_with_either_owner() {
    let (mut home, mut away) = with_bucket();
    for (creator, name) in [
        ("gateway", "ann"),
        ("gateway", "bob"),
        ("ci", "eve"),
        ("gateway", "kim"),
    ] {
        let (creator, namesake) = (identity(creator), identity(name));
        home.add_s3_key(name, S3Owner::Joint { creator, namesake });
    }
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    away.revoke("bob");
    away.revoke("ci");
    assert_eq!(away.s3_key_names(), ["ann", "kim"]);

    home.reverse(&away);
    home.complete(&away);
    home.revoke("ann");
    home.follow_with_items(&mut away, 2);
    assert_eq!(away.s3_key_names(), ["kim"]);
    assert_eq!(home.s3_key_names(), ["kim"]);
}

#[test]
fn s3_keys_that_end_at_home_stop_at_the_promoted_site_with_the_next_round() {
    let (mut home, mut away) = with_bucket();
    let (role, id) = (Role::Operator, "olga".to_owned());
    let operator = Identity { role, id };
    home.add_s3_key("olga", S3Owner::Person(operator.clone()));
    for person in ["ann", "bob", "eve"] {
        home.add_s3_keys(person);
    }
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    home.reverse(&away);
    home.complete(&away);
    home.follow_with_items(&mut away, 1);
    assert_eq!(
        away.s3_key_names().join(" "),
        "ann ann-app bob bob-app eve eve-app olga"
    );

    home.machine.change_keys(KeyChange::Revoke(operator));
    for name in ["ann", "bob"] {
        home.change_s3_key(S3KeyChange::Remove(name.to_owned()));
    }
    // Another key takes the name of a removed one, and a changed key remains the same.
    home.add_s3_keys("bob");
    home.change_s3_owner("eve", "kim");
    home.follow_with_items(&mut away, 1);
    assert_eq!(away.s3_key_names(), ["eve", "eve-app"]);
    assert_eq!(home.s3_key_names(), ["bob", "bob-app", "eve", "eve-app"]);
}

#[test]
fn an_s3_key_that_gets_another_owner_outlasts_the_former_one_at_both_sites() {
    let (mut home, mut away) = with_bucket();
    home.machine.change_keys(grant("web", "/", Write));
    for name in ["web/bob", "web/eve"] {
        record(&mut home, identity(name), "first", Verdict::Confirmed);
    }
    for (name, owner) in [("a", "ann"), ("b", "web/bob"), ("bob", "web/bob"), ("eve", "web/eve")] {
        home.add_s3_key(name, S3Owner::Person(identity(owner)));
    }
    away.follow_with_items(&mut home, 2);
    home.change_s3_owner("a", "kim");
    home.change_s3_owner("b", "kim");
    home.revoke("ann");
    assign(&mut home, identity("web/bob"), "second");
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(away.s3_key_names(), ["a", "b", "eve"]);

    home.reverse(&away);
    home.complete(&away);
    assign(&mut home, identity("web/eve"), "second");
    home.follow_with_items(&mut away, 2);
    assert_eq!(away.s3_key_names(), ["a", "b"]);
    assert_eq!(home.s3_key_names(), ["a", "b"]);
}

#[test]
fn an_s3_key_that_a_pin_has_ended_at_the_target_does_not_return_with_a_new_takeover() {
    let (mut home, mut away) = with_bucket();
    home.machine.change_keys(grant("web", "/", Write));
    for name in ["ann", "bob"] {
        home.add_s3_key(name, S3Owner::Person(identity(&format!("web/{name}"))));
    }
    away.follow_with_items(&mut home, 2);
    assign(&mut away, guest("web/ann"), "second");
    let pair = pairing(true, Some(S3Place::Parent));
    for action in [TakeoverAction::Unpair, pair] {
        away.act(takeover(action)).unwrap();
        away.machine.check();
    }
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(away.s3_key_names(), ["bob"]);
}

#[test]
fn the_s3_keys_of_a_refused_person_stop_in_a_mirror_that_their_console_cannot_use() {
    let (mut home, mut away) = with_bucket();
    home.machine.change_keys(grant("web", "/out", Write));
    for name in ["ann", "bob"] {
        let person = identity(&format!("web/{name}"));
        record(&mut home, person.clone(), name, Verdict::Confirmed);
        home.add_s3_key(name, S3Owner::Person(person));
    }
    record(&mut home, identity("web/ann"), "ann", Verdict::Refused);
    away.follow_with_items(&mut home, 2);
    assert_eq!(away.gaps(), ["S3_OWNER_MISSING"]);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(away.s3_key_names(), ["bob"]);
}

#[test]
fn a_refusal_stops_the_other_s3_keys_of_the_person_at_both_sites() {
    let (mut home, mut away) = with_bucket();
    home.machine.change_keys(grant("web", "/out", Write));
    for name in ["ann", "bob"] {
        record(&mut home, identity(&format!("web/{name}")), name, Verdict::Confirmed);
        home.add_s3_keys(name);
    }
    record(&mut home, identity("web/ann"), "ann", Verdict::Refused);
    away.follow_with_items(&mut home, 2);
    away.act(MirrorAction::Promote).unwrap();
    assert_eq!(home.s3_key_names(), ["bob", "bob-app"]);
    assert_eq!(away.s3_key_names(), ["bob", "bob-app"]);
}

#[test]
fn a_target_learns_the_names_of_removed_s3_keys_if_it_has_the_whole_root() {
    let whole = S3Place::Inside(FsPath::root());
    for (place, root, expected) in [(whole, "/m", "ann bob"), (S3Place::Parent, "/", "")] {
        let (mut home, mut away) = sites();
        for world in [&mut home, &mut away] {
            let pair = pairing(false, Some(place.clone()));
            world.act(takeover(pair)).unwrap();
        }
        let put = |name: &str| S3KeyChange::Put {
            name: name.to_owned(),
            key: S3Key {
                scope: S3Scope::AllBuckets,
                value: Secret(Vec::new()),
                owner: Some(S3Owner::Person(identity(name))),
            },
            replaces: None,
        };
        for change in [put("ann"), put("bob"), S3KeyChange::Remove("ann".to_owned())] {
            let (root, change) = (path(root), Box::new(change));
            home.run(ClientCommand::ChangeS3Keys { root, change }).unwrap();
        }
        away.follow_with_items(&mut home, 1);
        let names = s3_keys::names_page(&away.machine.rows, &path(root), "").unwrap();
        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn the_check_names_people_who_could_not_work() {
    let (mut home, mut away) = sites();
    // The console's key has neither a grant nor a recorded use.
    home.machine.change_keys(grant("web/group:staff", "/m", Write));
    away.follow_with_items(&mut home, 100);
    assert_eq!(away.gaps(), ["CONSOLE_KEY_MISSING"]);

    let (mut home, mut away) = sites_at(5);
    away.follow_with_items(&mut home, 100);
    assert_eq!(away.gaps(), ["NO_PEOPLE"]);
}

#[test]
fn pages_with_people_need_the_upgrade_and_cannot_be_left_out_later() {
    let import = |(mut home, mut away): (World, World), has_people| {
        home.act(MirrorAction::Offer).unwrap();
        let page = home
            .items_with(&home.mirror().offered.unwrap(), 100, has_people)
            .remove(0);
        away.try_round(RoundAction::Import(page))
    };
    assert_eq!(
        import(sites_at(5), true),
        Err(Refusal::Mirror(MirrorRefusal::NotPaired))
    );
    assert_eq!(import(sites(), false), Ok(()));
    assert_eq!(import(with_console(), false), Err(Refusal::OutOfOrder));
}

#[test]
fn a_failback_before_the_upgrade_ends_no_page_at_a_new_kind() {
    let (mut home, mut away) = sites_at(5);
    home.machine.change_keys(grant("ann", "/m/a", Write));
    away.follow_with_items(&mut home, 1);
    away.act(MirrorAction::Promote).unwrap();
    home.reverse(&away);
    home.complete(&away);
    home.follow_with_items(&mut away, 1);
    assert_eq!(home.right(&identity("ann"), "/m/a"), Some(Write));
}
