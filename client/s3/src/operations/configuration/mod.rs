//! The operations that read and change the settings of a bucket, and the ACL of an object.
//!
//! `s3s` only recognises these operations. Their documents are stored and returned as documents, so they do not pass
//! through its types.

mod answers;
mod creation;

use std::sync::Arc;

use gabion_client::Ino;
use hyper::StatusCode;
use s3s::{HttpResponse, S3Result, s3_error};

pub(crate) use creation::initial_settings;

use crate::access::acl::{Acl, PUBLIC_READ, Place, PublicAccessBlock};
use crate::access::keys::CACHE_TIME;
use crate::access::policy::Target;
use crate::access::rights::Rights;
use crate::access::rights::operations::Task;
use crate::documents::json_input;
use crate::documents::xml_tree::Element;
use crate::errors;
use crate::http::headers::header;
use crate::objects::payload::Payload;
use crate::pipeline::verified::Verified;
use crate::settings::lifecycle::Lifecycle;
use crate::settings::{Kind, Settings, Stored};
use crate::store::{self, ATTEMPTS_MAX, Bucket, Store, object_changes};

/// The longest `AccessControlPolicy` in a request.
pub(crate) const ACL_BYTES_MAX: u64 = 4 << 10;

/// Carries out `task` for a request that was admitted. `key` is that of the object, if the task is about one.
pub(crate) async fn run(store: &Store, task: Task, key: &str, request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let bucket = store.bucket(&request.rights().bucket)?;
    let stored = Stored::read(&bucket).await?;
    let (kind, document, new) = match task {
        Task::Get(kind) => return answers::setting(&stored, kind),
        Task::GetPolicyStatus => return answers::policy_status(&stored, &request.requester),
        Task::Unused(root) => return Ok(answers::xml(root)),
        Task::Absent(code) => return Err(answers::absent(code)),
        Task::GetObjectAcl => {
            let found = store.readable(&bucket.name, key).await?.require_inspected().await?;
            return Ok(answers::acl(
                &stored,
                Place::new(stored.directory(), key).acl_of(&found),
            ));
        }
        Task::PutObjectAcl => {
            let acl = requested_acl(request).await?;
            request.rights().check_acl(acl, Some(key))?;
            Box::pin(object_changes::set_acl(&store.readable(&bucket.name, key).await?, acl)).await?;
            return Ok(answers::empty(StatusCode::OK));
        }
        Task::Delete(kind) => (kind, None, Settings::default()),
        Task::Put(Kind::Acl) => {
            let acl = requested_acl(request).await?;
            let document = (acl == Acl::PublicRead).then(|| PUBLIC_READ.to_owned());
            (
                Kind::Acl,
                document,
                Settings {
                    acl,
                    ..Settings::default()
                },
            )
        }
        Task::Put(kind) => {
            let body = Payload::of_document(request, kind.bytes_max(), Kind::too_long)?;
            let (document, settings) = check(kind, &body.into_bytes().await?.0, &bucket.name)?;
            check_transitions(request)?;
            (kind, Some(document), settings)
        }
    };
    Box::pin(write(
        &bucket,
        stored.directory(),
        (kind, document.as_deref()),
        &new,
        request,
    ))
    .await?;
    // Tags decide nothing, and are always read from the cluster.
    if kind != Kind::Tags {
        wait_for_gateways().await;
    }
    Ok(answers::changed(task))
}

/// Stores one setting, which `new` holds in its parsed form. The request is checked against the very settings that it changes, and
/// checked again if another request changes them first. Fails with `NoSuchBucket` if the bucket is no longer this `directory`.
async fn write(
    bucket: &Bucket,
    directory: Ino,
    (kind, document): (Kind, Option<&str>),
    new: &Settings,
    request: &Verified,
) -> S3Result {
    let newest_key = newest_key(new, request).await?;
    for _ in 0..ATTEMPTS_MAX {
        let stored = Stored::read(bucket).await?;
        if stored.directory() != directory {
            return Err(bucket.missing());
        }
        let rights = Rights {
            requester: Arc::clone(&request.requester),
            bucket: bucket.name.clone(),
            settings: Arc::new(Settings::new(&stored)),
        };
        rights.check(request.action(), Target::Bucket)?;
        check_effect(kind, new, &rights)?;
        let change = stored.change(kind, document, newest_key);
        let written = bucket.names().update(&bucket.path, change).await;
        if store::unless_outdated(written).map_err(errors::from_cluster)?.is_some() {
            return Ok(());
        }
    }
    Err(errors::contended())
}

