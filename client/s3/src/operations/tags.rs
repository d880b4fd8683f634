//! The operations on the tags of an object.

use std::sync::Arc;

use hyper::{HeaderMap, StatusCode};
use s3s::dto::{Tag, Tagging};
use s3s::{HttpResponse, S3Result};

use crate::documents::xml_output::Xml;
use crate::http::response;
use crate::objects::{attributes, payload};
use crate::pipeline::verified::Verified;
use crate::store::object_changes;

pub(crate) async fn get(request: &Verified) -> S3Result<HttpResponse> {
    let found = request.locate_object().await?.require().await?;
    let describe = |tag: Tag| Xml::default().optional("Key", tag.key).optional("Value", tag.value);
    let tags = Xml::default().children("Tag", attributes::tags(&found).into_iter().map(describe));
    let tagging = Xml::default().child("TagSet", tags).into_root("Tagging");
    Ok(response::xml(&tagging, HeaderMap::new()))
}

pub(crate) async fn put(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let tagging: Tagging = payload::required_document(request).await?;
    replace(request, &tagging.tag_set).await?;
    Ok(response::empty(StatusCode::OK))
}

pub(crate) async fn delete(request: &Verified) -> S3Result<HttpResponse> {
    replace(request, &[]).await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

/// Replaces the tags of the request's object. Fails if there is no such object, or the tags are invalid.
async fn replace(request: &Verified, tags: &[Tag]) -> S3Result {
    let object = request.locate_object().await?;
    Box::pin(object_changes::update(&object, vec![attributes::for_tags(tags)?])).await
}
