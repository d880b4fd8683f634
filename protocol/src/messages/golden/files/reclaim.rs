//! Space that comes back by itself.

use crate::messages::golden::*;

pub(crate) fn reclaim() -> Vec<String> {
    let mut all = lines("query", &[master::Query::Reclaimable]);
    all.extend(lines(
        "master response",
        &[master::Response::Reclaimable { bytes: 300 }],
    ));
    all
}
