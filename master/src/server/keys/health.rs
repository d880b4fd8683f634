//! The health findings about suspended keys, and about grants whose directory is gone.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::health::{Finding, KeyFacts};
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
    /// Returns the findings about keys.
    pub(in crate::server) async fn key_findings(&self) -> Result<Vec<Finding>, WireError> {
        let stored = self.read_stale(|view| Ok((keys::are_clients_suspended(view)?, keys::policy(view)?)));
        let (are_clients_suspended, policy) = stored.await?;
        let (version, now) = (policy.unwrap_or_default().version, monotonic());
        let known = self.memory.keys.orphaned.lock().clone();
        let orphaned = match known.filter(|known| known.version == version && now < known.searched + SEARCH_PERIOD) {
            _ if policy.is_none() => Vec::new(),
            Some(known) => known.keys,
            None => {
                let keys = read_many(self.raft.stale_view().await, |view| {
                    Ok(keys_with_orphaned_grants(view)?)
                })
                .await?;
                *self.memory.keys.orphaned.lock() = Some(OrphanedGrants {
                    version,
                    searched: now,
                    keys: keys.clone(),
                });
                keys
            }
        };
        let facts = KeyFacts {
            are_clients_suspended,
            orphaned,
        };
        Ok(facts.findings())
    }
}

/// Returns the names of the keys that are not revoked, and have a grant on a path at which there is no directory.
fn keys_with_orphaned_grants(rows: &dyn Rows) -> Result<Vec<String>, RowsError> {
    let mut holders = BTreeMap::<FsPath, Vec<String>>::new();
    for key in keys::all(rows)?.into_iter().filter(|key| !key.is_revoked) {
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
