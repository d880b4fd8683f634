//! `gabion-object-store`: the tests that the crate `object_store` has for all its implementations, and what Gabion promises
//! beyond them.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gabion_client::{Client, KeyQuery};
use gabion_object_store::GabionStore;
use gabion_tests::cluster::{Access, Cluster, fs_path};
use gabion_tests::load::connect;
use gabion_tests::s3::Gateway;
use gabion_tests::{MIB, content};
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::path::Path;
use object_store::{
    Attribute, Error, ObjectStore as _, ObjectStoreExt as _, PutMode, PutOptions, PutPayload, UpdateVersion,
    integration,
};

async fn open(cluster: &Cluster) -> (GabionStore, Client) {
    let (client, root) = (connect(&cluster.access()).await, fs_path("/lake"));
    client.create_dir(&root).await.unwrap();
    (GabionStore::open(client.clone(), &root).await.unwrap(), client)
}

/// Runs `test` with an empty store at `/lake`.
fn with_store(test: impl AsyncFnOnce(&GabionStore, &Client, &Cluster)) {
    let cluster = Cluster::borrowed();
    let (store, client) = cluster.runtime().block_on(open(&cluster));
    cluster.runtime().block_on(test(&store, &client, &cluster));
}

fn gabion(cluster: &Cluster, line: &str) {
    cluster.operator().args(line.split(' ')).run().ok();
}

async fn keys(store: &GabionStore) -> Vec<String> {
    let keys = store.list(None).map_ok(|object| object.location.to_string());
    keys.try_collect().await.unwrap()
}

#[test]
fn the_integration_tests_of_the_crate_pass() {
    with_store(async |store, _, _| {
        integration::put_get_delete_list(store).await;
        integration::stream_get(store).await;
        integration::put_get_attributes(store).await;
        integration::get_opts(store).await;
        integration::put_opts(store, true).await;
        integration::list_uses_directories_correctly(store).await;
        integration::list_with_delimiter(store).await;
        integration::rename_and_copy(store).await;
        integration::copy_if_not_exists(store).await;
        integration::copy_rename_nonexistent_object(store).await;
        integration::multipart_race_condition(store, true).await;
        integration::multipart_out_of_order(store).await;
        integration::list_paginated(store, store).await;
        integration::list_with_offset_exclusivity(store).await;
        integration::multipart(store, store).await;
        integration::multipart_with_opts(store, store).await;
        integration::multipart_put_part_out_of_order(store, store).await;
        let missing = integration::get_nonexistent_object(store, None).await;
        assert!(matches!(missing, Err(Error::NotFound { .. })), "{missing:?}");
    });
}

#[test]
fn a_shared_upload_has_the_chosen_parts_and_leaves_none_behind() {
    with_store(async |store, client, _| {
        let (key, other) = (&Path::from("a/k"), &Path::from("other"));
        let id = &store.create_multipart(key).await.unwrap();
        let chosen = store.put_part(key, id, 0, "chosen".into()).await.unwrap();
        store.put_part(key, id, 0, "late".into()).await.unwrap();
        assert!(keys(store).await.is_empty(), "parts are no objects");
        let content_id = format!("{0}/../{0}", chosen.content_id);
        for (key, part) in [(other, chosen.clone()), (key, PartId { content_id })] {
            let refused = store.complete_multipart(key, id, vec![part]).await;
            assert!(matches!(refused, Err(Error::NotFound { .. })), "{refused:?}");
        }
        store.complete_multipart(key, id, vec![chosen]).await.unwrap();
        assert_eq!(store.get(key).await.unwrap().bytes().await.unwrap(), "chosen");

        let id = &store.create_multipart(key).await.unwrap();
        store.put_part(key, id, 0, "given up".into()).await.unwrap();
        store.abort_multipart(key, id).await.unwrap();
        assert!(store.put_part(key, id, 1, "too late".into()).await.is_err());
        assert_eq!(client.list_all(&fs_path("/.uploads/lake")).await.unwrap(), []);
    });
}

