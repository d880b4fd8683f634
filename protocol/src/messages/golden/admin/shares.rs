//! The messages about the load of the leader.

use crate::messages::golden::*;
use master::{Admin, KeyLimit, RequestLoad, Response, ShareAnswer, ShareRequest, Top, TopRow};

#[test]
#[rustfmt::skip]
fn golden_top() {
    assert_eq!(lines("", &[Admin::Shares(ShareRequest::Top { depth: 2 })]), [" 230002"]);
    let load = RequestLoad { requests: 1, refused: 2, written_bytes: 3, opened_bytes: 4, work_us: 5, wait_us: 6 };
    let (named, others) = (TopRow { name: Some("a".to_owned()), load }, TopRow { name: None, load });
    let top = Top { span_ms: 7, keys: vec![named], machines: Vec::new(), directories: vec![others] };
    assert_eq!(lines("", &[Response::Shares(ShareAnswer::Top(top))]), [" 67000701010161010203040506000100010203040506"]);
}

#[test]
#[rustfmt::skip]
fn golden_limits() {
    let (name, limit) = ("a".to_owned(), KeyLimit { share: 25, requests_per_second: std::num::NonZeroU32::new(7) });
    let requests = [ShareRequest::Limits, ShareRequest::Limit { name: name.clone(), limit, apply: true }];
    assert_eq!(lines("", &requests), [" 01", " 02016119010701"]);
    let answers = [ShareAnswer::Limits(vec![(name, limit)]), ShareAnswer::FormerLimit(KeyLimit::NONE)];
    assert_eq!(lines("", &answers), [" 01010161190107", " 026400"]);
}
