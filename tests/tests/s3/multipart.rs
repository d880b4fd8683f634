//! Multipart uploads.

use gabion_tests::s3::Gateway;
use gabion_tests::{DEADLINE, KIB, content, scaled, until};

use super::{admitted, begin_upload, complete, copy, get, part, put, put_part, start};

#[test]
fn parts_come_in_any_order_through_any_gateway_and_complete_may_be_repeated() {
    let (cluster, s3) = start(&["--min-part-size", "3"]);
    let other = Gateway::start(&cluster, &[]);
    put(&s3, "/data/source", "xx456xx");
    let create = s3
        .request("POST", "/data/d/k?uploads")
        .header("x-amz-meta-color", "red");
    let id = create
        .header("x-amz-checksum-algorithm", "CRC64NVME")
        .ok()
        .one("UploadId");
    let upload = &format!("/data/d/k?uploadId={id}");
    let last = put_part(&other, upload, 10_000, "789");
    let replaced = put_part(&s3, upload, 1, "old");
    let first = put_part(&other, upload, 1, "123");
    put_part(&s3, upload, 2, "left out");
    let range =
        |range| copy(&s3, "data/source", &format!("{upload}&partNumber=7")).header("x-amz-copy-source-range", range);
    range("bytes=2-7").fails(400, "InvalidArgument");
    let middle = part(7, &range("bytes=2-4").ok().one("ETag"));
    s3.request("PUT", &format!("{upload}&partNumber=10001"))
        .fails(400, "InvalidArgument");
    let page = get(&s3, &format!("{upload}&part-number-marker=1&max-parts=2"));
    assert_eq!(
        [page.all("PartNumber"), page.all("IsTruncated")].concat(),
        ["2", "7", "true"]
    );

    let parts: &[&str] = &[&first, &middle, &last];
    complete(&s3, upload, &[&last, &first]).fails(400, "InvalidPartOrder");
    complete(&s3, upload, &[&replaced]).fails(400, "InvalidPart");
    complete(&s3, upload, &[]).fails(400, "MalformedXML");
    complete(&other, upload, parts).fails(400, "EntityTooSmall");
    complete(&s3, &upload.replace("d/k", "other"), parts).fails(404, "NoSuchUpload");
    let request = complete(&s3, upload, parts).header("if-none-match", "*");
    request
        .clone()
        .header("x-amz-checksum-crc64nvme", "AAAAAAAAAAA=")
        .fails(400, "BadDigest");
    assert_eq!(cluster.names("/s3/data"), ["source"]);

    let done = request.ok();
    assert_eq!(done.one("ChecksumCRC64NVME"), "rosUhgp5mIg=");
    assert_eq!(request.ok().text(), done.text());
    complete(&s3, upload, &[&first]).fails(404, "NoSuchUpload");
    let found = get(&other, "/data/d/k");
    assert_eq!(
        [&found.text(), found.header("x-amz-meta-color"), found.header("etag")],
        ["123456789", "red", &done.one("ETag")]
    );
    assert!(cluster.names("/s3/.uploads/data").is_empty());

    let upload = &begin_upload(&s3, "/data/d/k");
    let request = complete(&s3, upload, &[&put_part(&s3, upload, 1, "")]);
    request
        .clone()
        .header("if-none-match", "*")
        .fails(412, "PreconditionFailed");
    request.header("if-match", found.header("etag")).ok();
    assert_eq!(get(&s3, "/data/d/k").text(), "");
}

#[test]
fn thousands_of_parts_make_one_object() {
    let (_cluster, s3) = start(&["--min-part-size", "0"]);
    let (s3, upload) = (&s3, &begin_upload(&s3, "/data/k"));
    let numbers = Vec::from_iter(1..=scaled(1010, 10_000));
    let parts: String = std::thread::scope(|scope| {
        let send = move |number: &u64| put_part(s3, upload, *number, number.to_string());
        let threads = numbers
            .chunks(numbers.len() / 16)
            .map(|some| scope.spawn(move || String::from_iter(some.iter().map(send))));
        Vec::from_iter(threads)
            .into_iter()
            .map(|thread| thread.join().unwrap())
            .collect()
    });
    complete(s3, upload, &[&parts]).ok();
    let found = get(s3, "/data/k");
    assert!(found.header("etag").ends_with(&format!("-{}\"", numbers.len())));
    assert!(found.text() == numbers.iter().map(u64::to_string).collect::<String>());
}

