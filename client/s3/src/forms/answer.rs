//! The response to a form whose file was stored.

use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, LOCATION};
use hyper::{StatusCode, Uri};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use s3s::HttpResponse;

use super::fields::Form;
use crate::documents::xml_output::Xml;
use crate::documents::xml_tree::document;
use crate::http::headers::header;

/// The ASCII characters that a browser would encode in a URL.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');

/// Turns the successful `response` of PutObject into the one that `form` asks for. The form was sent to `bucket_url`.
pub(crate) fn respond(form: &Form, bucket: &str, bucket_url: &str, response: &mut HttpResponse) {
    let etag = header(response.headers(), "etag").unwrap_or_default().to_owned();
    let mut location = format!("{}/{}", bucket_url.trim_end_matches('/'), form.encoded_key());
    let status = match (redirection(form, bucket, &etag), form.field("success_action_status")) {
        (Some(target), _) => {
            location = target;
            StatusCode::SEE_OTHER
        }
        (None, Some("200")) => StatusCode::OK,
        (None, Some("201")) => {
            let content = Xml::default().text("Location", &*location).text("Bucket", bucket);
            let content = content.text("Key", form.key()).etag(etag.trim_matches('"'));
            *response.body_mut() = document(&content.into_root("PostResponse")).into();
            let headers = response.headers_mut();
            headers.remove(CONTENT_LENGTH);
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
            StatusCode::CREATED
        }
        // S3 ignores any other value.
        (None, _) => StatusCode::NO_CONTENT,
    };
    *response.status_mut() = status;
    let location = HeaderValue::try_from(location).ok();
    response
        .headers_mut()
        .extend(location.map(|location| (LOCATION, location)));
}

/// Returns the URL to which the browser is sent. As in S3, one that is not a valid HTTP URL is ignored.
fn redirection(form: &Form, bucket: &str, etag: &str) -> Option<String> {
    let asked = form
        .field("success_action_redirect")
        .or_else(|| form.field("redirect"))?;
    let asked = utf8_percent_encode(asked, ENCODED).to_string();
    let (url, fragment) = asked.split_at(asked.find('#').unwrap_or(asked.len()));
    let parsed = url.parse::<Uri>().ok()?;
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs([("bucket", bucket), ("key", form.key()), ("etag", etag)])
        .finish();
    let separator = if parsed.query().is_some() { '&' } else { '?' };
    let is_valid = matches!(parsed.scheme_str(), Some("http" | "https"));
    is_valid.then(|| format!("{url}{separator}{query}{fragment}"))
}
