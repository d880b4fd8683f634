//! Sessions whose lifetime the masters report.

use super::lines;
use crate::ids::{MasterId, StateTime};
use crate::messages::master::{Defaults, Response};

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
    lines("master response", &[session])
}
