//! S3 keys are rows that only `manage` reaches, and that no change of the namespace brings back.

use gabion_protocol::access::S3_SECRET_ATTRIBUTE;
use gabion_protocol::access::hidden::{HIDDEN_PREFIX, STAMP_PREFIX};
use gabion_protocol::hello::LEVEL_MIN;
use gabion_protocol::keys::Secret;
use gabion_protocol::messages::master::{ListedS3Key, S3Key, S3KeyChange, S3RootState, S3Scope, StoredS3Key};
use gabion_state::key::{AttributesKey, S3KeyKey};
use gabion_state::s3_keys::{names_page, page};

use super::*;

const UNEXPECTED: Result<Outcome, Refusal> = Err(Refusal::PreconditionFailed { found: None });

pub(super) fn change(root: &str, change: S3KeyChange) -> ClientCommand {
    let (root, change) = (path(root), Box::new(change));
    ClientCommand::ChangeS3Keys { root, change }
}

pub(super) fn put(name: &str, replaces: Option<u64>) -> S3KeyChange {
    let (name, scope, value) = (name.to_owned(), S3Scope::AllBuckets, Secret(b"secret".to_vec()));
    let owner = None;
    let key = S3Key { scope, value, owner };
    S3KeyChange::Put { name, key, replaces }
}

pub(super) fn add(root: &str, name: &str) -> ClientCommand {
    change(root, put(name, None))
}

pub(super) fn withdraw_key(root: &str, name: &str) -> ClientCommand {
    change(root, S3KeyChange::Remove(name.to_owned()))
}

pub(super) fn stored(machine: &Machine, root: &str) -> (Vec<(String, StoredS3Key)>, S3RootState) {
    let page = page(&machine.rows, &identity("root"), &path(root), "").unwrap();
    let own = page.keys.into_iter().filter_map(|listed| match listed {
        ListedS3Key::Own(name, key) => Some((name, key)),
        ListedS3Key::Suspended(..) => None,
        ListedS3Key::Guest(guest, _) => panic!("{guest:?}"),
    });
    (own.collect(), page.state)
}

pub(super) fn names(machine: &Machine, root: &str) -> String {
    Vec::from_iter(stored(machine, root).0.into_iter().map(|(name, _)| name)).join(" ")
}

fn may_read(machine: &Machine, name: &str, root: &str) -> bool {
    machine.read_as(name, |rows| page(rows, &identity(name), &path(root), "").is_ok())
}

/// Returns a cluster whose `/s3` has the keys `a` and `b`, and an operator's client.
fn with_keys() -> (Machine, KeyClient) {
    let mut machine = Machine::with_access_control();
    let mut root = KeyClient::new(&machine, "root", 1);
    root.run_all(&mut machine, [mkdir("/s3"), add("/s3", "a"), add("/s3", "b")]);
    (machine, root)
}

#[test]
fn only_a_key_that_manages_them_reads_or_changes_s3_keys() {
    for (at, right, is_allowed) in [
        ("/", Right::Write, false),
        ("/s3", Right::Write, false),
        ("/s3/bucket", Right::Manage, false),
        ("/s3", Right::Manage, true),
        ("/s3/.keys", Right::Manage, true),
    ] {
        let (mut machine, mut root) = with_keys();
        root.run_all(&mut machine, [mkdir("/s3/bucket"), mkdir("/s3/.keys")]);
        machine.change_keys(grant("ann", at, right));
        let mut ann = KeyClient::new(&machine, "ann", 2);
        assert_eq!(may_read(&machine, "ann", "/s3"), is_allowed, "{right} on {at}");
        for op in [add("/s3", "c"), withdraw_key("/s3", "a")] {
            assert_eq!(ann.run(&mut machine, op).is_ok(), is_allowed, "{right} on {at}");
        }
        assert_eq!(names(&machine, "/s3"), if is_allowed { "b c" } else { "a b" });
    }
}

#[test]
fn a_changed_key_keeps_its_number_and_a_new_one_gets_a_higher_one() {
    let (mut machine, mut root) = with_keys();
    let first = |machine: &Machine| stored(machine, "/s3").0.remove(0).1;
    let old = first(&machine);
    let replace = || change("/s3", put("a", Some(old.revision)));
    assert_eq!(root.run(&mut machine, add("/s3", "a")), UNEXPECTED);
    root.run_all(&mut machine, [replace()]);
    assert_eq!(root.run(&mut machine, replace()), UNEXPECTED);
    assert_eq!(first(&machine).number, old.number);
    root.run_all(&mut machine, [withdraw_key("/s3", "a")]);
    assert_eq!(root.run(&mut machine, withdraw_key("/s3", "a")), UNEXPECTED);
    root.run_all(&mut machine, [add("/s3", "a")]);
    assert!(first(&machine).number > old.number);
}

