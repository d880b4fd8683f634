//! Server-side encryption. The gateway encrypts nothing itself: it confirms SSE-S3 while the cluster's disks are encrypted.
//!
//! As in S3, every bucket then has that default and cannot turn it off, so nothing is stored for a bucket or an object.

use std::sync::Arc;

use hyper::header::HeaderValue;
use hyper::{HeaderMap, StatusCode};
use s3s::{HttpResponse, S3Error, S3Result, s3_error};

use crate::access::policy::Action;
use crate::documents::xml_input::malformed;
use crate::documents::xml_output::Xml;
use crate::http::headers::{ENCRYPTION, ENCRYPTION_ALGORITHM, header};
use crate::http::response;
use crate::objects::payload;
use crate::operations::configuration;
use crate::pipeline::verified::Verified;

const ROOT: &str = "ServerSideEncryptionConfiguration";
const DEFAULT: &str = "ApplyServerSideEncryptionByDefault";

/// Returns the value of [`ENCRYPTION`] for the response to `request`. Fails if it asks for encryption that the cluster lacks.
pub(crate) async fn confirm(request: &Verified) -> S3Result<Option<HeaderValue>> {
    let is_asked = header(&request.headers, ENCRYPTION) == Some(ENCRYPTION_ALGORITHM);
    let has_content = matches!(request.action, Some(Action::GetObject | Action::PutObject));
    match (is_asked || has_content) && request.gateway.store.is_encrypted().await? {
        true => Ok(Some(HeaderValue::from_static(ENCRYPTION_ALGORITHM))),
        false if is_asked => Err(not_encrypted()),
        false => Ok(None),
    }
}

pub(crate) async fn get(request: &Verified) -> S3Result<HttpResponse> {
    if !request.gateway.store.is_encrypted().await? {
        return configuration::absent(request, "ServerSideEncryptionConfigurationNotFoundError").await;
    }
    request.locate_bucket()?.require().await?;
    let default = Xml::default().text("SSEAlgorithm", ENCRYPTION_ALGORITHM);
    let rule = Xml::default().child(DEFAULT, default).text("BucketKeyEnabled", false);
    Ok(response::xml(
        &Xml::default().child("Rule", rule).into_root(ROOT),
        HeaderMap::new(),
    ))
}

pub(crate) async fn put(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    request.locate_bucket()?;
    let document = payload::small_document(request, ROOT).await?;
    document.allow_only(&["Rule"])?;
    let rule = document.required("Rule")?;
    // A bucket key concerns only KMS, and SSE-C is refused whether or not it is blocked.
    rule.allow_only(&[DEFAULT, "BucketKeyEnabled", "BlockedEncryptionTypes"])?;
    if let Some(default) = rule.optional(DEFAULT)? {
        let has_key = default.word("KMSMasterKeyID")?.is_some();
        match default.required("SSEAlgorithm")?.text()?.trim_ascii() {
            name if has_key || name.starts_with("aws:") => {
                return Err(s3_error!(NotImplemented, "Encryption with KMS keys is not supported."));
            }
            ENCRYPTION_ALGORITHM => {}
            name => return Err(malformed(format_args!("{name:?} is not a valid SSEAlgorithm"))),
        }
    }
    match request.gateway.store.is_encrypted().await? {
        true => Ok(response::empty(StatusCode::OK)),
        false => Err(not_encrypted()),
    }
}

/// Resets the bucket to the default, which it always has.
pub(crate) async fn delete(request: &Verified) -> S3Result<HttpResponse> {
    request.locate_bucket()?.require().await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

fn not_encrypted() -> S3Error {
    s3_error!(
        NotImplemented,
        "Server-side encryption is not available, because the cluster's disks are not known to be encrypted. An operator \
         must set cluster.encrypted_disks to expected, and resolve any finding DISK_NOT_ENCRYPTED."
    )
}
