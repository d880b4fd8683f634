//! Finds the grants whose directory is gone, for the health checks.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::path::FsPath;
use gabion_protocol::process::monotonic;

use super::memory::OrphanedGrants;
use crate::server::shared::{Master, read_many};
use gabion_state::access::keys;
use gabion_state::read::{self, ReadError};
use gabion_state::rows::{Rows, RowsError};

/// How often the directories of all grants are looked up while no grant changes.
const SEARCH_PERIOD: Duration = Duration::from_secs(5);

impl Master {
    /// Returns the names of the keys that have a grant on a directory that is gone.
    pub(in crate::server) async fn orphaned_keys(&self) -> Result<Vec<String>, WireError> {
        let Some(policy) = self.read_stale(|view| keys::policy(view)).await? else {
            return Ok(Vec::new());
        };
        let (version, now) = (policy.version, monotonic());
        let known = self.memory.keys.orphaned.lock().clone();
        if let Some(known) = known.filter(|known| known.version == version && now < known.searched + SEARCH_PERIOD) {
            return Ok(known.keys);
        }
        let view = self.raft.stale_view().await;
        let keys = read_many(view, |view| Ok(keys_with_orphaned_grants(view)?)).await?;
        *self.memory.keys.orphaned.lock() = Some(OrphanedGrants {
            version,
            searched: now,
            keys: keys.clone(),
        });
        Ok(keys)
    }
}

/// Returns the names of the keys that are not revoked, and have a grant on a path at which there is no directory.
fn keys_with_orphaned_grants(rows: &dyn Rows) -> Result<Vec<String>, RowsError> {
    let mut holders = BTreeMap::<FsPath, Vec<String>>::new();
    // A guest's own cluster reports its grants.
    for key in keys::all(rows)?
        .into_iter()
        .filter(|key| !key.is_revoked && !key.identity.is_guest())
    {
        for grant in key.grants.into_iter().flatten() {
            holders.entry(grant.path).or_default().push(key.identity.id.clone());
        }
    }
    let mut orphaned = Vec::new();
    for (path, names) in holders {
        match read::follow(rows, &path) {
            Ok((found, entry)) if found == path && entry.is_directory() => {}
            Ok(_) | Err(ReadError::Refused(_)) => orphaned.extend(names),
            Err(ReadError::Rows(error)) => return Err(error),
        }
    }
    orphaned.sort();
    orphaned.dedup();
    Ok(orphaned)
}
