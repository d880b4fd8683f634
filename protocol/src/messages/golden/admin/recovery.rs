//! Backups and restores.

use bytes::Bytes;

use crate::ids::{ClusterId, MasterId, Timeline};
use crate::messages::golden::{lines, request_lines};
use crate::messages::master::{
    Admin, BackupFile, BackupRequest, BackupSource, Call, ExportPage, MissingFile, Order, RecoveryAnswer, Response,
    RestoreRequest, RestoreStatus,
};

pub(crate) fn recovery() -> Vec<String> {
    let requests = [
        Admin::Backup(BackupRequest::Prepare {
            export: 1,
            index: 2,
            first: 3,
        }),
        Admin::Backup(BackupRequest::Read {
            export: 1,
            file: 2,
            offset: 3,
        }),
        Admin::Backup(BackupRequest::Release { export: 1 }),
        Admin::Backup(BackupRequest::Record),
        Admin::Restore(RestoreRequest::Status),
        Admin::Restore(RestoreRequest::MissingFiles { after: vec![1] }),
        Admin::Restore(RestoreRequest::Finish),
    ];
    let page = ExportPage {
        source: BackupSource {
            cluster: ClusterId([1; 16]),
            timeline: Timeline(2),
            master: MasterId(3),
            level: 4,
            index: 5,
            made_ms: 6,
        },
        files: vec![BackupFile {
            name: "f".to_owned(),
            bytes: 7,
            sha256: [8; 32],
        }],
        more: true,
    };
    let status = RestoreStatus {
        timeline: Timeline(1),
        restored_ms: 2,
        state_of_ms: Some(3),
        is_open: true,
        silent: vec!["a".to_owned()],
        comparing: vec!["b".to_owned()],
        unclaimed: 4,
    };
    let missing = MissingFile {
        path: "/a".to_owned(),
        is_in_trash: true,
        missing_bytes: 2,
    };
    let answers = [
        RecoveryAnswer::Export(Some(page)),
        RecoveryAnswer::Part(Bytes::from_static(b"ab")),
        RecoveryAnswer::Status(Some(status)),
        RecoveryAnswer::Missing {
            files: vec![missing],
            next: Some(vec![3]),
        },
    ];
    let mut all = request_lines(&requests.map(Call::Admin));
    all.extend(lines("master response", &answers.map(Response::Recovery)));
    all
}

#[test]
fn golden_token_timeline() {
    use crate::keys::{Key, Purpose, hex};
    let (key, timeline) = (Key::from_bytes([9; 32]), Timeline(300));
    assert_eq!(lines("order", &[Order::TokenTimeline(timeline)]), ["order 09ac02"]);
    assert_eq!(key.for_timeline(Timeline::FIRST), key);
    let mac = key.for_timeline(timeline).mac(Purpose::Token, &[]);
    assert_eq!(hex(&mac), "732ac7d30faff6982e26304c11dcc53d");
}
