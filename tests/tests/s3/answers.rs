//! Answers have the fields of Amazon's API reference, in its order and with its quoting.

use gabion_tests::s3::{Gateway, Response};

use super::{begin_upload, complete, copy, get, put, put_part, start};

/// Returns the names of the children of the document's root, with spaces between them.
fn fields(response: &Response) -> String {
    let (text, mut depth, mut names) = (response.text(), 0, Vec::new());
    for tag in text.split('<').skip(1).filter(|tag| !tag.starts_with('?')) {
        depth += if tag.starts_with('/') { -1 } else { 1 };
        if depth == 2 && !tag.starts_with('/') {
            names.extend(tag.split('>').next());
        }
    }
    names.join(" ")
}

/// Begins an upload with SHA-1 checksums and stores `parts`. Returns its target and its list of parts.
fn upload_with_checksums(s3: &Gateway, path: &str, parts: &[&str]) -> (String, String) {
    let create = s3.request("POST", &format!("{path}?uploads"));
    let id = create.header("x-amz-checksum-algorithm", "sha1").ok().one("UploadId");
    let upload = format!("{path}?uploadId={id}");
    let list = String::from_iter(
        (1..)
            .zip(parts)
            .map(|(number, body)| put_part(s3, &upload, number, body)),
    );
    (upload, list)
}

#[test]
fn answers_about_uploads_and_copies_are_complete() {
    let (_cluster, s3) = start(&[]);
    let markers = "Bucket KeyMarker UploadIdMarker NextKeyMarker Prefix NextUploadIdMarker MaxUploads IsTruncated";
    assert_eq!(fields(&get(&s3, "/data?uploads")), markers);
    let (upload, list) = &upload_with_checksums(&s3, "/data/k", &["part"]);
    let uploads = get(&s3, "/data?uploads");
    assert_eq!(
        [uploads.one("ChecksumAlgorithm"), uploads.one("ChecksumType")],
        ["SHA1", "COMPOSITE"]
    );
    assert_eq!(
        fields(&get(&s3, upload)),
        "Bucket Key UploadId PartNumberMarker NextPartNumberMarker MaxParts IsTruncated Part Initiator Owner StorageClass \
         ChecksumAlgorithm ChecksumType"
    );
    s3.request("GET", &format!("{upload}&part-number-marker=-1"))
        .fails(400, "InvalidArgument");
    s3.request("GET", &upload.replace("/data", "/none"))
        .fails(404, "NoSuchBucket");
    let request = complete(&s3, upload, &[list]);
    request
        .clone()
        .header("x-amz-checksum-type", "FULL_OBJECT")
        .fails(400, "BadDigest");
    assert_eq!(
        fields(&request.ok()),
        "Location Bucket Key ETag ChecksumSHA1 ChecksumType"
    );

    let redirect = "x-amz-website-redirect-location";
    copy(&s3, "data/k", "/data/k").header(redirect, "/other").ok();
    let copied = copy(&s3, "data/k", "/data/copy").ok();
    assert_eq!(fields(&copied), "ETag LastModified ChecksumType ChecksumSHA1");
    assert_eq!(
        ["/data/k", "/data/copy"].map(|path| get(&s3, path).header(redirect).to_owned()),
        ["/other", ""]
    );
    s3.request("PUT", "/data/tagged")
        .header("x-amz-tagging", "foo=1&bar")
        .ok();
    assert_eq!(get(&s3, "/data/tagged?tagging").all("Key"), ["bar", "foo"]);
    let refused = s3.request("GET", "/data/a%26b").fails(404, "NoSuchKey");
    assert_eq!(refused.one("Resource"), "/data/a%26b");
}

#[test]
fn attributes_are_those_that_were_asked_for() {
    let (_cluster, s3) = start(&["--min-part-size", "0"]);
    let etag = put(&s3, "/data/plain", "bytes");
    let attributes = |key: &str, names: &str| {
        s3.request("GET", &format!("/data/{key}?attributes"))
            .header("x-amz-object-attributes", names)
    };
    let all = "ObjectSize, StorageClass,ObjectParts,Checksum,ETag";
    let found = attributes("plain", all).ok();
    assert_eq!(fields(&found), "ETag StorageClass ObjectSize");
    assert_eq!(found.one("ETag"), etag.trim_matches('"'));
    attributes("plain", "Color").fails(400, "InvalidArgument");

    let (upload, list) = &upload_with_checksums(&s3, "/data/k", &["aa", "bbb", "c"]);
    let of_parts = get(&s3, upload).all("ChecksumSHA1");
    let checksum = complete(&s3, upload, &[list]).ok().one("ChecksumSHA1");
    assert_eq!(fields(&attributes("k", "ObjectSize").ok()), "ObjectSize");
    let found = attributes("k", all)
        .header("x-amz-part-number-marker", 1)
        .header("x-amz-max-parts", 1)
        .ok();
    assert_eq!(fields(&found), "ETag Checksum ObjectParts StorageClass ObjectSize");
    assert_eq!(
        found.all("ChecksumSHA1"),
        [checksum.strip_suffix("-3").unwrap(), &of_parts[1]]
    );
    copy(&s3, "data/k", "/data/copy").ok();
    let third = s3
        .request("GET", "/data/copy?partNumber=3")
        .header("x-amz-checksum-mode", "ENABLED")
        .ok();
    assert_eq!(third.header("x-amz-checksum-sha1"), of_parts[2]);
    assert_eq!(
        ["PartsCount", "PartNumber", "Size", "IsTruncated"].map(|name| found.one(name)),
        ["3", "2", "3", "true"]
    );
}

