//! Listings show what a sorted list of keys would, however they are cut into pages.

use std::collections::BTreeSet;

use gabion_tests::s3::{Gateway, encode};
use percent_encoding::percent_decode_str;

use super::{get, put, start};

const KEYS: [&str; 16] = [
    "a-b",
    "a-c/d",
    "a.b",
    "a/",
    "a/b-c",
    "a/b/c",
    "a/b0",
    "a0",
    "empty/",
    "x +%&<>\"'?#\\",
    "x\u{1}\r\n",
    "x-\u{10ffff}",
    "x-\u{10ffff}z",
    "é/ü",
    "日本",
    " ",
];

/// Returns all keys and common prefixes, fetched in pages of `limit`.
fn list(s3: &Gateway, query: &str, limit: usize, (parameter, element): (&str, &str)) -> Vec<String> {
    let (mut all, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = get(s3, &format!("/data?encoding-type=url&max-keys={limit}&{query}{cursor}"));
        let names = [page.all("Key"), page.all("CommonPrefixes><Prefix")].concat();
        let mut names: Vec<_> = names
            .iter()
            .map(|name| percent_decode_str(name).decode_utf8().unwrap().into_owned())
            .collect();
        names.sort();
        all.extend_from_slice(&names);
        if page.one("IsTruncated") == "false" {
            return all;
        }
        assert!(names.len() == limit && all.len() <= KEYS.len(), "{query}: {all:?}");
        let next = match element {
            "NextMarker" if page.all("Delimiter").is_empty() => page.all("Key").pop().unwrap(),
            _ => page.one(element),
        };
        cursor = format!("&{parameter}={next}");
    }
}

#[test]
fn every_page_size_prefix_and_delimiter_gives_the_keys_in_order() {
    let (_cluster, s3) = start(&[]);
    for key in KEYS {
        put(&s3, &format!("/data/{}", encode(key)), "");
    }
    for prefix in ["", "a", "a/", "a/b", "empty/", "../", "a0/"] {
        for delimiter in ["", "/", "-", "/b"] {
            let shown = KEYS
                .iter()
                .filter_map(|key| match key.strip_prefix(prefix)?.find(delimiter) {
                    Some(at) if !delimiter.is_empty() => Some(&key[..prefix.len() + at + delimiter.len()]),
                    _ => Some(*key),
                });
            let expected = Vec::from_iter(shown.collect::<BTreeSet<_>>());
            let query = format!("prefix={prefix}&delimiter={delimiter}");
            let (versions, cursor) = (format!("{query}&versions"), ("key-marker", "NextKeyMarker"));
            assert_eq!(list(&s3, &versions, 3, cursor), expected, "{versions}");
            for limit in [1, 3, 1000] {
                assert_eq!(list(&s3, &query, limit, ("marker", "NextMarker")), expected, "{query}");
                let cursor = ("continuation-token", "NextContinuationToken");
                assert_eq!(
                    list(&s3, &format!("{query}&list-type=2"), limit, cursor),
                    expected,
                    "{query}"
                );
            }
        }
    }
    put(&s3, "/data/z%0D", "\r");
    assert_eq!(get(&s3, "/data?prefix=z").one("Key"), "z&#13;");
    assert_eq!(get(&s3, "/data/z%0D").text(), "\r");
    let etag = put(&s3, "/data/a0", "four");
    let next = get(&s3, "/data?list-type=2&start-after=a/z&max-keys=1");
    assert_eq!(["Key", "Size", "ETag"].map(|name| next.one(name)), ["a0", "4", &etag]);
    assert!(get(&s3, "/data?max-keys=0").all("Key").is_empty());
    s3.request("GET", "/data?max-keys=-1").fails(400, "InvalidArgument");
    s3.request("GET", "/none").fails(404, "NoSuchBucket");

    s3.create_bucket("more");
    let token = get(&s3, "/?max-buckets=1").one("ContinuationToken");
    assert_eq!(get(&s3, &format!("/?continuation-token={token}")).all("Name"), ["more"]);
}
