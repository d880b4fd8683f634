//! Evaluates the kinds of policy that Amazon's documentation gives as examples.

use serde_json::{Value, json};

use super::*;
use crate::http::headers;

/// 2030-01-01T00:00:00Z.
const NOW_MS: i64 = 1_893_456_000_000;

fn policy(statements: &Value) -> Policy {
    Policy::parse_for_key(&json!({ "Version": "2012-10-17", "Statement": statements }).to_string()).unwrap()
}

fn ask(policy: &Policy, action: Action, resource: &str, head: &Head) -> Answer {
    let (bucket, target) = match resource.split_once(['/', '?']) {
        Some((bucket, key)) if action.scope() == Scope::Object => (bucket, Target::Object(key)),
        Some((bucket, prefix)) => (
            bucket,
            Target::Listing {
                prefix,
                delimiter: None,
            },
        ),
        None => (resource, Target::Bucket),
    };
    policy.answer(&Question {
        signer: Some("ann"),
        action,
        bucket,
        target,
        version: None,
        client: Peer::default(),
        head,
        now_ms: NOW_MS,
        lead_ms: 0,
        retention: RetentionDays::Absent,
    })
}

#[test]
fn a_home_directory_belongs_to_its_user() {
    let policy = policy(&json!([
        { "Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::home*",
          "Condition": { "StringLike": { "s3:prefix": "${aws:username}/*" } } },
        { "Effect": "Allow", "NotAction": "s3:Delete*", "Resource": "arn:aws:s3:::home*/${aws:username}/*" },
        { "Effect": "Deny", "Action": "s3:*", "NotResource": ["arn:aws:s3:::homes", "arn:aws:s3:::homes/*"] },
    ]));
    for (action, resource, expected) in [
        (Action::ListBucket, "homes?ann/", Answer::AllowsSigner),
        (Action::ListBucket, "homes?anne/", Answer::Silent),
        (Action::GetObject, "homes/ann/k", Answer::AllowsSigner),
        (Action::GetObject, "homes/bob/k", Answer::Silent),
        (Action::DeleteObject, "homes/ann/k", Answer::Silent),
        (Action::DeleteBucket, "homes", Answer::Silent),
        (Action::GetObject, "home2/ann/k", Answer::DeniesOwnKey),
    ] {
        assert_eq!(ask(&policy, action, resource, &Head::default()), expected, "{resource}");
    }
    let is_denied = |bucket| policy.always_denies(Some("ann"), Action::GetObject, bucket);
    assert_eq!(["homes", "home2"].map(is_denied), [false, true]);
    assert_eq!(
        policy.best_answer(Some("ann"), Action::GetObject, "other"),
        Answer::Silent
    );
}

#[test]
#[rustfmt::skip]
fn each_operator_decides_as_in_s3() {
    const ACL: &str = "s3:x-amz-acl";
    // The results are for the header `private`, for `public-read`, and without the header.
    for (operator, key, value, expected) in [
        ("StringEquals", ACL, json!("private"), [true, false, false]),
        ("StringEquals", ACL, json!("p*"), [false, false, false]),
        ("StringEqualsIfExists", ACL, json!("private"), [true, false, true]),
        ("StringEqualsIgnoreCase", ACL, json!("PRIVATE"), [true, false, false]),
        ("StringNotEquals", ACL, json!(["private", "x"]), [false, true, true]),
        ("StringNotLike", ACL, json!("pub*"), [true, false, true]),
        ("ForAllValues:StringLike", ACL, json!("pub*"), [false, true, true]),
        ("ForAnyValue:StringNotEquals", ACL, json!("private"), [false, true, false]),
        ("Null", ACL, json!("true"), [false, false, true]),
        ("Null", ACL, json!(false), [true, true, false]),
        ("DateLessThan", "aws:CurrentTime", json!("2030-01-01"), [false; 3]),
        ("DateLessThanEquals", "aws:CurrentTime", json!("2030-01-01T01:00:00+01:00"), [true; 3]),
        ("DateGreaterThan", "aws:EpochTime", json!(NOW_MS / 1000 - 1), [true; 3]),
        ("NumericNotEquals", "aws:EpochTime", json!(NOW_MS / 1000), [false; 3]),
        ("StringEquals", "AWS:UserName", json!("ann"), [true; 3]),
        ("StringLike", "s3:x-amz-copy-source", json!("data/secret/k"), [true; 3]),
    ] {
        let condition = json!({ operator: { key: value } });
        let policy = policy(&json!({ "Effect": "Allow", "Action": "*", "Resource": "*", "Condition": condition }));
        let found = ["private", "public-read", ""].map(|acl| {
            let headers = headers::of(&[("x-amz-acl", acl), ("x-amz-copy-source", "/data/%73ecret%2Fk?versionId=null")]);
            let head = Head::of("CopyObject", &hyper::Uri::default(), &headers);
            ask(&policy, Action::PutObject, "b/k", &head) == Answer::AllowsSigner
        });
        assert_eq!(found, expected, "{condition}");
    }
}

#[test]
fn a_multipart_upload_needs_a_header_only_in_the_request_that_carries_it() {
    for (key, expected) in [
        ("s3:x-amz-server-side-encryption", [true, true, false, false]),
        ("s3:if-none-match", [true, false, false, true]),
    ] {
        let policy = policy(
            &json!({ "Effect": "Deny", "Action": "*", "Resource": "*", "Condition": { "Null": { key: true } } }),
        );
        let is_denied = |operation| {
            let head = Head::of(operation, &hyper::Uri::default(), &hyper::HeaderMap::new());
            ask(&policy, Action::PutObject, "b/k", &head) == Answer::DeniesOwnKey
        };
        let operations = [
            "PutObject",
            "CreateMultipartUpload",
            "UploadPart",
            "CompleteMultipartUpload",
        ];
        assert_eq!(operations.map(is_denied), expected, "{key}");
    }
}
