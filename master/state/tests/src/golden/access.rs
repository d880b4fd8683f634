//! Keys, their grants and the audit trail: rows, commands and refusals.

use gabion_protocol::access::{DirectoryGrant, Right};
use gabion_protocol::keys::hex;
use gabion_protocol::messages::master::{
    AuditAction, AuditEntry, CommandFields, ConnectionKind, DefaultAccess, KeyChange, KeyUse,
};

use super::*;
use crate::access::identity;
use gabion_state::events::note;

pub(super) fn refusals() -> [Refusal; 8] {
    let (key, right) = (|| "ann".to_owned(), Right::Write);
    [
        Refusal::Denied {
            key: key(),
            path: path("/a"),
            right,
            is_parent: true,
        },
        Refusal::NoGrant { key: key(), right },
        Refusal::KeyRevoked { key: identity("ann") },
        Refusal::ForeignSession,
        Refusal::SenderUnknown,
        Refusal::TooManyGrants { key: key() },
        Refusal::KeyName,
        Refusal::NotRevocable,
    ]
}

pub(super) fn all(golden: &mut Golden) {
    let (ann, user) = (|| identity("ann"), || Some("u".to_owned()));
    let policy = AccessPolicy {
        version: 300,
        default: DefaultAccess::None,
        confined_keys: 2,
    };
    golden.row("meta.access_policy", &AccessPolicyKey, &policy);
    golden.row("meta.audit_counter", &AuditCounterKey, &AuditCounter(300));
    let grants = Some(vec![DirectoryGrant {
        path: path("/a"),
        right: Right::Manage,
    }]);
    golden.row(
        "key_restriction",
        &KeyRestrictionKey(ann()),
        &KeyRestriction {
            is_revoked: false,
            grants,
            ..KeyRestriction::default()
        },
    );
    let kind = ConnectionKind {
        level: 3,
        root: 2,
        is_encrypted: true,
    };
    let used = KeyUse {
        time_ms: -2,
        address: "h".to_owned(),
        kind,
    };
    for role in [Role::Master, Role::Chunkserver, Role::Client, Role::Operator] {
        let key = KeyUsesKey(Identity { role, ..ann() });
        golden.row(&format!("key_uses.{role}"), &key, &KeyUses(vec![used.clone()]));
    }
    golden.row("session_owner", &SessionOwnerKey(SESSION), &SessionOwner(ann()));
    golden.row("former_path", &FormerPathKey(Ino(300)), &FormerPath(path("/a/ü")));
    let trail = AuditTrail {
        id: 2,
        oldest_at: StateTime(3),
        bytes: 300,
        dropped: 4,
        dropped_until_ms: -5,
    };
    golden.row("audit_trail", &AuditTrailKey(ann()), &trail);
    let entry = AuditEntry {
        time_ms: -2,
        user: user(),
        action: AuditAction::Rename,
        path: path("/a"),
        to: Some(path("/b")),
        files: 4,
        directories: 5,
        bytes: 6,
    };
    golden.row(
        "audit",
        &AuditKey { trail: 2, number: 300 },
        &StoredAudit {
            at: StateTime(9),
            entry,
        },
    );

    let request = RequestId {
        session: SESSION,
        sequence: 7,
    };
    let request = ClientRequest {
        request,
        answered_below: 6,
        wall_ms: -1,
        op: mkdir("/a"),
    };
    let sender = Sender {
        key: ann(),
        user: user(),
    };
    let with_fields = Command::Client {
        sender: sender.clone(),
        request: request.clone(),
        fields: CommandFields::default().no_symlinks(true),
    };
    let old = (sender.clone(), request.clone());
    golden.old_command("client_as", (26, &old), &sent_by(sender, request));
    golden.command("client_with_fields", &with_fields);
    let (by, change, event) = (identity("root"), KeyChange::Revoke(ann()), note("A", "b", 1));
    golden.command("change_keys", &Command::ChangeKeys { by, change, event });
    golden.command("keys_used", &Command::KeysUsed(vec![(ann(), used)]));
    for refusal in refusals() {
        let debug = format!("{refusal:?}");
        golden.reply(&format!("refused.{}", debug.split(' ').next().unwrap()), Err(refusal));
    }
}