#[test]
fn a_completed_upload_can_be_read_part_by_part_until_its_bytes_change() {
    let (cluster, s3) = start(&["--min-part-size", "0"]);
    let upload = &begin_upload(&s3, "/data/k");
    let parts = [(1, "ab"), (5, "cd"), (9, "e")].map(|(number, body)| put_part(&s3, upload, number, body));
    complete(&s3, upload, &[&parts.concat()]).ok();
    copy(&s3, "data/k", "/data/copy").ok();
    for path in ["/data/k", "/data/copy"] {
        let found = get(&s3, &format!("{path}?partNumber=2"));
        assert_eq!((found.status, found.text().as_str()), (206, "cd"));
        assert_eq!(
            ["content-range", "x-amz-mp-parts-count"].map(|name| found.header(name)),
            ["bytes 2-3/5", "3"]
        );
    }
    s3.request("GET", "/data/k?partNumber=4")
        .fails(416, "InvalidPartNumber");
    s3.request("GET", "/data/k?partNumber=0").fails(400, "InvalidArgument");
    cluster.gabion().args(["append", "-", "/s3/data/k"]).run_with(b"f").ok();
    let found = get(&s3, "/data/k?partNumber=1");
    assert_eq!([&found.text(), found.header("x-amz-mp-parts-count")], ["abcdef", ""]);
}

#[test]
fn listings_are_complete() {
    let (_cluster, s3) = start(&[]);
    s3.request("PUT", "/data/a")
        .body("123456789")
        .header("x-amz-checksum-crc32", "y/Q5Jg==")
        .ok();
    put(&s3, "/data/b%01", "");
    for query in ["", "&list-type=2", "&versions"] {
        let page = get(&s3, &format!("/data?max-keys={query}"));
        assert_eq!(
            [page.one("ChecksumAlgorithm"), page.one("ChecksumType")],
            ["CRC32", "FULL_OBJECT"]
        );
        assert_eq!(page.all("Key"), ["a", "b&#1;"]);
    }
    assert_eq!(
        fields(&get(&s3, "/data?max-keys=1")),
        "Name Prefix Marker MaxKeys IsTruncated Contents"
    );
    assert_eq!(
        fields(&get(&s3, "/data?max-keys=1&delimiter=/")),
        "Name Prefix Marker NextMarker MaxKeys Delimiter IsTruncated Contents"
    );
    let versions = get(&s3, "/data?versions&max-keys=1");
    assert_eq!(
        fields(&versions),
        "IsTruncated KeyMarker VersionIdMarker NextKeyMarker NextVersionIdMarker Version Name Prefix MaxKeys"
    );
    assert_eq!(
        ["VersionId", "IsLatest", "Size", "NextVersionIdMarker"].map(|name| versions.one(name)),
        ["null", "true", "9", "null"]
    );
    let rest = get(&s3, "/data?versions&key-marker=a&version-id-marker=null");
    assert_eq!(rest.all("Size"), ["0"]);
    for query in ["version-id-marker=null", "key-marker=a&version-id-marker=1"] {
        s3.request("GET", &format!("/data?versions&{query}"))
            .fails(400, "InvalidArgument");
    }
}

#[test]
fn buckets_are_in_the_region_of_the_gateway() {
    let (_cluster, s3) = start(&["--region", "us-east-1"]);
    assert!(get(&s3, "/").all("BucketRegion").is_empty());
    assert_eq!(get(&s3, "/?bucket-region=us-east-1").all("BucketRegion"), ["us-east-1"]);
    assert!(get(&s3, "/?bucket-region=eu-west-1").all("Name").is_empty());
    s3.request("GET", "/?max-buckets=0").fails(400, "InvalidArgument");
    let create = |region| {
        s3.request("PUT", "/new").body(format!(
            "<CreateBucketConfiguration><LocationConstraint>{region}</LocationConstraint></CreateBucketConfiguration>"
        ))
    };
    create("eu-west-1").fails(400, "IllegalLocationConstraintException");
    create("us-east-1").ok();
}

#[test]
fn a_deletion_can_depend_on_a_size_or_a_time() {
    let (_cluster, s3) = start(&[]);
    put(&s3, "/data/k", "four");
    let (found, past) = (get(&s3, "/data/k"), "Mon, 01 Jan 2001 00:00:00 GMT");
    let time = found.header("last-modified");
    let delete = |size, time: &str| {
        let request = s3.request("DELETE", "/data/k").header("x-amz-if-match-size", size);
        request.header("x-amz-if-match-last-modified-time", time)
    };
    for (size, time) in [(3, time), (4, past)] {
        delete(size, time).fails(412, "PreconditionFailed");
        let object = format!("<Key>k</Key><Size>{size}</Size><LastModifiedTime>{time}</LastModifiedTime>");
        let many = s3
            .request("POST", "/data?delete")
            .body(format!("<Delete><Object>{object}</Object></Delete>"));
        assert_eq!(many.ok().one("Code"), "PreconditionFailed");
    }
    delete(4, "yesterday").fails(400, "InvalidArgument");
    delete(4, time).ok();
    s3.request("GET", "/data/k").fails(404, "NoSuchKey");
    delete(3, past).ok();

    let upload = &begin_upload(&s3, "/data/k");
    let abort = |time: &str| {
        s3.request("DELETE", upload)
            .header("x-amz-if-match-initiated-time", time)
    };
    abort(past).fails(412, "PreconditionFailed");
    let began: jiff::Timestamp = get(&s3, "/data?uploads").one("Initiated").parse().unwrap();
    abort(&began.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string()).ok();
    abort(past).ok();
}
