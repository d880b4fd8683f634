//! Finds the keys behind a signature, and checks that they are still valid.

use gabion_client::Clocks;
use s3s::{S3Error, S3Result, s3_error};

use crate::access::keys::delegation::Token;
use crate::access::keys::{AccessKey, KeyStore};
use crate::errors::from_cluster;

/// The header, parameter or field that holds a session token.
pub(crate) const TOKEN: &str = "x-amz-security-token";

/// Who has signed a request.
pub(crate) struct Signer {
    /// The key whose rights apply.
    pub(crate) key: AccessKey,
    /// The service account or temporary credential that has signed for `key`.
    pub(crate) delegate: Option<AccessKey>,
}

impl Signer {
    /// Returns the signer with the access key id `name`. A stored key needs no `token`, and ignores one.
    pub(crate) async fn find(keys: &KeyStore, name: &str, token: Option<&str>) -> S3Result<Self> {
        if let Some(token) = token.and_then(|text| Token::parse(text, name)) {
            let key = stored(keys, token.parent_name()).await?.ok_or_else(orphaned)?;
            let delegate = Some(token.to_key(&key).ok_or_else(orphaned)?);
            return Ok(Self { key, delegate });
        }
        let own = stored(keys, name).await?.ok_or_else(|| match token {
            Some(_) => s3_error!(
                InvalidAccessKeyId,
                "The access key does not exist, or the session token belongs to another one."
            ),
            None => s3_error!(
                InvalidAccessKeyId,
                "The access key does not exist. Run `gabion serve s3 keys list` to list the keys."
            ),
        })?;
        let (key, delegate) = match &own.parent {
            None => (own, None),
            Some(parent) => {
                let key = stored(keys, &parent.name).await?.filter(|key| own.is_under(key));
                (key.ok_or_else(orphaned)?, Some(own))
            }
        };
        Ok(Self { key, delegate })
    }

    pub(crate) fn secret(&self) -> &str {
        &self.delegate.as_ref().unwrap_or(&self.key).secret
    }
}

async fn stored(keys: &KeyStore, name: &str) -> S3Result<Option<AccessKey>> {
    keys.find_cached(name).await.map_err(from_cluster)
}

fn orphaned() -> S3Error {
    s3_error!(
        InvalidAccessKeyId,
        "The access key has ended, because the key that it was made from has been removed."
    )
}

/// Fails if `key` is disabled, or has expired on either clock.
pub(crate) fn check_valid(key: &AccessKey, clocks: Clocks) -> S3Result {
    if key.suspension.is_some() {
        return Err(s3_error!(
            InvalidAccessKeyId,
            "The access key is suspended until its owner signs in to the web console again."
        ));
    }
    if key.is_disabled() {
        return Err(s3_error!(
            InvalidAccessKeyId,
            "The access key was disabled by an import from MinIO."
        ));
    }
    if !key.has_expired(clocks.later_ms()) {
        return Ok(());
    }
    Err(match key.is_temporary {
        true => s3_error!(ExpiredToken, "The temporary credentials have expired."),
        false => s3_error!(InvalidAccessKeyId, "The access key has expired."),
    })
}
