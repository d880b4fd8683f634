//! The messages about the use of space.

use super::*;
use master::*;

/// Checks the bytes of a request and of its answer.
#[track_caller]
fn pin(request: SpaceRequest, answer: SpaceAnswer, expected: [&str; 2]) {
    assert_eq!(lines("", &[Admin::Space(request)]), [format!(" 23{}", expected[0])]);
    assert_eq!(lines("", &[Response::Space(answer)]), [format!(" 67{}", expected[1])]);
}

#[test]
#[rustfmt::skip]
fn golden_quota_listing() {
    let limits = QuotaLimits { bytes: Some(9), entries: None };
    let usage = QuotaUse { depth: 1, limits, bytes: 2, entries: 3, reserved_bytes: 4, reserved_entries: 5 };
    let quotas = vec![DirectoryQuota { directory: Ino(6), path: "/p".to_owned(), usage }];
    pin(SpaceRequest::Quotas { after: Some(Ino(4)) }, SpaceAnswer::Quotas { quotas, next: Some(Ino(7)) }, ["000104", "000106022f7001010900020304050107"]);
}
