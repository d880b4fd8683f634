//! Finds out who still depends on an old root key, and decides whether it may be retired.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::keys::{Identity, Role, hex};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{HeldRoots, KeyInfo, MasterRoots, OldKey, RootStatus};
use gabion_protocol::text::rough_span;

use crate::server::shared::conflict;
use gabion_state::access::keys;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{conditions, read, roots};

/// A key counts as being in use for this long after its last recorded use. A day covers the jobs that run every night.
const RECENT_MS: u64 = 24 * 3600 * 1000;
/// The most chunkservers or keys that an error names.
const NAMED_MAX: usize = 20;

/// Who uses which root key, according to the rows. Revoked keys and removed chunkservers are left out.
#[derive(Debug)]
pub(super) struct Users {
    oldest: u32,
    /// The name of each chunkserver and the number of its root key, sorted by name.
    servers: Vec<(String, u32)>,
    /// The keys of clients and operators. Guests have the root keys of another cluster, and delegates follow their issuer.
    keys: Vec<KeyInfo>,
}

impl Users {
    /// Reads the users from `rows`.
    pub(super) fn read(rows: &dyn Rows) -> Result<Self, RowsError> {
        let (revoked, mut keys): (Vec<_>, Vec<_>) = keys::all(rows)?.into_iter().partition(|key| key.is_revoked);
        keys.retain(|key| {
            key.identity.role != Role::Chunkserver && !key.identity.is_guest() && !key.identity.is_delegate()
        });
        let revoked = revoked.into_iter().filter(|key| key.identity.role == Role::Chunkserver);
        let revoked: BTreeSet<_> = revoked.map(|key| key.identity.id).collect();
        let mut servers = Vec::new();
        for (id, server) in read::servers(rows)? {
            if !server.retired && !revoked.contains(&server.name) && !conditions::was_removed(rows, id)? {
                servers.push((server.name, roots::of_server(rows, id)?));
            }
        }
        servers.sort();
        let oldest = roots::oldest(rows)?;
        Ok(Self { oldest, servers, keys })
    }

    /// Returns the numbers of the root keys that a leader needs: the oldest one, and every later one that has been used.
    pub(super) fn needed_roots(&self) -> BTreeSet<u32> {
        let of_servers = self.servers.iter().map(|(_, root)| *root);
        let of_keys = self.keys.iter().flat_map(|key| &key.uses).map(|used| used.kind.root);
        let all = of_servers.chain(of_keys).chain([self.oldest]);
        all.filter(|root| *root >= self.oldest).collect()
    }

    /// Returns the status of a cluster with these `masters`, at the wall-clock time `now_ms`.
    pub(super) fn status(self, masters: Vec<MasterRoots>, now_ms: i64) -> RootStatus {
        let held = masters.iter().flat_map(|master| &master.held);
        let held: BTreeSet<_> = held.flat_map(|held| &held.roots).map(|root| root.number).collect();
        let oldest = self.oldest;
        let newest = held.last().map_or(oldest, |newest| oldest.max(*newest));
        let needed = held.range(oldest..).copied().chain([oldest]).collect();
        let old_key = |key: KeyInfo| {
            let old_uses = key
                .uses
                .iter()
                .filter(|used| (oldest..newest).contains(&used.kind.root));
            let last = old_uses.max_by_key(|used| used.time_ms)?;
            let ago_ms = u64::try_from(now_ms.saturating_sub(last.time_ms)).unwrap_or(0);
            (ago_ms < RECENT_MS).then(|| OldKey {
                identity: key.identity.clone(),
                ago_ms,
                address: last.address.clone(),
                has_new_key: key.uses.iter().any(|used| used.kind.root == newest),
            })
        };
        let mut old_keys: Vec<_> = self.keys.into_iter().filter_map(old_key).collect();
        old_keys.sort_by_key(|key| key.ago_ms);
        old_keys.truncate(BATCH_ROWS_MAX);
        let old_servers = self.servers.into_iter().filter(|(_, root)| *root != newest);
        RootStatus {
            oldest,
            newest,
            problems: problems(&masters, oldest, &needed),
            masters,
            old_servers: old_servers.map(|(name, _)| name).take(BATCH_ROWS_MAX).collect(),
            old_keys,
        }
    }
}

/// Returns the first of the `needed` root keys that a master does not hold.
pub(super) fn missing(held: &HeldRoots, needed: &BTreeSet<u32>) -> Option<u32> {
    let is_missing = |number: &u32| held.roots.iter().all(|root| root.number != *number);
    needed.iter().copied().find(is_missing)
}

/// Returns whether a master with the root keys `other` should lead instead of one with `own`. A newer root key counts even before
/// it is `needed`, because only a leader that holds it can record its first use.
pub(super) fn is_better_leader(other: &HeldRoots, own: &HeldRoots, needed: &BTreeSet<u32>) -> bool {
    let newest = |held: &HeldRoots| held.roots.iter().map(|root| root.number).max();
    missing(other, needed).is_none() && (missing(own, needed).is_some() || newest(other) > newest(own))
}

