//! Checks version 4 against the examples in Amazon's documentation, and against the verifier of `s3s`.

use bytes::Bytes;
use gabion_protocol::keys::hex;
use gabion_protocol::process::wall_ms;
use hyper::header::HeaderName;
use hyper::http::Extensions;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Request, StatusCode, Uri};
use ring::{digest, hmac};
use s3s::auth::SimpleAuth;
use s3s::route::S3Route;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Request, S3Response, S3Result};

use super::version4::Claim;
use crate::http::chunked::ChunkDecoder;

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

/// The time of Amazon's examples.
const EXAMPLE_MS: i64 = 1_369_353_600_000;

fn head(method: &str, target: &str, headers: &[(String, String)]) -> Option<Parts> {
    let (mut head, ()) = Request::builder()
        .method(method)
        .uri(target)
        .body(())
        .ok()?
        .into_parts();
    for (name, value) in headers {
        head.headers
            .append(HeaderName::try_from(name).ok()?, value.parse().ok()?);
    }
    Some(head)
}

fn is_accepted(head: &Parts, secret: &str, now_ms: i64) -> bool {
    Claim::of(head, now_ms).is_ok_and(|claim| claim.credential.access_key == "ann" && claim.verify(secret).is_ok())
}

/// The texts of a request, in the order of the constants below.
#[derive(Debug, Clone)]
struct Texts([String; 8]);

const TARGET: usize = 1;
const SCOPE: usize = 2;
const SIGNED: usize = 3;
const TIME: usize = 4;
const PAYLOAD: usize = 5;

impl Texts {
    fn at(time_ms: i64) -> Self {
        let time = jiff::Timestamp::from_millisecond(time_ms).unwrap();
        let time = time.strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let signed = "host;x-amz-content-sha256;x-amz-date;x-amz-meta-a";
        let payload = hex(&[0xab; 32]);
        Self(
            [
                "PUT",
                "/bucket/a/b.txt?x-id=PutObject",
                &scope,
                signed,
                &time,
                &payload,
                "localhost:1",
                "one two",
            ]
            .map(str::to_owned),
        )
    }

    fn headers(&self) -> Vec<(String, String)> {
        let names = ["x-amz-date", "x-amz-content-sha256", "host", "x-amz-meta-a"].map(str::to_owned);
        names.into_iter().zip(self.0[TIME..].iter().cloned()).collect()
    }

    /// Returns the signature of a client that signs the texts as they are, without making them canonical.
    fn signature(&self) -> String {
        let (texts, headers) = (&self.0, self.headers());
        let line = |name: &str| {
            let found = headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
            format!("{name}:{}\n", found.map_or("", |(_, value)| value))
        };
        let lines: String = texts[SIGNED].split(';').map(line).collect();
        let (path, query) = texts[TARGET].split_once('?').unwrap_or((&texts[TARGET], ""));
        let canonical = [&texts[0], path, query, &lines, &texts[SIGNED], &texts[PAYLOAD]].join("\n");
        let hash = hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
        let text = ["AWS4-HMAC-SHA256", &texts[TIME], &texts[SCOPE], &hash].join("\n");
        let sign = |key: Vec<u8>, part: &str| {
            let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes());
            tag.as_ref().to_vec()
        };
        let parts = texts[SCOPE].split('/').chain([text.as_str()]);
        hex(&parts.fold(format!("AWS4{SECRET}").into_bytes(), sign))
    }

    fn head(&self, signature: &str) -> Option<Parts> {
        let (scope, signed, mut headers) = (&self.0[SCOPE], &self.0[SIGNED], self.headers());
        let value = format!("AWS4-HMAC-SHA256 Credential=ann/{scope}, SignedHeaders={signed}, Signature={signature}");
        headers.push(("authorization".to_owned(), value));
        head(&self.0[0], &self.0[TARGET], &headers)
    }

    /// Returns all requests that differ from this one in a single character.
    fn neighbours(&self) -> Vec<Self> {
        let mut all = Vec::new();
        for (number, text) in self.0.iter().enumerate() {
            for at in 0..=text.len() {
                for new in ["", " ", "\t", "0", "6", "a", "A", "/", "%", "+", ";", ",", "?", "é"] {
                    for rest in [&text[at..], text.get(at + 1..).unwrap_or_default()] {
                        let mut changed = self.clone();
                        changed.0[number] = [&text[..at], new, rest].concat();
                        all.extend((changed.0 != self.0).then_some(changed));
                    }
                }
            }
        }
        all
    }
}

/// Answers every request whose signature `s3s` has accepted.
struct Oracle;

impl s3s::S3 for Oracle {}

#[async_trait::async_trait]
impl S3Route for Oracle {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        true
    }

    async fn call(&self, _: S3Request<Body>) -> S3Result<S3Response<Body>> {
        Ok(S3Response::new(Body::empty()))
    }
}

