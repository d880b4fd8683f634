//! Removes directories that hold no object. S3's clients can neither see nor remove them, so they must not keep
//! a bucket from being deleted. They block a key only if somebody has created or configured them.

use gabion_client::objects;
use gabion_client::objects::DIRECTORY_MARKER;
use gabion_client::{AttributeFilter, Error, ErrorCode, FsPath, Ino, KeyQuery, Precondition, QuotaLimits, Requirement};
use gabion_protocol::messages::master::DirectoryUse;
use gabion_protocol::permissions::Permissions;

use crate::store::{self, Bucket};

/// What happens to an empty directory that somebody has created, made private, or given a quota or other settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WithSettings {
    Keep,
    Remove,
}

/// Removes the directory `top`, which has the inode `ino`, with the empty directories in it. If it must stay, this
/// returns the reason. It stops as soon as another directory has taken the name of `top` or of the bucket.
pub(crate) async fn remove(
    bucket: &Bucket,
    top: &FsPath,
    ino: Ino,
    with_settings: WithSettings,
) -> Result<Option<String>, Error> {
    let query = KeyQuery {
        limit: 1,
        marker_attribute: Some(DIRECTORY_MARKER.to_owned()),
        ..Default::default()
    };
    let page = store::optional(bucket.client.list_keys(top, query).await)?.unwrap_or_default();
    if let Some(first) = page.keys.first() {
        return Ok(Some(format!("the object {:?} exists", format!("{top}/{}", first.key))));
    }
    // Directories are removed one by one, so that the masters refuse one that has received an object meanwhile.
    let names = bucket.names();
    let (depth, directory) = (top.names().count() as u32, ino);
    let mut ancestors = vec![(top.clone(), ino)];
    while let Some((path, ino)) = ancestors.last() {
        let page = store::optional(names.list(path, None, 1, AttributeFilter::All).await)?;
        if let Some(first) = page.and_then(|page| page.entries.into_iter().next()) {
            let path = path.join(&first.entry.name)?;
            if !first.entry.is_directory() || first.attribute(DIRECTORY_MARKER).is_some() {
                return Ok(Some(format!("{:?} exists", path.as_str())));
            }
            ancestors.push((path, first.entry.ino));
            continue;
        }
        let found = store::optional(names.stat(path, objects::directory_filter()).await)?;
        // Another client may have removed or replaced the directory first.
        let Some(found) = found.filter(|found| found.entry.ino == *ino) else {
            ancestors.pop();
            continue;
        };
        if found.attribute(DIRECTORY_MARKER).is_some() && *path != bucket.path {
            return Ok(Some(format!("{:?} exists", path.as_str())));
        }
        if with_settings == WithSettings::Keep && found.directory_use != DirectoryUse::Implicit {
            return Ok(Some(format!(
                "the directory {:?} was not created only for objects",
                path.as_str()
            )));
        }
        if with_settings == WithSettings::Keep
            && store::optional(bucket.client.quota(path).await)?
                .is_some_and(|quota| quota.own.limits != QuotaLimits::default())
        {
            return Ok(Some(format!("the directory {:?} has a quota", path.as_str())));
        }
        if with_settings == WithSettings::Keep
            && let Some(recreated) = store::optional(objects::permissions_if_recreated(&bucket.client, path).await)?
            && recreated.may_widen(&Permissions::of(&found))
        {
            return Ok(Some(format!(
                "the directory {:?} has permissions of its own",
                path.as_str()
            )));
        }
        let mut change = bucket.change(Some(Precondition::Inode(*ino)), Vec::new());
        change.requirements.push(Requirement::Ancestor { depth, directory });
        match store::optional(names.delete(path, change.if_unchanged(&found)).await) {
            Err(error) if error.code() == ErrorCode::NotEmpty => {
                return Ok(Some(format!(
                    "the directory {:?} is not empty or has snapshots",
                    path.as_str()
                )));
            }
            // The directory may have received a marker or a quota, so it is examined again.
            Err(error) if error.code() == ErrorCode::PreconditionFailed => {}
            Err(error) => return Err(error),
            Ok(None) if !is_in_place(bucket, top, directory).await? => break,
            Ok(_) => drop(ancestors.pop()),
        }
    }
    Ok(None)
}

/// Returns whether the bucket still has its name, and `top` still leads to `ino`.
async fn is_in_place(bucket: &Bucket, top: &FsPath, ino: Ino) -> Result<bool, Error> {
    let names = bucket.names();
    let above = store::optional(names.stat(&bucket.path, AttributeFilter::None).await)?;
    let found = store::optional(names.stat(top, AttributeFilter::None).await)?;
    Ok(above.is_some_and(|above| bucket.is(above.entry.ino)) && found.is_some_and(|found| found.entry.ino == ino))
}
