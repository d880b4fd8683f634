//! The messages about the load of the leader.

use super::*;
use master::{Admin, RequestLoad, Response, ShareAnswer, ShareRequest, Top, TopRow};

#[test]
#[rustfmt::skip]
fn golden_top() {
    assert_eq!(lines("", &[Admin::Shares(ShareRequest::Top { depth: 2 })]), [" 230002"]);
    let load = RequestLoad { requests: 1, refused: 2, written_bytes: 3, opened_bytes: 4, work_us: 5, wait_us: 6 };
    let (named, others) = (TopRow { name: Some("a".to_owned()), load }, TopRow { name: None, load });
    let top = Top { span_ms: 7, keys: vec![named], machines: Vec::new(), directories: vec![others] };
    assert_eq!(lines("", &[Response::Shares(ShareAnswer::Top(top))]), [" 67000701010161010203040506000100010203040506"]);
}