pub(super) fn people(golden: &mut Golden) {
    let (person, groups) = (identity("w/a"), vec!["g".to_owned()]);
    golden.row(
        "membership",
        &MembershipKey(person.clone()),
        &Membership(groups.clone()),
    );
    golden.command("set_groups", &Command::SetGroups { person, groups });
    golden.line(
        "refusal.not_importable",
        &gabion_protocol::messages::encode(&reply::VersionRefusal::NotImportable),
    );
}

#[test]
fn pins_of_names_keep_their_bytes() {
    use gabion_protocol::messages::encode;
    use gabion_protocol::messages::master::{
        Call, KeyRequest, PinCall, PinRequest, PinState, ProviderAccount, Response, Verdict,
    };
    let account = || ProviderAccount {
        issuer: "i".to_owned(),
        subject: "s".to_owned(),
    };
    let (person, by, event) = (|| identity("w/a"), identity("r"), note("A", "b", 1));
    assert_eq!(hex(&AccountPinKey(person()).encode()), "4f02772f61");
    assert_eq!(hex(&RevokedPersonKey("a".to_owned()).encode()), "5261");
    let pin = AccountPin {
        account: account(),
        since: 2,
        is_refused: true,
        at_home: Some((account(), Verdict::Refused, 3)),
    };
    assert_eq!(hex(&pin.encode()), "0101690173020101016901730103");
    let refusal = Command::RecordVerdict {
        person: person(),
        account: account(),
        verdict: Verdict::Refused,
    };
    assert_eq!(hex(&refusal.encode()), "012b0203772f610169017301");
    let consent = Command::PinName {
        by,
        person: person(),
        account: account(),
        event,
    };
    assert_eq!(hex(&consent.encode()), "012c0201720203772f61016901730002000141016200");

    let call = PinCall {
        person: "a".to_owned(),
        news: Some((account(), Verdict::Confirmed)),
    };
    assert_eq!(hex(&encode(&Call::Pin(Box::new(call)))), "120161010169017300");
    let state = PinState {
        account: Some(account()),
        since: 2,
        is_ended: true,
    };
    assert_eq!(hex(&encode(&Response::Pin(Box::new(state)))), "7001016901730201");
    let request = PinRequest {
        names: vec!["w/a".to_owned()],
        issuer: "i".to_owned(),
        subject: None,
        apply: true,
    };
    assert_eq!(
        hex(&encode(&KeyRequest::Pin(Box::new(request)))),
        "040103772f6101690001"
    );
}

#[test]
fn s3_keys_keep_their_bytes() {
    use gabion_protocol::keys::Secret;
    use gabion_protocol::messages::encode;
    use gabion_protocol::messages::master::{S3Key, S3KeyChange, S3Owner, S3Scope};
    let (root, name) = (Ino(2), || "k".to_owned());
    let (scope, value) = (S3Scope::Bucket("b".to_owned()), Secret(vec![9]));
    let owner = Some(S3Owner::Key {
        name: name(),
        number: 2,
    });
    let (key, number, revision) = (S3Key { scope, value, owner }, 3, 4);
    let tenure = gabion_protocol::messages::master::Tenure::from([(5, (Timeline(6), 7))]);
    let people = [(identity("a"), tenure.clone())].into();
    assert_eq!(hex(&TenureKey(identity("a")).encode()), "590261");
    assert_eq!(StoredTenure { tenure, since: 8 }.encode(), [1, 1, 5, 6, 7, 8]);
    let stored = StoredS3Key {
        key,
        number,
        revision,
        people,
    };
    assert_eq!(hex(&S3KeyKey { root, name: name() }.encode()), "6600000000000000026b");
    assert_eq!(
        stored.encode(),
        [1, 1, 1, b'b', 1, 9, 1, 1, 1, b'k', 2, 3, 4, 1, 2, 1, b'a', 1, 5, 6, 7]
    );
    assert_eq!(hex(&S3RootKey(root).encode()), "640000000000000002");
    assert_eq!(S3Root { path: path("/s") }.encode(), [1, 2, b'/', b's']);
    assert_eq!(S3PathKey("/s".to_owned()).encode(), [101, b'/', b's']);
    let name_row = S3KeyNameKey("/s\0k".to_owned());
    assert_eq!(name_row.encode(), [103, b'/', b's', 0, b'k']);
    assert_eq!(S3Path { directory: root }.encode(), [1, 2]);
    assert_eq!(UpgradeKey.encode(), [1, 100]);
    assert_eq!(Upgrade { revision: Revision(5) }.encode(), [1, 5]);
    let scopes = [S3Scope::AllBuckets, S3Scope::BucketPolicies, S3Scope::OwnPolicy];
    assert_eq!(encode(&scopes), [0, 2, 3]);
    let put = S3KeyChange::Put {
        name: name(),
        key: stored.key,
        replaces: Some(4),
    };
    let changes = [S3KeyChange::Adopt, put, S3KeyChange::Remove(name())];
    assert_eq!(hex(&encode(&changes)), "0001016b01016201090101016b02010402016b");
    assert_eq!(encode(&S3KeyChange::Reclaim), [3]);
    let (root, change) = (path("/s"), Box::new(S3KeyChange::Adopt));
    assert_eq!(
        encode(&ClientCommand::ChangeS3Keys { root, change }),
        [41, 2, b'/', b's', 0]
    );
}