/// Describes the masters that do not answer, lack one of the `needed` root keys, or hold another key under the same number.
fn problems(masters: &[MasterRoots], oldest: u32, needed: &BTreeSet<u32>) -> Vec<String> {
    let (mut problems, mut first_holders) = (Vec::new(), BTreeMap::new());
    for MasterRoots { id, held } in masters {
        let held = match held {
            Ok(held) => held,
            Err(why) => {
                problems.push(format!("m{id} did not report its root keys: {why}"));
                continue;
            }
        };
        problems.extend(missing(held, needed).map(|number| format!("m{id} does not have root key {number}")));
        for root in held.roots.iter().filter(|root| root.number >= oldest) {
            let (other, fingerprint) = *first_holders.entry(root.number).or_insert((id, root.fingerprint));
            if fingerprint != root.fingerprint {
                problems.push(format!(
                    "m{other} and m{id} have different keys as root key {} (fingerprints {} and {})",
                    root.number,
                    hex(&fingerprint),
                    hex(&root.fingerprint)
                ));
            }
        }
    }
    problems
}

/// Checks that `operator` may retire the root keys before the newest one. `force` overrides only the check of recent uses.
///
/// # Errors
/// A conflict that names the masters, chunkservers or keys that would be locked out.
pub(super) fn check_retirement(status: &RootStatus, operator: &Identity, force: bool) -> Result<(), WireError> {
    let refuse = |reason: String, help| conflict(format!("cannot retire root key {}: {reason}", status.oldest), help);
    let newest = status.newest;
    // A master that lacks only an old root key is no obstacle, and a retirement is the remedy if that key is lost.
    if let Some(problem) = problems(&status.masters, newest, &[newest].into()).first() {
        return Err(refuse(
            problem.clone(),
            "every master must be running with the same new root key; see `gabion admin root status`, and remove any \
             master that is permanently lost",
        ));
    }
    if !status.old_servers.is_empty() {
        let mut names = status.old_servers[..status.old_servers.len().min(NAMED_MAX)].join(", ");
        if status.old_servers.len() > NAMED_MAX {
            names.push_str(" and others");
        }
        return Err(refuse(
            format!("these chunkservers do not use root key {newest} yet: {names}"),
            "give each of them a new key and restart it; remove any chunkserver that is permanently lost",
        ));
    }
    if operator.name_and_root().1 != newest {
        return Err(refuse(
            format!("your own key ({operator}) would stop working"),
            "issue an operator key from the new root key, and run the command with that key",
        ));
    }
    if force || status.old_keys.is_empty() {
        return Ok(());
    }
    let error = refuse(
        "keys that were issued from it have been used within the last day".to_owned(),
        "replace the keys that `gabion admin root status` lists and wait for a day, or add --force to refuse them now",
    );
    Err(status.old_keys.iter().take(NAMED_MAX).fold(error, |error, key| {
        let ago = rough_span(Duration::from_millis(key.ago_ms));
        error.tried(key.identity.to_string(), format!("used {ago} ago from {}", key.address))
    }))
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::master::{ConnectionKind, KeyUse};

    use super::*;

    #[test]
    fn only_uses_of_an_accepted_old_root_key_within_a_day_are_listed() {
        let now_ms = 2 * RECENT_MS as i64;
        let key = |name: &str, uses: &[(u32, u64)]| KeyInfo {
            identity: Identity {
                role: Role::Client,
                id: name.to_owned(),
            },
            is_revoked: false,
            grants: None,
            uses: Vec::from_iter(uses.iter().map(|&(root, ago_ms)| KeyUse {
                time_ms: now_ms - ago_ms as i64,
                address: String::new(),
                kind: ConnectionKind {
                    level: 3,
                    root,
                    is_encrypted: false,
                },
            })),
        };
        let users = Users {
            oldest: 2,
            servers: vec![("c1".to_owned(), 3), ("c2".to_owned(), 2)],
            keys: vec![
                key("retired", &[(1, 5)]),
                key("idle", &[(2, RECENT_MS)]),
                key("nightly", &[(2, RECENT_MS - 1)]),
                key("both", &[(3, 1), (2, RECENT_MS), (2, 9)]),
                key("new", &[(3, 1)]),
            ],
        };
        assert_eq!(users.needed_roots(), [2, 3].into());
        let root = |number| gabion_protocol::messages::master::RootId {
            number,
            fingerprint: [0; 8],
        };
        let (oldest, roots) = (2, vec![root(2), root(3)]);
        let master = MasterRoots {
            id: gabion_protocol::ids::MasterId(1),
            held: Ok(HeldRoots { oldest, roots }),
        };
        let status = users.status(vec![master], now_ms);
        let listed = status.old_keys.iter();
        let listed: Vec<_> = listed.map(|key| (key.identity.id.as_str(), key.has_new_key)).collect();
        assert_eq!(listed, [("both", true), ("nightly", false)]);
        assert_eq!(status.old_servers, ["c2"]);
        assert!(status.problems.is_empty());
    }
}
