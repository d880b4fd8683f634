//! Compares the verification of ordinary requests with that of `s3s`.

use gabion_protocol::process::wall_ms;
use hyper::header::HeaderName;
use ring::{digest, hmac};
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};

use super::ordinary::{Claim, SigningKeys};
use super::*;
use crate::access::keys::AccessKey;
use crate::objects::checksums::hex;

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

fn key(secret: &str) -> AccessKey {
    AccessKey::new("ann", Some(secret.to_owned())).unwrap()
}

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

fn is_accepted(keys: &SigningKeys, head: &Parts, secret: &str, now_ms: i64) -> bool {
    Claim::of(head, now_ms).is_some_and(|claim| claim.access_key == "ann" && keys.verify(&claim, &key(secret)))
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

struct NoOperations;

impl s3s::S3 for NoOperations {}

fn s3s() -> S3Service {
    let mut service = S3ServiceBuilder::new(NoOperations);
    service.set_auth(SimpleAuth::from_single("ann", SECRET));
    service.set_route(Interceptor);
    service.build()
}

async fn is_accepted_by_s3s(service: &S3Service, head: &Parts) -> bool {
    let (request, pending) = request(head, Body::empty());
    let response = service.call(request).await.unwrap();
    // This has nothing to do with the signature. The second pass refuses the name in any case.
    let body = response.body().bytes().unwrap_or_default();
    pending.finish().is_some() || String::from_utf8_lossy(&body).contains("InvalidBucketName")
}

#[test]
fn the_example_in_the_documentation_of_s3_is_accepted() {
    let headers = [
        ("host", "examplebucket.s3.amazonaws.com"),
        ("range", "bytes=0-9"),
        (
            "x-amz-content-sha256",
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
        ),
        ("x-amz-date", "20130524T000000Z"),
        (
            "authorization",
            "AWS4-HMAC-SHA256 Credential=ann/20130524/us-east-1/s3/aws4_request,\
             SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
             Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
        ),
    ];
    let head = head(
        "GET",
        "/test.txt",
        &headers.map(|(name, value)| (name.into(), value.into())),
    )
    .unwrap();
    let (keys, signed_ms) = (SigningKeys::default(), 1_369_353_600_000);
    for (minutes, is_recent) in [(0, true), (13, true), (-13, true), (16, false), (-16, false)] {
        assert_eq!(
            is_accepted(&keys, &head, SECRET, signed_ms + minutes * 60_000),
            is_recent
        );
    }
    assert!(
        !is_accepted(&keys, &head, "replaced", signed_ms),
        "the signing key of the old secret is not used"
    );
}

#[tokio::test]
async fn nothing_is_accepted_that_s3s_refuses() {
    let (service, keys, now_ms) = (s3s(), SigningKeys::default(), wall_ms());
    let original = Texts::at(now_ms);
    let (signature, mut accepted) = (original.signature(), 0);
    let mut head = original.head(&signature).unwrap();
    assert!(is_accepted(&keys, &head, SECRET, now_ms) && is_accepted_by_s3s(&service, &head).await);
    head.headers.append("x-amz-meta-a", "more".parse().unwrap());
    assert!(!is_accepted(&keys, &head, SECRET, now_ms), "a header was repeated");
    for changed in original.neighbours() {
        let Some(tampered) = changed.head(&signature) else {
            continue;
        };
        assert!(!is_accepted(&keys, &tampered, SECRET, now_ms), "{changed:?}");
        let signed_again = changed.head(&changed.signature()).unwrap();
        if is_accepted(&keys, &signed_again, SECRET, now_ms) {
            assert!(is_accepted_by_s3s(&service, &signed_again).await, "{changed:?}");
            accepted += 1;
        }
    }
    assert!(accepted > 500, "only {accepted} requests were compared");
}
