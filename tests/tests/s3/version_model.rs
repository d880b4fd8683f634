//! Compares a bucket with a model of S3's versioning, before it is enabled, while it is, and while it is suspended.

use std::collections::BTreeMap;

use gabion_tests::cluster::seed;
use gabion_tests::s3::{Gateway, encode};

use super::{copy, get, set_versioning, start_alone};

/// Keys on both sides of `a/`. The delimiter `f` also occurs in the positions of versions.
const KEYS: [&str; 6] = ["a b", "a/b", "a/c/d", "a0", "af", "aff"];

/// The id and the content of each version, newest first. A delete marker has no content.
type Model = BTreeMap<&'static str, Vec<(String, Option<String>)>>;

#[test]
fn a_bucket_behaves_like_the_model() {
    let (cluster, s3) = start_alone(&[]);
    let (mut random, mut model) = (fastrand::Rng::with_seed(seed()), Model::new());
    for (status, steps) in [("", 6), ("Enabled", 40), ("Suspended", 30), ("Enabled", 20)] {
        if !status.is_empty() {
            set_versioning(&s3, status).ok();
        }
        assert_eq!(get(&s3, "/data?versioning").all("Status").concat(), status);
        for _ in 0..steps {
            step(&s3, &mut model, status, &mut random);
        }
        assert_reads(&s3, &model);
        for (delimiter, limit) in [("", 1), ("", 1000), ("/", 2), ("f", 3)] {
            assert_eq!(
                listed(&s3, delimiter, limit),
                expected(&model, delimiter),
                "{delimiter:?} {limit}"
            );
        }
    }
    let mut objects = String::new();
    for (key, versions) in &model {
        objects.extend(
            versions
                .iter()
                .map(|(id, _)| format!("<Object><Key>{key}</Key><VersionId>{id}</VersionId></Object>")),
        );
    }
    s3.request("DELETE", "/data").fails(409, "BucketNotEmpty");
    let deleted = s3
        .request("POST", "/data?delete")
        .body(format!("<Delete>{objects}</Delete>"))
        .ok();
    assert_eq!(deleted.all("Message"), [""; 0]);
    let markers = model.values().flatten().filter(|(_, content)| content.is_none());
    assert_eq!(
        deleted.all("DeleteMarkerVersionId"),
        Vec::from_iter(markers.map(|(id, _)| id.clone()))
    );
    s3.request("DELETE", "/data").ok();
    assert!(cluster.stat("/s3/data").is_none());
}

fn step(s3: &Gateway, model: &mut Model, status: &str, random: &mut fastrand::Rng) {
    let key = random.choice(KEYS).unwrap();
    let (path, versions) = (&encode(&format!("/data/{key}")), model.entry(key).or_default());
    let kind = if status.is_empty() { 3 } else { random.u8(..5) };
    let (request, content) = match (kind, random.choice(&*versions).cloned()) {
        (0, Some((id, content))) => {
            let deleted = s3.request("DELETE", &format!("{path}?versionId={id}")).ok();
            assert_eq!(deleted.header("x-amz-delete-marker") == "true", content.is_none());
            return versions.retain(|(other, _)| *other != id);
        }
        (1, Some((id, content @ Some(_)))) => (copy(s3, &format!("{path}?versionId={id}"), path), content),
        (2, _) => (s3.request("DELETE", path), None),
        _ => {
            let content = random.u64(..).to_string();
            (s3.request("PUT", path).body(&content), Some(content))
        }
    };
    let response = request.ok();
    let id = match (status, response.header("x-amz-version-id")) {
        ("" | "Suspended", "") if content.is_some() => "null",
        ("Suspended", "null") if content.is_none() => "null",
        ("Enabled", id) if id.len() == 16 && versions.iter().all(|(other, _)| other != id) => id,
        other => panic!("wrong id: {other:?}"),
    };
    versions.retain(|(other, _)| other != id);
    versions.insert(0, (id.to_owned(), content));
}

fn assert_reads(s3: &Gateway, model: &Model) {
    let mut live = Vec::new();
    for (key, versions) in model {
        let read = |query: &str| s3.request("GET", &format!("/data/{}{query}", encode(key)));
        match versions.first() {
            Some((_, Some(content))) => {
                assert_eq!(read("").ok().text(), *content);
                live.push(*key);
            }
            marker => assert_eq!(
                read("").fails(404, "NoSuchKey").header("x-amz-delete-marker") == "true",
                marker.is_some()
            ),
        }
        for (id, content) in versions {
            let request = read(&format!("?versionId={id}"));
            match content {
                Some(content) => assert_eq!(request.ok().text(), *content),
                None => drop(request.fails(405, "MethodNotAllowed")),
            }
        }
    }
    assert_eq!(get(s3, "/data").all("Key"), live);
}

/// Returns the versions as `KEY ID IS_LATEST`, and the common prefixes.
fn listed(s3: &Gateway, delimiter: &str, limit: usize) -> (Vec<String>, Vec<String>) {
    let (mut versions, mut prefixes, mut markers) = (Vec::new(), Vec::new(), String::new());
    for _ in 0..200 {
        let page = get(
            s3,
            &format!("/data?versions&delimiter={delimiter}&max-keys={limit}{markers}"),
        );
        let [keys, ids, latest] = ["Key", "VersionId", "IsLatest"].map(|name| page.all(name));
        versions.extend((0..keys.len()).map(|at| format!("{} {} {}", keys[at], ids[at], latest[at])));
        prefixes.extend(page.all("Prefix").into_iter().skip(1));
        if page.one("IsTruncated") == "false" {
            return (versions, prefixes);
        }
        let (key, id) = (
            encode(&page.one("NextKeyMarker")),
            page.all("NextVersionIdMarker").concat(),
        );
        markers = format!("&key-marker={key}&version-id-marker={id}");
    }
    panic!("the listing does not end: {markers}");
}

fn expected(model: &Model, delimiter: &str) -> (Vec<String>, Vec<String>) {
    let (mut listed, mut prefixes) = (Vec::new(), Vec::new());
    for (key, versions) in model {
        for (at, (id, _)) in versions.iter().enumerate() {
            match key.split_once(delimiter).filter(|_| !delimiter.is_empty()) {
                Some((start, _)) => prefixes.push(format!("{start}{delimiter}")),
                None => listed.push(format!("{key} {id} {}", at == 0)),
            }
        }
    }
    prefixes.dedup();
    (listed, prefixes)
}
