//! Verifies the most common kind of signature without a pass through `s3s`, and with a signing key that is derived once a day.
//!
//! A request is *ordinary* if it is signed in its `Authorization` header and is in canonical form as it was sent: it has no query
//! except `x-id`, and nothing in its path or its signed headers needs to be encoded, sorted or trimmed.
//!
//! Invariant: this module accepts only requests that `s3s` accepts. It never refuses one, but leaves that to `s3s`.

use std::collections::HashMap;

use hyper::HeaderMap;
use hyper::http::request::Parts;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use parking_lot::Mutex;
use ring::{digest, hmac};

use crate::access::keys::AccessKey;
use crate::objects::checksums::hex;

/// How far the time of a request may be from ours. This is a little less than the 15 minutes that `s3s` allows.
const SKEW_MS_MAX: u64 = 14 * 60 * 1000;
/// The cache is emptied when it has this many keys.
const SIGNING_KEYS_MAX: usize = 1024;

/// What an ordinary request claims about its sender.
pub(crate) struct Claim<'a> {
    pub(crate) access_key: &'a str,
    /// The date, the region, `s3` and `aws4_request`, separated by slashes.
    scope: &'a str,
    string_to_sign: String,
    signature: Vec<u8>,
}

impl<'a> Claim<'a> {
    /// Returns the claim of a request that arrives at `now_ms`, if the request is ordinary and recent.
    pub(crate) fn of(head: &'a Parts, now_ms: i64) -> Option<Self> {
        let (headers, path) = (&head.headers, head.uri.path());
        let fields = plain_header(headers, "authorization")?.strip_prefix("AWS4-HMAC-SHA256 Credential=")?;
        let (credential, fields) = split_at_field(fields, "SignedHeaders=")?;
        let (signed_headers, signature) = split_at_field(fields, "Signature=")?;
        let (access_key, scope) = credential.split_once('/')?;
        let (date, region) = scope.strip_suffix("/s3/aws4_request")?.split_once('/')?;
        let time = plain_header(headers, "x-amz-date")?;
        let payload = plain_header(headers, "x-amz-content-sha256")?;
        let query = head.uri.query();
        let is_operation = |name| consists_of(name, |byte| byte.is_ascii_alphabetic());
        let is_ordinary = query.is_none_or(|query| query.strip_prefix("x-id=").is_some_and(is_operation))
            && consists_of(path, |byte| byte.is_ascii_alphanumeric() || b"/-_.~".contains(&byte))
            && consists_of(region, |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
            && (payload == "UNSIGNED-PAYLOAD" || is_digest(payload))
            && !headers.contains_key("x-amz-decoded-content-length")
            && is_digest(signature)
            && time.split_once('T')?.0 == date
            && time_ms(time)?.abs_diff(now_ms) <= SKEW_MS_MAX
            && signed_headers.split(';').is_sorted_by(|first, second| first < second);
        if !is_ordinary {
            return None;
        }
        let mut canonical = String::with_capacity(512);
        canonical.extend([head.method.as_str(), "\n", path, "\n", query.unwrap_or_default(), "\n"]);
        for name in signed_headers.split(';') {
            let is_canonical = consists_of(name, |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
            let value = plain_header(headers, name).filter(|_| is_canonical && name != "authorization")?;
            canonical.extend([name, ":", value, "\n"]);
        }
        canonical.extend(["\n", signed_headers, "\n", payload]);
        let hash = hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
        Some(Self {
            access_key,
            scope,
            string_to_sign: ["AWS4-HMAC-SHA256", time, scope, &hash].join("\n"),
            signature: hex_simd::decode_to_vec(signature).ok()?,
        })
    }

    /// Returns whether `signer` has made the signature. The comparison takes constant time.
    fn is_signed_by(&self, signer: &hmac::Key) -> bool {
        hmac::verify(signer, self.string_to_sign.as_bytes(), &self.signature).is_ok()
    }
}

/// The signing key that each access key has last used, by the name of the access key.
#[derive(Default)]
pub(crate) struct SigningKeys(Mutex<HashMap<String, SigningKey>>);

struct SigningKey {
    secret: String,
    scope: String,
    signer: hmac::Key,
}

impl SigningKeys {
    /// Returns whether the holder of `key` has signed the request of `claim`.
    pub(crate) fn verify(&self, claim: &Claim<'_>, key: &AccessKey) -> bool {
        if let Some(signer) = self.find(key, claim.scope) {
            return claim.is_signed_by(&signer);
        }
        let signer = super::signing_key(&key.secret, claim.scope);
        // Only the holder of a key can change its entry.
        if !claim.is_signed_by(&signer) {
            return false;
        }
        let mut keys = self.0.lock();
        if keys.len() >= SIGNING_KEYS_MAX {
            keys.clear();
        }
        let (secret, scope) = (key.secret.clone(), claim.scope.to_owned());
        keys.insert(key.name.clone(), SigningKey { secret, scope, signer });
        true
    }

    fn find(&self, key: &AccessKey, scope: &str) -> Option<hmac::Key> {
        let keys = self.0.lock();
        let known = keys.get(&key.name)?;
        (known.secret == key.secret && known.scope == scope).then(|| known.signer.clone())
    }
}

/// Splits the fields of an `Authorization` header into the value before the field `name` and what follows that name.
fn split_at_field<'a>(fields: &'a str, name: &str) -> Option<(&'a str, &'a str)> {
    let (value, rest) = fields.split_once(',')?;
    Some((value, rest.trim_start_matches(' ').strip_prefix(name)?))
}

/// Returns the header `name` if there is exactly one, and it consists of ASCII words with single spaces between them.
fn plain_header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let mut values = headers.get_all(name).iter();
    let value = values.next().filter(|_| values.next().is_none())?.to_str().ok()?;
    let is_word = |word| consists_of(word, |byte| byte.is_ascii_graphic());
    value.split(' ').all(is_word).then_some(value)
}

/// Returns whether `text` is not empty, and all its bytes are allowed.
fn consists_of(text: &str, is_allowed: impl Fn(u8) -> bool) -> bool {
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// Returns whether `text` is a SHA-256 digest in lower-case hexadecimal.
fn is_digest(text: &str) -> bool {
    text.len() == 64 && consists_of(text, |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Parses a time such as `20130524T000000Z`, and returns it in milliseconds since 1970.
fn time_ms(text: &str) -> Option<i64> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let is_number = |digits: &str, length| digits.len() == length && consists_of(digits, |byte| byte.is_ascii_digit());
    if !is_number(date, 8) || !is_number(time, 6) {
        return None;
    }
    let pair = |digits: &str, at: usize| digits[at..at + 2].parse::<i8>().ok();
    let (year, month, day) = (date[..4].parse().ok()?, pair(date, 4)?, pair(date, 6)?);
    let civil = DateTime::new(year, month, day, pair(time, 0)?, pair(time, 2)?, pair(time, 4)?, 0).ok()?;
    Some(Offset::UTC.to_timestamp(civil).ok()?.as_millisecond())
}