#[test]
fn a_root_that_returns_brings_no_old_keys() {
    let (mut machine, mut root) = with_keys();
    root.run_all(
        &mut machine,
        [discard("/s3"), withdraw_key("/s3", "a"), restore("/s3", None)],
    );
    assert_eq!(names(&machine, "/s3"), "b");

    root.run_all(&mut machine, [discard("/s3"), mkdir("/s3")]);
    assert_eq!(stored(&machine, "/s3"), (Vec::new(), S3RootState::Replaced));
    let swap = [add("/s3", "c"), rename("/s3", "/new", false), restore("/s3", None)];
    root.run_all(&mut machine, swap);
    assert_eq!(stored(&machine, "/s3"), (Vec::new(), S3RootState::Displaced));
    root.run_all(&mut machine, [change("/s3", S3KeyChange::Adopt), add("/s3", "d")]);
    assert_eq!(names(&machine, "/s3"), "d");
    machine.check();
}

#[test]
fn a_manager_reclaims_the_keys_that_were_not_removed() {
    let (mut machine, mut root) = with_keys();
    let reclaim = || change("/s3", S3KeyChange::Reclaim);
    root.run_all(&mut machine, [add("/s3", "c"), discard("/s3"), mkdir("/s3")]);
    assert_eq!(root.run(&mut machine, reclaim()), UNEXPECTED);
    let meanwhile = [add("/s3", "a"), add("/s3", "d"), withdraw_key("/s3", "a")];
    root.run_all(&mut machine, meanwhile);
    let undo = [rename("/s3", "/new", false), restore("/s3", None)];
    root.run_all(&mut machine, undo);
    root.run_all(&mut machine, [withdraw_key("/s3", "b")]);

    machine.change_keys(grant("ann", "/", Right::Write));
    let refused = KeyClient::new(&machine, "ann", 2).run(&mut machine, reclaim());
    assert!(matches!(refused, Err(Refusal::Denied { .. })), "{refused:?}");
    assert_eq!(names(&machine, "/s3"), "");
    root.run_all(&mut machine, [reclaim(), reclaim()]);
    assert_eq!(names(&machine, "/s3"), "c");
    machine.check();
}

#[test]
fn a_moved_root_keeps_its_keys_but_shows_them_to_no_other_manager() {
    let (mut machine, mut root) = with_keys();
    root.run_all(&mut machine, [mkdir("/home")]);
    machine.change_keys(grant("ann", "/", Right::Write));
    machine.change_keys(grant("ann", "/home", Right::Manage));
    let mut ann = KeyClient::new(&machine, "ann", 2);
    let adopt = || change("/home/s3", S3KeyChange::Adopt);
    ann.run_all(&mut machine, [rename("/s3", "/home/s3", false)]);
    assert!(!may_read(&machine, "ann", "/home/s3"));
    for op in [adopt(), add("/home/s3", "c"), withdraw_key("/home/s3", "a")] {
        assert!(matches!(ann.run(&mut machine, op), Err(Refusal::Denied { .. })));
    }

    // She cannot bring keys of her own to the gateway's path either.
    let planted = [
        mkdir("/home/own"),
        add("/home/own", "c"),
        rename("/home/own", "/s3", false),
    ];
    ann.run_all(&mut machine, planted);
    assert_eq!(root.run(&mut machine, change("/s3", S3KeyChange::Reclaim)), UNEXPECTED);
    assert_eq!(names(&machine, "/s3"), "");

    root.run_all(&mut machine, [adopt()]);
    assert!(may_read(&machine, "ann", "/home/s3"));
    assert_eq!(names(&machine, "/home/s3"), "a b");
}

#[test]
fn the_names_of_keys_outlast_their_root_and_count_at_others() {
    let (mut machine, mut root) = with_keys();
    let used = |machine: &Machine, at, after| names_page(&machine.rows, &path(at), after).unwrap().join(" ");
    let others = [
        mkdir("/s3/inner"),
        add("/s3/inner", "x"),
        mkdir("/s33"),
        add("/s33", "y"),
    ];
    root.run_all(&mut machine, others);
    root.run_all(&mut machine, [withdraw_key("/s3", "a"), rename("/s3", "/new", false)]);
    assert_eq!(used(&machine, "/new", ""), "a b x y");
    root.run_all(&mut machine, [add("/new", "c"), remove("/new", true), mkdir("/s3")]);
    machine.settle();
    assert_eq!(used(&machine, "/s3", ""), "a b c x y");
    assert_eq!(used(&machine, "/new", "b"), "c x y");
    machine.change_keys(grant("ann", "/s33", Right::Manage));
    let seen = machine.read_as("ann", |rows| names_page(rows, &path("/s33"), "").unwrap());
    assert_eq!(seen, ["y"]);
    machine.check();
}

#[test]
fn the_keys_are_deleted_with_their_root() {
    let (mut machine, mut root) = with_keys();
    root.run_all(&mut machine, [remove("/s3", true)]);
    machine.settle();
    machine.check();
    assert!(!machine.rows.0.keys().any(|row| row.starts_with(S3KeyKey::ALL)));
}

