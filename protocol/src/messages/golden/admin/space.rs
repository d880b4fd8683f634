//! The messages about the use of space.

use crate::messages::golden::*;
use master::*;

/// Checks the bytes of a request and of its answer.
#[track_caller]
fn pin(request: SpaceRequest, answer: SpaceAnswer, expected: [&str; 2]) {
    assert_eq!(lines("", &[Admin::Space(request)]), [format!(" 24{}", expected[0])]);
    assert_eq!(lines("", &[Response::Space(answer)]), [format!(" 68{}", expected[1])]);
}

#[test]
#[rustfmt::skip]
fn golden_quota_listing() {
    let limits = QuotaLimits { bytes: Some(9), entries: None };
    let usage = QuotaUse { depth: 1, limits, bytes: 2, entries: 3, reserved_bytes: 4, reserved_entries: 5 };
    let quotas = vec![DirectoryQuota { directory: Ino(6), path: "/p".to_owned(), usage }];
    pin(SpaceRequest::Quotas { after: Some(Ino(4)) }, SpaceAnswer::Quotas { quotas, next: Some(Ino(7)) }, ["000104", "000106022f7001010900020304050107"]);
}

#[test]
#[rustfmt::skip]
fn golden_accounting() {
    let parts = SpaceParts { files: 1, versions: 2, trash: 3, snapshots: 4, garbage: 5, open: 6, other: 7 };
    let last = Some(SpaceBreakdown { counted_at_ms: 1, is_exact: true, parts, quotas: QuotaCounts { ok: 8, nearly_full: 9, full: 10 } });
    pin(SpaceRequest::Breakdown, SpaceAnswer::Breakdown { last, is_counting: false }, ["01", "010102010102030405060708090a00"]);
    let (snapshots, cursor) = (vec![(path(), "s".to_owned())], vec![(vec![1], vec![2])]);
    let chunks = vec![ReleasedChunk { chunk: chunk(), bytes: 5, references: 4, released: 3, is_pinned: true }];
    let step = SpaceAnswer::Removal { revision: 9, step: RemovalStep { chunks, cursor: cursor.clone() } };
    pin(SpaceRequest::Removal { snapshots, revision: Some(9), cursor }, step, ["0201022f70017301090101010102", "0209010001ac02050403010101010102"]);
}

#[test]
fn golden_history() {
    let answer = SpaceAnswer::History(vec![(StateTime(4), 5)]);
    pin(SpaceRequest::History, answer, ["03", "03010405"]);
}

#[test]
#[rustfmt::skip]
fn golden_tree() {
    let total = TreeParts { files: 1, versions: 2, trash: 3, snapshots: 4 };
    let last = Some(TreeSpace { counted_at_ms: 1, is_exact: true, total, directories: vec![("d".to_owned(), total)] });
    pin(SpaceRequest::Tree(path()), SpaceAnswer::Tree { last, is_counting: false }, ["04022f70", "04010201010203040101640102030400"]);
}
