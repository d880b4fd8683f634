//! Finds the keys behind a signature, and checks that they are still valid.

use gabion_client::Error;
use gabion_protocol::process::{monotonic, wall_ms};
use s3s::{S3Error, S3Result, s3_error};

use crate::access::keys::delegation::Token;
use crate::access::keys::{AccessKey, KeyStore};
use crate::errors::from_cluster;
use crate::store::Store;
use crate::store::cached::Cached;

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

/// The time by which keys expire. One wrong clock must not prolong a key, so both the gateway's and the leader's count.
#[derive(Default)]
pub(crate) struct ExpiryClock {
    /// How far the leader's clock is ahead of the monotonic one, at most.
    lead_ms: Cached<i64>,
}

impl ExpiryClock {
    /// Returns the earlier and the later of the two times. The leader is asked once in [`crate::store::cached::CACHE_TIME`].
    pub(crate) async fn range_ms(&self, store: &Store) -> S3Result<(i64, i64)> {
        let client = store.client();
        // A leader of the previous release does not tell the time.
        if !client.is_upgraded() {
            return Ok((wall_ms(), wall_ms()));
        }
        let monotonic_ms = || monotonic().as_millis() as i64;
        let read = || async move {
            let asked_ms = monotonic_ms();
            Ok::<_, Error>(client.leader_time_ms().await? - asked_ms)
        };
        let lead_ms = self.lead_ms.get(|_| true, read).await.map_err(from_cluster)?;
        let (own, leader) = (wall_ms(), monotonic_ms() + *lead_ms);
        Ok((own.min(leader), own.max(leader)))
    }

    /// Fails if `key` is disabled, or has expired on either clock.
    pub(crate) async fn check(&self, store: &Store, key: &AccessKey) -> S3Result {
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
        if key.expires_ms.is_none() || !key.has_expired(Box::pin(self.range_ms(store)).await?.1) {
            return Ok(());
        }
        Err(match key.is_temporary {
            true => s3_error!(ExpiredToken, "The temporary credentials have expired."),
            false => s3_error!(InvalidAccessKeyId, "The access key has expired."),
        })
    }
}
