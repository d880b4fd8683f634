//! The queries of mirrors. Their commands are frozen with the masters' log.

use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn mirrors() -> Vec<String> {
    use master::mirrors::{ChangePage, ContentChange, ContentEnd, Cursor, MirrorAnswer, MirrorEnd, MirrorQuery, MirrorSnapshot, Span, TreeChange};
    let (end, path) = (MirrorEnd { root: Ino(4), id: 7 }, || FsPath::parse("/a").unwrap());
    let to = MirrorSnapshot { name: "s".to_owned(), revision: 300, created_ms: 7, totals: [1, 2, 3] };
    let (after, session) = (|| Some(Cursor { path: path(), offset: None }), decode(&[1, 2]).unwrap());
    let queries = [MirrorQuery::List { after: Some(end) }, MirrorQuery::Show(end), MirrorQuery::Changes { end, from: None, to, after: after(), session }];
    let spans = vec![Span { offset: 2, length: 3, is_hole: true }];
    let content = Some(ContentChange { former: Some(path()), spans, end: ContentEnd::Continues(7), located: None });
    let page = ChangePage { changes: vec![TreeChange { path: path(), entry: None, content }], next: after(), servers: Vec::new() };
    let mut all = lines("query", &queries.map(|query| master::Query::Mirror(Box::new(query))));
    all.extend(lines("master response", &[MirrorAnswer::List(Vec::new()), MirrorAnswer::Changes(Box::new(page))].map(master::Response::Mirror)));
    all
}

#[rustfmt::skip]
pub(crate) fn recovery() -> Vec<String> {
    use master::mirrors::{DamagePage, DamagedRange, Displacement, MirrorAnswer, MirrorCondition, MirrorEnd, MirrorQuery, MirrorSnapshot};
    use master::{Query, Response, SnapshotAnswer, SnapshotQuery};
    let (end, path) = (MirrorEnd { root: Ino(4), id: 7 }, || FsPath::parse("/a").unwrap());
    let snapshot = MirrorSnapshot { name: "s".to_owned(), revision: 300, created_ms: 7, totals: [1, 2, 3] };
    let (text, moved) = (|| Some("e".to_owned()), || Displacement { former: path(), current: FsPath::root() });
    let condition = MirrorCondition::default().error(text()).are_both_writable(true).displacement(Some(moved())).peer_displacement(Some(moved())).allowed_key(text());
    let range = DamagedRange { path: path(), file: Ino(5), offset: 6, length: 7, replicas: 3, chunk_bytes: 8, is_lost: true };
    let queries = [
        Query::Mirror(Box::new(MirrorQuery::Condition(end))),
        Query::Mirror(Box::new(MirrorQuery::Damage { end, snapshot, after: Some((Ino(5), 6)) })),
        Query::AboutSnapshots(SnapshotQuery::Displaced),
    ];
    let responses = [
        Response::Mirror(MirrorAnswer::Condition(Box::new(condition))),
        Response::Mirror(MirrorAnswer::Damage(DamagePage { ranges: vec![range], next: Some((Ino(5), 6)) })),
        Response::AboutSnapshots(SnapshotAnswer::Displaced(vec![moved()])),
    ];
    [lines("query", &queries), lines("master response", &responses)].concat()
}

#[rustfmt::skip]
pub(crate) fn takeover() -> Vec<String> {
    use master::mirrors::{Gap, GuestS3Key, ItemKind, MirrorAnswer, MirrorCondition, MirrorEnd, MirrorQuery, MirrorSnapshot, Readiness, SealedPage};
    let (end, name) = (MirrorEnd { root: Ino(4), id: 7 }, || "a".to_owned());
    let snapshot = MirrorSnapshot { name: "s".to_owned(), revision: 300, created_ms: 7, totals: [1, 2, 3] };
    let queries = [
        MirrorQuery::Items { end, snapshot, after: Some((ItemKind::Quota, name())) }, MirrorQuery::Readiness(end), MirrorQuery::S3Keys { root: FsPath::root(), after: name() },
    ];
    let readiness = Readiness { keys: 1, s3_keys: 2, quotas: 3, schedules: 4, buckets: 5, gaps: vec![Gap::problem("A", "b")], more_gaps: 6 };
    let condition = MirrorCondition::default().has_takeover(true).are_guests_waiting(true).are_guests_active(true).is_rehearsing(true);
    let answers = [
        MirrorAnswer::Items(SealedPage { nonce: [3; 12], bytes: vec![1] }, Some((ItemKind::Bucket, name()))), MirrorAnswer::Readiness(Box::new(readiness)),
        MirrorAnswer::S3Keys(vec![GuestS3Key { name: name(), number: 300, text: crate::keys::Secret(vec![1]), buckets: Some(vec![name()]) }]),
        MirrorAnswer::Condition(Box::new(condition)),
    ];
    [lines("query", &queries.map(|query| master::Query::Mirror(Box::new(query)))), lines("master response", &answers.map(master::Response::Mirror))].concat()
}

#[test]
fn the_takeover_of_people_keeps_its_bytes() {
    use crate::keys::Secret;
    use master::mirrors::Item;
    let (name, text) = ("k".to_owned(), Secret(vec![9]));
    let owner = master::S3Owner::Key { name, number: 2 };
    let (role, id, ending) = (Role::Client, "a".to_owned(), (Timeline(5), 6));
    let ann = Identity { role, id };
    let items = [
        Item::HasPeople,
        Item::Delegate {
            grants: Vec::new(),
            pin: None,
        },
        Item::Revoked(None),
        Item::OwnedS3Key {
            number: 3,
            text,
            owner,
            people: [(ann.clone(), [(4, ending)].into())].into(),
        },
        Item::Endings(vec![(ann, ending)]),
    ];
    assert_eq!(
        encode(&items),
        [
            10, 11, 0, 0, 12, 0, 13, 3, 1, 9, 1, 1, b'k', 2, 1, 2, 1, b'a', 1, 4, 5, 6, 18, 1, 2, 1, b'a', 5, 6
        ]
    );
    let (issuer, subject) = ("i".to_owned(), "s".to_owned());
    let pin = Item::NewPin(master::ProviderAccount { issuer, subject }, master::Verdict::Confirmed);
    assert_eq!(encode(&pin), [15, 1, b'i', 1, b's', 0]);
    assert_eq!(
        encode(&(master::mirrors::ItemKind::S3KeyName, Item::S3KeyName)),
        [9, 16]
    );
    assert_eq!(encode(&Item::DormantGrants(Vec::new())), [17, 0]);
}

#[test]
fn the_repair_of_copies_keeps_its_bytes() {
    use crate::ids::{ChunkId, Timeline, VolumeId};
    use master::mirrors::{LostExtent, MirrorAnswer, MirrorEnd, MirrorQuery};
    let (end, after) = (MirrorEnd { root: Ino(4), id: 7 }, Some(vec![19]));
    assert_eq!(encode(&MirrorQuery::LostExtents { end, after }), [8, 4, 7, 1, 1, 19]);
    let chunk = ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter: 2,
    };
    let lost = LostExtent {
        chunk,
        chunk_offset: 3,
        file: Ino(5),
        offset: 6,
    };
    let bytes = [&[10, 1][..], &encode(&chunk), &[3, 5, 6, 0]].concat();
    assert_eq!(encode(&MirrorAnswer::LostExtents(vec![lost], None)), bytes);
}