/// Returns when every gateway uses the settings that were stored before the call. Nothing knows which gateways exist,
/// so they cannot be told.
pub(crate) async fn wait_for_gateways() {
    tokio::time::sleep(CACHE_TIME).await;
}

/// Returns the document that is stored for the `body` of a request, and the settings that consist of it alone. Fails if
/// it is not a valid setting of this `kind` for `bucket`.
pub(crate) fn check(kind: Kind, body: &[u8], bucket: &str) -> S3Result<(String, Settings)> {
    let document = match kind.root() {
        Some(root) => complete(kind, Element::parse(body, root)?)?,
        None => json_input::decode(body).map_err(|why| s3_error!(MalformedPolicy, "The policy is refused: {why}."))?,
    };
    if document.len() as u64 > kind.bytes_max() {
        return Err(Kind::too_long(kind.bytes_max()));
    }
    let mut settings = Settings::default();
    settings.set(kind, &document, bucket)?;
    Ok((document, settings))
}

/// Returns `document` as XML, with the elements that S3 adds to a setting of this `kind`.
fn complete(kind: Kind, mut document: Element) -> S3Result<String> {
    match kind {
        Kind::PublicAccessBlock => return PublicAccessBlock::parse(&document).map(PublicAccessBlock::to_xml),
        Kind::Lifecycle => Lifecycle::name_rules(&mut document)?,
        Kind::Acl | Kind::Cors | Kind::Ownership | Kind::Policy | Kind::Tags => {}
    }
    Ok(document.to_xml())
}

/// Fails if a `new` setting is valid, but would not do what its author expects.
fn check_effect(kind: Kind, new: &Settings, rights: &Rights) -> S3Result {
    match kind {
        Kind::Acl => rights.check_acl(new.acl, None),
        Kind::Policy if new.has_public_policy() => rights.check_publishing(rights.settings.block.refuses_policy),
        Kind::Ownership if !new.honours_acls() && rights.settings.acl == Acl::PublicRead => {
            Err(creation::acl_without_ownership())
        }
        _ => Ok(()),
    }
}

/// Returns the highest number among the access keys that the policy in `new` names. Fails if one of them does not exist, because a
/// denial for a misspelt key would protect nothing.
async fn newest_key(new: &Settings, request: &Verified) -> S3Result<u64> {
    let mut newest = 0;
    for name in new.signers() {
        let Some(key) = request.keys.find(name).await.map_err(errors::from_cluster)? else {
            return Err(s3_error!(
                MalformedPolicy,
                "The policy is refused: a Principal names the access key {name:?}, which does not exist."
            ));
        };
        newest = newest.max(key.number);
    }
    Ok(newest)
}

fn check_transitions(request: &Verified) -> S3Result {
    match header(&request.headers, answers::TRANSITION_HEADER) {
        None | Some("" | answers::TRANSITION_DEFAULT) => Ok(()),
        Some(_) => Err(s3_error!(
            NotImplemented,
            "Transitions are not supported. Remove {} from the request.",
            answers::TRANSITION_HEADER
        )),
    }
}

/// Returns the ACL in the header or in the body of `request`.
async fn requested_acl(request: &Arc<Verified>) -> S3Result<Acl> {
    let body = Payload::of_document(request, ACL_BYTES_MAX, Kind::too_long)?;
    let (body, ..) = body.into_bytes().await?;
    match (request.headers.contains_key("x-amz-acl"), body.is_empty()) {
        (true, true) => Acl::of_headers(&request.headers),
        (false, false) => Acl::of_document(&body),
        _ => Err(s3_error!(
            InvalidRequest,
            "The request must have either the header x-amz-acl or an ACL in its body."
        )),
    }
}
