//! The response headers that announce what the lifecycle rules will do to an object or an upload.

use gabion_client::Metadata;
use gabion_client::objects::upload_began_ms;
use gabion_protocol::process::wall_ms;
use hyper::HeaderMap;
use s3s::S3Result;

use super::{Candidate, Lifecycle};
use crate::http::headers::{date_value, value};
use crate::objects::attributes;

impl Lifecycle {
    /// Returns `x-amz-expiration` if a rule lets the `object` with this `key` expire, and otherwise no header.
    pub(crate) fn expiration_headers(&self, key: &str, object: &Metadata) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if let Some(Ok(value)) = self.expiration(key, object).map(|text| text.parse()) {
            headers.insert("x-amz-expiration", value);
        }
        headers
    }

    fn expiration(&self, key: &str, object: &Metadata) -> Option<String> {
        let candidate = self
            .expires_objects()
            .then(|| Candidate::new(key, object, wall_ms()))??;
        let (ms, rule) = self.expiry(&candidate)?;
        let date = date_value(&attributes::timestamp(ms)).ok()?;
        let (date, rule) = (date.to_str().ok()?, encode(rule));
        Some(format!("expiry-date=\"{date}\", rule-id=\"{rule}\""))
    }

    /// Returns `x-amz-abort-date` and `x-amz-abort-rule-id` if a rule aborts the upload `id` for `key`, and otherwise no header.
    pub(crate) fn abortion_headers(&self, key: &str, id: &str) -> S3Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        if let Some((ms, rule)) = upload_began_ms(id).and_then(|began_ms| self.abortion(key, began_ms)) {
            headers.insert("x-amz-abort-date", date_value(&attributes::timestamp(ms))?);
            headers.insert("x-amz-abort-rule-id", value(encode(rule))?);
        }
        Ok(headers)
    }
}

/// Returns the id of a rule, which can be any text, in a form that a header can hold. As in S3, spaces are kept.
fn encode(id: &str) -> String {
    String::from_iter(form_urlencoded::byte_serialize(id.as_bytes())).replace('+', " ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_id_keeps_its_spaces_and_cannot_end_its_quotes() {
        assert_eq!(super::encode("a b+\"é\n"), "a b%2B%22%C3%A9%0A");
    }
}
