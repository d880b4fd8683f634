//! The cluster's TLS mode: operators' requests about it, and the copy in this master's directory.
//!
//! The mode is the setting `cluster.tls`. The copy lets a master that restarts use it before its rows are up to date.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::AccessFacts;
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{KeyInfo, PlainKey, Response, TlsStatus};
use gabion_protocol::net::TlsPolicy;
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::rough_span;
use gabion_protocol::tls::{TlsMode, TlsSetting};

use super::events::note_event;
use crate::server::shared::{Master, conflict, read_many};
use crate::settings::{TLS_KEY, store};
use gabion_raft::blocking::blocking;
use gabion_raft::store::durable;
use gabion_state::access::keys;

/// How long a use without TLS counts as recent: a day.
const RECENT_MS: u64 = 24 * 60 * 60 * 1000;
/// Wait before the next attempt to store the mode, for example on a full disk.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Returns the setting that is stored in the master's directory. A damaged file is ignored, because the rows have it too.
fn stored(dir: &Path) -> Option<TlsSetting> {
    TlsSetting::from_file(&durable::read_file(&dir.join(TlsSetting::FILE)).ok()??)
}

/// Returns the policy with which a master starts.
pub(in crate::server) fn first_policy(dir: &Path) -> TlsPolicy {
    let policy = TlsPolicy::default();
    policy.learn(stored(dir).unwrap_or(TlsSetting::UNSET));
    policy
}

/// Stores each new setting in the master's directory. Runs for ever.
pub(in crate::server) async fn store_changes(master: Arc<Master>) {
    let mut on_disk = stored(&master.config.dir).unwrap_or(TlsSetting::UNSET);
    loop {
        let setting = master.tls.changed_from(on_disk).await;
        let path = master.config.dir.join(TlsSetting::FILE);
        match blocking(move || durable::write_file(&path, setting.to_file().as_bytes())).await {
            Ok(Ok(())) => on_disk = setting,
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot store the cluster's TLS mode; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(_) => return,
        }
    }
}

impl Master {
    /// Puts the mode in the rows into effect. A master without rows, which is new or about to join, invites its peers to use
    /// TLS until it knows the mode, unless its configuration rules that out.
    pub(in crate::server) async fn load_tls_mode(&self) {
        if self.refresh_settings(self.raft.stale_view().await).await.is_err() && self.config.cluster.tls != TlsMode::Off
        {
            self.tls.be_cautious();
        }
    }

    /// Answers an operator's request for the mode.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(super) async fn tls_status(&self) -> Result<TlsStatus, WireError> {
        let cluster = self.current_settings().await?;
        Ok(TlsStatus {
            mode: cluster.tls().mode,
            old_servers: Vec::new(),
            plain_keys: self.plain_keys().await?,
        })
    }

    /// Returns the keys that have recently connected without TLS, except revoked ones. Those of chunkservers are left out too,
    /// because every chunkserver can use it.
    async fn plain_keys(&self) -> Result<Vec<PlainKey>, WireError> {
        self.record_key_uses().await?;
        let mut all = read_many(self.view().await?, |view| Ok(keys::all(view)?)).await?;
        all.retain(|key| key.identity.role != Role::Chunkserver && !key.is_revoked);
        let mut plain = Vec::from_iter(all.into_iter().filter_map(|key| plain_use(key, wall_ms())));
        plain.sort_by_key(|key| (key.level, key.ago_ms));
        plain.truncate(BATCH_ROWS_MAX);
        Ok(plain)
    }

    /// Returns what the health checks need to know about grants and TLS.
    pub(super) async fn access_facts(&self) -> Result<AccessFacts, WireError> {
        let policy = self.read_stale(|view| keys::policy(view)).await?.unwrap_or_default();
        Ok(AccessFacts {
            confined_keys: policy.confined_keys,
            default: policy.default,
            tls: self.tls.setting().mode,
            configured_default: self.config.cluster.default_access,
            configured_tls: self.config.cluster.tls,
            level: self.read_stale(|view| gabion_state::read::level(view)).await?,
        })
    }

    /// Changes the mode, and returns the status before the change. Without `apply`, the change is only checked.
    ///
    /// # Errors
    /// If peers are in the way; or a redirect to the leader.
    pub(super) async fn set_tls_mode(
        &self,
        operator: &Identity,
        mode: TlsMode,
        force: bool,
        apply: bool,
    ) -> Result<Response, WireError> {
        let version = self.current_settings().await?.set.version;
        let status = self.tls_status().await?;
        if status.mode == mode {
            return Ok(Response::Tls(status));
        }
        let cannot = format!("cannot set the TLS mode to {mode}");
        if mode == TlsMode::Require && !force {
            check_keys(&cannot, &status)?;
        }
        if apply {
            let text = format!("{TLS_KEY}: {} -> {mode}", status.mode);
            let event = note_event("OPERATOR_CHANGE", &text, Some(operator));
            let command = store(version, TLS_KEY, Some(mode.to_string()), event);
            self.propose(&command).await?;
            if self.current_settings().await?.tls().mode != mode {
                let message = format!("{cannot} right now: a setting was changed at the same time");
                return Err(WireError::new(ErrorCode::Busy, message));
            }
        }
        Ok(Response::Tls(status))
    }
}

/// Returns the recent use of `key` without TLS, if there is one. Of several, it returns that of the oldest release.
fn plain_use(key: KeyInfo, now_ms: i64) -> Option<PlainKey> {
    let plain = key.uses.into_iter().filter(|used| !used.kind.is_encrypted);
    let plain = plain.map(|used| PlainKey {
        identity: key.identity.clone(),
        ago_ms: now_ms.saturating_sub(used.time_ms).try_into().unwrap_or(0),
        address: used.address,
        level: used.kind.level,
    });
    plain
        .filter(|used| used.ago_ms < RECENT_MS)
        .min_by_key(|used| (used.level, used.ago_ms))
}

/// Refuses to require TLS while keys might be locked out.
fn check_keys(cannot: &str, status: &TlsStatus) -> Result<(), WireError> {
    if status.plain_keys.is_empty() {
        return Ok(());
    }
    let message = format!("{cannot}: some keys have connected without TLS within the last day");
    let help = "see `gabion admin tls status`; upgrade the programs that use these keys and wait for a day in the mode \
                prefer, or add --force to refuse old programs now";
    Err(status.plain_keys.iter().fold(conflict(message, help), |error, key| {
        let ago = rough_span(Duration::from_millis(key.ago_ms));
        error.tried(key.identity.to_string(), format!("{ago} ago, from {}", key.address))
    }))
}
