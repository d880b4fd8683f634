//! Uploads from HTML forms, which S3 calls PostObject.
//!
//! A form is turned into the PutObject request that has the same effect, and is then authorised and stored like any
//! other. `s3s` is not used for forms: it holds the whole file in memory, even that of an unsigned form, and refuses a
//! form 15 minutes after it was signed, whatever its policy says.

mod answer;
mod body;
mod conditions;
mod fields;
mod framing;
mod signature;

use hyper::Method;
use hyper::http::request::Parts;

pub(crate) use answer::respond;
pub(crate) use body::{file, read_fields};
pub(crate) use conditions::{ANY_LENGTH, check_policy};
pub(crate) use framing::{FileScanner, delimiter, parse};
pub(crate) use signature::Claim;

use crate::http::headers::{header, parameters};

/// Whether the request is the upload of a form. Other operations that use POST may have any content type.
pub(crate) fn is_form(head: &Parts) -> bool {
    head.method == Method::POST
        && header(&head.headers, "content-type")
            .is_some_and(|kind| kind.to_ascii_lowercase().starts_with("multipart/form-data"))
        && !parameters(&head.uri).any(|(name, _)| matches!(&*name, "uploads" | "uploadId" | "delete"))
}
