//! Queries with options.

use crate::messages::golden::*;

pub(crate) fn options() -> Vec<String> {
    use master::{FileHandle, Freshness, Located, Query, QueryOptions, Request, Response};
    let request = |base| Request::QueryWithOptions {
        query: Query::Stat { path: path() },
        freshness: Freshness::Stale,
        options: QueryOptions { base },
    };
    let located = Located {
        entry: entry(),
        extents: vec![],
        servers: vec![],
        more: true,
    };
    let handle = FileHandle {
        base: Ino(300),
        path: path(),
    };
    let mut all = lines("master request", &[request(None), request(Some(Ino(300)))]);
    all.extend(lines("master response", &[Response::LocatedFile { located, handle }]));
    all
}