/// Returns the commands that store a key as release 0.4.0 does. Release 0.2.0 sends only the first two.
pub(super) fn key_file(root: &str, name: &str, text: &str) -> Vec<ClientCommand> {
    let at = format!("{root}/.keys/{name}");
    let set = |(prefix, value): (&str, String)| {
        let (name, value) = (format!("{prefix}{S3_SECRET_ATTRIBUTE}"), value.into_bytes());
        let (path, change) = (path(&at), AttributeChange::Set { name, value }.into());
        ClientCommand::ChangeAttributes { path, change }
    };
    let attributes = [
        ("", text.to_owned()),
        (HIDDEN_PREFIX, format!("{name}\n{text}")),
        (STAMP_PREFIX, String::new()),
    ];
    std::iter::once(create(&at)).chain(attributes.map(set)).collect()
}

#[test]
fn the_keys_that_were_valid_at_the_upgrade_become_rows() {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: LEVEL_MIN }).0.unwrap();
    let mut root = KeyClient::new(&machine, "root", 1);
    root.run_all(&mut machine, [mkdir("/old"), mkdir("/old/.keys")]);
    let keys = [
        ("all", r#"{"secret":"\"policy\":","bucket":null}"#, S3Scope::AllBuckets),
        (
            "named",
            r#"{"bucket":null,"policy_only":true}"#,
            S3Scope::BucketPolicies,
        ),
        ("one", r#"{"bucket":"b"}"#, S3Scope::Bucket("b".to_owned())),
        ("own", r#"{"policy_only":true,"policy":"{}"}"#, S3Scope::OwnPolicy),
    ];
    for (name, text, _) in &keys {
        root.run_all(&mut machine, key_file("/old", name, text));
    }
    root.run_all(&mut machine, key_file("/old", "unrecorded", "{}").into_iter().take(2));
    root.run_all(&mut machine, key_file("/old", "void", "{}"));
    root.run_all(
        &mut machine,
        [discard("/old/.keys/void"), restore("/old/.keys/void", None)],
    );
    root.run_all(&mut machine, [snapshot("/old")]);
    machine.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
    root.run_all(&mut machine, key_file("/old", "planted", "{}"));

    let (inherited, state) = stored(&machine, "/old");
    assert_eq!(state, S3RootState::Inherited);
    assert_eq!(names(&machine, "/old"), "all named one own unrecorded");
    root.run_all(&mut machine, [change("/old", S3KeyChange::Adopt)]);
    assert_eq!(stored(&machine, "/old"), (inherited.clone(), S3RootState::Settled));
    for ((name, text, scope), (_, found)) in keys.into_iter().zip(inherited) {
        let (file, value) = (machine.ino(&format!("/old/.keys/{name}")), Secret(text.into()));
        assert_eq!((found.key.scope, found.key.value, found.number), (scope, value, file.0));
        let left = key::require(&machine.rows, &AttributesKey(file)).unwrap().extended;
        assert!(left.values().all(|value| !value.contains(&b'{')), "{left:?}");
        let old = read_attributes(&machine.rows, &path(&format!("/old/.snapshot/s/.keys/{name}")));
        assert_eq!(old.unwrap().extended, []);
    }
    machine.check();
}

#[test]
fn a_writer_gains_nothing_before_a_gateway_has_adopted_the_keys() {
    let mut machine = Machine::new();
    machine.apply(&Command::SetLevel { level: LEVEL_MIN }).0.unwrap();
    let mut root = KeyClient::new(&machine, "root", 1);
    root.run_all(&mut machine, [mkdir("/home"), mkdir("/top")]);
    for at in ["/s3", "/top/old"] {
        root.run_all(&mut machine, [mkdir(at), mkdir(&format!("{at}/.keys"))]);
        root.run_all(&mut machine, key_file(at, "a", "{}"));
    }
    machine.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
    machine.change_keys(grant("ann", "/", Right::Write));
    machine.change_keys(grant("ann", "/home", Right::Manage));
    machine.change_keys(grant("gateway", "/top/old", Right::Manage));
    assert!(may_read(&machine, "gateway", "/top/old"));

    let mut ann = KeyClient::new(&machine, "ann", 2);
    let moves = [discard("/s3/.keys"), rename("/top", "/home/top", false)];
    ann.run_all(&mut machine, moves);
    assert_eq!(names(&machine, "/s3"), "a");
    assert!(!may_read(&machine, "ann", "/home/top/old"));
    let adopt = || change("/home/top/old", S3KeyChange::Adopt);
    assert!(matches!(ann.run(&mut machine, adopt()), Err(Refusal::Denied { .. })));
    root.run_all(&mut machine, [adopt()]);
    assert_eq!(names(&machine, "/home/top/old"), "a");
    machine.check();
}
