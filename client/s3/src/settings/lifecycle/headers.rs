//! The response headers that announce what the lifecycle rules will do to an object or an upload.

use gabion_client::Metadata;
use gabion_client::objects::upload_began_ms;
use hyper::HeaderMap;
use s3s::dto::{Timestamp, TimestampFormat};

use super::{Candidate, Lifecycle};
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
        let candidate = self.expires_objects().then(|| Candidate::new(key, object))??;
        let (ms, rule) = self.expiry(&candidate)?;
        let mut date = Vec::new();
        attributes::timestamp(ms)
            .format(TimestampFormat::HttpDate, &mut date)
            .ok()?;
        let (date, rule) = (String::from_utf8(date).ok()?, encode(rule));
        Some(format!("expiry-date=\"{date}\", rule-id=\"{rule}\""))
    }

    /// Returns the values of `x-amz-abort-date` and `x-amz-abort-rule-id`, if a rule aborts the upload `id` for `key`.
    pub(crate) fn abortion_values(&self, key: &str, id: &str) -> Option<(Timestamp, String)> {
        let (ms, rule) = self.abortion(key, upload_began_ms(id)?)?;
        Some((attributes::timestamp(ms), encode(rule)))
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