#[test]
fn unfinished_uploads_are_listed_until_they_are_aborted_or_idle() {
    let (cluster, s3) = start(&[]);
    let uploads = ["/data/z", "/data/d/1", "/data/a", "/data/a"].map(|path| begin_upload(&s3, path));
    let page = get(&s3, "/data?uploads&max-uploads=1");
    let rest = get(
        &s3,
        &format!(
            "/data?uploads&delimiter=/&key-marker=a&upload-id-marker={}",
            page.one("NextUploadIdMarker")
        ),
    );
    assert_eq!(
        [page.all("Key"), rest.all("Key"), rest.all("CommonPrefixes><Prefix")].concat(),
        ["a", "a", "z", "d/"]
    );

    // A part that is on its way must not bring its upload back.
    for (upload, length) in uploads.iter().zip([1, 200 * KIB]) {
        let mut late = admitted(s3.request("PUT", &format!("{upload}&partNumber=1")).announce(length));
        s3.request("DELETE", upload).ok();
        late.write(content::bytes(1, length));
        late.response().fails(404, "NoSuchUpload");
        s3.request("DELETE", upload).fails(404, "NoSuchUpload");
    }
    assert_eq!(cluster.names("/s3/.uploads/data").len(), 2);
    let _impatient = Gateway::start(&cluster, &["--keep-uploads", "1s"]);
    until("idle uploads are removed", DEADLINE, || {
        cluster.names("/s3/.uploads/data").is_empty().then_some(())
    });
}

#[test]
fn copied_parts_share_the_chunks_of_their_source_where_they_can() {
    let (cluster, s3) = start(&["--min-part-size", "1"]);
    let upload = &begin_upload(&s3, "/data/source");
    complete(
        &s3,
        upload,
        &[&put_part(&s3, upload, 1, "abcd"), &put_part(&s3, upload, 2, "efgh")],
    )
    .ok();
    let upload = &begin_upload(&s3, "/data/copy");
    let parts = [(1, "bytes=1-2"), (2, "bytes=0-7"), (3, "bytes=3-4")].map(|(number, range)| {
        let request = copy(&s3, "data/source", &format!("{upload}&partNumber={number}"));
        part(
            number,
            &request.header("x-amz-copy-source-range", range).ok().one("ETag"),
        )
    });
    assert!(
        parts[0].contains("5360af35bde9ebd8f01f492dc059593c"),
        "the MD5 of its bytes"
    );
    complete(&s3, upload, &[&parts[0], &parts[1], &parts[2]]).ok();
    let [source, copied] = ["source", "copy"].map(|key| cluster.chunks_of([&format!("/s3/data/{key}")]));
    assert_eq!((copied.len(), copied.difference(&source).count()), (3, 1));
    put(&s3, "/data/source", "replaced");
    let copied = get(&s3, "/data/copy");
    assert_eq!(copied.text(), "bcabcdefghde");
    assert!(copied.header("etag").ends_with("-3\""));
    cluster.assert_undamaged();
}

#[test]
fn a_copy_is_as_private_as_its_source_however_its_bytes_arrive() {
    let (cluster, s3) = start(&["--min-part-size", "1"]);
    for (source, replicas) in [("shared", "3"), ("rewritten", "2")] {
        let (from, path) = (&format!("data/{source}"), &format!("/s3/data/{source}"));
        put(&s3, &format!("/{from}"), "secret");
        cluster.gabion().args(["chmod", "640", path]).run().ok();
        cluster.gabion().args(["setrep", replicas, path]).run().ok();

        let upload = &begin_upload(&s3, &format!("/{from}.joined"));
        let first = put_part(&s3, upload, 1, "public");
        let copied = copy(&s3, from, &format!("{upload}&partNumber=2")).ok();
        complete(&s3, upload, &[&first, &part(2, &copied.one("ETag"))]).ok();
        let hashed = copy(&s3, from, &format!("/{from}.hashed"));
        hashed.header("x-amz-checksum-algorithm", "SHA256").ok();
        for copy in ["joined", "hashed"] {
            assert_eq!(
                cluster.stat(&format!("{path}.{copy}")).unwrap().mode,
                0o640,
                "{source}.{copy}"
            );
        }
    }
}