/// Returns whether `s3s` accepts the signature, or `None` if it refuses the path, the host or the name of the region.
async fn verdict_of_s3s(service: &S3Service, head: &Parts) -> Option<bool> {
    let response = service
        .call(Request::from_parts(head.clone(), Body::empty()))
        .await
        .unwrap();
    let body = String::from_utf8(response.body().bytes().unwrap_or_default().into()).unwrap();
    let is_about_names =
        ["InvalidURI", "invalid credential region", "invalid header: Host"].map(|text| body.contains(text));
    (!is_about_names.contains(&true)).then(|| response.status() == StatusCode::OK)
}

#[tokio::test]
async fn the_verdict_is_that_of_s3s() {
    let mut service = S3ServiceBuilder::new(Oracle);
    service.set_auth(SimpleAuth::from_single("ann", SECRET));
    service.set_route(Oracle);
    let (service, now_ms) = (service.build(), wall_ms());

    let original = Texts::at(now_ms);
    let (signature, mut counts, mut different) = (original.signature(), [0; 2], Vec::new());
    let mut head = original.head(&signature).unwrap();
    assert!(is_accepted(&head, SECRET, now_ms));
    head.headers.append("x-amz-meta-a", "more".parse().unwrap());
    assert!(!is_accepted(&head, SECRET, now_ms), "a header was repeated");
    for changed in original.neighbours() {
        for (is_signed_again, signature) in [(false, &signature), (true, &changed.signature())] {
            let Some(head) = changed.head(signature) else {
                continue;
            };
            let Some(expected) = verdict_of_s3s(&service, &head).await else {
                continue;
            };
            let found = is_accepted(&head, SECRET, now_ms);
            // s3s accepts the names of the signed headers in any order and letter case.
            let is_stricter = changed.0[SIGNED] != original.0[SIGNED] && !found;
            // Some clients sign a path as they send it, and s3s allows that only for some paths.
            let is_raw_path = is_signed_again && changed.0[TARGET].contains('%') && found;
            if found != expected && !is_stricter && !is_raw_path {
                different.push((changed.clone(), is_signed_again, found));
            }
            counts[usize::from(found)] += 1;
        }
    }
    assert!(different.is_empty(), "{different:?}");
    assert!(counts.iter().all(|count| *count > 500), "only {counts:?} were compared");
}

/// Returns a request with the time and the credential of Amazon's examples. All its `headers` are signed.
fn example(method: &str, target: &str, headers: &[(&str, &str)], signature: &str) -> Parts {
    let mut all = Vec::from_iter(
        headers
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
    );
    all.push(("x-amz-date".to_owned(), "20130524T000000Z".to_owned()));
    let names = Vec::from_iter(all.iter().map(|(name, _)| name.as_str())).join(";");
    let credential = "ann/20130524/us-east-1/s3/aws4_request";
    let value = format!("AWS4-HMAC-SHA256 Credential={credential},SignedHeaders={names},Signature={signature}");
    all.push(("authorization".to_owned(), value));
    head(method, target, &all).unwrap()
}

#[test]
fn a_signed_header_is_valid_for_a_quarter_of_an_hour() {
    let headers = [
        ("host", "examplebucket.s3.amazonaws.com"),
        ("range", "bytes=0-9"),
        (
            "x-amz-content-sha256",
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
        ),
    ];
    let signature = "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";
    let head = example("GET", "/test.txt", &headers, signature);
    for (minutes, is_recent) in [(0, true), (15, true), (-15, true), (16, false), (-16, false)] {
        assert_eq!(is_accepted(&head, SECRET, EXAMPLE_MS + minutes * 60_000), is_recent);
    }
    assert!(!is_accepted(&head, "another secret", EXAMPLE_MS));
    let respelt = example("GET", "/test.txt", &headers, &signature.to_uppercase());
    assert!(
        !is_accepted(&respelt, SECRET, EXAMPLE_MS),
        "a replay would not be noticed"
    );
}

#[test]
fn a_url_is_valid_only_as_it_was_signed_and_until_it_expires() {
    let url = "/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request\
               &X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host\
               &X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
    let is_valid = |url: &str, seconds: i64| {
        let head = head("GET", url, &[("host".into(), "examplebucket.s3.amazonaws.com".into())]);
        head.is_some_and(|head| {
            Claim::of(&head, EXAMPLE_MS + seconds * 1000)
                .and_then(|claim| claim.verify(SECRET))
                .is_ok()
        })
    };
    assert_eq!(
        [-901, -900, 86_400, 86_401].map(|age| is_valid(url, age)),
        [false, true, true, false]
    );
    for more in ["&acl", "&X-Amz-Signature=0", "&X-Amz-Expires=86400"] {
        assert!(!is_valid(&format!("{url}{more}"), 0), "{more}");
    }
    for at in 0..url.len() {
        assert!(!is_valid(&[&url[..at], &url[at + 1..]].concat(), 0), "{at}");
    }
}

