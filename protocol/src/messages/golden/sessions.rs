//! Sessions whose lifetime the masters report.

use super::lines;
use crate::ids::{MasterId, StateTime};
use crate::messages::master::{Defaults, Request, Response};

pub(super) fn timed() -> Vec<String> {
    let session = Response::TimedSession {
        now: StateTime(1),
        defaults: Defaults {
            replicas: 3,
            chunk_bytes: 4,
        },
        masters: vec![(MasterId(5), "m".to_owned())],
        lifetime_ms: 6,
        level: 7,
    };
    let mut all = lines("master request", &[Request::OpenTimedSession]);
    all.extend(lines("master response", &[session]));
    all
}
