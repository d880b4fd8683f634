//! Signatures for a region whose name `s3s` refuses, such as `GRA` or `EU_West`.
//!
//! The gateway verifies such a signature itself, and replaces it with one for the default region. `s3s` then checks everything else as
//! usual. A wrong signature is never replaced with a right one.

use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{HeaderMap, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::{digest, hmac};
use s3s::HttpRequest;
use s3s::region::Region;

use super::chunks;
use crate::command::args::DEFAULT_REGION;
use crate::http::headers::{header, parameter, parameters};
use crate::objects::checksums::hex;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// What a request that is signed for such a region claims about its sender.
pub(crate) struct Claim {
    pub(crate) access_key: String,
    date: String,
    region: String,
    time: String,
    signed_headers: String,
    signature: String,
    is_presigned: bool,
}

impl Claim {
    /// Returns `None` if `s3s` accepts the region, or if the request is so malformed that `s3s` will refuse it anyway.
    pub(crate) fn of(request: &HttpRequest) -> Option<Self> {
        let authorization = header(request.headers(), "authorization");
        let field = |name: &str| match authorization {
            // The screening and the protection against replays must have seen the very same fields.
            Some(text) => match Vec::from_iter(text.split(&format!("{name}=")))[..] {
                [_, rest] => rest.split(',').next().map(str::to_owned),
                _ => None,
            },
            None => parameter(request.uri(), &format!("X-Amz-{name}")).map(String::from),
        };
        let credential = field("Credential")?;
        let [access_key, date, region, "s3", "aws4_request"] = Vec::from_iter(credential.split('/'))[..] else {
            return None;
        };
        if region.is_empty() || region.parse::<Region>().is_ok() {
            return None;
        }
        Some(Self {
            access_key: access_key.to_owned(),
            date: date.to_owned(),
            region: region.to_owned(),
            time: match authorization {
                Some(_) => header(request.headers(), "x-amz-date")?.to_owned(),
                None => field("Date")?,
            },
            signed_headers: field("SignedHeaders")?,
            signature: field("Signature")?,
            is_presigned: authorization.is_none(),
        })
    }

    /// Signs `request` for the default region, if the holder of `secret` has signed it. Otherwise it stays unchanged, and `s3s` refuses
    /// it.
    pub(crate) fn translate(&self, request: &mut HttpRequest, secret: &str) -> Option<()> {
        let [sent, passed] = [&*self.region, DEFAULT_REGION].map(|region| Signer::new(self, region, secret));
        let raw_path = request.uri().path().to_owned();
        let path = percent_encode(&Vec::from_iter(percent_decode_str(&raw_path)), IN_PATH).to_string();
        let (method, lines) = (request.method().to_string(), self.header_lines(request.headers())?);
        let digest = |path: &str, query: &str| sha256([&method, path, query, &lines].join("\n").as_bytes());
        // Some clients sign the path as they send it, without encoding it in the canonical way.
        let query = canonical_query(request.uri(), None);
        let is_signed = |path: &str| sent.verify(ALGORITHM, &digest(path, &query), &self.signature);
        if !is_signed(&path) && !is_signed(&raw_path) {
            return None;
        }
        let credential = format!("{}/{}", self.access_key, passed.scope);
        if self.is_presigned {
            let query = canonical_query(request.uri(), Some(&credential));
            let signature = passed.sign(ALGORITHM, &digest(&path, &query));
            *request.uri_mut() = format!("{raw_path}?{query}&X-Amz-Signature={signature}").parse().ok()?;
            return Some(());
        }
        let (names, signature) = (&self.signed_headers, passed.sign(ALGORITHM, &digest(&path, &query)));
        let value = format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}");
        request
            .headers_mut()
            .insert(AUTHORIZATION, HeaderValue::try_from(value).ok()?);
        if header(request.headers(), "x-amz-content-sha256")?.starts_with("STREAMING-AWS4-HMAC") {
            let body = std::mem::take(request.body_mut());
            *request.body_mut() = chunks::translate(body, [(sent, self.signature.clone()), (passed, signature)]);
        }
        Some(())
    }

    /// Returns the end of the canonical request: the signed headers, their names, and the hash of the payload.
    fn header_lines(&self, headers: &HeaderMap) -> Option<String> {
        let mut names = Vec::from_iter(self.signed_headers.split(';'));
        names.sort_unstable();
        let mut lines = String::new();
        for name in &names {
            let values = headers.get_all(*name).into_iter().map(|value| {
                let text = String::from_utf8_lossy(value.as_bytes());
                Vec::from_iter(text.split_whitespace()).join(" ")
            });
            lines += &format!("{name}:{}\n", Vec::from_iter(values).join(","));
        }
        let payload = match self.is_presigned {
            true => "UNSIGNED-PAYLOAD",
            false => header(headers, "x-amz-content-sha256")?,
        };
        Some(format!("{lines}\n{}\n{payload}", names.join(";")))
    }
}

/// Returns the query without a signature, in canonical form. `credential` replaces that of a presigned URL.
fn canonical_query(uri: &Uri, credential: Option<&str>) -> String {
    let encode = |text: &str| percent_encode(text.as_bytes(), IN_QUERY).to_string();
    let signed = parameters(uri).filter(|(name, _)| name != "X-Amz-Signature");
    let mut pairs = Vec::from_iter(signed.map(|(name, value)| {
        let replacement = credential.filter(|_| name == "X-Amz-Credential");
        (encode(&name), encode(replacement.unwrap_or(&value)))
    }));
    pairs.sort_by(|first, second| first.0.cmp(&second.0));
    Vec::from_iter(pairs.iter().map(|(name, value)| format!("{name}={value}"))).join("&")
}

pub(super) fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Computes the signatures of one request for one region.
pub(super) struct Signer {
    key: hmac::Key,
    time: String,
    scope: String,
}

impl Signer {
    fn new(claim: &Claim, region: &str, secret: &str) -> Self {
        let scope = format!("{}/{region}/s3/aws4_request", claim.date);
        Self {
            key: super::signing_key(secret, &scope),
            time: claim.time.clone(),
            scope,
        }
    }

    pub(super) fn sign(&self, algorithm: &str, subject: &str) -> String {
        hex(hmac::sign(&self.key, self.text(algorithm, subject).as_bytes()).as_ref())
    }

    /// Returns whether `signature` is right. The comparison takes constant time.
    pub(super) fn verify(&self, algorithm: &str, subject: &str, signature: &str) -> bool {
        // The protection against replays relies on each signature having only one spelling.
        let tag = hex_simd::decode_to_vec(signature)
            .ok()
            .filter(|tag| hex(tag) == signature);
        tag.is_some_and(|tag| hmac::verify(&self.key, self.text(algorithm, subject).as_bytes(), &tag).is_ok())
    }

    fn text(&self, algorithm: &str, subject: &str) -> String {
        [algorithm, &self.time, &self.scope, subject].join("\n")
    }
}
