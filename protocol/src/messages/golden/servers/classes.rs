//! The messages about storage classes.

use crate::StorageClass::{Hdd, Ssd};
use crate::StoragePolicy;
use crate::messages::golden::*;
use master::{
    Admin, Call, ClassReport, ClassSpace, Response, SpaceByClass, SsdPage, StorageAnswer, StorageCall,
    StorageDirectory, StorageRequest, StorageUsage,
};

#[test]
#[rustfmt::skip]
fn golden_classes() {
    let (server, incarnation, sender) = (ServerId(3), Incarnation([9; 16]), format!("03{}", "09".repeat(16)));
    let space = SpaceByClass { hdd: ClassSpace { bytes_total: 3, bytes_free: 2, bytes_room: 1 }, ssd: ClassSpace::default() };
    let page = Some(SsdPage { after: None, last: Some(chunk()), chunks: Vec::new() });
    let calls = [
        StorageCall::Report(Box::new(ClassReport { server, incarnation, space, page })),
        StorageCall::ClassOf(chunk()),
        StorageCall::NextMoves { server, incarnation, placed: vec![(chunk(), Ssd)] },
        StorageCall::Space,
    ];
    assert_eq!(
        lines("", &calls.map(Call::Storage)).concat(),
        format!(" 0e00{sender}0302010000000100010001ac0200 0e010001ac02 0e02{sender}010001ac0201 0e03")
    );
    let requests = [
        StorageRequest::Set { path: path(), policy: Some(StoragePolicy::Keep(Ssd)) },
        StorageRequest::List { after: Some(Ino(4)) },
        StorageRequest::Survey { path: path(), cursor: Some(vec![7]) },
    ];
    assert_eq!(lines("", &requests.map(Admin::Storage)).concat(), " 2200022f70010001 22010104 2202022f70010107");
    let directory = StorageDirectory { directory: Ino(4), path: "/p".to_owned(), policy: StoragePolicy::Age { after_ms: 7 } };
    let usage = StorageUsage { ssd: 1, hdd: 2, to_ssd: 3, to_hdd: 4, small: 5, unknown: 6 };
    let answers = [
        StorageAnswer::Reported { is_mixed: true, has_policies: false, needs_listing: false },
        StorageAnswer::Reported { is_mixed: true, has_policies: true, needs_listing: false },
        StorageAnswer::Class(Hdd),
        StorageAnswer::Moves(vec![(chunk(), Hdd)]),
        StorageAnswer::Space(space),
        StorageAnswer::Policies(vec![directory]),
        StorageAnswer::Surveyed { policy: None, usage, cursor: Some(vec![7]) },
    ];
    assert_eq!(
        lines("", &answers.map(Response::Storage)).concat(),
        " 6200010000 6200010100 620100 6202010001ac0200 6203030201000000 62040104022f700107 620500010203040506010107"
    );
}