/// Returns the content and the trailer of `body`, which arrives in pieces of `piece_bytes`.
fn decode(head: &Parts, body: &str, piece_bytes: usize) -> S3Result<(Vec<u8>, HeaderMap)> {
    let signatures = Claim::of(head, EXAMPLE_MS)?.verify(SECRET)?.unwrap();
    let (mut decoder, mut content) = (ChunkDecoder::new(signatures), Vec::new());
    for piece in body.as_bytes().chunks(piece_bytes) {
        let mut piece = Bytes::copy_from_slice(piece);
        while let Some(bytes) = decoder.next(&mut piece)? {
            content.extend_from_slice(&bytes);
        }
    }
    Ok((content, decoder.finish()?))
}

#[test]
fn signed_chunks_and_their_trailer_cannot_be_changed() {
    let headers = [
        ("content-encoding", "aws-chunked"),
        ("host", "s3.amazonaws.com"),
        ("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"),
        ("x-amz-decoded-content-length", "66560"),
        ("x-amz-storage-class", "REDUCED_REDUNDANCY"),
        ("x-amz-trailer", "x-amz-checksum-crc32c"),
    ];
    let signature = "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e";
    let head = example("PUT", "/examplebucket/chunkObject.txt", &headers, signature);
    let chunk = |length, signature| format!("{length:x};chunk-signature={signature}\r\n{}\r\n", "a".repeat(length));
    let first = chunk(
        65536,
        "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
    );
    let second = chunk(1024, "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7");
    let last = "0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992\r\n";
    let checksum = "x-amz-checksum-crc32c:sOO8/Q==\r\n";
    let end = "x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n";
    let body = [&first, &second, last, checksum, end].concat();
    for piece_bytes in [7, 1000, body.len()] {
        let (content, trailer) = decode(&head, &body, piece_bytes).unwrap();
        assert!(content == [b'a'; 66560]);
        assert_eq!(
            trailer,
            crate::http::headers::of(&[("x-amz-checksum-crc32c", "sOO8/Q==")])
        );
    }
    for (number, tampered) in [
        body.replacen("aaaa", "aaab", 1),
        body.replace("sOO8", "AAAA"),
        [&first, last, checksum, end].concat(),
        [&second, &first, last, checksum, end].concat(),
        [&first, "1\r\na\r\n", &second, last, checksum, end].concat(),
        [&first, &second, "0\r\n", checksum, end].concat(),
        [&first, &second, last, checksum].concat(),
        [&first, &second, last, end].concat(),
        [&body, "x-amz-checksum-sha1:a\r\n"].concat(),
    ]
    .iter()
    .enumerate()
    {
        let error = decode(&head, tampered, 1000).unwrap_err();
        assert_eq!(error.code().as_str(), "SignatureDoesNotMatch", "{number}");
    }
}

#[test]
fn unsigned_chunks_need_the_right_framing() {
    let mut texts = Texts::at(EXAMPLE_MS);
    texts.0[PAYLOAD] = "STREAMING-UNSIGNED-PAYLOAD-TRAILER".to_owned();
    texts.0[TARGET] = "/b/k?x-amz-decoded-content-length=31&x-amz-trailer=sum".to_owned();
    let mut head = texts.head(&texts.signature()).unwrap();
    head.headers.extend(crate::http::headers::of(&[
        ("x-amz-decoded-content-length", "31"),
        ("x-amz-trailer", "sum"),
    ]));
    let body = "1a\r\nabcdefghijklmnopqrstuvwxyz\r\n5\r\n\r\n0\r\n\r\n0\r\nSum: 1\n\r\n\r\n";
    for piece_bytes in 1..=body.len() {
        let (content, trailer) = decode(&head, body, piece_bytes).unwrap();
        assert_eq!(content, b"abcdefghijklmnopqrstuvwxyz\r\n0\r\n");
        assert_eq!(trailer["sum"], "1");
    }
    let code = |body: &str| decode(&head, body, 7).unwrap_err().code().as_str().to_owned();
    for body in ["x\r\n", "1\n", "1\r\nab\r\n", "1;s\r\n", &"0".repeat(300)] {
        assert_eq!(code(body), "InvalidRequest", "{body:?}");
    }
    for body in ["", "3\r\nab", "3\r\nabc\r\n", "ffffffffffffffff\r\nabc", "0\r\nsum\r\n"] {
        assert_eq!(code(body), "IncompleteBody", "{body:?}");
    }
}

#[test]
fn a_unicode_space_in_a_header_may_be_signed_as_it_is_or_as_a_space() {
    let now_ms = 1_798_761_600_000;
    let with = |value: &str| {
        let mut texts = Texts::at(now_ms);
        *texts.0.last_mut().unwrap() = value.to_owned();
        texts
    };
    for (signed, is_valid) in [("a\u{3000}b", true), ("a b", true), ("a\u{a0}b", false), ("ab", false)] {
        let mut head = Texts::at(now_ms).head(&with(signed).signature()).unwrap();
        let sent = "a\u{3000}b".as_bytes().try_into().unwrap();
        head.headers.insert("x-amz-meta-a", sent);
        assert_eq!(is_accepted(&head, SECRET, now_ms), is_valid, "{signed:?}");
    }
}