#[test]
fn a_worker_that_may_write_only_the_bucket_shares_an_upload() {
    let cluster = Cluster::plan().masters(1).start();
    let s3 = Gateway::start(&cluster, &[]);
    s3.create_bucket("data");
    gabion(&cluster, "mkdir /s3/data/lake");
    gabion(&cluster, "admin key grant worker /s3/data --write --apply");
    let confined = Access {
        key_file: cluster.issue("client", "worker", "worker.key"),
        ..cluster.access()
    };
    cluster.runtime().block_on(async {
        let (root, key) = (&fs_path("/s3/data/lake"), &Path::from("k"));
        let store = GabionStore::open(connect(&cluster.access()).await, root).await.unwrap();
        let worker = GabionStore::open(connect(&confined).await, root).await.unwrap();
        let id = &store.create_multipart(key).await.unwrap();
        let part = worker.put_part(key, id, 0, "part".into()).await.unwrap();
        worker.complete_multipart(key, id, vec![part]).await.unwrap();
        assert_eq!(store.get(key).await.unwrap().bytes().await.unwrap(), "part");
    });
}

#[test]
fn the_parts_of_a_store_inside_a_bucket_are_no_objects() {
    let cluster = Cluster::borrowed();
    let s3 = Gateway::start(&cluster, &[]);
    s3.create_bucket("data");
    s3.request("PUT", "/data/lake/done").body("done").ok();
    let lookalike = cluster.runtime().block_on(async {
        let (client, key) = (connect(&cluster.access()).await, &Path::from("k"));
        let store = GabionStore::open(client.clone(), &fs_path("/s3/data/lake"))
            .await
            .unwrap();
        let id = store.create_multipart(key).await.unwrap();
        for index in 0..3 {
            store.put_part(key, &id, index, "part".into()).await.unwrap();
        }
        let bucket = GabionStore::open(client, &fs_path("/s3/data")).await.unwrap();
        assert_eq!(keys(&bucket).await, ["lake/done"]);
        let top = bucket.list_with_delimiter(None).await.unwrap();
        assert_eq!(top.common_prefixes, [Path::from("lake")]);
        let below = bucket.list_with_delimiter(Some(&Path::from(".uploads"))).await.unwrap();
        assert!(below.common_prefixes.is_empty(), "{below:?}");
        format!(".uploads/other/{id}/{id}")
    });
    for query in ["", "?list-type=2", "?max-keys=1", "?versions"] {
        let listing = s3.request("GET", &format!("/data{query}")).ok();
        assert_eq!(listing.all("Key"), ["lake/done"], "{query}");
    }
    let prefixes = |query: &str| {
        s3.request("GET", &format!("/data?delimiter=/{query}"))
            .ok()
            .all("Prefix")
            .concat()
    };
    assert_eq!(prefixes(""), "lake/");
    assert_eq!(prefixes("&max-keys=1"), "lake/");
    // The first pages of this group hold only parts.
    s3.request("PUT", "/data/.used").body("object").ok();
    let grouped = s3.request("GET", "/data?delimiter=u&max-keys=1").ok();
    assert_eq!(grouped.all("Prefix").concat(), ".u");
    s3.request("DELETE", "/data/.used").ok();
    s3.request("DELETE", "/data/lake/done").ok();

    let path = format!("/data/{lookalike}");
    s3.request("PUT", &path).body("object").ok();
    assert_eq!(prefixes("&max-keys=1"), ".uploads/");
    assert_eq!(s3.request("GET", "/data").ok().all("Key"), [lookalike.as_str()]);
    s3.request("DELETE", "/data").fails(409, "BucketNotEmpty");
    s3.request("DELETE", &path).ok();
    s3.request("DELETE", "/data").ok();
}

#[test]
fn pages_of_long_keys_are_full_and_in_order() {
    with_store(async |store, client, _| {
        // A thousand of these do not fit one answer of the masters.
        let key = |number: usize| format!("{:0240}{}x", number / 3, ["-", "/", "0"][number % 3]);
        let sorted: Vec<String> = (0..1100).map(key).collect();
        let put = async |key: &String| drop(store.put(&key.as_str().into(), PutPayload::new()).await.unwrap());
        stream::iter(&sorted).for_each_concurrent(64, put).await;
        let page = client.list_keys(&fs_path("/lake"), KeyQuery::default()).await.unwrap();
        assert_eq!((page.keys.len(), page.next), (1000, Some(key(999))));
        assert!(keys(store).await == sorted);
        let level = store.list_with_delimiter(None).await.unwrap();
        assert_eq!((level.objects.len(), level.common_prefixes.len()), (733, 367));
    });
}