#[test]
fn suspended_grants_and_their_directories_keep_their_bytes() {
    let suspended = KeyRestriction {
        suspended: [path("/a")].into(),
        lost: [path("/b")].into(),
        ..KeyRestriction::default()
    };
    assert_eq!(suspended.encode(), [2, 0, 0, 1, 2, b'/', b'a', 1, 2, b'/', b'b']);
    assert_eq!(GrantedPathKey::of(&path("/a")).encode(), [73, b'/', b'a', b'/']);
    let inodes = vec![Ino(7)];
    let bindings = [("a", Binding::Awaited), ("b", Binding::Bound { inodes })];
    let granted = GrantedPath(bindings.map(|(name, binding)| (name.to_owned(), binding)).into());
    assert_eq!(granted.encode(), [1, 2, 1, b'a', 0, 1, b'b', 1, 1, 7]);
    let (grant, last) = (GapKey::grant_of("/a", "b"), Revision(9));
    assert_eq!(hex(&GapKey { grant, last }.encode()), "532f610062000000000000000009");
    assert_eq!(Gap { first: 8 }.encode(), [1, 8]);
}

#[test]
fn withheld_grants_keep_their_bytes() {
    let taken = Taken {
        withheld: [(path("/a"), Some(Right::Read))].into(),
        ..Taken::default()
    };
    let bytes = [2, 0, 0, 0, 0, 0, 1, 2, b'/', b'a', 1, 0];
    assert_eq!(taken.encode(), bytes);
    assert_eq!(Taken::decode(&bytes), Ok(taken));
}

#[test]
fn recent_overwrites_keep_their_bytes() {
    let (file, key, user, at) = (Ino(7), identity("a"), None, StateTime(9));
    let recent = Overwrites(vec![Overwrite { file, key, user, at }]);
    assert_eq!(OverwritesKey(5).encode(), [74, 0, 0, 0, 5]);
    assert_eq!(recent.encode(), [1, 1, 7, 2, 1, b'a', 0, 9]);
}

#[test]
fn s3_buckets_keep_their_bytes() {
    use gabion_protocol::messages::encode;
    use gabion_protocol::messages::master::{S3BucketChange, S3BucketState, S3KeyId, S3Settings};

    let key = S3KeyId {
        name: "k".to_owned(),
        number: 2,
        is_guest: true,
    };
    let settings = S3Settings {
        named_keys: vec!["n".to_owned()],
        newest_key: Some(3),
        newest_guest: None,
        value: vec![9],
    };
    let (root, name) = (Ino(2), "b".to_owned());
    assert_eq!(hex(&S3BucketKey { root, name }.encode()), "6c000000000000000262");
    let bucket = S3Bucket {
        settings: Some(settings.clone()),
        directory: Some(Ino(4)),
        revision: 5,
        bound_keys: [(key.clone(), vec![7])].into(),
    };
    assert_eq!(hex(&bucket.encode()), "010101016e010300010901040501016b02010107");
    let state = S3BucketState {
        settings: None,
        is_current: true,
        closed_keys: vec![key.clone()],
    };
    assert_eq!(hex(&encode(&state)), "000101016b0201");
    let creator = Some(key);
    assert_eq!(
        hex(&encode(&S3BucketChange { settings, creator })),
        "01016e010300010901016b0201"
    );
}
