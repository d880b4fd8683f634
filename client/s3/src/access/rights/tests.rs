//! Checks what must never be allowed, for every combination of key, statement, setting and action.

use super::*;
use crate::access::acl::PublicAccessBlock;

fn keys() -> Vec<Option<AccessKey>> {
    let mut keys = vec![None];
    for (bucket, is_policy_only) in [(None, false), (Some("b"), false), (Some("other"), false), (None, true)] {
        keys.extend([false, true].map(|is_read_only| {
            Some(AccessKey {
                number: 1,
                bucket: bucket.map(str::to_owned),
                is_read_only,
                is_policy_only,
                ..AccessKey::new("ann", Some(String::new())).unwrap()
            })
        }));
    }
    for effects in [&["Allow"][..], &["Deny"], &["Allow", "Deny"]] {
        let own = |effect| {
            let statement = serde_json::json!({ "Effect": effect, "Action": "s3:*", "Resource": "arn:aws:s3:::b*" });
            OwnPolicy::new(&serde_json::json!({ "Statement": statement }).to_string()).unwrap()
        };
        keys.push(Some(AccessKey {
            is_policy_only: true,
            policy: effects.first().map(own),
            boundary: effects.get(1).map(own),
            ..AccessKey::new("ann", Some(String::new())).unwrap()
        }));
    }
    keys
}

/// Returns settings whose policy has a statement about everything for each bit of `statements`.
fn settings(statements: u8, acl: Acl, is_blocked: bool) -> Settings {
    let all = [
        ("Allow", "*"),
        ("Allow", "arn:aws:iam:::user/ann"),
        ("Deny", "arn:aws:iam:::user/ann"),
        ("Deny", "*"),
        ("Allow", "arn:aws:iam:::user/bob"),
    ];
    let chosen = (0..).zip(all).filter(|(bit, _)| statements & (1 << bit) != 0);
    let chosen = Vec::from_iter(chosen.map(|(_, (effect, who))| {
        let resources = ["arn:aws:s3:::b", "arn:aws:s3:::b/*"];
        serde_json::json!({ "Effect": effect, "Principal": { "AWS": who }, "Action": "s3:*", "Resource": resources })
    }));
    let mut settings = Settings {
        acl,
        ..Settings::default()
    };
    if is_blocked {
        settings.block = PublicAccessBlock::EVERYTHING;
    }
    if !chosen.is_empty() {
        let policy = serde_json::json!({ "Statement": chosen }).to_string();
        settings.set(Kind::Policy, &policy, "b").unwrap();
    }
    settings
}

fn assert_limits(rights: &Rights, statements: u8, action: Action) {
    let target = match action.scope() {
        Scope::Account => return,
        Scope::Bucket => Target::Bucket,
        Scope::Object => Target::Object("k"),
    };
    let verdict = rights.verdict(action, target);
    let is_possible = matches!(verdict, Verdict::Allowed | Verdict::IfObjectIsPublic);
    let (key, class) = (rights.requester.key.as_ref(), action.class());
    let context = format!("{action:?} {statements:05b} {verdict:?}");
    let own_says =
        |effect| key.is_some_and(|key| key.policies().any(|own| own.to_json()["Statement"]["Effect"] == effect));
    let is_denied = own_says("Deny") || statements & 8 != 0 || (statements & 4 != 0 && key.is_some());
    let is_named = own_says("Allow") || (statements & 2 != 0 && key.is_some());
    let is_unlimited = key.is_some_and(AccessKey::is_unlimited);
    let is_own = is_unlimited || (rights.requester.is_member("b") && class != Class::Administer);
    let is_open = rights.requester.allows_anonymous && !rights.settings.block.ignores_policy;
    if key.is_some_and(|key| key.is_read_only) && class != Class::Read {
        assert!(!is_possible, "a read-only key writes: {context}");
    } else if is_denied {
        let is_escape = is_unlimited && action.name().ends_with("BucketPolicy");
        assert_eq!(is_possible, is_escape, "{context}");
    } else if is_own || is_named || (is_open && statements & 1 != 0 && class != Class::Administer) {
        assert_eq!(verdict, Verdict::Allowed, "{context}");
    } else if is_open && matches!(action, Action::GetObject | Action::GetObjectVersion) {
        assert_eq!(verdict, Verdict::IfObjectIsPublic, "{context}");
    } else {
        let is_listing = rights.settings.acl == Acl::PublicRead && action.name().starts_with("s3:ListBucket");
        assert_eq!(is_possible, is_open && is_listing, "{context}");
    }
}

#[test]
fn nobody_gets_more_than_was_granted() {
    for statements in 0..32 {
        for (acl, is_blocked) in [(Acl::Private, false), (Acl::PublicRead, false), (Acl::PublicRead, true)] {
            let settings = Arc::new(settings(statements, acl, is_blocked));
            for (key, allows_anonymous) in keys().into_iter().flat_map(|key| [(key.clone(), false), (key, true)]) {
                let rights = Rights {
                    requester: Arc::new(Requester {
                        key,
                        delegate: None,
                        client: Peer::default(),
                        head: Head::default(),
                        allows_anonymous,
                        lead_ms: 0,
                    }),
                    bucket: "b".to_owned(),
                    settings: Arc::clone(&settings),
                    retention: RetentionDays::Absent,
                };
                for action in Action::ALL {
                    assert_limits(&rights, statements, *action);
                }
            }
        }
    }
}

#[test]
fn a_delegate_gets_what_both_its_parent_and_its_policy_allow() {
    let limit = |action: &str| {
        let statement = serde_json::json!({ "Effect": "Allow", "Action": action, "Resource": "*" });
        OwnPolicy::new(&serde_json::json!({ "Statement": statement }).to_string()).unwrap()
    };
    let limits = [
        (None, "s3:"),
        (Some(limit("s3:*")), "s3:"),
        (Some(limit("s3:Get*")), "s3:Get"),
    ];
    for statements in 0..16 {
        let settings = Arc::new(settings(statements, Acl::PublicRead, false));
        let is_possible = |key: &AccessKey, delegate: Option<AccessKey>, action: Action| {
            let rights = Rights {
                requester: Arc::new(Requester {
                    key: Some(key.clone()),
                    delegate,
                    client: Peer::default(),
                    head: Head::default(),
                    allows_anonymous: true,
                    lead_ms: 0,
                }),
                bucket: "b".to_owned(),
                settings: Arc::clone(&settings),
                retention: RetentionDays::Absent,
            };
            let target = match action.scope() {
                Scope::Object => Target::Object("k"),
                Scope::Account | Scope::Bucket => Target::Bucket,
            };
            matches!(
                rights.verdict(action, target),
                Verdict::Allowed | Verdict::IfObjectIsPublic
            )
        };
        for parent in keys().into_iter().flatten() {
            for (policy, prefix) in &limits {
                let delegate = AccessKey {
                    policy: policy.clone(),
                    ..AccessKey::default()
                };
                let delegate = delegate.under(&parent).unwrap();
                for action in Action::ALL {
                    // A narrowed key cannot get around the bucket's denial to repair its policy.
                    let is_escape = statements & 12 != 0 && action.name().ends_with("BucketPolicy");
                    let is_within = action.name().starts_with(*prefix) && !(is_escape && policy.is_some());
                    assert_eq!(
                        is_possible(&parent, Some(delegate.clone()), *action),
                        is_possible(&parent, None, *action) && is_within,
                        "{action:?} {statements:04b} {prefix}"
                    );
                }
            }
        }
    }
}
