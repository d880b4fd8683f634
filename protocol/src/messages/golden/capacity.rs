//! The capacity of a cluster, and reports of failures.

use super::*;

#[rustfmt::skip]
pub(super) fn capacity() -> Vec<String> {
    use master::{Capacity, Defaults, Direction, FailureReport, Request, Response};
    let failure = |direction| {
        Request::ReportFailure(FailureReport { direction, code: ErrorCode::NoSpace, servers: vec![ServerId(3)] })
    };
    let layout = Defaults { replicas: 3, chunk_bytes: 64 << 20 };
    let mut all = lines("master request", &[Request::Capacity(layout), failure(Direction::Read), failure(Direction::Write)]);
    all.extend(lines("master response", &[Response::Capacity(Capacity { bytes_total: 300, bytes_free: 7, servers: 2 })]));
    all
}
