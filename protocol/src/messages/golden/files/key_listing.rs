//! Listing by keys.

use crate::messages::golden::*;

pub(crate) fn key_listing() -> Vec<String> {
    use master::{AttributeFilter, KeyPage, KeyQuery, ListedKey, Metadata, Query, Response};
    let keys = KeyQuery {
        prefix: "a/".to_owned(),
        after: Some("a/b".to_owned()),
        is_recursive: false,
        marker_attribute: Some("m".to_owned()),
        attributes: AttributeFilter::All,
        limit: 300,
    };
    let file = Metadata {
        generation: 2,
        changed_ms: 3,
        parent: Some(Ino(4)),
        ..Metadata::new(entry())
    };
    let listed = |key: &str, metadata| ListedKey {
        key: key.to_owned(),
        metadata,
    };
    let page = KeyPage {
        keys: vec![listed("a/c", Some(file)), listed("a/d/", None)],
        next: Some("a/e".to_owned()),
    };
    let mut all = lines("query", &[Query::Keys { path: path(), keys }]);
    all.extend(lines("master response", &[Response::Keys(page)]));
    all
}
