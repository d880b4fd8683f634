//! Versions and Object Lock.

use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn versions() -> Vec<String> {
    use master::{
        ChangeOrRequirement, DefaultRetention, EditAction, KeyQuery, ListedVersion, Metadata, MetadataRead, Query, Response,
        Retention, RetentionMode, RetentionPeriod, VersionAction, VersionChange, VersionId, VersionInfo, VersionPage, VersionState, Versioning,
    };
    let retention = Some(Retention { mode: RetentionMode::Compliance, until_ms: 300 });
    let default = |period| Some(DefaultRetention { mode: RetentionMode::Governance, period });
    let changes = [
        VersionChange::Enable, VersionChange::Suspend, VersionChange::ObjectLock(default(RetentionPeriod::Days(3))),
        VersionChange::Retention { retention, bypass_governance: true }, VersionChange::LegalHold(true),
    ];
    let actions = [
        VersionAction::Update(VersionId::Null), VersionAction::Delete { id: VersionId::Number(9), bypass_governance: true }, VersionAction::AddMarker,
    ];
    let states = [
        VersionState::Directory(Versioning { is_suspended: false, has_object_lock: true, default_retention: default(RetentionPeriod::Years(2)) }),
        VersionState::File(VersionInfo { number: 9, null_number: 8, created_ms: 3, is_old: true, retention, ..VersionInfo::default() }),
    ];
    let listed = ListedVersion { key: "a/".to_owned(), metadata: None, is_latest: true };
    let page = VersionPage { versions: vec![listed], next: Some(master::version_position("a", 9)) };
    let metadata = Box::new(Metadata { generation: 2, changed_ms: 3, ..Metadata::new(entry()) });
    [
        lines("attribute change", &changes.map(ChangeOrRequirement::from)),
        lines("edit action", &actions.map(EditAction::Version)),
        lines("version state", &states),
        lines("metadata read", &[MetadataRead::Version { id: Some(VersionId::Null) }]),
        lines("query", &[Query::Versions { path: path(), keys: KeyQuery::default() }]),
        lines("master response", &[Response::Versions(page), Response::Version { path: path(), metadata }]),
        lines("error code", &[ErrorCode::Retained, ErrorCode::Versioned]),
    ].concat()
}

#[test]
fn the_query_for_a_former_directory_keeps_its_bytes() {
    use master::{KeptIn, Query};
    for (kept_in, number) in [(KeptIn::Trash, 0), (KeptIn::Versions, 1)] {
        let query = Query::FormerDirectory {
            path: path(),
            kept_in,
            at_ms: 3,
        };
        assert_eq!(encode(&query), [31, 2, b'/', b'p', number, 6]);
    }
}

#[test]
fn a_history_keeps_its_bytes() {
    use master::{HistoryEvent, HistoryPage, HistoryPart, Lead, Store};
    let page = HistoryPage {
        states: Vec::new(),
        former_names: vec![Lead {
            path: path(),
            until: 7,
            directory: Ino(5),
            depth: 4,
            is_own: true,
        }],
        next: Some(HistoryPart::Versions {
            is_below: true,
            directory: None,
            after: None,
            is_after_marker: true,
        }),
        versioned_directories: Vec::new(),
        path_then: master::PathThen::Absent,
        departed: vec![Ino(9)],
        granted_inodes: [Ino(8)].into(),
    };
    assert_eq!(
        encode(&page),
        [0, 1, 2, b'/', b'p', 7, 5, 4, 1, 1, 3, 1, 0, 0, 1, 0, 0, 1, 9, 1, 8]
    );
    assert_eq!(encode(&HistoryPart::GrantedInodes), [6]);
    assert_eq!(encode(&HistoryPart::BucketInodes), [7]);
    assert_eq!(encode(&HistoryPart::Renamed(Ino(9))), [8, 9]);
    assert_eq!(encode(&HistoryPart::PathAt(Ino(9), 3)), [5, 9, 6]);
    let places = (master::PathThen::Known(path()), master::PathThen::Forgotten);
    assert_eq!(encode(&places), [1, 2, b'/', b'p', 2]);
    assert_eq!(encode(&HistoryPart::VersionedDirectories(None)), [4, 0]);
    assert_eq!(
        encode(&(Store::TrashedDirectory(Ino(9)), HistoryEvent::Renamed)),
        [2, 9, 4]
    );
}

#[test]
fn the_requests_for_restores_keep_their_bytes() {
    use master::{Query, VersionAction};
    let query = Query::RemovedDirectories {
        path: path(),
        at_ms: 3,
        after: None,
    };
    assert_eq!(encode(&query), [32, 2, b'/', b'p', 6, 0]);
    let query = Query::TrashBelow {
        path: path(),
        after: Some((path(), 7)),
    };
    assert_eq!(encode(&query), [33, 2, b'/', b'p', 1, 2, b'/', b'p', 7]);
    let what = master::TrashRef::Through {
        path: path(),
        ino: Ino(7),
    };
    assert_eq!(encode(&what), [3, 2, b'/', b'p', 7]);
    assert_eq!(encode(&VersionAction::RestorePart { source: Ino(9) }), [4, 9]);
    assert_eq!(encode(&VersionAction::AddMarkerWithoutTrash), [5]);
    assert_eq!(encode(&VersionAction::CheckRetention { until_ms: 3 }), [6, 6]);
}
