//! Queries about snapshots and schedules. The state machine's tests have the bytes of the commands.

use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn schedules() -> Vec<String> {
    use master::{DiffPage, Period, Query, Response, ScheduleInfo, ScheduleRule, SnapshotAnswer, SnapshotDetails, SnapshotInfo, SnapshotQuery};
    let (top, root, name) = (FsPath::root, Ino(2), || "s".to_owned());
    let info = SnapshotInfo { directory: top(), root, name: name(), moment: 3, created_ms: 4, files: 5, directories: 6, bytes: 7 };
    let rules = vec![(ScheduleRule { period: Period::HOUR, keep_ms: 7, locked: true }, 4)];
    let queries = [
        SnapshotQuery::Details { path: None, after: Some((&info).into()) },
        SnapshotQuery::Schedules { path: Some(top()), after: Some(root) },
        SnapshotQuery::Diff { older: top(), newer: "/a".parse().unwrap(), after: Some(name()) },
    ];
    let answers = [
        SnapshotAnswer::Details { snapshots: vec![SnapshotDetails { info, expires_ms: Some(1), locked_until_ms: None }], more: true },
        SnapshotAnswer::Schedules { schedules: vec![ScheduleInfo { directory: top(), root, rules }], more: false },
        SnapshotAnswer::Diff(DiffPage { entries: vec![(None, None)], next: Some(name()) }),
    ];
    [lines("query", &queries.map(Query::AboutSnapshots)), lines("master response", &answers.map(Response::AboutSnapshots))].concat()
}
