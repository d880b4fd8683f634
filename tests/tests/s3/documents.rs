//! The XML in a request means what the XML standard says, whichever notation a client uses.

use gabion_tests::s3::encode;

use super::{begin_upload, complete, delete_many, get, in_chunks, put, raw, start};

#[test]
fn a_batch_deletes_exactly_the_keys_that_it_names() {
    let (cluster, s3) = start(&[]);
    // Each of these is what a careless parser would read for one of the other keys.
    let kept = ["a", "line\r\n", "report", "x"];
    for key in kept
        .iter()
        .chain(&["report&old", "e😀", "f😀", "line\n", " x ", "ab", "ü", "ö", "\u{1}"])
    {
        put(&s3, &format!("/data/{}", encode(key)), "");
    }
    let notations = [
        "report<![CDATA[&old]]>",
        "e&#128512;",
        "f&#x1F600;",
        "line\r\n",
        " x ",
        "a<!-- c -->b",
        "&#1;",
    ];
    assert_eq!(delete_many(&s3, &notations).ok().all("Deleted").len(), notations.len());
    let delete = || s3.request("POST", "/data?delete");
    let prefixed = "\u{feff}<s3:Delete xmlns:s3='http://s3.amazonaws.com/doc/2006-03-01/'>\n\
                    <s3:Quiet> 1 </s3:Quiet><s3:Object><s3:Key>ü</s3:Key></s3:Object></s3:Delete>";
    let utf16 = Vec::from_iter(prefixed.encode_utf16().flat_map(u16::to_le_bytes));
    assert!(delete().body(utf16).ok().all("Deleted").is_empty());
    delete()
        .body(b"<?xml version='1.0' encoding='ISO-8859-1'?><Delete><Object><Key>\xf6</Key></Object></Delete>")
        .ok();
    for unreadable in ["a&unknown;", "a<b/>", "a<![CDATA["] {
        delete_many(&s3, &["x", unreadable]).fails(400, "MalformedXML");
    }
    assert_eq!(cluster.names("/s3/data"), kept);
}

#[test]
fn tags_and_lists_of_parts_are_read_in_the_same_way() {
    let (_cluster, s3) = start(&[]);
    let upload = &begin_upload(&s3, "/data/k");
    let etag = put(&s3, &format!("{upload}&partNumber=1"), "part");
    let part = |number| format!("<Part>\n<PartNumber>{number}</PartNumber><ETag>\n<![CDATA[{etag}]]>\n</ETag></Part>");
    complete(&s3, upload, &[&part("1x")]).fails(400, "MalformedXML");
    let request = complete(&s3, upload, &[&part("\n  1\n")]);
    request
        .clone()
        .header("content-md5", "JfnnlDI7RTiF9RgfG2JNCw==")
        .fails(400, "BadDigest");
    request.ok();
    let tag = "<Tag><Key><![CDATA[k]]></Key><Value>a<![CDATA[ b]]>&#128512;</Value></Tag>";
    put(
        &s3,
        "/data/k?tagging",
        format!("<Tagging><TagSet>{tag}</TagSet></Tagging>"),
    );
    let tags = get(&s3, "/data/k?tagging");
    assert_eq!([tags.one("Key"), tags.one("Value")], ["k", "a b😀"]);
}

#[test]
fn a_document_may_come_in_chunks() {
    let (cluster, s3) = start(&[]);
    for key in ["a", "b", "c"] {
        put(&s3, &format!("/data/{key}"), "");
    }
    let delete = || s3.request("POST", "/data?delete");
    let document = |key| format!("<Delete><Object><Key>{key}</Key></Object></Delete>");
    delete().body(document("a")).without_length().ok();
    raw(
        &s3,
        &delete().with_signed_chunks(&[&document("b")[..9], &document("b")[9..]]),
    )
    .ok();
    let length = document("c").len();
    let damaged = format!(
        "{length:x}\r\n{}\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n",
        document("c")
    );
    in_chunks(delete().body(damaged), length as u64).fails(400, "BadDigest");
    assert_eq!(cluster.names("/s3/data"), ["c"]);
}