#[test]
fn the_store_and_the_gateway_agree_on_etags_attributes_and_tags() {
    let cluster = Cluster::borrowed();
    let gateway = Gateway::start(&cluster, &[]);
    gateway.create_bucket("lake");
    let headers = [("content-type", "text/csv"), ("x-amz-meta-made-by", "us")];
    let attributes = [
        (Attribute::ContentType, "text/csv"),
        (Attribute::Metadata("made-by".into()), "us"),
    ];
    let put = gateway.request("PUT", "/lake/f").body("one");
    let put = headers
        .iter()
        .fold(put, |put, (name, value)| put.header(name, value))
        .ok();
    cluster.runtime().block_on(async {
        let client = connect(&cluster.access()).await;
        let store = GabionStore::open(client, &fs_path("/s3/lake")).await.unwrap();
        let key = Path::from("f");
        let found = store.get(&key).await.unwrap();
        assert_eq!(found.meta.e_tag.as_deref(), Some(put.header("etag")));
        assert_eq!(found.attributes, attributes.into_iter().collect());

        let mut options = PutOptions::from(found.attributes);
        options.mode = PutMode::Update(UpdateVersion {
            e_tag: found.meta.e_tag,
            version: None,
        });
        options.tags.push("stage", "a b");
        let written = store.put_opts(&key, "two".into(), options).await.unwrap();
        assert_eq!(
            written.e_tag.as_deref(),
            Some(gateway.request("HEAD", "/lake/f").ok().header("etag"))
        );

        store.copy(&key, &"copy".into()).await.unwrap();
        let copy = gateway.request("GET", "/lake/copy").ok();
        assert_eq!(headers.map(|(name, _)| (name, copy.header(name))), headers);
        let tags = String::from_utf8(gateway.request("GET", "/lake/copy?tagging").ok().body).unwrap();
        assert!(tags.contains("<Key>stage</Key><Value>a b</Value>"), "{tags}");

        // A change in place counts too.
        gabion(&cluster, "truncate 1 /s3/lake/f");
        let refused = store
            .put_opts(&key, "lost".into(), PutMode::Update(written.into()).into())
            .await;
        assert!(matches!(refused, Err(Error::Precondition { .. })), "{refused:?}");
    });
}

#[test]
fn directories_go_with_their_last_object_unless_somebody_wants_them() {
    with_store(async |store, client, cluster| {
        let objects = ["marked/d/f", "limited/d/f", "plain/d/f"].map(Path::from);
        try_join_all(objects.iter().map(|key| store.put(key, "x".into())))
            .await
            .unwrap();
        gabion(cluster, "xattr set /lake/marked s3.directory yes");
        gabion(cluster, "quota set /lake/limited --bytes 1GiB");
        let moved = store.rename(&"plain".into(), &"other".into()).await;
        assert!(matches!(moved, Err(Error::NotFound { .. })), "{moved:?}");
        try_join_all(objects.iter().map(|key| store.delete(key))).await.unwrap();
        store.delete(&"marked".into()).await.unwrap();
        let left = client.list_all(&fs_path("/lake")).await.unwrap();
        let left: Vec<_> = left.iter().map(|entry| (entry.name.as_str(), entry.children)).collect();
        assert_eq!(left, [("limited", 0), ("marked", 0)]);
        assert_eq!(client.trash_all().await.unwrap().entries.len(), objects.len());
    });
}

#[test]
fn writers_do_not_notice_that_others_remove_their_empty_directories() {
    with_store(async |store, client, _| {
        let store = &store.clone().with_trash(false);
        join_all((0..3).map(async |writer| {
            let [from, to] = ["a/b", "c/d"].map(|directory| Path::from(format!("{directory}/{writer}")));
            for _ in 0..15 {
                store.put(&from, vec![0; writer * 100_000].into()).await.unwrap();
                store.rename_if_not_exists(&from, &to).await.unwrap();
                store.put(&to, "replacement".into()).await.unwrap();
                store.delete(&to).await.unwrap();
            }
        }))
        .await;
        assert_eq!(client.list_all(&fs_path("/lake")).await.unwrap(), []);
        assert_eq!(client.trash_all().await.unwrap().entries, []);
    });
}

