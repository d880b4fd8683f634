//! The operations that read and change the settings of a bucket, and the ACL of an object.
//!
//! `s3s` only recognises these operations. Their documents are stored and returned as documents, so they do not pass
//! through its types.

mod answers;
mod creation;

use std::sync::Arc;

use gabion_client::{AttributeChange, Precondition};
use hyper::StatusCode;
use s3s::{HttpResponse, S3Result, s3_error};

pub(crate) use creation::initial_settings;

use crate::acl::{self, Acl, PUBLIC_READ, PublicAccessBlock};
use crate::headers::header;
use crate::keys::{CACHE_TIME, KeyCache};
use crate::lifecycle::Lifecycle;
use crate::payload::Payload;
use crate::rights::operations::Task;
use crate::settings::{Kind, Settings, Stored};
use crate::store::{self, Store};
use crate::verified::Verified;
use crate::xml_tree::Element;
use crate::{errors, json_input};

/// The longest `AccessControlPolicy` in a request.
pub(crate) const ACL_BYTES_MAX: u64 = 4 << 10;

/// Carries out `task` for a request that was admitted. `key` is that of the object, if the task is about one.
pub(crate) async fn run(
    store: &Store,
    keys: &KeyCache,
    task: Task,
    key: &str,
    request: &Arc<Verified>,
) -> S3Result<HttpResponse> {
    let bucket = store.bucket(&request.rights().bucket)?;
    let stored = Stored::read(&bucket).await?;
    let (kind, document) = match task {
        Task::Get(kind) => return answers::setting(&stored, kind),
        Task::GetPolicyStatus => return answers::policy_status(&stored, &request.requester),
        Task::Unused(root) => return Ok(answers::xml(root)),
        Task::Absent(code) => return Err(answers::absent(code)),
        Task::GetObjectAcl => {
            let found = store.readable(&bucket.name, key).await?.require().await?;
            return Ok(answers::acl(&stored, Acl::of_object(&found)));
        }
        Task::PutObjectAcl => {
            put_object_acl(store, key, request).await?;
            return Ok(answers::empty(StatusCode::OK));
        }
        Task::Delete(kind) => (kind, None),
        Task::Put(Kind::Acl) => {
            let is_public = requested_acl(request).await? == Acl::PublicRead;
            (Kind::Acl, is_public.then(|| PUBLIC_READ.to_owned()))
        }
        Task::Put(kind) => {
            let body = Payload::of_document(request, kind.bytes_max(), Kind::too_long)?;
            let (document, settings) = check(kind, &body.into_bytes().await?.0, &bucket.name)?;
            check_effect(kind, &settings, keys, request).await?;
            (kind, Some(document))
        }
    };
    stored.write(&bucket, kind, document.as_deref()).await?;
    // Tags decide nothing, and are always read from the cluster.
    if kind != Kind::Tags {
        wait_for_gateways().await;
    }
    Ok(answers::changed(task))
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
async fn check_effect(kind: Kind, new: &Settings, keys: &KeyCache, request: &Verified) -> S3Result {
    let rights = request.rights();
    if new.has_public_policy() {
        rights.check_publishing(rights.settings.block.refuses_policy)?;
    }
    // A denial for a misspelt key would protect nothing.
    for name in new.policy.as_ref().map(|policy| policy.signers()).unwrap_or_default() {
        if keys.find(name).await.map_err(errors::from_cluster)?.is_none() {
            return Err(s3_error!(
                MalformedPolicy,
                "The policy is refused: a Principal names the access key {name:?}, which does not exist."
            ));
        }
    }
    if kind == Kind::Ownership && !new.honours_acls() && rights.settings.acl == Acl::PublicRead {
        return Err(creation::acl_without_ownership());
    }
    match header(&request.headers, answers::TRANSITION_HEADER) {
        None | Some("" | answers::TRANSITION_DEFAULT) => Ok(()),
        Some(_) => Err(s3_error!(
            NotImplemented,
            "Transitions are not supported. Remove {} from the request.",
            answers::TRANSITION_HEADER
        )),
    }
}

/// Returns the ACL in the header or in the body of `request`. Fails if the bucket does not take it.
async fn requested_acl(request: &Arc<Verified>) -> S3Result<Acl> {
    let body = Payload::of_document(request, ACL_BYTES_MAX, Kind::too_long)?;
    let (body, ..) = body.into_bytes().await?;
    let acl = match (request.headers.contains_key("x-amz-acl"), body.is_empty()) {
        (true, true) => Acl::of_headers(&request.headers)?,
        (false, false) => Acl::of_document(&body)?,
        _ => {
            return Err(s3_error!(
                InvalidRequest,
                "The request must have either the header x-amz-acl or an ACL in its body."
            ));
        }
    };
    request.rights().check_acl(acl).map(|()| acl)
}

async fn put_object_acl(store: &Store, key: &str, request: &Arc<Verified>) -> S3Result {
    let removal = || AttributeChange::Remove {
        name: acl::ATTRIBUTE.to_owned(),
    };
    let changes = vec![requested_acl(request).await?.attribute().unwrap_or_else(removal)];
    let object = store.readable(&request.rights().bucket, key).await?;
    let change = store::change(Some(Precondition::Inode(object.require().await?.entry.ino)), changes);
    store::unless_superseded(object.bucket.names().update(&object.path, change).await)
}
