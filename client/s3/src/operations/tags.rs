//! The operations on the tags of an object.

use std::sync::Arc;

use hyper::StatusCode;
use s3s::{HttpResponse, S3Result};

use crate::documents::xml_output::Xml;
use crate::http::response;
use crate::objects::{attributes, payload};
use crate::pipeline::verified::Verified;
use crate::settings;
use crate::store::object_changes;

pub(crate) async fn get(request: &Verified) -> S3Result<HttpResponse> {
    let found = request.locate_object().await?.require().await?;
    let describe = |(key, value): attributes::Tag| Xml::default().text("Key", key).text("Value", value);
    let tags = Xml::default().children("Tag", attributes::tags(&found).into_iter().map(describe));
    let tagging = Xml::default().child("TagSet", tags).into_root("Tagging");
    Ok(response::xml(&tagging, request.version_headers(&found)))
}

pub(crate) async fn put(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let tags = settings::tags(&payload::required_document(request, "Tagging").await?)?;
    replace(request, &tags).await
}

pub(crate) async fn delete(request: &Verified) -> S3Result<HttpResponse> {
    let mut response = replace(request, &[]).await?;
    *response.status_mut() = StatusCode::NO_CONTENT;
    Ok(response)
}

/// Replaces the tags of the request's object. Fails if there is no such object, or the tags are invalid.
async fn replace(request: &Verified, tags: &[attributes::Tag]) -> S3Result<HttpResponse> {
    let object = request.locate_object().await?;
    let change = attributes::for_tags(tags)?;
    let changed = Box::pin(object_changes::update(&object, |_| vec![change.clone()])).await?;
    Ok(response::with_headers(request.version_headers(&changed)))
}