#[test]
fn an_upload_that_lacks_a_part_never_appears() {
    with_store(async |store, _, cluster| {
        gabion(cluster, "quota set /lake --bytes 1MiB");
        let mut upload = store.put_multipart(&"large".into()).await.unwrap();
        for length in [10, 3 * MIB, 10] {
            drop(upload.put_part(content::bytes(1, length).into()));
        }
        let refused = upload.complete().await.unwrap_err().to_string();
        assert!(refused.contains("quota"), "{refused}");
        assert!(upload.put_part("late".into()).await.is_err() && upload.complete().await.is_err());
        assert_eq!(keys(store).await, [""; 0]);
    });
}

#[test]
fn a_store_in_a_snapshot_reads_the_past_and_writes_nothing() {
    with_store(async |store, client, cluster| {
        let key = Path::from("d/f");
        let written = store.put(&key, "old".into()).await.unwrap();
        gabion(cluster, "snapshot create /lake@then");
        gabion(cluster, "truncate 1 /lake/d/f");
        store.rename(&key, &"g".into()).await.unwrap();
        let past = GabionStore::open(client.clone(), &fs_path("/lake/.snapshot/then"))
            .await
            .unwrap();
        let listed: Vec<_> = past.list(None).try_collect().await.unwrap();
        let found = past.get(&key).await.unwrap();
        assert_eq!(
            (&listed[..], &found.meta.e_tag),
            (std::slice::from_ref(&found.meta), &written.e_tag)
        );
        assert_eq!(found.bytes().await.unwrap(), "old");
        let refused = past.delete(&key).await;
        assert!(matches!(refused, Err(Error::PermissionDenied { .. })), "{refused:?}");
    });
}

#[test]
fn no_symlink_leads_out_of_the_store() {
    with_store(async |store, client, cluster| {
        let whole = GabionStore::open(client.clone(), &fs_path("/")).await.unwrap();
        whole.put(&"outside/f".into(), "kept".into()).await.unwrap();
        gabion(cluster, "ln -s /outside /lake/directory");
        gabion(cluster, "ln -s /outside/f /lake/file");
        let own = Path::from("own");
        store.put(&own, "own".into()).await.unwrap();
        for key in ["file", "directory/f", "directory/new/f"].map(Path::from) {
            assert!(matches!(store.get(&key).await, Err(Error::NotFound { .. })), "{key}");
            for length in [0, 1, MIB] {
                let written = store.put(&key, content::bytes(1, length).into()).await;
                assert!(written.is_err(), "{length} bytes were written to {key}");
            }
            assert!(store.copy(&own, &key).await.is_err(), "{key}");
            assert!(store.rename_if_not_exists(&own, &key).await.is_err(), "{key}");
            store.delete(&key).await.unwrap();
        }
        assert_eq!(keys(&whole).await, ["lake/own", "outside/f"]);
        assert_eq!(client.read(&fs_path("/lake/file")).await.unwrap(), "kept");
    });
}

#[test]
fn a_copy_has_the_bytes_and_the_attributes_of_one_version() {
    with_store(async |store, _, _| {
        let (source, copy) = (Path::from("source"), Path::from("copy"));
        let write = async |version: u32| {
            let mut options = PutOptions::default();
            options
                .attributes
                .insert(Attribute::ContentLanguage, version.to_string().into());
            store
                .put_opts(&source, version.to_string().into(), options)
                .await
                .unwrap();
        };
        write(0).await;
        for version in 1..40 {
            let ((), copied) = tokio::join!(write(version), store.copy(&source, &copy));
            copied.unwrap();
            let found = store.get(&copy).await.unwrap();
            let described = found.attributes.get(&Attribute::ContentLanguage).unwrap().to_string();
            assert_eq!(found.bytes().await.unwrap(), described);
        }
    });
}

#[test]
fn a_rename_never_moves_a_directory_that_has_taken_the_place_of_its_source() {
    with_store(async |store, client, _| {
        for round in 0..40 {
            let [from, to] = ["from", "to"].map(|name| format!("{name}-{round}"));
            let path = fs_path(&format!("/lake/{from}"));
            let (from, to) = (Path::from(from), Path::from(to));
            store.put(&from, "".into()).await.unwrap();
            let replace = async {
                // The removal fails if the rename comes first.
                let _ = tokio::join!(client.delete(&path), client.create_dir(&path));
            };
            let (renamed, ()) = tokio::join!(store.rename(&from, &to), replace);
            assert_eq!(renamed.is_ok(), store.head(&to).await.is_ok(), "{renamed:?}");
        }
    });
}
